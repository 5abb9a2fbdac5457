//! Masks the parts of a response that differ between runs.
//!
//! Ids are numbered in order of appearance within a section, so equal ids stay equal. The broker's
//! address becomes `<host>` and `<port>`; any other address is left visible. The arrays in
//! [`ANY_ORDER`] are sorted, because Kafka returns them in hash map order. A script can name
//! more such arrays, and fields to omit. Fetched records become their offset ranges.

use crate::records;
use crate::value::Value;
use ottla_protocol::{ApiKey, ErrorCode};
use std::collections::BTreeMap;

/// The arrays whose order is unspecified. For some, that applies only to a request for all topics.
const ANY_ORDER: &[(ApiKey, &str, Selection)] = &[
    (ApiKey::JoinGroup, "Members", Selection::Any),
    (ApiKey::DescribeGroups, "Members", Selection::Any),
    (ApiKey::ListGroups, "Groups", Selection::Any),
    (ApiKey::DeleteGroups, "Results", Selection::Any),
    (ApiKey::OffsetDelete, "Topics", Selection::Any),
    (ApiKey::OffsetDelete, "Partitions", Selection::Any),
    (ApiKey::OffsetFetch, "Topics", Selection::All),
    (ApiKey::OffsetFetch, "Partitions", Selection::All),
];

/// What a request selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Selection {
    /// Any selection.
    Any,
    /// All topics, selected by a null array.
    All,
}

/// The broker's address and the ids seen so far.
#[derive(Debug)]
pub struct Mask {
    host: String,
    port: i64,
    ids: Vec<String>,
    topics: BTreeMap<String, String>,
    ignored: Vec<String>,
    unordered: Vec<String>,
}

impl Mask {
    /// Creates a mask for the broker at `host:port`.
    pub fn new(host: &str, port: u16) -> Mask {
        Mask {
            host: host.to_owned(),
            port: port.into(),
            ids: Vec::new(),
            topics: BTreeMap::new(),
            ignored: Vec::new(),
            unordered: Vec::new(),
        }
    }

    /// Replaces this topic id with the topic's name from now on.
    pub fn topic(&mut self, name: &str, id: &str) {
        self.topics.insert(id.to_owned(), name.to_owned());
    }

    /// Omits these fields from now on. See [`without`].
    pub fn ignore(&mut self, fields: &[String]) {
        self.ignored.extend_from_slice(fields);
    }

    /// Sorts these arrays from now on.
    pub fn sort(&mut self, fields: &[String]) {
        self.unordered.extend_from_slice(fields);
    }

    /// Restarts the numbering, so that one extra id does not change every later section.
    pub fn forget(&mut self) {
        self.ids.clear();
    }

    /// Masks a response.
    pub fn shown(&mut self, api: ApiKey, selection: Selection, response: &Value) -> Value {
        let response = without(&self.ignored, response);
        self.field("", &ordered(api, selection, &response))
    }

    fn field(&mut self, name: &str, value: &Value) -> Value {
        match value {
            Value::Fields(fields) => Value::Fields(
                fields
                    .iter()
                    .map(|(name, value)| (name.clone(), self.field(name, value)))
                    .collect(),
            ),
            Value::List(list) => {
                let mut list: Vec<Value> = list.iter().map(|v| self.field(name, v)).collect();
                // After masking, because topic ids are random.
                if self.unordered.iter().any(|field| field == name) {
                    list.sort_by_cached_key(Value::line);
                }
                Value::List(list)
            }
            Value::Bytes(bytes) if name == "Records" => records::summary(bytes),
            Value::Number(code) if name.ends_with("ErrorCode") => {
                let known = i16::try_from(*code).ok().and_then(ErrorCode::from_code);
                Value::Placeholder(format!("{code} {}", known.map_or("?", ErrorCode::name)))
            }
            Value::Number(port) if name == "Port" && *port == self.port => {
                Value::Placeholder("<port>".into())
            }
            Value::Text(host) if name == "Host" && *host == self.host => {
                Value::Placeholder("<host>".into())
            }
            Value::Text(id) if name == "TopicId" && self.topics.contains_key(id) => {
                Value::Placeholder(format!("<id of {}>", self.topics[id]))
            }
            Value::Text(text) => Value::Text(self.text(text)),
            other => other.clone(),
        }
    }

    /// The placeholder for an id. A new id gets the next number.
    fn numbered(&mut self, id: &str) -> String {
        let at = self.ids.iter().position(|known| known == id);
        let at = at.unwrap_or_else(|| {
            self.ids.push(id.to_owned());
            self.ids.len() - 1
        });
        format!("<id {}>", at + 1)
    }

    fn text(&mut self, text: &str) -> String {
        let (mut out, mut rest) = (String::new(), text);
        while let Some(at) = uuid_in(rest) {
            out.push_str(&rest[..at]);
            out.push_str(&self.numbered(&rest[at..at + UUID]));
            rest = &rest[at + UUID..];
        }
        out + rest
    }
}

/// Omits fields at any depth. An entry is `FIELD`, or `FIELD=VALUE` to omit only that value.
pub fn without(omitted: &[String], value: &Value) -> Value {
    match value {
        Value::Fields(fields) => {
            let is_omitted = |name: &str, value: &Value| {
                omitted.iter().any(|entry| match entry.split_once('=') {
                    Some((field, only)) => field == name && value.line() == only,
                    None => entry == name,
                })
            };
            let fields = fields
                .iter()
                .map(|(name, value)| (name.clone(), without(omitted, value)));
            Value::Fields(
                fields
                    .filter(|(name, value)| !is_omitted(name, value))
                    .collect(),
            )
        }
        Value::List(list) => Value::List(list.iter().map(|v| without(omitted, v)).collect()),
        other => other.clone(),
    }
}

