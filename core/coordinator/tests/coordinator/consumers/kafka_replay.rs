//! A model of the checks with which Kafka rejects a log of group g when it loads it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_coordinator::{ConsumerRecord, ModernRecord, Partitions, Record};

use crate::world::{Log, loaded};

#[derive(Default)]
struct KafkaConsumerGroup {
    /// Each member's epoch and partitions. The epoch is -1 after its assignment's tombstone.
    members: BTreeMap<Arc<str>, (i32, Partitions)>,
    targets: BTreeSet<Arc<str>>,
    has_target_tombstone: bool,
}

impl KafkaConsumerGroup {
    fn replay(&mut self, record: ConsumerRecord, is_compacted: bool) {
        match record {
            ModernRecord::Member(id, Some(_)) => drop(self.members.entry(id).or_default()),
            ModernRecord::Member(id, None) => {
                let epoch = self.members.remove(&id).map_or(-1, |it| it.0);
                assert!(
                    epoch == -1 && !self.targets.contains(&id),
                    "{id} is assigned"
                );
            }
            ModernRecord::Target(id, Some(_)) => drop(self.targets.insert(id)),
            ModernRecord::Target(id, None) => drop(self.targets.remove(&id)),
            ModernRecord::TargetEpoch(epoch) => {
                assert!(epoch.is_some() || self.targets.is_empty());
                self.has_target_tombstone = epoch.is_none();
            }
            ModernRecord::Current(id, Some(current)) => {
                self.members.remove(&id);
                let held = current.held();
                for (epoch, other) in self.members.values() {
                    let mut topics = held.iter().filter_map(|it| Some((other.get(it.0)?, it.1)));
                    let is_disjoint = topics.all(|(theirs, own)| theirs.is_disjoint(own));
                    assert!(is_disjoint || (is_compacted && *epoch < current.epoch));
                }
                self.members.insert(id, (current.epoch, held));
            }
            ModernRecord::Current(id, None) => {
                self.members
                    .entry(id)
                    .and_modify(|it| *it = (-1, Partitions::new()));
            }
            ModernRecord::Group(None) => {
                assert!(self.members.is_empty() && self.targets.is_empty());
                assert!(self.has_target_tombstone);
            }
            ModernRecord::Group(Some(_)) | ModernRecord::Extra(_) => {}
        }
    }
}

fn load_as_kafka(log: &Log, is_compacted: bool) {
    let (mut consumer, mut is_classic) = (None::<KafkaConsumerGroup>, false);
    for (key, value) in &log.records {
        match Record::decode(key, value.as_deref()).unwrap() {
            Record::Group { metadata, .. } => {
                assert!(consumer.is_none(), "the consumer group was not deleted");
                is_classic = metadata.is_some();
            }
            Record::Consumer(_, record) => {
                assert!(!is_classic, "the classic group was not deleted");
                let ends_group = record == ModernRecord::Group(None);
                if value.is_some() || consumer.is_some() {
                    consumer
                        .get_or_insert_default()
                        .replay(record, is_compacted);
                }
                consumer = consumer.filter(|_| !ends_group);
            }
            _ => {}
        }
    }
}

/// Removes the records before `end` that a later one before `end` supersedes.
fn compacted(log: &Log, end: usize, keeps_tombstones: bool) -> Log {
    let cleaned = log.records[..end].iter().enumerate();
    let last: BTreeMap<_, _> = cleaned.map(|(at, (key, _))| (key, at)).collect();
    let retained = log.records.iter().enumerate().filter(|(at, (key, value))| {
        end <= *at || (last[key] == *at && (keeps_tombstones || value.is_some()))
    });
    Log {
        records: retained.map(|(_, record)| record.clone()).collect(),
        ..Log::default()
    }
}

/// Checks that Kafka loads the log, and that compaction changes nothing for either broker.
pub fn check(log: &Log) {
    let state = |log: &Log| {
        let runtime = loaded(log);
        let group = runtime.state().group("g");
        let group = group.map(|it| (it.consumer.clone(), it.metadata.clone()));
        group.unwrap_or_default()
    };
    load_as_kafka(log, false);
    let expected = state(log);
    for keeps_tombstones in [true, false] {
        let compacted = compacted(log, log.records.len(), keeps_tombstones);
        load_as_kafka(&compacted, true);
        assert_eq!(state(&compacted), expected);
        let half = self::compacted(log, log.records.len() / 2, keeps_tombstones);
        assert_eq!(state(&half), expected);
    }
}
