//! The ground truth for the applications' oracles: every record below a high watermark, the outcome
//! of its transaction, and the groups' committed offsets. It is read from the leaders' disks.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use ottla_client_core::TopicPartition;
use ottla_protocol::messages::GroupRecord;

use ottla_record::{Batch, COMMIT, control_kind};

use super::recreated::Incarnations;
use crate::ids::{Partition, TopicId};
use crate::readers::group_log;
use crate::readers::on_disk::DECOMPRESSED_LIMIT;
use crate::script::applications::Topic;
use crate::script::{Nanos, Place, Script};

/// The id of a record, which is the start of its value.
pub fn id_of(value: Option<&[u8]>) -> Option<usize> {
    Some(u64::from_be_bytes(*value?.first_chunk()?) as usize)
}

/// Whether the records of this partition may disappear with their topic.
pub fn is_volatile(id: &TopicPartition) -> bool {
    *id.topic == *Topic::Recreated.name()
}

/// A committed record.
#[derive(Clone, Debug)]
pub struct Record {
    pub offset: i64,
    pub timestamp: i64,
    pub key: Option<Vec<u8>>,
    pub value: Vec<u8>,
    /// Whether `read_committed` consumers see it, or `None` while its transaction is open.
    pub is_visible: Option<bool>,
}

/// One partition.
#[derive(Debug, Default)]
pub struct Log {
    pub records: Vec<Record>,
    /// The offset after the last batch.
    pub end: i64,
    pub created_at: Nanos,
    /// The operator has tried to delete the records below this offset.
    pub deleted_below: i64,
    is_compacted: bool,
    /// The indexes of the records of each producer's open transaction.
    open: BTreeMap<i64, Vec<usize>>,
    /// The offset of each key's last visible record.
    latest: BTreeMap<Option<Vec<u8>>, i64>,
}

impl Log {
    /// The record at an offset.
    pub fn at(&self, offset: i64) -> Option<&Record> {
        let index = self.records.binary_search_by_key(&offset, |it| it.offset);
        index.ok().map(|index| &self.records[index])
    }

    /// The first offset in `from..to` that a consumer must not skip.
    pub fn first_required(&self, from: i64, to: i64, read_committed: bool) -> Option<i64> {
        let first = self.records.partition_point(|it| it.offset < from);
        let is_required = |it: &&Record| {
            let is_aborted = it.is_visible == Some(false);
            let is_replaced = || self.latest.get(&it.key).is_some_and(|at| it.offset < *at);
            let may_be_compacted = self.is_compacted && (is_aborted || is_replaced());
            let may_be_removed = may_be_compacted || it.offset < self.deleted_below;
            !(may_be_removed || read_committed && it.is_visible != Some(true))
        };
        let records = self.records[first..].iter();
        let mut records = records.take_while(|it| it.offset < to);
        records.find(is_required).map(|it| it.offset)
    }

    fn decide(&mut self, index: usize, is_visible: bool, changes: &mut Vec<Change>) {
        let record = &mut self.records[index];
        record.is_visible = Some(is_visible);
        if is_visible && self.is_compacted {
            let latest = self.latest.entry(record.key.clone()).or_default();
            *latest = record.offset.max(*latest);
        }
        changes.push(Change::Decided(id_of(Some(&record.value)), is_visible));
    }
}

/// A group and a partition.
pub type GroupPartition = (String, TopicPartition);
/// An offset in an open transaction, with the id of its topic.
type PendingOffset = (GroupPartition, TopicId, i64);

/// What a committed batch means to the oracles.
#[derive(Debug)]
pub enum Change {
    /// The record with this id is stored at this offset.
    Stored(Option<usize>, i64),
    /// The record with this id has become visible, or has been aborted.
    Decided(Option<usize>, bool),
    /// A consumer has committed this offset outside a transaction, for the topic with this id.
    Committed(GroupPartition, TopicId, i64),
}

/// All partitions and committed offsets.
#[derive(Debug, Default)]
pub struct Logs {
    pub partitions: BTreeMap<TopicPartition, Log>,
    pub incarnations: Incarnations,
    /// The most memory that the records of one batch can take in a consumer.
    pub largest_batch: usize,
    /// When each member of a consumer group (KIP-848) was last removed.
    pub removed: BTreeMap<String, Nanos>,
    compacted: BTreeSet<Cow<'static, str>>,
    commits: BTreeMap<GroupPartition, Vec<(Nanos, i64)>>,
    /// The offsets of open transactions, by partition of `__consumer_offsets` and producer id.
    pending: BTreeMap<(i32, i64), Vec<PendingOffset>>,
}

impl Logs {
    pub fn new(script: &Script) -> Logs {
        Logs {
            compacted: script.compacted_topics().map(Place::topic_name).collect(),
            ..Logs::default()
        }
    }

    pub fn is_compacted(&self, topic: &str) -> bool {
        self.compacted.contains(topic)
    }

