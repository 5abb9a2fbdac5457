//! Truncates a follower's log where it diverges from the leader's, or restarts it at the leader's
//! higher log start offset. The log is closed, the checkpoints are updated, and the log is reopened
//! through normal recovery.
//!
//! | | event | next |
//! |---|---|---|
//! | following | the leader's log diverges from this one | closing |
//! | closing | closed | saving (the recovery point is lowered: otherwise the log would look corrupt after a crash) |
//! | saving | saved, and no pending response uses its files | queued for opening, with its new end |
//! | queued | its turn | opening: from here on its files are in an intermediate state |
//! | opening | open | following again |
//!
//! A pending response may hold data from when this node was leader while it waits for other
//! partitions. It never waits for a partition that is being truncated.
//!
//! Shutdown waits for a log that is opening and leaves the others unchanged. The next run detects
//! again that they need truncation.

use ottla_log::LogPhase;
use ottla_machine::{Effects, Emit, Level, Now, Offset, Time, sometimes};

use crate::Shard;
use crate::checkpoints::Known;
use crate::partition::sync::Unflushed;
use crate::partition::{Partition, Stage};

/// How a log is opened again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reopening {
    /// It ends here at the latest.
    pub end: Offset,
    /// It begins here, with nothing in it.
    pub anew: Option<Offset>,
    /// The save of the checkpoints that has to be durable first.
    pub save: Option<u64>,
    /// When its files were let go.
    pub closed_at: Time,
    /// Its files are being changed, or were when that could not go on.
    pub begun: bool,
}

impl Shard {
    /// From here on the leader's log is another one.
    pub(crate) fn cut_log(&mut self, now: Now, slot: u32, end: Offset, fx: &mut Effects<Shard>) {
        sometimes!(fx, "a follower's log parted from its leader's");
        let replica = self.partitions[slot].replica();
        // After an unclean election the leader may have less than this copy has deleted.
        match replica.is_some_and(|it| end < it.log().start_offset()) {
            true => self.begin_at(now, slot, end, fx),
            false => self.reopen(now, slot, (end, None), fx),
        }
    }

    /// The leader has nothing of what is in this log.
    pub(crate) fn begin_at(&mut self, now: Now, slot: u32, start: Offset, fx: &mut Effects<Shard>) {
        self.reopen(now, slot, (Offset(0), Some(start)), fx);
    }

    fn reopen(
        &mut self,
        now: Now,
        slot: u32,
        (end, anew): (Offset, Option<Offset>),
        fx: &mut Effects<Shard>,
    ) {
        self.follow_nobody(slot);
        self.fail_questions(slot, fx);
        let partition = &mut self.partitions[slot];
        let text = match anew {
            Some(start) => format!(
                "{}: it begins anew at offset {start}: its leader has nothing of what was here",
                partition.dir_name
            ),
            None => format!(
                "{}: it is cut at offset {end}, where its leader's goes on otherwise",
                partition.dir_name
            ),
        };
        partition.reopening = Some(Reopening {
            end,
            anew,
            save: None,
            closed_at: Time::NEVER,
            begun: false,
        });
        if let Some(replica) = partition.replica_mut() {
            replica.log_mut().stop(now, fx);
        }
        fx.note(Level::Info, text);
        self.mark_dirty(slot);
    }

    /// The log is closed: what the checkpoints say of it is put right first.
    pub(crate) fn save_cut(&mut self, now: Now, slot: u32) {
        let partition = &mut self.partitions[slot];
        let (dir, key) = (partition.dir, partition.key());
        let reopening = partition
            .reopening
            .as_mut()
            .expect("it was closed for that");
        let checkpoints = &mut self.dirs[dir].checkpoints;
        let known = checkpoints.known(&key);
        // Each is a file of its own, and a crash may keep any of them: none but the start may name an offset that the old log has not reached.
        let lowered = Known {
            recovery_point: known.recovery_point.min(reopening.end),
            high_watermark: known.high_watermark.min(reopening.end),
            cleaned: known.cleaned.min(reopening.end),
            log_start: reopening.anew.unwrap_or(known.log_start),
        };
        checkpoints.put(&key, lowered);
        reopening.save = checkpoints.next_save();
        reopening.closed_at = now.mono;
        self.schedule.checkpointing |= reopening.save.is_some();
        self.schedule.cuts.push(slot);
        self.open_truncated();
    }

    /// Checkpoints of a log directory are durable.
    pub(crate) fn cuts_saved(&mut self) {
        self.open_truncated();
        let mut waiting = self.schedule.cuts.iter();
        // That save had begun before theirs was wanted.
        self.schedule.checkpointing |= waiting.any(|slot| !self.is_cut_saved(*slot));
    }

    fn is_cut_saved(&self, slot: u32) -> bool {
        let partition = &self.partitions[slot];
        let save = partition.reopening.and_then(|it| it.save);
        save.is_none_or(|save| self.dirs[partition.dir].checkpoints.has_saved(save))
    }

    /// Opens the logs again that wait for nothing more.
    pub(crate) fn open_truncated(&mut self) {
        for slot in std::mem::take(&mut self.schedule.cuts) {
            let partition = self.partitions.get(slot);
            let waits =
                |it: &&Partition| it.reopening.is_some() && it.phase() == Some(LogPhase::Closed);
            let Some(reopening) = partition.filter(waits).and_then(|it| it.reopening) else {
                continue; // its topic was deleted
            };
            let is_read = self.files_to_close.holds(reopening.closed_at);
            match self.is_cut_saved(slot) && !is_read {
                true => self.open_in_place(slot),
                false => self.schedule.cuts.push(slot),
            }
        }
    }

    /// A closed log is opened in its turn, before others.
    pub(crate) fn open_in_place(&mut self, slot: u32) {
        self.partitions.renew(slot);
        let partition = &mut self.partitions[slot];
        partition.stage = Stage::Queued;
        partition.names = self.log_names.range();
        // Offsets that were flushed are given again.
        partition.unflushed = Unflushed::default();
        let (name, dir) = (partition.dir_name.clone(), partition.dir);
        self.opener.cut(name, dir, slot);
    }
}
