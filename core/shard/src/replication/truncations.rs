//! The logs that are closed for truncation (`partition::truncation`). Each waits until its lowered
//! checkpoints are durable.

use ottla_log::LogPhase;
use ottla_machine::Inspect;

use crate::log_dirs::log_dir::LogDirs;
use crate::partition::truncation::TruncationTarget;
use crate::partition::{Partition, Partitions};

/// The slots that wait to be reopened with a new end.
#[derive(Clone, Debug, Default)]
pub(crate) struct Truncations {
    waiting: Vec<u32>,
    bytes_set_aside: u64,
}

impl Truncations {
    /// Lowers the checkpointed offsets of a log that has closed for truncation.
    pub fn on_closed(&mut self, slot: u32, partition: &mut Partition, dirs: &mut LogDirs) {
        let (key, checkpoints) = (partition.key(), &mut dirs[partition.dir].checkpoints);
        let was_closed = "the log was closed for truncation";
        let target = partition.reopening.truncation().expect(was_closed).target;
        let (old, end) = (checkpoints.offsets_of(&key), target.end());
        // A crash may keep any subset of the checkpoint files. So only the start offset may exceed
        // what the old log has reached.
        let entry = checkpoints.entry(&key, partition.id);
        let mut lowered = entry.cloned().unwrap_or_default();
        lowered.topic_id = partition.id.topic_id.0;
        lowered.high_watermark = old.high_watermark.min(end);
        lowered.cleaned = old.cleaned.min(end);
        lowered.log_start = match target {
            TruncationTarget::RestartAt(start) | TruncationTarget::Recopy(start) => start,
            _ => old.log_start,
        };
        let log = partition.replica().expect(was_closed).log();
        log.truncate_inventory(&mut lowered.log, end);
        checkpoints.put(&key, old.recovery_point.min(end), lowered);
        let truncation = partition.reopening.truncation_mut().expect(was_closed);
        truncation.save = checkpoints.next_save();
        if truncation.save.is_some() {
            dirs.request_checkpoint();
        }
        self.waiting.push(slot);
    }

    pub fn on_set_aside(&mut self, bytes: u64) {
        self.bytes_set_aside += bytes;
    }

    pub fn inspect(&self, partitions: &Partitions, out: &mut dyn Inspect) {
        let refusing = partitions
            .iter()
            .filter(|(_, it)| it.integrity.is_refusing_truncation());
        out.gauge(
            "ottla_replicas_refusing_truncation",
            &[],
            refusing.count() as i64,
        );
        out.counter(
            "ottla_truncated_bytes_set_aside_total",
            &[],
            self.bytes_set_aside,
        );
    }

    pub fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Takes the slots that can be reopened now. The one that is `repairing` has to wait, because a
    /// late write would put truncated batches back.
    pub fn take_ready(
        &mut self,
        partitions: &Partitions,
        dirs: &LogDirs,
        repairing: Option<u32>,
    ) -> Vec<u32> {
        let mut ready = Vec::new();
        for slot in std::mem::take(&mut self.waiting) {
            let partition = partitions
                .get(slot)
                .filter(|it| it.phase() == Some(LogPhase::Closed));
            // The topic may have been deleted, and a slot may be listed twice.
            if let Some(partition) = partition.filter(|_| !ready.contains(&slot))
                && partition.reopening.is_truncating()
            {
                match is_saved(partition, dirs) && repairing != Some(slot) {
                    true => ready.push(slot),
                    false => self.waiting.push(slot),
                }
            }
        }
        ready
    }

    /// Requests another save if the last one started before a truncation needed it.
    pub fn request_missing_saves(&self, partitions: &Partitions, dirs: &mut LogDirs) {
        if self
            .waiting
            .iter()
            .any(|slot| !is_saved(&partitions[*slot], dirs))
        {
            dirs.request_checkpoint();
        }
    }

    /// Panics if a log has closed for its truncation, but does not wait to be reopened.
    pub fn check_replica(&self, slot: u32, partition: &Partition) {
        if partition.reopening.is_truncating() && partition.phase() == Some(LogPhase::Closed) {
            let name = &partition.dir_name;
            assert!(
                self.waiting.contains(&slot),
                "{name}: nothing will truncate it"
            );
        }
    }
}

fn is_saved(partition: &Partition, dirs: &LogDirs) -> bool {
    let save = partition.reopening.truncation().and_then(|it| it.save);
    save.is_none_or(|save| dirs[partition.dir].checkpoints.has_saved(save))
}
