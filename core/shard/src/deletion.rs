//! DeleteRecords: raises the log start offset, immediately for readers. The response waits until
//! the offset is durable in `log-start-offset-checkpoint` and every in-sync replica has adopted it
//! through a fetch. The next retention check deletes the segments.
//!
//! - I1: the response is sent after a checkpoint save that started later is durable, so a crash
//!   cannot bring the records back.

use ottla_machine::{Effects, Now, Offset, plant, sometimes};

use crate::Shard;
use crate::partition::Wait;
use crate::question::Asked;

impl Shard {
    /// Everything below `before` is given up; who asked waits until that is durable (I1).
    pub(crate) fn delete_records(
        &mut self,
        now: Now,
        slot: u32,
        before: Offset,
        mut asked: Asked,
        fx: &mut Effects<Shard>,
    ) {
        let partition = &mut self.partitions[slot];
        let dir = partition.dir;
        if let Some(replica) = partition.replica_mut() {
            replica.log_mut().advance_start(before);
            asked.start = Some(replica.log().start_offset());
        }
        self.note_offsets(slot, fx);
        self.mark_dirty(slot);
        self.wake_replicas(slot, fx);
        let checkpoints = &self.dirs[dir].checkpoints;
        sometimes!(fx, "records were deleted while checkpoints were saved", if checkpoints.is_saving());
        let save = checkpoints.next_save();
        plant!(fx, "deletion-acked-before-checkpoint" => let save = None);
        let Some(save) = save else {
            return self.ask(now, asked, fx);
        };
        self.schedule.checkpointing = true;
        self.deleting.insert(slot);
        self.park(slot, Wait::Saved(save), asked, fx);
    }

    /// The leader has deleted what lies below its log's start, and so does this copy. It is told so when that is durable here as well: any copy may lead after a
    /// crash of all.
    pub(crate) fn follow_start(&mut self, slot: u32, start: Offset, fx: &mut Effects<Shard>) {
        let replica = self.partitions[slot].replica_mut();
        let log = replica.expect("who follows has a log").log_mut();
        let before = log.start_offset();
        log.advance_start(start);
        if log.start_offset() == before {
            return;
        }
        self.note_offsets(slot, fx);
        let partition = &mut self.partitions[slot];
        let checkpoints = &self.dirs[partition.dir].checkpoints;
        let told = partition
            .start_before
            .filter(|(save, _)| !checkpoints.has_saved(*save));
        let told = told.map_or(before, |(_, told)| told);
        partition.start_before = checkpoints.next_save().map(|save| (save, told));
        self.schedule.checkpointing |= partition.start_before.is_some();
    }

    /// The checkpoints of a directory were saved.
    pub(crate) fn answer_deletions(&mut self, now: Now, at: usize, fx: &mut Effects<Shard>) {
        let checkpoints = &self.dirs[at].checkpoints;
        let ended = checkpoints.ended();
        // A save that had begun before may have taken them along.
        let all = checkpoints.next_save().is_none();
        for slot in std::mem::take(&mut self.deleting) {
            let partition = self.partitions.get(slot);
            if partition.is_some_and(|partition| partition.dir == at) {
                let over = |wait| matches!(wait, Wait::Saved(save) if all || save <= ended);
                self.ask_again(now, slot, over, fx);
            }
            let waits = |partition: &&crate::partition::Partition| {
                let saved = |(wait, _): &(Wait, Asked)| matches!(wait, Wait::Saved(_));
                partition.parked.iter().any(saved)
            };
            if self.partitions.get(slot).filter(waits).is_some() {
                self.deleting.insert(slot);
                self.schedule.checkpointing = true;
            }
        }
        // Copies that have deleted something tell their leaders now, or after the next save.
        let copies = self.partitions.iter().filter(|(_, it)| it.dir == at);
        let untold = copies.filter_map(|(slot, it)| Some((slot, it.start_before?.0)));
        for (slot, save) in untold.collect::<Vec<_>>() {
            if self.dirs[at].checkpoints.has_saved(save) {
                self.partitions[slot].start_before = None;
                self.mark_dirty(slot);
            } else {
                self.schedule.checkpointing = true;
            }
        }
    }
}
