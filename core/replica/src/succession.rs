//! Decides what an elected replica does before it leads, if it has not caught up with any leader
//! since it opened its log. Its disk may have lost committed records, and its followers would
//! truncate their copies. The shard and the exhaustive model (`tests/repair-model`) both call
//! [`Candidate::next_step`].
//!
//! A *witness* is a replica in the ISR or ELR whose own end is not in doubt, and reaches every known
//! high watermark. It has every committed record, intact or in a hole, unless its disk was rolled
//! back without a trace.
//!
//! Invariants
//! - A replica whose end is in doubt leads only after a witness, or every replica, has responded.
//!   Only a [`Waiver`] ends that wait.
//! - It never waits for a replica that cannot have the missing offsets, as the [`Partners`] of the
//!   others show. Leaving the ISR and the ELR shows nothing of that kind.
//! - It also waits for every replica before it gives up an offset that one of them had durably,
//!   and has lost. Such a disk is faulty, and that of a witness may be too. A fault that
//!   prevents a comparison counts as such a loss.
//! - It first appends the records with which other logs continue its own. That is safe even if
//!   they were never committed.
//! - It truncates only at a hole, and only if no record after the hole is known to be committed.
//! - It skips no tombstone. If its source has removed one, it sets its log aside, with its end in
//!   doubt, and copies the source's entire log. The caller reports no [`Supply::Erased`] under
//!   [`Waiver::All`], with which an interrupted copy would lead.
//! - It reuses no offset that may be committed and is known to have been durable: a lost end that
//!   no replica has becomes a hole.
//! - Without a witness, it keeps a hole with guessed epochs while another log reaches into it.
//! - Torn writes alone never make it wait once every replica has responded, unless the log has
//!   just gained its second replica, and its inventory does not list its leader epoch yet.

use std::ops::Range;

pub use ottla_log::inventory::Partners;
use ottla_machine::{LeaderEpoch, NodeId, Offset};

/// An elected replica, and what it knows about the others.
#[derive(Clone, Copy, Debug)]
pub struct Candidate<'a> {
    /// Its node.
    pub node: NodeId,
    /// Its log end offset.
    pub end: Offset,
    /// The highest high watermark that it has seen, its own included.
    pub committed: Offset,
    /// See [`ottla_log::Log::unconfirmed_end`].
    pub unconfirmed_end: Option<Offset>,
    /// Its partners, if it has excluded a replica.
    pub partners: Option<Partners>,
    /// The leader epoch of the last record before its first hole or its end, or `NONE`.
    pub intact_epoch: LeaderEpoch,
    /// Its holes, in order.
    pub holes: &'a [Range<Offset>],
    /// See [`ottla_log::Log::guessed_holes`].
    pub guessed_holes: &'a [Range<Offset>],
    /// Whether it has tried to fill its holes from every replica that has shown a log.
    pub has_searched: bool,
    /// The replica of its last [`Step::Recopy`], until it has reached that log's erased offset.
    pub source: Option<NodeId>,
    /// The effective `min.insync.replicas`.
    pub min_isr: usize,
    /// The evidence that it may do without.
    pub waiver: Waiver,
    /// The other replicas.
    pub peers: &'a [Peer],
}

/// An explicit choice of availability over records that other replicas may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Waiver {
    /// No record may be lost.
    None,
    /// The records that only silent replicas have may be lost.
    SilentPeers,
    /// The topic allows unclean elections.
    All,
}

/// Another replica of the partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Its node.
    pub node: NodeId,
    /// Whether it is in the ISR or the ELR.
    pub is_eligible: bool,
    /// Its response.
    pub state: PeerState,
}

/// The response of another replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerState {
    /// It has not responded yet, but is likely to do so soon.
    Expected,
    /// It has not responded.
    Silent,
    /// It cannot contribute: its replica is lost, or its broker does not support comparisons.
    Absent,
    /// It has shown its log.
    Log(PeerLog),
}

