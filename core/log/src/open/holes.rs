//! Decides what recovery does with bytes that are not intact batches, and where the log ends.
//!
//! A crash can tear only what was not durable. Such a write looks like corruption of records that
//! were acknowledged just before the crash, and only another replica can tell them apart.
//!
//! | finding | log with peers | log without peers | metadata log |
//! |---|---|---|---|
//! | one batch with a corrupt header | repair it | repair it | repair it |
//! | a hole in durable data | keep it | keep it | corrupt |
//! | a hole beyond that | keep it, doubt the end | truncate | truncate |
//! | a missing end of durable data | doubt the end | a hole | for the quorum to check |
//!
//! Invariants:
//! - No intact batch is discarded: a partition's truncation that removes one sets it aside.
//! - No readable trailing hole with peers: the log is truncated instead, and replication appends the rest.

use std::ops::Range;

use bytes::Bytes;
use ottla_machine::{DiskOp, Emit, LeaderEpoch, Level, Offset, ProducerId, WallMs, sometimes};

use crate::disk::file_names::{FileName, StrayKind, aside_name};
use crate::disk::ops::PendingOp;
use crate::indexes::Aborted;
use crate::limits::REPAIR_BYTES;
use crate::open::segment_scan::{Finding, ScanStep, SegmentScan, TrailingHoles};
use crate::open::{Opening, OpeningStage};
use crate::verifier::{LOWERED_EPOCH, OTHER_HISTORY, TRUNCATED, WRONG_EPOCH, epoch_at};
use crate::{CorruptRange, Start, repair_header};

impl Opening {
    /// The offsets that are missing between the current segment and the next one.
    pub(super) fn gap_after(&self, scanning: &SegmentScan) -> Option<Finding> {
        let segment = &self.log.segments[&scanning.base];
        // A compacted segment that is being swapped in overlaps those that it replaces.
        let next = scanning.rest.iter().find(|it| segment.end.0 <= **it)?;
        let offsets = segment.end..Offset(*next);
        let chain = self.log.chain_from(self.log_start());
        let is_loss = chain.is_break(offsets.clone()) || self.is_unchained_loss(&offsets);
        (scanning.validated && is_loss).then(|| Finding {
            hole: CorruptRange::after(segment.size, offsets),
            is_tail: true,
            is_unreadable: false,
            has_batches: false,
        })
    }

    /// Whether a gap outside the chain is a loss: an earlier recovery has marked it, or a crash can
    /// explain it and compaction cannot.
    fn is_unchained_loss(&self, gap: &Range<Offset>) -> bool {
        let Start::Recover { from, .. } = self.start else {
            return false;
        };
        let from = self.marked_hole.map_or(from, |it| it.min(from));
        // The gap may date from a time when the topic was compacted.
        let is_compacted = gap.start < self.log.compaction.cleaned
            || self.log.config.compact && self.marked_hole != Some(gap.start);
        gap.start.max(self.log_start()).max(from) < gap.end && !is_compacted
    }

    /// Reads a hole that may be one batch with a corrupt header, or handles it as it is.
    pub(super) fn on_hole(
        &mut self,
        mut scanning: SegmentScan,
        finding: Finding,
        fx: &mut impl Emit,
    ) {
        if scanning.resumed {
            return self.restart(scanning, fx);
        }
        if scanning.validated && !self.recovers() {
            return self.restart_as_recovery(fx);
        }
        let hole = &finding.hole;
        let is_new = scanning.repaired_at != Some(hole.bytes.start);
        let is_readable = hole.is_readable() && !finding.is_unreadable;
        if !scanning.validated || !is_new || !is_readable || REPAIR_BYTES < hole.size() {
            return self.on_unrepaired(scanning, finding, fx);
        }
        let op = DiskOp::Read {
            file: scanning.file,
            at: hole.bytes.start,
            len: hole.size() as u32,
        };
        self.log.ops.issue(PendingOp::Opening, op, fx);
        scanning.step = ScanStep::Inspecting(finding);
        self.stage = OpeningStage::Scanning(Box::new(scanning));
    }

