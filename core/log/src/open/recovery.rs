//! Scans segments with a [`Verifier`], one slice per `settle`, while rebuilding leader epochs,
//! producer state and indexes. After a crash, the scan starts at the recovery point. After a clean
//! shutdown, it covers only the tail of the active segment. [`super::holes`] handles invalid bytes.
//!
//! Invariants:
//! - Valid batches: after opening, every byte from the first validated segment on belongs to an
//!   intact batch or to a recorded hole.
//! - Rewritten tail: batches accepted beyond the recovery point are rewritten; see
//!   [`super::batches`].

use std::ops::ControlFlow;

use bytes::Bytes;
use ottla_machine::{
    DiskOp, DiskOutput, Emit, Fault, File, LeaderEpoch, Level, Mode, Offset, Spend, sometimes,
};
use ottla_record::Header;

use crate::disk::file_names::{FileName, name};
use crate::disk::ops::PendingOp;
use crate::limits::{CORRUPT_RANGES, SLICE_BYTES};
use crate::open::segment_scan::{Finding, ScanStep, SegmentScan};
use crate::open::{Opening, OpeningStage};
use crate::segments::{Newest, newest_timestamp};
use crate::{CorruptRange, Expectations, IntactBatch, LogEvent, Verifier};

/// The reason why the scan stops before an intact batch.
enum Stop {
    Hole(CorruptRange),
    /// The batch is beyond the offset to truncate to.
    Truncate,
    /// The batch does not match the index entry at which the scan started.
    WrongIndex,
    /// The batch shows that [`SegmentScan::torn`] was durable.
    SecondEpoch,
}

impl Opening {
    /// Starts the scan where the known producer state ends, or at the first segment to validate if
    /// that is earlier.
    ///
    /// `resume` starts the scan within the active segment instead. It holds the segment's file, a
    /// position in it, and the expected last offset of the batch at that position.
    pub(crate) fn begin_scanning(
        &mut self,
        resume: Option<(File, u64, Option<i64>)>,
        fx: &mut impl Emit,
    ) {
        let known = self.log.segments.range(..=self.state_from.0).next_back();
        let from = known.map_or(i64::MIN, |(base, _)| *base).min(self.first);
        let rest = self.log.segments.range(from..).map(|(base, _)| *base);
        let mut scanning = SegmentScan::new(rest.collect(), self.first, self.state_from);
        let indexed = self
            .log
            .aborted
            .overlapping(Offset(from.max(0)), Offset(i64::MAX));
        self.indexed_aborts = indexed.collect();
        if self.recovers() {
            // The files may describe records that were lost, so rebuild the validated part from its
            // batches.
            let first = Offset(self.first);
            // Kafka's cleaner may have removed an epoch's first batch, but not beyond an inventory.
            let is_listed = self.inventory.all_epochs().next().is_some();
            if is_listed || !self.log.config.compact {
                let known_to = self.epochs_known_to();
                self.log.epochs.truncate_end(first.max(known_to));
            }
            self.log.aborted.forget(first, Offset(i64::MAX));
        }
        let Some((file, at, last)) = resume else {
            return self.next_segment(scanning, None, fx);
        };
        scanning.rest.clear();
        scanning.file = file;
        scanning.promised = last;
        scanning.resumed = true;
        let verifier = self.verifier(&scanning).starting_at(at, None);
        self.verify(scanning, verifier.into(), fx);
    }

    /// Opens the next segment. `end` is the end of the previous one, if that was validated.
    pub(super) fn next_segment(
        &mut self,
        mut scanning: SegmentScan,
        end: Option<Offset>,
        fx: &mut impl Emit,
    ) {
        while let Some(base) = scanning.rest.pop_front() {
            // Remove a segment that a compacted one replaces, or that is beyond the truncation
            // offset. The latter may be empty, so its batches cannot be relied on to show that.
            if let Some(end) = end.filter(|end| base < end.0 || self.end.0 < base) {
                if self.end.0 < base {
                    // A truncation into the gap before this segment is no loss.
                    self.known_end = self.known_end.min(end);
                }
                self.remove_segment(base);
                continue;
            }
            sometimes!(fx, "recovery validated more than one segment", if end.is_some());
            scanning.base = base;
            scanning.validated = base >= self.first;
            scanning.repaired_at = None;
            let mode = match (scanning.validated, self.is_missing(base)) {
                (true, true) => Mode::Fresh,
                (true, false) => Mode::Write,
                (false, false) => Mode::Read,
                (false, true) => {
                    self.skip_unvalidated_hole(Offset(base)..self.log.segments[&base].end);
                    continue;
                }
            };
            scanning.file = self.log.new_file();
            scanning.step = ScanStep::Opening;
            let swapped = self.swapped.contains(&base);
            let op = DiskOp::Open {
                dir: self.log.directory.dir,
                name: name(base, if swapped { "log.swap" } else { "log" }),
                file: scanning.file,
                mode,
            };
            self.log.ops.issue(PendingOp::Opening, op, fx);
            self.stage = OpeningStage::Scanning(Box::new(scanning));
            return;
        }
        self.finish_scan(scanning, fx);
    }