/// The log of another replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerLog {
    /// The log start offset.
    pub start: Offset,
    /// The log end offset.
    pub end: Offset,
    /// The leader epoch of the last record, or `NONE`.
    pub epoch: LeaderEpoch,
    /// The high watermark, or 0 if an unclean election has voided it.
    pub high_watermark: Offset,
    /// Its own [`Candidate::unconfirmed_end`].
    pub unconfirmed_end: Option<Offset>,
    /// Its own [`Candidate::partners`].
    pub partners: Option<Partners>,
    /// The first offset in a hole of the candidate at which the search has found a record of
    /// another leader epoch in this log. A guessed epoch does not count.
    pub diverges_at: Option<Offset>,
    /// The result of the last fetch at the candidate's end.
    pub supply: Supply,
}

/// Whether another log can continue the candidate's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Supply {
    /// No fetch has failed.
    Possible,
    /// It continues the candidate's log, but has removed tombstones or markers after its end.
    Erased,
    /// It has a hole there.
    Hole,
    /// A fault of its disk hides records that may be intact: a read has failed, or only guessed
    /// leader epochs could tell if its log continues the candidate's.
    Hidden,
    /// The fetch has failed for another reason, or the records cannot be stored now.
    Blocked,
    /// It has other records before that offset.
    Diverged,
}

/// The next step of a candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Step {
    /// Wait for a response that is about to arrive.
    Wait,
    /// Wait for the silent replicas, which may have committed records that this one lacks.
    WaitForSilent,
    /// Wait until this replica can supply such records.
    WaitForBlocked(NodeId),
    /// Put the end in doubt, with the log end offset as [`Candidate::unconfirmed_end`]. The log
    /// lacks committed records, so it may also lack some that no high watermark shows yet.
    Doubt,
    /// Try to fill the holes.
    Search,
    /// Truncate the log to this offset, at which a hole starts.
    Truncate(Offset),
    /// Empty the log and start it at this offset, because the source has deleted all that it has.
    Restart(Offset),
    /// Set the log aside, and copy that of this replica, which starts at this offset.
    Recopy(NodeId, Offset),
    /// Fetch from this replica at the log end offset.
    Fetch(NodeId),
    /// Turn the lost end into a hole, which ends the doubt.
    Extend,
    /// Report the replica as lost, because this one has other committed records.
    GiveUp(NodeId),
    /// Lead, which ends the doubt.
    Lead,
}