    pub(super) fn on_inspected(
        &mut self,
        mut scanning: SegmentScan,
        finding: Finding,
        bytes: &[u8],
        fx: &mut impl Emit,
    ) {
        let mut offsets = finding.hole.offsets.clone();
        if offsets.contains(&self.known_end.plus(-1)) && finding.is_tail {
            offsets.end = self.known_end;
        }
        let epoch = match finding.hole.why {
            WRONG_EPOCH if offsets.start < self.epochs_known_to() => {
                // The epochs start at the log start offset, which may be inside the batch.
                self.log.epoch_at(offsets.start.max(self.log_start()))
            }
            WRONG_EPOCH => scanning.epoch,
            LOWERED_EPOCH => epoch_at(&self.later_epochs, offsets.start),
            _ => LeaderEpoch::NONE,
        };
        let Some(header) = repair_header(bytes, &offsets, epoch) else {
            return self.on_unrepaired(scanning, finding, fx);
        };
        sometimes!(fx, "recovery repaired a batch header");
        let at = finding.hole.bytes.start;
        let text = format!(
            "repaired the corrupt batch header in segment {} at position {at}; no data was lost",
            scanning.base
        );
        self.log.note(Level::Warn, &text, fx);
        let op = DiskOp::Write {
            file: scanning.file,
            at,
            bytes: vec![Bytes::copy_from_slice(&header.to_bytes())],
        };
        self.log.ops.issue(PendingOp::Opening, op, fx);
        scanning.repaired_at = Some(at);
        self.repaired.push(scanning.base);
        scanning.step = ScanStep::Repairing(finding);
        self.stage = OpeningStage::Scanning(Box::new(scanning));
    }

    fn on_unrepaired(&mut self, mut scanning: SegmentScan, finding: Finding, fx: &mut impl Emit) {
        let hole = finding.hole.clone();
        let base = scanning.base;
        if finding.is_tail && hole.offsets.is_empty() {
            // These bytes hold no records. Kafka has preallocated them.
            return self.leave_segment(scanning, fx);
        }
        let is_deleted = hole.offsets.end <= self.log_start();
        if !scanning.validated && self.log.config.owner_checks_end && !is_deleted {
            self.corruption = Some(was_durable_message(base, &hole));
            return self.log.close(scanning.file, fx);
        }
        if !scanning.validated {
            self.skip_unvalidated_hole(hole.offsets.clone());
            self.segment(base).corrupt.push(hole);
            return self.resume_after(scanning, &finding, fx);
        }
        if self.end <= hole.offsets.start {
            return self.end_here(scanning, fx);
        }
        let was_durable = hole.offsets.start < self.was_durable_to();
        let has_unknown_end = finding.is_tail && scanning.rest.is_empty();
        let hides_end = has_unknown_end && finding.is_unreadable;
        let has_known_end = hides_end && self.knows_end_behind(base, &hole);
        if hides_end && !has_known_end && self.peers.is_some() {
            // The bytes may hold later records, so the log counts as having lost its end.
            let least = self.listed_end().max(hole.offsets.start).plus(1);
            self.known_end = self.known_end.max(least).min(self.end);
        }
        let may_keep = has_known_end || self.peers.is_some();
        if hides_end && may_keep && hole.offsets.start < self.listed_end() {
            self.keep_until_listed_end(scanning, finding, fx);
        } else if hides_end && self.peers.is_none() {
            let what = describe(base, &hole);
            self.corruption = Some(format!("{what}. The end of the log is therefore unknown"));
        } else if self.log.config.owner_checks_end && was_durable {
            self.corruption = Some(was_durable_message(base, &hole));
        } else if self.log.config.owner_checks_end && finding.is_unreadable {
            self.corruption = Some(describe(base, &hole));
        } else if self.log.config.one_epoch_per_run && !finding.is_tail {
            scanning.torn = Some((finding.clone(), None));
            self.resume_after(scanning, &finding, fx);
        } else if self.log.config.owner_checks_end {
            self.truncate_at(scanning, &finding, fx);
        } else if finding.is_tail && !has_unknown_end && self.swapped.contains(&base) {
            // The segments that follow a compacted one are intact, and show where it may end.
            self.keep_until_next_segment(scanning, finding, fx);
        } else if has_unknown_end || self.end < hole.offsets.end || hole.why == OTHER_HISTORY {
            self.truncate_at(scanning, &finding, fx);
        } else if was_durable || finding.is_unreadable || self.peers.is_some() {
            self.keep(scanning, &finding, fx);
        } else {
            self.truncate_at(scanning, &finding, fx);
        }
    }

