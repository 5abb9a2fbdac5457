//! The leader's state for one leader epoch: the ISR, each member's promised offset, and the
//! resulting high watermark. The epoch and ISR come from the image, promises from the local replica
//! and from follower fetches. This module emits no effects.
//!
//! | | event | next |
//! |---|---|---|
//! | (no leader term) | the image makes this node leader in a new epoch | leader term, high watermark as checkpointed |
//! | leader term | the image: same epoch, another ISR or `min.insync.replicas` | leader term |
//! | leader term | a promise | leader term, the high watermark may advance |
//! | leader term | a member lags, or another replica has caught up | leader term, another ISR is proposed to the controller |
//! | leader term | the controller's response | leader term; an accepted ISR takes effect when the image shows it |
//! | leader term | the image: another epoch, another leader, or no such partition | (no leader term), waiters are rejected |
//!
//! Invariants
//! - The high watermark never decreases within a leader term.
//! - It advances only to an offset that every member of the maximal ISR has promised.
//! - It does not advance while the committed ISR is smaller than `min.insync.replicas`.
//! - It does not pass a hole of this term while the leader is alone in the ISR, unless the
//!   partition has no other replica. A follower that returns can then take over without that hole.
//! - The leader is a member of its own ISR.
//! - During a handover, acks=1 waits for the in-sync followers. The controller can then elect one
//!   at any time without losing an acknowledged record, even if this node does not learn of it.
//! - It waits briefly for a replica that keeps up but is not yet in the ISR. Otherwise that
//!   replica could never rejoin under continuous writes.
//!
//! The maximal ISR is the committed ISR plus the members proposed to the controller and not yet
//! rejected, because other nodes may already see them as members (KIP-497). A proposal with an
//! unknown outcome still counts. It is resent until the controller responds or the image shows that
//! the partition has changed.
//!
//! Unlike Kafka, the leader takes the committed ISR only from the image, together with
//! `min.insync.replicas`. A response alone could pair a new ISR with an outdated, lower minimum.
//! The leader would then commit records that the eligible leader replicas lack (KIP-966).

use std::collections::BTreeMap;

use ottla_machine::{LeaderEpoch, NodeId, Offset, Switch, Time, plant};
use ottla_protocol::ErrorCode;

use crate::followers::{Follower, Followers};
use crate::node_map::NodeMap;

/// How long the high watermark waits for the next fetch of a joining replica. That comes
/// immediately if there is data, and otherwise after `replica.fetch.wait.max.ms` (500).
const JOINING_MS: i64 = 1_000;

/// A follower that has not fetched for this long is no successor.
const SUCCESSOR_SILENCE_MS: i64 = 2_000;
/// A follower that still fetches this long after the last attempt shows that a handover has failed.
const HANDOVER_MS: i64 = 30_000;

/// An attempt to give up the leadership.
#[derive(Clone, Copy, Debug)]
struct Handover {
    since: Time,
    until: Time,
    /// The end of the records that were acknowledged without the followers.
    acknowledged: Offset,
    is_requested: bool,
}

/// The parameters of a leader term, taken from the image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderTerm {
    /// This node.
    pub node: NodeId,
    /// The leader epoch.
    pub epoch: LeaderEpoch,
    /// The partition epoch.
    pub partition_epoch: i32,
    /// The committed in-sync replicas.
    pub isr: Vec<NodeId>,
    /// All assigned replicas. Their number caps `min.insync.replicas`.
    pub replicas: Vec<NodeId>,
    /// `min.insync.replicas`.
    pub min_insync_replicas: usize,
}

/// The outcome of an ISR proposal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IsrOutcome {
    /// Accepted, with the new partition epoch.
    Granted(i32),
    /// Rejected: the ISR is certainly unchanged.
    Refused,
    /// The response was lost, or refers to a change that this node has not seen.
    Unknown,
}

