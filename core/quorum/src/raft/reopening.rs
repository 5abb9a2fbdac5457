//! Truncates the log by closing it and reopening it with a new end offset. Recovery does the work,
//! as after a crash.
//!
//! After a snapshot arrives from the leader, the directory is read again as at startup, and the log
//! starts at the snapshot's end.
//!
//! The recovery point is the high watermark, and truncation never goes below it. So the log can be
//! opened after a crash at any moment.

use ottla_machine::{Emit, Level, Now, Offset, plant, sometimes};

use crate::finding::Snapshots;
use crate::open::{DIR, Reopening, Stage};
use crate::quorum_state::was_only_voter;
use crate::{Quorum, QuorumEvent, SnapshotId, limits};

impl Quorum {
    /// Truncates the uncommitted records from offset `to` on.
    pub(crate) fn cut(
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
        self.forget_from(to);
        out.push(QuorumEvent::Truncated(to));
        self.close_for(Reopening::Cut(to), now, fx);
    }

    /// Handles a write that failed on a full disk. A leader resigns in favor of a node with disk
    /// space, and a follower fetches again later.
    pub(crate) fn on_no_room(
        &mut self,
        now: Now,
        from: Offset,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        sometimes!(fx, "the disk of a voter's metadata log was full");
        let text = format!(
            "cannot append to {DIR} at offset {from} because the disk is full: free disk space in the log directory"
        );
        fx.note(Level::Warn, text);
        self.forget_from(from);
        if let Some(log) = &mut self.log {
            log.end_epoch();
        }
        self.resign(now, fx, out);
        self.pause_fetching(now, limits::ERROR_BACKOFF_MS);
    }

    fn close_for(&mut self, why: Reopening, now: Now, fx: &mut impl Emit) {
        self.stage = Stage::Reopening(why);
        if let Some(log) = &mut self.log {
            log.stop(now, fx);
        }
    }

    /// Discards the pending batches and voter changes from offset `to` on.
    fn forget_from(&mut self, to: Offset) {
        while self.pending.back().is_some_and(|b| b.next_offset > to) {
            self.pending.pop_back();
        }
        while let Some((at, before)) = self.others.voters_before.pop() {
            if at < to {
                self.others.voters_before.push((at, before));
                break;
            }
            plant!(self.others.switch, "voters-kept-after-truncation" => continue);
            self.voters = before;
        }
    }

    /// Reopens or replaces the log once it is closed.
    pub(crate) fn on_closed_for(&mut self, why: Reopening, now: Now, fx: &mut impl Emit) {
        if let Some((seq, _)) = self.syncing.take() {
            self.aside.insert(seq);
        }
        self.dirty = None;
        self.others.generation += 1;
        match why {
            Reopening::Cut(to) => self.open_log_cut(now, to, fx),
            Reopening::Begin => self.open_log_cut(now, self.high_watermark, fx),
            Reopening::Replace(id) => {
                self.snapshots = Snapshots::default();
                self.high_watermark = Offset(0);
                self.log = None;
                self.replace_log(id, fx);
            }
        }
    }

    /// Discards all state because a snapshot from the leader is durable.
    pub(crate) fn begin_anew(
        &mut self,
        now: Now,
        id: SnapshotId,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        self.step_down(fx, out);
        self.pending.clear();
        self.others.anchor = None;
        self.others.voters_before.clear();
        self.voters = Default::default();
        self.begins_at(SnapshotId::BOOTSTRAP);
        out.push(QuorumEvent::Reset);
        self.close_for(Reopening::Replace(id), now, fx);
    }

    /// Checks the voters in the log against the configuration. A node that knows of no other node
    /// must be able to lead, and the only voter must not be configured as one of several.
    fn judge_place(&self) -> Result<(), String> {
        let other = |id| id != self.identity.node;
        match self.voters.voters.as_slice() {
            [_] if self.votes_alone()
                && self.others.settings.voters.len() > 1
                && !self.state.catching_up =>
            {
                Err(was_only_voter(self.identity.node))
            }
            _ if self.others.settings.names_others() => Ok(()),
            [first, ..] if other(first.id) => Ok(()),
            [_, _, ..] => Ok(()),
            _ => self.judge_voters(),
        }
    }

    /// Handles the opened log of a multi-node quorum.
    pub(crate) fn on_opened_among(
        &mut self,
        now: Now,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let log = self.log.as_mut().expect("the log has just been opened");
        if log.assigned() == Offset(0) && self.high_watermark > Offset(0) {
            // A snapshot has replaced the log.
            return self.close_for(Reopening::Begin, now, fx);
        }
        log.set_high_watermark(self.high_watermark);
        if let Err(why) = self.judge_log().and_then(|_| self.judge_place()) {
            return self.offline(why, out);
        }
        self.join(now, fx, out);
        if std::mem::take(&mut self.others.stopping) {
            self.stop(now, fx, out);
        }
    }
}
