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
        self.builder = ImageBuilder::new();
        self.snapshot_records_seen = 0;
        self.is_partial = true;
        self.snapshots.reset();
    }

    pub(super) fn on_snapshot_records(&mut self, values: &[Bytes]) -> Result<(), String> {
        self.is_partial = true;
        for value in values {
            // The epoch comes from the snapshot's file name, after the records.
            let applied =
                self.builder
                    .apply(Offset(self.snapshot_records_seen), LeaderEpoch::NONE, value);
            applied.map_err(inconsistent_snapshot)?;
            self.snapshot_records_seen += 1;
        }
        self.snapshots.holds(values);
        Ok(())
    }

    pub(super) fn on_snapshot(&mut self, id: SnapshotId) -> Result<(), String> {
        self.is_partial = false;
        // The snapshot that formatting writes lists only the voters.
        if self.snapshot_records_seen > 0 {
            let last = id.end.plus(-1);
            self.builder
                .finish_snapshot(last, id.epoch)
                .map_err(inconsistent_snapshot)?;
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
                self.builder.apply(offset, batch.epoch, &value).map_err(|error| {
                    format!(
                        "the metadata log is inconsistent at offset {}: {}; restore the directory \
                         from a backup, or see ottla log repair --help", error.offset, error.why)
                })?;
            }
        }
        self.builder
            .advance_to(batch.next_offset.plus(-1), batch.epoch);
        self.snapshots.passed(batch);
        self.stale = true;
        Ok(())
    }
}

fn inconsistent_snapshot(error: ReplayError) -> String {
    format!(
        "the metadata snapshot is inconsistent at record {}: {}; restore the directory from a \
         backup, or see ottla log repair --help",
        error.offset, error.why
    )
}