    /// The end of the durable records that the files had, whatever a marker says.
    fn listed_end(&self) -> Offset {
        self.boundary.min(self.end)
    }

    /// Whether no record has been written to the last segment after the listed end.
    fn knows_end_behind(&self, base: i64, hole: &CorruptRange) -> bool {
        let last = self.inventory.segments.last();
        let is_listed = last.is_some_and(|it| it.base.0 == base && it.bytes == hole.bytes.end);
        (self.was_clean || is_listed) && !self.log.config.owner_checks_end
    }

    /// Keeps an unreadable tail, whose bytes may return.
    fn keep_until_listed_end(
        &mut self,
        scanning: SegmentScan,
        mut finding: Finding,
        fx: &mut impl Emit,
    ) {
        finding.hole.offsets.end = self.listed_end();
        self.doubts_end = true;
        self.keep(scanning, &finding, fx);
    }

    fn keep_until_next_segment(
        &mut self,
        scanning: SegmentScan,
        mut finding: Finding,
        fx: &mut impl Emit,
    ) {
        let offsets = &mut finding.hole.offsets;
        let next = scanning.rest.iter().find(|it| offsets.start.0 <= **it);
        offsets.end = next.map_or(offsets.start, |it| Offset(*it));
        match offsets.is_empty() {
            true => self.leave_segment(scanning, fx),
            false => self.keep(scanning, &finding, fx),
        }
    }

    /// Records a hole of a validated segment.
    fn keep(&mut self, mut scanning: SegmentScan, finding: &Finding, fx: &mut impl Emit) {
        sometimes!(fx, "recovery kept a hole");
        let hole = finding.hole.clone();
        let trailing = scanning.trailing.get_or_insert(TrailingHoles {
            from: hole.offsets.start,
            cut: None,
            has_batches: false,
        });
        let is_torn = self.was_durable_to() <= hole.offsets.start && !finding.is_unreadable;
        self.doubts_end |= is_torn;
        // The next segment shows where a hole in durable data ends, even if that segment is empty.
        trailing.cut = trailing.cut.or(Some((scanning.base, hole.bytes.start)));
        trailing.cut.take_if(|_| !is_torn);
        trailing.has_batches |= is_torn && finding.has_batches;
        self.segment(scanning.base).add_hole(hole);
        self.resume_after(scanning, finding, fx);
    }

    fn resume_after(&mut self, scanning: SegmentScan, finding: &Finding, fx: &mut impl Emit) {
        if finding.is_tail {
            return self.leave_segment(scanning, fx);
        }
        let (position, end) = (finding.hole.bytes.end, finding.hole.offsets.end);
        let verifier = self.verifier(&scanning).starting_at(position, Some(end));
        self.verify(scanning, verifier.into(), fx);
    }

    pub(super) fn skip_unvalidated_hole(&mut self, offsets: Range<Offset>) {
        if self.state_from < offsets.end {
            self.skip_hole(offsets);
        }
    }

    /// Continues the producer state after the holes that the scan has just passed.
    pub(super) fn skip_trailing_holes(&mut self, scanning: &mut SegmentScan) {
        if let Some(trailing) = scanning.trailing.take() {
            let end = self.log.segments[&scanning.base].end;
            self.skip_hole(trailing.from..end);
        }
    }

    fn skip_hole(&mut self, offsets: Range<Offset>) {
        let knows_producers = self.state_from <= offsets.start && !self.log.has_unreplayed_holes();
        if offsets.start.max(self.log_start()) < offsets.end {
            self.log.skip_hole(offsets.start, self.epochs_certain_to());
        } else if offsets.end <= self.log_start() {
            // Nothing fills a deleted hole, so a marker in it would never end its transaction.
            // Such a transaction has no record to hide, and its next batch opens it again.
            self.log.producers.forget_transactions_below(offsets.end);
        }
        // The index is the only record of these outcomes now.
        let durable = offsets.start..offsets.end.min(self.was_durable_to());
        let indexed = self.indexed_aborts.iter();
        for aborted in indexed.filter(|it| durable.contains(&Offset(it.last))) {
            let producer = ProducerId(aborted.producer_id);
            let mut first = aborted.first;
            if knows_producers {
                // While an earlier commit marker was in a hole, the entry has got that
                // transaction's records too.
                let open_since = self.log.producers.open_since(producer);
                first = first.max(open_since.unwrap_or(offsets.start).0);
            }
            // Kafka's cleaner keeps an entry for one pass after it has removed the records.
            if first < aborted.last {
                self.log.aborted.add(Aborted { first, ..*aborted });
            }
            (self.log.producers).end_without_marker(producer, aborted.last);
        }
    }