    pub(super) fn remove_segment(&mut self, base: i64) {
        let file = self.log.segments.remove(&base).and_then(|it| it.file());
        self.log.files_to_close.extend(file);
        self.removed.push(base);
    }

    /// A verifier for the entire current segment.
    pub(super) fn verifier(&self, scanning: &SegmentScan) -> Verifier {
        let base = scanning.base;
        // A compacted segment that is being swapped in overlaps those that it replaces.
        let is_swapped = self.swapped.contains(&base);
        let next = scanning.rest.front().filter(|_| !is_swapped);
        let is_active = scanning.rest.is_empty() && !is_swapped;
        let distrusts_gaps = is_active && self.peers.is_some_and(|it| it.distrusts_final_gap);
        let is_dense = !self.log.config.compact && self.log.compaction.cleaned.0 <= base;
        let expects = Expectations {
            end: next.copied().map(Offset),
            distrusts_gaps_from: match distrusts_gaps {
                true => self.was_durable_to(),
                false => Offset(i64::MAX),
            },
            boundary: match is_dense {
                // A truncation has lowered it to an offset that may be in a gap.
                true => (self.boundary < self.end).then_some(self.boundary),
                false => distrusts_gaps.then_some(self.inventory.end),
            },
            // The scan rebuilds the epochs that the inventory does not list.
            epochs: Some(self.inventory.epochs.clone()),
            epochs_end: self.epochs_certain_to(),
            // The epochs of adopted segments come from a file without a checksum.
            trusts_epochs: scanning.validated && self.peers.is_some() && !self.log.is_adopted(base),
            may_be_restored: self.has_listed_size(base) != Some(true),
            later_epochs: self.later_epochs.clone(),
            // Only an inventory of this log shows that the later batches are from this cluster.
            current_epoch: (self.peers)
                .filter(|_| distrusts_gaps && !self.was_clean)
                .and_then(|it| it.leader_epoch),
            ..Expectations::of_file(Offset(base), self.found[&FileName::Segment(base)])
        };
        Verifier::new(expects, SLICE_BYTES.of(self.log.switch))
    }

    /// Issues the verifier's next read, or handles the end of the segment.
    pub(super) fn verify(
        &mut self,
        mut scanning: SegmentScan,
        mut verifier: Box<Verifier>,
        fx: &mut impl Emit,
    ) {
        if CORRUPT_RANGES <= self.log.segments[&scanning.base].corrupt.len() {
            verifier.skip_rest("the segment has too many corrupt ranges");
        }
        let Some((at, len)) = verifier.next_read() else {
            return self.on_segment_read(scanning, &verifier, fx);
        };
        let file = scanning.file;
        let op = DiskOp::Read { file, at, len };
        self.log.ops.issue(PendingOp::Opening, op, fx);
        scanning.step = ScanStep::Reading(verifier);
        self.stage = OpeningStage::Scanning(Box::new(scanning));
    }

    /// Handles the completion of an operation of the scan.
    pub(crate) fn on_scanned(
        &mut self,
        mut scanning: SegmentScan,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
    ) -> Result<(), Fault> {
        let step = std::mem::replace(&mut scanning.step, ScanStep::Finishing);
        match (step, result?) {
            (ScanStep::Opening, DiskOutput::Opened { .. }) => self.scan_segment(scanning, fx),
            (ScanStep::Reading(verifier), DiskOutput::Read(bytes)) => {
                scanning.step = ScanStep::Verifying(verifier, bytes);
                self.stage = OpeningStage::Scanning(Box::new(scanning));
            }
            (ScanStep::Inspecting(finding), DiskOutput::Read(bytes)) => {
                self.on_inspected(scanning, finding, &bytes, fx);
            }
            (ScanStep::Repairing(Finding { hole, .. }), DiskOutput::Done) => {
                let start = Some(hole.offsets.start);
                let verifier = self
                    .verifier(&scanning)
                    .starting_at(hole.bytes.start, start);
                self.verify(scanning, verifier.into(), fx);
            }
            _ => return Err(Fault::Broken),
        }
        Ok(())
    }

    /// Scans the current segment from its start.
    fn scan_segment(&mut self, scanning: SegmentScan, fx: &mut impl Emit) {
        if scanning.validated {
            self.segment(scanning.base).begin(scanning.file);
        }
        let mut verifier = self.verifier(&scanning);
        if self.is_missing(scanning.base) {
            verifier.on_missing();
        }
        self.verify(scanning, verifier.into(), fx);
    }

