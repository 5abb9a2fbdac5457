//! The rules for a share group's coordinator (`share-groups`):
//!
//! - A heartbeat returns only a committed member epoch, and only initialized partitions. It
//!   returns them for every full request.
//! - Offsets are altered or deleted only while the group is empty, and a success is committed.
//! - A described start offset is a committed one, and the lag is the number of offsets up to the
//!   high watermark that are not complete, or unknown. Both are current unless a broker's
//!   metadata lags.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_protocol::messages::GroupRecord;

use super::partition::SharePartition;
use super::sources;
use crate::history::share::{DescribedOffset, ShareRequest};
use crate::history::{Partition, SentRequest};
use crate::oracle::Scene;
use crate::readers::share_log::Key;
use crate::script::Nanos;

#[derive(Clone, Debug, Default)]
pub(super) struct Groups {
    /// The committed member epochs, by member id.
    epochs: BTreeSet<(Arc<str>, i32)>,
    /// When each current member joined, by group and member id.
    members: BTreeMap<(Arc<str>, Arc<str>), Nanos>,
    /// The partitions that each group lists as initializing.
    initializing: BTreeMap<Arc<str>, BTreeSet<Partition>>,
    /// The high watermarks when each DescribeShareGroupOffsets request in flight was sent, if all
    /// brokers had the newest metadata.
    ends: BTreeMap<u64, BTreeMap<Partition, i64>>,
}

impl Groups {
    /// Applies a committed record of `__consumer_offsets`.
    pub fn on_record(&mut self, now: Nanos, key: &[u8], value: Option<&[u8]>) {
        let record = GroupRecord::decode(key, value);
        if let Ok(GroupRecord::ShareGroupStatePartitionMetadata(key, value)) = &record {
            let topics = value.iter().flat_map(|it| &it.initializing_topics);
            let partitions = topics.flat_map(|it| {
                let indexes = it.partitions.iter();
                indexes.map(|index| Partition::new(it.topic_id.0, *index))
            });
            self.initializing
                .insert(Arc::from(&*key.group_id), partitions.collect());
        }
        if let Ok(GroupRecord::ShareGroupCurrentMemberAssignment(key, value)) = record {
            let key = (Arc::from(&*key.group_id), Arc::from(&*key.member_id));
            let Some(value) = value else {
                self.members.remove(&key);
                return;
            };
            self.epochs.insert((Arc::clone(&key.1), value.member_epoch));
            self.members.entry(key).or_insert(now);
        }
    }

    pub fn is_initializing(&self, (group, partition): &Key) -> bool {
        self.initializing
            .get(group)
            .is_some_and(|it| it.contains(partition))
    }

    pub fn check_heartbeat(
        &self,
        partitions: &BTreeMap<Key, SharePartition>,
        (group, member): (&Arc<str>, &Arc<str>),
        (epoch, is_full): (i32, bool),
        assignment: Option<&[Partition]>,
    ) -> Result<(), String> {
        if epoch > 0 && is_full && assignment.is_none() {
            return Err(format!("a full heartbeat of {member} gets no assignment"));
        }
        if epoch > 0 && !self.epochs.contains(&(Arc::clone(member), epoch)) {
            return Err(format!("epoch {epoch} of {member} is not committed"));
        }
        let has_no_state = |it: &&Partition| {
            let known = partitions.get(&(Arc::clone(group), **it));
            known.is_none_or(|it| it.history.is_empty())
        };
        match assignment.into_iter().flatten().find(has_no_state) {
            Some(it) => Err(format!("{it:?} is assigned before it is initialized")),
            None => Ok(()),
        }
    }

    pub fn on_describe(&mut self, scene: &Scene<'_>, sent: &SentRequest) {
        let newest = scene.observer.image().offset;
        let ids = scene.script.topology.brokers();
        let mut brokers = ids.filter_map(|id| scene.view(id).broker);
        if brokers.all(|it| it.image().offset == newest) {
            let all = scene.observer.partitions.iter();
            let ends = all.map(|(partition, truth)| (*partition, truth.log.end()));
            self.ends.insert(sent.number, ends.collect());
        }
    }

    pub fn check_offsets(
        &mut self,
        scene: &Scene<'_>,
        partitions: &BTreeMap<Key, SharePartition>,
        (sent, group): (&SentRequest, &Arc<str>),
        parts: &[DescribedOffset],
    ) -> Result<(), String> {
        let (ends, unknown) = (self.ends.remove(&sent.number), SharePartition::default());
        for described in parts.iter().filter(|it| it.error == 0) {
            let Some(truth) = sources::truth(scene, described.partition) else {
                continue;
            };
            let key = (Arc::clone(group), described.partition);
            let since = ends.as_ref().map_or(0, |_| sent.at);
            let partition = partitions.get(&key).unwrap_or(&unknown);
            let history = || partition.history_since(since);
            let is_current = truth.current_since.is_some_and(|at| at <= sent.at);
            let least = ends
                .as_ref()
                .and_then(|it| it.get(&key.1).filter(|_| is_current));
            let ends = least.copied().unwrap_or(0)..=truth.highest_watermark;
            let matches = |(start, complete): (i64, i64)| {
                let lag = |end: &i64| {
                    if start < 0 {
                        -1
                    } else {
                        0.max(end - start - complete)
                    }
                };
                let lags = lag(ends.start())..=lag(ends.end());
                start == described.start && (described.lag == -1 || lags.contains(&described.lag))
            };
            if !history().any(matches) {
                let history: Vec<_> = history().collect();
                return Err(format!(
                    "{described:?} matches no high watermark in {ends:?} with any of the start \
                     offsets and complete counts {history:?}"
                ));
            }
        }
        Ok(())
    }

    /// Checks a successful request that alters or deletes these share partitions.
    pub fn check_change<'a>(
        &self,
        (sent, group, request): (&SentRequest, &Arc<str>, &ShareRequest),
        mut changed: impl Iterator<Item = (&'a SharePartition, i64)>,
    ) -> Result<(), String> {
        let mut members = self.members.iter();
        if let Some(member) = members.find(|(key, at)| key.0 == *group && **at < sent.at) {
            return Err(format!("{request:?} succeeds despite member {member:?}"));
        }
        match changed.all(|(it, start)| it.history_since(sent.at).any(|it| it.0 == start)) {
            true => Ok(()),
            false => Err(format!("{request:?} succeeds, but has no effect")),
        }
    }
}
