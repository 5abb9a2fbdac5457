//! A replica that has a record, but never receives its tombstone or transaction marker, serves that
//! record for good. Each log therefore stores its *erased offset*: compaction has removed no
//! tombstone or marker at or beyond it. The name of an empty file, `<offset>.erased`, has it.
//!
//! | this log, when another replica supplies records | [`Continuity`] |
//! |---|---|
//! | ends at or beyond the supplier's erased offset | intact |
//! | has no local records | pending until it has stored that offset as its own, then intact |
//! | was empty when this [`Supplier`] sent its first records | intact |
//! | otherwise | broken |
//!
//! Kafka reports no erased offset. Its high watermark replaces that if this log is empty, has not
//! reached its own erased offset, or has received nothing for `delete.retention.ms`.
//!
//! Invariants:
//! - Stored first: the file is durable before a swap removes a tombstone, and before the log takes
//!   records from a replica that has removed one.
//! - Reported last: the offset rises only with the swap. A supplier that reports it no longer has
//!   the records that the removed tombstones have deleted.

use ottla_machine::{NodeId, Now, Offset};

use crate::Log;
use crate::disk::file_names::{ERASED, name};
use crate::rewrites::Purpose;

/// The replica that has responded to a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Supplier {
    /// Its node.
    pub node: NodeId,
    /// Its [`Log::erased_offset`], unless it runs Kafka or Ottla 0.4.0.
    pub erased_offset: Option<Offset>,
}

/// Whether a log may append the records of a [`Supplier`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Continuity {
    /// It may, because it cannot miss a tombstone or a marker.
    Intact,
    /// It first stores the supplier's erased offset. The caller fetches the records again.
    Pending,
    /// It may have records whose tombstones or markers the supplier has removed.
    Broken,
}

/// The erased offset of one log.
#[derive(Clone, Debug, Default)]
pub(crate) struct Erased {
    offset: Offset,
    /// The offset that the file has to have. A log that was never compacted needs no file.
    wanted: Option<Offset>,
    /// The offset that the file has.
    stored: Option<Offset>,
    /// The supplier from which the log has started empty, until it has passed its erased offset.
    supplier: Option<Supplier>,
    /// Whether another program may have compacted the log since the file was written.
    may_be_outdated: bool,
}

impl Erased {
    pub(crate) fn is_stored(&self) -> bool {
        self.wanted == self.stored
    }

    /// Requests the file for a swap that removes tombstones or markers below `offset`.
    pub(crate) fn prepare(&mut self, offset: Offset) {
        self.wanted = self.wanted.max(Some(offset));
    }

    /// Raises the offset, because that swap has taken effect.
    pub(crate) fn raise(&mut self, offset: Offset) {
        self.offset = self.offset.max(offset);
    }
}

impl Log {
    /// The offset from which this log has every tombstone and transaction marker that still applies.
    pub fn erased_offset(&self) -> Offset {
        self.erased.offset
    }

    /// Whether the log is empty, or has not reached the erased offset of its supplier.
    pub fn is_copying(&self) -> bool {
        self.assigned() <= self.local_start() || self.assigned() < self.erased.offset
    }

    /// Tells a log that has just started to open that Kafka or an earlier release may have run since
    /// it was last open.
    pub fn distrust_erased_offset(&mut self) {
        if let Some(opening) = &mut self.opening {
            opening.log.erased.may_be_outdated = true;
        }
    }

    /// Decides whether the log may append the records of a response with this high watermark.
    pub fn continue_from(
        &mut self,
        now: Now,
        supplier: Supplier,
        high_watermark: Offset,
    ) -> Continuity {
        let end = self.assigned();
        let is_empty = end <= self.local_start();
        let is_same = self.erased.supplier == Some(supplier);
        let is_copying = is_same || self.is_copying();
        let erased = match supplier.erased_offset {
            Some(reported) => reported,
            None if self.config.compact && (is_copying || self.was_absent(now)) => high_watermark,
            None => Offset(0),
        };
        if erased <= end {
            self.end_copy();
            return Continuity::Intact;
        }
        if !is_same && !is_empty {
            return Continuity::Broken;
        }
        if !is_same {
            self.erased.supplier = Some(supplier);
            self.erased.offset = erased;
            self.erased.wanted = Some(erased);
        }
        if !self.erased.is_stored() {
            self.request_directory();
            return Continuity::Pending;
        }
        Continuity::Intact
    }

    /// Forgets a supplier that no longer leads, because its log may be another one when it leads
    /// again. A new epoch of the same leader must not end a copy: each replacement causes one, so
    /// two copies would restart each other forever.
    pub fn follow_supplier(&mut self, leader: NodeId) {
        self.erased.supplier.take_if(|it| it.node != leader);
    }

    /// Limits the erased offset to the log's end, because all later records will be complete. It is
    /// higher after a truncation, or if the log has not reached its supplier's.
    pub fn end_copy(&mut self) {
        let end = self.assigned();
        self.erased.supplier = None;
        self.erased.offset = self.erased.offset.min(end);
        self.erased.wanted = self.erased.wanted.min(Some(end));
    }

    /// Whether a tombstone that was written after this log's last batch may have expired.
    fn was_absent(&self, now: Now) -> bool {
        let now = now.without_gap();
        let last = self.segments.values().rfind(|it| 0 < it.size);
        last.is_some_and(|it| {
            self.config.delete_retention_ms <= now.age_ms(it.arrival.timestamp(now))
        })
    }

    /// Takes the offset from the files that opening has found, in ascending order. Kafka and earlier
    /// releases write none, and may have removed any tombstone in the compacted range.
    pub(crate) fn adopt_erased(&mut self, mut found: Vec<Offset>) {
        let stored = found.pop();
        let stale = found.into_iter().map(|it| name(it.0, ERASED));
        self.doubts.stale_markers.extend(stale);
        let cleaned = self.compaction.cleaned.min(self.written);
        let is_unknown = stored.is_none() || self.erased.may_be_outdated;
        let assumed = (is_unknown && Offset(0) < cleaned).then_some(cleaned);
        let wanted = stored.max(assumed);
        self.erased = Erased {
            offset: wanted.unwrap_or_default(),
            wanted,
            stored,
            ..Erased::default()
        };
    }

    pub(crate) fn is_erased_file_due(&self) -> bool {
        !self.erased.is_stored() && self.directory().is_some()
    }

    /// Queues the file if it is out of date.
    pub(crate) fn write_erased_file(&mut self) {
        if let Some(offset) = self.erased.wanted.filter(|_| self.is_erased_file_due()) {
            let file = name(offset.0, ERASED);
            self.doubts.stale_markers.retain(|it| *it != file);
            self.rewrites
                .push(Purpose::Erased(offset), file, Vec::new());
        }
    }

    pub(crate) fn on_erased_file_written(&mut self, offset: Offset) {
        let old = self.erased.stored.replace(offset);
        let old = old.map(|it| name(it.0, ERASED));
        self.doubts.stale_markers.extend(old);
    }
}
