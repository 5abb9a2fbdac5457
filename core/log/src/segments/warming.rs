//! Warms sealed segments for readers of old data by opening the file and loading its indexes. If
//! either index is missing, unreadable or invalid, both are rebuilt from the segment.
//!
//! ```text
//! Opening -> Index -> Times -> Last -> (open)
//! missing or invalid index -> Scanning, one slice at a time -> (open, index files rewritten)
//! ```
//!
//! Invariants:
//! - Valid offset index: an offset index is trusted if it is strictly increasing, stays within the
//!   file, and its last entry points to the expected batch.
//! - Valid time index: the time index of a non-empty segment must reach the timestamp of the last
//!   indexed batch; otherwise it is considered truncated. A segment without timestamps is therefore
//!   scanned every time it is warmed.

use std::collections::VecDeque;

use ottla_machine::{DiskOp, DiskOutput, Emit, Fault, File, Level, Mode, Offset, Spend, sometimes};
use ottla_record::{HEADER_LEN, Header};

use crate::disk::file_names::name;
use crate::disk::load::{Load, Loading};
use crate::disk::ops::{Ops, PendingOp};
use crate::indexes::OffsetIndex;
use crate::indexes::TimeIndex;
use crate::limits::{SLICE_BYTES, WARM_SEGMENTS};
use crate::segments::scan::{Scan, Scanned};
use crate::segments::{Certainty, Newest, Opened, Segment, newest_timestamp};
use crate::{Log, LogEvent, LogPhase};

#[derive(Clone, Debug)]
enum WarmingStage {
    Opening,
    Index(Load),
    Times(Load),
    Last,
    Scanning(Box<(Scan, Segment)>),
}

/// A segment that is being warmed.
#[derive(Clone, Debug)]
pub(crate) struct Warming {
    base: i64,
    stage: WarmingStage,
    opened: Opened,
}

impl Warming {
    pub(crate) fn base(&self) -> i64 {
        self.base
    }

    pub(crate) fn owns(&self, seq: u64) -> bool {
        match &self.stage {
            WarmingStage::Index(load) | WarmingStage::Times(load) => load.owns(seq),
            WarmingStage::Opening | WarmingStage::Last | WarmingStage::Scanning(_) => false,
        }
    }

    /// Checks both indexes against the header that the last offset index entry points to.
    fn fits(&self, header: &Header) -> bool {
        let (entry, newest) = (self.opened.index.last(), self.opened.times.last());
        entry.is_some_and(|(last, _)| header.last_offset() == self.base + i64::from(last))
            && newest.is_some_and(|(newest, _)| newest_timestamp(header) <= newest)
    }

    /// Whether `settle` has a slice to scan.
    pub(crate) fn is_ready(&self) -> bool {
        matches!(&self.stage, WarmingStage::Scanning(scanning) if scanning.0.is_ready())
    }

    /// Cancels warming because the files are being removed. Returns the segment's file, if it is
    /// open.
    pub(crate) fn abandon(self, ops: &mut Ops, fx: &mut impl Emit) -> Option<File> {
        match self.stage {
            WarmingStage::Opening => return None,
            WarmingStage::Index(load) | WarmingStage::Times(load) => ops.wait_for(load.abandon(fx)),
            WarmingStage::Last | WarmingStage::Scanning(_) => {}
        }
        Some(self.opened.file)
    }
}

/// The sealed segments that are open, being warmed or awaited by readers.
#[derive(Clone, Debug, Default)]
pub(crate) struct SealedSegments {
    pub(crate) loading: Vec<Warming>,
    /// The base offsets of the open segments, in the order in which they were opened.
    pub(crate) open: VecDeque<i64>,
    /// Segments that were being replaced when a reader needed them. Those readers must retry.
    pub(crate) retry_readers: Vec<i64>,
}

impl Log {
    /// Opens a sealed segment for readers and loads its indexes. If the segment is already open,
    /// rebuilds its indexes instead. `base` comes from [`crate::Absent::Cold`].
    pub fn warm(&mut self, base: Offset, fx: &mut impl Emit) {
        let base = base.0;
        let in_flight = self
            .sealed
            .loading
            .iter()
            .any(|warming| warming.base == base);
        if self.phase != LogPhase::Open || in_flight || self.is_replacing_segment(base) {
            return;
        }
        if self.defer_warming(base) {
            sometimes!(fx, "a reader waited for a segment that was being replaced");
            return;
        }
        let Some(segment) = self.segments.get(&base) else {
            return;
        };
        if let Some(opened) = segment.opened.clone() {
            return self.rebuild_index(base, segment.size, opened, fx);
        }
        let file = self.new_file();
        self.sealed.loading.push(Warming {
            base,
            stage: WarmingStage::Opening,
            opened: Opened {
                file,
                index: OffsetIndex::default(),
                times: TimeIndex::default(),
            },
        });
        let op = DiskOp::Open {
            dir: self.directory.dir,
            name: name(base, "log"),
            file,
            mode: Mode::Read,
        };
        self.ops.issue(PendingOp::Warming(base), op, fx);
    }

