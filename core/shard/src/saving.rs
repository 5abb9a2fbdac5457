//! Schedules checkpoints: every `log.flush.offset.checkpoint.interval.ms`, when a directory name
//! must be freed, and at shutdown. Changed offsets are collected one slice per settle. Then each
//! log directory rewrites the files that changed.

use ottla_log::Rewrite;
use ottla_machine::{DiskOutput, Effects, Emit, Fault, Level, Now, Spend, plant, sometimes};

use crate::checkpoints::Known;
use crate::log_dir::LogDir;
use crate::{Shard, Timer, limits};

/// A checkpoint for which a name waits is tried again so soon when it could not be written.
const RETRY_MS: i64 = 1_000;

impl Shard {
    /// Whether a checkpoint is being made and needs another settle at once.
    pub(crate) fn checkpoint_goes_on(&self) -> bool {
        self.schedule.checkpointing
            && (!self.schedule.offsets_changed.is_empty() || self.dirs.iter().any(LogDir::can_save))
    }

    /// A slice of a checkpoint that is due: replicas that moved are asked, then each directory that can begins to save.
    pub(crate) fn checkpoint_some(&mut self, now: Now, fx: &mut Effects<Shard>) {
        if !self.schedule.checkpointing {
            return;
        }
        for _ in 0..limits::SLICE.of(self.switch) {
            let Some(slot) = self.schedule.offsets_changed.pop_front() else {
                break;
            };
            fx.spend(Spend::Partitions, 1);
            self.note_offsets(slot, fx);
        }
        if !self.schedule.offsets_changed.is_empty() {
            return;
        }
        // What is in an image was committed, and so was durable.
        if let (Some(image), Some(dir)) = (&self.image, self.dirs.first_mut()) {
            dir.checkpoints.put_metadata(image.offset.plus(1));
        }
        for at in 0..self.dirs.len() {
            if self.dirs[at].can_save() {
                self.save(at, 0, fx);
            }
        }
        self.schedule.checkpointing = false;
        self.checkpoint_within(now, i64::MAX);
    }

    /// The next checkpoint is made when it is due, or earlier.
    fn checkpoint_within(&mut self, now: Now, most_ms: i64) {
        if let Some(start) = &self.start {
            let wait = start.checkpoint_interval_ms.min(most_ms);
            self.schedule
                .timers
                .set(Timer::Checkpoint, Some(now.mono.after_ms(wait)));
        }
    }

    /// Puts down what a replica says of itself (H2).
    pub(crate) fn note_offsets(&mut self, slot: u32, fx: &impl Emit) {
        let Some(partition) = self.partitions.get_mut(slot) else {
            return; // its topic was deleted meanwhile
        };
        partition.offsets_changed = false;
        let Some(replica) = partition.replica().filter(|_| !partition.leaving) else {
            return;
        };
        let log = replica.log();
        // What is being cut has put down where it will end.
        let is_cut = partition.reopening.is_some();
        if is_cut || matches!(partition.phase(), Some(ottla_log::LogPhase::Opening)) {
            return;
        }
        let known = Known {
            recovery_point: log.recovery_point(),
            high_watermark: replica.high_watermark(),
            log_start: log.start_offset(),
            cleaned: log.cleaned(),
        };
        plant!(fx, "checkpoint-before-sync" => let known = Known { recovery_point: log.written(), ..known });
        let (dir, key) = (partition.dir, partition.key());
        self.dirs[dir].checkpoints.put(&key, known);
    }

    fn save(&mut self, at: usize, from: usize, fx: &mut Effects<Shard>) -> bool {
        let number = self.counts.numbers + 1;
        self.counts.numbers += Rewrite::SEQS;
        let dir = &mut self.dirs[at];
        if from == 0 {
            dir.saved_by_stop = self.stage == crate::Stage::Stopping;
        }
        let place = (at, dir.dir);
        dir.checkpoints
            .save(from, place, number, &mut self.names, fx)
    }

    /// One file is replaced: the next, or all are durable.
    fn on_saved(&mut self, now: Now, at: usize, file: usize, fx: &mut Effects<Shard>) {
        if self.save(at, file + 1, fx) {
            return;
        }
        let checkpoints = &mut self.dirs[at].checkpoints;
        checkpoints.saved();
        // What went stale meanwhile needs another save, and somebody may wait for it.
        sometimes!(fx, "a name had to wait for another save of the checkpoints", if checkpoints.has_stale());
        self.schedule.checkpointing |= checkpoints.has_stale();
        self.retry_names();
        self.answer_deletions(now, at, fx);
        self.cuts_saved();
        self.relocation_saved(now, at, fx);
    }

    /// An operation of a checkpoint ended.
    pub(crate) fn on_checkpoint_done(
        &mut self,
        now: Now,
        at: usize,
        seq: u64,
        result: Result<DiskOutput, Fault>,
        fx: &mut Effects<Shard>,
    ) {
        let Some(dir) = self.dirs.get_mut(at).filter(|dir| !dir.offline) else {
            return;
        };
        match dir.checkpoints.on_done(seq, result, fx) {
            None => {}
            Some(Ok(file)) => self.on_saved(now, at, file, fx),
            Some(Err(Fault::Broken)) => {
                self.offline(at, "a checkpoint cannot be written".to_owned(), fx);
            }
            Some(Err(fault)) => {
                sometimes!(fx, "the checkpoints could not be written");
                dir.unsaved = dir.saved_by_stop;
                let text = format!(
                    "the offset checkpoints of a log directory could not be written ({fault:?}): they are tried again; after a crash more has to be recovered"
                );
                fx.note(Level::Warn, text);
                let awaited = !self.deleting.is_empty()
                    || !self.schedule.cuts.is_empty()
                    || self.relocations.saves(at);
                if dir.checkpoints.has_stale() || awaited {
                    self.checkpoint_within(now, RETRY_MS);
                }
            }
        }
    }
}
