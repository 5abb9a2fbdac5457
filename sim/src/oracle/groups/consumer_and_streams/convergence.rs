//! The state that a modern group must reach after the faults. The healing phase waits for it.
//!
//! The group has exactly the running members, and each holds its target in the group's epoch. The
//! targets cover every subscribed partition, or every task with its standbys. A streams group whose
//! topics cannot be made right assigns nothing, and says so.

use std::collections::BTreeSet;

use ottla_metadata::Image;

use super::history::{History, may_migrate, setting};
use crate::history::consumer_and_streams::{
    self, Held, LiveMember, NOT_READY, Protocol, Units, topic_key,
};
use crate::oracle::Scene;
use crate::script::Subscribed;

/// Returns what the group has not reached yet.
pub fn check(scene: &Scene<'_>, history: &History, live: &[&LiveMember]) -> Result<(), String> {
    let (records, image) = (&history.group.records, scene.observer.image());
    let are_classic = live.iter().all(|it| it.classic.is_some());
    if records.members.is_empty() && are_classic {
        return Ok(());
    }
    let ids: BTreeSet<_> = live.iter().map(|it| &it.who.member).collect();
    if !records.members.keys().eq(ids.iter().copied()) {
        let logged = records.members.keys();
        return Err(format!("{ids:?} are running, but the log has {logged:?}"));
    }
    if are_classic && may_migrate(scene, "downgrade") {
        let limit = scene.script.setting("group.max.size");
        if limit.is_none() {
            return Err("only classic members remain, but it is not downgraded".into());
        }
    }
    let mut targets = Vec::new();
    for member in live {
        let held = member
            .classic
            .as_ref()
            .map_or(member.held.clone(), |owned| {
                let key = |name| image.topic_named(name).map_or(0, |it| topic_key(it.id));
                Held::active(owned.iter().map(|(name, at)| (key(name), *at)).collect())
            });
        let target = records.targets.get(&member.who.member);
        let target = target.cloned().unwrap_or_default();
        if member.who.generation != records.epoch.unwrap_or(1) || held != target {
            let epoch = records.epoch;
            return Err(format!(
                "{member:x?} has not reached {target:x?} in {epoch:x?}"
            ));
        }
        targets.push(target);
    }
    let mut expected = Units::new();
    for (member, target) in live.iter().zip(&targets) {
        let eligible = match &member.subscribed {
            Subscribed::Topics {
                topics, matched, ..
            } => partitions(image, topics.iter().chain(matched)),
            Subscribed::Topology { .. } => tasks(scene, history, member, live, &targets)?,
        };
        if !target.active.is_subset(&eligible) {
            return Err(format!("{member:x?} may only hold {eligible:x?}"));
        }
        expected.extend(eligible);
    }
    expected.retain(|unit| targets.iter().all(|it| !it.active.contains(unit)));
    match expected.is_empty() {
        true => Ok(()),
        false => Err(format!("no member holds {expected:x?}")),
    }
}

fn partitions<'a>(image: &Image, topics: impl Iterator<Item = &'a u32>) -> Units {
    let topics = topics.filter_map(|it| image.topic_named(&format!("t{it}")));
    let units =
        topics.flat_map(|it| (0..it.partitions.len() as i32).map(|at| (topic_key(it.id), at)));
    units.collect()
}

/// The tasks of a member's topology. Also checks its status, the internal topics and the standbys.
fn tasks(
    scene: &Scene<'_>,
    history: &History,
    member: &LiveMember,
    live: &[&LiveMember],
    targets: &[Held],
) -> Result<Units, String> {
    let Subscribed::Topology {
        sources,
        copartitioned,
        repartition,
        stateful,
        ..
    } = &member.subscribed
    else {
        return Ok(Units::new());
    };
    let count = |topic: &u32| {
        let topic = scene.observer.image().topic_named(&format!("t{topic}"));
        topic.map(|it| it.partitions.len() as i32)
    };
    let counts: BTreeSet<Option<i32>> = sources.iter().map(count).collect();
    let first = counts.last().copied().flatten().unwrap_or(0);
    let second = repartition.map(|it| if it > 0 { it } else { first });
    let required = [second, stateful.then_some(first), second];
    let internal = consumer_and_streams::internal_topics(&history.name).map(|it| count(&it));
    let internal = || {
        required
            .iter()
            .zip(&internal)
            .filter(|(it, _)| it.is_some())
    };
    let is_ready = !counts.contains(&None)
        && (counts.len() == 1 || !copartitioned)
        && internal().all(|(required, found)| found.is_none() || found == required);
    if is_ready && internal().any(|(_, found)| found.is_none()) {
        return Err("an internal topic has not been created".into());
    }
    if member.statuses.iter().any(|it| NOT_READY.contains(it)) == is_ready {
        return Err(format!("{member:x?} has the wrong status"));
    }
    let of = |number, count| (0..count).map(move |index| (number, index));
    let tasks = of(0, first).chain(of(1, second.unwrap_or(0)));
    let tasks: Units = tasks.filter(|_| is_ready).collect();
    let members = &history.group.records.members;
    let processes = live.iter().map(|it| &members[&it.who.member].process);
    let others = processes.collect::<BTreeSet<_>>().len() - 1;
    let replicas = setting(scene, Protocol::Streams, "num.standby.replicas").unwrap_or(0) as usize;
    let mut standbys: Vec<_> = targets.iter().flat_map(|it| &it.standby).collect();
    standbys.sort_unstable();
    let expected = tasks.iter().filter(|(number, _)| *number == 1 || *stateful);
    let expected = expected.flat_map(|it| std::iter::repeat_n(it, replicas.min(others)));
    match expected.eq(standbys.iter().copied()) {
        true => Ok(tasks),
        false => Err(format!("the standby tasks {standbys:?} are incomplete")),
    }
}
