//! The rules for the committed records of a modern group:
//!
//! - Apache Kafka can replay them ([`crate::history::consumer_and_streams::log`]).
//! - A partition or an active task has one holder, and one member as its target.
//! - No process holds a task twice, in any roles.
//! - A member's epoch is at most the target's, and the target's is at most the group's.
//! - A unit's assignment epoch is the member epoch in which the member got it.
//! - With equal subscriptions, the uniform assignor balances, and keeps a balanced assignment. No
//!   member both loses a partition to another and gains one.
//! - The range assignor gives each subscriber a contiguous and fair share of each topic.
//! - A downgrade rebalances if a static member returns with another subscription.

use std::collections::{BTreeMap, BTreeSet};

use super::history::History;
use crate::history::consumer_and_streams::log::{Change, Id, Member, Records};
use crate::history::consumer_and_streams::{Held, Protocol, Unit, Units};
use crate::oracle::{Verdict, fired};

pub const NAME: &str = "group-records";

/// See the module documentation.
#[derive(Default)]
pub struct RecordRules {
    /// The previous targets that the assignment in progress has replaced.
    replaced: BTreeMap<Id, Units>,
    /// Whether this was a consumer group before the batch. An upgrade copies a classic assignment.
    was_consumer_group: bool,
    /// The members that the batch has removed.
    removed: Vec<Member>,
}

