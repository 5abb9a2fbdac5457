//! A group coordinator's state equals an independent replay of its log. This is checked after each
//! load and at each sweep.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_coordinator::{CommittedOffset, Groups, StoredGroup};

use crate::oracle::{Oracle, Scene, Verdict, excuses, fired};
use crate::readers::group_log::{self, Group};
use crate::readers::observer::ReplicaState;
use ottla_machine::NodeId;

#[derive(Clone, Debug, Default)]
pub struct GroupsReplay {
    /// The coordinators that were checked since they loaded, by node, partition and leader epoch.
    checked: BTreeSet<(NodeId, i32, i32)>,
    /// The coordinators that have not loaded yet, or were not checked since.
    loading: BTreeSet<(NodeId, i32)>,
}

const NAME: &str = "groups-replay";

impl Oracle for GroupsReplay {
    fn settled(&mut self, scene: &Scene<'_>, replicas: &[ReplicaState]) -> Verdict {
        let topic = scene.observer.image().topic_named(group_log::TOPIC);
        let (Some(broker), Some(topic)) = (scene.broker, topic) else {
            return Ok(());
        };
        let is_group_log = |it: &&ReplicaState| it.partition.topic == topic.id.0;
        for replica in replicas.iter().filter(is_group_log) {
            let index = replica.partition.index;
            match replica.leader_epoch {
                Some(epoch) if self.checked.insert((scene.node, index, epoch)) => {
                    self.loading.insert((scene.node, index))
                }
                Some(_) => false,
                None => self.loading.remove(&(scene.node, index)),
            };
        }
        let is_loading = self.loading.iter().any(|(node, _)| *node == scene.node);
        let loaded = broker.groups().take_while(|_| is_loading);
        let loaded: Vec<i32> = loaded
            .map(|(id, ..)| id.index)
            .filter(|index| self.loading.remove(&(scene.node, *index)))
            .collect();
        match loaded.is_empty() {
            true => Ok(()),
            false => compare(scene, |index| loaded.contains(&index)),
        }
    }

    fn sweep(&mut self, scene: &Scene<'_>) -> Verdict {
        compare(scene, |_| true)
    }
}

/// Compares the selected coordinators of a node with the replay of their logs.
fn compare(scene: &Scene<'_>, selected: impl Fn(i32) -> bool) -> Verdict {
    let Some(broker) = scene.broker else {
        return Ok(());
    };
    for (partition, groups, end) in broker.groups() {
        let dir = format!("{}-{}", group_log::TOPIC, partition.index);
        let is_damaged = excuses::log_corrupted_since(scene, partition.index, 0)
            || scene.observer.awaits_repair(scene.node, &dir);
        if !selected(partition.index) || is_damaged {
            continue;
        }
        let mut replayed = BTreeMap::new();
        match group_log::fold(scene.media, &dir, end.0, &mut replayed) {
            Err(what) => return fired(NAME, what),
            // The disk does not reach that offset yet, or has a gap.
            Ok(reached) if reached < end.0 => continue,
            Ok(_) => {}
        }
        replayed.retain(|_, group| *group != Group::default());
        differs(&dir, groups, &replayed)?;
    }
    Ok(())
}

fn differs(dir: &str, loaded: &Groups, replayed: &BTreeMap<Arc<str>, Group>) -> Verdict {
    let loaded: BTreeMap<Arc<str>, Group> = loaded
        .groups()
        .iter()
        .map(|(name, stored)| (Arc::clone(name), as_logged(stored)))
        // A group without members outlives its offsets until the next expiration check.
        .filter(|(_, group)| *group != Group::default())
        .collect();
    let names = loaded.keys().chain(replayed.keys());
    let mut differing = names.filter(|name| loaded.get(*name) != replayed.get(*name));
    match differing.next() {
        Some(name) => fired!(
            "{dir}: {name} in memory is {:?}, but the log has {:?}",
            loaded.get(name),
            replayed.get(name)
        ),
        None => Ok(()),
    }
}

fn as_logged(stored: &StoredGroup) -> Group {
    let formed = stored.metadata.as_deref().cloned();
    let mut commits = BTreeMap::new();
    for (topic, partitions) in &stored.topics {
        for (index, commit) in partitions {
            // The replay reads only Kafka's fields.
            let commit = CommittedOffset {
                known_partitions: None,
                ..commit.clone()
            };
            commits.insert((Arc::clone(topic), *index), commit);
        }
    }
    Group { formed, commits }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::rig::{PLACE, Rig, create, fires, node, passes, script};
    use crate::script::{Assignor, Operation, Script};

    fn with(mut operations: Vec<Operation>) -> Script {
        operations.insert(0, create(1));
        let mut script = script(operations);
        let settings = [
            ("offsets.topic.num.partitions", "1"),
            ("group.min.session.timeout.ms", "10"),
        ];
        for (name, value) in settings {
            script.settings.insert(name.to_owned(), value.to_owned());
        }
        script
    }

    fn member() -> Operation {
        Operation::JoinGroup {
            group: 1,
            topics: vec![0],
            instance: None,
            session_ms: 3_000,
            rebalance_ms: 3_000,
            assignors: vec![Assignor::Range],
            dawdle: 0,
        }
    }

    fn commit(ahead: i64) -> Operation {
        Operation::CommitAlone {
            group: 2,
            places: vec![PLACE],
            ahead,
            padding: None,
        }
    }

    #[test]
    fn state_equals_a_replay_of_the_log() {
        let find = || Operation::FetchOffsets {
            group: 2,
            places: None,
        };
        let (mut rig, broker) = Rig::<GroupsReplay>::after(with(vec![member(), find(), commit(3)]));
        let (_, groups, _) = broker.groups().next().expect("one partition");
        let loaded: Vec<Group> = groups.groups().values().map(as_logged).collect();
        assert_eq!(loaded.len(), 2, "{loaded:?}");
        let members = loaded[0].formed.as_ref().map(|it| it.members.len());
        assert_eq!(members, Some(1));
        assert_eq!(loaded[1].commits.len(), 1);
        passes(rig.sweep(Some(&broker)));
        // The same node with another run's disk.
        (_, rig.media) = node(with(vec![member(), find(), commit(4)]));
        fires(rig.sweep(Some(&broker)), "g2 in memory is");
    }
}
