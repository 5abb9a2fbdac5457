//! Replays `__consumer_offsets` from disk into each group's last metadata and committed offsets.
//!
//! The replay shares only codecs and data types with the broker. A transactional commit takes
//! effect at its marker, unless a later record has committed the same partition.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use ottla_coordinator::{ClassicGroupMetadata, CommittedOffset, StoredMember};
use ottla_machine::Offset;
use ottla_protocol::messages::{GroupMetadataValue, GroupRecord};
use ottla_record::{Batches, COMMIT, control_kind};

use crate::environment::storage::Storage;
use crate::readers::on_disk;

/// The group coordinator's internal topic.
pub const TOPIC: &str = "__consumer_offsets";

/// A group's state according to the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    /// Its last GroupMetadata record, if any.
    pub formed: Option<ClassicGroupMetadata>,
    /// Its committed offsets, by topic and partition.
    pub commits: BTreeMap<(Arc<str>, i32), CommittedOffset>,
}

/// Replays all partitions on a disk.
pub fn groups(media: &Storage) -> Result<BTreeMap<Arc<str>, Group>, String> {
    let mut groups = BTreeMap::new();
    for dir in on_disk::names(media, "") {
        let index = dir.strip_prefix(&format!("{TOPIC}-"));
        if index.is_some_and(|index| index.parse::<i32>().is_ok()) {
            fold(media, &dir, i64::MAX, &mut groups)?;
        }
    }
    groups.retain(|_, group| *group != Group::default());
    Ok(groups)
}

/// Replays one partition's batches below `to`, and returns the offset after the last one.
pub fn fold(
    media: &Storage,
    dir: &str,
    to: i64,
    groups: &mut BTreeMap<Arc<str>, Group>,
) -> Result<i64, String> {
    let mut end = 0;
    let mut offsets = Offsets::default();
    for (base, name) in on_disk::segments(media, dir) {
        // While compaction swaps a segment in, its offsets exist twice.
        if base < end {
            continue;
        }
        end = end.max(base);
        let bytes = on_disk::content(media, dir, &name);
        for batch in Batches::new(&bytes).flatten() {
            let header = *batch.header();
            if header.base_offset < end || !batch.crc_is_right() {
                break;
            }
            if header.base_offset >= to {
                return Ok(end);
            }
            end = header.next_offset();
            on_disk::each_record(&batch, |record| {
                let key = record.key.ok_or("a record has no key")?;
                if header.is_control() {
                    let commits = control_kind(record.key) == Ok(COMMIT);
                    offsets.end(header.producer_id, commits, groups);
                    return Ok(());
                }
                let decoded = GroupRecord::decode(key, record.value);
                let decoded = decoded.map_err(|error| {
                    let base = header.base_offset;
                    format!("{dir}: invalid record in the batch at offset {base}: {error}")
                })?;
                let producer = header.is_transactional().then_some(header.producer_id);
                offsets.apply(header.offset_of(&record), producer, decoded, groups);
                Ok(())
            })?;
        }
    }
    Ok(end)
}

/// Group, topic and partition.
type Key = (Arc<str>, Arc<str>, i32);

/// The pending commits of open transactions, by producer id.
#[derive(Default)]
struct Offsets {
    pending: BTreeMap<i64, BTreeMap<Key, CommittedOffset>>,
}

impl Offsets {
    fn apply(
        &mut self,
        at: i64,
        producer: Option<i64>,
        decoded: GroupRecord<'_>,
        groups: &mut BTreeMap<Arc<str>, Group>,
    ) {
        match decoded {
            GroupRecord::OffsetCommit(key, value) => {
                let topic: Arc<str> = Arc::from(&*key.topic);
                let key = (Arc::from(&*key.group), topic, key.partition);
                let commit = value.map(|value| CommittedOffset {
                    offset: value.offset,
                    leader_epoch: value.leader_epoch,
                    metadata: (*value.metadata).into(),
                    commit_timestamp: value.commit_timestamp,
                    expire_timestamp: value.expire_timestamp,
                    topic_id: value.topic_id,
                    known_partitions: None,
                    at: Offset(at),
                });
                match (producer, commit) {
                    (Some(producer), Some(commit)) => {
                        let pending = self.pending.entry(producer).or_default();
                        pending.insert(key, commit);
                    }
                    (None, Some(commit)) => {
                        let group = groups.entry(key.0).or_default();
                        group.commits.insert((key.1, key.2), commit);
                    }
                    (_, None) => {
                        let pending = self.pending.values_mut();
                        pending.for_each(|commits| _ = commits.remove(&key));
                        let group = groups.entry(key.0).or_default();
                        group.commits.remove(&(key.1, key.2));
                    }
                }
            }
            GroupRecord::GroupMetadata(key, value) => {
                let group = groups.entry(Arc::from(&*key.group)).or_default();
                group.formed = value.as_ref().map(metadata);
            }
            _ => {}
        }
    }

