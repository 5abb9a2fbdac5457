//! The oracles of consumer and streams groups. They compare what members are told with a replay of
//! the committed log, which compaction never touches.
//!
//! | Oracle | Module | Subject |
//! |---|---|---|
//! | `group-records` | `records` | each committed batch |
//! | `heartbeats` | `heartbeats` | epochs, errors, descriptions and the removal of members |
//! | `epoch-ownership` | `ownership` | what members hold at the same time |
//! | `epoch-commits` | `commits` | which offset commits are accepted |
//! | `new-partitions` | `new_partitions` | the first offsets of added partitions |
//! | `modern-replay` | `replay` | the coordinator's memory |
//! | `liveness` | `convergence` | the assignment after the faults |
//!
//! They stop checking a group once a replica of its log may have missed an expired tombstone.

mod commits;
mod convergence;
mod heartbeats;
mod history;
mod new_partitions;
mod ownership;
mod records;
mod replay;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_protocol::messages::GroupRecord;

use crate::history::consumer_and_streams::{self, LiveMember, ModernRequest, log};
use crate::history::transactions::TransactionRequest;
use crate::history::{Request, Seen};
use crate::oracle::{Oracle, Scene, Verdict, fired};
use crate::readers::group_log;
use crate::readers::observer::{ClusterEvent, ReplicaState, StoredBatch};
use history::History;

/// See the module documentation.
#[derive(Default)]
pub struct ModernGroups {
    groups: BTreeMap<Arc<str>, Checks>,
    /// The groups that have been compared with their replay since a partition last got a leader.
    compared: BTreeSet<Arc<str>>,
    /// The groups that are no longer checked.
    excused: BTreeSet<Arc<str>>,
}

/// The state of each oracle for one group.
#[derive(Default)]
struct Checks {
    history: History,
    records: records::RecordRules,
    heartbeats: heartbeats::Heartbeats,
    ownership: ownership::Ownership,
    commits: commits::Commits,
    new_partitions: new_partitions::NewPartitions,
}

/// The group that a request concerns, if it may be a consumer or streams group.
pub(crate) fn group_of<'a>(scene: &Scene<'_>, seen: &Seen<'a>) -> Option<&'a Arc<str>> {
    let (Seen::SentRequest(sent) | Seen::Responded(sent, _) | Seen::Lost(sent)) = *seen else {
        return None;
    };
    let group = match &sent.body {
        Request::Modern(ModernRequest::Heartbeat(heartbeat)) => &heartbeat.who.group,
        Request::Modern(ModernRequest::Describe(_, group))
        | Request::Transaction(TransactionRequest::Commit { group, .. }) => group,
        Request::Group(request) => request.group()?,
        _ => return None,
    };
    consumer_and_streams::is_modern(scene.script, group).then_some(group)
}

impl Oracle for ModernGroups {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        if let Some(name) = group_of(scene, seen).filter(|it| !self.excused.contains(*it)) {
            let it = self.checks(name);
            it.heartbeats.see(scene, &it.history, seen)?;
            it.ownership.see(scene, &it.history, seen)?;
            it.new_partitions.see(scene, &it.history, seen)?;
            return it.commits.see(scene, &it.history, seen);
        }
        match seen {
            _ if self.groups.is_empty() => Ok(()),
            Seen::Cluster(ClusterEvent::Committed(partition, batches))
                if scene.is_of_topic(*partition, group_log::TOPIC) =>
            {
                batches.iter().try_for_each(|it| self.on_batch(scene, it))
            }
            Seen::Cluster(ClusterEvent::LeaderEstablished(_)) => {
                self.compared.clear();
                let excused = self
                    .groups
                    .extract_if(.., |_, it| it.history.may_be_resurrected(scene));
                self.excused.extend(excused.map(|(name, _)| name));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn settled(&mut self, scene: &Scene<'_>, _: &[ReplicaState]) -> Verdict {
        for (name, it) in &self.groups {
            if !self.compared.contains(name) && replay::compare(scene, &it.history)? {
                self.compared.insert(name.clone());
            }
        }
        Ok(())
    }

    fn sweep(&mut self, scene: &Scene<'_>) -> Verdict {
        (self.groups.values()).try_for_each(|it| replay::compare(scene, &it.history).map(|_| ()))
    }
}

impl ModernGroups {
    /// Why some group has not reached its final assignment, if that is so.
    pub fn unsettled(&self, scene: &Scene<'_>, live: &[LiveMember]) -> Option<String> {
        self.groups.iter().find_map(|(name, it)| {
            let live: Vec<_> = live.iter().filter(|it| it.who.group == *name).collect();
            let why = convergence::check(scene, &it.history, &live).err()?;
            Some(format!("{name}: {why}"))
        })
    }

    fn checks(&mut self, name: &Arc<str>) -> &mut Checks {
        self.groups.entry(name.clone()).or_insert_with(|| Checks {
            history: History::new(name.clone()),
            ..Checks::default()
        })
    }

    fn on_batch(&mut self, scene: &Scene<'_>, stored: &StoredBatch) -> Verdict {
        if stored.header.is_control() {
            return Ok(());
        }
        let mut changed = BTreeSet::new();
        for (key, value) in stored.records(scene.media) {
            let change = match GroupRecord::decode(&key, value.as_deref()) {
                Err(why) => return fired!(records::NAME, "invalid record: {why}"),
                Ok(GroupRecord::OffsetCommit(key, value)) => {
                    if let Some(it) = self.groups.get_mut(&*key.group) {
                        it.commits.on_record(scene, &it.history, &key, value)?;
                    }
                    continue;
                }
                Ok(record) => log::decode(record),
            };
            if let Some((name, protocol, change)) = change
                && let Some(it) = self.groups.get_mut(&name)
            {
                it.records.on_record(&it.history, &change)?;
                it.heartbeats.on_record(&it.history, &change);
                if let Err(why) = it.history.apply(scene.at, protocol, change) {
                    return fired!(records::NAME, "{name}: {why}");
                }
                changed.insert(name);
            }
        }
        for name in changed {
            let it = self.checks(&name);
            let removed = it.history.end_batch(scene.at);
            it.new_partitions.on_batch(&it.history);
            it.records.on_batch(&it.history)?;
            let epoch = stored.header.partition_leader_epoch;
            it.heartbeats
                .on_removed(scene, &it.history, &removed, epoch)?;
        }
        Ok(())
    }
}