/// A leader.
#[derive(Clone, Debug)]
pub struct Leader {
    term: LeaderTerm,
    /// The maximal ISR, with each member's promised offset.
    promised: NodeMap<Offset>,
    /// Non-members that keep up, each with its promised offset and the end of the wait for it.
    joining: BTreeMap<NodeId, (Offset, Time)>,
    high_watermark: Offset,
    /// The log end offset when the term started.
    start: Offset,
    /// The first uncommitted offset of this term that is in a hole of the leader's log.
    hole: Option<Offset>,
    followers: Followers,
    /// The ISR sent to the controller, with the broker epochs in which its members qualified. A
    /// retry must repeat those: a broker that restarted since may have lost records (KIP-903).
    proposed: Option<Vec<Follower>>,
    /// Whether the proposal waits for the controller's response.
    in_flight: bool,
    /// Whether the controller has accepted the proposal, and the image does not show that yet.
    accepted: bool,
    handover: Option<Box<Handover>>,
    /// Selects the planted bug in simulations.
    pub(crate) switch: Switch,
}

impl Leader {
    /// Starts a leader term with log end offset `end`. `high_watermark` is the last known value,
    /// clamped to the bounds of the log.
    pub fn begin(now: Time, term: LeaderTerm, high_watermark: Offset, end: Offset) -> Leader {
        let mut leader = Leader {
            followers: Followers::begin(now, &term.isr),
            term,
            promised: NodeMap::default(),
            joining: BTreeMap::new(),
            high_watermark,
            start: end,
            hole: None,
            proposed: None,
            in_flight: false,
            accepted: false,
            handover: None,
            switch: Switch::default(),
        };
        leader.update_maximal_isr();
        leader
    }

    /// Applies a metadata change within the same leader epoch. Members keep their promises.
    pub fn update(&mut self, term: LeaderTerm) {
        assert!(
            term.epoch == self.term.epoch,
            "an update keeps the leader epoch"
        );
        if term.partition_epoch > self.term.partition_epoch {
            (self.proposed, self.accepted) = (None, false);
            // A removed member may be dead, and a proposal that includes it would be rejected and
            // keep others out. Or its replica was lost, and the replacement has promised nothing.
            self.followers.retain(|node| term.isr.contains(&node));
        }
        self.term = term;
        self.update_maximal_isr();
    }

    /// Recomputes the maximal ISR. Members keep their promises.
    fn update_maximal_isr(&mut self) {
        let proposed = self.proposed.as_deref().unwrap_or_default();
        let members = self
            .term
            .isr
            .iter()
            .chain(proposed.iter().map(|it| &it.node));
        let (promised, followers) = (&self.promised, &self.followers);
        let known = |node: &NodeId| {
            let promised = promised.get(*node).copied();
            let promised = promised.or_else(|| followers.promised(*node));
            (*node, promised.unwrap_or(Offset(-1)))
        };
        self.promised = members.map(known).collect();
        let promised = &self.promised;
        self.joining.retain(|node, _| !promised.contains(*node));
    }

    /// Records a follower fetch at `from`, which promises all lower offsets. The local log ends at
    /// `end`. Returns whether the high watermark advanced.
    pub fn on_fetch(&mut self, now: Time, by: Follower, from: Offset, end: Offset) -> bool {
        if by.node == self.term.node || !self.term.replicas.contains(&by.node) {
            return false;
        }
        let known = self.followers.with_epoch(by.node).epoch;
        if (0..known).contains(&by.epoch) {
            return false; // a delayed fetch of an earlier incarnation
        }
        if let Some(promised) = self.promised.get_mut(by.node).filter(|_| by.epoch != known) {
            // The earlier incarnation's promise is void: the restart may have lost those records.
            *promised = from;
        }
        self.handover.take_if(|it| it.until <= now);
        let keeps_up = self.followers.on_fetch(now, by, from, end);
        if !self.joining.is_empty() {
            self.joining.remove(&by.node);
            self.stop_waiting(now);
        }
        if keeps_up && !self.promised.contains(by.node) {
            let waited = (from, now.after_ms(JOINING_MS));
            self.joining.insert(by.node, waited);
        }
        self.on_promise(by.node, from)
    }

    /// Records that a follower was still at the end of the log when it fetched at `time`.
    pub fn on_repeated_fetch(&mut self, time: Time, by: Follower) {
        self.followers.on_repeated_fetch(time, by);
    }