    fn rebuild_index(&mut self, base: i64, size: u64, opened: Opened, fx: &mut impl Emit) {
        sometimes!(fx, "the index of an open segment was rebuilt");
        let mut warming = Warming {
            base,
            stage: WarmingStage::Opening,
            opened,
        };
        self.begin_scan(&mut warming, size, fx);
        self.sealed.loading.push(warming);
    }

    /// Handles the completion of an operation for the warming segment at index `at`.
    pub(crate) fn on_warming(
        &mut self,
        at: usize,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<LogEvent>,
    ) {
        let mut warming = self.sealed.loading.swap_remove(at);
        let base = warming.base;
        let Some(size) = self.segments.get(&base).map(|segment| segment.size) else {
            // Retention has deleted the segment.
            return self.leave_warming(warming, result, fx);
        };
        match (&mut warming.stage, result) {
            (WarmingStage::Opening, Err(Fault::Full | Fault::Busy)) => {
                sometimes!(fx, "an old segment could not be opened yet");
                // Let the readers retry.
                return out.push(LogEvent::Warm(Offset(base)));
            }
            (WarmingStage::Last, Err(fault)) => {
                // Readers check each index entry that they use, and may not need this batch.
                self.on_unreadable(base, fault, out);
                return self.on_warm(warming, fx, out);
            }
            (WarmingStage::Opening | WarmingStage::Scanning(_), Err(fault)) => {
                return self.on_warming_failed(warming, fault, out);
            }
            (WarmingStage::Opening, Ok(_)) => {
                warming.stage = WarmingStage::Index(self.load_index(base, "index", size, fx));
            }
            (WarmingStage::Index(_) | WarmingStage::Times(_), result) => {
                return self.on_index_loaded(warming, size, result, fx, out);
            }
            (WarmingStage::Last, Ok(output)) => {
                let header = match output {
                    DiskOutput::Read(bytes) => Header::parse(&bytes).ok(),
                    _ => None,
                };
                if header.is_some_and(|header| warming.fits(&header)) {
                    return self.on_warm(warming, fx, out);
                }
                self.begin_scan(&mut warming, size, fx);
            }
            (WarmingStage::Scanning(scanning), Ok(output)) => {
                if let DiskOutput::Read(bytes) = output {
                    scanning.0.feed(bytes);
                }
            }
        }
        self.sealed.loading.push(warming);
    }

    /// Stops warming a segment that cannot be read. Its readers retry a few times, and then fail.
    fn on_warming_failed(&mut self, warming: Warming, fault: Fault, out: &mut Vec<LogEvent>) {
        let file = warming.opened.file;
        if !matches!(warming.stage, WarmingStage::Opening) && self.segment_of(file).is_none() {
            self.files_to_close.push(file);
        }
        self.on_unreadable(warming.base, fault, out);
        out.push(LogEvent::Warm(Offset(warming.base)));
    }

    /// Stops warming a segment that has been deleted, and closes its files.
    fn leave_warming(
        &mut self,
        mut warming: Warming,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
    ) {
        let opened = result.is_ok() || !matches!(warming.stage, WarmingStage::Opening);
        if let WarmingStage::Index(load) | WarmingStage::Times(load) = &mut warming.stage {
            load.on_done(result, fx);
        }
        let file = warming.opened.file;
        warming.abandon(&mut self.ops, fx);
        if opened {
            let op = DiskOp::Close(file);
            self.ops
                .issue(PendingOp::Background("closing a deleted segment"), op, fx);
        }
    }

