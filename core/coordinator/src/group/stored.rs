//! One group's state in the log: its metadata, its offsets, and any records of other types.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use ottla_machine::Offset;

use super::record::{ClassicGroupMetadata, CommittedOffset, GroupType, RecordSubject};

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
    /// The records of a consumer, share or streams group.
    pub modern: Option<Box<ModernGroup>>,
}

/// A non-classic group: the data needed to list and delete it, and to describe a consumer group.
#[derive(Clone, Debug, PartialEq)]
pub struct ModernGroup {
    /// The group type.
    pub kind: GroupType,
    /// The record values, by subject and key.
    pub records: BTreeMap<(RecordSubject, Bytes), Bytes>,
}

impl ModernGroup {
    /// Whether it has members.
    pub fn has_members(&self) -> bool {
        self.records
            .keys()
            .any(|(subject, _)| *subject == RecordSubject::Member)
    }

    /// Whether a classic member can take the group over, which requires an empty consumer group.
    pub(super) fn is_convertible(&self) -> bool {
        self.kind == GroupType::Consumer && !self.has_members()
    }
}

impl StoredGroup {
    pub(super) fn new(changed: Offset) -> StoredGroup {
        StoredGroup {
            is_classic: false,
            metadata: None,
            topics: OffsetsByTopic::new(),
            changed,
            modern: None,
        }
    }

    /// The group type.
    pub fn kind(&self) -> GroupType {
        self.modern
            .as_ref()
            .map_or(GroupType::Classic, |modern| modern.kind)
    }

    /// Whether this is a consumer, share or streams group.
    pub(super) fn is_modern(&self) -> bool {
        self.modern.is_some()
    }

    /// The committed offset of a partition.
    pub fn commit(&self, topic: &str, partition: i32) -> Option<&CommittedOffset> {
        self.topics.get(topic)?.get(&partition)
    }

    /// Whether no record of the group remains.
    pub(super) fn is_empty(&self) -> bool {
        !self.is_classic && self.topics.is_empty() && self.modern.is_none()
    }

    pub(super) fn put(&mut self, topic: &Arc<str>, partition: i32, commit: CommittedOffset) {
        put(&mut self.topics, topic, partition, commit);
    }

    pub(super) fn remove(&mut self, topic: &str, partition: i32) {
        remove(&mut self.topics, topic, partition);
    }

    pub(super) fn apply_modern(
        &mut self,
        kind: GroupType,
        subject: RecordSubject,
        key: &Bytes,
        value: Option<&Bytes>,
    ) {
        let Some(value) = value else {
            if let Some(modern) = &mut self.modern {
                modern.records.remove(&(subject, key.clone()));
                if modern.records.is_empty() {
                    self.modern = None;
                }
            }
            return;
        };
        let modern = self.modern.get_or_insert_with(|| {
            Box::new(ModernGroup {
                kind,
                records: BTreeMap::new(),
            })
        });
        modern.kind = kind;
        // A simple group has been converted to this type.
        self.is_classic = self.metadata.is_some();
        modern.records.insert((subject, key.clone()), value.clone());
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
