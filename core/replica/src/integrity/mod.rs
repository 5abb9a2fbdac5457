//! Decides whether a replica may lead or join the ISR, and how far the repair of its holes has
//! come. The shard and the exhaustive model (`tests/repair-model`) report events to [`Integrity`]
//! and query it. They keep the log, the fetches and the timers.
//!
//! The state lasts as long as the process has the replica, and has six independent parts.
//!
//! | part | state | event | next |
//! |---|---|---|---|
//! | trust | Confirmed | the log opens with its end in doubt, or its remains are reopened | Unconfirmed |
//! | | Confirmed | a replica that was silent returns with records after the leader's last | Unconfirmed |
//! | | any | the metadata shows that the log is complete | Confirmed |
//! | | any | a follower in doubt catches up in the ISR | Confirmed |
//! | | Unconfirmed, Waiting | the step `Lead` | Confirmed |
//! | | Unconfirmed | the step `WaitForSilent` | Waiting |
//! | | Waiting | another step than these and `Fetch`; fetched records; another leader | Unconfirmed |
//! | holes | None, Accepted | holes are found | Searching |
//! | | Failed, GivingUp | holes are found | Failed (inconclusive) |
//! | | Searching, Failed | the last retry leaves holes | Failed |
//! | | Accepted, GivingUp | the last retry leaves holes | GivingUp |
//! | | Searching | an operator accepts the loss | Accepted |
//! | | Failed | an operator accepts the loss | GivingUp |
//! | | GivingUp | an attempt that gives records up has tried every hole | Failed |
//! | | any | the log has no holes | None |
//! | waiver | none | an operator accepts the loss while the trust is Waiting | granted |
//! | | granted | a new leader epoch | none |
//! | source | any | the step `Recopy` | that step's replica |
//! | | any | a new leader epoch | none |
//! | refusal | any | the follower keeps committed records that its leader lacks | Current |
//! | | Current | a new leader epoch | Earlier |
//! | | any | the follower accepts a response of its leader | none |
//! | files | Present | another program removes them | Removed |
//! | | Removed | the remains are reopened | Present |
//! | | any | the replica is replaced | Replacing; all other parts start again |
//! | | Replacing | the empty log is created | Present |
//!
//! Invariants
//! - Only a confirmed replica leads.
//! - A follower does not join the ISR with a hole that it may still fill, or that is not committed.
//! - A log is unrepairable only if its last attempt has asked every replica for every known hole.
//! - Records are given up only after the repair has failed, and only on an operator's request.
//! - That request applies to the holes that are known, to one attempt and to one leader epoch.

mod attempt;
mod holes;
#[cfg(test)]
mod tests;
mod trust;

use ottla_machine::{LeaderEpoch, NodeId, Offset};
use ottla_protocol::RepairStatus;

use crate::succession::{Partners, Peer, PeerState, Step, Waiver};
use attempt::{Attempt, Search};
pub use attempt::{AttemptReport, Remainder};
use holes::{Failure, Holes, Prospect};
use trust::Trust;
pub use trust::{FollowerProgress, Role, View};

/// The leader epoch to which a fact belongs. Without epoch numbers, the states are finite.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Age {
    Current,
    Earlier,
}

/// The state of the replica's directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Files {
    #[default]
    Present,
    /// Another program has removed some of them.
    Removed,
    /// They belong to a lost replica, and the next log starts empty.
    Replacing,
}

/// A replica's trust and holes. The default is the state of a replica that has not opened yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Integrity {
    trust: Trust,
    holes: Holes,
    /// Whether an operator has ended the wait for silent replicas in this leader epoch.
    is_waived: bool,
    /// The replica whose entire log the elected replica copies in this leader epoch.
    source: Option<NodeId>,
    /// Set while the replica keeps committed records that a leader lacks.
    refusal: Option<Age>,
    files: Files,
    attempt: Option<Attempt>,
    /// The last attempt that has tried all known holes. Its divergences outlast those holes.
    search: Option<Search>,
}

/// The transitions.
impl Integrity {
    /// The log has opened.
    pub fn on_opened(&mut self, view: View) {
        if view.has_unconfirmed_end {
            self.trust = self.trust.doubted();
        }
    }

    /// The partition's leader epoch has changed.
    pub fn on_new_epoch(&mut self) {
        self.is_waived = false;
        self.source = None;
        let ages = [
            self.refusal.as_mut(),
            self.holes.failure_mut().map(|it| &mut it.age),
            self.attempt.as_mut().map(|it| &mut it.age),
            self.search.as_mut().map(|it| &mut it.age),
        ];
        for age in ages.into_iter().flatten() {
            *age = Age::Earlier;
        }
    }