impl Candidate<'_> {
    /// The next step. The caller performs it, updates its knowledge and calls this again.
    pub fn next_step(&self) -> Step {
        if self.end < self.committed && self.unconfirmed_end.is_none() {
            return Step::Doubt;
        }
        if self.has_peer(PeerState::Expected) {
            return Step::Wait;
        }
        let step = self.resolve_holes().or_else(|| self.complete());
        let step = step.unwrap_or_else(|| self.conclude());
        let lacks_evidence = self.unconfirmed_end.is_some() && self.witness_end().is_none();
        if lacks_evidence && self.waits_for(self.decided_from(step)) {
            return Step::WaitForSilent;
        }
        let first_given_up = match step {
            // A witness supplies its own records again.
            Step::Truncate(end) => self.witness_end().map_or(end, |it| it.max(end)),
            Step::Extend | Step::Lead => self.end,
            _ => return step,
        };
        let has_faulty_disk = self.is_lost(first_given_up) || self.is_incomparable();
        match has_faulty_disk && self.waits_for(first_given_up) {
            true => Step::WaitForSilent,
            false => step,
        }
    }

    /// Whether a fault of either disk keeps this log from being compared with another.
    fn is_incomparable(&self) -> bool {
        !self.guessed_holes.is_empty() || self.logs().any(|(_, log)| log.supply == Supply::Hidden)
    }

    /// The first offset at which a step would rule out the record of a silent replica.
    fn decided_from(&self, step: Step) -> Offset {
        let is_eligible = |node| {
            self.peers
                .iter()
                .any(|it| it.node == node && it.is_eligible)
        };
        match step {
            Step::Truncate(end) => end,
            // A hole's own records displace no committed one, nor do those of an eligible replica.
            Step::Search => Offset(i64::MAX),
            Step::Fetch(node) if is_eligible(node) => Offset(i64::MAX),
            _ => self.end,
        }
    }

    /// Whether a silent replica may have the record at `offset`, and no waiver applies.
    fn waits_for(&self, offset: Offset) -> bool {
        let may_have_it = self.silent_end().is_none_or(|it| offset < it);
        self.has_peer(PeerState::Silent) && self.waiver == Waiver::None && may_have_it
    }

    /// An offset from which no silent replica has a record that this one has had, if the partners
    /// show one. A record travels only between partners, so it stays within a group in which every
    /// member has responded, and has no partner outside.
    fn silent_end(&self) -> Option<Offset> {
        let mut unvisited = vec![self.partners?];
        let mut group = vec![self.node];
        let mut end = Offset(0);
        while let Some(partners) = unvisited.pop() {
            if self.intact_epoch < partners.epoch() {
                // The missing records may be from an epoch that these partners do not cover.
                return None;
            }
            end = end.max(partners.start());
            for node in partners.nodes() {
                if !group.contains(&node) {
                    let (_, log) = self.logs().find(|(peer, _)| peer.node == node)?;
                    unvisited.push(log.partners?);
                    group.push(node);
                }
            }
        }
        Some(end)
    }

    fn has_peer(&self, state: PeerState) -> bool {
        self.peers.iter().any(|it| it.state == state)
    }

    fn logs(&self) -> impl Iterator<Item = (&Peer, &PeerLog)> {
        self.peers.iter().filter_map(|peer| match &peer.state {
            PeerState::Log(log) => Some((peer, log)),
            _ => None,
        })
    }

    fn witnesses(&self) -> impl Iterator<Item = (&Peer, &PeerLog)> {
        let eligible = self.logs().filter(|(peer, _)| peer.is_eligible);
        eligible.filter(|(_, log)| is_complete(log) && self.committed <= log.end)
    }

    /// An offset that no committed record reaches, if a witness has responded.
    fn witness_end(&self) -> Option<Offset> {
        self.witnesses().map(|(_, log)| log.end).min()
    }

    /// No follower can pass a hole, so the log ends before one that is not committed.
    fn resolve_holes(&self) -> Option<Step> {
        let removable = self.holes.iter().find(|it| self.is_removable(it));
        let may_block = self.holes.iter().any(|it| self.committed < it.end);
        if (may_block || removable.is_some()) && !self.has_searched {
            return Some(Step::Search);
        }
        removable.map(|hole| Step::Truncate(hole.start))
    }

    fn is_removable(&self, hole: &Range<Offset>) -> bool {
        match (self.witness_end(), self.unconfirmed_end) {
            // The doubt outlasts the truncation, so the witness supplies the hole's own records.
            (Some(end), Some(_)) => end <= hole.end,
            (Some(end), None) => end <= hole.start,
            (None, _) => self.is_torn(hole.start) && !self.may_have_overlooked_copy(hole),
        }
    }

    /// Without a hole's leader epochs, the search rejects copies that may be the committed ones.
    fn may_have_overlooked_copy(&self, hole: &Range<Offset>) -> bool {
        self.guessed_holes.contains(hole) && self.logs().any(|(_, log)| hole.start < log.end)
    }

    /// Whether a missing record looks like a torn write, because no replica knows that it was
    /// durable. A power loss would otherwise leave a hole that only an operator can remove.
    fn is_torn(&self, offset: Offset) -> bool {
        // A longer log that may supply this offset, or has diverged before it, has not lost it.
        let is_unaffected = |log: &PeerLog| {
            let is_readable =
                !matches!(log.supply, Supply::Hole | Supply::Hidden | Supply::Blocked);
            offset == self.end && offset < log.end && is_readable
        };
        let logs = self.logs().filter(|(_, log)| !is_unaffected(log));
        let durable_ends = logs.map(|(_, log)| durable_end(log));
        durable_ends.fold(self.durable_end(), Offset::max) <= offset
    }

    /// Whether an offset that this log is about to lack was durable here, or on a replica that
    /// has lost it. A power loss cannot cause that.
    fn is_lost(&self, offset: Offset) -> bool {
        let has_lost = |log: &PeerLog| {
            let lacks_it = log.end <= offset || log.supply == Supply::Hole;
            lacks_it && offset < durable_end(log)
        };
        offset < self.durable_end() || self.logs().any(|(_, log)| has_lost(log))
    }

    /// The offset up to which this log, or a committed one, is known to have been durable.
    fn durable_end(&self) -> Offset {
        self.unconfirmed_end.unwrap_or(self.end).max(self.committed)
    }

    /// Fetches from the most trustworthy longer log. An outdated replica could otherwise continue a
    /// shortened log with records that were never committed.
    fn complete(&self) -> Option<Step> {
        let longer = self.logs().filter(|(_, log)| self.end < log.end);
        let usable = longer.filter(|(peer, log)| match log.supply {
            Supply::Possible | Supply::Erased => true,
            Supply::Hole | Supply::Hidden | Supply::Blocked => self.needs(peer, log),
            Supply::Diverged => false,
        });
        let (peer, log) = usable.max_by_key(|(peer, log)| {
            let is_possible = log.supply == Supply::Possible;
            let is_committed = self.end < log.high_watermark;
            let trust = (is_committed, peer.is_eligible, log.epoch);
            // After the records of another replica, the copy would have to start again.
            let continues_copy = is_possible && self.source == Some(peer.node);
            (continues_copy, trust, is_possible, log.end)
        })?;
        // A witness has the records of a blocked replica too, even if its high watermark lags.
        let witness = |supply| {
            let mut longer = self.witnesses().filter(|(_, log)| self.end < log.end);
            longer.find(|(_, log)| log.supply == supply)
        };
        // Two sources whose fetches fail in turn must not restart each other's copies. Holes cannot
        // cause that, because a log with a hole below this one's end is `Hidden`.
        let may_recopy = self.source.is_none() || log.supply != Supply::Blocked;
        let recopied = || witness(Supply::Erased).filter(|_| may_recopy);
        let (peer, log) = match log.supply {
            Supply::Possible => (peer, log),
            _ => (witness(Supply::Possible).or_else(recopied)).unwrap_or((peer, log)),
        };
        Some(match log.supply {
            Supply::Possible if self.end < log.start => Step::Restart(log.start),
            Supply::Possible => Step::Fetch(peer.node),
            // Without the doubt, an interrupted copy could lead.
            Supply::Erased if self.unconfirmed_end.is_none() => Step::Doubt,
            Supply::Erased => Step::Recopy(peer.node, log.start),
            _ => Step::WaitForBlocked(peer.node),
        })
    }

    /// Whether a longer log may have committed records that this one lacks.
    fn needs(&self, peer: &Peer, log: &PeerLog) -> bool {
        let is_covered = self.witness_end().map(|it| it <= self.end);
        let may_lack = match is_covered {
            _ if self.unconfirmed_end.is_none() => false,
            Some(is_covered) => !is_covered && peer.is_eligible,
            // Only a hole can be a torn write.
            None => log.supply != Supply::Hole || !self.is_torn(self.end),
        };
        self.waiver != Waiver::All && (self.end < self.committed || may_lack)
    }

    fn conclude(&self) -> Step {
        // A stored high watermark may exceed a log that has lost its end too.
        let has_more = |log: &PeerLog| self.end < log.high_watermark.min(log.end);
        if let Some((peer, _)) = self.logs().find(|(_, log)| has_more(log)) {
            return Step::GiveUp(peer.node);
        }
        let has_lost_end = self.unconfirmed_end.is_some_and(|it| self.end < it);
        match has_lost_end && !self.has_all_commits() && self.waiver != Waiver::All {
            true => Step::Extend,
            false => Step::Lead,
        }
    }

    /// Whether the other replicas show that the records after the end were never committed. With a
    /// minimum of two, one of them has every record that was.
    fn has_all_commits(&self) -> bool {
        let certain = self.logs().filter(|(_, log)| is_complete(log)).count();
        let are_certain = 2 <= self.min_isr && certain == self.peers.len();
        self.committed <= self.end && (self.witness_end().is_some() || are_certain)
    }
}

