//! Scans segments and validates their batches, one slice per `settle`, while rebuilding leader
//! epochs, producer state and indexes. After a crash, the scan starts at the recovery point. After
//! a clean shutdown, it covers only the tail of the active segment.
//!
//! The log is truncated at the first invalid batch, unless that batch was durable. In that case the
//! log is marked as corrupt and does not open, because truncating it would silently lose
//! acknowledged records.
//!
//! Invariants:
//! - Valid batches: after opening, every batch from the first validated segment on has a correct
//!   checksum and increasing offsets.
//! - Rewritten tail: batches accepted beyond the recovery point are rewritten; see
//!   [`super::batches`].

use ottla_machine::{DiskOp, DiskOutput, Emit, Fault, File, Level, Mode, Offset, Spend, sometimes};

use crate::disk::file_names::{FileName, name};
use crate::disk::ops::PendingOp;
use crate::limits::SLICE_BYTES;
use crate::open::batches::{BatchError, bad, misplaced, queue_rewrite};
use crate::open::later_epochs::LaterEpochs;
use crate::open::losses::ACCEPT_LOSS;
use crate::open::segment_scan::{RepairStep, ScanEnd, SegmentScan, ValidBatch};
use crate::open::{Opening, OpeningStage, gaps};
use crate::segments::scan::{Scan, Scanned};
use crate::{LogEvent, Start};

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
        let mut scanning = SegmentScan {
            rest: self
                .log
                .segments
                .range(from..)
                .map(|(base, _)| *base)
                .collect(),
            base: self.first,
            file: File(0),
            scan: None,
            validated: true,
            expected: Offset(self.first),
            jump: None,
            unconfirmed: None,
            promised: None,
            resumed: false,
            finished_a_segment: false,
            applied: self.state_from,
            over: None,
            again: Vec::new(),
            again_at: 0,
            writing_again: 0,
            removed: Vec::new(),
            later_epochs: None,
            repair_step: None,
            repair_tried_at: None,
            zeros: false,
        };
        if self.recovers() {
            // The files may describe records that were lost, so rebuild the validated part from its
            // batches. A compacted log keeps its epochs, because Kafka's cleaner may have removed an
            // epoch's first batch.
            if !self.log.config.compact {
                let first = Offset(self.first).max(self.epochs_known_to());
                self.log.epochs.truncate_end(first);
            }
            self.log
                .aborted
                .forget(Offset(self.first), Offset(i64::MAX));
        }
        let Some((file, at, last)) = resume else {
            return self.next_segment(scanning, fx);
        };
        let size = self.log.segments.get(&self.first).map_or(0, |_| {
            self.found
                .get(&FileName::Segment(self.first))
                .copied()
                .unwrap_or(0)
        });
        scanning.rest.clear();
        scanning.file = file;
        scanning.promised = last;
        scanning.resumed = true;
        scanning.scan = Some(Scan::new(file, at, size, self.log.switch));
        self.read_next_chunk(&mut scanning, fx);
        self.stage = OpeningStage::Scanning(Box::new(scanning));
    }

    fn next_segment(&mut self, mut scanning: SegmentScan, fx: &mut impl Emit) {
        self.truncate_at_gap(&mut scanning, fx);
        while let Some(base) = scanning.rest.pop_front() {
            // Remove a segment that a compacted one replaces, or that is beyond the truncation
            // offset. The latter may be empty, so its batches cannot be relied on to show that.
            let replaced =
                base < scanning.expected.0 && !self.swapped.is_empty() && base >= self.first;
            if replaced || (scanning.finished_a_segment && base > self.end.0) {
                scanning.removed.push(base);
                self.log.segments.remove(&base);
                continue;
            }
            sometimes!(fx, "recovery validated more than one segment", if scanning.finished_a_segment);
            scanning.base = base;
            scanning.jump = None;
            scanning.file = self.log.new_file();
            scanning.scan = None;
            scanning.validated = base >= self.first;
            scanning.over = None;
            scanning.repair_tried_at = None;
            let swapped = self.swapped.contains(&base);
            let op = DiskOp::Open {
                dir: self.log.directory.dir,
                name: name(base, if swapped { "log.swap" } else { "log" }),
                file: scanning.file,
                mode: if scanning.validated {
                    Mode::Write
                } else {
                    Mode::Read
                },
            };
            self.log.ops.issue(PendingOp::Opening, op, fx);
            self.stage = OpeningStage::Scanning(Box::new(scanning));
            return;
        }
        self.complete(&scanning, fx);
    }

    /// Truncates the log at a gap between two segments. The missing records were not yet durable
    /// when power failed, so nothing after them was acknowledged.
    ///
    /// A compacted log is exempt. It may have gaps from earlier compactions, and a crash cannot add
    /// one because it syncs before it rolls.
    fn truncate_at_gap(&mut self, scanning: &mut SegmentScan, fx: &mut impl Emit) {
        let Start::Recover {
            from, log_start, ..
        } = self.start
        else {
            return;
        };
        let known = scanning.validated && scanning.finished_a_segment && scanning.expected >= from;
        // A gap below the log start offset loses nothing.
        let begins = scanning.expected.max(log_start);
        let gap = scanning.rest.front().is_some_and(|base| *base > begins.0);
        // The gap may date from a time when the topic was compacted.
        let from_compaction =
            self.log.config.compact || scanning.expected < self.log.compaction.cleaned;
        if !known || !gap || from_compaction {
            return;
        }
        sometimes!(fx, "recovery truncated a log at a gap between segments");
        self.log.discarded_tail = true;
        let end = scanning.expected;
        self.log.note(
            Level::Warn,
            &format!(
                "truncating to offset {end}: the segments after it follow a gap and were not \
             durable"
            ),
            fx,
        );
        for base in scanning.rest.drain(..) {
            self.log.segments.remove(&base);
            scanning.removed.push(base);
        }
    }

    pub(crate) fn read_next_chunk(&mut self, scanning: &mut SegmentScan, fx: &mut impl Emit) {
        let file = scanning.file;
        if let Some((at, len)) = scanning.scan.as_mut().and_then(Scan::ask) {
            let op = DiskOp::Read { file, at, len };
            self.log.ops.issue(PendingOp::Opening, op, fx);
        }
    }

    /// Handles the completion of an operation of the scan.
    pub(crate) fn on_scanned(
        &mut self,
        mut scanning: Box<SegmentScan>,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
    ) -> Result<(), Fault> {
        if let Some(repair_step) = scanning.repair_step.take() {
            self.on_repair_step(&mut scanning, repair_step, result, fx)?;
            self.stage = OpeningStage::Scanning(scanning);
            return Ok(());
        }
        match (&mut scanning.scan, result?) {
            (Some(scan), DiskOutput::Read(bytes)) => scan.feed(bytes),
            (None, DiskOutput::Opened { len }) => {
                scanning.scan = Some(Scan::new(scanning.file, 0, len, self.log.switch));
                if let (true, Some(segment)) = (
                    scanning.validated,
                    self.log.segments.get_mut(&scanning.base),
                ) {
                    segment.begin(scanning.file);
                }
            }
            _ => return Err(Fault::Broken),
        }
        if scanning.over.is_none() {
            self.read_next_chunk(&mut scanning, fx);
        }
        self.stage = OpeningStage::Scanning(scanning);
        Ok(())
    }

    /// Scans one slice.
    pub(crate) fn settle_scanning(&mut self, fx: &mut impl Emit, out: &mut Vec<LogEvent>) {
        match std::mem::replace(&mut self.stage, OpeningStage::Directory) {
            OpeningStage::Scanning(mut scanning) => {
                if scanning.over.is_none() {
                    self.slice(&mut scanning, fx, out);
                }
                if scanning.is_ready() && scanning.over.is_some() {
                    self.on_segment_read(*scanning, fx, out);
                } else {
                    self.stage = OpeningStage::Scanning(scanning);
                }
            }
            stage => self.stage = stage,
        }
    }

    fn slice(&mut self, scanning: &mut SegmentScan, fx: &mut impl Emit, out: &mut Vec<LogEvent>) {
        let Some(mut scan) = scanning.scan.take() else {
            return;
        };
        let replaces = self.swapped.contains(&scanning.base);
        let until = scan.position() + SLICE_BYTES.of(self.log.switch) as u64;
        while scanning.over.is_none() && scan.position() < until {
            let next = scan.advance();
            if let Err(end) = self.resolve_gap(scanning, &next, out) {
                scanning.over = Some(end);
                break;
            }
            match next {
                Scanned::Batch {
                    position,
                    header,
                    bytes,
                } => {
                    fx.spend(Spend::Bytes, bytes.len());
                    if header.next_offset() > self.end.0 {
                        self.give_up_split_batch(scanning, &header, &bytes);
                        scanning.over = Some(ScanEnd::Truncate);
                        break;
                    }
                    match self.validate_batch(scanning, &header, &bytes, replaces) {
                        Ok(()) => {
                            let batch = ValidBatch {
                                position,
                                header,
                                bytes,
                            };
                            match self.needs_successor(scanning, &header) {
                                true => scanning.unconfirmed = Some(batch),
                                false => self.accept(scanning, batch, out),
                            }
                        }
                        Err(BatchError::Batch(why))
                            if scanning.repair_tried_at == Some(position)
                                && self.keeps_corrupt_batches(scanning, &header) =>
                        {
                            let base = header.base_offset;
                            let text = format!("the batch at offset {base} is corrupt: {why}");
                            self.log.note(Level::Error, &text, fx);
                            self.skip_corrupt_batch(scanning, &header);
                        }
                        Err(why) => {
                            sometimes!(fx, "a complete batch failed validation");
                            scanning.over = Some(match why {
                                BatchError::Place => {
                                    misplaced(scanning, position, &header, self.was_durable_to())
                                }
                                BatchError::Batch(why) => bad(scanning, position, why),
                            });
                        }
                    }
                }
                Scanned::Wait => break,
                Scanned::End => scanning.over = Some(ScanEnd::End),
                Scanned::Torn { position, why } => {
                    scanning.over = Some(bad(scanning, position, &why.to_string()));
                }
            }
        }
        scanning.scan = Some(scan);
        self.write_again(scanning, fx);
        if scanning.over.is_none() {
            self.read_next_chunk(scanning, fx);
        }
    }

    fn accept(&mut self, scanning: &mut SegmentScan, batch: ValidBatch, out: &mut Vec<LogEvent>) {
        scanning.follow(batch.position, &batch.header);
        queue_rewrite(self, scanning, batch.position, &batch.header, &batch.bytes);
        self.take_batch(scanning, &batch.header, batch.bytes, out);
    }

    /// Accepts the batch that waits for `next`, if there is one, or ends the scan before it.
    fn resolve_gap(
        &mut self,
        scanning: &mut SegmentScan,
        next: &Scanned,
        out: &mut Vec<LogEvent>,
    ) -> Result<(), ScanEnd> {
        if !matches!(next, Scanned::Wait)
            && let Some(batch) = scanning.unconfirmed.take()
        {
            gaps::confirm(scanning, &batch, next)?;
            self.accept(scanning, batch, out);
        }
        Ok(())
    }

    fn on_unconfirmed_gap(&mut self, scanning: SegmentScan, base: Offset, fx: &mut impl Emit) {
        sometimes!(fx, "recovery truncated a last batch after a gap");
        self.log.discarded_tail = true;
        let text = format!(
            "the last batch has base offset {base} where offset {} is expected, and the inventory \
             does not confirm that gap; truncating the log there",
            scanning.expected
        );
        self.log.note(Level::Warn, &text, fx);
        self.end_here(scanning, fx);
    }

    fn on_segment_read(
        &mut self,
        mut scanning: SegmentScan,
        fx: &mut impl Emit,
        out: &mut Vec<LogEvent>,
    ) {
        let newest_fits = self.log.segments.get(&scanning.base).is_none_or(|segment| {
            segment
                .newest
                .is_none_or(|newest| newest.offset < segment.end.0)
        });
        let over = match scanning.over.take() {
            // A time index with offsets beyond the segment's end is invalid.
            Some(ScanEnd::End) if scanning.resumed && !newest_fits => ScanEnd::Restart,
            Some(over) => over,
            None => ScanEnd::End,
        };
        match over {
            ScanEnd::Restart => self.restart(scanning, fx),
            ScanEnd::Truncate => {
                // The owner has logged the reason.
                let text = format!("the truncated log ends at offset {}", scanning.expected);
                self.log.note(Level::Debug, &text, fx);
                self.end_here(scanning, fx);
            }
            ScanEnd::End if scanning.validated => {
                scanning.finished_a_segment = true;
                self.next_segment(scanning, fx);
            }
            ScanEnd::End | ScanEnd::Invalid(..) if !scanning.validated => {
                if let ScanEnd::Invalid(position, why) = over {
                    let text = format!(
                        "segment {} is corrupt at position {position}: {why}; producer state \
                         after that position cannot be rebuilt",
                        scanning.base
                    );
                    self.log.note(Level::Warn, &text, fx);
                }
                let op = DiskOp::Close(scanning.file);
                self.log
                    .ops
                    .issue(PendingOp::Background("closing a segment"), op, fx);
                self.next_segment(scanning, fx);
            }
            ScanEnd::End => {}
            ScanEnd::UnconfirmedGap(base) => self.on_unconfirmed_gap(scanning, base, fx),
            ScanEnd::Invalid(position, why) => {
                self.on_invalid_batch(scanning, (position, why), fx, out)
            }
            ScanEnd::Corrupt(why, next) => match scanning.unflipped(next) {
                Some(right) if self.log.config.keeps_corrupt_batches => {
                    scanning.jump = None;
                    self.repair_base_offset(scanning, right, fx);
                }
                _ => self.log.mark_corrupt(&why, out),
            },
        }
    }

    /// Handles an invalid batch by attempting a repair, truncating the log or marking it as
    /// corrupt.
    fn on_invalid_batch(
        &mut self,
        mut scanning: SegmentScan,
        (position, why): (u64, String),
        fx: &mut impl Emit,
        out: &mut Vec<LogEvent>,
    ) {
        if self.log.config.one_epoch_per_run && scanning.later_epochs.is_none() {
            let end = scanning.end();
            let before = scanning.expected.plus(-1);
            scanning.later_epochs = Some(LaterEpochs::new(position, end, before));
            scanning.over = Some(ScanEnd::Invalid(position, why));
            self.search_later_epochs(&mut scanning, fx);
            self.stage = OpeningStage::Scanning(Box::new(scanning));
            return;
        }
        let (base, expected) = (scanning.base, scanning.expected);
        let what = match scanning.zeros && scanning.repair_tried_at == Some(position) {
            true => format!(
                "segment {base} has only zeros from position {position}, where offset \
                 {expected} is expected"
            ),
            false => format!(
                "segment {base} is corrupt at position {position}, where offset {expected} is \
                 expected: {why}"
            ),
        };
        let later = scanning.later_epochs.as_ref().and_then(LaterEpochs::found);
        if scanning.repair_tried_at != Some(position) {
            return self.start_repair(scanning, position, fx);
        }
        if let Some(later) = later {
            let text = format!(
                "{what}. The data was durable, because a later epoch starts at position \
                 {later}, so no files were changed. Restore the directory from a backup. To \
                 discard all records from the corrupt position on instead, truncate the file \
                 there"
            );
            return self.log.mark_corrupt(&text, out);
        }
        if scanning.expected < self.was_durable_to() {
            let remedy = if self.log.config.one_epoch_per_run {
                "Restore the directory from a backup".to_owned()
            } else {
                format!("To truncate the log there, {ACCEPT_LOSS}")
            };
            let text = format!("{what}. The data was durable, so no files were changed. {remedy}");
            return self.log.mark_corrupt(&text, out);
        }
        sometimes!(fx, "recovery truncated a torn batch");
        self.log.discarded_tail = true;
        self.log.note(
            Level::Warn,
            &format!("{what}; truncating the log there"),
            fx,
        );
        self.end_here(scanning, fx);
    }

    /// Ends the log after the last accepted batch and discards all later segments.
    fn end_here(&mut self, mut scanning: SegmentScan, fx: &mut impl Emit) {
        let later = scanning.rest.drain(..);
        for base in later {
            self.log.segments.remove(&base);
            scanning.removed.push(base);
        }
        self.complete(&scanning, fx);
    }

    /// Issues the next read of the search for later epochs after an invalid batch.
    pub(crate) fn search_later_epochs(&mut self, scanning: &mut SegmentScan, fx: &mut impl Emit) {
        let most = SLICE_BYTES.of(self.log.switch);
        if let Some((at, len)) = scanning
            .later_epochs
            .as_ref()
            .and_then(|later_epochs| later_epochs.ask(most))
        {
            let file = scanning.file;
            scanning.repair_step = Some(RepairStep::LaterEpochs);
            self.log
                .ops
                .issue(PendingOp::Opening, DiskOp::Read { file, at, len }, fx);
        }
    }

    /// Rescans the segment from its start because its indexes were wrong.
    fn restart(&mut self, mut scanning: SegmentScan, fx: &mut impl Emit) {
        sometimes!(fx, "the active segment's indexes did not match it");
        self.log.note(
            Level::Warn,
            &format!(
                "rebuilding the indexes of segment {}, which do not match its batches",
                scanning.base
            ),
            fx,
        );
        self.log.modified = true;
        self.rescan_segment(&mut scanning, fx);
        self.stage = OpeningStage::Scanning(Box::new(scanning));
    }

    /// Resets the scan to the start of the current segment.
    pub(crate) fn rescan_segment(&mut self, scanning: &mut SegmentScan, fx: &mut impl Emit) {
        if let Some(segment) = self.log.segments.get_mut(&scanning.base) {
            segment.begin(scanning.file);
        }
        let end = scanning.end();
        scanning.resumed = false;
        scanning.promised = None;
        scanning.expected = Offset(scanning.base);
        scanning.scan = Some(Scan::new(scanning.file, 0, end, self.log.switch));
        self.read_next_chunk(scanning, fx);
    }
}
