//! A coordinator's modern groups equal the replay of everything that was ever committed. The
//! coordinator loads a compacted log, so this also shows that compaction changes no state.
//!
//! It is checked after each load and at each sweep.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_coordinator::{
    AssignedPartitions, AssignedTasks, ConsumerGroup, Membership, Protocol, StreamsGroup,
    TaskRoles, Tasks,
};

use super::history::History;
use crate::history::consumer_and_streams::log::{Current, Member, Records};
use crate::history::consumer_and_streams::{Held, Unit, Units, tasks, topic_key};
use crate::oracle::{Scene, Violation, require};

const NAME: &str = "modern-replay";

/// Compares a group, if the node coordinates it and has committed all of it. Returns whether it did.
pub fn compare(scene: &Scene<'_>, history: &History) -> Result<bool, Violation> {
    let Some(groups) = history.coordinator(scene, scene.at) else {
        return Ok(false);
    };
    let stored = groups.groups().get(&history.name);
    let consumer = stored.and_then(|it| it.consumer.as_deref()).map(consumer);
    let streams = stored.and_then(|it| it.streams.as_deref()).map(streams);
    let (loaded, logged) = (consumer.or(streams), &history.group.records);
    let name = &history.name;
    require!(
        loaded.as_ref().unwrap_or(&Records::default()) == logged,
        "{name} in memory is {loaded:x?}, but the log has {logged:x?}"
    )?;
    Ok(true)
}

fn records<P: Protocol>(
    of: &Membership<P>,
    member: impl Fn(&P::Member) -> Member,
    target: impl Fn(&P::Target) -> Held,
    current: impl Fn(&P::Current) -> Current,
) -> Records {
    fn map<A, B>(of: &BTreeMap<Arc<str>, Arc<A>>, f: impl Fn(&A) -> B) -> BTreeMap<Arc<str>, B> {
        of.iter().map(|(id, it)| (id.clone(), f(it))).collect()
    }
    Records {
        target_epoch: of.target_epoch.map(|it| it.epoch),
        members: map(&of.members, member),
        targets: map(&of.targets, target),
        currents: map(&of.currents, current),
        ..Records::default()
    }
}

fn consumer(group: &ConsumerGroup) -> Records {
    fn since(of: &AssignedPartitions) -> impl Iterator<Item = (Unit, i32)> {
        of.iter()
            .flat_map(|(id, it)| it.iter().map(|(at, since)| ((topic_key(*id), *at), *since)))
    }
    let held = |of: &AssignedPartitions| Held::active(since(of).map(|it| it.0).collect());
    let common = records(
        &group.membership,
        |it| Member {
            instance: it.instance.clone(),
            rebalance_ms: it.rebalance_timeout_ms,
            topics: it.topics.clone(),
            regex: it.regex.clone(),
            assignor: it.assignor.clone(),
            process: None,
            is_classic: it.classic.is_some(),
        },
        |target| {
            let units = (target.iter())
                .flat_map(|(id, it)| it.iter().map(|index| (topic_key(*id), *index)));
            Held::active(units.collect())
        },
        |it| Current {
            epoch: it.epoch,
            previous_epoch: it.previous_epoch,
            assigned: held(&it.assigned),
            revoking: held(&it.revoking),
            since: since(&it.assigned).chain(since(&it.revoking)).collect(),
        },
    );
    let regexes = group.resolved.iter();
    Records {
        epoch: group.membership.group.map(|it| it.epoch),
        regexes: regexes
            .map(|(key, it)| (key.clone(), it.topics.clone()))
            .collect(),
        ..common
    }
}

fn streams(group: &StreamsGroup) -> Records {
    fn unit(id: &str, index: i32) -> Unit {
        tasks(id, &[index]).next().expect("one task")
    }
    fn units(of: &Tasks) -> Units {
        let units = of
            .iter()
            .flat_map(|(id, it)| it.iter().map(|at| unit(id, *at)));
        units.collect()
    }
    fn since(of: &TaskRoles<AssignedTasks>) -> impl Iterator<Item = (Unit, i32)> {
        (of.active.iter()).flat_map(|(id, it)| it.iter().map(|(at, since)| (unit(id, *at), *since)))
    }
    let held = |of: &TaskRoles<AssignedTasks>| Held {
        active: since(of).map(|it| it.0).collect(),
        standby: units(&of.standby),
    };
    let common = records(
        &group.membership,
        |it| Member {
            instance: it.instance.clone(),
            rebalance_ms: it.rebalance_timeout_ms,
            process: Some(it.process.clone()),
            ..Member::default()
        },
        |it| Held {
            active: units(&it.active),
            standby: units(&it.standby),
        },
        |it| Current {
            epoch: it.epoch,
            previous_epoch: it.previous_epoch,
            assigned: held(&it.assigned),
            revoking: held(&it.revoking),
            since: since(&it.assigned).chain(since(&it.revoking)).collect(),
        },
    );
    Records {
        epoch: group.membership.group.as_ref().map(|it| it.epoch),
        has_topology: group.topology.is_some(),
        ..common
    }
}
