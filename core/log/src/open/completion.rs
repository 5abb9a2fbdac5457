//! The final stages of opening a log: truncating and removing invalid data, renaming compacted
//! segments into place, and marking the log as open.
//!
//! Invariants:
//! - Durable before open: the log opens only after all removals and all remaining data are durable.

use ottla_machine::{DiskOp, DiskOutput, Emit, Fault, Level, Offset, plant, sometimes};

use crate::append::Tail;
use crate::append::writer::Unsynced;
use crate::disk::file_names::{FileName, GUESSED, UNCONFIRMED, UNREPLAYED, name};
use crate::disk::ops::PendingOp;
use crate::open::{Opening, OpeningStage};
use crate::producer_state::Producers;
use crate::{LogPhase, Start};

const SEGMENT_FILES: [&str; 4] = ["log", "index", "timeindex", "txnindex"];

impl Opening {
    /// Called when the scan is complete. Truncates and removes data that is not part of the log.
    pub(crate) fn complete(&mut self, fx: &mut impl Emit) {
        if self.begin_marking(fx) || self.save_first_snapshot(fx) || self.begin_set_aside(fx) {
            return;
        }
        let mut ops = Vec::new();
        let end = self.log_end();
        self.adopt_later_snapshot(end);
        let restarts = self.must_restart_empty(end);
        if restarts {
            self.discard_all(&mut ops);
        }
        if let Some(active) = self.log.active()
            && let Some(file) = active.file()
        {
            let found = self.found.get(&FileName::Segment(active.base));
            if self.recovers() && found.is_some_and(|len| *len != active.size) {
                let len = active.size;
                sometimes!(fx, "recovery truncated the active segment");
                ops.push(DiskOp::Truncate { file, len });
                ops.extend(active.arrival.save(file));
            }
        }
        ops.extend(self.validated_files().map(DiskOp::Sync));
        for base in &self.removed {
            ops.extend(SEGMENT_FILES.map(|suffix| self.removal(*base, suffix)));
        }
        ops.extend(self.wrong_aborted());
        let beyond_end = self.log.snapshots.split_off(&(end.0 + 1));
        let unusable = self
            .corrupt_snapshots
            .iter()
            .chain(&self.incomplete_snapshots);
        for offset in beyond_end.iter().chain(unusable) {
            ops.push(self.removal(*offset, "snapshot"));
        }
        if self.state_from > end && end > Offset(0) {
            self.log.note(
                Level::Warn,
                "discarding the producer state, because its snapshot is beyond the log end \
                 offset",
                fx,
            );
            self.log.producers = Producers::default();
        }
        let outstanding = ops.len();
        if outstanding == 0 {
            return self.sync_directories(fx);
        }
        self.stage = OpeningStage::Truncating(outstanding);
        for op in ops {
            self.log.ops.issue(PendingOp::Opening, op, fx);
        }
    }

    /// Starts writing a marker that must exist before the log opens. Returns whether it did.
    fn begin_marking(&mut self, fx: &mut impl Emit) -> bool {
        let marker = if let Some(Offset(end)) = self.log.doubts.durable_end
            && self.found.insert(FileName::Unconfirmed(end), 0).is_none()
        {
            name(end, UNCONFIRMED)
        } else if let Some(Offset(from)) = self.log.guessed_from()
            && self.found.insert(FileName::Guessed(from), 0).is_none()
        {
            // The next inventory will list the guesses as if they were known.
            name(from, GUESSED)
        } else {
            return false;
        };
        self.stage = OpeningStage::Marking(self.rewrite(marker, Vec::new(), fx));
        true
    }

    /// Starts saving the producers of deleted segments, if only a snapshot that is about to be
    /// removed has them. Returns whether it did.
    fn save_first_snapshot(&mut self, fx: &mut impl Emit) -> bool {
        let Some((source, bytes)) = self.first_snapshot.take() else {
            return false;
        };
        let end = self.log_end();
        let loses_source = end < source || self.incomplete_snapshots.contains(&source.0);
        let keeps_producers = self.state_from <= end && !self.must_restart_empty(end);
        if !(loses_source && keeps_producers) {
            return false;
        }
        let Offset(base) = self.state_from;
        self.log.snapshots.insert(base);
        self.corrupt_snapshots.retain(|it| *it != base);
        self.stage = OpeningStage::Marking(self.rewrite(name(base, "snapshot"), bytes, fx));
        true
    }

