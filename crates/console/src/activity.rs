//! Describes what has changed between two samples, so that a user can follow a failover.

use std::collections::{BTreeSet, VecDeque};

use ottla_operations::units::count;

use crate::sample::Sample;

const EVENTS: usize = 50;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Change,
    Recovery,
    Degradation,
    Failure,
}

pub struct Event {
    pub at_ms: i64,
    pub kind: Kind,
    pub text: String,
    /// The label in charts, for the few events that appear there.
    pub mark: Option<String>,
}

/// The latest events, newest first.
#[derive(Default)]
pub struct Activity(pub VecDeque<Event>);

impl Activity {
    pub fn marks(&self) -> Vec<(i64, String)> {
        let events = self.0.iter();
        events
            .filter_map(|it| Some((it.at_ms, it.mark.clone()?)))
            .take(3)
            .collect()
    }

    pub fn record(&mut self, earlier: &Sample, now: &Sample) {
        let at_ms = now.snapshot.taken_ms;
        let mut add = |kind, text, mark| {
            self.0.push_front(Event {
                at_ms,
                kind,
                text,
                mark,
            })
        };
        let ids = earlier
            .snapshot
            .brokers
            .keys()
            .chain(now.snapshot.brokers.keys());
        for id in ids.collect::<BTreeSet<_>>() {
            match (earlier.snapshot.is_up(*id), now.snapshot.is_up(*id)) {
                (true, false) => add(
                    Kind::Failure,
                    format!("Broker {id} went down."),
                    Some(format!("broker {id} down")),
                ),
                (false, true) => add(
                    Kind::Recovery,
                    format!("Broker {id} is up."),
                    Some(format!("broker {id} up")),
                ),
                _ => {}
            }
        }
        let changes = [controller, leaders, availability, replication];
        for (kind, text) in changes.into_iter().filter_map(|it| it(earlier, now)) {
            add(kind, text, None);
        }
        for (from, to, verb) in [(earlier, now, "appeared"), (now, earlier, "disappeared")] {
            let topics = to.snapshot.topics.values().filter(|it| !it.internal);
            let new: Vec<_> = topics
                .filter(|it| !from.topics.contains_key(&it.name))
                .collect();
            match new[..] {
                [] => {}
                [topic] => add(Kind::Change, format!("Topic {} {verb}.", topic.name), None),
                _ => add(Kind::Change, format!("{} topics {verb}.", new.len()), None),
            }
        }
        self.0.truncate(EVENTS);
    }
}

fn controller(earlier: &Sample, now: &Sample) -> Option<(Kind, String)> {
    if now.snapshot.has_lost_controller() && !earlier.snapshot.has_lost_controller() {
        let text = "The cluster lost its active controller.";
        return Some((Kind::Failure, text.into()));
    }
    let id = now
        .controller()
        .filter(|id| earlier.controller() != Some(*id))?;
    Some((
        Kind::Change,
        format!("Node {id} is now the active controller."),
    ))
}

fn leaders(earlier: &Sample, now: &Sample) -> Option<(Kind, String)> {
    let (mut moved, mut to) = (0, BTreeSet::new());
    for (name, topic) in &now.snapshot.topics {
        let before = earlier
            .snapshot
            .topics
            .get(name)
            .map_or(&[][..], |it| &it.partitions);
        for (before, partition) in before.iter().zip(&topic.partitions) {
            if partition.leader.is_some() && partition.leader != before.leader {
                moved += 1;
                to.extend(partition.leader);
            }
        }
    }
    let ids: Vec<String> = to.iter().map(i32::to_string).collect();
    let text = format!(
        "Leadership of {} moved to broker{} {}. Clients switch over by themselves.",
        count(moved, "partition"),
        if ids.len() == 1 { "" } else { "s" },
        ids.join(", ")
    );
    (moved > 0).then_some((Kind::Change, text))
}

fn availability(earlier: &Sample, now: &Sample) -> Option<(Kind, String)> {
    match (earlier.cluster.offline, now.cluster.offline) {
        (1.., 0) => Some((Kind::Recovery, "Every partition has a leader again.".into())),
        (before, offline) if before < offline => {
            let partitions = count(offline, "partition");
            Some((
                Kind::Failure,
                format!("Clients cannot use {partitions} without a leader."),
            ))
        }
        _ => None,
    }
}

fn replication(earlier: &Sample, now: &Sample) -> Option<(Kind, String)> {
    match (
        earlier.cluster.under_replicated,
        now.cluster.under_replicated,
    ) {
        (1.., 0) if now.cluster.offline == 0 => {
            Some((Kind::Recovery, "All replicas are in sync again.".into()))
        }
        (0, behind @ 1..) => {
            let partitions = count(behind, "partition");
            Some((
                Kind::Degradation,
                format!("{partitions} continued with fewer in-sync replicas."),
            ))
        }
        _ => None,
    }
}