/// The length of a UUID in 8-4-4-4-12 form.
const UUID: usize = 36;

/// The position of the first UUID in a string.
fn uuid_in(text: &str) -> Option<usize> {
    let bytes = text.as_bytes();
    bytes.windows(UUID).position(|window| {
        window.iter().enumerate().all(|(at, byte)| match at {
            8 | 13 | 18 | 23 => *byte == b'-',
            _ => byte.is_ascii_hexdigit() && !byte.is_ascii_uppercase(),
        })
    })
}

/// The sort key of an element: its text without ids.
fn without_ids(value: &Value) -> String {
    let (line, mut out) = (value.line(), String::new());
    let mut rest = line.as_str();
    while let Some(at) = uuid_in(rest) {
        out.push_str(&rest[..at]);
        rest = &rest[at + UUID..];
    }
    out + rest
}

fn ordered(api: ApiKey, selection: Selection, value: &Value) -> Value {
    match value {
        Value::Fields(fields) => Value::Fields(
            fields
                .iter()
                .map(|(name, value)| {
                    let mut value = ordered(api, selection, value);
                    if let Value::List(list) = &mut value
                        && (ANY_ORDER.contains(&(api, name, Selection::Any))
                            || ANY_ORDER.contains(&(api, name, selection)))
                    {
                        list.sort_by_cached_key(without_ids);
                    }
                    (name.clone(), value)
                })
                .collect(),
        ),
        Value::List(list) => Value::List(list.iter().map(|v| ordered(api, selection, v)).collect()),
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: &str = "01234567-89ab-cdef-0123-456789abcdef";
    const TWO: &str = "11234567-89ab-cdef-0123-456789abcdef";

    fn shown(mask: &mut Mask, api: ApiKey, text: &str) -> String {
        mask.shown(api, Selection::Any, &Value::parse(text).unwrap())
            .line()
    }

    #[test]
    fn equal_ids_get_equal_placeholders() {
        let mut mask = Mask::new("h", 9);
        let text = format!(r#"{{MemberId: "A-{TWO}", Leader: "A-{ONE}-{TWO}"}}"#);
        assert_eq!(
            shown(&mut mask, ApiKey::JoinGroup, &text),
            r#"{MemberId: "A-<id 1>", Leader: "A-<id 2>-<id 1>"}"#
        );
        let again = format!("\"{ONE}\"");
        assert_eq!(shown(&mut mask, ApiKey::JoinGroup, &again), "\"<id 2>\"");
        mask.forget();
        assert_eq!(shown(&mut mask, ApiKey::JoinGroup, &again), "\"<id 1>\"");
    }

    #[test]
    fn unknown_addresses_and_ids_stay_visible() {
        let mut mask = Mask::new("h", 9);
        let api = ApiKey::FindCoordinator;
        let text = r#"[{Host: "h", Port: 9, ErrorCode: 15}, {Host: "", Port: -1, ErrorCode: 999}]"#;
        assert_eq!(
            shown(&mut mask, api, text),
            r#"[{Host: <host>, Port: <port>, ErrorCode: 15 COORDINATOR_NOT_AVAILABLE}, {Host: "", Port: -1, ErrorCode: 999 ?}]"#
        );
        mask.topic("t", "xyz");
        assert_eq!(
            shown(&mut mask, api, r#"[{TopicId: "xyz"}, {TopicId: "abc"}]"#),
            r#"[{TopicId: <id of t>}, {TopicId: "abc"}]"#
        );
        let upper = ONE.to_uppercase();
        let text = format!("\"{upper}\"");
        assert_eq!(
            shown(&mut mask, api, &text),
            text,
            "Kafka's UUIDs are lowercase"
        );
    }

    #[test]
    fn script_omits_fields_and_sorts_arrays() {
        let mut mask = Mask::new("h", 9);
        mask.ignore(&["A".into(), "B=0".into()]);
        mask.sort(&["C".into()]);
        let text = "{A: 1, B: 0, C: [{A: 2, B: 2}, {B: 1}], D: [2, 1]}";
        assert_eq!(
            shown(&mut mask, ApiKey::Heartbeat, text),
            "{C: [{B: 1}, {B: 2}], D: [2, 1]}"
        );
    }

    #[test]
    fn unordered_arrays_are_sorted() {
        let text = |first: &str, second: &str| {
            format!(r#"{{Members: [{{MemberId: "{first}"}}, {{MemberId: "{second}"}}]}}"#)
        };
        let (a, b) = (format!("A-{TWO}"), format!("B-{ONE}"));
        for text in [text(&a, &b), text(&b, &a)] {
            assert_eq!(
                shown(&mut Mask::new("h", 9), ApiKey::JoinGroup, &text),
                r#"{Members: [{MemberId: "A-<id 1>"}, {MemberId: "B-<id 2>"}]}"#
            );
        }
        let (two, one) = (
            r#"{Topics: [{Name: "b"}, {Name: "a"}]}"#,
            r#"{Topics: [{Name: "a"}, {Name: "b"}]}"#,
        );
        let value = Value::parse(two).unwrap();
        for (selection, wanted) in [(Selection::Any, two), (Selection::All, one)] {
            let shown = Mask::new("h", 9).shown(ApiKey::OffsetFetch, selection, &value);
            assert_eq!(shown.line(), wanted);
        }
        let kept = shown(&mut Mask::new("h", 9), ApiKey::LeaveGroup, &text(&b, &a));
        assert!(kept.starts_with(r#"{Members: [{MemberId: "B-"#), "{kept}");
    }
}
