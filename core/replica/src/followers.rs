//! A leader's view of its followers: how far each has promised, and when it last caught up.
//!
//! A follower counts as caught up at the time of a fetch if it has everything the leader had then.
//! A later fetch can prove this by reaching that earlier log end offset. Otherwise no follower
//! would ever catch up with a continuously written partition.

use ottla_machine::{NodeId, Offset, Time};

use crate::node_map::NodeMap;

/// Follower progress, by node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Followers {
    known: NodeMap<FollowerState>,
}

/// The progress of one follower.
#[derive(Clone, Copy, Debug)]
struct FollowerState {
    promised: Offset,
    /// The time of its last fetch, and the leader's log end offset then.
    last_fetch: (Time, Offset),
    caught_up: Time,
    /// The broker epoch of its last fetch, or -1 if unknown.
    epoch: i64,
    /// Its log start offset, or -1 if unknown.
    log_start: Offset,
}

/// A follower replica in one incarnation of its broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Follower {
    /// The node.
    pub node: NodeId,
    /// Its broker's epoch; -1 when it is not known.
    pub epoch: i64,
}

impl Followers {
    /// Starts a leader term. ISR members count as caught up now.
    pub fn begin(now: Time, isr: &[NodeId]) -> Followers {
        let follower = FollowerState {
            promised: Offset(-1),
            last_fetch: (now, Offset(i64::MAX)),
            caught_up: now,
            epoch: -1,
            log_start: Offset(-1),
        };
        Followers {
            known: isr.iter().map(|node| (*node, follower)).collect(),
        }
    }

    /// Records a fetch at `from`, which promises all lower offsets. The leader's log ends at `end`.
    /// Returns whether the follower keeps up: it has everything the leader had at its previous
    /// fetch.
    pub fn on_fetch(&mut self, now: Time, by: Follower, from: Offset, end: Offset) -> bool {
        let follower = self.known.get_or_insert(
            by.node,
            FollowerState {
                promised: from,
                last_fetch: (now, end),
                caught_up: Time::ZERO,
                epoch: by.epoch,
                log_start: Offset(-1),
            },
        );
        let keeps_up = from >= end.min(follower.last_fetch.1);
        if from >= end {
            follower.caught_up = now;
        } else if keeps_up {
            follower.caught_up = follower.caught_up.max(follower.last_fetch.0);
        }
        follower.promised = from;
        follower.last_fetch = (now, end);
        follower.epoch = by.epoch;
        keeps_up
    }

    /// Records that a follower was still at the end of the leader's log when it fetched at `time`.
    pub fn on_repeated_fetch(&mut self, time: Time, by: Follower) {
        let known = self.known.get_mut(by.node);
        if let Some(follower) = known.filter(|it| it.epoch == by.epoch) {
            follower.caught_up = follower.caught_up.max(time);
            follower.last_fetch.0 = follower.last_fetch.0.max(time);
        }
    }

    /// Voids the promises of the offsets from `from` on, which the leader has rolled back.
    pub fn on_undone(&mut self, from: Offset) {
        for follower in self.known.values_mut() {
            follower.promised = follower.promised.min(from);
        }
    }

    /// Records a follower's log start offset.
    pub fn on_log_start(&mut self, node: NodeId, log_start: Offset) {
        if let Some(follower) = self.known.get_mut(node) {
            follower.log_start = log_start;
        }
    }

    /// A follower's log start offset, or -1 if unknown.
    pub fn log_start(&self, node: NodeId) -> Offset {
        let follower = self.known.get(node);
        follower.map_or(Offset(-1), |follower| follower.log_start)
    }

    /// The nodes whose progress is known.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.known.nodes()
    }

    /// Forgets the followers that `keep` rejects. Their promises count again after a new fetch.
    pub fn retain(&mut self, keep: impl Fn(NodeId) -> bool) {
        self.known.retain(keep);
    }

    /// The follower with its last seen broker epoch.
    pub fn with_epoch(&self, node: NodeId) -> Follower {
        let epoch = self.known.get(node).map_or(-1, |follower| follower.epoch);
        Follower { node, epoch }
    }

    /// A follower's promised offset in this term.
    pub fn promised(&self, node: NodeId) -> Option<Offset> {
        let follower = self.known.get(node)?;
        (follower.promised >= Offset(0)).then_some(follower.promised)
    }

    /// Whether a follower has fetched since `since`.
    pub fn has_fetched_since(&self, node: NodeId, since: Time) -> bool {
        let follower = self.known.get(node);
        follower.is_some_and(|follower| follower.last_fetch.0 >= since)
    }

    /// Whether a replica has not caught up since then.
    pub fn lags_since(&self, node: NodeId, since: Time) -> bool {
        let follower = self.known.get(node);
        follower.is_none_or(|follower| follower.caught_up < since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn follower_of_a_busy_leader_is_caught_up_as_of_its_previous_fetch() {
        let (one, at) = (NodeId(1), Time);
        let by = Follower {
            node: one,
            epoch: 3,
        };
        let mut followers = Followers::begin(at(0), &[one]);
        assert_eq!(followers.promised(one), None);
        followers.on_fetch(at(10), by, Offset(5), Offset(9));
        assert!(followers.lags_since(one, at(1)));
        followers.on_fetch(at(20), by, Offset(9), Offset(15));
        assert!(
            !followers.lags_since(one, at(10)),
            "it reached the earlier log end"
        );
        assert!(followers.lags_since(one, at(11)));
        followers.on_fetch(at(30), by, Offset(15), Offset(15));
        assert!(!followers.lags_since(one, at(30)));
        assert_eq!(followers.promised(one), Some(Offset(15)));
        assert!(
            followers.lags_since(NodeId(2), at(0)),
            "it has never fetched"
        );
    }
}
