//! Scans segments and validates their batches, one slice per `settle`, while rebuilding leader
//! epochs, producer state and indexes. After a crash, the scan starts at the recovery point. After
//! a clean shutdown, it covers only the tail of the active segment.
//!
//! The log is truncated at the first invalid batch, unless that batch was durable. In that case the
//! log is marked as damaged and does not open, because truncating it would silently lose
//! acknowledged records.
//!
//! Invariants:
//! - Z1: after opening, every batch from the first validated segment on has a correct checksum and
//!   increasing offsets.
//! - Z2: batches accepted beyond the recovery point are rewritten; see [`super::batches`].

use ottla_machine::{
    DiskOp, DiskOutput, Emit, Fault, File, Level, Mode, Offset, Spend, planted, sometimes,
};

use crate::disk::file_names::{FileName, name};
use crate::disk::ops::Waiting;
use crate::limits::SLICE_BYTES;
use crate::open::batches::{Wrong, bad, keep, misplaced};
use crate::open::later_epochs::LaterEpochs;
use crate::open::segment_scan::{Looking, Over, SegmentScan};
use crate::open::{Opening, Stage};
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
            promised: None,
            resumed: false,
            over_once: false,
            applied: self.state_from,
            over: None,
            again: Vec::new(),
            again_at: 0,
            writing_again: 0,
            removed: Vec::new(),
            later_epochs: None,
            looking: None,
            looked_at: None,
            zeros: false,
        };
        if self.recovers() {
            // What the files say of the validated part may be of records that are gone; the batches know. Of a compacted log they do not
            // know all: an epoch may have begun with a batch that was left out since.
            if !self.log.config.compact || planted!(fx, "compacted-epochs-forgotten") {
                let first = Offset(self.first);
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
        self.ask_scanning(&mut scanning, fx);
        self.stage = Stage::Scanning(Box::new(scanning));
    }

    fn next_segment(&mut self, mut scanning: SegmentScan, fx: &mut impl Emit) {
        self.cut_at_hole(&mut scanning, fx);
        while let Some(base) = scanning.rest.pop_front() {
            // Its records are in the compacted segment before it; or it lies behind a cut, and may have no batch that would tell.
            let replaced =
                base < scanning.expected.0 && !self.swapped.is_empty() && base >= self.first;
            if replaced || (scanning.over_once && base > self.end.0) {
                scanning.removed.push(base);
                self.log.segments.remove(&base);
                continue;
            }
            sometimes!(fx, "recovery judged more than one segment", if scanning.over_once);
            scanning.base = base;
            scanning.jump = None;
            scanning.file = self.log.new_file();
            scanning.scan = None;
            scanning.validated = base >= self.first;
            scanning.over = None;
            scanning.looked_at = None;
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
            self.log.ops.issue(Waiting::Opening, op, fx);
            self.stage = Stage::Scanning(Box::new(scanning));
            return;
        }
        self.complete(&scanning, fx);
    }

    /// Truncates the log at a gap between two segments. The missing records were not yet durable
    /// when power failed, so nothing after them was acknowledged.
    ///
    /// A compacted log is exempt. It may have gaps from earlier compactions, and a crash cannot add
    /// one because it syncs before it rolls.
    fn cut_at_hole(&mut self, scanning: &mut SegmentScan, fx: &mut impl Emit) {
        let Start::Recover {
            from, log_start, ..
        } = self.start
        else {
            return;
        };
        let known = scanning.validated && scanning.over_once && scanning.expected >= from;
        // Below the log's start nothing is missed.
        let begins = scanning.expected.max(log_start);
        let hole = scanning.rest.front().is_some_and(|base| *base > begins.0);
        // A compaction may have left it, while the topic was compacted.
        let of_old = self.log.config.compact || scanning.expected < self.log.compaction.cleaned;
        if !known || !hole || of_old || planted!(fx, "crash-hole-kept") {
            return;
        }
        sometimes!(fx, "what lay behind a hole was given up");
        let end = scanning.expected;
        self.log.note(
            Level::Warn,
            &format!("what lay behind offset {end} was not durable; the log ends there"),
            fx,
        );
        for base in scanning.rest.drain(..) {
            self.log.segments.remove(&base);
            scanning.removed.push(base);
        }
    }

    pub(crate) fn ask_scanning(&mut self, scanning: &mut SegmentScan, fx: &mut impl Emit) {
        let file = scanning.file;
        if let Some((at, len)) = scanning.scan.as_mut().and_then(Scan::ask) {
            let op = DiskOp::Read { file, at, len };
            self.log.ops.issue(Waiting::Opening, op, fx);
        }
    }

    /// Handles the completion of an operation of the scan.
    pub(crate) fn on_scanned(
        &mut self,
        mut scanning: Box<SegmentScan>,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
    ) -> Result<(), Fault> {
        if let Some(looking) = scanning.looking.take() {
            self.on_looked(&mut scanning, looking, result, fx)?;
            self.stage = Stage::Scanning(scanning);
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
            self.ask_scanning(&mut scanning, fx);
        }
        self.stage = Stage::Scanning(scanning);
        Ok(())
    }

    /// Scans one slice.
    pub(crate) fn settle_scanning(&mut self, fx: &mut impl Emit, out: &mut Vec<LogEvent>) {
        match std::mem::replace(&mut self.stage, Stage::Directory) {
            Stage::Scanning(mut scanning) => {
                if scanning.over.is_none() {
                    self.slice(&mut scanning, fx, out);
                }
                if scanning.is_ready() && scanning.over.is_some() {
                    self.on_segment_read(*scanning, fx, out);
                } else {
                    self.stage = Stage::Scanning(scanning);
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
            match scan.advance() {
                Scanned::Batch {
                    position,
                    header,
                    bytes,
                } => {
                    fx.spend(Spend::Bytes, bytes.len());
                    if header.next_offset() > self.end.0 {
                        scanning.over = Some(Over::Cut);
                        break;
                    }
                    match self.validate_batch(scanning, &header, &bytes, replaces) {
                        Ok(()) => {
                            scanning.follow(position, &header);
                            keep(self, scanning, position, &header, &bytes);
                            self.take_batch(scanning, &header, bytes, out);
                        }
                        Err(Wrong::Batch(why))
                            if scanning.looked_at == Some(position)
                                && self.keeps_corrupt_batches(scanning, &header) =>
                        {
                            let base = header.base_offset;
                            let text = format!("the batch at offset {base} is damaged: {why}");
                            self.log.note(Level::Error, &text, fx);
                            self.pass_over(scanning, &header);
                        }
                        Err(why) => {
                            sometimes!(fx, "a whole batch was not believed");
                            scanning.over = Some(match why {
                                Wrong::Place => {
                                    misplaced(scanning, position, &header, self.was_durable_to())
                                }
                                Wrong::Batch(why) => bad(scanning, position, why),
                            });
                        }
                    }
                }
                Scanned::Wait => break,
                Scanned::End => scanning.over = Some(Over::End),
                Scanned::Torn { position, why } => {
                    scanning.over = Some(bad(scanning, position, &why.to_string()));
                }
            }
        }
        scanning.scan = Some(scan);
        self.write_again(scanning, fx);
        if scanning.over.is_none() {
            self.ask_scanning(scanning, fx);
        }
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
            // A time index that knows later offsets than there are was not this segment's.
            Some(Over::End) if scanning.resumed && !newest_fits => Over::Restart,
            Some(over) => over,
            None => Over::End,
        };
        match over {
            Over::Restart => self.restart(scanning, fx),
            Over::Cut => {
                let text = format!(
                    "what lay behind offset {} was another leader's and is cut off",
                    scanning.expected
                );
                self.log.note(Level::Info, &text, fx);
                self.end_here(scanning, fx);
            }
            Over::End if scanning.validated => {
                scanning.over_once = true;
                self.next_segment(scanning, fx);
            }
            Over::End | Over::Bad(..) if !scanning.validated => {
                if let Over::Bad(position, why) = over {
                    let text = format!(
                        "segment {} is damaged at {position}: {why}; producers after it are not remembered",
                        scanning.base
                    );
                    self.log.note(Level::Warn, &text, fx);
                }
                let op = DiskOp::Close(scanning.file);
                self.log
                    .ops
                    .issue(Waiting::Aside("a segment's file"), op, fx);
                self.next_segment(scanning, fx);
            }
            Over::End => {}
            Over::Bad(position, why) => self.on_bad(scanning, (position, why), fx, out),
            Over::Damaged(why, next) => match scanning.unflipped(next) {
                Some(right) if self.log.config.keeps_corrupt_batches => {
                    scanning.jump = None;
                    self.put_back(scanning, right, fx);
                }
                _ => self.log.refuse(&why, out),
            },
        }
    }

    /// Handles an invalid batch by attempting a repair, truncating the log or marking it as
    /// damaged.
    fn on_bad(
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
            scanning.over = Some(Over::Bad(position, why));
            self.search_later_epochs(&mut scanning, fx);
            self.stage = Stage::Scanning(Box::new(scanning));
            return;
        }
        let (base, expected) = (scanning.base, scanning.expected);
        let what = match scanning.zeros && scanning.looked_at == Some(position) {
            true => format!(
                "segment {base} has zeros from {position} on, where offset {expected} should be"
            ),
            false => format!(
                "segment {base} is damaged at {position}, where offset {expected} should be: {why}"
            ),
        };
        let later = scanning.later_epochs.as_ref().and_then(LaterEpochs::found);
        if scanning.looked_at != Some(position) {
            return self.look_closer(scanning, position, fx);
        }
        if let Some(later) = later {
            let text = format!(
                "{what}; a later epoch begins at {later}, so it was durable and is left as it is: restore the directory from a backup. \
                 To lose what lies behind it, cut the file off there"
            );
            return self.log.refuse(&text, out);
        }
        if scanning.expected < self.was_durable_to() {
            let cure = if self.log.config.one_epoch_per_run {
                "; restore the directory from a backup"
            } else {
                ". To cut the log off there, let it be recovered as after a crash: remove the clean-shutdown marker, and the partition \
                 from the recovery point checkpoint"
            };
            let text = format!("{what}; it was durable, so it is left as it is{cure}");
            return self.log.refuse(&text, out);
        }
        sometimes!(fx, "recovery cut off a torn batch");
        self.log
            .note(Level::Warn, &format!("{what}; the log ends there"), fx);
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
            scanning.looking = Some(Looking::LaterEpochs);
            self.log
                .ops
                .issue(Waiting::Opening, DiskOp::Read { file, at, len }, fx);
        }
    }

    /// Rescans the segment from its start because its indexes were wrong.
    fn restart(&mut self, mut scanning: SegmentScan, fx: &mut impl Emit) {
        sometimes!(fx, "the active segment's indexes did not fit it");
        self.log.note(
            Level::Warn,
            &format!(
                "the indexes of segment {} do not fit it and are rebuilt",
                scanning.base
            ),
            fx,
        );
        self.log.modified = true;
        self.read_anew(&mut scanning, fx);
        self.stage = Stage::Scanning(Box::new(scanning));
    }

    /// Resets the scan to the start of the current segment.
    pub(crate) fn read_anew(&mut self, scanning: &mut SegmentScan, fx: &mut impl Emit) {
        if let Some(segment) = self.log.segments.get_mut(&scanning.base) {
            segment.begin(scanning.file);
        }
        let end = scanning.end();
        scanning.resumed = false;
        scanning.promised = None;
        scanning.expected = Offset(scanning.base);
        scanning.scan = Some(Scan::new(scanning.file, 0, end, self.log.switch));
        self.ask_scanning(scanning, fx);
    }
}
