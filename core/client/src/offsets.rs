//! Partitions and offsets, as the producer, the consumer and admin calls exchange them.

use std::fmt;
use std::sync::Arc;

use ottla_machine::quoted;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::error::Error;
use crate::limits::MAX_TOPIC_NAME;

/// One partition of a topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TopicPartition {
    /// The topic's name.
    #[serde(serialize_with = "write_name", deserialize_with = "read_name")]
    pub topic: Arc<str>,
    /// The partition's index.
    pub partition: i32,
}

impl TopicPartition {
    /// Names a partition.
    pub fn new(topic: impl Into<Arc<str>>, partition: i32) -> TopicPartition {
        TopicPartition {
            topic: topic.into(),
            partition,
        }
    }

    /// Names the partition in a message, even if the topic's name is not a valid one.
    pub(crate) fn escaped(&self) -> String {
        format!("{}-{}", self.topic.escape_debug(), self.partition)
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

fn write_name<S: Serializer>(name: &Arc<str>, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(name)
}

fn read_name<'de, D: Deserializer<'de>>(from: D) -> Result<Arc<str>, D::Error> {
    String::deserialize(from).map(Arc::from)
}

/// A place in a partition from which to read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Start {
    /// The group's committed offset, or else `auto.offset.reset`.
    #[default]
    Committed,
    /// The log start offset.
    Earliest,
    /// The end of the log.
    Latest,
    /// This offset.
    Offset(i64),
    /// The first record at or after this time, in milliseconds since the epoch, or else the end.
    Timestamp(i64),
}

/// The offset of the next record to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Offset {
    /// The offset.
    pub offset: i64,
    /// The leader epoch of the preceding record, or -1. It reveals a truncated log (KIP-320).
    pub leader_epoch: i32,
}

impl From<i64> for Offset {
    fn from(offset: i64) -> Offset {
        Offset {
            offset,
            leader_epoch: -1,
        }
    }
}

/// Offsets to commit in a transaction, with the membership that entitles a consumer to them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupOffsets {
    pub(crate) group: Arc<str>,
    pub(crate) generation: i32,
    pub(crate) member_id: String,
    pub(crate) instance_id: Option<String>,
    pub(crate) offsets: Vec<(TopicPartition, Offset)>,
}

/// Rejects a name that no topic can have.
pub(crate) fn check_topic(name: &str) -> Result<(), Error> {
    let is_legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    let fits = (1..=MAX_TOPIC_NAME).contains(&name.len());
    if fits && name.chars().all(is_legal) && name != "." && name != ".." {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "{} is not a valid topic name: use 1 to {MAX_TOPIC_NAME} ASCII letters, digits, dots, \
         underscores and hyphens",
        quoted(name)
    )))
}

/// Groups the partition entries of a request by topic, and builds each topic's entry.
pub(crate) fn by_topic<'a, P, T>(
    partitions: impl IntoIterator<Item = (&'a TopicPartition, P)>,
    topic: impl Fn(String, Vec<P>) -> T,
) -> Vec<T> {
    let mut partitions: Vec<_> = partitions.into_iter().collect();
    partitions.sort_by_key(|(id, _)| *id);
    let mut topics: Vec<(&str, Vec<P>)> = Vec::new();
    for (id, entry) in partitions {
        match topics.last_mut() {
            Some((name, entries)) if *name == &*id.topic => entries.push(entry),
            _ => topics.push((&id.topic, vec![entry])),
        }
    }
    let topics = topics.into_iter();
    topics.map(|(name, all)| topic(name.into(), all)).collect()
}

/// Lists partitions for a message, abbreviating a long list.
pub(crate) fn listed<'a>(partitions: impl ExactSizeIterator<Item = &'a TopicPartition>) -> String {
    const SHOWN: usize = 8;
    let more = partitions.len().saturating_sub(SHOWN);
    let names: Vec<String> = partitions.take(SHOWN).map(|it| it.to_string()).collect();
    match more {
        0 => names.join(", "),
        _ => format!("{} and {more} more", names.join(", ")),
    }
}