    /// Starts or continues a handover, unless a follower is silent. Returns whether every in-sync
    /// follower has fetched since its start and has the records that were `acknowledged` by then.
    pub(crate) fn prepare_handover(&mut self, now: Time, acknowledged: Offset) -> bool {
        let recently = Time(
            now.0
                .saturating_sub(Time::ZERO.after_ms(SUCCESSOR_SILENCE_MS).0),
        );
        if self.term.isr.len() < 2 || !self.have_successors_fetched(recently) {
            self.handover.take_if(|it| !it.is_requested);
            return false;
        }
        let until = now.after_ms(HANDOVER_MS);
        let new = Handover {
            since: now,
            until,
            acknowledged,
            is_requested: false,
        };
        let handover = self.handover.get_or_insert_with(|| Box::new(new));
        handover.until = until;
        let Handover {
            since,
            acknowledged,
            ..
        } = **handover;
        self.have_successors_fetched(since) && Some(acknowledged) <= self.handover_limit()
    }

    /// Records that the controller may act on the prepared handover from now on.
    pub fn on_handover_requested(&mut self) {
        if let Some(handover) = &mut self.handover {
            handover.is_requested = true;
        }
    }

    /// Whether another replica may already lead at this node's request.
    pub fn is_handover_requested(&self) -> bool {
        self.handover.as_ref().is_some_and(|it| it.is_requested)
    }

    /// During a handover, the offset below which every possible successor has all records.
    pub fn handover_limit(&self) -> Option<Offset> {
        self.handover.as_ref()?;
        self.successors()
            .filter_map(|node| self.promised.get(node).copied())
            .min()
    }

    fn successors(&self) -> impl Iterator<Item = NodeId> {
        self.isr().filter(|node| *node != self.term.node)
    }

    fn have_successors_fetched(&self, since: Time) -> bool {
        self.successors()
            .all(|node| self.followers.has_fetched_since(node, since))
    }

    /// The time until which the high watermark waits for joining replicas.
    pub fn waits_until(&self) -> Option<Time> {
        self.joining.values().map(|(_, until)| *until).max()
    }

    /// Stops tracking the non-members whose brokers are fenced, shutting down or unregistered. The
    /// controller would reject any proposal that includes one, which would keep other replicas out
    /// too. An ISR member stays until the controller removes it.
    pub fn forget_non_members(&mut self, is_inactive: impl Fn(NodeId) -> bool) {
        if self.followers.nodes().all(|it| self.promised.contains(it)) && self.joining.is_empty() {
            return;
        }
        let stays = |node| self.promised.contains(node) || !is_inactive(node);
        self.followers.retain(stays);
        self.joining.retain(|node, _| stays(*node));
    }

    /// Stops waiting for joining replicas whose next fetch is overdue.
    pub fn stop_waiting(&mut self, now: Time) {
        self.joining.retain(|_, (_, until)| *until > now);
    }

    /// Records a follower's log start offset. A replica that reports none cannot join the ISR, so
    /// the high watermark does not wait for it.
    pub fn on_log_start(&mut self, by: NodeId, log_start: Offset) {
        if log_start < Offset(0) {
            self.joining.remove(&by);
        }
        self.followers.on_log_start(by, log_start);
    }

    /// The lowest log start offset of the in-sync followers, or -1 if the ISR is too small. Kafka
    /// also waits for out-of-sync replicas on live brokers, but one that has lost its disk would
    /// never advance.
    pub fn low_watermark(&self) -> Offset {
        if !self.has_enough_replicas() {
            return Offset(-1); // a replica outside the ISR could lead with the deleted records
        }
        let others = self.isr().filter(|node| *node != self.term.node);
        let starts = others.map(|node| self.followers.log_start(node));
        starts.min().unwrap_or(Offset(i64::MAX))
    }

    /// The offset at which a follower has last fetched in this term.
    pub fn fetch_offset(&self, node: NodeId) -> Option<Offset> {
        self.followers.promised(node)
    }

    /// The in-sync followers that can serve a fetch at `offset`, with their promised offsets.
    pub fn followers_with(&self, offset: Offset) -> impl Iterator<Item = (NodeId, Offset)> {
        let isr = self.term.isr.iter().copied();
        let others = isr.filter(|node| *node != self.term.node);
        let promised = others.filter_map(|node| Some((node, self.followers.promised(node)?)));
        promised
            .filter(move |(node, to)| self.followers.log_start(*node) <= offset && offset <= *to)
    }