    /// The open replica takes the role that its metadata specifies.
    pub fn on_role(&mut self, view: View) {
        if view.shows_complete_log() {
            self.trust = Trust::Confirmed;
        } else if !view.role.is_elected() {
            self.trust = self.trust.without_wait();
        }
    }

    /// The elected replica performs this step of its succession.
    pub fn on_step(&mut self, step: Step) {
        assert!(!self.may_lead(), "a confirmed replica has no succession");
        if let Step::Recopy(node, _) = step {
            self.source = Some(node);
        }
        self.trust = match (self.trust, step) {
            (_, Step::Lead) => Trust::Confirmed,
            // A waiting replica keeps trying the others. Only a fetch that succeeds ends its wait.
            (trust, Step::Fetch(_)) | (trust @ Trust::Waiting, Step::WaitForSilent) => trust,
            (_, Step::WaitForSilent) => {
                self.outdate_attempt();
                Trust::Waiting
            }
            _ => Trust::Unconfirmed,
        };
    }

    /// A replica that was silent during the succession has returned with a log that continues the
    /// leader's. The leader has written nothing, so it repeats its succession.
    pub fn on_longer_log_returned(&mut self) {
        self.trust = self.trust.doubted();
    }

    /// The elected replica has appended records of another one.
    pub fn on_log_continued(&mut self) {
        self.trust = self.trust.without_wait();
    }

    /// The follower has appended a response of its leader. Returns whether that ends the doubt
    /// about its log's end.
    #[must_use]
    pub fn on_fetched(&mut self, view: View, progress: FollowerProgress) -> bool {
        let is_confirmed =
            view.has_unconfirmed_end && view.role == Role::InSync && progress.has_caught_up();
        if is_confirmed {
            self.trust = Trust::Confirmed;
        }
        is_confirmed
    }

    /// The follower keeps committed records that its leader lacks.
    pub fn on_truncation_refused(&mut self) {
        self.refusal = Some(Age::Current);
    }

    /// The follower appends or truncates as its leader's response requires.
    pub fn on_leader_accepted(&mut self) {
        self.refusal = None;
    }

    /// The log has new holes, or has opened with holes.
    pub fn on_holes_found(&mut self) {
        self.holes = Holes::open(self.holes.failure().map(Failure::inconclusive), false);
        self.search = None;
        self.outdate_attempt();
    }

    /// The log has no holes. Returns whether it had any.
    pub fn on_holes_gone(&mut self) -> bool {
        std::mem::take(&mut self.holes) != Holes::None
    }

    /// An attempt to fill the holes starts. While the log `awaits_store`, the object store may
    /// still supply the records, so the attempt gives none up.
    pub fn on_attempt_started(&mut self, awaits_store: bool) {
        self.attempt = Some(Attempt {
            age: Age::Current,
            gives_up: matches!(self.holes, Holes::GivingUp(_)) && !awaits_store,
            is_outdated: false,
        });
    }

    /// The attempt, if there is one, has ended without a result.
    pub fn on_attempt_abandoned(&mut self) {
        self.attempt = None;
    }

    /// The attempt has done what it could. Returns whether the repair has failed with it. If no
    /// holes remain, [`Integrity::on_holes_gone`] is to follow.
    pub fn on_attempt_ended(&mut self, view: View, report: AttemptReport) -> bool {
        let attempt = self.attempt.take().expect("an attempt is in progress");
        let has_tried_all = report.is_complete && !attempt.is_outdated;
        if has_tried_all {
            self.search = Some(Search {
                age: attempt.age,
                responded: report.responded,
            });
            if attempt.gives_up && self.holes.is_accepted() {
                self.holes = Holes::open(self.holes.failure(), false);
            }
        }
        let has_failed = match report.remainder {
            Remainder::Nothing => false,
            Remainder::Retry => self.has_nothing_to_try(view),
            Remainder::Exhausted => true,
        };
        if has_failed {
            let failure = Failure {
                prospect: match has_tried_all && !report.may_find_more {
                    true => Prospect::Unrepairable,
                    false => Prospect::Inconclusive,
                },
                age: attempt.age,
            };
            self.holes = Holes::open(Some(failure), self.holes.is_accepted());
        }
        has_failed
    }