    /// The offset below which the operator may have deleted a partition's records.
    pub fn deleted_below(&self, id: &TopicPartition) -> i64 {
        self.partitions.get(id).map_or(0, |it| it.deleted_below)
    }

    /// The partitions of a topic.
    pub fn of(&self, topic: Topic) -> impl Iterator<Item = (&TopicPartition, &Log)> {
        let all = self.partitions.iter();
        all.filter(move |(id, _)| *id.topic == *topic.name())
    }

    pub fn has_open_transactions(&self) -> bool {
        !self.pending.is_empty() || self.partitions.values().any(|log| !log.open.is_empty())
    }

    /// The values that a committed offset has had from `since` on. `None` is no offset.
    pub fn committed_since(&self, key: &GroupPartition, since: Nanos) -> Vec<Option<i64>> {
        let history = self.commits.get(key).map_or(&[][..], Vec::as_slice);
        let (before, after) = history.split_at(history.partition_point(|it| it.0 < since));
        let later = after.iter().map(|it| Some(it.1));
        later.chain([before.last().map(|it| it.1)]).collect()
    }

    pub fn on_created(&mut self, now: Nanos, partition: Partition, id: TopicPartition) {
        if is_volatile(&id) {
            self.incarnations.on_created(partition);
        }
        // No application writes or reads dead letters. The oracles of share groups check them.
        if !id.topic.starts_with("__") && !Place::has_dead_letters(&id.topic) {
            let log = Log {
                created_at: now,
                is_compacted: self.is_compacted(&id.topic),
                ..Log::default()
            };
            self.partitions.insert(id, log);
        }
    }

    /// Adds a batch that a high watermark has passed.
    pub fn on_batch(&mut self, now: Nanos, id: &TopicPartition, bytes: &[u8]) -> Vec<Change> {
        const VALID: &str = "a committed batch is valid";
        const INDEX_ENTRY: usize = 64;
        let batch = Batch::parse(bytes).expect(VALID);
        let (header, mut changes) = (batch.header(), Vec::new());
        let records = batch.records(DECOMPRESSED_LIMIT).expect(VALID);
        let size = bytes.len() + records.bytes().len();
        let records: Vec<_> = records.iter().map(|it| it.expect(VALID)).collect();
        let marker = records.first().filter(|_| header.is_control());
        let commits = marker.map(|it| control_kind(it.key) == Ok(COMMIT));
        if *id.topic == *group_log::TOPIC {
            let tombstones = records.iter().filter(|it| it.value.is_none());
            let removed = tombstones.filter_map(|it| match GroupRecord::decode(it.key?, None) {
                Ok(GroupRecord::ConsumerGroupMemberMetadata(key, _)) => {
                    Some((key.member_id.into(), now))
                }
                _ => None,
            });
            self.removed.extend(removed);
            let transaction = (id.partition, header.producer_id);
            let offsets = records.iter().filter(|_| commits.is_none());
            let offsets = offsets.filter_map(|it| offset_commit(it.key?, it.value?));
            let mut offsets: Vec<_> = offsets.collect();
            if let Some(commits) = commits {
                let pending = self.pending.remove(&transaction);
                offsets = pending.filter(|_| commits).unwrap_or_default();
            } else if header.is_transactional() {
                let pending = self.pending.entry(transaction).or_default();
                pending.append(&mut offsets);
            }
            for (key, topic, offset) in offsets {
                if commits.is_none() {
                    changes.push(Change::Committed(key.clone(), topic, offset));
                }
                self.commits.entry(key).or_default().push((now, offset));
            }
        } else if let Some(log) = self.partitions.get_mut(id) {
            log.end = header.next_offset();
            self.largest_batch = self.largest_batch.max(size + INDEX_ENTRY * records.len());
            if let Some(commits) = commits {
                for index in log.open.remove(&header.producer_id).unwrap_or_default() {
                    log.decide(index, commits, &mut changes);
                }
                return changes;
            }
            for record in &records {
                let (offset, index) = (header.offset_of(record), log.records.len());
                log.records.push(Record {
                    offset,
                    timestamp: header.timestamp_of(record),
                    key: record.key.map(Vec::from),
                    value: record.value.unwrap_or_default().to_vec(),
                    is_visible: None,
                });
                changes.push(Change::Stored(id_of(record.value), offset));
                match header.is_transactional() {
                    true => log.open.entry(header.producer_id).or_default().push(index),
                    false => log.decide(index, true, &mut changes),
                }
            }
        }
        changes
    }
}

/// Parses a record of `__consumer_offsets`, if it is an offset commit.
fn offset_commit(key: &[u8], value: &[u8]) -> Option<(GroupPartition, TopicId, i64)> {
    let Ok(GroupRecord::OffsetCommit(key, Some(value))) = GroupRecord::decode(key, Some(value))
    else {
        return None;
    };
    let partition = TopicPartition::new(&*key.topic, key.partition);
    // A coordinator's placeholder has the offset -1, which means none.
    (0 <= value.offset).then(|| {
        (
            (key.group.into(), partition),
            value.topic_id.0,
            value.offset,
        )
    })
}
