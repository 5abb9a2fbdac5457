//! The inventory of a log: a description of its durable data, which the owner stores outside the
//! partition directory and passes to the next opening. Kafka's files cannot show that a log has lost
//! its start or its end, or that a batch after the recovery point was durable. The list of segments
//! spares recovery from reading them to check [their chain](crate::Chain). `file` has the format.
//!
//! Invariants:
//! - Durable data only: an inventory's end and segments describe only flushed records.
//! - Epoch listed before written: a replicated log writes the first batch of a leader epoch only
//!   once every stored inventory has that epoch's start. If a crash or corruption destroys the
//!   batch, nothing else tells which replicas have the same records.
//! - Recorded before removed: a segment is deleted or compacted only once no stored inventory
//!   lists it. The owner reports that with [`Pins`].
//! - Lowered before written: an open log that has lost its end writes again only once no stored
//!   inventory ends beyond it. Recovery would take the new records for durable, and not sync them.
//! - First segment listed: an open compacted, tiered or replicated log rolls only once every stored
//!   inventory lists its first segment. No predecessor shows the loss of that one.

mod file;
mod partners;

use ottla_machine::{Emit, LeaderEpoch, Offset};

use crate::append::writer::WriteStep;
use crate::segments::Segment;
use crate::{Log, LogPhase};

pub use file::{FILE, InventoryEntry, InventoryFile};
pub use partners::Partners;

/// The durable data of one log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inventory {
    /// The offset below which all records are durable.
    pub end: Offset,
    /// The segments that must exist, in offset order.
    pub segments: Vec<ListedSegment>,
    /// The leader epochs that start below `end`, with their start offsets.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// The epochs of the later appends. Their records may never have been written.
    pub later_epochs: Vec<(LeaderEpoch, Offset)>,
    /// The base offset up to which segments may follow gaps, because Kafka or an earlier release has
    /// written them.
    pub unchained_to: Offset,
}

/// A segment that must exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedSegment {
    /// Its base offset.
    pub base: Offset,
    /// Its smallest possible size, which is 1 until all of it is flushed, and 0 if it is about to
    /// be compacted or truncated.
    pub bytes: u64,
    /// The smallest possible number of entries in its transaction index.
    pub aborted: u32,
    /// A checksum of those entries, because the index has none.
    pub aborted_checksum: u64,
}

impl ListedSegment {
    fn of_any_size(base: Offset) -> ListedSegment {
        ListedSegment {
            base,
            bytes: 0,
            aborted: 0,
            aborted_checksum: 0,
        }
    }
}

/// The segments, the end and the leader epoch that a stored inventory may list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pins {
    /// Segments from this base offset on must not be deleted.
    kept_from: Offset,
    /// Segments from this base offset on must not be compacted.
    unchanged_from: Offset,
    /// Recovery would not sync the records below this offset.
    end: Offset,
    /// Recovery would notice the loss of an entire segment with this base offset or a lower one.
    last_listed: Offset,
    /// The latest leader epoch and its start offset, if all stored inventories have the same.
    latest_epoch: Option<(LeaderEpoch, Offset)>,
}

impl Pins {
    /// The owner stores no inventory.
    pub const NONE: Pins = Pins::from(Offset(i64::MAX));
    /// Any segment may be listed, or none.
    pub const ALL: Pins = Pins::from(Offset(i64::MIN));

    const fn from(base: Offset) -> Pins {
        Pins {
            kept_from: base,
            unchanged_from: base,
            end: Offset(0),
            last_listed: base,
            latest_epoch: None,
        }
    }

    /// The same segments, of a log that a stored inventory may also lack.
    #[must_use]
    pub fn or_unlisted(self) -> Pins {
        Pins {
            last_listed: Offset(-1),
            latest_epoch: None,
            ..self
        }
    }

    /// The same segments, and a recovery point that is stored beside the inventory.
    #[must_use]
    pub fn with_recovery_point(self, point: Offset) -> Pins {
        Pins {
            end: self.end.max(point),
            ..self
        }
    }

    /// The offset below which recovery would not sync.
    pub fn end(self) -> Offset {
        self.end
    }

    /// The segments that either value pins.
    #[must_use]
    pub fn union(self, other: Pins) -> Pins {
        Pins {
            kept_from: self.kept_from.min(other.kept_from),
            unchanged_from: self.unchanged_from.min(other.unchanged_from),
            end: self.end.max(other.end),
            last_listed: self.last_listed.min(other.last_listed),
            latest_epoch: (self.latest_epoch).filter(|it| Some(*it) == other.latest_epoch),
        }
    }

