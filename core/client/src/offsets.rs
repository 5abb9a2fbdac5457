//! Partitions and offsets, as the producer, the consumer and admin calls exchange them.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use ottla_machine::{CollectBTree, quoted};
use ottla_protocol::Uuid;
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

/// An offset to commit, with a string that the coordinator stores beside it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetCommit {
    /// The partition.
    pub partition: TopicPartition,
    /// The offset of the next record to read.
    pub offset: Offset,
    /// Up to the broker's `offset.metadata.max.bytes`, which is 4096 by default.
    pub metadata: String,
}

impl From<(TopicPartition, Offset)> for OffsetCommit {
    fn from((partition, offset): (TopicPartition, Offset)) -> OffsetCommit {
        OffsetCommit {
            partition,
            offset,
            metadata: String::new(),
        }
    }
}

impl OffsetCommit {
    pub(crate) fn check(&self) -> Result<(), Error> {
        check_topic(&self.partition.topic)?;
        let id = &self.partition;
        Err(Error::invalid(match self.offset.offset {
            _ if id.partition < 0 => format!("partition {} is negative", id.partition),
            ..0 => format!("the offset or timestamp for {id} is negative"),
            _ if (i16::MAX as usize) < self.metadata.len() => {
                format!("the metadata for {id} is longer than 32767 bytes")
            }
            _ => return Ok(()),
        }))
    }
}

/// Reads a map from a list of pairs, because the keys of a JSON object can only be strings.
pub(crate) fn from_pairs<'de, D, K, V>(from: D) -> Result<BTreeMap<K, V>, D::Error>
where
    D: Deserializer<'de>,
    K: Deserialize<'de> + Ord,
    V: Deserialize<'de>,
{
    Ok(Vec::<(K, V)>::deserialize(from)?
        .into_iter()
        .collect_btree())
}

/// Offsets to commit in a transaction, with the membership that entitles a consumer to them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupOffsets {
    pub(crate) group: Arc<str>,
    pub(crate) generation: i32,
    pub(crate) member_id: String,
    pub(crate) instance_id: Option<String>,
    pub(crate) offsets: Vec<OffsetCommit>,
    /// The id of the topic in which the consumer has read each offset, if that is known.
    pub(crate) topic_ids: BTreeMap<TopicPartition, Uuid>,
}

impl GroupOffsets {
    /// Offsets without a membership. The coordinator accepts them even from a consumer that has
    /// lost its partitions.
    pub fn unfenced(group: &str) -> Result<GroupOffsets, Error> {
        if !(1..=i16::MAX as usize).contains(&group.len()) {
            return Err(Error::invalid("a group id must have 1 to 32767 bytes"));
        }
        Ok(GroupOffsets {
            group: group.into(),
            generation: -1,
            member_id: String::new(),
            instance_id: None,
            offsets: Vec::new(),
            topic_ids: BTreeMap::new(),
        })
    }

    /// The group id.
    pub fn group(&self) -> &str {
        &self.group
    }

    pub(crate) fn has_topic_ids(&self) -> bool {
        self.topic_ids.len() == self.offsets.len()
    }

    /// Adds offsets. Each replaces an earlier one of its partition.
    pub fn add(&mut self, offsets: &[OffsetCommit]) -> Result<(), Error> {
        offsets.iter().try_for_each(OffsetCommit::check)?;
        let all = self.offsets.iter().chain(offsets);
        let all: BTreeMap<_, _> = all.map(|it| (&it.partition, it)).collect_btree();
        self.offsets = all.into_values().cloned().collect();
        Ok(())
    }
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

/// Like `by_topic`, with a separate entry for each topic id of a name.
pub(crate) fn by_topic_and_id<'a, P, T>(
    partitions: impl IntoIterator<Item = (&'a TopicPartition, Uuid, P)>,
    topic: impl Fn(String, Uuid, Vec<P>) -> T,
) -> Vec<T> {
    let mut topics = BTreeMap::<_, Vec<P>>::new();
    for (id, topic_id, entry) in partitions {
        topics
            .entry((&*id.topic, topic_id))
            .or_default()
            .push(entry);
    }
    let topics = topics.into_iter();
    topics
        .map(|((name, id), all)| topic(name.into(), id, all))
        .collect()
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