    /// An operator gives up the records that no reachable replica has. Returns whether the replica
    /// has holes or a wait to which that applies.
    pub fn on_loss_accepted(&mut self) -> bool {
        if self.has_holes() {
            self.holes = Holes::open(self.holes.failure(), true);
        }
        self.is_waived |= self.awaits_replicas();
        self.has_holes() || self.awaits_replicas()
    }

    /// Another program has removed the open log's directory, or a file in it.
    pub fn on_files_removed(&mut self) {
        self.files = Files::Removed;
    }

    /// The rest of the removed files is opened, because no other replica can replace them.
    pub fn on_remains_reopened(&mut self) {
        self.files = Files::Present;
        self.trust = self.trust.doubted();
    }

    /// The replica is lost, and restarts empty. No fact about the old log applies to the new one.
    pub fn on_replaced(&mut self) {
        *self = Integrity {
            files: Files::Replacing,
            ..Integrity::default()
        };
    }

    /// A log starts to open.
    pub fn on_log_created(&mut self) {
        if self.is_replacement() {
            self.files = Files::Present;
        }
    }

    fn outdate_attempt(&mut self) {
        if let Some(attempt) = &mut self.attempt {
            attempt.is_outdated = true;
        }
    }
}

/// The decisions.
impl Integrity {
    /// Whether the log is known to lack no committed record. If not, an elected replica first
    /// performs the steps of its [`crate::succession`].
    pub fn may_lead(&self) -> bool {
        self.trust == Trust::Confirmed
    }

    /// Whether the replica [may lead](Integrity::may_lead) once it has taken this role.
    pub fn may_lead_as(&self, view: View) -> bool {
        view.role.is_elected() && (self.may_lead() || view.shows_complete_log())
    }

    /// Whether the replica is elected, and does not lead until silent replicas respond.
    pub fn awaits_replicas(&self) -> bool {
        self.trust == Trust::Waiting
    }

    /// The evidence that the elected replica may do without, if its topic has this waiver.
    pub fn waiver(&self, configured: Waiver) -> Waiver {
        match self.is_waived {
            true => configured.max(Waiver::SilentPeers),
            false => configured,
        }
    }

    /// The value of [`crate::succession::Candidate::has_searched`]. With a waiver, the candidate
    /// stops waiting for replicas that respond to probes, but not to its repair.
    pub fn has_searched(&self, peers: &[Peer], waiver: Waiver) -> bool {
        let with_log = |it: &&Peer| matches!(it.state, PeerState::Log(_));
        let has_asked_all = self.search.as_ref().is_some_and(|search| {
            let mut peers = peers.iter().filter(with_log);
            peers.all(|it| search.current_response(it.node).is_some())
        });
        let has_failed = (self.holes.failure()).is_some_and(|it| it.age == Age::Current);
        has_asked_all || waiver != Waiver::None && has_failed
    }

    /// The replica for whose log the elected replica has last set its own aside.
    pub fn source(&self) -> Option<NodeId> {
        self.source
    }

    /// The value of [`crate::succession::PeerLog::diverges_at`] for the replica on `node`.
    pub fn divergence(&self, node: NodeId) -> Option<Offset> {
        self.search.as_ref()?.current_response(node)?
    }

    /// Whether the follower's holes allow it to join the ISR.
    pub fn may_join_isr(&self, has_uncommitted_holes: bool) -> bool {
        !self.has_holes() || self.has_failed_repair() && !has_uncommitted_holes
    }

    /// The ISR with which a leader makes way for a follower that cannot pass its hole. An eligible
    /// follower has all committed records, so the records from that hole on are not committed.
    pub fn successors(
        &self,
        in_sync_followers: Vec<NodeId>,
        elr: &[NodeId],
        is_blocked: impl Fn(&NodeId) -> bool,
    ) -> Option<Vec<NodeId>> {
        if !self.has_failed_repair() {
            return None;
        }
        match in_sync_followers.is_empty() {
            true => Some(vec![elr.iter().copied().find(is_blocked)?]),
            false => (in_sync_followers.iter().any(is_blocked)).then_some(in_sync_followers),
        }
    }

