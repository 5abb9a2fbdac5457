//! ACLs name topics, and the registry has subjects. This module finds the topic of a subject, by
//! reversing the serializers' naming strategies. A subject without a topic is *shared*.
//!
//! A subject that may be a topic's is that topic's until its schema shows otherwise. A caller
//! therefore gets the same denial for a hidden subject as for a missing one.

use ottla_schemas::Format;
use serde::Deserialize;

use crate::model::{Content, State};

/// The topic of `TOPIC-key` or `TOPIC-value`.
pub fn topic_by_suffix(subject: &str) -> Option<&str> {
    (subject.strip_suffix("-key")).or(subject.strip_suffix("-value"))
}

/// The topic of `TOPIC-key`, `TOPIC-value`, `TOPIC-RECORD` or `TOPIC-ANYTHING`.
pub fn topic<'a>(state: &State, subject: &'a str) -> Option<&'a str> {
    if let Some(topic) = topic_by_suffix(subject) {
        return Some(topic);
    }
    let (topic, record) = subject.rsplit_once('-')?;
    let record = simple(record);
    if let Some(first) = state.versions(subject).next() {
        let content = &*first.entry.content;
        // A title can be any text, even one with hyphens.
        if content.format == Format::Json
            && let Some(title) = names(content).and_then(|it| it.title)
            && let Some(rest) = subject.strip_suffix(&title)
            && (rest.is_empty() || rest.ends_with('-'))
        {
            return rest.strip_suffix('-');
        }
        if may_declare(content, record) {
            return Some(topic);
        }
        // Serializers look up an imported file by its path before any schema references it.
        if content.format == Format::Protobuf && subject.ends_with(".proto") {
            return None;
        }
    }
    match record.starts_with(char::is_uppercase) {
        true => Some(topic),
        false => topic_by_prefix(subject),
    }
}

/// The topic of a subject that no standard strategy names, such as `payments-v2` or
/// `payments-value-v2`. It is the longest prefix that can name a topic, because a shorter one would
/// reveal `orders-internal-v2` to the users of `orders`.
fn topic_by_prefix(subject: &str) -> Option<&str> {
    let is_of_topic = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
    let start = subject.split(|it| !is_of_topic(it)).next()?;
    let (prefix, _) = start.rsplit_once('-')?;
    Some(topic_by_suffix(prefix).unwrap_or(prefix)).filter(|it| !it.is_empty())
}

fn simple(name: &str) -> &str {
    name.rsplit_once('.').map_or(name, |(_, simple)| simple)
}

/// The members that name a schema. A listing has no time to parse each schema with its references.
#[derive(Deserialize)]
struct Names {
    name: Option<String>,
    title: Option<String>,
}

fn names(content: &Content) -> Option<Names> {
    serde_json::from_str(&content.text).ok()
}

/// Whether a serializer may have taken this simple name from the schema.
fn may_declare(content: &Content, record: &str) -> bool {
    match content.format {
        Format::Avro => match names(content) {
            Some(names) => names.name.is_some_and(|it| simple(&it) == record),
            None => content.text.contains(record),
        },
        Format::Protobuf => {
            let words = content
                .text
                .split(|it: char| it.is_whitespace() || it == '{');
            let words = words.filter(|it| !it.is_empty());
            let mut pairs = words.clone().zip(words.skip(1));
            pairs.any(|pair| pair == ("message", record))
        }
        Format::Json => false,
    }
}