    /// Computes the ISR to propose. Removes members that have not caught up since `since`, and adds
    /// replicas that have all committed records and none of the deleted ones below `start`. Returns
    /// `None` if the ISR is correct or the last proposal is in progress.
    pub fn propose(&mut self, since: Time, start: Offset) -> Option<Vec<Follower>> {
        if self.in_flight || self.accepted {
            return None;
        }
        if let Some(proposed) = &self.proposed {
            self.in_flight = true;
            return Some(proposed.clone());
        }
        let has_all = |node: NodeId| {
            let promised = self.followers.promised(node);
            self.followers.has_fetched_since(node, since)
                && self.followers.log_start(node) >= start
                && promised.is_some_and(|to| to >= self.high_watermark && to >= self.start)
        };
        let in_sync = |node: &NodeId| {
            *node == self.term.node
                || match self.term.isr.contains(node) {
                    true => !self.followers.lags_since(*node, since),
                    false => has_all(*node),
                }
        };
        let wanted: Vec<NodeId> = self.term.replicas.iter().copied().filter(in_sync).collect();
        let same = wanted.len() == self.term.isr.len()
            && wanted.iter().all(|node| self.term.isr.contains(node));
        if same {
            return None;
        }
        let members = wanted.iter().map(|node| self.followers.with_epoch(*node));
        let members: Vec<Follower> = members.collect();
        (self.proposed, self.in_flight) = (Some(members), true);
        self.update_maximal_isr();
        self.proposed.clone()
    }

    /// Notes a proposal that names another leader, and so adds no member to this term. Returns
    /// `false` if another proposal has to end first.
    pub fn propose_resignation(&mut self) -> bool {
        let is_free = !self.in_flight && !self.accepted && self.proposed.is_none();
        self.in_flight |= is_free;
        is_free
    }

    /// Applies the outcome of an ISR proposal.
    pub fn on_outcome(&mut self, outcome: IsrOutcome) {
        self.in_flight = false;
        match outcome {
            IsrOutcome::Granted(epoch) if epoch > self.term.partition_epoch => self.accepted = true,
            IsrOutcome::Granted(_) | IsrOutcome::Refused => self.proposed = None,
            IsrOutcome::Unknown => {
                // The controller may have accepted the proposal, so its members still count.
                plant!(self.switch, "lost-alter-partition-treated-as-rejected" => self.proposed = None);
            }
        }
        self.update_maximal_isr();
    }

    /// Whether a proposal is unresolved, so the ISR may have changed without this leader knowing.
    pub fn has_proposal(&self) -> bool {
        self.proposed.is_some()
    }

    /// Whether a proposal has no outcome yet. The image may have resolved it already.
    pub fn awaits_outcome(&self) -> bool {
        self.in_flight
    }

    /// The latest partition epoch known to this leader.
    pub fn partition_epoch(&self) -> i32 {
        self.term.partition_epoch
    }

    /// Records the leader's own holes. `next_hole` finds the first one from an offset on.
    pub(crate) fn find_hole(&mut self, next_hole: impl FnOnce(Offset) -> Option<Offset>) {
        // An earlier leader may have committed the records before this term.
        self.hole = next_hole(self.high_watermark.max(self.start));
    }

    /// The hole, if no other member can have its records, but another replica may return.
    fn uncopied_hole(&self) -> Option<&Offset> {
        let is_alone = || self.isr().count() == 1 && 1 < self.term.replicas.len();
        self.hole.as_ref().filter(|_| is_alone())
    }

    /// Records that a member has promised all offsets below `to`. Returns whether the high
    /// watermark advanced.
    pub fn on_promise(&mut self, node: NodeId, to: Offset) -> bool {
        if let Some(promised) = self.promised.get_mut(node) {
            *promised = to.max(*promised);
        }
        if !self.has_enough_replicas() {
            return false;
        }
        let slowest = self.promised.values().min();
        if slowest.is_some_and(|to| *to <= self.high_watermark) {
            return false;
        }
        let joining = self.joining.values().map(|(to, _)| to);
        let least = joining.chain(slowest).chain(self.uncopied_hole());
        let least = least.min().copied();
        match least.filter(|least| *least > self.high_watermark) {
            Some(least) => {
                self.high_watermark = least;
                true
            }
            None => false,
        }
    }

    /// The leader epoch.
    pub fn epoch(&self) -> LeaderEpoch {
        self.term.epoch
    }

    /// This node.
    pub fn node(&self) -> NodeId {
        self.term.node
    }

