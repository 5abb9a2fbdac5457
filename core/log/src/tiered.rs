//! The local side of a tiered log (KIP-405). Its log start offset may precede its first segment,
//! and the records in between are in an object store.
//!
//! Only the log start offset is checkpointed, as in Kafka. The local start follows from the files.
//!
//! Invariants:
//! - Uploaded first: a segment with records at or above the log start offset is deleted only after
//!   the owner has confirmed that the store has them. Retention may raise that offset first.
//! - Complete producers: after recovery has skipped a hole, the producer snapshots lack its batches.
//!   A segment from there on is deleted only once the snapshot at its end is restored from the store.
//! - Complete epochs: the leader epochs reach back to the log start offset, so that divergence is
//!   detected below the local start too.

use std::ops::Range;

use ottla_machine::{LeaderEpoch, Offset};

use crate::Log;
use crate::disk::file_names::name;
use crate::producer_state::Producers;
use crate::remote::Manifest;
use crate::rewrites::Purpose;
use crate::segments::Segment;

/// The relation of a log to its remote records.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Tiered {
    /// The log start offset, if it is below the local start.
    pub(crate) start: Option<Offset>,
    /// The store has this log's records below this offset.
    pub(crate) uploaded: Offset,
    /// The offset up to which the store can stand in for holes, once a manifest has shown it.
    pub(crate) covered: Option<Offset>,
    /// Whether the last retention check retained a segment only because it is not uploaded.
    pub(crate) awaits_upload: bool,
    /// The offset whose producer state the last retention check has waited for.
    pub(crate) awaits_producers: Option<Offset>,
    /// The producer snapshots up to this offset are restored, as far as retention needs them.
    restored: Offset,
}

impl Log {
    /// The first offset that may be read from this replica's files.
    pub fn local_start(&self) -> Offset {
        self.start
    }

    /// Whether the record at `offset` is only in the object store.
    pub fn is_remote(&self, offset: Offset) -> bool {
        (self.tiered.start).is_some_and(|start| start <= offset && offset < self.start)
    }

    /// Whether any record is only in the object store.
    pub fn has_remote(&self) -> bool {
        self.tiered.start.is_some()
    }

    /// Lets local retention delete the records below `end`, because the store has them.
    pub fn set_uploaded(&mut self, end: Offset) {
        self.tiered.uploaded = end;
    }

    /// Notes how far a manifest covers the holes, and restores the leader epochs that they hide.
    /// Retention deletes such a hole, so no fill will reveal them.
    pub fn cover_holes(&mut self, manifest: &Manifest) {
        self.tiered.covered = Some(self.shared_end(manifest, true));
        let confirmed = self.shared_end(manifest, false);
        for &(epoch, start) in &manifest.epochs {
            let start = start.max(self.start_offset());
            let hidden_to = match start < self.start {
                true => Some(self.start),
                false => self.hole_at(start).map(|it| it.offsets.end),
            };
            // Only a later record shows that the manifest has this log's history.
            if hidden_to.is_some_and(|end| end < confirmed) {
                self.epochs.found_in_store(epoch, start);
            }
        }
    }

    /// Whether the store may have the records of a hole, because no manifest has been read yet.
    pub fn awaits_cover(&self) -> bool {
        self.offloads() && self.tiered.covered.is_none()
    }

    /// The offset below which the store has the records of the holes.
    pub(crate) fn covered(&self) -> Offset {
        let covered = self.tiered.covered.unwrap_or_default();
        match self.offloads() {
            true => covered.max(self.tiered.uploaded),
            false => Offset(0),
        }
    }

    /// Whether local retention waits for [`Log::set_uploaded`].
    pub fn awaits_upload(&self) -> bool {
        self.tiered.awaits_upload
    }

    /// The offset for which local retention waits for [`Log::restore_producers`].
    pub fn awaits_producers(&self) -> Option<Offset> {
        self.tiered.awaits_producers
    }

    /// The offset after a segment, if only the store has the complete producer state there.
    pub(crate) fn incomplete_snapshot_after(&self, segment: &Segment) -> Option<Offset> {
        let skipped = self.doubts.unreplayed?.from;
        let end = self.next_segment_base(Offset(segment.base))?;
        let is_offloaded = self.start_offset() < end && segment.end <= self.covered();
        (skipped < end && is_offloaded && self.tiered.restored < end).then_some(end)
    }