    /// Verifies one slice, or completes a finished scan.
    pub(crate) fn settle_scanning(&mut self, fx: &mut impl Emit, out: &mut Vec<LogEvent>) {
        let stage = std::mem::replace(&mut self.stage, OpeningStage::Directory);
        let OpeningStage::Scanning(mut scanning) = stage else {
            unreachable!("only a scan has work for `settle`");
        };
        let step = std::mem::replace(&mut scanning.step, ScanStep::Finishing);
        let ScanStep::Verifying(mut verifier, bytes) = step else {
            return self.complete(fx);
        };
        fx.spend(Spend::Bytes, bytes.len());
        let mut stop = None;
        verifier.on_read(&bytes, |intact| {
            stop = self.on_intact(&mut scanning, intact, &bytes, out);
            match stop {
                Some(_) => ControlFlow::Break(()),
                None => ControlFlow::Continue(()),
            }
        });
        self.write_again(&mut scanning, fx);
        let scanning = *scanning;
        match stop {
            None => self.verify(scanning, verifier, fx),
            Some(Stop::Hole(hole)) => {
                let finding = Finding {
                    is_unreadable: !hole.is_readable(),
                    is_tail: false,
                    has_batches: true,
                    hole,
                };
                self.on_hole(scanning, finding, fx);
            }
            Some(Stop::Truncate) => self.on_truncation_offset(scanning, fx),
            Some(Stop::WrongIndex) => self.restart(scanning, fx),
            Some(Stop::SecondEpoch) => self.on_second_epoch(&scanning),
        }
    }

    fn on_intact(
        &mut self,
        scanning: &mut SegmentScan,
        intact: IntactBatch<'_>,
        slice: &Bytes,
        out: &mut Vec<LogEvent>,
    ) -> Option<Stop> {
        let header = intact.batch.header();
        if let Some((_, first_epoch)) = &mut scanning.torn {
            let epoch = header.partition_leader_epoch;
            return (*first_epoch.get_or_insert(epoch) < epoch).then_some(Stop::SecondEpoch);
        }
        if let Some(hole) = intact.after {
            return Some(Stop::Hole(hole.clone()));
        }
        if scanning.resumed && !self.matches_indexes(scanning, header) {
            return Some(Stop::WrongIndex);
        }
        if scanning.validated && self.end.0 < header.next_offset() {
            return Some(Stop::Truncate);
        }
        if let Some(trailing) = scanning.trailing {
            self.skip_trailing_holes(scanning);
            let hole = trailing.from..Offset(header.base_offset);
            self.take_listed_epochs(hole, LeaderEpoch(header.partition_leader_epoch));
        }
        let bytes = slice.slice_ref(intact.batch.bytes());
        self.queue_rewrite(scanning, intact.position, header, &bytes);
        self.take_batch(scanning, header, bytes, out);
        None
    }

    fn matches_indexes(&self, scanning: &mut SegmentScan, header: &Header) -> bool {
        let last = header.last_offset();
        let newest = self.log.segments[&scanning.base].newest;
        let misses_batch =
            |it: Newest| last <= it.offset && it.timestamp < newest_timestamp(header);
        scanning.promised.take().is_none_or(|it| it == last) && !newest.is_some_and(misses_batch)
    }

    fn on_segment_read(
        &mut self,
        mut scanning: SegmentScan,
        verifier: &Verifier,
        fx: &mut impl Emit,
    ) {
        if let Some((torn, _)) = scanning.torn.take() {
            return self.truncate_at(scanning, &torn, fx);
        }
        if let Some(tail) = verifier.tail() {
            let finding = Finding {
                hole: tail.clone(),
                is_tail: true,
                is_unreadable: verifier.has_unreadable_tail(),
                has_batches: verifier.tail_may_hide_batches(),
            };
            return self.on_hole(scanning, finding, fx);
        }
        let segment = &self.log.segments[&scanning.base];
        // A time index with offsets beyond the segment's end is invalid.
        if scanning.resumed && segment.newest.is_some_and(|it| segment.end.0 <= it.offset) {
            return self.restart(scanning, fx);
        }
        match self.gap_after(&scanning) {
            Some(finding) => self.on_hole(scanning, finding, fx),
            None => self.leave_segment(scanning, fx),
        }
    }

    pub(super) fn leave_segment(&mut self, scanning: SegmentScan, fx: &mut impl Emit) {
        if !scanning.validated {
            let purpose = PendingOp::Background("closing a segment");
            self.log
                .ops
                .issue(purpose, DiskOp::Close(scanning.file), fx);
        }
        let end = self.log.segments[&scanning.base].end;
        let end = scanning.validated.then_some(end);
        self.next_segment(scanning, end, fx);
    }

    /// Rescans the segment from its start because its indexes may be wrong.
    pub(super) fn restart(&mut self, mut scanning: SegmentScan, fx: &mut impl Emit) {
        sometimes!(fx, "the active segment's indexes did not match it");
        let base = scanning.base;
        let text =
            format!("rebuilding the indexes of segment {base}, which do not match its batches");
        self.log.note(Level::Warn, &text, fx);
        self.log.modified = true;
        scanning.resumed = false;
        scanning.promised = None;
        self.scan_segment(scanning, fx);
    }
}