    /// The only gate for acks=all, readers and replicated state.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Handles a rollback from `from` on, which may include records fetched before this term.
    pub(crate) fn on_undone(&mut self, from: Offset) {
        self.start = self.start.min(from);
        // A follower may have promised those records. It truncates them, and new ones take their
        // offsets.
        let joining = self.joining.values_mut().map(|(to, _)| to);
        for promised in self.promised.values_mut().chain(joining) {
            *promised = from.min(*promised);
        }
        self.followers.on_undone(from);
    }

    /// Whether an earlier leader may have committed records above this high watermark.
    pub fn lags(&self) -> bool {
        self.high_watermark < self.start
    }

    /// The maximal ISR.
    pub fn isr(&self) -> impl Iterator<Item = NodeId> {
        self.promised.nodes()
    }

    /// Whether the committed ISR is large enough for acks=all. The number of replicas caps the
    /// minimum.
    pub fn has_enough_replicas(&self) -> bool {
        let replicas = self.term.replicas.len();
        let required = self.term.min_insync_replicas.min(replicas).max(1);
        plant!(self.switch, "committed-by-too-few" => let required = 0);
        // Proposed members do not count. Until the controller accepts them, it may elect an
        // eligible leader replica (KIP-966), which lacks the records acknowledged since it left the
        // ISR.
        self.term.isr.len() >= required
    }

    /// Checks a client's leader epoch against this term. [`LeaderEpoch::NONE`] always passes
    /// (KIP-320).
    pub fn validate_epoch(&self, epoch: LeaderEpoch) -> Result<(), ErrorCode> {
        if epoch == LeaderEpoch::NONE || epoch == self.term.epoch {
            Ok(())
        } else if epoch < self.term.epoch {
            Err(ErrorCode::FencedLeaderEpoch)
        } else {
            Err(ErrorCode::UnknownLeaderEpoch)
        }
    }

    /// The members of the maximal ISR, each with the offset that it has promised.
    pub fn promises(&self) -> impl Iterator<Item = (NodeId, Offset)> {
        self.promised.nodes().zip(self.promised.values().copied())
    }

    /// Panics if the leader's state does not follow from `term`, which the image specifies.
    pub fn check_term(&self, term: &LeaderTerm) {
        assert_eq!(self.term, *term, "the leader term differs from the image");
        let proposed = self.proposed.iter().flatten().map(|it| it.node);
        let members = term.isr.iter().copied().chain(proposed);
        for node in members.clone() {
            assert!(
                self.promised.contains(node),
                "the high watermark does not wait for member {node}: {term:?}"
            );
        }
        for (node, promised) in self.promises() {
            assert!(
                members.clone().any(|it| it == node) && !self.joining.contains_key(&node),
                "node {node} is tracked as a member, and as a non-member: {term:?}"
            );
            let fetched = self.followers.promised(node);
            assert!(
                fetched <= Some(promised),
                "member {node} has fetched at {fetched:?}, but is credited with {promised}"
            );
        }
        for node in self.followers.nodes().chain(self.isr()) {
            assert!(
                term.replicas.contains(&node),
                "the leader keeps the progress of node {node}, which is no replica: {term:?}"
            );
        }
    }

    /// Panics if the high watermark could advance, given this node's flushed and log end offsets.
    pub(crate) fn check_advanced(&self, flushed: Offset, end: Offset) {
        assert!(
            self.start <= end,
            "the term starts at offset {}, after the log end offset {end}",
            self.start
        );
        let own = self.promised.get(self.term.node);
        assert!(
            own.is_none_or(|own| flushed <= *own),
            "the leader is credited with {own:?}, but has flushed up to {flushed}"
        );
        let joining = self.joining.values().map(|(to, _)| to);
        let least = self.promised.values().chain(joining);
        let least = least.chain(self.uncopied_hole()).min();
        assert!(
            !self.has_enough_replicas() || least <= Some(&self.high_watermark),
            "the high watermark is {}, but all replicas have promised {least:?}",
            self.high_watermark
        );
    }