    /// The end of the segments that have been scanned.
    pub(super) fn log_end(&self) -> Offset {
        self.log.active().map_or(Offset(0), |active| active.end)
    }

    /// Whether the log must restart empty because its data does not reach the log start offset.
    /// This happens when a follower falls behind its leader's retention, or is truncated
    /// completely.
    ///
    /// The producer state cannot be retained: the producers' activity in the gap is unknown, and a
    /// transaction that was open before the gap would never end.
    fn must_restart_empty(&self, end: Offset) -> bool {
        let gap = end.max(self.state_from) < self.log_start();
        (gap || self.end == Offset(0)) && !self.log.config.owner_checks_end
    }

    /// Removes all segments and producer snapshots, so that no later recovery restores the
    /// producers.
    fn discard_all(&mut self, ops: &mut Vec<DiskOp>) {
        ops.extend(self.log.take_files().into_iter().map(DiskOp::Close));
        for base in std::mem::take(&mut self.log.segments).into_keys() {
            ops.extend(SEGMENT_FILES.map(|suffix| self.removal(base, suffix)));
        }
        ops.extend(
            self.swapped
                .iter()
                .map(|base| self.removal(*base, "log.swap")),
        );
        for offset in std::mem::take(&mut self.log.snapshots) {
            ops.push(self.removal(offset, "snapshot"));
        }
        self.log.producers = Producers::default();
        self.log.doubts.unreplayed = None;
        self.log.undo_ends(Offset(0));
        self.log.epochs.truncate_end(Offset(0));
    }

    fn removal(&self, base: i64, suffix: &str) -> DiskOp {
        let (dir, name) = (self.log.directory.dir, name(base, suffix));
        DiskOp::Remove { dir, name }
    }

    pub(super) fn log_start(&self) -> Offset {
        match self.start {
            Start::Recover { log_start, .. } | Start::Clean { log_start, .. } => log_start,
            Start::Absent => Offset(0),
        }
    }

    /// Removes the transaction index of each validated segment that has no aborted transactions.
    /// Such an index refers to records that no longer exist.
    fn wrong_aborted(&self) -> impl Iterator<Item = DiskOp> {
        let validated = self.log.segments.range(self.first..);
        let wrong = validated.filter(move |(base, segment)| {
            let found = &self.found;
            self.recovers()
                && found.contains_key(&FileName::TransactionIndex(**base))
                && self
                    .log
                    .aborted
                    .to_bytes(Offset(**base), segment.end)
                    .is_empty()
        });
        wrong.map(|(base, _)| self.removal(*base, "txnindex"))
    }

    /// The files with records that were accepted beyond the recovery point. They are synced before
    /// the log serves reads, for two reasons. A consumer may have read the records before the
    /// crash. Also, another crash could restore truncated data after them, which would look like
    /// corruption. A repaired header is synced too.
    fn validated_files(&self) -> impl Iterator<Item = ottla_machine::File> {
        let durable = match self.start {
            Start::Recover { from, .. } => from,
            _ => Offset(i64::MAX),
        };
        let last = self.log.active().map(|active| active.base);
        let has_changed = move |base: &i64| Some(*base) == last || self.repaired.contains(base);
        self.log
            .segments
            .range(self.first..)
            .filter(move |(base, segment)| segment.end > durable || has_changed(base))
            .filter(move |_| durable < Offset(i64::MAX))
            .filter_map(|(_, segment)| segment.file())
    }

