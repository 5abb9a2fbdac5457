//! The assignors that the leader of a classic group runs. The other members may be any Kafka
//! clients: only the encoding of the result has to agree with theirs.
//!
//! Invariants of `cooperative-sticky` (KIP-429):
//! - Exclusive: a partition is withheld for one generation while another member still owns it.
//! - Balanced: no member can take a partition from a member that has at least two more.
//! - Sticky: a member loses a partition only for balance, or if it is no longer subscribed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_machine::{Switch, plant};

use crate::config::Strategy;
use crate::offsets::TopicPartition;

/// A member of the group, as its JoinGroup request describes it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Member {
    pub(super) id: String,
    pub(super) instance_id: Option<String>,
    pub(super) topics: BTreeSet<Arc<str>>,
    pub(super) owned: Vec<TopicPartition>,
    /// The generation in which it owned them.
    pub(super) generation: i32,
    /// The last generation whose assignment it has received.
    pub(super) synced_generation: i32,
}

/// The partitions of each member, in the order of the members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) partitions: Vec<Vec<TopicPartition>>,
    /// Whether a follow-up rebalance has to assign withheld partitions.
    pub(super) is_partial: bool,
}

/// `counts` has the partition count of each subscribed topic.
pub(super) fn assign(
    strategy: Strategy,
    members: &[Member],
    counts: &BTreeMap<Arc<str>, usize>,
    switch: Switch,
) -> Plan {
    // Static members sort by instance id, so that a restart does not move partitions.
    let mut order: Vec<usize> = (0..members.len()).collect();
    order.sort_by_key(|at| {
        (
            members[*at].instance_id.is_none(),
            &members[*at].instance_id,
            &members[*at].id,
        )
    });
    let subscribers = |topic: &Arc<str>| {
        let all = order.iter().copied();
        all.filter(|at| members[*at].topics.contains(topic))
            .collect::<Vec<_>>()
    };
    let topics = counts.iter().map(|(name, count)| Topic {
        name,
        count: *count,
        subscribers: subscribers(name),
    });
    let topics: Vec<Topic<'_>> = topics.filter(|it| !it.subscribers.is_empty()).collect();
    let mut plan = Plan {
        partitions: vec![Vec::new(); members.len()],
        is_partial: false,
    };
    match strategy {
        Strategy::Range => range(&topics, &mut plan),
        Strategy::RoundRobin | Strategy::KafkaJs => round_robin(&topics, &order, &mut plan),
        Strategy::CooperativeSticky => sticky(&topics, members, &mut plan, switch),
    }
    plan.partitions.iter_mut().for_each(|it| it.sort());
    plan
}

struct Topic<'a> {
    name: &'a Arc<str>,
    count: usize,
    subscribers: Vec<usize>,
}

impl Topic<'_> {
    fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        (0..self.count as i32).map(|index| TopicPartition::new(self.name.clone(), index))
    }
}