    /// Handles the completion of a step in loading an index file.
    fn on_index_loaded(
        &mut self,
        mut warming: Warming,
        size: u64,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<LogEvent>,
    ) {
        let (WarmingStage::Index(load) | WarmingStage::Times(load)) = &mut warming.stage else {
            return;
        };
        let bytes = match load.on_done(result, fx) {
            Loading::Pending => return self.sealed.loading.push(warming),
            Loading::Done(bytes) => Some(bytes),
            Loading::TooLong(_) | Loading::Failed(_) => None,
        };
        let base = warming.base;
        if matches!(warming.stage, WarmingStage::Index(_)) {
            match bytes.and_then(|bytes| OffsetIndex::parse(&bytes, size)) {
                Some(index) => {
                    warming.opened.index = index;
                    warming.stage =
                        WarmingStage::Times(self.load_index(base, "timeindex", size, fx));
                }
                None => {
                    sometimes!(fx, "a sealed segment had no valid index");
                    self.begin_scan(&mut warming, size, fx);
                }
            }
            return self.sealed.loading.push(warming);
        }
        let times = bytes.and_then(|bytes| TimeIndex::parse(&bytes));
        // A non-empty segment must have a time index entry.
        let times = times.filter(|times| size == 0 || times.last().is_some());
        match (times, warming.opened.index.last()) {
            (None, _) => self.begin_scan(&mut warming, size, fx),
            (Some(times), None) => {
                warming.opened.times = times;
                return self.on_warm(warming, fx, out);
            }
            (Some(times), Some((_, position))) => {
                warming.opened.times = times;
                warming.stage = WarmingStage::Last;
                let op = DiskOp::Read {
                    file: warming.opened.file,
                    at: u64::from(position),
                    len: HEADER_LEN as u32,
                };
                self.ops.issue(PendingOp::Warming(base), op, fx);
            }
        }
        self.sealed.loading.push(warming);
    }

    fn load_index(&mut self, base: i64, suffix: &str, size: u64, fx: &mut impl Emit) -> Load {
        // A batch has at least 61 bytes and at most one index entry, of at most 12 bytes.
        let limit = u32::try_from(size / 4).unwrap_or(u32::MAX).max(1 << 16);
        let first = self.ops.reserve(Load::SEQS);
        let owner = self.ops.owner();
        let name = name(base, suffix);
        Load::begin(
            owner,
            first,
            self.directory.dir,
            name,
            limit,
            &mut self.names,
            fx,
        )
    }

    fn begin_scan(&mut self, warming: &mut Warming, size: u64, fx: &mut impl Emit) {
        self.note(
            Level::Info,
            &format!("rebuilding the indexes of segment {}", warming.base),
            fx,
        );
        let file = warming.opened.file;
        let mut rebuilt = Segment::empty(warming.base, file);
        let mut scan = self.scan_intact(&mut rebuilt, file, size);
        self.ask_warming(warming.base, &mut scan, fx);
        warming.stage = WarmingStage::Scanning(Box::new((scan, rebuilt)));
    }

    /// Skips a known hole at the end of `rebuilt`, and scans up to the next one or to `size`.
    fn scan_intact(&self, rebuilt: &mut Segment, file: File, size: u64) -> Scan {
        let segment = self.segments.get(&rebuilt.base);
        if let Some(hole) = segment.and_then(|it| it.corruption_at(rebuilt.size)) {
            rebuilt.add_hole(hole.clone());
        }
        let end = segment.map_or(size, |it| it.intact_until(rebuilt.size).min(size));
        Scan::new(file, rebuilt.size, end.max(rebuilt.size), self.switch)
    }

    fn ask_warming(&mut self, base: i64, scan: &mut Scan, fx: &mut impl Emit) {
        if let Some((at, len)) = scan.ask() {
            let file = scan.file();
            let op = DiskOp::Read { file, at, len };
            self.ops.issue(PendingOp::Warming(base), op, fx);
        }
    }

    /// Scans one slice of one segment whose indexes are being rebuilt.
    pub(crate) fn settle_warming(&mut self, fx: &mut impl Emit, out: &mut Vec<LogEvent>) {
        let Some(at) = self.sealed.loading.iter().position(Warming::is_ready) else {
            return;
        };
        let mut warming = self.sealed.loading.swap_remove(at);
        let WarmingStage::Scanning(mut scanning) = warming.stage else {
            return;
        };
        let (scan, segment) = scanning.as_mut();
        let until = scan.position() + SLICE_BYTES.of(self.switch) as u64;
        let ended = loop {
            if scan.position() >= until {
                break false;
            }
            self.ask_warming(warming.base, scan, fx);
            match scan.advance() {
                Scanned::Batch { header, .. }
                    if Segment::reaches(warming.base, header.last_offset())
                        && header.last_offset() >= segment.end.0 =>
                {
                    fx.spend(Spend::Bytes, header.size());
                    segment.add(&header, self.config.index_interval_bytes);
                }
                Scanned::Wait => break false,
                Scanned::End if is_at_hole(self.segments.get(&warming.base), segment.size) => {
                    let size = self.segments[&warming.base].size;
                    *scan = self.scan_intact(segment, scan.file(), size);
                }
                // Any data after an invalid batch is left unchanged but is not indexed.
                Scanned::Batch { .. } | Scanned::End | Scanned::Torn { .. } => break true,
            }
        };
        self.ask_warming(warming.base, scan, fx);
        if !ended {
            warming.stage = WarmingStage::Scanning(scanning);
            return self.sealed.loading.push(warming);
        }
        let (scan, mut segment) = *scanning;
        segment.push_time();
        if segment.size < scan.end() {
            self.suspect(Offset(warming.base));
            keep_later_entries(&warming.opened.index, &mut segment, scan.end());
        }
        warming.stage = WarmingStage::Last;
        self.on_rebuilt(warming, segment, scan.end(), fx, out);
    }

