//! Finds durable data that is gone, by comparing a log's files with its stored inventory, its
//! recovery point and its markers. A lost segment is listed as if it existed, and becomes a hole.

use ottla_machine::{Emit, LeaderEpoch, Level, Offset, sometimes};

use crate::Start;
use crate::disk::file_names::FileName;
use crate::indexes::ABORTED_ENTRY;
use crate::inventory::ListedSegment;
use crate::open::Opening;
use crate::segments::Segment;

impl Opening {
    /// Determines how far the log is known to have reached.
    pub(super) fn find_known_end(&mut self) {
        let mut known_end = self.recovery_point().max(self.inventory.end);
        for file in self.found.keys() {
            match *file {
                FileName::Unconfirmed(end) => self.marked_end = Some(Offset(end)),
                FileName::Unreplayed(from) => _ = self.marked_hole.get_or_insert(Offset(from)),
                FileName::Guessed(from) => _ = self.marked_guess.get_or_insert(Offset(from)),
                // A clean shutdown writes a snapshot at the log end offset.
                FileName::Snapshot(end) if !self.recovers() => {
                    known_end = known_end.max(Offset(end));
                }
                _ => {}
            }
        }
        self.boundary = known_end;
        let known_end = self.marked_end.map_or(known_end, |it| it.max(known_end));
        self.known_end = known_end.min(self.end);
    }

    fn recovery_point(&self) -> Offset {
        match self.start {
            Start::Recover { from: end, .. } | Start::Clean { end, .. } => end,
            Start::Absent => Offset(0),
        }
    }

    /// The offset below which the log was durable at startup. A crash cannot explain corruption
    /// below it.
    pub(super) fn was_durable_to(&self) -> Offset {
        match self.was_clean {
            true => Offset(i64::MAX),
            false => self.recovery_point().max(self.inventory.end),
        }
    }

    /// Adds the missing segments to the listing, and restores the lengths of truncated ones.
    pub(super) fn list_lost_segments(&mut self, fx: &mut impl Emit) {
        if self.log.config.compact {
            self.merge_replaced_segments();
        }
        let listed = self.inventory.segments.iter();
        let listed = listed.map(|it| (it.base.0, self.least_size(it)));
        let mut expected: Vec<(i64, u64)> = listed.collect();
        expected.extend(self.indexed_segments().map(|base| (base, 0)));
        expected.extend(self.emptied_segments().map(|base| (base, 1)));
        let last = self.bases().next_back();
        if self.peers.is_some() {
            // Replication appends the segments after the last one.
            expected.retain(|(base, _)| Some(*base) <= last);
        } else if last.is_none() && expected.is_empty() && !self.log.config.owner_checks_end {
            let start = self.log_start();
            expected.extend((start < self.known_end).then_some((start.0, 0)));
        }
        for (base, bytes) in expected {
            let len = self.found.get(&FileName::Segment(base)).copied();
            if len.is_none_or(|len| len < bytes) {
                sometimes!(fx, "a durable segment was missing or too short");
                self.lost.entry(base).or_insert(len);
                self.found.insert(FileName::Segment(base), bytes.max(1));
            }
        }
    }

    /// Whether a segment's file has its listed size, or may have any. `None` if it is not listed.
    pub(super) fn has_listed_size(&self, base: i64) -> Option<bool> {
        let segments = &self.inventory.segments;
        let listed = segments.binary_search_by_key(&base, |it| it.base.0).ok()?;
        Some([0, self.len_of(base)].contains(&segments[listed].bytes))
    }

    /// A segment without a listed size is being compacted or truncated. Only a truncation may empty
    /// it, and the inventory then ends before the next segment.
    fn least_size(&self, listed: &ListedSegment) -> u64 {
        let mut next = self.found.range(FileName::Segment(listed.base.0 + 1)..);
        let is_sealed = matches!(next.next(),
            Some((FileName::Segment(base), _)) if *base <= self.inventory.end.0);
        listed.bytes.max(u64::from(is_sealed))
    }

    /// Kafka or an earlier release may have compacted the log, and crashed before anything outdated
    /// the inventory. A segment whose size has changed therefore stands for the missing ones after
    /// it. It counts as too short, so its batches show whether any of their offsets are lost.
    fn merge_replaced_segments(&mut self) {
        let found = &self.found;
        self.inventory.segments.dedup_by(|next, first| {
            let from = FileName::Segment(first.base.0);
            let mut files = found.range(from..=FileName::Segment(i64::MAX));
            let len = match (files.next(), files.next()) {
                (Some((file, len)), Some((FileName::Segment(end), _)))
                    if *file == from && *len != first.bytes && next.base.0 < *end =>
                {
                    *len
                }
                _ => return false,
            };
            first.bytes = (first.bytes + next.bytes).max(len + 1);
            first.aborted = first.aborted.saturating_add(next.aborted);
            first.aborted_checksum = first.aborted_checksum.wrapping_add(next.aborted_checksum);
            true
        });
    }

