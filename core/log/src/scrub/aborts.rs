//! Checks the transaction index against the markers in the segments. The index has no checksum, and
//! a missing file is not an error, so `read_committed` consumers could otherwise see aborted records.
//!
//! A transaction may span segments. The check therefore runs only while the segments are verified in
//! order from the first one, and none of them is corrupt.

use std::collections::BTreeMap;

use ottla_machine::{Emit, Level, Offset, sometimes};
use ottla_record::Batch;

use crate::Log;
use crate::disk::file_names::name;
use crate::indexes::Aborted;
use crate::rewrites::Purpose;
use crate::transactions::marker;

/// The transactions that the batches so far have shown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SeenTransactions {
    /// The log start offset. Earlier batches do not count.
    start: i64,
    /// The first offset of each open transaction, by producer ID.
    open: BTreeMap<i64, i64>,
    /// The latest marker of each producer in the current segment.
    markers: BTreeMap<i64, i64>,
    /// The aborted transactions of the current segment, each with the smallest possible first offset.
    aborted: Vec<(Aborted, i64)>,
}

impl SeenTransactions {
    pub(super) fn starting_at(start: Offset) -> SeenTransactions {
        SeenTransactions {
            start: start.0,
            ..SeenTransactions::default()
        }
    }

    pub(super) fn add(&mut self, batch: &Batch<'_>) {
        let header = batch.header();
        // Compaction leaves empty batches of aborted transactions, and removes their entries.
        if !header.is_transactional()
            || header.records_count == 0
            || header.last_offset() < self.start
        {
            return;
        }
        let producer_id = header.producer_id;
        let offset = header.base_offset;
        if !header.is_control() {
            self.open.entry(producer_id).or_insert(offset);
        } else if let Some(marker) = marker(header, batch.bytes()) {
            let previous = self.markers.insert(producer_id, offset);
            if let (Some(first), false) = (self.open.remove(&producer_id), marker.commit) {
                let aborted = Aborted {
                    producer_id,
                    first,
                    last: offset,
                    last_stable: self.open.values().copied().fold(offset + 1, i64::min),
                };
                self.aborted
                    .push((aborted, previous.map_or(0, |it| it + 1)));
            }
        }
    }
}

impl Log {
    /// Corrects the index entries of the verified segment at `base`, and forgets that segment.
    pub(super) fn correct_aborts(
        &mut self,
        base: i64,
        seen: &mut SeenTransactions,
        fx: &mut impl Emit,
    ) {
        seen.markers.clear();
        let mut wrong = 0;
        for (aborted, least) in std::mem::take(&mut seen.aborted) {
            let from = Offset(aborted.last);
            // The first batches of a transaction may have been deleted.
            let is_its = |it: &Aborted| {
                (it.producer_id, it.last) == (aborted.producer_id, aborted.last)
                    && (least..=aborted.first).contains(&it.first)
            };
            if !self.aborted.candidates(from, from.plus(1)).any(is_its) {
                self.aborted.forget(from, from.plus(1));
                self.aborted.add(aborted);
                wrong += 1;
            }
        }
        if wrong == 0 {
            return;
        }
        sometimes!(fx, "the scrubber corrected a transaction index");
        let text = format!(
            "the transaction index of segment {base} has {wrong} missing or wrong entries; \
             rewriting it"
        );
        self.note(Level::Warn, &text, fx);
        if self.written_position().0 == Offset(base) {
            // The index of the active segment is written at a roll or a shutdown.
            self.modified = true;
        } else {
            let bytes = self
                .aborted
                .to_bytes(Offset(base), self.segments[&base].end);
            (self.rewrites).push(Purpose::Aborted(base), name(base, "txnindex"), bytes);
        }
    }
}
