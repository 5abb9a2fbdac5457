//! Truncates the log by closing it and reopening it with a new end offset. Recovery does the work,
//! as after a crash.
//!
//! After a snapshot arrives from the leader, the directory is read again as at startup, and the log
//! starts at the snapshot's end.
//!
//! The recovery point is the high watermark, and truncation never goes below it. So the log can be
//! opened after a crash at any moment. The promise is lowered first, so that such a start does not
//! take the truncation for a loss.

use ottla_log::LogPhase;
use ottla_machine::{Emit, Level, Now, Offset, sometimes};

use crate::quorum_state::was_only_voter;
use crate::snapshot_loader::SnapshotFiles;
use crate::startup::{DIR, QuorumStage, ReopenReason};
use crate::{Quorum, QuorumEvent, SnapshotId, limits};

impl Quorum {
    /// Truncates the uncommitted records from offset `to` on.
    pub(crate) fn truncate(
        &mut self,
        now: Now,
        to: Offset,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        if self.log().is_dropping() {
            // Segments are being deleted, and must not vanish while recovery reads them.
            return self.pause_fetching(now, 0);
        }
        sometimes!(fx, "the metadata log was truncated");
        self.discard_from(to);
        out.push(QuorumEvent::Truncated(to));
        self.close_for(ReopenReason::Truncate(to), now, fx);
        self.store_promise(fx);
    }

    /// Continues a truncation whose log has closed before the promise was lowered.
    pub(crate) fn resume_reopening(&mut self, now: Now, fx: &mut impl Emit) {
        if let QuorumStage::Reopening(why) = self.stage
            && self.log().phase() == LogPhase::Closed
        {
            self.on_closed_for(why, now, fx);
        }
    }

    /// Handles a write that failed on a full disk. A leader resigns in favor of a node with disk
    /// space, and a follower fetches again later.
    pub(crate) fn on_disk_full(
        &mut self,
        now: Now,
        from: Offset,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        sometimes!(fx, "the disk of a voter's metadata log was full");
        let text = format!(
            "cannot append to {DIR} at offset {from} because the disk is full: free disk space in \
             the log directory"
        );
        fx.note(Level::Warn, text);
        self.discard_from(from);
        if let Some(log) = &mut self.log {
            log.end_epoch();
        }
        self.resign(now, fx, out);
        self.pause_fetching(now, limits::ERROR_BACKOFF_MS);
    }

    fn close_for(&mut self, why: ReopenReason, now: Now, fx: &mut impl Emit) {
        self.stage = QuorumStage::Reopening(why);
        if let Some(log) = &mut self.log {
            log.stop(now, fx);
        }
    }

    /// Discards the pending batches and voter changes from offset `to` on.
    fn discard_from(&mut self, to: Offset) {
        while self.pending.back().is_some_and(|b| b.next_offset > to) {
            self.pending.pop_back();
        }
        while let Some((at, before)) = self.raft.voters_before.pop() {
            if at < to {
                self.raft.voters_before.push((at, before));
                break;
            }
            self.voters = before;
        }
    }

    /// Reopens or replaces the log once it is closed.
    pub(crate) fn on_closed_for(&mut self, why: ReopenReason, now: Now, fx: &mut impl Emit) {
        if let Some((seq, _)) = self.syncing.take() {
            self.detached.insert(seq);
        }
        self.dirty = None;
        self.raft.generation += 1;
        match why {
            ReopenReason::Truncate(to) => self.open_log_truncated(now, to, fx),
            ReopenReason::StartAtSnapshot => self.open_log_truncated(now, self.high_watermark, fx),
            ReopenReason::InstallSnapshot(id) => {
                self.snapshots = SnapshotFiles::default();
                self.high_watermark = Offset(0);
                self.log = None;
                self.replace_log(id, fx);
            }
        }
    }

    /// Discards all state because a snapshot from the leader is durable.
    pub(crate) fn restart_from_snapshot(
        &mut self,
        now: Now,
        id: SnapshotId,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        self.step_down(fx, out);
        sometimes!(fx, "a leader's snapshot was downloaded");
        self.pending.clear();
        self.scrub.reset();
        self.raft.anchor = None;
        self.raft.voters_before.clear();
        self.voters = Default::default();
        self.set_base_snapshot(SnapshotId::BOOTSTRAP);
        out.push(QuorumEvent::Reset);
        self.close_for(ReopenReason::InstallSnapshot(id), now, fx);
    }

    /// Checks the voters in the log against the configuration. A node that knows of no other node
    /// must be able to lead, and the only voter must not be configured as one of several.
    fn validate_membership(&self) -> Result<(), String> {
        let other = |id| id != self.identity.node;
        match self.voters.voters.as_slice() {
            [_] if self.votes_alone()
                && self.raft.settings.voters.len() > 1
                && !self.state.catching_up =>
            {
                Err(was_only_voter(self.identity.node))
            }
            _ if self.raft.settings.names_others() => Ok(()),
            [first, ..] if other(first.id) => Ok(()),
            [_, _, ..] => Ok(()),
            _ => self.validate_voters(),
        }
    }

    /// Handles the opened log of a multi-node quorum.
    pub(crate) fn on_log_opened_multi_node(
        &mut self,
        now: Now,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let log = self.log.as_mut().expect("the log has just been opened");
        if log.assigned() == Offset(0) && self.high_watermark > Offset(0) {
            // A snapshot has replaced the log.
            return self.close_for(ReopenReason::StartAtSnapshot, now, fx);
        }
        let end = log.assigned();
        let kept = self
            .pending
            .back()
            .map_or(self.high_watermark, |it| it.next_offset);
        if self.raft.has_joined && end < kept {
            // The next start compares the log with the promise, and votes accordingly.
            let why = format!(
                "{DIR} is corrupt at offset {end}, so its truncation to offset {kept} has removed \
                 further records. Check the disk, and start this node again to fetch them"
            );
            return self.offline(why, out);
        }
        log.set_high_watermark(self.high_watermark);
        if let Err(why) = self.validate_log().and_then(|_| self.validate_membership()) {
            return self.offline(why, out);
        }
        self.join(now, fx, out);
        if std::mem::take(&mut self.raft.stopping) {
            self.stop(now, fx, out);
        }
    }
}
