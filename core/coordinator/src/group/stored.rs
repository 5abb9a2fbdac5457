//! One group's state in the log: its metadata, its offsets, and any records of other types.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use ottla_machine::Offset;

use super::record::{About, ClassicGroupMetadata, CommittedOffset, GroupType};

/// Commits by topic and partition.
pub type Topics = BTreeMap<Arc<str>, BTreeMap<i32, CommittedOffset>>;

/// One group.
#[derive(Clone, Debug, PartialEq)]
pub struct StoredGroup {
    /// Whether a classic group exists. Its record or a commit creates it, and only its record's
    /// tombstone removes it.
    pub is_classic: bool,
    /// The classic group's record.
    pub metadata: Option<Arc<ClassicGroupMetadata>>,
    /// Its commits.
    pub topics: Topics,
    /// The offset of the group's latest record.
    pub changed: Offset,
    /// The records of a group of another kind.
    pub kept: Option<Box<Kept>>,
}

/// A non-classic group: the data needed to list and delete it, and to describe a consumer group.
#[derive(Clone, Debug, PartialEq)]
pub struct Kept {
    /// Which.
    pub kind: GroupType,
    /// The record values, by subject and key.
    pub records: BTreeMap<(About, Bytes), Bytes>,
}

impl Kept {
    /// Whether it has members.
    pub fn has_members(&self) -> bool {
        self.records
            .keys()
            .any(|(about, _)| *about == About::Member)
    }

    /// Whether it becomes a classic group when a classic member joins: one of consumers that nobody is in.
    pub(super) fn gives_way(&self) -> bool {
        self.kind == GroupType::Consumer && !self.has_members()
    }
}

impl StoredGroup {
    pub(super) fn new(changed: Offset) -> StoredGroup {
        StoredGroup {
            is_classic: false,
            metadata: None,
            topics: Topics::new(),
            changed,
            kept: None,
        }
    }

    /// Which protocol it speaks.
    pub fn kind(&self) -> GroupType {
        self.kept
            .as_ref()
            .map_or(GroupType::Classic, |kept| kept.kind)
    }

    /// Whether this is a consumer, share or streams group.
    pub(super) fn is_modern(&self) -> bool {
        self.kept.is_some()
    }

    /// The commit of a partition.
    pub fn commit(&self, topic: &str, partition: i32) -> Option<&CommittedOffset> {
        self.topics.get(topic)?.get(&partition)
    }

    /// Whether nothing is left of it.
    pub(super) fn is_gone(&self) -> bool {
        !self.is_classic && self.topics.is_empty() && self.kept.is_none()
    }

    pub(super) fn put(&mut self, topic: &Arc<str>, partition: i32, commit: CommittedOffset) {
        put(&mut self.topics, topic, partition, commit);
    }

    pub(super) fn remove(&mut self, topic: &str, partition: i32) {
        remove(&mut self.topics, topic, partition);
    }

    pub(super) fn keep(
        &mut self,
        kind: GroupType,
        about: About,
        key: &Bytes,
        value: Option<&Bytes>,
    ) {
        let Some(value) = value else {
            if let Some(kept) = &mut self.kept {
                kept.records.remove(&(about, key.clone()));
                if kept.records.is_empty() {
                    self.kept = None;
                }
            }
            return;
        };
        let kept = self.kept.get_or_insert_with(|| {
            Box::new(Kept {
                kind,
                records: BTreeMap::new(),
            })
        });
        kept.kind = kind;
        // A group of commits alone has become one of this kind.
        self.is_classic = self.metadata.is_some();
        kept.records.insert((about, key.clone()), value.clone());
    }
}

pub(super) fn put(topics: &mut Topics, topic: &Arc<str>, partition: i32, commit: CommittedOffset) {
    match topics.get_mut(topic) {
        Some(partitions) => partitions.insert(partition, commit),
        None => topics
            .entry(Arc::clone(topic))
            .or_default()
            .insert(partition, commit),
    };
}

pub(super) fn remove(topics: &mut Topics, topic: &str, partition: i32) {
    if let Some(partitions) = topics.get_mut(topic) {
        partitions.remove(&partition);
        if partitions.is_empty() {
            topics.remove(topic);
        }
    }
}
