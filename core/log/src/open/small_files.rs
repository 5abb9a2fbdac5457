//! Loads the small files of a partition directory: leader epochs, transaction indexes, the newest
//! timestamps of sealed segments, and producer snapshots.

use bytes::Bytes;
use ottla_machine::{DiskOp, DiskOutput, Emit, Fault, Level, Mode, Name, Offset, age, sometimes};

use crate::Start;
use crate::checkpoint::{BadCheckpoint, parse_epochs};
use crate::disk::DirectoryState;
use crate::disk::file_names::{EPOCHS, FileName, fixed, name};
use crate::disk::load::{Load, Loading};
use crate::disk::ops::PendingOp;
use crate::indexes::{TIME_ENTRY, TimeIndex};
use crate::limits::{FILE_BYTES_PER_OFFSET, PLAUSIBLE_FILE_BYTES};
use crate::open::later_snapshot::LaterSnapshot;
use crate::open::{Opening, OpeningStage};
use crate::producer_state::Producers;
use crate::segments::{Arrival, Certainty, Newest, Segment};

impl Opening {
    /// Decides which segments to validate, now that all are known, and starts loading the small
    /// files.
    pub(super) fn load_small_files(&mut self, fx: &mut impl Emit) {
        let metadata = self.found.contains_key(&FileName::PartitionMetadata);
        self.log.directory.state = if metadata && !self.replaces_metadata {
            DirectoryState::There
        } else {
            DirectoryState::Bare
        };
        let bases: Vec<i64> = self.bases().collect();
        let last = bases.last().copied().unwrap_or(0);
        self.first = match self.start {
            Start::Recover { show: true, .. } => bases.first().copied().unwrap_or(0),
            Start::Recover { from, .. } => {
                let below = |base: &&i64| **base <= from.0;
                let floor = bases.iter().rev().find(below);
                let floor = floor.or(bases.first()).copied().unwrap_or(0);
                // A swapped segment may overlap later segments, which the scan must remove.
                self.swapped.iter().copied().fold(floor, i64::min)
            }
            Start::Clean { .. } | Start::Absent => {
                self.swapped.iter().copied().fold(last, i64::min)
            }
        };
        for (file, len) in &self.found {
            match file {
                FileName::Segment(base) => {
                    self.log.segments.insert(*base, Segment::new(*base, *len));
                }
                FileName::Snapshot(offset) => {
                    self.log.snapshots.insert(*offset);
                }
                FileName::TransactionIndex(base) if *len > 0 => self.aborted.push_back(*base),
                FileName::TimeIndex(base) if *base < self.first && *len >= TIME_ENTRY as u64 => {
                    self.times.push_back(*base);
                }
                _ => {}
            }
        }
        // Until a segment is read, assume that it ends at the next segment's base offset.
        for pair in bases.windows(2) {
            if let Some(segment) = self.log.segments.get_mut(&pair[0]) {
                segment.end = Offset(pair[1]);
            }
        }
        self.record_lost_segments();
        self.validate_restored_segments();
        for (base, segment) in &mut self.log.segments {
            // A missing segment was stored before the next one.
            if let Some((_, modified)) = self.modified.range(*base..).next() {
                segment.arrival = Arrival::at(*modified);
            }
        }
        self.replay_from_marker();
        self.rebuild_lost_aborts(fx);
        self.validate_unlisted(fx);
        self.snapshots = match self.start {
            Start::Recover { .. } => self.snapshots_for(),
            _ => self.log.snapshots.iter().copied().collect(),
        };
        if self
            .found
            .get(&FileName::Epochs)
            .is_some_and(|len| *len > 0)
        {
            self.stage = OpeningStage::Epochs(self.load(fixed(EPOCHS), self.largest_file(), fx));
        } else {
            self.restore_epochs();
            self.load_next_file(fx);
        }
    }

    /// A bound on the indexes, snapshots and epoch checkpoints that this log can have written. Each
    /// has at most one entry per batch, and an entry is smaller than a batch.
    pub(super) fn largest_file(&self) -> u64 {
        let last = self.log.segments.last_key_value();
        let (base, size) = last.map_or((0, 0), |(base, segment)| (*base, segment.size));
        let offsets = self.log.snapshots.last().map_or(base, |it| base.max(*it));
        let earlier = (offsets as u64)
            .saturating_add(1)
            .saturating_mul(FILE_BYTES_PER_OFFSET);
        earlier.saturating_add(size).max(PLAUSIBLE_FILE_BYTES)
    }

    pub(super) fn load(&mut self, name: Name, limit: u64, fx: &mut impl Emit) -> Load {
        let first = self.log.ops.reserve(Load::SEQS);
        let owner = self.log.ops.owner();
        Load::begin(
            owner,
            first,
            self.log.directory.dir,
            name,
            limit,
            &mut self.log.names,
            fx,
        )
    }