    /// Rewrites the producer snapshot at `at`, from which the log replays once the earlier segments
    /// are deleted. `remote` is the state at the end of the remote segment with the record before
    /// `at`. If that is unknown, the snapshot stays as it is.
    pub fn restore_producers(&mut self, at: Offset, remote: &[u8]) {
        if self
            .tiered
            .awaits_producers
            .take_if(|it| *it == at)
            .is_none()
        {
            return; // the log was reopened, or has deleted the segment for another reason
        }
        self.tiered.restored = at;
        if let Some(remote) = Producers::parse(remote) {
            // The store does not know the producers from before its first upload.
            let mut producers = self.producers.clone();
            producers.override_with(remote);
            producers.retain_below(at);
            let (purpose, file) = (Purpose::Snapshot(at.0), name(at.0, "snapshot"));
            self.rewrites.push(purpose, file, producers.to_bytes());
        }
    }

    /// Whether deleting a segment leaves the log start offset unchanged. A topic that no longer
    /// uploads needs that until its remote records have expired.
    pub(crate) fn offloads(&self) -> bool {
        self.config.uploads || self.has_remote()
    }

    /// The end of the last segment with a hole that the store has. Once the segments up to there
    /// are deleted, the store serves their records.
    pub(crate) fn uploaded_holes_end(&self) -> Offset {
        if !self.offloads() {
            return Offset(0);
        }
        let uploaded = self.segments.values();
        let uploaded = uploaded.take_while(|it| it.end <= self.covered());
        let last = uploaded.filter(|it| !it.corrupt.is_empty()).last();
        last.map_or(Offset(0), |it| it.end)
    }

    /// The base offset of the first segment after `offset`. The records in between are sealed.
    pub fn next_segment_base(&self, offset: Offset) -> Option<Offset> {
        let (base, _) = self.segments.range(offset.0 + 1..).next()?;
        Some(Offset(*base))
    }

    /// The size of the local records that a manifest lacks, in bytes. It may be too low by a part
    /// of one segment, but it never counts a record that the manifest has.
    pub fn size_beyond(&self, manifest: &Manifest) -> u64 {
        let end = manifest.end();
        let mut later = self.segments.values().filter(|it| end < it.end);
        let Some(first) = later.next() else {
            return 0;
        };
        let overlapping = manifest.segments_from(Offset(first.base));
        let first = match overlapping.first() {
            // The size of its records before the manifest's is unknown.
            Some(oldest) if first.base < oldest.base.0 => 0,
            _ => (first.size).saturating_sub(overlapping.iter().map(|it| it.size).sum()),
        };
        first + later.map(|it| it.size).sum::<u64>()
    }

    /// The end of the prefix that this log shares with a manifest. Two logs that have the same
    /// leader epoch at one offset are equal up to there.
    ///
    /// With `trusts`, offsets that precede all known epochs count as shared: the checkpoint may be
    /// lost, and that must not cost the remote records.
    pub fn shared_end(&self, manifest: &Manifest, trusts: bool) -> Offset {
        let mut end = manifest.end().min(self.written);
        for &(epoch, start) in manifest.epochs.iter().rev() {
            if start < end && trusts && self.epoch_at(end.plus(-1)) == LeaderEpoch::NONE {
                return end;
            }
            let shared_end = end.min(self.epoch_end(epoch).1);
            if start < shared_end && self.epoch_at(shared_end.plus(-1)) == epoch {
                return shared_end;
            }
            end = end.min(start);
        }
        Offset(0)
    }

    /// The leader epochs of the records in a range, with their start offsets.
    pub fn epochs_in(&self, range: Range<Offset>) -> Vec<(LeaderEpoch, Offset)> {
        let all = self.epochs.known().entries();
        let first = all.partition_point(|(_, start)| *start <= range.start);
        let end = all.partition_point(|(_, start)| *start < range.end);
        all[first.saturating_sub(1).min(end)..end].to_vec()
    }

    /// The producer id, first offset and marker offset of the aborted transactions that overlap a
    /// range, in marker order.
    pub fn aborted_ranges(&self, range: Range<Offset>) -> Vec<(i64, Offset, Offset)> {
        let overlapping = self.aborted.overlapping(range.start, range.end);
        let entries = overlapping.map(|it| (it.producer_id, Offset(it.first), Offset(it.last)));
        entries.collect()
    }
}