    /// Installs indexes that were rebuilt up to position `end`. Batches appended beyond `end`
    /// during the scan are already indexed.
    fn on_rebuilt(
        &mut self,
        mut warming: Warming,
        rebuilt: Segment,
        end: u64,
        fx: &mut impl Emit,
        out: &mut Vec<LogEvent>,
    ) {
        let base = warming.base;
        let sealed = self.active().is_none_or(|active| active.base != base);
        if let Some(opened) = rebuilt.opened {
            warming.opened = opened;
        }
        let segment = self.segments.get_mut(&base);
        match segment.and_then(|s| s.opened.as_mut().map(|opened| (opened, s.size))) {
            None => {
                self.on_warm(warming, fx, out);
            }
            Some((opened, size)) => {
                for (relative, position) in opened.index.from(end) {
                    warming.opened.index.push(*relative, *position);
                }
                opened.index = warming.opened.index;
                if size == end {
                    opened.times = warming.opened.times;
                }
                self.modified = true;
                out.push(LogEvent::Warm(Offset(base)));
            }
        }
        if let Some(segment) = self.segments.get_mut(&base) {
            let whole = segment.size == end;
            if whole || sealed {
                segment.newest = rebuilt.newest;
            }
            if whole {
                segment.certainty = Certainty::Scanned;
            }
        }
        if sealed {
            self.write_indexes(base);
        }
    }

    fn on_warm(&mut self, warming: Warming, fx: &mut impl Emit, out: &mut Vec<LogEvent>) {
        let base = warming.base;
        if let Some(segment) = self.segments.get_mut(&base) {
            segment.certainty = segment.certainty.max(Certainty::Matched);
            segment.newest = warming
                .opened
                .times
                .last()
                .map(|(timestamp, relative)| Newest {
                    timestamp,
                    offset: base + i64::from(relative),
                });
            segment.opened = Some(warming.opened);
            self.sealed.open.retain(|warm| *warm != base);
            self.sealed.open.push_back(base);
        }
        self.cool(fx);
        out.push(LogEvent::Warm(Offset(base)));
    }

    /// Closes the sealed segments that have been open longest, if too many are open. Segments that
    /// still need a sync, or whose indexes are being rebuilt, do not count.
    pub(crate) fn cool(&mut self, fx: &mut impl Emit) {
        let flushed = self.flushed;
        let segments = &self.segments;
        let busy = |base: &i64| (self.sealed.loading.iter()).any(|warming| warming.base() == *base);
        let durable =
            |base: &i64| segments.get(base).is_none_or(|s| s.end <= flushed) && !busy(base);
        let durable = self.sealed.open.iter().copied().filter(durable);
        let durable: Vec<i64> = durable.collect();
        let surplus = durable.len().saturating_sub(WARM_SEGMENTS.of(self.switch));
        sometimes!(fx, "a log had too many open segments", if surplus > 0);
        for base in &durable[..surplus] {
            self.sealed.open.retain(|warm| warm != base);
            let opened = self.segments.get_mut(base).and_then(|s| s.opened.take());
            self.files_to_close.extend(opened.map(|opened| opened.file));
        }
    }

    /// Closes a file reported by [`LogEvent::FileToClose`]. An owner can use this if the log
    /// outlives its readers.
    pub fn close(&mut self, file: File, fx: &mut impl Emit) {
        let op = DiskOp::Close(file);
        self.ops
            .issue(PendingOp::Background("closing a segment"), op, fx);
    }
}

fn is_at_hole(segment: Option<&Segment>, position: u64) -> bool {
    segment.is_some_and(|it| it.corruption_at(position).is_some())
}

/// Extends an index that was rebuilt up to an invalid batch with the `old` entries before `end`, so
/// that the batches after the invalid one can still be found.
fn keep_later_entries(old: &OffsetIndex, rebuilt: &mut Segment, end: u64) {
    let next = rebuilt.end.0 - rebuilt.base;
    let Some(opened) = &mut rebuilt.opened else {
        return;
    };
    for &(relative, position) in old.from(rebuilt.size + 1) {
        if next <= i64::from(relative) && u64::from(position) < end {
            opened.index.push(relative, position);
        }
    }
}