    pub(super) fn on_epochs(
        &mut self,
        mut load: Load,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
    ) -> Result<(), Fault> {
        match loaded(load.on_done(result, fx))? {
            None => self.stage = OpeningStage::Epochs(load),
            Some(bytes) => {
                // Only a non-empty file is loaded, so no bytes means it could not be read.
                let entries = match bytes.is_empty() {
                    true => Err(BadCheckpoint("it is too large for this log".to_owned())),
                    false => parse_epochs(&bytes),
                };
                match entries {
                    Ok(entries) => self.log.epochs.load(entries),
                    Err(why) => {
                        sometimes!(fx, "a leader epoch checkpoint was invalid");
                        self.log.epochs.differ_from(Offset(0));
                        let text = format!("ignoring invalid {EPOCHS}: {why}");
                        self.log.note(Level::Warn, &text, fx);
                    }
                }
                self.restore_epochs();
                self.load_next_file(fx);
            }
        }
        Ok(())
    }

    pub(super) fn on_aborted(
        &mut self,
        mut load: Load,
        base: i64,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
    ) -> Result<(), Fault> {
        match loaded(load.on_done(result, fx))? {
            None => self.stage = OpeningStage::Aborted(load, base),
            Some(bytes) => {
                let next = self.log.segments.range(base + 1..).next();
                let upto = next.map_or(Offset(i64::MAX), |(next, _)| Offset(*next));
                // Only non-empty indexes are loaded, so no bytes means it could not be read.
                let is_valid = self.log.aborted.take_file(&bytes, Offset(base), upto);
                if bytes.is_empty() || !is_valid || self.has_wrong_aborts(Offset(base), upto) {
                    let text = format!(
                        "the transaction index of segment {base} is corrupt; rebuilding it"
                    );
                    self.log.note(Level::Warn, &text, fx);
                    self.validate_from(base);
                    self.snapshots = self.snapshots_for();
                }
                self.load_next_file(fx);
            }
        }
        Ok(())
    }

    /// Starts over after a clean shutdown, because the log is not as that shutdown has left it.
    pub(super) fn restart_as_recovery(&mut self, fx: &mut impl Emit) {
        sometimes!(fx, "a log had changed since its clean shutdown");
        for file in self.log.take_files() {
            let purpose = PendingOp::Background("closing a segment");
            self.log.ops.issue(purpose, DiskOp::Close(file), fx);
        }
        self.validate_from(self.first);
        self.log.producers = Producers::default();
        self.log.ended_transactions.clear();
        self.log.aborted = Default::default();
        self.log.doubts.unreplayed = None;
        self.later_snapshot = LaterSnapshot::None;
        self.removed.clear();
        self.load_small_files(fx);
    }

    /// Forces validation from the segment at `base` on, even after a clean shutdown.
    pub(super) fn validate_from(&mut self, base: i64) {
        if let Start::Clean { log_start, .. } = self.start {
            self.start = Start::Recover {
                from: self.known_end,
                log_start,
                show: false,
            };
        }
        if base < self.first {
            self.first = base;
            self.times.retain(|times| *times < base);
        }
    }

    /// Loads the next small file, or moves on to the producer snapshots.
    pub(super) fn load_next_file(&mut self, fx: &mut impl Emit) {
        if let Some(base) = self.aborted.pop_front() {
            let max_bytes = self.largest_file();
            age!(fx => let max_bytes = 64);
            let load = self.load(name(base, "txnindex"), max_bytes, fx);
            self.stage = OpeningStage::Aborted(load, base);
        } else if let Some(base) = self.times.pop_front() {
            let file = self.log.new_file();
            let op = DiskOp::Open {
                dir: self.log.directory.dir,
                name: name(base, "timeindex"),
                file,
                mode: Mode::Read,
            };
            self.log.ops.issue(PendingOp::Opening, op, fx);
            self.stage = OpeningStage::TimesOpening(base, file);
        } else {
            self.next_snapshot(fx);
        }
    }

    pub(super) fn on_times(
        &mut self,
        stage: OpeningStage,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
    ) -> Result<(), Fault> {
        match (stage, result?) {
            (OpeningStage::TimesOpening(base, file), DiskOutput::Opened { len }) => {
                let op = DiskOp::Read {
                    file,
                    at: len.saturating_sub(TIME_ENTRY as u64),
                    len: TIME_ENTRY as u32,
                };
                self.log.ops.issue(PendingOp::Opening, op, fx);
                self.stage = OpeningStage::TimesReading(base, file);
            }
            (OpeningStage::TimesReading(base, file), DiskOutput::Read(bytes)) => {
                self.log.ops.issue(
                    PendingOp::Background("closing a time index"),
                    DiskOp::Close(file),
                    fx,
                );
                // Zeros are unused preallocated space. The newest timestamp is then read on demand.
                let used = bytes.iter().any(|byte| *byte != 0);
                let last = TimeIndex::parse(&bytes).filter(|_| used);
                if let (Some(segment), Some((timestamp, relative))) = (
                    self.log.segments.get_mut(&base),
                    last.and_then(|times| times.last()),
                ) {
                    segment.certainty = Certainty::Indexed;
                    segment.newest = Some(Newest {
                        timestamp,
                        offset: base + i64::from(relative),
                    });
                }
                self.load_next_file(fx);
            }
            _ => return Err(Fault::Broken),
        }
        Ok(())
    }