    pub(crate) fn allow_deletion(self, base: i64) -> bool {
        base < self.kept_from.0
    }

    pub(crate) fn allow_compaction(self, base: i64) -> bool {
        base < self.unchanged_from.0
    }
}

impl Inventory {
    /// The inventory of a log that Kafka or an earlier release has left without one.
    pub fn foreign() -> Inventory {
        Inventory {
            unchained_to: Offset(i64::MAX),
            ..Inventory::default()
        }
    }

    /// The segments that this inventory pins while it is stored.
    pub fn pins(&self) -> Pins {
        let base_of = |it: Option<&ListedSegment>| it.map_or(Offset(i64::MAX), |it| it.base);
        Pins {
            kept_from: base_of(self.segments.first()),
            unchanged_from: base_of(self.segments.iter().find(|it| it.bytes > 0)),
            end: self.end,
            last_listed: self.segments.last().map_or(Offset(-1), |it| it.base),
            latest_epoch: self.all_epochs().next_back(),
        }
    }

    /// The leader epochs of the durable records and of the later appends, oldest first.
    pub(crate) fn all_epochs(&self) -> impl DoubleEndedIterator<Item = (LeaderEpoch, Offset)> {
        self.epochs.iter().chain(&self.later_epochs).copied()
    }

    /// Removes everything that a truncation to `end` may remove.
    pub fn truncate(&mut self, end: Offset) {
        self.end = self.end.min(end);
        // The segments that replace the truncated ones form a chain, and roll without a sync.
        self.unchained_to = self.unchained_to.min(end);
        self.epochs.retain(|(_, start)| *start < end);
        self.later_epochs.retain(|(_, start)| *start < end);
        // A segment that starts there stays, empty. The one before it keeps its size, which may be
        // the only evidence of a hole at its end. A truncation to offset 0 removes all files.
        self.segments.retain(|it| it.base <= end && Offset(0) < end);
        if let Some(last) = self.segments.last_mut() {
            *last = ListedSegment::of_any_size(last.base);
        }
    }
}

impl Log {
    /// Describes the durable data, apart from segments that are about to be deleted or compacted.
    pub fn inventory(&self) -> Inventory {
        let epochs = self.epochs_with_records();
        let durable = epochs.partition_point(|(_, start)| *start < self.flushed);
        let segments = self.segments.values();
        Inventory {
            end: self.flushed,
            segments: segments.filter_map(|it| self.listed(it)).collect(),
            epochs: epochs[..durable].to_vec(),
            later_epochs: epochs[durable..].to_vec(),
            unchained_to: self.unchained_to,
        }
    }

    fn epochs_with_records(&self) -> &[(LeaderEpoch, Offset)] {
        let all = self.epochs.known().entries();
        &all[..all.partition_point(|(_, start)| *start < self.assigned())]
    }

    /// Sets whether other nodes have replicas. The owner must store inventories of such a log.
    pub fn set_replicated(&mut self, is_replicated: bool) {
        self.is_replicated = is_replicated;
    }

    fn listed(&self, segment: &Segment) -> Option<ListedSegment> {
        let base = Offset(segment.base);
        if segment.size == 0 || segment.end <= self.start || self.flushed <= base {
            return None;
        }
        let exists = ListedSegment::of_any_size(base);
        let compaction = self.compaction.running.as_ref();
        if compaction.is_some_and(|it| it.may_replace(segment.base)) {
            // A compacted segment has the name of the first one that it replaces.
            let is_first = self.segments.keys().next() == Some(&segment.base);
            return is_first.then_some(exists);
        }
        if self.flushed < segment.end {
            return Some(ListedSegment { bytes: 1, ..exists });
        }
        let aborted = self.aborted.count(base, segment.end);
        Some(ListedSegment {
            base,
            bytes: segment.size,
            aborted: u32::try_from(aborted).unwrap_or(u32::MAX),
            aborted_checksum: self.aborted.checksum(base, segment.end),
        })
    }

    /// Removes from a stored inventory of this closed log what a truncation to `end` may remove.
    pub fn truncate_inventory(&self, inventory: &mut Inventory, end: Offset) {
        // The truncation cannot shorten a listed segment that an unlisted one follows.
        // If that one has no size to keep, a compaction may be replacing the unlisted ones.
        let last_listed = inventory.segments.last().filter(|it| 0 < it.bytes);
        if let Some((base, last_listed)) = self.segment_base(end).zip(last_listed)
            && last_listed.base < base
        {
            inventory.segments.push(ListedSegment::of_any_size(base));
        }
        inventory.truncate(end);
    }

