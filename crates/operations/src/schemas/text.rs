//! A schema as lines of text, and the differences between two schemas.

use std::time::Duration;

use ottla_schema_client::{Definition, Format};
use serde::Serialize;
use similar::{ChangeTag, TextDiff};

use crate::indent::indent_json;

/// After this long, a comparison settles for a correct result that is not the shortest.
const DIFF_TIME: Duration = Duration::from_secs(1);

/// Changed lines, with some unchanged ones around them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Hunk {
    /// The line of a unified diff that starts with `@@`.
    pub header: String,
    /// The lines.
    pub lines: Vec<Line>,
}

/// One line of a [`Hunk`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Line {
    /// `+` for a new line, `-` for a removed one, and otherwise a space.
    pub sign: char,
    /// The line without its line break.
    pub text: String,
}

/// The schema's text, with JSON indented.
pub fn readable(definition: &Definition) -> String {
    let is_json = definition.format != Format::Protobuf;
    let indented = is_json.then(|| indent_json(&definition.text)).flatten();
    indented.unwrap_or_else(|| definition.text.trim_end().to_owned())
}

/// Everything that distinguishes two schemas. The text comes first, so its line numbers are right.
fn complete(definition: &Definition, with_format: bool) -> String {
    let mut text = readable(definition) + "\n";
    text.extend(with_format.then(|| format!("# type: {}\n", definition.format)));
    for it in &definition.references {
        text += &format!("# reference: {}={}@{}\n", it.name, it.subject, it.version);
    }
    for (name, json) in [
        ("metadata", &definition.metadata),
        ("ruleSet", &definition.rule_set),
    ] {
        text.extend(json.as_ref().map(|it| format!("# {name}: {it:#}\n")));
    }
    text
}

/// The changes from `old` to `new`, each with `context` lines before and after it.
pub fn differences(old: &Definition, new: &Definition, context: usize) -> Vec<Hunk> {
    let with_format = old.format != new.format;
    let (old, new) = (complete(old, with_format), complete(new, with_format));
    let diff = TextDiff::configure()
        .timeout(DIFF_TIME)
        .diff_lines(&old, &new);
    let mut unified = diff.unified_diff();
    let hunks = unified.context_radius(context).iter_hunks().map(|hunk| {
        let lines = hunk.iter_changes().map(|change| Line {
            sign: match change.tag() {
                ChangeTag::Equal => ' ',
                ChangeTag::Delete => '-',
                ChangeTag::Insert => '+',
            },
            text: change.value().trim_end_matches(['\r', '\n']).to_owned(),
        });
        Hunk {
            header: hunk.header().to_string(),
            lines: lines.collect(),
        }
    });
    hunks.collect()
}

#[cfg(test)]
mod tests {
    use ottla_schema_client::Reference;

    use super::*;

    #[test]
    fn layout_is_no_difference_but_a_reference_is() {
        let old = Definition::new(Format::Avro, r#"{"type":"array","items":"int"}"#);
        let mut new = Definition::new(Format::Avro, "{ \"type\": \"array\",\r\n\"items\":\"int\"}");
        assert_eq!(differences(&old, &new, 3), []);
        new.text = new.text.replace("int", "A");
        new.references.push(Reference {
            name: "A".into(),
            subject: "a".into(),
            version: 2,
        });
        let lines = differences(&old, &new, 0)
            .into_iter()
            .flat_map(|it| it.lines);
        let lines: Vec<_> = lines.map(|it| format!("{}{}", it.sign, it.text)).collect();
        let expected = [
            r#"-  "items": "int""#,
            r#"+  "items": "A""#,
            "+# reference: A=a@2",
        ];
        assert_eq!(lines, expected);
    }
}