    pub(crate) fn on_completion(
        &mut self,
        stage: OpeningStage,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
    ) -> Result<(), Fault> {
        result?;
        match stage {
            OpeningStage::Truncating(more) if more > 1 => {
                self.stage = OpeningStage::Truncating(more - 1)
            }
            OpeningStage::TruncatingSynced(more) if more > 1 => {
                self.stage = OpeningStage::TruncatingSynced(more - 1);
            }
            OpeningStage::TruncatingSynced(_) => {
                if !self.write_remote_state(fx) {
                    self.name_swapped(fx);
                }
            }
            OpeningStage::Swapping(more) if more > 1 => {
                self.stage = OpeningStage::Swapping(more - 1)
            }
            OpeningStage::Swapping(_) => {
                self.stage = OpeningStage::SwappingSynced;
                self.log.ops.issue(
                    PendingOp::Opening,
                    DiskOp::SyncDir(self.log.directory.dir),
                    fx,
                );
            }
            OpeningStage::SwappingSynced => self.open_as(fx),
            _ => self.sync_directories(fx),
        }
        Ok(())
    }

    /// Syncs the directories, which makes removals durable, along with any entries that a process
    /// crash left unsynced.
    fn sync_directories(&mut self, fx: &mut impl Emit) {
        if !self.recovers() && self.swapped.is_empty() {
            return self.open_as(fx);
        }
        self.stage = OpeningStage::TruncatingSynced(2);
        for dir in [self.log.directory.dir, self.log.directory.parent] {
            self.log
                .ops
                .issue(PendingOp::Opening, DiskOp::SyncDir(dir), fx);
        }
    }

    /// Renames the compacted segments into place, now that the segments they replace are durably
    /// removed. With an earlier rename, a crash could leave both, with no way to tell them apart.
    fn name_swapped(&mut self, fx: &mut impl Emit) {
        let mut ops = Vec::new();
        let kept = |base: &&i64| self.log.segments.contains_key(base);
        for base in self.swapped.iter().filter(kept) {
            let transactions = FileName::SwappedTransactionIndex(*base);
            let transactions = self.found.contains_key(&transactions);
            let suffixes = [(true, "log"), (transactions, "txnindex")];
            for (_, suffix) in suffixes.into_iter().filter(|(there, _)| *there) {
                ops.push(DiskOp::Rename {
                    from: (
                        self.log.directory.dir,
                        name(*base, &format!("{suffix}.swap")),
                    ),
                    to: (self.log.directory.dir, name(*base, suffix)),
                });
            }
        }
        if ops.is_empty() {
            return self.open_as(fx);
        }
        sometimes!(fx, "recovery completed a segment swap");
        self.stage = OpeningStage::Swapping(ops.len());
        for op in ops {
            self.log.ops.issue(PendingOp::Opening, op, fx);
        }
    }

    /// Initializes the log's offsets and marks it as open.
    pub(super) fn open_as(&mut self, fx: &mut impl Emit) {
        let log_start = self.log_start();
        plant!(fx, "deletion-forgotten-in-recovery" => let log_start = if self.recovers() { Offset(0) } else { log_start });
        let first = self.log.segments.keys().next().copied().unwrap_or(0);
        self.log.start = log_start.max(Offset(first));
        let has_remote = self.log.config.tiered && log_start < self.log.start;
        self.log.tiered.start = has_remote.then_some(log_start);
        if self.replaces_metadata {
            self.log.make_directory(fx);
        }
        self.adopt_doubts(log_start);
        self.adopt_gaps();
        let tail = self.log.active().map(Tail::of);
        let has_holes = self.log.active().is_some_and(|it| !it.corrupt.is_empty());
        self.log.writer.roll_wanted |= has_holes;
        let end = tail.map_or(Offset(0), |tail| tail.offset);
        sometimes!(fx, "a log start offset was beyond the last segment", if end < self.log.start);
        // If the start is beyond the end, all records were deleted. Their offsets must not be
        // reused.
        self.log.queue.tail = match tail {
            Some(_) if has_holes => Tail::without_segment(end.max(self.log.start)),
            Some(tail) if end >= self.log.start => tail,
            _ => Tail::without_segment(self.log.start),
        };
        self.log.queue.written = self.log.queue.tail;
        self.log.written = self.log.queue.tail.offset;
        self.log.flushed = self.log.written;
        self.log.high_watermark = self.log.start;
        self.log.compaction.opened_end = self.log.written;
        let erased = self.found.keys().filter_map(|file| match file {
            FileName::Erased(offset) => Some(Offset(*offset)),
            _ => None,
        });
        self.log.adopt_erased(erased.collect());
        if self.log.compaction.cleaned > self.log.written || self.may_predate_compaction() {
            // The cleaner checkpoint predates a truncation, or describes other files.
            self.log.compaction.cleaned = Offset(0);
        }
        self.log.drop_markers_from(self.log.written);
        self.log.epochs.truncate_end(self.log.written);
        self.log.epochs.truncate_start(self.log.recorded_start());
        self.log.note_guesses();
        self.adopt_segments();
        let end = self.log.written.0;
        self.log.modified |= self.recovers() || end > 0 && !self.log.snapshots.contains(&end);
        self.log.phase = LogPhase::Open;
        self.log.cool(fx);
    }