    /// The partners to store in place of the `old` ones, in this leader epoch and with this log end
    /// offset. A replica among the `others` is absent if its broker is down.
    pub fn partners(
        &self,
        view: View,
        old: Option<Partners>,
        (epoch, end): (LeaderEpoch, Offset),
        others: impl Iterator<Item = NodeId> + Clone,
        is_absent: impl Fn(NodeId) -> bool,
    ) -> Option<Partners> {
        // A replica that may have lost records needs its old claim, and cannot make a new one.
        let knows_end =
            self.may_lead() && !view.has_unconfirmed_end && view.role != Role::OutOfSync;
        let is_excluded = |it: &NodeId| is_absent(*it) && (knows_end || !Partners::admit(old, *it));
        if !others.clone().any(|it| is_excluded(&it)) {
            return None;
        }
        let admitted = others.filter(|it| !is_excluded(it));
        let drops_none = |old: Partners| old.nodes().all(|it| admitted.clone().any(|n| n == it));
        match old {
            Some(old) if drops_none(old) => Partners::new(old.epoch(), old.start(), admitted),
            _ if knows_end => Partners::new(epoch, end, admitted),
            // A reassignment has removed a partner, which may have passed records on.
            _ => None,
        }
    }

    /// Whether the log had holes when it was last checked.
    pub fn has_holes(&self) -> bool {
        self.holes != Holes::None
    }

    /// Whether it has the result of an attempt that has tried all known holes.
    pub fn has_search(&self) -> bool {
        self.search.is_some()
    }

    /// Whether a log with holes needs another attempt.
    pub fn needs_attempt(&self, view: View) -> bool {
        !self.has_nothing_to_try(view) || self.holes.is_accepted()
    }

    /// Whether the last attempt to fill the holes has not reached the replica on `node`.
    pub fn has_missed(&self, node: NodeId) -> bool {
        let search = self.search.as_ref().filter(|_| self.has_holes());
        search.is_some_and(|it| it.response(node).is_none())
    }

    /// Whether the holes have outlasted their retries. A leader then makes way for a follower that
    /// cannot pass them.
    pub fn has_failed_repair(&self) -> bool {
        self.holes.failure().is_some()
    }

    /// Whether no other replica has any batch of the holes.
    pub fn is_unrepairable(&self) -> bool {
        (self.holes.failure()).is_some_and(|it| it.prospect == Prospect::Unrepairable)
    }

    /// Whether an operator has accepted the loss of the holes, and no attempt has finished that.
    pub fn accepts_loss(&self) -> bool {
        self.holes.is_accepted()
    }

    /// Whether the attempt in progress gives up the records that no replica supplies.
    pub fn is_giving_up(&self) -> bool {
        self.attempt.is_some_and(|it| it.gives_up)
    }

    /// Whether the follower keeps committed records that its current leader lacks.
    pub fn is_refusing_truncation(&self) -> bool {
        self.refusal == Some(Age::Current)
    }

    /// Whether an audited replica may replace this one. A replica that has refused to truncate has
    /// records that the other one lacks.
    pub fn may_be_replaced(&self) -> bool {
        self.refusal.is_none()
    }

    /// Whether the log is out of service only because another program has removed its files.
    pub fn was_removed(&self) -> bool {
        self.files == Files::Removed
    }

    /// Whether the replica replaces a lost one, and so starts empty.
    pub fn is_replacement(&self) -> bool {
        self.files == Files::Replacing
    }

    /// The state that an operator sees.
    pub fn status(&self, view: View) -> RepairStatus {
        let is_candidate = view.role.is_elected() && !self.may_lead();
        RepairStatus {
            has_failed: self.has_failed_repair(),
            awaits_replicas: is_candidate && self.awaits_replicas(),
            has_unconfirmed_end: view.has_unconfirmed_end,
            accepts_loss: self.accepts_loss()
                || is_candidate && self.is_waived && !self.has_holes(),
        }
    }

    /// Panics if the parts contradict each other, in an open replica that has taken its role.
    pub fn check(&self, view: View) {
        assert!(
            !self.awaits_replicas() || view.role.is_elected(),
            "only an elected replica waits for the others"
        );
        assert!(
            !self.is_replacement(),
            "a replacement ends when its log is created"
        );
        assert!(
            !self.is_unrepairable() || self.search.is_some(),
            "a log is unrepairable only after a complete search"
        );
        if let Some(attempt) = self.attempt.filter(|it| it.gives_up) {
            assert!(
                attempt.is_outdated || self.accepts_loss() || !self.has_holes(),
                "records are given up only on an operator's request"
            );
        }
    }

    /// Whether the only replica has searched its own bytes for all holes.
    fn has_nothing_to_try(&self, view: View) -> bool {
        !view.is_replicated && self.has_search()
    }
}
