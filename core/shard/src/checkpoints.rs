//! A log directory's offset checkpoints: `recovery-point-`, `replication-`, `log-start-` and
//! `cleaner-offset-checkpoint`. They are read once at startup. They are rewritten (`.tmp`, sync,
//! rename) when due if an offset has changed, and at shutdown.
//!
//! | state | event | next |
//! |---|---|---|
//! | idle | due, and an offset changed | saving the first file that changed |
//! | saving | replaced and durable | saving the next, or idle |
//! | saving | a transient fault | idle, still changed: retried when due |
//!
//! Invariants
//! - A recovery point is written only after everything below it is synced. The log reports it.
//! - A deleted topic's entry counts as on disk until a later save is durable. Until then no
//!   partition of the same name is opened, because it would inherit the entry.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_log::checkpoint::{Offsets, RECOVERY_POINTS, print_offsets};
use ottla_log::{Progress, Rewrite};
use ottla_machine::{Dir, DiskOutput, Emit, Fault, Name, Names, Offset, Spend};

use ottla_metadata::METADATA_TOPIC;
use ottla_replica::Replica;

use crate::PartitionId;
use crate::operations::OpKind;

/// The files, in the order in which they are read and written.
pub(crate) const FILES: [&str; 5] = [
    RECOVERY_POINTS,
    "replication-offset-checkpoint",
    "log-start-offset-checkpoint",
    "cleaner-offset-checkpoint",
    "remote-deletion-checkpoint",
];
const RECOVERY: usize = 0;
const REPLICATION: usize = 1;
const START: usize = 2;
const CLEANER: usize = 3;
/// The partitions of deleted topics that may still have remote objects, by topic id. Only a broker
/// with an object store reads or writes this file.
pub(crate) const PURGING: usize = 4;

/// The key of a partition in a checkpoint: topic and index.
pub(crate) type CheckpointKey = (String, i32);

/// The checkpointed offsets of one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CheckpointedOffsets {
    /// The offset below which all records are durable.
    pub recovery_point: Offset,
    /// The high watermark.
    pub high_watermark: Offset,
    /// The log start offset.
    pub log_start: Offset,
    /// The offset below which the log is compacted.
    pub cleaned: Offset,
}

impl CheckpointedOffsets {
    /// The current offsets of a replica.
    pub fn of(replica: &Replica) -> CheckpointedOffsets {
        let log = replica.log();
        CheckpointedOffsets {
            recovery_point: log.recovery_point(),
            high_watermark: replica.high_watermark(),
            log_start: log.start_offset(),
            cleaned: log.cleaned(),
        }
    }
}

/// The checkpoints of one directory.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checkpoints {
    offsets: [Offsets; FILES.len()],
    changed: [bool; FILES.len()],
    /// Removed entries that may still be on disk, each with the number of saves started before its
    /// removal.
    stale: BTreeMap<CheckpointKey, u64>,
    begun: u64,
    /// The newest save that is durable.
    ended: u64,
    saving: Option<(usize, Rewrite)>,
}

impl Checkpoints {
    /// Loads the offsets of one file.
    pub fn load(&mut self, file: usize, offsets: Offsets) {
        self.offsets[file] = offsets;
    }

    /// A partition's checkpointed offsets.
    pub fn offsets_of(&self, key: &CheckpointKey) -> CheckpointedOffsets {
        let of = |file: usize| Offset(self.offsets[file].get(key).copied().unwrap_or(0).max(0));
        CheckpointedOffsets {
            recovery_point: of(RECOVERY),
            high_watermark: of(REPLICATION),
            log_start: of(START),
            cleaned: of(CLEANER),
        }
    }

    /// Sets a partition's offsets.
    pub fn put(&mut self, key: &CheckpointKey, offsets: CheckpointedOffsets) {
        self.set(RECOVERY, key, Some(offsets.recovery_point.0));
        self.set(REPLICATION, key, Some(offsets.high_watermark.0));
        // As in Kafka, these two files omit offset 0.
        for (file, offset) in [(START, offsets.log_start), (CLEANER, offsets.cleaned)] {
            self.set(file, key, Some(offset.0).filter(|offset| *offset > 0));
        }
    }

    /// Records that the metadata log is durable below `to`. It has no other offset here, and Kafka
    /// leaves this one alone.
    pub fn put_metadata(&mut self, to: Offset) {
        self.set(RECOVERY, &(METADATA_TOPIC.to_owned(), 0), Some(to.0));
    }

    /// Records whether the remote objects of a deleted topic's partition are still to be deleted.
    pub fn set_purging(&mut self, id: PartitionId, is_purging: bool) {
        let key = (id.topic_id.to_string(), id.index);
        self.set(PURGING, &key, is_purging.then_some(0));
    }

    /// The partitions whose remote objects are still to be deleted.
    pub fn purging(&self) -> impl Iterator<Item = PartitionId> {
        self.offsets[PURGING].keys().filter_map(|(id, index)| {
            let (topic_id, index) = (id.parse().ok()?, *index);
            Some(PartitionId { topic_id, index })
        })
    }

    /// Removes a partition. Its entry is stale until a later save is durable.
    pub fn forget(&mut self, key: &CheckpointKey) {
        if self.offsets.iter().any(|offsets| offsets.contains_key(key)) {
            self.stale.insert(key.clone(), self.begun);
        }
        for file in 0..PURGING {
            self.set(file, key, None);
        }
    }

