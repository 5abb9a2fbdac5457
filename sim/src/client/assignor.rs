//! The deterministic partition assignors that a group's leader runs.
//!
//! No partition is assigned twice. [`Assignor::Cooperative`] never assigns a partition that another
//! member still owns.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::history::groups::{Owned, Subscription};
use crate::script::Assignor;

impl Assignor {
    /// Its protocol name.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Assignor::Range => "range",
            Assignor::Cooperative => "cooperative-sticky",
        }
    }

    pub(crate) fn named(name: &str) -> Option<Assignor> {
        let all = [Assignor::Range, Assignor::Cooperative];
        all.into_iter().find(|assignor| assignor.name() == name)
    }

    /// Returns each member's partitions, in member order. `partitions` has each topic's count.
    pub(crate) fn assign(
        self,
        members: &[Subscription],
        partitions: &BTreeMap<Arc<str>, i32>,
    ) -> Vec<Vec<Owned>> {
        let mut assigned = vec![Vec::new(); members.len()];
        for (topic, count) in partitions {
            let subscribes = |member: &Subscription| member.topics.contains(topic);
            let subscribers = members.iter().enumerate();
            let subscribers: Vec<usize> = subscribers
                .filter(|(_, member)| subscribes(member))
                .map(|(at, _)| at)
                .collect();
            let most = (*count as usize).div_ceil(subscribers.len().max(1));
            for index in 0..*count {
                if let Some(subscriber) = subscribers.get(index as usize / most.max(1)) {
                    assigned[*subscriber].push((Arc::clone(topic), index));
                }
            }
        }
        if self == Assignor::Cooperative {
            hold_back(members, &mut assigned);
        }
        assigned
    }
}

/// Withholds the partitions that another member still owns.
fn hold_back(members: &[Subscription], assigned: &mut [Vec<Owned>]) {
    for (at, assigned) in assigned.iter_mut().enumerate() {
        let others = members.iter().enumerate();
        let others = others.filter(|(other, _)| *other != at);
        let held: BTreeSet<&Owned> = others.flat_map(|(_, other)| &other.owned).collect();
        assigned.retain(|owned| !held.contains(owned));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subscribes(topics: &[&str], owned: &[(&str, i32)]) -> Subscription {
        Subscription {
            topics: topics.iter().map(|topic| Arc::from(*topic)).collect(),
            owned: owned
                .iter()
                .map(|(topic, at)| (Arc::from(*topic), *at))
                .collect(),
        }
    }

    fn topics(counts: &[(&str, i32)]) -> BTreeMap<Arc<str>, i32> {
        let counts = counts.iter();
        counts
            .map(|(topic, count)| (Arc::from(*topic), *count))
            .collect()
    }

    #[test]
    fn each_subscribed_partition_is_assigned_once() {
        let partitions = topics(&[("a", 5), ("b", 2), ("c", 3)]);
        let members = [
            subscribes(&["a", "b"], &[]),
            subscribes(&["a"], &[]),
            subscribes(&[], &[]),
        ];
        let assigned = Assignor::Range.assign(&members, &partitions);
        assert_eq!(assigned.iter().map(Vec::len).collect::<Vec<_>>(), [5, 2, 0]);
        let all: BTreeSet<&Owned> = assigned.iter().flatten().collect();
        assert_eq!(all.len(), 7);
        assert!(all.iter().all(|(topic, _)| &**topic != "c"));
    }

    #[test]
    fn cooperative_assignor_withholds_owned_partitions() {
        let partitions = topics(&[("a", 4)]);
        let members = [
            subscribes(&["a"], &[]),
            subscribes(&["a"], &[("a", 0), ("a", 3)]),
        ];
        let assigned = Assignor::Cooperative.assign(&members, &partitions);
        let of = |at: usize| -> Vec<i32> { assigned[at].iter().map(|(_, index)| *index).collect() };
        assert_eq!((of(0), of(1)), (vec![1], vec![2, 3]));
        let eager = Assignor::Range.assign(&members, &partitions);
        assert_eq!(eager[0].len(), 2);
    }

    #[test]
    fn assignor_names_round_trip() {
        for assignor in [Assignor::Range, Assignor::Cooperative] {
            assert_eq!(Assignor::named(assignor.name()), Some(assignor));
        }
        assert_eq!(Assignor::named("uniform"), None);
    }
}