    /// The offset below which the inventory's leader epochs need no batch to confirm them.
    pub(super) fn epochs_certain_to(&self) -> Offset {
        self.before_guesses(self.epochs_known_to())
    }

    /// After a marker, the inventory may have epochs that an earlier recovery has guessed.
    fn before_guesses(&self, offset: Offset) -> Offset {
        self.marked_guess.map_or(offset, |it| it.min(offset))
    }

    /// Takes the leader epochs of a hole from the inventory, if that lists the `epoch` of the batch
    /// after it. An epoch has one history, so the earlier entries then describe this log too.
    pub(super) fn take_listed_epochs(&mut self, hole: Range<Offset>, epoch: LeaderEpoch) {
        let listed = (self.inventory.all_epochs()).rfind(|(_, start)| *start <= hole.end);
        if listed.is_none_or(|(listed, _)| listed != epoch) {
            return;
        }
        for &(epoch, start) in &self.inventory.later_epochs {
            if hole.contains(&start) {
                self.log.epochs.found(epoch, start);
            }
        }
        let certain_to = self.before_guesses(hole.end);
        if let Some(unreplayed) = &mut self.log.doubts.unreplayed {
            unreplayed.epochs_known_to = unreplayed.epochs_known_to.max(certain_to);
        }
    }

    /// Each run of a single-node quorum makes the log durable before it starts its epoch. The run
    /// that wrote the second epoch after a hole has therefore found that hole intact.
    pub(super) fn on_second_epoch(&mut self, scanning: &SegmentScan) {
        let (finding, _) = scanning.torn.as_ref().expect("a hole precedes the epochs");
        self.corruption = Some(was_durable_message(scanning.base, &finding.hole));
    }

    /// Ends the log before a hole.
    pub(super) fn truncate_at(
        &mut self,
        scanning: SegmentScan,
        finding: &Finding,
        fx: &mut impl Emit,
    ) {
        sometimes!(fx, "recovery truncated a torn batch");
        let hole = &finding.hole;
        let is_lost_end = finding.is_tail && hole.offsets.start < self.known_end;
        self.doubts_end = true;
        self.lost_end = Some(hole.why);
        if is_lost_end && self.peers.is_none() && !self.log.config.owner_checks_end {
            // These bytes become a hole again in `extend_to_known_end`.
            return self.end_here(scanning, fx);
        }
        let text = format!(
            "{}; truncating the log there",
            describe(scanning.base, hole)
        );
        self.log.note(Level::Warn, &text, fx);
        let has_data = |base: &i64| 0 < self.found[&FileName::Segment(*base)];
        let has_batches = finding.has_batches || scanning.rest.iter().any(has_data);
        if has_batches || finding.is_unreadable || hole.offsets.start < self.was_durable_to() {
            self.set_truncated_aside();
        }
        self.end_here(scanning, fx);
    }

    /// Makes the truncation of a partition's log save the bytes that it removes.
    fn set_truncated_aside(&mut self) {
        if self.log.config.owner_checks_end {
            return;
        }
        let directory = &self.log.directory;
        let kind = self
            .peers
            .map_or(StrayKind::OnlyCopy, |_| StrayKind::Replaced);
        let id = kind.id(directory.topic_id, WallMs(directory.opened_ms));
        (self.aside).get_or_insert_with(|| aside_name(&directory.name, &id, "stray"));
    }

