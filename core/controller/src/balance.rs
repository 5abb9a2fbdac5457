//! Automatic leader elections. Preferred replicas regain leadership once they are in sync
//! (`auto.leader.rebalance.enable`); otherwise the first nodes to restart would lead everything.
//! Leaderless partitions get an unclean election if their topic now allows it
//! (`unclean.leader.election.enable`).
//!
//! These checks start only once there is a second broker.

use ottla_machine::NodeId;
use ottla_metadata::{Image, Partition};

use crate::draft::Draft;
use crate::elect_leaders::elect;
use crate::membership::{is_online, rules};
use crate::soft::ControllerSoftState;
use crate::view::{At, Deadlines, Timer};
use crate::{ElectionType, limits};

/// There is more than one broker, or will be.
pub(crate) fn begin(soft: &mut ControllerSoftState, at: &At<'_>, timers: &mut Deadlines) {
    if std::mem::replace(&mut soft.balances, true) {
        return;
    }
    if at.view.statics.is("auto.leader.rebalance.enable") {
        timers.push(next(at, ElectionType::Preferred));
    }
    timers.push(next(at, ElectionType::Unclean));
}

/// It is time to look. What is too much for one batch is done in the next one, at once.
pub(crate) fn decide(
    draft: &mut Draft,
    at: &At<'_>,
    election: ElectionType,
    timers: &mut Deadlines,
) {
    let image = draft.image().clone();
    let due = due(&image, at, election);
    let mut elected = 0;
    for (topic, index) in due.take(limits::ELECTIONS) {
        elected += usize::from(elect(draft, at, election, topic, index).is_ok());
    }
    let timer = next(at, election);
    timers.push(match elected == limits::ELECTIONS {
        true => (timer.0, Some(at.now.mono)),
        false => timer,
    });
}

fn next(at: &At<'_>, election: ElectionType) -> (Timer, Option<ottla_machine::Time>) {
    let whole = |name| at.view.statics.integer(name);
    let ms = match election {
        ElectionType::Preferred => {
            whole("leader.imbalance.check.interval.seconds").saturating_mul(1_000)
        }
        ElectionType::Unclean => whole("unclean.leader.election.interval.ms"),
    };
    (Timer::Elect(election), Some(at.now.mono.after_ms(ms)))
}

/// The partitions that would get another leader.
fn due<'a>(
    image: &'a Image,
    at: &'a At<'_>,
    election: ElectionType,
) -> impl Iterator<Item = (&'a str, i32)> {
    let can = move |partition: &Partition, node: &NodeId| is_online(image, partition, *node);
    let deserted = move |partition: &Partition| {
        !partition.has_leader() && partition.replicas.iter().any(|node| can(partition, node))
    };
    let displaced = move |partition: &Partition| {
        let preferred = partition.replicas.first();
        preferred.is_some_and(|node| {
            partition.leader != *node && partition.isr.contains(node) && can(partition, node)
        })
    };
    image.topics().flat_map(move |topic| {
        let looks = election == ElectionType::Preferred || rules(image, at, topic).unclean;
        let partitions = topic.partitions.iter().enumerate().filter(move |_| looks);
        let due = partitions.filter(move |(_, partition)| match election {
            ElectionType::Preferred => displaced(partition),
            ElectionType::Unclean => deserted(partition),
        });
        due.map(|(index, _)| (&*topic.name, index as i32))
    })
}
