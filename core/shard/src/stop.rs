//! Shutdown. Logs are closed with bounded concurrency, which flushes them and releases their
//! waiters. Then the checkpoints are saved, and `Stopped` reports whether the shutdown was clean.
//!
//! - P1: `clean` is reported only if every log touched in this run closed without a fault, every
//!   log left by an earlier unclean shutdown was recovered, and the checkpoints are durable. In
//!   doubt the shutdown is unclean: that costs a scan, whereas a false marker loses data.

use std::collections::{BTreeSet, VecDeque};

use ottla_log::LogPhase;
use ottla_machine::{Effects, Emit, Now, Spend, Time, sometimes};

use crate::log_dir::LogDir;
use crate::partition::{Partition, Stage};
use crate::{Shard, ShardReply, limits};

/// How far stopping is.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stopping {
    queue: VecDeque<u32>,
    closing: BTreeSet<u32>,
    unclean: bool,
}

impl Stopping {
    /// Whether the stop has come to this log, and waits for it.
    pub(crate) fn waits_for(&self, slot: u32) -> bool {
        self.closing.contains(&slot)
    }
}

impl Shard {
    /// No more is taken in; what is there is brought to rest.
    pub(crate) fn stop(&mut self) {
        if matches!(self.stage, crate::Stage::Stopping | crate::Stage::Stopped) {
            return;
        }
        self.stopping.unclean = !self.caught_up && !self.started_clean();
        self.stage = crate::Stage::Stopping;
        self.stopping.queue = self.partitions.iter().map(|(slot, _)| slot).collect();
        self.schedule.retaining = None;
    }

    /// Whether stopping needs another settle at once.
    pub(crate) fn stop_goes_on(&self) -> bool {
        let room = || self.stopping.closing.len() < limits::STOPPING.of(self.switch);
        self.stage == crate::Stage::Stopping
            && ((!self.stopping.queue.is_empty() && room()) || self.can_end())
    }

    fn can_end(&self) -> bool {
        let closed = self.stopping.queue.is_empty() && self.stopping.closing.is_empty();
        let wants_saving =
            !self.schedule.offsets_changed.is_empty() || self.dirs.iter().any(LogDir::can_save);
        closed && (wants_saving || self.dirs.iter().all(LogDir::is_saved))
    }

    /// Whether the last life stopped cleanly: logs that were not looked at since are as good as they were.
    fn started_clean(&self) -> bool {
        self.start.as_ref().is_none_or(|start| start.clean)
    }

    /// A slice of stopping.
    pub(crate) fn stop_some(&mut self, now: Now, fx: &mut Effects<Shard>) {
        if self.stage != crate::Stage::Stopping {
            return;
        }
        for _ in 0..limits::SLICE.of(self.switch) {
            if self.stopping.closing.len() >= limits::STOPPING.of(self.switch) {
                break;
            }
            let Some(slot) = self.stopping.queue.pop_front() else {
                break;
            };
            fx.spend(Spend::Partitions, 1);
            self.stop_log(now, slot, fx);
        }
        if !self.can_end() {
            return;
        }
        if self.dirs.iter().any(LogDir::can_save) || !self.schedule.offsets_changed.is_empty() {
            self.schedule.checkpointing = true;
            return;
        }
        let offline = self.dirs.iter().any(|dir| dir.offline);
        let unsaved = self.dirs.iter().any(|dir| dir.unsaved);
        self.close_files(Time::NEVER, fx);
        self.stage = crate::Stage::Stopped;
        self.schedule.timers.clear();
        while let Some(slot) = self.schedule.dirty.pop_front() {
            if let Some(partition) = self.partitions.get_mut(slot) {
                partition.dirty = false;
            }
        }
        fx.reply(ShardReply::Stopped {
            clean: !(self.stopping.unclean || offline || unsaved),
        });
    }

    /// Brings a log to rest, as far as it is open.
    pub(crate) fn stop_log(&mut self, now: Now, slot: u32, fx: &mut Effects<Shard>) {
        self.fail_questions(slot, fx);
        let clean = self.started_clean();
        let Some(partition) = self.partitions.get_mut(slot) else {
            return; // its topic was deleted before its turn came
        };
        let there = self.opener.home(&partition.dir_name).is_some();
        // A deleted topic's directory: the next start goes on with it, whatever is in it.
        let stays = !partition.leaving;
        // What is to be cut was read in this life, and is as good as before until that has begun.
        let cut = partition.reopening.filter(|_| stays);
        let unread = stays && cut.map_or(!clean, |it| it.begun);
        match &mut partition.stage {
            // Recovery has not come to it.
            Stage::Named | Stage::Queued | Stage::Looking(_) | Stage::Damaged => {
                sometimes!(fx, "the shard stopped before it had opened a log");
                self.stopping.unclean |= there && unread;
            }
            // A marker would have Apache Kafka believe its end and append behind the damage.
            Stage::Refused(_) => self.stopping.unclean |= !partition.leaving,
            Stage::Held(replica) => match replica.log().phase() {
                LogPhase::Opening if cut.is_some() => {
                    // Its files are neither as before nor as after the cut: it is stopped when it is open.
                    self.stopping.closing.insert(slot);
                }
                // Nothing was changed that recovery would not change again.
                LogPhase::Opening => {
                    self.stopping.unclean |= unread;
                    replica.log_mut().stop(now, fx);
                    self.stopping.closing.insert(slot);
                    self.mark_dirty(slot);
                }
                LogPhase::Open => {
                    replica.log_mut().stop(now, fx);
                    self.stopping.closing.insert(slot);
                    self.mark_dirty(slot);
                }
                LogPhase::Offline(_) | LogPhase::Corrupt => self.stopping.unclean = true,
                LogPhase::Closing if partition.relocating || cut.is_some() => {
                    partition.reopening = None;
                    self.stopping.closing.insert(slot);
                }
                // It was to be cut: it stays as it is, and the checkpoints say so again.
                LogPhase::Closed if cut.is_some() => {
                    partition.reopening = None;
                    self.offsets_moved(slot);
                }
                // A deleted topic's directory: the next start goes on with it.
                LogPhase::Closing | LogPhase::Closed => {}
            },
        }
    }

    /// A log has come to rest. One that was not open yet knows nothing that the checkpoints could say.
    pub(crate) fn log_stopped(
        &mut self,
        _now: Now,
        slot: u32,
        was_open: bool,
        fx: &mut Effects<Shard>,
    ) {
        self.stopping.closing.remove(&slot);
        let Some(replica) = self
            .partitions
            .get_mut(slot)
            .and_then(Partition::replica_mut)
        else {
            return;
        };
        let mut released = Vec::new();
        replica.advance(fx, &mut released);
        let start = replica.log().start_offset();
        self.coordinator_committed(slot, fx);
        self.end_coordinator(slot, fx);
        if let Some(replica) = self
            .partitions
            .get_mut(slot)
            .and_then(Partition::replica_mut)
        {
            replica.resign(fx, &mut released);
        }
        for released in released {
            self.release(released, start, fx);
        }
        if was_open {
            self.offsets_moved(slot);
        }
    }

    /// A deleted topic's log is closed: nothing of it is to be saved.
    pub(crate) fn log_gone(&mut self, slot: u32) {
        self.stopping.closing.remove(&slot);
    }

    /// A log that was being closed lies in a directory that went offline.
    pub(crate) fn log_lost(&mut self, slot: u32) {
        if self.stopping.closing.remove(&slot) {
            self.stopping.unclean = true;
        }
    }
}
