//! Builds the image from the metadata log. It replays a snapshot and then the committed batches
//! from the quorum. Images are cloned from the builder when they are published.

use bytes::Bytes;
use ottla_machine::{LeaderEpoch, Offset};
use ottla_metadata::{ImageBuilder, ReplayError};
use ottla_quorum::{CommittedBatch, SnapshotId};

use super::MetadataNode;

impl MetadataNode {
    /// Discards the metadata because this node was too far behind. A snapshot follows, as at
    /// startup.
    pub(super) fn on_reset(&mut self) {
        self.fold = ImageBuilder::new();
        self.told = 0;
        self.snapshots.reset();
    }

    pub(super) fn on_snapshot_records(&mut self, values: &[Bytes]) -> Result<(), String> {
        for value in values {
            // The epoch comes from the snapshot's file name, after the records.
            let applied = self.fold.apply(Offset(self.told), LeaderEpoch::NONE, value);
            applied.map_err(does_not_fit)?;
            self.told += 1;
        }
        self.snapshots.holds(values);
        Ok(())
    }

    pub(super) fn on_snapshot(&mut self, id: SnapshotId) -> Result<(), String> {
        // The snapshot that formatting writes lists only the voters.
        if self.told > 0 {
            let last = id.end.plus(-1);
            self.fold
                .finish_snapshot(last, id.epoch)
                .map_err(does_not_fit)?;
            self.stale = true;
        }
        Ok(())
    }

    /// Replays a committed batch.
    pub(super) fn on_committed(&mut self, batch: &CommittedBatch) -> Result<(), String> {
        if !batch.control {
            let records = batch.records().map_err(|why| {
                format!(
                    "cannot read the metadata log at offset {}: {why}",
                    batch.base_offset
                )
            })?;
            for (offset, _, value) in records {
                self.fold.apply(offset, batch.epoch, &value).map_err(|unfit| {
                    format!("the metadata log is inconsistent at offset {}: {}; restore the directory from a backup", unfit.offset, unfit.why)
                })?;
            }
        }
        self.fold
            .advance_to(batch.next_offset.plus(-1), batch.epoch);
        self.snapshots.passed(batch);
        self.stale = true;
        Ok(())
    }
}

fn does_not_fit(unfit: ReplayError) -> String {
    format!(
        "the metadata snapshot is inconsistent at record {}: {}; restore the directory from a backup",
        unfit.offset, unfit.why
    )
}
