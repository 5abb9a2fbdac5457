//! Compares a log's files with its stored inventory, to find durable data that is gone.
//!
//! Without an inventory, nothing is listed and every check passes.

use bytes::Bytes;
use ottla_machine::{Emit, LeaderEpoch, Level, Offset, sometimes};
use ottla_record::Header;

use crate::Start;
use crate::disk::file_names::FileName;
use crate::indexes::ABORTED_ENTRY;
use crate::open::Opening;
use crate::open::gaps::is_intact;
use crate::open::segment_scan::SegmentScan;

/// How an operator makes a node forget that records were durable.
pub(super) const ACCEPT_LOSS: &str = "stop the node, remove .kafka_cleanshutdown, .ottla_inventory \
    and any line of this partition in recovery-point-offset-checkpoint, and start it again";

impl Opening {
    /// Returns an error message if a listed segment is missing or too short.
    pub(super) fn lost_segment(&self, fx: &mut impl Emit) -> Option<String> {
        let len_of = |base: Offset| {
            let segment = self.found.get(&FileName::Segment(base.0));
            let swapped = self.found.get(&FileName::SwappedSegment(base.0));
            segment.or(swapped).copied()
        };
        let loss = self.inventory.first_loss(len_of)?;
        sometimes!(fx, "a durable segment was missing or too short");
        Some(format!(
            "{loss}. No files were changed. Restore the directory from a backup. To serve the \
             remaining records instead, {ACCEPT_LOSS}. If Kafka or Ottla 0.2.0 was the last to use \
             this log directory and has crashed, delete only .ottla_inventory"
        ))
    }

    /// Rebuilds the transaction indexes that lack entries. Otherwise `read_committed` consumers
    /// would see aborted records.
    pub(super) fn rebuild_lost_aborts(&mut self, fx: &mut impl Emit) {
        let lost = self.inventory.segments.iter().find(|listed| {
            let index = self.found.get(&FileName::TransactionIndex(listed.base.0));
            index.copied().unwrap_or(0) < u64::from(listed.aborted) * ABORTED_ENTRY as u64
        });
        let Some(base) = lost.map(|listed| listed.base.0) else {
            return;
        };
        if self.keeps_indexes_of(base) {
            let text = format!("the transaction index of segment {base} is lost; rebuilding it");
            self.log.note(Level::Warn, &text, fx);
            self.validate_from(base);
        }
    }

    /// Whether the transaction index that was loaded for `base..upto` differs from the inventory.
    pub(super) fn has_wrong_aborts(&self, base: Offset, upto: Offset) -> bool {
        let segments = &self.inventory.segments;
        let Ok(at) = segments.binary_search_by_key(&base, |it| it.base) else {
            return false;
        };
        let listed = segments[at];
        let found = self
            .log
            .aborted
            .checksum(base, upto.min(self.inventory.end));
        listed.aborted > 0 && found != listed.aborted_checksum && self.keeps_indexes_of(base.0)
    }

    /// After a crash, the indexes from the recovery point on are rebuilt in any case.
    fn keeps_indexes_of(&self, base: i64) -> bool {
        base < self.first || !self.recovers()
    }

    /// Replaces the leader epochs of the inventory's records, because neither the checkpoint file
    /// nor the batches have a checksum for them.
    pub(super) fn restore_epochs(&mut self) {
        if self.inventory.epochs.is_empty() {
            return;
        }
        let loaded = self.log.epochs.known().entries();
        let later = loaded.iter().filter(|it| self.inventory.end <= it.1);
        let restored: Vec<(LeaderEpoch, Offset)> =
            self.inventory.epochs.iter().chain(later).copied().collect();
        let shared = loaded.iter().zip(&restored).take_while(|(a, b)| a == b);
        let shared = shared.count();
        let differing = loaded.get(shared).into_iter().chain(restored.get(shared));
        if let Some(from) = differing.map(|(_, start)| *start).min() {
            self.log.epochs.load(restored);
            self.log.epochs.differ_from(from);
        }
    }

    /// The offset below which the inventory determines the leader epochs.
    pub(super) fn epochs_known_to(&self) -> Offset {
        match self.inventory.epochs.is_empty() {
            true => Offset(0),
            false => self.inventory.end,
        }
    }

    /// A truncation within an intact batch removes all of that batch. Its first offsets are not
    /// missing then, although the owner still counts them as durable.
    pub(super) fn give_up_split_batch(
        &mut self,
        scanning: &SegmentScan,
        header: &Header,
        bytes: &Bytes,
    ) {
        let base = Offset(header.base_offset);
        let is_split = (scanning.expected..self.end).contains(&base);
        if let Start::Recover { from, .. } = &mut self.start
            && is_split
            && is_intact(bytes)
        {
            *from = scanning.expected.min(*from);
            self.inventory.end = scanning.expected.min(self.inventory.end);
        }
    }

    /// Whether a batch skips the inventory's end, at which a batch ended. Its base offset, which the
    /// CRC does not cover, is corrupt then.
    pub(super) fn skips_durable_end(&self, scanning: &SegmentScan, header: &Header) -> bool {
        let end = self.inventory.end.0;
        let expected = scanning.expected.0;
        let follows_gap = scanning.validated && expected < header.base_offset;
        let is_dense = !self.log.config.compact && self.log.compaction.cleaned.0 <= expected;
        let gap = match follows_gap && is_dense {
            true => Some(scanning.expected),
            false => self.distrusted_gap(scanning, header),
        };
        gap.is_some_and(|start| start.0 < end && end < header.next_offset())
    }
}
