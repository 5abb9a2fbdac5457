//! Prints the result of a test, as text or as one line of JSON.

use ottla_cli::{Output, Result, input};
use serde_json::json;
use serde_json::value::RawValue;
use unicode_width::UnicodeWidthStr;

use super::failure::{Failure, Row};
use super::script::Test;

/// The missing rows, and the unexpected ones, that the text shows. JSON has them all.
const MAX_ROWS: usize = 10;

pub(super) fn print(out: &Output, test: &Test, failure: Option<&Failure>) -> Result {
    out.object(&object(test, failure))?;
    let Some(failure) = failure else {
        out.line(format_args!("ok    {}", test.name))?;
        return out.flush();
    };
    out.line(format_args!("FAIL  {}", test.name))?;
    let file = input::name(failure.file.as_ref().unwrap_or(&test.file));
    let place = failure
        .position
        .map(|it| format!(":{}:{}", it.line, it.column));
    let message = format!("{file}{}: {}", place.unwrap_or_default(), failure.message);
    for line in message.lines().map(String::from).chain(table(failure)) {
        out.line(format_args!("      {line}"))?;
    }
    out.flush()
}

/// It is assembled as text, because a `serde_json::Value` would round the digits of decimals.
fn object(test: &Test, failure: Option<&Failure>) -> Box<RawValue> {
    let details = failure.map_or("null".to_owned(), |failure| {
        let rows = failure.rows.iter().map(
            |(
                status,
                Row {
                    cells,
                    is_tombstone,
                },
            )| {
                let values = cells.join(",");
                format!(r#"{{"status":"{status}","values":[{values}],"deleted":{is_tombstone}}}"#)
            },
        );
        format!(
            r#"{{"file":{},"line":{},"message":{},"columns":{},"rows":[{}]}}"#,
            json!(input::name(failure.file.as_ref().unwrap_or(&test.file))),
            json!(failure.position.map(|it| it.line)),
            json!(failure.message),
            json!(failure.columns),
            rows.collect::<Vec<_>>().join(","),
        )
    });
    let (name, file, passed) = (
        json!(test.name),
        json!(input::name(&test.file)),
        failure.is_none(),
    );
    let text = format!(r#"{{"test":{name},"file":{file},"passed":{passed},"failure":{details}}}"#);
    RawValue::from_string(text).expect("all parts are JSON")
}

/// The differing rows in aligned columns. Carets mark the cells in which two rows differ.
fn table(failure: &Failure) -> Vec<String> {
    if failure.rows.is_empty() {
        return Vec::new();
    }
    let line = |first: &str, cells: &[String]| [&[first.to_owned()], cells].concat();
    let mut lines = vec![line("", &failure.columns)];
    let groups = failure.rows.chunk_by(|a, b| a.0 == b.0);
    for (status, row) in groups.flat_map(|it| it.iter().take(MAX_ROWS)) {
        let suffix = if row.is_tombstone { " tombstone" } else { "" };
        lines.push(line(&format!("{status}{suffix}"), &row.cells));
    }
    let hidden = failure.rows.len() + 1 - lines.len();
    if let [("expected", expected), ("actual", actual)] = &failure.rows[..] {
        let pairs = expected.cells.iter().zip(&actual.cells);
        let carets =
            pairs.map(|(a, b)| "^".repeat(if a == b { 0 } else { a.width().max(b.width()) }));
        lines.push(line("", &carets.collect::<Vec<_>>()));
    }
    let width = |index: usize| lines.iter().map(|it| it[index].width()).max().unwrap_or(0);
    let widths: Vec<_> = (0..=failure.columns.len()).map(width).collect();
    let aligned = lines.iter().map(|cells| {
        let cells = cells.iter().zip(&widths);
        let cells =
            cells.map(|(cell, width)| format!("{cell}{}", " ".repeat(width + 2 - cell.width())));
        cells.collect::<String>().trim_end().to_owned()
    });
    let more = (0 < hidden).then(|| format!("and {hidden} more, which --json lists"));
    aligned.filter(|it| !it.is_empty()).chain(more).collect()
}
