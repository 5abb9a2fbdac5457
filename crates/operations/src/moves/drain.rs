//! Moves leadership away from brokers for maintenance, and back. No replica moves.
//!
//! Drained brokers go to the end of each list of replicas, so no preferred leader election picks
//! them, and a failover picks them last. The cluster does not remember the earlier lists, so the
//! [`Journal`] does.
//!
//! Invariants:
//! - A partition's original order is on disk before its replicas are reordered.
//! - The target order follows from the original one, the drained brokers and the ISR. A run can
//!   therefore end at any point, and drains of several brokers can end in any order.
//! - A partition that is being reassigned is left alone: a new order would replace its move. So
//!   is one whose replicas the brokers disagree on: an order from stale metadata would revert it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_client::admin::{
    DescribeCluster, ElectPartitionLeaders, ListReassignments, ListTopics, PartitionDescription,
    ReassignPartitions, TopicDescription,
};
use ottla_client::{Blocking, Error, ErrorCode, TopicPartition};
use ottla_machine::CollectBTree;
use serde::Serialize;

use super::journal::{Drains, Journal};
use super::polling::Session;

/// How many brokers' metadata a plan is compared with, and how long each has to respond.
const COMPARED_BROKERS: usize = 3;
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(3);

/// A partition that a drain or its end concerns.
#[derive(Clone, Debug, Serialize)]
pub struct Handover {
    /// The partition.
    #[serde(flatten)]
    pub id: TopicPartition,
    /// Its leader.
    pub leader: Option<i32>,
    /// Its replicas.
    pub replicas: Vec<i32>,
    /// The leader that it gets.
    pub new_leader: Option<i32>,
    /// The order of replicas that it gets.
    pub new_replicas: Vec<i32>,
    /// Why it cannot get the leader or the order that it should have.
    pub problem: Option<&'static str>,
}

impl Handover {
    /// Whether it needs a request.
    pub fn is_due(&self) -> bool {
        self.leader != self.new_leader || self.replicas != self.new_replicas
    }
}

impl Drains {
    /// Returns what a partition needs, and remembers its order if that is to change.
    fn plan(&mut self, id: TopicPartition, it: PartitionDescription, is_moving: bool) -> Handover {
        let is_drained = |broker: &i32| self.brokers.get(broker) == Some(&true);
        let has_drained = it.replicas.iter().any(is_drained);
        // An order of other replicas is obsolete: the partition has been reassigned since.
        let original = self.orders.get(&id).filter(|order| {
            is_moving || BTreeSet::from_iter(*order) == BTreeSet::from_iter(&it.replicas)
        });
        let mut order = original.unwrap_or(&it.replicas).clone();
        if has_drained {
            order.sort_by_key(|broker| (is_drained(broker), !it.isr.contains(broker)));
        }
        let can_lead = |broker: &i32| it.isr.contains(broker) && !is_drained(broker);
        let is_ours = has_drained || original.is_some();
        let successor = (order.first().copied()).filter(can_lead);
        let mut handover = Handover {
            id: id.clone(),
            leader: it.leader,
            new_leader: it.leader,
            new_replicas: it.replicas.clone(),
            replicas: it.replicas.clone(),
            problem: None,
        };
        if is_moving {
            handover.problem = is_ours.then_some("it is being reassigned");
            return handover;
        }
        if successor.is_none() && it.leader.as_ref().is_some_and(is_drained) {
            handover.problem = Some(match it.replicas.iter().all(is_drained) {
                true => "it has no replica on another broker",
                false => "no replica on another broker is in sync",
            });
        }
        if is_ours && it.leader.is_some() {
            handover.new_leader = successor.or(it.leader);
        }
        if original.is_none() {
            self.orders.remove(&id);
            (self.orders).extend((order != it.replicas).then_some((id, it.replicas)));
        }
        handover.new_replicas = order;
        handover
    }
}