    /// Applies a transaction marker.
    fn end(&mut self, producer: i64, commits: bool, groups: &mut BTreeMap<Arc<str>, Group>) {
        let pending = self.pending.remove(&producer).unwrap_or_default();
        for ((group, topic, index), commit) in pending.into_iter().filter(|_| commits) {
            let commits = &mut groups.entry(group).or_default().commits;
            let key = (topic, index);
            if commits.get(&key).is_none_or(|other| other.at < commit.at) {
                commits.insert(key, commit);
            }
        }
    }
}

fn metadata(value: &GroupMetadataValue<'_>) -> ClassicGroupMetadata {
    let members = value.members.iter().map(|member| StoredMember {
        id: Arc::from(&*member.member_id),
        instance: member.group_instance_id.as_deref().map(Arc::from),
        client_id: Arc::from(&*member.client_id),
        client_host: Arc::from(&*member.client_host),
        rebalance_timeout_ms: member.rebalance_timeout,
        session_timeout_ms: member.session_timeout,
        subscription: Bytes::copy_from_slice(&member.subscription),
        assignment: Bytes::copy_from_slice(&member.assignment),
    });
    ClassicGroupMetadata {
        protocol_type: Arc::from(&*value.protocol_type),
        generation: value.generation,
        protocol: value.protocol.as_deref().map(Arc::from),
        leader: value.leader.as_deref().map(Arc::from),
        since: value.current_state_timestamp,
        members: members.collect(),
    }
}

#[cfg(test)]
pub(crate) mod made {
    use ottla_protocol::messages::offset_commit_value::OffsetCommitValue;
    use ottla_protocol::messages::{GroupRecord, OffsetCommitKey};
    use ottla_record::{Builder, BuilderSettings};

    use crate::environment::storage::Storage;
    use crate::readers::on_disk::made::put;

    /// Writes these commits of group `g1` for `t1-0` to partition 0. `None` is a tombstone.
    pub(crate) fn commits(media: &mut Storage, commits: &[Option<(i64, &str)>]) {
        let mut file = Vec::new();
        for (base, commit) in (0..).zip(commits) {
            let key = OffsetCommitKey {
                group: "g1".into(),
                topic: "t1".into(),
                partition: 0,
            };
            let value = commit.map(|(offset, metadata)| OffsetCommitValue {
                offset,
                metadata: metadata.into(),
                ..OffsetCommitValue::default()
            });
            let record = GroupRecord::OffsetCommit(key, value);
            let (key, value) = record.encode(3).expect("the commit is encodable");
            let mut builder = Builder::new(BuilderSettings {
                base_offset: base,
                ..BuilderSettings::default()
            });
            builder.append(1, Some(&key), value.as_deref(), &[]);
            file.extend_from_slice(&builder.finish());
        }
        let dir = format!("{}-0", super::TOPIC);
        media.make_dir(&dir).expect("the disk has space");
        put(media, &format!("{dir}/{:020}.log", 0), &file);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_record_of_each_key_wins() {
        let mut media = Storage::new(1 << 30);
        made::commits(&mut media, &[Some((3, "a")), Some((7, "b"))]);
        let groups = groups(&media).expect("the records are valid");
        let of = (Arc::from("t1"), 0);
        let commit = groups["g1"].commits[&of].clone();
        assert_eq!((commit.offset, &*commit.metadata), (7, "b"));
        let mut earlier = BTreeMap::new();
        let dir = format!("{TOPIC}-0");
        assert_eq!(fold(&media, &dir, 1, &mut earlier), Ok(1));
        let group: Arc<str> = Arc::from("g1");
        assert_eq!(earlier[&group].commits[&of].offset, 3);
    }

    #[test]
    fn tombstone_removes_the_commit() {
        let mut media = Storage::new(1 << 30);
        made::commits(&mut media, &[Some((3, "a")), None]);
        assert_eq!(groups(&media), Ok(BTreeMap::new()));
    }
}