    /// Pins further segments, because the owner is about to store an inventory. `pins` also covers
    /// the stored ones.
    pub fn pin(&mut self, pins: Pins) {
        self.pins = self.pins.union(pins);
        // A log that never waits is not unpinned, and would sync at its first roll.
        self.pins.last_listed = pins.last_listed;
    }

    /// Replaces the pins with those of the stored inventories, and resumes deletions.
    pub fn unpin(&mut self, remaining: Pins, fx: &mut impl Emit) {
        let has_changed = std::mem::replace(&mut self.pins, remaining) != remaining;
        if has_changed && self.phase == LogPhase::Open {
            self.remove_dropped(fx);
        }
    }

    /// Whether a write, a deletion or a compaction waits for the owner to store a new inventory.
    pub fn awaits_inventory(&self) -> bool {
        self.write_waits_for_inventory() || self.removal_waits_for_inventory()
    }

    pub(crate) fn write_waits_for_inventory(&self) -> bool {
        let waits = match self.writer.step {
            WriteStep::Listing(_) => self.roll_needs_inventory(),
            WriteStep::Idle => self.write_needs_inventory(),
            _ => false,
        };
        // The owner stores nothing for a closing log.
        waits && self.phase == LogPhase::Open && !self.writer.gives_up
    }

    /// Makes the next `settle` undo the appends that wait for an inventory, because the disk is
    /// too full to store one.
    pub fn on_inventory_rejected(&mut self) {
        self.writer.gives_up |= self.write_waits_for_inventory();
    }

    /// Whether a stored inventory would mislead recovery about the next write.
    pub(crate) fn write_needs_inventory(&self) -> bool {
        let is_below_listed_end = self.flushed < self.pins.end;
        self.wants_write() && (is_below_listed_end || self.starts_unlisted_epoch())
    }

    fn starts_unlisted_epoch(&self) -> bool {
        // Without peers, recovery keeps no hole beyond the inventory's end.
        if !self.is_replicated {
            return false;
        }
        let latest = self.epochs_with_records().last().copied();
        // The first batch of an empty log may start below its end.
        let queued = self.queue.batches.front().map(|it| it.header.base_offset);
        let unwritten = queued.map_or(self.written, |it| self.written.min(Offset(it)));
        let is_unwritten = latest.is_some_and(|(_, start)| unwritten <= start);
        is_unwritten && latest != self.pins.latest_epoch
    }

    /// Whether a roll would leave the first segment unlisted, although its loss could pass for
    /// compaction, or for the local retention of a tiered log.
    pub(crate) fn must_list_first_segment(&self) -> bool {
        // A replicated topic may become tiered before the loss is noticed. Its retention does not
        // wait, because a full disk may have no space for an inventory until it has deleted.
        let is_for_retention = self.writer.retention_rolls_at == Some(self.written);
        let may_hide_loss = self.config.compact || self.is_replicated;
        let must_list = self.config.tiered || may_hide_loss && !is_for_retention;
        must_list && (self.first_segment()).is_some_and(|it| self.pins.last_listed.0 < it.base)
    }

    /// Whether a new inventory would list such a segment.
    pub(crate) fn roll_needs_inventory(&self) -> bool {
        // A missing segment counts as one byte, and has nothing to lose.
        let first = self.first_segment().filter(|it| 1 < it.size);
        self.must_list_first_segment() && first.is_some_and(|it| self.listed(it).is_some())
    }

    fn first_segment(&self) -> Option<&Segment> {
        self.segments.values().find(|it| self.start < it.end)
    }

    /// Whether a deletion or a compaction waits for a new inventory.
    fn removal_waits_for_inventory(&self) -> bool {
        let dropped = self.retention.dropped.back();
        let compaction = self.compaction.running.as_ref();
        let is_pinned = dropped.is_some_and(|base| !self.pins.allow_deletion(*base))
            || compaction.is_some_and(|it| it.is_pinned(self));
        is_pinned && self.phase == LogPhase::Open
    }

    /// Whether retention would delete a segment after a new inventory. A compaction does not count,
    /// because it needs more space first.
    pub fn frees_space_after_inventory(&self) -> bool {
        // After DeleteRecords, the next retention check drops these segments.
        let passed = self.segments.values().take_while(|it| it.end <= self.start);
        let passed = passed.filter(|it| 0 < it.size).last();
        let dropped = self.retention.dropped.back().copied();
        let latest = passed.map(|it| it.base).max(dropped);
        let is_rolling = self.writer.retention_rolls_at == Some(self.written)
            && matches!(self.writer.step, WriteStep::Listing(_));
        is_rolling || latest.is_some_and(|base| !self.pins.allow_deletion(base))
    }
}