/// The offset up to which the log is known to have had the candidate's records durably.
fn durable_end(log: &PeerLog) -> Offset {
    let end = log.unconfirmed_end.unwrap_or(log.end);
    log.diverges_at.map_or(end, |it| it.min(end))
}

/// Whether nothing suggests that the log has lost its end.
fn is_complete(log: &PeerLog) -> bool {
    log.unconfirmed_end.is_none() && log.high_watermark <= log.end
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: NodeId = NodeId(0);
    const A: NodeId = NodeId(1);
    const B: NodeId = NodeId(2);

    fn log(end: i64) -> PeerLog {
        PeerLog {
            start: Offset(0),
            end: Offset(end),
            epoch: LeaderEpoch(1),
            high_watermark: Offset(0),
            unconfirmed_end: None,
            partners: None,
            diverges_at: None,
            supply: Supply::Possible,
        }
    }

    /// Two replicas outside the ISR and the ELR.
    fn outdated(a: PeerLog, b: PeerLog) -> [Peer; 2] {
        [(A, a), (B, b)].map(|(node, log)| Peer {
            node,
            is_eligible: false,
            state: PeerState::Log(log),
        })
    }

    /// A candidate that has truncated a bad tail at offset 5, beyond its inventory.
    fn in_doubt(peers: &[Peer]) -> Candidate<'_> {
        Candidate {
            node: OWN,
            end: Offset(5),
            committed: Offset(0),
            unconfirmed_end: Some(Offset(2)),
            partners: None,
            intact_epoch: LeaderEpoch(1),
            holes: &[],
            guessed_holes: &[],
            has_searched: true,
            source: None,
            min_isr: 1,
            waiver: Waiver::None,
            peers,
        }
    }

    #[test]
    fn log_that_ends_before_a_high_watermark_is_in_doubt() {
        let peers = outdated(log(9), log(0));
        let mut candidate = in_doubt(&peers);
        candidate.unconfirmed_end = None;
        assert_eq!(candidate.next_step(), Step::Fetch(A));
        candidate.committed = Offset(6);
        assert_eq!(candidate.next_step(), Step::Doubt);
    }

    #[test]
    fn replica_that_ends_before_a_high_watermark_is_no_witness() {
        let mut peers = outdated(log(3), log(0));
        peers[0].is_eligible = true;
        peers[1].state = PeerState::Silent;
        assert_eq!(in_doubt(&peers).next_step(), Step::Lead);
        let mut candidate = in_doubt(&peers);
        candidate.committed = Offset(4);
        assert_eq!(candidate.next_step(), Step::WaitForSilent);
        let mut short = log(3);
        short.high_watermark = Offset(4);
        peers[0].state = PeerState::Log(short);
        assert_eq!(in_doubt(&peers).next_step(), Step::WaitForSilent);
    }

    #[test]
    fn candidate_waits_only_for_a_replica_that_can_have_the_missing_offsets() {
        let step = |own, others, holes: &[Range<Offset>]| {
            let mut torn = log(5);
            torn.unconfirmed_end = Some(Offset(2));
            torn.partners = others;
            let mut peers = outdated(torn, log(0));
            peers[1].state = PeerState::Silent;
            let mut candidate = in_doubt(&peers);
            candidate.partners = own;
            candidate.holes = holes;
            candidate.next_step()
        };
        let only = |node, start| Partners::new(LeaderEpoch(1), Offset(start), [node]);
        assert_eq!(step(only(A, 5), only(OWN, 3), &[]), Step::Lead);
        let relays = Partners::new(LeaderEpoch(1), Offset(0), [OWN, B]);
        let later = Partners::new(LeaderEpoch(2), Offset(0), [OWN]);
        for others in [None, only(OWN, 6), relays, later] {
            assert_eq!(step(only(A, 5), others, &[]), Step::WaitForSilent);
        }
        // A reassignment has removed node 9, which may have passed records on.
        for own in [None, only(A, 6), only(B, 0), only(NodeId(9), 0)] {
            assert_eq!(step(own, only(OWN, 3), &[]), Step::WaitForSilent);
        }
        let holes = [Offset(3)..Offset(4)];
        let truncate = Step::Truncate(Offset(3));
        assert_eq!(step(only(A, 3), only(OWN, 3), &holes), truncate);
        assert_eq!(step(only(A, 4), only(OWN, 3), &holes), Step::WaitForSilent);
    }

    #[test]
    fn witness_does_not_end_the_wait_for_a_lost_durable_record() {
        let step = |witness_end, durable_end, holes: &[Range<Offset>]| {
            let mut peers = outdated(log(witness_end), log(0));
            peers[0].is_eligible = true;
            peers[1].state = PeerState::Silent;
            let mut candidate = in_doubt(&peers);
            candidate.unconfirmed_end = Some(Offset(durable_end));
            candidate.holes = holes;
            candidate.next_step()
        };
        assert_eq!(step(3, 5, &[]), Step::Lead);
        assert_eq!(step(3, 6, &[]), Step::WaitForSilent);
        assert_eq!(step(6, 6, &[]), Step::Fetch(A));
        let holes = [Offset(3)..Offset(4)];
        assert_eq!(step(3, 3, &holes), Step::Truncate(Offset(3)));
        assert_eq!(step(3, 4, &holes), Step::WaitForSilent);
        assert_eq!(step(4, 4, &holes), Step::Truncate(Offset(3)));
    }

    #[test]
    fn candidate_without_a_doubt_waits_for_a_record_that_another_replica_has_lost() {
        let step = |end, durable_end, supply| {
            let mut other = log(end);
            (other.unconfirmed_end, other.supply) = (Some(Offset(durable_end)), supply);
            let mut peers = outdated(other, log(0));
            peers[1].state = PeerState::Silent;
            let mut candidate = in_doubt(&peers);
            candidate.unconfirmed_end = None;
            candidate.next_step()
        };
        assert_eq!(step(2, 5, Supply::Possible), Step::Lead);
        assert_eq!(step(2, 6, Supply::Possible), Step::WaitForSilent);
        assert_eq!(step(9, 5, Supply::Hole), Step::Lead);
        assert_eq!(step(9, 6, Supply::Hole), Step::WaitForSilent);
        assert_eq!(step(9, 6, Supply::Diverged), Step::Lead);
        assert_eq!(step(9, 5, Supply::Hidden), Step::WaitForSilent);
    }

    #[test]
    fn candidate_does_not_give_up_for_a_high_watermark_without_records() {
        let mut short = log(5);
        short.high_watermark = Offset(7);
        let peers = outdated(short, log(0));
        let mut candidate = in_doubt(&peers);
        candidate.committed = Offset(7);
        assert_eq!(candidate.next_step(), Step::Lead);
    }

    #[test]
    fn committed_records_take_precedence_over_a_later_epoch() {
        let (mut committed, mut later) = (log(6), log(6));
        later.epoch = LeaderEpoch(2);
        let peers = outdated(committed, later);
        assert_eq!(in_doubt(&peers).next_step(), Step::Fetch(B));
        committed.high_watermark = Offset(6);
        let peers = outdated(committed, later);
        assert_eq!(in_doubt(&peers).next_step(), Step::Fetch(A));
    }

    #[test]
    fn candidate_fetches_from_a_witness_instead_of_waiting_for_a_hole() {
        let mut blocked = log(8);
        blocked.high_watermark = Offset(8);
        blocked.supply = Supply::Hole;
        blocked.epoch = LeaderEpoch(2);
        let mut peers = outdated(blocked, log(9));
        let step = |peers: &[Peer]| {
            let mut candidate = in_doubt(peers);
            candidate.committed = Offset(8);
            candidate.next_step()
        };
        assert_eq!(step(&peers), Step::WaitForBlocked(A));
        peers[1].is_eligible = true;
        assert_eq!(step(&peers), Step::Fetch(B));
        // The high watermark of an outdated replica vouches only for the first of its records.
        let mut diverged = log(9);
        diverged.high_watermark = Offset(6);
        let third = Peer {
            node: NodeId(3),
            is_eligible: false,
            state: PeerState::Log(diverged),
        };
        assert_eq!(step(&[peers[0], peers[1], third]), Step::Fetch(B));
    }

    #[test]
    fn candidate_copies_all_of_a_log_that_has_removed_a_tombstone() {
        let mut compacted = log(9);
        compacted.supply = Supply::Erased;
        let mut peers = outdated(compacted, log(0));
        assert_eq!(in_doubt(&peers).next_step(), Step::Recopy(A, Offset(0)));
        let mut candidate = in_doubt(&peers);
        candidate.unconfirmed_end = None;
        assert_eq!(candidate.next_step(), Step::Doubt);
        // An equally trusted log that still has the tombstone spares it that.
        peers[1].state = PeerState::Log(log(7));
        assert_eq!(in_doubt(&peers).next_step(), Step::Fetch(B));
    }

    #[test]
    fn candidate_copies_all_of_a_witness_instead_of_waiting_for_a_hole() {
        let step = |supply, source| {
            let mut blocked = log(9);
            blocked.supply = supply;
            let mut compacted = log(8);
            compacted.supply = Supply::Erased;
            let mut peers = outdated(blocked, compacted);
            peers.iter_mut().for_each(|it| it.is_eligible = true);
            let mut candidate = in_doubt(&peers);
            candidate.source = source;
            candidate.next_step()
        };
        assert_eq!(step(Supply::Blocked, None), Step::Recopy(B, Offset(0)));
        assert_eq!(step(Supply::Hole, Some(A)), Step::Recopy(B, Offset(0)));
        assert_eq!(step(Supply::Blocked, Some(A)), Step::WaitForBlocked(A));
    }

    #[test]
    fn copy_stays_with_its_source_while_that_can_supply_it() {
        let step = |supply| {
            let mut source = log(9);
            source.supply = supply;
            let mut peers = outdated(source, log(7));
            peers[1].is_eligible = true;
            let mut candidate = in_doubt(&peers);
            candidate.source = Some(A);
            candidate.next_step()
        };
        assert_eq!(step(Supply::Possible), Step::Fetch(A));
        assert_eq!(step(Supply::Hole), Step::Fetch(B));
    }

    #[test]
    fn candidate_waits_for_a_durable_hole_but_not_for_a_torn_write() {
        let step = |supply, durable_end| {
            let mut longer = log(9);
            (longer.supply, longer.unconfirmed_end) = (supply, Some(Offset(durable_end)));
            in_doubt(&outdated(longer, log(0))).next_step()
        };
        assert_eq!(step(Supply::Hole, 5), Step::Lead);
        assert_eq!(step(Supply::Hole, 6), Step::WaitForBlocked(A));
        assert_eq!(step(Supply::Blocked, 5), Step::WaitForBlocked(A));
        assert_eq!(step(Supply::Hidden, 5), Step::WaitForBlocked(A));
    }

    #[test]
    fn candidate_that_lacks_committed_records_waits_for_any_longer_log() {
        let mut longer = log(9);
        longer.supply = Supply::Hole;
        let mut peers = outdated(longer, log(0));
        peers[1].is_eligible = true;
        let mut candidate = in_doubt(&peers);
        assert_eq!(candidate.next_step(), Step::Lead);
        candidate.committed = Offset(9);
        assert_eq!(candidate.next_step(), Step::WaitForBlocked(A));
    }

    #[test]
    fn hole_is_a_torn_write_unless_another_replica_had_its_record() {
        let step = |other| {
            let peers = outdated(other, log(0));
            let holes = [Offset(3)..Offset(4)];
            let mut candidate = in_doubt(&peers);
            candidate.holes = &holes;
            candidate.next_step()
        };
        assert_eq!(step(log(3)), Step::Truncate(Offset(3)));
        assert_eq!(step(log(4)), Step::Lead);
        let mut diverged = log(4);
        diverged.diverges_at = Some(Offset(3));
        assert_eq!(step(diverged), Step::Truncate(Offset(3)));
        let mut shortened = log(3);
        shortened.unconfirmed_end = Some(Offset(4));
        assert_eq!(step(shortened), Step::Lead);
    }

    #[test]
    fn guessed_hole_is_no_torn_write_while_another_log_reaches_into_it() {
        let holes = [Offset(3)..Offset(4)];
        let step = |end, guessed_holes| {
            let mut other = log(end);
            other.unconfirmed_end = Some(Offset(2));
            let peers = outdated(other, log(0));
            let mut candidate = in_doubt(&peers);
            (candidate.holes, candidate.guessed_holes) = (&holes, guessed_holes);
            candidate.next_step()
        };
        assert_eq!(step(4, &holes), Step::Lead);
        assert_eq!(step(3, &holes), Step::Truncate(Offset(3)));
        assert_eq!(step(4, &[]), Step::Truncate(Offset(3)));
    }

    #[test]
    fn candidate_with_a_guess_waits_for_a_silent_replica_before_it_truncates() {
        let mut peers = outdated(log(3), log(0));
        peers[0].is_eligible = true;
        peers[1].state = PeerState::Silent;
        let holes = [Offset(3)..Offset(4)];
        let mut candidate = in_doubt(&peers);
        (candidate.holes, candidate.guessed_holes) = (&holes, &holes);
        assert_eq!(candidate.next_step(), Step::WaitForSilent);
    }
}