    /// The durable segments whose offset index shows that they existed. Only compaction removes a
    /// segment between two others.
    fn indexed_segments(&self) -> impl Iterator<Item = i64> {
        let is_dense = !self.log.config.compact && !self.log.config.owner_checks_end;
        let first = self.bases().next().unwrap_or(i64::MAX);
        let first = first.max(self.log.compaction.cleaned.0);
        let last = self.bases().next_back().unwrap_or(0);
        let inner = first..last.min(self.known_end.0);
        let is_reliable = is_dense && self.swapped.is_empty();
        self.found.keys().filter_map(move |file| match file {
            FileName::OffsetIndex(base) if is_reliable && inner.contains(base) => Some(*base),
            _ => None,
        })
    }

    /// The sealed segments that are empty, although durable records had their offsets.
    fn emptied_segments(&self) -> impl Iterator<Item = i64> {
        let is_dense = !self.log.config.compact && !self.log.config.owner_checks_end;
        let dense = self.log.compaction.cleaned.0..self.known_end.0;
        let bounds = self.bases().zip(self.bases().skip(1));
        bounds.filter_map(move |(base, end)| {
            let is_empty = self.found[&FileName::Segment(base)] == 0;
            let had_records = is_dense && dense.contains(&base) && self.log_start().0 < end;
            (is_empty && had_records).then_some(base)
        })
    }

    pub(super) fn is_missing(&self, base: i64) -> bool {
        self.lost.get(&base) == Some(&None)
    }

    /// The real length of a segment's file.
    pub(super) fn len_of(&self, base: i64) -> u64 {
        let found = self.found.get(&FileName::Segment(base)).copied();
        self.lost.get(&base).map_or(found, |it| *it).unwrap_or(0)
    }

    /// Records the lost segments that the scan may not reach.
    pub(super) fn record_lost_segments(&mut self) {
        let last = self.bases().next_back();
        for (base, len) in self.lost.clone() {
            if Some(base) == last {
                self.validate_from(base);
            } else if len.is_some() {
                self.log.suspect(Offset(base));
            } else {
                let segment = self.segment(base);
                *segment = Segment::missing(Offset(base)..segment.end, segment.size);
            }
        }
    }

    /// Makes the scan include a segment that may be from before a truncation: a leader epoch starts
    /// in it, and it has changed.
    pub(super) fn validate_restored_segments(&mut self) {
        if self.peers.is_none() {
            return;
        }
        let starts = self.inventory.epochs.iter().map(|(_, start)| start.0);
        let mut bases =
            starts.filter_map(|it| Some(*self.log.segments.range(..=it).next_back()?.0));
        let is_restored = |base: &i64| {
            let is_own = !self.is_missing(*base) && !self.log.is_adopted(*base);
            *base < self.first && is_own && self.has_listed_size(*base) == Some(false)
        };
        if let Some(base) = bases.find(is_restored) {
            self.validate_from(base);
        }
    }

    /// Whether a compacted segment may have been replaced with an earlier copy. The cleaner would
    /// then remove a tombstone, but not the records that it has deleted.
    pub(super) fn may_predate_compaction(&self) -> bool {
        let mut compacted = self.log.segments.range(..self.log.compaction.cleaned.0);
        let has_changed =
            |base: i64| !self.is_missing(base) && self.has_listed_size(base) == Some(false);
        self.log.config.compact && compacted.any(|(base, _)| has_changed(*base))
    }

    /// Makes the scan repeat the part of the log after a hole that an earlier recovery has skipped.
    pub(super) fn replay_from_marker(&mut self) {
        let Some(Offset(from)) = self.marked_hole else {
            return;
        };
        let floor = self.bases().rfind(|base| *base <= from);
        let first = floor.or(self.bases().next());
        self.validate_from(first.unwrap_or(0));
        // No replay can improve the snapshot at the first segment, even if it follows the hole.
        let last_complete = from.max(first.unwrap_or(0));
        self.incomplete_snapshots = self.log.snapshots.split_off(&(last_complete + 1));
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
        self.later_epochs = match self.inventory.all_epochs().next() {
            Some(_) => self.inventory.later_epochs.clone(),
            // Only the log's first batch has no predecessor, and needs the file.
            None => Vec::from_iter(self.log.epochs.known().entries().first().copied()),
        };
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
}