    /// Brings the marker files up to date. A new marker is written before any index.
    fn adopt_doubts(&mut self, log_start: Offset) {
        // Until an inventory has the corrected epochs, each recovery has to correct them again.
        let repeats_replay = self.has_corrected_guess();
        let guessed_from = self.log.guessed_from();
        let doubts = &mut self.log.doubts;
        let is_recorded = self.peers.is_some_and(|it| it.has_recorded_start);
        if is_recorded && log_start < self.log.start {
            doubts.unaccounted = Some(log_start..self.log.start);
        }
        for file in self.found.keys() {
            match *file {
                FileName::Unconfirmed(end) if doubts.durable_end != Some(Offset(end)) => {
                    doubts.stale_markers.push(name(end, UNCONFIRMED));
                }
                _ if repeats_replay => {}
                FileName::Unreplayed(from) => doubts.stale_markers.push(name(from, UNREPLAYED)),
                FileName::Guessed(from) if guessed_from != Some(Offset(from)) => {
                    doubts.stale_markers.push(name(from, GUESSED));
                }
                _ => {}
            }
        }
        self.log.write_unreplayed_marker();
    }

    /// Whether the batches of a filled hole have contradicted the epochs in the inventory.
    fn has_corrected_guess(&self) -> bool {
        let Some(from) = self.marked_guess else {
            return false;
        };
        let guessed = from.max(self.log.start)..self.epochs_known_to();
        // The inventory's epoch may start below the log start offset.
        let listed_at = |offset: Offset| {
            let listed = self.inventory.epochs.iter().rfind(|it| it.1 <= offset);
            listed.map(|(epoch, _)| *epoch)
        };
        let mut found = self.log.epochs.known().entries().iter();
        found.any(|(epoch, start)| guessed.contains(start) && listed_at(*start) != Some(*epoch))
    }

    /// Queues the index files of validated sealed segments for writing, and marks those of the
    /// active segment for removal at its next write.
    fn adopt_segments(&mut self) {
        let last = self.log.active().map(|active| active.base);
        let validated: Vec<i64> = self
            .log
            .segments
            .range(self.first..)
            .map(|(base, _)| *base)
            .collect();
        for base in validated {
            let Some(segment) = self.log.segments.get_mut(&base) else {
                continue;
            };
            let Some(file) = segment.file() else {
                continue;
            };
            segment.allocated = segment.size;
            self.log.writer.unsynced.push(Unsynced {
                file,
                to: segment.end,
                reported: None,
                named: true,
            });
            if Some(base) != last {
                self.log.sealed.open.push_back(base);
                self.log.write_indexes(base);
            }
        }
        if let Some(base) = last {
            let files = [
                (FileName::OffsetIndex(base), "index"),
                (FileName::TimeIndex(base), "timeindex"),
            ];
            for (file, suffix) in files {
                if self.found.contains_key(&file) {
                    self.log.writer.stale_indexes.push(name(base, suffix));
                }
            }
            self.log.modified |= self.log.writer.stale_indexes.len() < 2;
        }
    }
}