    /// The offsets of the producer snapshots that recovery may use, with the preferred one last.
    ///
    /// The best is the newest snapshot between the first segment and the first validated segment.
    /// Next come later snapshots, which still cover the producers of deleted segments. A snapshot
    /// from before the first segment covers only some of those, so it is the last resort.
    pub(super) fn snapshots_for(&self) -> Vec<i64> {
        let validated = self.first;
        let base = self.bases().next().unwrap_or(0).min(validated);
        let older = self.log.snapshots.range(..base);
        let newer = self.log.snapshots.range(validated + 1..);
        let newer = newer.chain(&self.incomplete_snapshots).rev();
        let newer = newer.filter(|_| base > 0);
        let fit = self.log.snapshots.range(base..=validated);
        older.chain(newer).chain(fit).copied().collect()
    }

    /// Installs the producer state from the snapshot at `offset`. If that is past the first
    /// validated segment's base, retains only what it says about deleted batches.
    pub(super) fn adopt_producers(
        &mut self,
        mut producers: Producers,
        offset: Offset,
        fx: &mut impl Emit,
    ) {
        if matches!(self.later_snapshot, LaterSnapshot::Loading) {
            self.later_snapshot = LaterSnapshot::Loaded(offset, producers);
            return self.read_tail(fx);
        }
        self.state_from = offset;
        if self.recovers() && offset.0 > self.first {
            sometimes!(
                fx,
                "a later snapshot restored the producers of deleted segments"
            );
            let first = self.bases().next();
            self.state_from = Offset(first.unwrap_or(0));
            producers.retain_below(self.state_from);
            self.first_snapshot = Some((offset, producers.to_bytes()));
        }
        self.log.producers = producers;
        if self.may_miss_marker() {
            self.queue_snapshots_after(offset);
            return self.next_snapshot(fx);
        }
        self.read_tail(fx);
    }

    /// Loads the best remaining producer snapshot. The scan then reads the batches after it, or all
    /// batches if there is no usable snapshot.
    pub(super) fn next_snapshot(&mut self, fx: &mut impl Emit) {
        match self.snapshots.pop() {
            Some(offset) => {
                let load = self.load(name(offset, "snapshot"), self.largest_file(), fx);
                self.stage = OpeningStage::Snapshot(load, offset);
            }
            None if matches!(self.later_snapshot, LaterSnapshot::Loading) => self.read_tail(fx),
            None => {
                let first = self.bases().next();
                self.state_from = Offset(first.unwrap_or(0));
                self.read_tail(fx);
            }
        }
    }

    pub(super) fn on_snapshot(
        &mut self,
        mut load: Load,
        offset: i64,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
    ) -> Result<(), Fault> {
        match loaded(load.on_done(result, fx))? {
            None => self.stage = OpeningStage::Snapshot(load, offset),
            // A snapshot that refers to offsets beyond its own is misplaced, despite its valid CRC.
            Some(bytes) => {
                match Producers::parse(&bytes).filter(|p| p.known_to() <= Offset(offset)) {
                    Some(producers) if self.is_outdated_by_compaction(offset, &producers) => {
                        self.discard_snapshot(offset, fx);
                    }
                    Some(producers) => {
                        self.adopt_producers(producers, Offset(offset), fx);
                    }
                    None => {
                        sometimes!(fx, "a producer snapshot was torn");
                        let text = format!(
                            "producer snapshot {offset} is corrupt; falling back to an older \
                             one"
                        );
                        self.log.note(Level::Warn, &text, fx);
                        self.discard_snapshot(offset, fx);
                    }
                }
            }
        }
        Ok(())
    }

    fn discard_snapshot(&mut self, offset: i64, fx: &mut impl Emit) {
        self.log.snapshots.remove(&offset);
        self.corrupt_snapshots.push(offset);
        self.next_snapshot(fx);
    }
}

/// Returns the loaded bytes, or `None` while the load is in progress. A missing or oversized file
/// is treated as empty.
pub(super) fn loaded(loading: Loading) -> Result<Option<Bytes>, Fault> {
    match loading {
        Loading::Pending => Ok(None),
        Loading::Done(bytes) => Ok(Some(bytes)),
        Loading::TooLong(_) | Loading::Failed(Fault::Gone) => Ok(Some(Bytes::new())),
        Loading::Failed(fault) => Err(fault),
    }
}
