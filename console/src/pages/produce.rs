//! Produces records: one from a form, or several as JSON lines. The form can start with a copy of
//! an existing record.

use maud::{Markup, html};
use ottla_client::{Error, Producer};
use ottla_operations::records::{Codec, Draft, Record, parse_json, write_json};
use ottla_operations::shell;
use std::time::Duration;

use super::scan;
use crate::fields::{Fields, link};
use crate::limits::{EDITED_BYTES, PRODUCED_RECORDS};
use crate::problem::Problem;
use crate::response::Response;
use crate::view::action::Action;
use crate::view::form;
use crate::view::format::count;
use crate::visit::Visit;

pub async fn page(visit: &Visit) -> Result<Response, Problem> {
    let mut visit = visit.clone();
    if visit.fields.has("record") && !visit.is_post {
        let record = scan::fetch_one(&visit, EDITED_BYTES).await?;
        copy(&Codec::default().decode(&record), &mut visit.fields);
    }
    let (fields, name) = (&visit.fields, visit.fields.required("name")?);
    let action = Action {
        title: "Produce",
        parent: (name, &link("/topic/records", &[("name", name)])),
        identity: &["name", "json"],
        form: form(fields, name),
        command: command(&visit, name),
        ..Action::default()
    };
    let perform = async || {
        let drafts = if fields.has("json") {
            parse_lines(fields)?
        } else {
            vec![draft(fields)?]
        };
        let producer = visit.monitor().producer().build()?;
        let _closing = Closing(&producer);
        send(&producer, name, &drafts).await
    };
    action.respond(&visit, perform).await
}

fn form(fields: &Fields, name: &str) -> Markup {
    let is_json = fields.has("json");
    let tab = |json: &str| link("/topic/produce", &[("name", name), ("json", json)]);
    html! {
        nav.tabs aria-label="Format" {
            a href=(tab("")) aria-current=[(!is_json).then_some("page")] { "One record" }
            a href=(tab("on")) aria-current=[is_json.then_some("page")] { "JSON lines" }
        }
        @if is_json {
            (form::text_area(fields, "Records", "lines", 12,
                r#"One per line, as `ottla consume --json` prints them: {"key": "7", "value": "paid"}. Binary data goes into value_base64."#))
        } @else {
            .pair {
                (form::input(fields, "Key", "key", "null", ""))
                (form::input(fields, "Partition", "partition", "Chosen by the key", ""))
            }
            (form::text_area(fields, "Value", "value", 8, ""))
            (form::checkbox(fields, "Send a null value (a tombstone)", "tombstone"))
            (form::text_area(fields, "Headers", "headers", 2, "One NAME=VALUE per line."))
        }
    }
}

/// Fills the form. A record that its fields cannot represent exactly becomes a JSON line.
fn copy(record: &Record<'_>, fields: &mut Fields) {
    let text = |bytes: &[u8], allowed: &str| {
        let text = String::from_utf8(bytes.to_vec()).ok();
        text.filter(|it| !it.contains(|c| shell::is_control(c) && !allowed.contains(c)))
    };
    let key = match record.key.as_deref() {
        Some(key) => text(key, "").filter(|it| !it.is_empty()),
        None => Some(String::new()),
    };
    let value = text(record.value.as_deref().unwrap_or_default(), "\n\t");
    let headers = record.headers.iter().map(|header| {
        let name = text(header.key, "").filter(|it| !it.contains('='))?;
        Some(format!("{name}={}\n", text(header.value?, "")?))
    });
    if let (Some(key), Some(value), Some(headers)) =
        (key, value, headers.collect::<Option<String>>())
    {
        let tombstone = if record.value.is_none() { "on" } else { "" };
        let partition = record.partition.to_string();
        fields.add([("key", &*key), ("value", &value), ("headers", &headers)]);
        // Without the partition, an edited key selects its own.
        fields.add([
            ("tombstone", tombstone),
            ("partition", if key.is_empty() { &partition } else { "" }),
        ]);
    } else {
        let mut line = Vec::new();
        write_json(record, &mut line);
        fields.add([("json", "on"), ("lines", &String::from_utf8_lossy(&line))]);
    }
}

fn draft(fields: &Fields) -> Result<Draft, Problem> {
    let mut headers = Vec::new();
    for line in fields
        .raw("headers")
        .lines()
        .filter(|it| !it.trim().is_empty())
    {
        let invalid = || Problem::invalid(format!("The header \"{line}\" is not NAME=VALUE."));
        let (name, value) = line.split_once('=').ok_or_else(invalid)?;
        headers.push((name.into(), Some(value.into())));
    }
    Ok(Draft {
        key: fields.has("key").then(|| fields.raw("key").into()),
        value: (!fields.has("tombstone")).then(|| fields.lines("value").into()),
        headers,
        timestamp: None,
        partition: fields.integer("partition", 0)?,
    })
}

fn parse_lines(fields: &Fields) -> Result<Vec<Draft>, Problem> {
    let lines = (1..).zip(fields.raw("lines").trim_start_matches('\u{feff}').lines());
    let lines: Vec<(usize, &str)> = lines.filter(|it| !it.1.trim().is_empty()).collect();
    if !(1..=PRODUCED_RECORDS).contains(&lines.len()) {
        let why =
            format!("Enter 1 to {PRODUCED_RECORDS} records. `ottla produce` takes any number.");
        return Err(Problem::invalid(why));
    }
    let parse = |(number, line)| {
        parse_json(line).map_err(|why| Problem::invalid(format!("Line {number}: {why}")))
    };
    lines.into_iter().map(parse).collect()
}

/// Closes a producer immediately, also if the console stops during a request. Dropping an open
/// producer would block this thread until its records are acknowledged.
struct Closing<'a>(&'a Producer);

impl Drop for Closing<'_> {
    fn drop(&mut self) {
        // `send` has reported every failure, or its browser is no longer served.
        let _ = ottla_client::Blocking::wait(self.0.close(Duration::ZERO));
    }
}