    /// Ends the log before an intact batch that the owner wants removed.
    pub(super) fn on_truncation_offset(&mut self, mut scanning: SegmentScan, fx: &mut impl Emit) {
        self.skip_trailing_holes(&mut scanning);
        // A truncation within a batch removes all of that batch, which is no loss.
        let end = self.log.segments[&scanning.base].end;
        self.known_end = self.known_end.min(end);
        // The owner has logged the reason.
        let text = format!("the truncated log ends at offset {end}");
        self.log.note(Level::Debug, &text, fx);
        self.end_here(scanning, fx);
    }

    /// Ends the log after the last accepted batch and discards all later segments.
    fn end_here(&mut self, mut scanning: SegmentScan, fx: &mut impl Emit) {
        for base in std::mem::take(&mut scanning.rest) {
            self.remove_segment(base);
        }
        self.finish_scan(scanning, fx);
    }

    /// Decides where the log ends, once all segments have been read.
    pub(super) fn finish_scan(&mut self, mut scanning: SegmentScan, fx: &mut impl Emit) {
        if let Some((base, at)) = scanning.trailing.and_then(|it| it.cut) {
            sometimes!(fx, "recovery truncated a log at a gap between segments");
            let later = self.log.segments.range(base + 1..).map(|(base, _)| *base);
            for base in later.collect::<Vec<i64>>() {
                self.remove_segment(base);
            }
            self.segment(base).remove_holes_from(at);
            scanning.base = base;
            if scanning.trailing.is_some_and(|it| it.has_batches) {
                self.set_truncated_aside();
            }
        }
        // The quorum checks the end of the metadata log, because it also has the snapshots.
        let has_lost_end = self.log_end().max(self.log_start()) < self.known_end
            && !self.log.config.owner_checks_end;
        if has_lost_end && !self.recovers() {
            return self.restart_as_recovery(fx);
        }
        self.skip_trailing_holes(&mut scanning);
        match self.peers {
            Some(_) => self.doubt_end(has_lost_end, fx),
            None if has_lost_end => self.extend_to_known_end(fx),
            None => {}
        }
        scanning.step = ScanStep::Finishing;
        self.stage = OpeningStage::Scanning(Box::new(scanning));
    }

    fn doubt_end(&mut self, has_lost_end: bool, fx: &mut impl Emit) {
        let end = self.log_end().max(self.log_start());
        let known_end = self.known_end;
        if has_lost_end {
            sometimes!(fx, "a log ended before what had been durable");
            let text = format!(
                "the log ends at offset {end}, but was durable up to offset {known_end}; another \
                 replica has to provide the rest"
            );
            self.log.note(Level::Warn, &text, fx);
        }
        // A restart skips deleted or remote records, and does not give up the later ones.
        let restarts = self.end == Offset(0) && (Offset(0) < end || self.remote.is_some());
        self.log.doubts.durable_end = match self.marked_end {
            _ if has_lost_end => Some(known_end),
            Some(marked) if restarts || self.keeps_marked_end => Some(marked),
            Some(marked) => Some(marked.min(known_end)),
            None => self.doubts_end.then_some(known_end),
        };
    }

    /// Turns the missing end into a hole, so that its offsets are not reused.
    fn extend_to_known_end(&mut self, fx: &mut impl Emit) {
        sometimes!(fx, "a log without peers had lost its end");
        let active = self.log.active().expect("a lost segment is listed");
        let base = active.base;
        let size = self.found[&FileName::Segment(base)].max(active.size + 1);
        let hole = CorruptRange {
            bytes: active.size..size,
            offsets: active.end..self.known_end,
            why: self.lost_end.unwrap_or(TRUNCATED),
        };
        // The file keeps its length, unless it needs invalid bytes to tell the hole from a gap.
        let len = self.len_of(base);
        let len = if len <= hole.bytes.start { len } else { size };
        self.found.insert(FileName::Segment(base), len);
        self.skip_hole(hole.offsets.clone());
        self.segment(base).add_hole(hole);
    }
}

fn describe(base: i64, hole: &CorruptRange) -> String {
    format!(
        "segment {base} is corrupt at position {}, where offset {} is expected: {}",
        hole.bytes.start, hole.offsets.start, hole.why
    )
}

fn was_durable_message(base: i64, hole: &CorruptRange) -> String {
    let what = describe(base, hole);
    format!("{what}. The data was durable, so no files were changed")
}
