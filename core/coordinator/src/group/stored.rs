//! One group's state in the log: its metadata, its offsets and its members.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_machine::Offset;

use super::record::{
    ClassicGroupMetadata, CommittedOffset, GroupType, Logged, ModernRecord, Record,
};
use super::state::{ConsumerGroup, ModernGroup, ShareGroup, StreamsGroup};

/// Committed offsets by topic and partition.
pub type OffsetsByTopic = BTreeMap<Arc<str>, BTreeMap<i32, CommittedOffset>>;

/// One group.
#[derive(Clone, Debug, PartialEq)]
pub struct StoredGroup {
    /// Whether a classic group exists. Its record or a commit creates it, and only its record's
    /// tombstone removes it.
    pub is_classic: bool,
    /// The classic group's record.
    pub metadata: Option<Arc<ClassicGroupMetadata>>,
    /// The committed offsets.
    pub topics: OffsetsByTopic,
    /// The offset of the group's latest record.
    pub changed: Offset,
    /// The consumer group. At the end of a log, at most one of these three is present.
    pub consumer: Option<Box<ConsumerGroup>>,
    /// The share group.
    pub share: Option<Box<ShareGroup>>,
    /// The streams group.
    pub streams: Option<Box<StreamsGroup>>,
}

/// Evaluates `$query` on the modern group, if there is one.
macro_rules! modern {
    ($stored:expr, $it:ident => $query:expr) => {
        None.or_else(|| $stored.consumer.as_deref().map(|$it| $query))
            .or_else(|| $stored.share.as_deref().map(|$it| $query))
            .or_else(|| $stored.streams.as_deref().map(|$it| $query))
    };
}

impl StoredGroup {
    pub(super) fn new(changed: Offset) -> StoredGroup {
        StoredGroup {
            is_classic: false,
            metadata: None,
            topics: OffsetsByTopic::new(),
            changed,
            consumer: None,
            share: None,
            streams: None,
        }
    }

    /// The group type.
    pub fn kind(&self) -> GroupType {
        match (&self.consumer, &self.share, &self.streams) {
            (Some(_), ..) => GroupType::Consumer,
            (_, Some(_), _) => GroupType::Share,
            (.., Some(_)) => GroupType::Streams,
            _ => GroupType::Classic,
        }
    }

    /// The number of members of a modern group; 0 for a classic group.
    pub fn modern_members(&self) -> usize {
        modern!(self, it => it.membership.members.len()).unwrap_or(0)
    }

    /// The wall time at which a modern group became empty, which is that of its last target
    /// assignment. It is 0 if that is unknown, and for every other group.
    pub fn modern_empty_since(&self) -> i64 {
        let target = modern!(self, it => it.membership.target_epoch).flatten();
        let target = target.filter(|_| self.modern_members() == 0);
        target.map_or(0, |it| it.timestamp)
    }

    /// Kafka's name for the state of a modern group.
    pub fn modern_state(&self) -> Option<&'static str> {
        modern!(self, it => it.state_name())
    }

    /// Whether this is a modern group whose members may consume `topic`.
    pub(super) fn is_modern_subscriber(&self, topic: &str) -> bool {
        modern!(self, it => it.is_subscribed(topic)).unwrap_or(false)
    }

    /// The records that delete a modern group, except for its offsets.
    pub(super) fn modern_tombstones(&self, group: &Arc<str>) -> Vec<Record> {
        let wrapped = modern!(self, it => {
            let records = it.tombstones().into_iter();
            records.map(|record| Logged::record(Arc::clone(group), record)).collect()
        });
        wrapped.unwrap_or_default()
    }

    /// Whether this is a consumer, share or streams group.
    pub(super) fn is_modern(&self) -> bool {
        self.kind() != GroupType::Classic
    }

    /// The committed offset of a partition.
    pub fn commit(&self, topic: &str, partition: i32) -> Option<&CommittedOffset> {
        self.topics.get(topic)?.get(&partition)
    }

    /// Whether no record of the group remains.
    pub(super) fn is_empty(&self) -> bool {
        !self.is_classic && self.topics.is_empty() && !self.is_modern()
    }

    pub(super) fn put(&mut self, topic: &Arc<str>, partition: i32, commit: CommittedOffset) {
        put(&mut self.topics, topic, partition, commit);
    }

    pub(super) fn remove(&mut self, topic: &str, partition: i32) {
        remove(&mut self.topics, topic, partition);
    }

    /// Applies a record to the modern group in the field that `select` returns.
    pub(super) fn apply_modern<G: ModernGroup>(
        &mut self,
        select: impl FnOnce(&mut StoredGroup) -> &mut Option<Box<G>>,
        record: &ModernRecord<G::Protocol>,
    ) {
        let slot = select(self);
        let modern = slot.get_or_insert_default();
        modern.apply(record);
        if modern.has_no_records() {
            *slot = None;
        } else {
            // A simple group has been converted to this type.
            self.is_classic = self.metadata.is_some();
        }
    }
}

pub(super) fn put(
    topics: &mut OffsetsByTopic,
    topic: &Arc<str>,
    partition: i32,
    commit: CommittedOffset,
) {
    match topics.get_mut(topic) {
        Some(partitions) => partitions.insert(partition, commit),
        None => topics
            .entry(Arc::clone(topic))
            .or_default()
            .insert(partition, commit),
    };
}

pub(super) fn remove(topics: &mut OffsetsByTopic, topic: &str, partition: i32) {
    if let Some(partitions) = topics.get_mut(topic) {
        partitions.remove(&partition);
        if partitions.is_empty() {
            topics.remove(topic);
        }
    }
}