async fn send(producer: &Producer, topic: &str, drafts: &[Draft]) -> Result<String, Problem> {
    let (mut deliveries, mut failure) = (Vec::new(), None::<Error>);
    for draft in drafts {
        match Codec::default().send(producer, topic, draft).await {
            Ok(delivery) => deliveries.push(delivery),
            Err(error) => {
                failure = Some(error);
                break;
            }
        }
    }
    let mut positions = Vec::new();
    for delivery in deliveries {
        match delivery.await {
            Ok(position) => positions.push(position),
            Err(error) => _ = failure.get_or_insert(error),
        }
    }
    match (failure.map(Problem::from), &positions[..]) {
        (None, [at]) => Ok(format!(
            "Produced a record to partition {} at offset {}.",
            at.partition, at.offset
        )),
        (None, all) => Ok(format!("Produced {}.", count(all.len(), "record"))),
        (Some(problem), []) => Err(problem),
        (Some(Problem { status, message }), some) => {
            let done = format!(
                "Only {} of {} records were acknowledged",
                some.len(),
                drafts.len()
            );
            Err(Problem::new(status, format!("{done}: {message}")))
        }
    }
}

fn command(visit: &Visit, topic: &str) -> String {
    /// Longer input is read from a file.
    const INLINE_BYTES: usize = 2000;
    let fields = &visit.fields;
    let inputs = ["lines", "key", "partition", "headers", "value"];
    let is_long = inputs.iter().any(|it| fields.raw(it).len() > INLINE_BYTES);
    if is_long || fields.has("json") {
        let command = visit.command_on(&["produce"], topic, &["--json".into()]);
        return match fields.text("lines") {
            lines if is_long || lines.is_empty() => format!("{command} < records.jsonl"),
            lines => format!("printf '%s\\n' {} | {command}", shell::join(lines.lines())),
        };
    }
    let given = ["key", "partition"].into_iter().filter(|it| fields.has(it));
    let mut flags: Vec<String> = given
        .map(|it| format!("--{it}={}", fields.raw(it)))
        .collect();
    let headers = fields
        .raw("headers")
        .lines()
        .filter(|it| !it.trim().is_empty());
    flags.extend(headers.map(|it| format!("--header={it}")));
    flags.push(match fields.has("tombstone") {
        true => "--tombstone".to_owned(),
        false => format!("--value={}", fields.lines("value")),
    });
    visit.command_on(&["produce"], topic, &flags)
}