    /// Panics if an invariant is violated.
    pub fn check(&self) {
        assert!(
            self.promised.is_empty() || self.promised.contains(self.term.node),
            "leader {} is not in its own ISR",
            self.term.node
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn term(isr: &[i32], min: usize) -> LeaderTerm {
        LeaderTerm {
            node: NodeId(1),
            epoch: LeaderEpoch(5),
            partition_epoch: 0,
            isr: isr.iter().copied().map(NodeId).collect(),
            replicas: vec![NodeId(1), NodeId(2), NodeId(3)],
            min_insync_replicas: min,
        }
    }

    fn next_term(isr: &[i32], min: usize) -> LeaderTerm {
        LeaderTerm {
            partition_epoch: 1,
            ..term(isr, min)
        }
    }

    #[test]
    fn accepted_isr_is_not_used_with_an_outdated_min_isr() {
        let mut leader = Leader::begin(Time::ZERO, term(&[1, 2], 1), Offset(4), Offset(4));
        assert_eq!(
            leader.propose(Time(50), Offset(-1)),
            Some(vec![follower(1, -1)])
        );
        leader.on_outcome(IsrOutcome::Granted(1));
        assert_eq!(leader.propose(Time(50), Offset(-1)), None);
        // The controller already requires two replicas, so it has put node 2 in the ELR.
        assert!(!leader.on_promise(NodeId(1), Offset(10)));
        leader.update(next_term(&[1], 2));
        assert!(!leader.on_promise(NodeId(1), Offset(10)));
        assert!(!leader.has_proposal());
    }

    #[test]
    fn the_slowest_member_sets_the_high_watermark() {
        let mut leader = Leader::begin(Time::ZERO, term(&[1, 2, 3], 2), Offset(4), Offset(0));
        assert!(!leader.on_promise(NodeId(1), Offset(100)));
        assert!(!leader.on_promise(NodeId(2), Offset(100)));
        assert_eq!(leader.high_watermark(), Offset(4));
        assert!(leader.on_promise(NodeId(3), Offset(90)));
        assert_eq!(leader.high_watermark(), Offset(90));
        // An older promise does not replace a newer one, and a non-member's is ignored.
        assert!(!leader.on_promise(NodeId(3), Offset(10)));
        assert!(!leader.on_promise(NodeId(9), Offset(500)));
        assert_eq!(leader.high_watermark(), Offset(90));
        leader.check();
    }

    #[test]
    fn promise_of_an_undone_record_does_not_commit_its_replacement() {
        let mut leader = Leader::begin(Time::ZERO, term(&[1, 2], 2), Offset(4), Offset(5));
        leader.on_fetch(Time(1), follower(2, 7), Offset(5), Offset(5));
        leader.on_undone(Offset(4));
        assert!(!leader.on_promise(NodeId(1), Offset(5)));
        leader.update(next_term(&[1, 2], 2));
        leader.check_term(&next_term(&[1, 2], 2));
        assert!(leader.on_fetch(Time(2), follower(2, 7), Offset(5), Offset(5)));
    }

    #[test]
    fn high_watermark_does_not_advance_below_min_isr() {
        let mut leader = Leader::begin(Time::ZERO, term(&[1], 2), Offset(4), Offset(0));
        assert!(!leader.on_promise(NodeId(1), Offset(100)));
        assert!(!leader.has_enough_replicas());
        assert_eq!(leader.high_watermark(), Offset(4));
        leader.update(term(&[1, 2], 2));
        assert!(!leader.on_promise(NodeId(1), Offset(100)));
        assert!(leader.on_promise(NodeId(2), Offset(60)));
        assert_eq!(leader.high_watermark(), Offset(60));
        // A member that leaves and returns has to promise again.
        leader.update(term(&[1], 1));
        assert!(leader.on_promise(NodeId(1), Offset(100)));
        leader.update(term(&[1, 2], 1));
        assert!(!leader.on_promise(NodeId(1), Offset(120)));
        assert_eq!(leader.high_watermark(), Offset(100));
    }

    #[test]
    fn proposed_member_does_not_count_toward_min_isr() {
        let two = Follower {
            node: NodeId(2),
            epoch: 7,
        };
        let mut leader = Leader::begin(Time::ZERO, term(&[1], 2), Offset(4), Offset(4));
        leader.on_promise(NodeId(1), Offset(100));
        leader.on_fetch(Time(5), two, Offset(100), Offset(100));
        assert!(leader.propose(Time::ZERO, Offset(-1)).is_some());
        // The controller may know only this leader and an ELR member that lacks the new records.
        assert!(!leader.on_fetch(Time(6), two, Offset(100), Offset(100)));
        assert!(!leader.has_enough_replicas());
        assert_eq!(leader.high_watermark(), Offset(4));
        leader.update(next_term(&[1, 2], 2));
        assert!(leader.on_promise(NodeId(1), Offset(100)));
        assert_eq!(leader.high_watermark(), Offset(100));
        leader.check();
    }

    #[test]
    fn caught_up_follower_joins_and_lagging_follower_leaves() {
        let with_epoch = |node| Follower {
            node: NodeId(node),
            epoch: 7,
        };
        let (two, three) = (with_epoch(2), with_epoch(3));
        let nodes = |members: Option<Vec<Follower>>| {
            let members = members.into_iter().flatten();
            members.map(|it| (it.node.0, it.epoch)).collect::<Vec<_>>()
        };
        let mut leader = Leader::begin(Time::ZERO, term(&[1, 2], 1), Offset(10), Offset(20));
        leader.on_promise(NodeId(1), Offset(30));
        assert_eq!(leader.propose(Time::ZERO, Offset(-1)), None);
        // The follower has reached the high watermark, but not the start of the epoch.
        leader.on_fetch(Time(5), three, Offset(15), Offset(30));
        assert_eq!(leader.propose(Time::ZERO, Offset(-1)), None);
        leader.on_fetch(Time(6), three, Offset(20), Offset(30));
        let proposed = nodes(leader.propose(Time::ZERO, Offset(-1)));
        assert_eq!(proposed, [(1, -1), (2, -1), (3, 7)]);
        assert_eq!(
            leader.propose(Time::ZERO, Offset(-1)),
            None,
            "a proposal is in flight"
        );
        // Until the controller responds, the high watermark waits for the maximal ISR.
        leader.on_fetch(Time(7), two, Offset(30), Offset(30));
        assert_eq!(leader.high_watermark(), Offset(20));
        leader.on_outcome(IsrOutcome::Granted(1));
        leader.update(term(&[1, 2], 1));
        assert_eq!(leader.isr().count(), 3, "the image is older");
        leader.update(next_term(&[1, 2, 3], 1));
        leader.on_fetch(Time(9), three, Offset(30), Offset(30));
        assert_eq!(leader.high_watermark(), Offset(30));
        // Node 2 stops fetching.
        leader.on_fetch(Time(99), three, Offset(30), Offset(30));
        assert_eq!(
            nodes(leader.propose(Time(50), Offset(-1))),
            [(1, -1), (3, 7)]
        );
        leader.on_outcome(IsrOutcome::Refused);
        assert_eq!(leader.isr().count(), 3, "the proposal was rejected");
        leader.check();
    }

    #[test]
    fn proposal_with_unknown_outcome_holds_the_high_watermark() {
        let three = Follower {
            node: NodeId(3),
            epoch: 7,
        };
        let mut leader = Leader::begin(Time::ZERO, term(&[1], 1), Offset(0), Offset(0));
        leader.on_fetch(Time(5), three, Offset(10), Offset(10));
        let proposed = leader
            .propose(Time::ZERO, Offset(-1))
            .expect("the follower has caught up");
        leader.on_outcome(IsrOutcome::Unknown);
        leader.on_promise(NodeId(1), Offset(30));
        assert_eq!(leader.high_watermark(), Offset(10), "it could lead");
        assert_eq!(
            leader.propose(Time::ZERO, Offset(-1)),
            Some(proposed),
            "once more"
        );
        assert_eq!(leader.propose(Time::ZERO, Offset(-1)), None);
        // The image shows that it is not a member, for example because it was fenced.
        leader.update(next_term(&[1], 1));
        assert!(leader.on_promise(NodeId(1), Offset(30)));
        leader.check();
    }

    fn follower(node: i32, epoch: i64) -> Follower {
        let node = NodeId(node);
        Follower { node, epoch }
    }

    #[test]
    fn retried_proposal_keeps_the_broker_epochs_that_qualified() {
        let mut leader = Leader::begin(Time::ZERO, term(&[1], 1), Offset(10), Offset(10));
        leader.on_fetch(Time(5), follower(3, 7), Offset(10), Offset(10));
        let first = leader.propose(Time::ZERO, Offset(-1));
        assert_eq!(first, Some(vec![follower(1, -1), follower(3, 7)]));
        leader.on_outcome(IsrOutcome::Unknown);
        // The follower restarts with three of the ten committed records.
        leader.on_fetch(Time(9), follower(3, 8), Offset(3), Offset(10));
        assert_eq!(leader.propose(Time::ZERO, Offset(-1)), first);
    }

    #[test]
    fn fetches_of_an_earlier_broker_epoch_do_not_advance_the_high_watermark() {
        let mut leader = Leader::begin(Time::ZERO, term(&[1, 2], 2), Offset(4), Offset(4));
        leader.on_fetch(Time(1), follower(2, 7), Offset(10), Offset(10));
        leader.on_fetch(Time(2), follower(2, 8), Offset(6), Offset(10));
        leader.on_promise(NodeId(1), Offset(10));
        assert_eq!(leader.high_watermark(), Offset(6));
        assert!(!leader.on_fetch(Time(3), follower(2, 7), Offset(10), Offset(10)));
        assert!(leader.on_fetch(Time(4), follower(2, 8), Offset(10), Offset(10)));
    }

    #[test]
    fn follower_that_keeps_up_rejoins_isr() {
        let three = Follower {
            node: NodeId(3),
            epoch: 7,
        };
        let mut leader = Leader::begin(Time::ZERO, term(&[1], 1), Offset(0), Offset(0));
        // The log grows between any two fetches.
        for at in 1..4 {
            leader.on_promise(NodeId(1), Offset(10 * at));
            let end = Offset(10 * at);
            leader.on_fetch(Time(at as u64), three, Offset(10 * (at - 1)), end);
        }
        assert_eq!(leader.high_watermark(), Offset(20), "it waits");
        let until = leader.waits_until().expect("it waits");
        let joined = leader.propose(Time::ZERO, Offset(-1));
        assert_eq!(joined.map(|members| members.len()), Some(2));
        // A follower keeps up, and then stops fetching.
        let mut leader = Leader::begin(Time::ZERO, term(&[1], 1), Offset(0), Offset(0));
        leader.on_fetch(Time(3), three, Offset(0), Offset(0));
        leader.on_promise(NodeId(1), Offset(40));
        assert_eq!(leader.high_watermark(), Offset(0));
        leader.stop_waiting(until);
        assert!(leader.on_promise(NodeId(1), Offset(40)));
    }

    #[test]
    fn handover_requires_live_followers_with_all_acknowledged_records() {
        let (at, end) = (|s: i64| Time::ZERO.after_ms(s * 1000), Offset(9));
        let mut leader = Leader::begin(at(0), term(&[1, 2], 1), Offset(0), Offset(0));
        assert!(!leader.prepare_handover(at(10), end));
        assert_eq!(leader.handover_limit(), None, "the follower is silent");
        for (time, from) in [(11, Offset(5)), (12, end)] {
            leader.on_fetch(at(time), follower(2, 7), from, end);
            assert_eq!(leader.prepare_handover(at(time), end), from == end);
            assert_eq!(leader.handover_limit(), Some(from));
        }
        leader.on_handover_requested();
        assert!(!leader.prepare_handover(at(99), end));
        assert_eq!(leader.handover_limit(), Some(end), "the follower may lead");
        leader.on_fetch(at(100), follower(2, 7), end, end);
        assert_eq!(leader.handover_limit(), None, "it still follows");
    }

    #[test]
    fn min_isr_is_capped_at_the_replica_count() {
        let one = LeaderTerm {
            replicas: vec![NodeId(1)],
            ..term(&[1], 2)
        };
        assert!(Leader::begin(Time::ZERO, one, Offset(0), Offset(0)).has_enough_replicas());
    }

    #[test]
    fn epochs_are_validated_as_kip_320_says() {
        let leader = Leader::begin(Time::ZERO, term(&[1], 1), Offset(0), Offset(0));
        assert_eq!(leader.validate_epoch(LeaderEpoch::NONE), Ok(()));
        assert_eq!(leader.validate_epoch(LeaderEpoch(5)), Ok(()));
        assert_eq!(
            leader.validate_epoch(LeaderEpoch(4)),
            Err(ErrorCode::FencedLeaderEpoch)
        );
        assert_eq!(
            leader.validate_epoch(LeaderEpoch(6)),
            Err(ErrorCode::UnknownLeaderEpoch)
        );
    }
}
