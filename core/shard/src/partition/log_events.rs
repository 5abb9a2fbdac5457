//! Handles log events and their consequences for the partition and its waiters.

use ottla_log::{LogEvent, LogPhase};
use ottla_machine::{Effects, Fault, Now, sometimes};

use crate::partition::Wait;
use crate::{Shard, limits};

impl Shard {
    /// What a log has told, in the buffer that was lent to it.
    pub(crate) fn on_log_events(
        &mut self,
        now: Now,
        slot: u32,
        mut events: Vec<LogEvent>,
        fx: &mut Effects<Shard>,
    ) {
        for event in events.drain(..) {
            match event {
                LogEvent::Opened => self.on_opened(now, slot, fx),
                // Only asked for by the metadata log.
                LogEvent::Batch(_) => {}
                LogEvent::Written(_) => self.mark_dirty(slot),
                LogEvent::Undone { from } => {
                    self.relocations.on_undone(slot);
                    self.on_no_room(now, slot, fx);
                    self.fetch_later(now, slot, limits::NO_ROOM_PAUSE_MS);
                    let mut released = std::mem::take(&mut self.released);
                    if let Some(partition) = self.partitions.get_mut(slot) {
                        partition.unflushed.on_undone(from);
                        partition.wait_no_further(from);
                        if let Some(replica) = partition.replica_mut() {
                            replica.on_undone(from, fx, &mut released);
                        }
                    }
                    self.release_all(slot, released, fx);
                    self.coordinator_undone(slot, from, fx);
                }
                LogEvent::Started(start) => {
                    if let Some(partition) = self.partitions.get_mut(slot) {
                        partition.unflushed.on_started(start);
                    }
                    self.offsets_moved(slot);
                }
                LogEvent::Warm(base) => {
                    self.ask_again(now, slot, |wait| wait == Wait::Warm(base), fx);
                }
                LogEvent::Cleaned => self.on_cleaned(now, slot),
                LogEvent::Renamed(name) => self.on_renamed(slot, name),
                LogEvent::FileToClose(file) => self.files_to_close.add(now.mono, file),
                LogEvent::Corrupt(why) => self.on_log_damaged(now, slot, &why, fx),
                LogEvent::Offline(_, why) => self.on_log_offline(now, slot, why, fx),
                LogEvent::Closed => self.on_closed(now, slot, fx),
            }
        }
        self.log_events = events;
    }

    /// A log is damaged where it had been durable: it is not served, the others are.
    fn on_log_damaged(&mut self, now: Now, slot: u32, why: &str, fx: &mut Effects<Shard>) {
        self.opened(slot);
        let Some(partition) = self.partitions.get_mut(slot) else {
            return; // its last event came before
        };
        if let (true, Some(replica)) = (partition.leaving, partition.replica_mut()) {
            replica.log_mut().remove(fx);
        } else {
            sometimes!(fx, "a damaged log was refused");
            partition.refuse();
            self.log_lost(slot);
            self.tell_refusal(slot, why, fx);
            self.replace_lost(now, slot, fx);
        }
        self.mark_dirty(slot);
    }

    /// A log does not believe its disk any more, or could not be opened for want of descriptors or room.
    fn on_log_offline(&mut self, now: Now, slot: u32, why: String, fx: &mut Effects<Shard>) {
        let Some(partition) = self.partitions.get_mut(slot) else {
            return; // its last event came before
        };
        let (dir, leaving) = (partition.dir, partition.leaving);
        let passing = match partition.phase() {
            Some(LogPhase::Offline(fault @ (Fault::Full | Fault::Busy))) if partition.opening => {
                fault
            }
            _ => return self.offline(dir, why, fx),
        };
        if let (true, Some(replica)) = (leaving, partition.replica_mut()) {
            sometimes!(fx, "a log was removed that could not be opened");
            replica.log_mut().remove(fx);
            self.opened(slot);
            return self.mark_dirty(slot);
        }
        self.open_later(now, slot, passing, fx);
    }

    /// Every file of a log is closed: its topic is deleted, or the shard stops.
    fn on_closed(&mut self, now: Now, slot: u32, fx: &mut Effects<Shard>) {
        let Some(partition) = self.partitions.get_mut(slot) else {
            return; // its last event came before
        };
        if partition.leaving {
            self.log_gone(slot);
            return self.free(slot);
        }
        if partition.reopening.is_some() && self.stage == crate::Stage::Running {
            return self.save_cut(now, slot);
        }
        if partition.relocating && self.stage == crate::Stage::Running {
            self.log_stopped(now, slot, true, fx);
            return self.finish_relocation(slot, fx);
        }
        let was_open = !partition.opening;
        self.opened(slot);
        self.log_stopped(now, slot, was_open, fx);
    }
}