    fn set(&mut self, file: usize, key: &CheckpointKey, to: Option<i64>) {
        let offsets = &mut self.offsets[file];
        if offsets.get(key).copied() != to {
            self.changed[file] = true;
            match to {
                Some(to) => offsets.insert(key.clone(), to),
                None => offsets.remove(key),
            };
        }
    }

    /// Whether an entry of an earlier partition with this name may still be on disk.
    pub fn is_stale(&self, key: &CheckpointKey) -> bool {
        self.stale.contains_key(key)
    }

    /// Whether anything is stale: the next save should not wait.
    pub fn has_stale(&self) -> bool {
        !self.stale.is_empty()
    }

    /// Whether a file is being replaced.
    pub fn is_saving(&self) -> bool {
        self.saving.is_some()
    }

    /// Whether there is something to save.
    pub fn has_changed(&self) -> bool {
        self.changed.contains(&true)
    }

    /// Starts replacing the changed files, from file `from` on. `number` is the first of six
    /// operation numbers.
    pub fn save(
        &mut self,
        from: usize,
        at: (usize, Dir),
        number: u64,
        names: &mut Names,
        fx: &mut impl Emit,
    ) -> bool {
        assert!(self.saving.is_none(), "one save at a time");
        let Some(file) = (from..FILES.len()).find(|file| self.changed[*file]) else {
            return false;
        };
        if from == 0 {
            self.begun += 1;
        }
        self.changed[file] = false;
        let bytes = print_offsets(&self.offsets[file]);
        fx.spend(Spend::Bytes, bytes.len());
        let owner = OpKind::Checkpoint(at.0).owner();
        let name = Name::new(FILES[file]).expect("the constant is a valid file name");
        let rewrite = Rewrite::begin(owner, number, at.1, name, Bytes::from(bytes), names, fx);
        self.saving = Some((file, rewrite));
        true
    }

    /// Handles a completed operation. Returns the file once it is replaced, or the fault.
    pub fn on_done(
        &mut self,
        seq: u64,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
    ) -> Option<Result<usize, Fault>> {
        let (file, rewrite) = self.saving.as_mut()?;
        if !rewrite.owns(seq) {
            return None; // the Close of a failed save
        }
        let file = *file;
        match rewrite.on_done(seq, result, fx) {
            Progress::Pending => None,
            Progress::Done => {
                self.saving = None;
                Some(Ok(file))
            }
            Progress::Failed(fault) => {
                self.saving = None;
                self.changed[file] = true;
                Some(Err(fault))
            }
        }
    }

    /// The save that will make the current offsets durable, or `None` if they already are.
    pub fn next_save(&self) -> Option<u64> {
        match (self.has_changed(), self.is_saving()) {
            (true, _) => Some(self.begun + 1),
            (false, true) => Some(self.begun),
            (false, false) => None,
        }
    }

    /// The newest save that is durable.
    pub fn ended(&self) -> u64 {
        self.ended
    }

    /// Whether that save is durable, or unnecessary because an earlier one covered it.
    pub fn has_saved(&self, save: u64) -> bool {
        save <= self.ended || self.next_save().is_none()
    }

    /// Completes a save after its last file is replaced.
    pub fn on_saved(&mut self) {
        let begun = self.begun;
        self.ended = begun;
        // Without changes, the files match this state and no further save will come.
        let changed = self.has_changed();
        self.stale.retain(|_, before| changed && *before >= begun);
    }

    /// Panics if an invariant is violated.
    pub fn check(&self) {
        for (key, before) in &self.stale {
            assert!(
                *before <= self.begun,
                "{key:?} became stale in a save that has not started"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_machine::Effects;

    use super::*;
    use crate::Shard;

    /// Saves every file that changed; `meanwhile` happens when the first is being replaced.
    fn save(of: &mut Checkpoints, meanwhile: fn(&mut Checkpoints)) {
        let mut fx: Effects<Shard> = Effects::new();
        let mut names = Names::new(1);
        let (mut from, mut number) = (0, 0);
        while of.save(from, (0, Dir(0)), number, &mut names, &mut fx) {
            if from == 0 {
                meanwhile(of);
            }
            let ended = (number..number + Rewrite::SEQS).find_map(|seq| {
                let output = match seq == number {
                    true => DiskOutput::Opened { len: 0 },
                    false => DiskOutput::Done,
                };
                of.on_done(seq, Ok(output), &mut fx)
            });
            from = ended.expect("the rewrite completes").expect("ok") + 1;
            number += Rewrite::SEQS;
        }
        of.on_saved();
    }

    fn key() -> CheckpointKey {
        ("t".to_owned(), 0)
    }

    #[test]
    fn entry_removed_during_its_files_save_needs_another_save() {
        let mut of = Checkpoints::default();
        of.put(&key(), CheckpointedOffsets::default());
        save(&mut of, |of| of.forget(&key()));
        assert!(of.is_stale(&key()) && of.has_changed());
        save(&mut of, |_| {});
        assert!(!of.is_stale(&key()));
    }

    #[test]
    fn entry_removed_before_its_files_save_is_freed_by_it() {
        let mut of = Checkpoints::default();
        of.load(START, Offsets::from([(key(), 3)]));
        of.put_metadata(Offset(1));
        save(&mut of, |of| of.forget(&key()));
        assert!(!of.has_changed(), "no other save will come");
        assert!(!of.is_stale(&key()));
    }
}