fn range(topics: &[Topic<'_>], plan: &mut Plan) {
    for topic in topics {
        let (mut partitions, members) = (topic.partitions(), topic.subscribers.len());
        for (place, member) in topic.subscribers.iter().enumerate() {
            let share = topic.count / members + usize::from(place < topic.count % members);
            plan.partitions[*member].extend(partitions.by_ref().take(share));
        }
    }
}

fn round_robin(topics: &[Topic<'_>], order: &[usize], plan: &mut Plan) {
    let mut members = order.iter().cycle();
    for topic in topics {
        for partition in topic.partitions() {
            let member = members.find(|it| topic.subscribers.contains(it));
            plan.partitions[*member.expect("the topic has a subscriber")].push(partition);
        }
    }
}

/// The members that claim a partition.
#[derive(Clone, Copy)]
struct Claim {
    generation: i32,
    /// The member with the newest claim, unless two have equally new ones.
    owner: Option<usize>,
}

fn claims(members: &[Member]) -> BTreeMap<&TopicPartition, Claim> {
    let mut claims = BTreeMap::new();
    for (index, member) in members.iter().enumerate() {
        let new = Claim {
            generation: member.generation,
            owner: Some(index),
        };
        for partition in &member.owned {
            let claim = claims.entry(partition).or_insert(new);
            if claim.generation < new.generation {
                *claim = new;
            } else if claim.generation == new.generation && claim.owner != new.owner {
                claim.owner = None;
            }
        }
    }
    claims
}

fn sticky(topics: &[Topic<'_>], members: &[Member], plan: &mut Plan, switch: Switch) {
    let claims = claims(members);
    // Each member's partitions with their topics' indexes. The ones that it owns come first.
    let mut shares: Vec<Vec<(usize, TopicPartition)>> = vec![Vec::new(); members.len()];
    let mut unowned = Vec::new();
    for (index, topic) in topics.iter().enumerate() {
        for partition in topic.partitions() {
            let owner = claims.get(&partition).and_then(|claim| claim.owner);
            match owner.filter(|owner| members[*owner].topics.contains(topic.name)) {
                Some(owner) => shares[owner].push((index, partition)),
                None => unowned.push((index, partition)),
            }
        }
    }
    let least_loaded = |shares: &[Vec<_>], topic: usize| {
        let subscribers = topics[topic].subscribers.iter().copied();
        subscribers
            .min_by_key(|it| shares[*it].len())
            .expect("the topic has a subscriber")
    };
    unowned.sort_by_key(|(topic, _)| topics[*topic].subscribers.len());
    for (topic, partition) in unowned {
        let member = least_loaded(&shares, topic);
        shares[member].push((topic, partition));
    }
    // Each move lowers the sum of the squared loads, so this ends. Taking from the most loaded
    // member first avoids moves that a later one would make unnecessary.
    let mut donors: Vec<usize> = (0..members.len()).collect();
    loop {
        donors.sort_by_key(|it| std::cmp::Reverse(shares[*it].len()));
        let lightest = donors.last().map_or(0, |it| shares[*it].len());
        let mut heavy = donors
            .iter()
            .take_while(|it| lightest + 1 < shares[**it].len());
        let found = heavy.find_map(|&from| {
            let mut tried = BTreeSet::new();
            let candidates = shares[from]
                .iter()
                .enumerate()
                .rev()
                .filter(|(_, it)| tried.insert(it.0));
            let mut moves =
                candidates.map(|(place, it)| (from, place, least_loaded(&shares, it.0)));
            moves.find(|(.., to)| shares[*to].len() + 1 < shares[from].len())
        });
        let Some((from, place, to)) = found else {
            break;
        };
        let moved = shares[from].remove(place);
        shares[to].push(moved);
    }
    for (member, share) in shares.into_iter().enumerate() {
        for (_, partition) in share {
            let is_free = claims
                .get(&partition)
                .is_none_or(|claim| claim.owner == Some(member));
            plant!(switch, "client-assigns-owned-partition" => let is_free = true);
            match is_free {
                true => plan.partitions[member].push(partition),
                false => plan.is_partial = true,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_machine::Rng;

    use super::*;

    fn member(id: usize, topics: &[&str]) -> Member {
        Member {
            id: format!("member-{id:04}"),
            topics: topics.iter().map(|it| Arc::from(*it)).collect(),
            ..Member::default()
        }
    }

    fn counts(topics: &[(&str, usize)]) -> BTreeMap<Arc<str>, usize> {
        topics
            .iter()
            .map(|(name, count)| (Arc::from(*name), *count))
            .collect()
    }

    fn shown(plan: &Plan) -> Vec<String> {
        plan.partitions
            .iter()
            .map(|it| crate::offsets::listed(it.iter()))
            .collect()
    }

    /// Runs one generation, after which the members own what they were assigned.
    fn rebalance(members: &mut [Member], counts: &BTreeMap<Arc<str>, usize>) -> Plan {
        let plan = assign(
            Strategy::CooperativeSticky,
            members,
            counts,
            Switch::default(),
        );
        let owners: BTreeMap<_, _> = members
            .iter()
            .flat_map(|it| it.owned.iter().map(move |id| (id.clone(), it.id.clone())))
            .collect();
        for (member, partitions) in members.iter_mut().zip(&plan.partitions) {
            assert!(
                partitions
                    .iter()
                    .all(|id| owners.get(id).is_none_or(|owner| *owner == member.id))
            );
            member.owned = partitions.clone();
        }
        plan
    }

    /// The examples are those in the documentation of Kafka's assignors.
    #[test]
    fn range_and_round_robin_match_kafka() {
        let members = [member(0, &["t0", "t1"]), member(1, &["t0", "t1"])];
        let counts = counts(&[("t0", 3), ("t1", 3)]);
        let plan = |strategy| shown(&assign(strategy, &members, &counts, Switch::default()));
        assert_eq!(
            plan(Strategy::Range),
            ["t0-0, t0-1, t1-0, t1-1", "t0-2, t1-2"]
        );
        assert_eq!(
            plan(Strategy::RoundRobin),
            ["t0-0, t0-2, t1-1", "t0-1, t1-0, t1-2"]
        );
    }

    #[test]
    fn new_member_takes_only_its_share() {
        let counts = counts(&[("t", 10_000)]);
        let mut members: Vec<_> = (0..99).map(|id| member(id, &["t"])).collect();
        rebalance(&mut members, &counts);
        members.push(member(99, &["t"]));
        assert!(rebalance(&mut members, &counts).is_partial);
        assert_eq!(
            members.iter().map(|it| it.owned.len()).sum::<usize>(),
            9_900
        );
        assert!(!rebalance(&mut members, &counts).is_partial);
        assert!(members.iter().all(|it| it.owned.len() == 100));
    }

    #[test]
    fn partition_claimed_twice_in_one_generation_is_withheld() {
        let mut members = [member(0, &["t"]), member(1, &["t"])];
        members
            .iter_mut()
            .for_each(|it| it.owned = vec![TopicPartition::new("t", 0)]);
        let plan = |members: &[Member]| {
            assign(
                Strategy::CooperativeSticky,
                members,
                &counts(&[("t", 1)]),
                Switch::default(),
            )
        };
        assert_eq!(
            (shown(&plan(&members)), plan(&members).is_partial),
            (vec![String::new(); 2], true)
        );
        members[1].generation = 1;
        assert_eq!(shown(&plan(&members)), ["", "t-0"]);
    }

    #[test]
    fn random_groups_converge_to_a_complete_and_balanced_assignment() {
        let (mut rng, names) = (Rng::new([3; 32]), ["a", "b", "c", "d"]);
        for _ in 0..100 {
            let counts = counts(&names.map(|name| (name, rng.below(9) as usize)));
            let mut members = Vec::new();
            for id in 0..8 {
                let topics: Vec<&str> = names.into_iter().filter(|_| 0 < rng.below(3)).collect();
                members.push(member(id, &topics));
                members.retain(|_| 0 < rng.below(8));
                assert!((0..5).any(|_| !rebalance(&mut members, &counts).is_partial));
                let subscribed = counts
                    .iter()
                    .filter(|(name, _)| members.iter().any(|it| it.topics.contains(*name)));
                let owned: BTreeSet<_> = members.iter().flat_map(|it| &it.owned).collect();
                assert_eq!(
                    owned.len(),
                    subscribed.map(|(_, count)| count).sum::<usize>()
                );
                for (from, to) in members
                    .iter()
                    .flat_map(|from| members.iter().map(move |to| (from, to)))
                {
                    let could_move = from.owned.iter().any(|id| to.topics.contains(&id.topic));
                    assert!(!could_move || from.owned.len() < to.owned.len() + 2);
                }
            }
        }
    }
}