impl RecordRules {
    /// Checks a record before it is applied.
    pub fn on_record(&mut self, history: &History, change: &Change) -> Verdict {
        let (name, records) = (&history.name, &history.group.records);
        match change {
            Change::Target(id, None) => _ = self.replaced.remove(id),
            Change::Target(id, Some(_)) => {
                if let Some(old) = records.targets.get(id) {
                    let replaced = self.replaced.entry(id.clone());
                    replaced.or_insert_with(|| old.active.clone());
                }
            }
            Change::TargetEpoch(Some(epoch)) => {
                let replaced = std::mem::take(&mut self.replaced);
                if self.was_consumer_group
                    && let Err(why) = check_assignor(records, &replaced)
                {
                    let targets = &records.targets;
                    return fired!("{name}, epoch {epoch}: {why}: {targets:x?}");
                }
            }
            Change::Member(id, None) => self.removed.extend(records.members.get(id).cloned()),
            // The record of a downgrade that needs a rebalance has no leader.
            Change::Classic(Some(classic)) if classic.has_leader => {
                let has_changed = |new: &&Member| {
                    let mut old = self.removed.iter().filter(|it| it.instance.is_some());
                    old.any(|old| old.instance == new.instance && old.topics != new.topics)
                };
                if let Some(it) = classic.members.values().find(has_changed) {
                    return fired!("{name} is stable despite the new {it:?}");
                }
            }
            Change::Current(id, Some(new)) => {
                let old = records.currents.get(id);
                let is_new = |unit| old.is_some_and(|it| !it.since.contains_key(unit));
                let mut since = new.since.iter();
                if let Some(it) = since.find(|(unit, since)| is_new(unit) && **since != new.epoch) {
                    let epoch = new.epoch;
                    return fired!("{name}: {id} got {it:x?} in epoch {epoch:x}");
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Checks the state after a batch.
    pub fn on_batch(&mut self, history: &History) -> Verdict {
        let (name, records) = (&history.name, &history.group.records);
        self.was_consumer_group = history.group.protocol == Some(Protocol::Consumer);
        self.removed.clear();
        // A new group starts in epoch 1, without records for it.
        let [group, target] = [records.epoch, records.target_epoch].map(|it| it.unwrap_or(1));
        let member = records.currents.values().map(|it| it.epoch).max();
        let has_wrapped = history.highest_epoch == i32::MAX;
        if (group < target || member > Some(target)) && !has_wrapped {
            let epochs = format!("group {group}, target {target}, member {member:?}");
            return fired!("{name} has these epochs: {epochs}");
        }
        let currents = records.currents.iter();
        let currents = currents.flat_map(|(id, it)| [(id, &it.assigned), (id, &it.revoking)]);
        let shared = [
            ("is held", shared(records, currents)),
            ("is a target", shared(records, records.targets.iter())),
        ];
        match shared.into_iter().find_map(|(how, it)| Some((how, it?))) {
            Some((how, what)) => fired!("{name}: a unit {how} twice: {what}"),
            None => Ok(()),
        }
    }
}

/// Describes a unit that is active twice, or that one process has twice.
fn shared<'a>(records: &Records, all: impl Iterator<Item = (&'a Id, &'a Held)>) -> Option<String> {
    let mut holders: BTreeMap<(Unit, Option<&str>), &Id> = BTreeMap::new();
    for (id, held) in all {
        let process = records.members.get(id).and_then(|it| it.process.as_deref());
        let in_process = held.active.iter().chain(&held.standby);
        let in_process = in_process.filter_map(|unit| Some((*unit, Some(process?))));
        for key in held.active.iter().map(|it| (*it, None)).chain(in_process) {
            // A member changes the role of a task in place.
            if let Some(other) = holders.insert(key, id).filter(|other| *other != id) {
                return Some(format!("{key:x?}, by {other} and {id}"));
            }
        }
    }
    None
}

/// Checks a new target assignment of a consumer group, if the members agree on the assignor.
fn check_assignor(records: &Records, replaced: &BTreeMap<Id, Units>) -> Result<(), &'static str> {
    let members = || records.members.values();
    let none = Units::new();
    let target = |id| records.targets.get(id).map_or(&none, |it| &it.active);
    let new: Vec<&Units> = records.members.keys().map(target).collect();
    let assignors: BTreeSet<_> = members().filter_map(|it| it.assignor.as_deref()).collect();
    if assignors == BTreeSet::from(["range"]) {
        return check_ranges(&new);
    }
    let subscriptions: BTreeSet<_> = members().map(|it| (&it.topics, &it.regex)).collect();
    if assignors.contains("range") || subscriptions.len() != 1 {
        return Ok(());
    }
    let old = records.members.keys();
    let old: Vec<&Units> = old
        .map(|id| replaced.get(id).unwrap_or(target(id)))
        .collect();
    let is_balanced = |all: &[&Units]| is_fair(all.iter().map(|it| it.len()));
    let sorted = |all: &[&Units]| {
        let mut units: Vec<Unit> = all.iter().flat_map(|it| it.iter().copied()).collect();
        units.sort_unstable();
        units
    };
    if !is_balanced(&new) {
        return Err("the uniform assignment is not balanced");
    }
    if old != new && is_balanced(&old) && sorted(&old) == sorted(&new) {
        return Err("the uniform assignor has changed a balanced assignment");
    }
    let assigned = sorted(&new);
    let swaps = |(old, new): (&&Units, &&Units)| {
        let mut lost = old.difference(new);
        !new.is_subset(old) && lost.any(|it| assigned.binary_search(it).is_ok())
    };
    if old.iter().zip(&new).any(swaps) {
        return Err("the uniform assignor has moved more partitions than necessary");
    }
    Ok(())
}

fn check_ranges(targets: &[&Units]) -> Result<(), &'static str> {
    let topics: BTreeSet<u128> = targets.iter().copied().flatten().map(|it| it.0).collect();
    for topic in topics {
        let shares = targets.iter().filter_map(|units| {
            let share = units.range((topic, 0)..=(topic, i32::MAX));
            let width = share.clone().next_back()?.1 - share.clone().next()?.1 + 1;
            Some((share.count(), width as usize))
        });
        if shares.clone().any(|(count, width)| count != width) || !is_fair(shares.map(|it| it.0)) {
            return Err("the range assignment has a gap or is unfair");
        }
    }
    Ok(())
}

fn is_fair(counts: impl Iterator<Item = usize> + Clone) -> bool {
    counts.clone().max() <= counts.min().map(|least| least + 1)
}