impl Session<'_> {
    /// The partitions that need a change or have a problem. It adds their orders to `drains`.
    pub fn plan_handovers(self, drains: &mut Drains) -> Result<Vec<Handover>, Error> {
        // This comes first: current metadata then shows the result of a reassignment that it omits.
        let moving = self.admin.run(ListReassignments {}).wait()?.into_iter();
        let moving = moving.map(|it| TopicPartition::new(it.topic.as_str(), it.partition));
        let mut moving: BTreeSet<_> = moving.collect_btree();
        let topics = self.admin.run(ListTopics { internal: true }).wait()?;
        moving.extend(self.disputed(&topics)?);
        let mut handovers = Vec::new();
        for topic in topics {
            for it in topic.partitions {
                let id = TopicPartition::new(topic.name.as_str(), it.partition);
                let is_moving = moving.contains(&id);
                let handover = drains.plan(id, it, is_moving);
                if handover.is_due() || handover.problem.is_some() {
                    handovers.push(handover);
                }
            }
        }
        Ok(handovers)
    }

    /// The partitions for which another broker reports other replicas than `topics` has.
    fn disputed(self, topics: &[TopicDescription]) -> Result<Vec<TopicPartition>, Error> {
        let brokers = self.admin.run(DescribeCluster {}).wait()?.brokers;
        let admin = self.admin.with_timeout(COMPARISON_TIMEOUT);
        let mut calls = Vec::new();
        for broker in brokers.iter().take(COMPARED_BROKERS) {
            calls.push(admin.via(broker.id).run(ListTopics { internal: true }));
        }
        let mut disputed = Vec::new();
        for call in calls {
            // A broker that does not respond must not prevent a drain, which may be its own.
            for other in call.wait().unwrap_or_default() {
                let Ok(at) = topics.binary_search_by(|it| it.name.cmp(&other.name)) else {
                    continue;
                };
                for (it, seen) in topics[at].partitions.iter().zip(&other.partitions) {
                    if BTreeSet::from_iter(&it.replicas) != BTreeSet::from_iter(&seen.replicas) {
                        disputed.push(TopicPartition::new(other.name.as_str(), it.partition));
                    }
                }
            }
        }
        Ok(disputed)
    }

    /// Reorders replicas and elects leaders until the cluster matches `drains`. Returns the
    /// partitions that do not match it in the end.
    pub fn hand_over(self, journal: &Journal, drains: &mut Drains) -> Result<Vec<Handover>, Error> {
        let mut left = Vec::new();
        self.settle(|| {
            left = self.plan_handovers(drains)?;
            journal.save_drains(drains)?;
            self.request(&left)?;
            Ok(!left.iter().any(Handover::is_due))
        })?;
        for it in left.iter_mut().filter(|it| it.is_due()) {
            it.problem = Some("the change has not taken effect");
        }
        // A restored order would otherwise overwrite later changes while any broker is drained.
        let unfinished: BTreeSet<_> = left.iter().map(|it| &it.id).collect_btree();
        let Drains { brokers, orders } = &mut *drains;
        let is_drained = |broker: &i32| brokers.get(broker) == Some(&true);
        orders.retain(|id, order| unfinished.contains(id) || order.iter().any(is_drained));
        journal.save_drains(drains)?;
        Ok(left)
    }

    fn request(self, handovers: &[Handover]) -> Result<(), Error> {
        let reordered = handovers.iter().filter(|it| it.replicas != it.new_replicas);
        let replicas = reordered.map(|it| (it.id.clone(), Some(it.new_replicas.clone())));
        let replicas: BTreeMap<_, _> = replicas.collect_btree();
        let reordered = self.admin.run(ReassignPartitions { replicas }).wait()?;
        let elected = handovers.iter().filter(|it| it.leader != it.new_leader);
        let election = ElectPartitionLeaders {
            partitions: elected.map(|it| it.id.clone()).collect(),
            unclean: false,
        };
        // One partition's failure must not hold back the elections of the others.
        let elected = self.admin.run(election).wait();
        check(reordered.split().1)?;
        check(elected?.split().1)
    }
}

/// Ignores the errors that only mean that the plan is stale. The next step makes a new one.
fn check(errors: BTreeMap<TopicPartition, Error>) -> Result<(), Error> {
    let is_stale = |it: &Error| {
        it.is(ErrorCode::PreferredLeaderNotAvailable) || it.is(ErrorCode::UnknownTopicOrPartition)
    };
    let error = errors.into_values().find(|it| !is_stale(it));
    error.map_or(Ok(()), Err)
}

#[cfg(test)]
mod tests {
    use ottla_machine::Rng;

    use super::*;

    fn partition(replicas: &[i32], isr: &[i32]) -> PartitionDescription {
        PartitionDescription {
            leader: isr.first().copied(),
            replicas: replicas.to_vec(),
            isr: isr.to_vec(),
            ..PartitionDescription::default()
        }
    }

    fn plan(drains: &mut Drains, it: &PartitionDescription, is_moving: bool) -> Handover {
        drains.plan(TopicPartition::new("t", 0), it.clone(), is_moving)
    }

    #[test]
    fn any_sequence_of_drains_and_interruptions_is_reversible() {
        let rng = &mut Rng::new([3; 32]);
        for _ in 0..500 {
            let (mut drains, mut it) = (Drains::default(), partition(&[2, 3, 1], &[2, 3, 1]));
            for _ in 0..8 {
                let broker = 1 + rng.below(4) as i32;
                drains.brokers.insert(broker, rng.below(2) == 0);
                let stays = |id: &i32| it.leader == Some(*id) || rng.below(3) != 0;
                it.isr = (1..=3).filter(stays).collect();
                let handover = plan(&mut drains, &it, false);
                let is_drained = |id: &i32| drains.brokers.get(id) == Some(&true);
                let is_stuck = it.isr.iter().all(is_drained);
                assert_eq!(handover.problem.is_some(), is_stuck);
                assert_eq!(is_drained(&handover.new_leader.unwrap()), is_stuck);
                assert!(handover.new_replicas.is_sorted_by_key(is_drained));
                // A run can end before the reassignment, or before the election.
                let requests = rng.below(3);
                if 1 <= requests {
                    it.replicas = handover.new_replicas;
                }
                if 2 <= requests {
                    it.leader = handover.new_leader;
                    assert!(!plan(&mut drains, &it, false).is_due());
                }
            }
            drains.brokers.clear();
            assert_eq!(plan(&mut drains, &it, false).new_replicas, [2, 3, 1]);
        }
    }

    #[test]
    fn reassignment_during_a_drain_is_not_reverted() {
        let mut drains = Drains::default();
        drains.brokers.insert(1, true);
        let drained = plan(&mut drains, &partition(&[1, 2], &[1, 2]), false);
        assert_eq!(drained.new_replicas, [2, 1]);
        drains.brokers.insert(1, false);
        let moving = plan(&mut drains, &partition(&[3, 1, 2], &[2, 1]), true);
        assert!(!moving.is_due() && moving.problem.is_some());
        assert!(!plan(&mut drains, &partition(&[3, 1], &[3, 1]), false).is_due());
        assert!(drains.orders.is_empty());
    }
}
