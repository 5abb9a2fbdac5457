//! The hard state of the group coordinator: the replay of one `__consumer_offsets` partition.
//!
//! - State comes only from records. A transactional commit takes effect at its marker.
//! - Of two commits for one partition, the one written later wins, transactional or not.
//! - A commit creates a classic group, even in an open transaction. The group remains, without
//!   members, after its last commit is removed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_machine::{CollectBTree, Offset, ProducerId};

use super::record::Record;
use super::stored::{self, OffsetsByTopic, StoredGroup};

/// The groups of one partition of `__consumer_offsets`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Groups {
    groups: BTreeMap<Arc<str>, StoredGroup>,
    /// The offsets committed in open transactions, by producer and group.
    pending: BTreeMap<ProducerId, BTreeMap<Arc<str>, OffsetsByTopic>>,
    /// The offset of the last record that removed a group.
    last_removal: Option<Offset>,
}

impl Groups {
    /// The groups of an empty log.
    pub fn new() -> Groups {
        Groups::default()
    }

    /// All groups, by name.
    pub fn groups(&self) -> &BTreeMap<Arc<str>, StoredGroup> {
        &self.groups
    }

    /// One group.
    pub fn group(&self, group: &str) -> Option<&StoredGroup> {
        self.groups.get(group)
    }

    /// Whether an open transaction has committed an offset of this partition.
    pub fn has_pending(&self, group: &str, topic: &str, partition: i32) -> bool {
        let of_group = self.pending.values().filter_map(|groups| groups.get(group));
        of_group
            .filter_map(|topics| topics.get(topic))
            .any(|partitions| partitions.contains_key(&partition))
    }

    /// The partitions for which the group has offsets, including those in open transactions.
    pub(super) fn committed_partitions(&self, group: &str) -> BTreeSet<(Arc<str>, i32)> {
        let stored = self.group(group).map(|stored| &stored.topics);
        let pending = self.pending.values().filter_map(|groups| groups.get(group));
        let topics = stored.into_iter().chain(pending).flatten();
        let partitions = topics.flat_map(|(topic, partitions)| {
            let partitions = partitions.keys();
            partitions.map(|partition| (Arc::clone(topic), *partition))
        });
        partitions.collect_btree()
    }

    /// Whether an open transaction has committed an offset of this group.
    pub(super) fn has_open_transaction(&self, group: &str) -> bool {
        self.pending
            .values()
            .any(|groups| groups.contains_key(group))
    }

    pub(super) fn last_removal(&self) -> Option<Offset> {
        self.last_removal
    }

    fn entry(&mut self, group: &Arc<str>, offset: Offset) -> &mut StoredGroup {
        let stored = self.groups.entry(Arc::clone(group));
        let stored = stored.or_insert_with(|| StoredGroup::new(offset));
        stored.changed = offset;
        stored
    }

    /// The group that a commit belongs to. The commit creates a classic group if there is none.
    fn entry_for_commit(&mut self, group: &Arc<str>, offset: Offset) -> &mut StoredGroup {
        let stored = self.groups.entry(Arc::clone(group));
        stored.or_insert_with(|| StoredGroup {
            is_classic: true,
            ..StoredGroup::new(offset)
        })
    }

    pub(super) fn apply(&mut self, offset: Offset, producer: Option<ProducerId>, record: &Record) {
        let Some(group) = record.group() else {
            return;
        };
        match record {
            Record::Commit {
                topic,
                partition,
                commit: Some(commit),
                ..
            } => {
                let mut commit = commit.clone();
                commit.at = offset;
                let stored = self.entry_for_commit(group, offset);
                let Some(producer) = producer else {
                    stored.changed = offset;
                    return stored.put(topic, *partition, commit);
                };
                let groups = self.pending.entry(producer).or_default();
                let topics = groups.entry(Arc::clone(group)).or_default();
                return stored::put(topics, topic, *partition, commit);
            }
            Record::Commit {
                topic, partition, ..
            } => {
                if let Some(stored) = self.groups.get_mut(group) {
                    stored.changed = offset;
                    stored.remove(topic, *partition);
                }
                self.pending.retain(|_, groups| {
                    if let Some(topics) = groups.get_mut(group) {
                        stored::remove(topics, topic, *partition);
                    }
                    groups.retain(|_, topics| !topics.is_empty());
                    !groups.is_empty()
                });
            }
            Record::Group {
                metadata: Some(metadata),
                ..
            } => {
                let stored = self.entry(group, offset);
                stored.is_classic = true;
                stored.metadata = Some(Arc::clone(metadata));
            }
            Record::Group { .. } => {
                if let Some(stored) = self.groups.get_mut(group) {
                    stored.changed = offset;
                    stored.is_classic = false;
                    stored.metadata = None;
                }
            }
            Record::Consumer(_, record) => {
                self.entry(group, offset)
                    .apply_modern(|it| &mut it.consumer, record);
            }
            Record::Share(_, record) => {
                self.entry(group, offset)
                    .apply_modern(|it| &mut it.share, record);
            }
            Record::Streams(_, record) => {
                self.entry(group, offset)
                    .apply_modern(|it| &mut it.streams, record);
            }
            Record::Unknown => {}
        }
        self.drop_if_empty(group, offset);
    }

    fn drop_if_empty(&mut self, group: &str, offset: Offset) {
        if self.groups.get(group).is_some_and(StoredGroup::is_empty) {
            self.groups.remove(group);
            self.last_removal = Some(offset);
        }
    }

    pub(super) fn end_transaction(&mut self, offset: Offset, producer: ProducerId, commit: bool) {
        let groups = self.pending.remove(&producer).unwrap_or_default();
        if !commit {
            return;
        }
        for (group, topics) in groups {
            let stored = self.entry_for_commit(&group, offset);
            for (topic, partitions) in topics {
                for (partition, commit) in partitions {
                    stored.changed = offset;
                    let newer = stored.commit(&topic, partition).map(|it| it.at);
                    if newer.is_none_or(|at| at < commit.at) {
                        stored.put(&topic, partition, commit);
                    }
                }
            }
        }
    }
}
