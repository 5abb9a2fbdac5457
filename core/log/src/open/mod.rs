//! Opens a partition directory as a [`Log`], or reports why it cannot be opened.
//!
//! ```text
//! Directory -> Listing -> Clearing (orphans, losses, unlisted)
//!   -> Epochs, Aborted, Times, Snapshot (small_files, later_snapshot)
//!   -> Tail (clean_start) -> Scanning (recovery, batches, holes) -> Marking
//!   -> SettingAside (set_aside) -> Truncating -> Swapping (completion) -> open log
//! ```
//!
//! After a clean shutdown, only the tail of the active segment is read. A torn transaction index
//! forces a recovery even then, because it can be rebuilt only from the records. So does a hole.
//!
//! Invariants:
//! - One stage at a time: all outstanding operations belong to the same stage.

mod batches;
mod clean_start;
mod completion;
mod holes;
mod later_snapshot;
mod losses;
mod orphans;
mod recovery;
pub(crate) mod remote_state;
mod segment_scan;
mod set_aside;
mod small_files;
mod unlisted;
mod unreadable;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ottla_machine::{
    DirEntry, DiskOp, DiskOutput, Emit, Fault, File, Kind, LeaderEpoch, Name, Offset, WallMs,
    sometimes,
};

use crate::disk::DirectoryState;
use crate::disk::file_names::FileName;
use crate::disk::load::Load;
use crate::disk::ops::PendingOp;
use crate::disk::rewrite::{Progress, Rewrite};
use crate::indexes::{Aborted, OffsetIndex, TimeIndex};
use crate::inventory::Inventory;
use crate::limits::LIST_ENTRIES;
use crate::open::later_snapshot::LaterSnapshot;
use crate::open::remote_state::{RemoteState, RemoteStep};
use crate::open::segment_scan::SegmentScan;
use crate::open::set_aside::SetAside;
use crate::open::unlisted::Unlisted;
use crate::segments::Segment;
use crate::{Log, LogEvent, Start};

/// The activity named in error messages for faults during opening.
const OPENING: &str = "loading the log";

/// The current stage of opening.
#[derive(Clone, Debug)]
pub(crate) enum OpeningStage {
    Directory,
    Listing,
    /// Waiting for a sync of the directory, after which these operations clear it.
    ListingSynced(Vec<DiskOp>),
    /// Waiting for this many removals and renames, after which the directory is synced.
    Clearing(usize),
    ClearingSynced,
    Epochs(Load),
    Aborted(Load, i64),
    /// Opening a sealed segment's time index to read its last entry.
    TimesOpening(i64, File),
    TimesReading(i64, File),
    Snapshot(Load, i64),
    TailIndex(Load),
    TailTimes(Load),
    /// Opening the active segment to read the header of its first batch.
    TailOpening(File),
    TailFirst(File),
    Scanning(Box<SegmentScan>),
    /// Writing a marker or a snapshot, which must be durable before anything is removed.
    Marking(Box<Rewrite>),
    SettingAside(Box<SetAside>),
    /// Waiting for this many truncations, removals and writes, after which the directories are
    /// synced.
    Truncating(usize),
    TruncatingSynced(usize),
    /// Waiting for this many renames of compacted segments, after which the directory is synced.
    Swapping(usize),
    SwappingSynced,
    Remote(RemoteStep),
}

/// What the owner of a log with other replicas knows about its files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Peers {
    /// Whether a last batch that follows a gap counts as torn, unless it is known to be durable.
    /// Its base offset may be corrupt. The owner must never have promised such a batch to a leader.
    pub distrusts_final_gap: bool,
    /// Whether the owner stores the log start offset before the log deletes a segment.
    pub has_recorded_start: bool,
    /// The partition's current leader epoch.
    pub leader_epoch: Option<LeaderEpoch>,
}

impl Log {
    /// Makes a log that has just started to open check its files against a stored inventory. An
    /// empty one stands for a lost one, and [`Inventory::foreign`] for a log of another program.
    pub fn check_against(&mut self, inventory: Inventory) {
        if let Some(opening) = &mut self.opening {
            opening.inventory = inventory;
            opening.unlisted = Unlisted::Validated;
        }
    }

    /// Tells a log that has just started to open that other replicas may have what it lacks.
    pub fn rely_on(&mut self, peers: Peers) {
        if let Some(opening) = &mut self.opening {
            opening.peers = Some(peers);
        }
    }

    /// Makes such a log keep its [`Log::unconfirmed_end`], although it is truncated completely.
    pub fn keep_unconfirmed_end(&mut self) {
        if let Some(opening) = &mut self.opening {
            opening.keeps_marked_end = true;
        }
    }

    /// Makes such a log replace its `partition.metadata`, which is corrupt.
    pub fn replace_partition_metadata(&mut self) {
        if let Some(opening) = &mut self.opening {
            opening.replaces_metadata = true;
        }
    }
}

/// A log that is being opened, and the progress so far.
#[derive(Clone, Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "options of the owner, and independent findings of the scan"
)]
pub(crate) struct Opening {
    pub(crate) log: Log,
    pub(crate) start: Start,
    pub(crate) stage: OpeningStage,
    /// The files in the directory and their lengths.
    pub(crate) found: BTreeMap<FileName, u64>,
    /// The modification times of the segments, by base offset.
    modified: BTreeMap<i64, WallMs>,
    /// The real lengths of the segments in `found` that are too short, or `None` if missing.
    lost: BTreeMap<i64, Option<u64>>,
    /// The base offsets of the segments that the scan has excluded.
    removed: Vec<i64>,
    /// The base offsets of the segments in which the scan has repaired a header.
    repaired: Vec<i64>,
    pub(crate) orphans: Vec<Name>,
    after: Option<Name>,
    /// The base offsets of compacted segments that were being swapped in. Each may overlap the
    /// segments that follow it.
    pub(crate) swapped: Vec<i64>,
    aborted: VecDeque<i64>,
    times: VecDeque<i64>,
    snapshots: Vec<i64>,
    /// These are removed only after the scan. If that fails too, the disk may still recover.
    corrupt_snapshots: Vec<i64>,
    /// These lack the batches of a hole that was skipped, and are removed too.
    incomplete_snapshots: BTreeSet<i64>,
    /// A later snapshot's offset, and the snapshot for the first segment that was derived from it.
    first_snapshot: Option<(Offset, Vec<u8>)>,
    later_snapshot: LaterSnapshot,
    /// The base offset of the first segment to validate.
    pub(crate) first: i64,
    /// The offset up to which the producer state is known.
    pub(crate) state_from: Offset,
    pub(crate) tail_index: OffsetIndex,
    pub(crate) tail_times: TimeIndex,
    /// The offset to truncate to; see [`Log::open_truncated`].
    pub(crate) end: Offset,
    /// See [`Log::set_aside_in`].
    aside: Option<Name>,
    /// See [`Log::check_against`].
    inventory: Inventory,
    unlisted: Unlisted,
    /// The leader epochs that a later batch has to confirm; see [`Expectations::later_epochs`].
    ///
    /// [`Expectations::later_epochs`]: crate::Expectations::later_epochs
    later_epochs: Vec<(LeaderEpoch, Offset)>,
    /// See [`Log::rely_on`].
    peers: Option<Peers>,
    /// See [`Log::replace_partition_metadata`].
    replaces_metadata: bool,
    /// Whether the last shutdown was clean, so that the entire log was durable.
    was_clean: bool,
    /// The offset that the log is known to have reached.
    known_end: Offset,
    /// The highest offset at which a batch of these files is known to end.
    boundary: Offset,
    /// The offset in the marker of an unconfirmed end.
    marked_end: Option<Offset>,
    /// See [`Log::keep_unconfirmed_end`].
    keeps_marked_end: bool,
    /// The loaded entries of the transaction indexes that the scan passes, in marker order.
    indexed_aborts: Vec<Aborted>,
    /// The offset in the marker of guessed leader epochs.
    marked_guess: Option<Offset>,
    /// The leader epochs and base offsets of the last batches that the scan has validated.
    recent_batches: [Option<(LeaderEpoch, Offset)>; 3],
    /// The offset in the marker of a hole that an earlier recovery has skipped.
    marked_hole: Option<Offset>,
    /// Whether the scan has found invalid bytes that may be a torn write.
    doubts_end: bool,
    /// The reason why the bytes after the log's last batch are invalid.
    lost_end: Option<&'static str>,
    /// See [`Log::continue_after`].
    pub(crate) remote: Option<RemoteState>,
    /// Set if the system ran out of a resource, or a read failed. Opening can be retried once all
    /// outstanding operations have completed.
    pub(crate) failed: Option<Fault>,
    /// See [`Log::ignore_unreadable_files`].
    pub(crate) ignores_unreadable_files: bool,
    /// Set if the log cannot open, not even with holes.
    pub(crate) corruption: Option<String>,
}

impl Opening {
    /// Starts opening `log`, of which only the location is known so far.
    pub(crate) fn begin(log: Log, start: Start, fx: &mut impl Emit) -> Opening {
        let mut opening = Opening {
            was_clean: matches!(start, Start::Clean { .. }) || log.config.was_durable,
            log,
            start,
            stage: OpeningStage::Directory,
            found: BTreeMap::new(),
            modified: BTreeMap::new(),
            lost: BTreeMap::new(),
            removed: Vec::new(),
            repaired: Vec::new(),
            orphans: Vec::new(),
            after: None,
            swapped: Vec::new(),
            aborted: VecDeque::new(),
            times: VecDeque::new(),
            snapshots: Vec::new(),
            corrupt_snapshots: Vec::new(),
            incomplete_snapshots: BTreeSet::new(),
            first_snapshot: None,
            later_snapshot: LaterSnapshot::None,
            first: 0,
            state_from: Offset(0),
            tail_index: OffsetIndex::default(),
            tail_times: TimeIndex::default(),
            end: Offset(i64::MAX),
            aside: None,
            inventory: Inventory::default(),
            unlisted: Unlisted::Trusted,
            later_epochs: Vec::new(),
            peers: None,
            replaces_metadata: false,
            known_end: Offset(0),
            boundary: Offset(0),
            marked_end: None,
            keeps_marked_end: false,
            indexed_aborts: Vec::new(),
            marked_guess: None,
            recent_batches: [None; 3],
            marked_hole: None,
            doubts_end: false,
            lost_end: None,
            remote: None,
            failed: None,
            ignores_unreadable_files: false,
            corruption: None,
        };
        let directory = &opening.log.directory;
        let op = DiskOp::MakeDir {
            dir: directory.parent,
            name: directory.name.clone(),
            made: directory.dir,
        };
        opening.log.ops.issue(PendingOp::Opening, op, fx);
        opening
    }

    /// Handles the completion of an operation. Opening is finished once the log leaves
    /// [`LogPhase::Opening`].
    pub(crate) fn on_done(
        &mut self,
        seq: u64,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<LogEvent>,
    ) {
        if self.failed.is_some() {
            return self.on_done_after_failure(seq, result, out);
        }
        if self.is_failed_read(seq, &result) {
            return self.on_failed_read(seq, fx, out);
        }
        if self.owns(seq) {
            return self.on_step(seq, result, fx, out);
        }
        match self.log.ops.take(seq) {
            None => {}
            Some(PendingOp::Background(what)) => {
                if let Err(fault @ (Fault::Broken | Fault::Gone)) = result {
                    self.log.offline(fault, what, out);
                }
            }
            Some(PendingOp::WrittenAgain) => self.on_written_again(result, out),
            Some(waiting) => {
                assert_eq!(
                    waiting,
                    PendingOp::Opening,
                    "one stage at a time: no other operation is outstanding"
                );
                self.on_step(seq, result, fx, out);
            }
        }
    }

    /// Handles a completion after opening has failed. All operations must drain, so that none of
    /// them interferes with a retry.
    fn on_done_after_failure(
        &mut self,
        seq: u64,
        result: Result<DiskOutput, Fault>,
        out: &mut Vec<LogEvent>,
    ) {
        let opened = self.log.ops.drop_one(seq);
        match result {
            Err(fault @ (Fault::Broken | Fault::Gone)) if opened.is_some() => {
                self.log.offline(fault, OPENING, out);
            }
            Ok(_) => self.log.files_to_close.extend(opened.flatten()),
            Err(_) => {}
        }
    }

    /// Scans one slice of a segment, or finishes a failed attempt.
    pub(crate) fn settle(&mut self, fx: &mut impl Emit, out: &mut Vec<LogEvent>) {
        if let Some(fault) = self.failed_to_open() {
            return self.give_up(fault, fx, out);
        }
        if let Some(why) = self.corruption.take() {
            return self.log.mark_corrupt(&why, out);
        }
        if self.is_ready() {
            self.settle_scanning(fx, out);
        }
    }

    /// The fault that ended this attempt, once all of its operations have completed.
    fn failed_to_open(&self) -> Option<Fault> {
        self.failed.filter(|_| self.log.ops.is_empty())
    }

    /// Ends a failed attempt that has no outstanding operations. The owner may then retry.
    fn give_up(&mut self, fault: Fault, fx: &mut impl Emit, out: &mut Vec<LogEvent>) {
        sometimes!(fx, "a log that failed to load had open files", if self.log.segments.values().any(|s| s.opened.is_some()));
        // The directory exists, so a deletion must remove it.
        self.log.directory.state = DirectoryState::There;
        let open = self.log.take_files();
        let files = self.log.files_to_close.drain(..).chain(open);
        out.extend(files.map(LogEvent::FileToClose));
        self.log.is_unreadable = fault == Fault::Broken;
        self.log.offline(fault, OPENING, out);
    }

    /// Handles the completion of an operation of the current stage.
    fn on_step(
        &mut self,
        seq: u64,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<LogEvent>,
    ) {
        let going = match std::mem::replace(&mut self.stage, OpeningStage::Directory) {
            stage @ (OpeningStage::Directory
            | OpeningStage::Listing
            | OpeningStage::ListingSynced(_)
            | OpeningStage::Clearing(_)
            | OpeningStage::ClearingSynced) => self.on_entries(stage, result, fx),
            OpeningStage::Epochs(load) => self.on_epochs(load, result, fx),
            OpeningStage::Aborted(load, base) => self.on_aborted(load, base, result, fx),
            stage @ (OpeningStage::TimesOpening(..) | OpeningStage::TimesReading(..)) => {
                self.on_times(stage, result, fx)
            }
            OpeningStage::Snapshot(load, at) => self.on_snapshot(load, at, result, fx),
            stage @ (OpeningStage::TailIndex(_)
            | OpeningStage::TailTimes(_)
            | OpeningStage::TailOpening(_)
            | OpeningStage::TailFirst(_)) => self.on_tail(stage, result, fx),
            OpeningStage::Scanning(scanning) => self.on_scanned(*scanning, result, fx),
            OpeningStage::Marking(mut rewrite) => {
                let progress = rewrite.on_done(seq, result, fx);
                self.on_marking(rewrite, progress, fx)
            }
            OpeningStage::SettingAside(aside) => self.on_set_aside(aside, result, fx, out),
            stage @ (OpeningStage::Truncating(_)
            | OpeningStage::TruncatingSynced(_)
            | OpeningStage::Swapping(_)
            | OpeningStage::SwappingSynced) => self.on_completion(stage, result, fx),
            OpeningStage::Remote(step) => match self.on_remote_step(step, seq, result, fx) {
                Ok(true) => {
                    self.open_as(fx);
                    Ok(())
                }
                other => other.map(drop),
            },
        };
        if let Err(fault) = going {
            self.fail(fault, out);
        }
    }

    fn fail(&mut self, fault: Fault, out: &mut Vec<LogEvent>) {
        match fault {
            Fault::Full | Fault::Busy => self.failed = Some(fault),
            _ => self.log.offline(fault, OPENING, out),
        }
    }

    fn on_marking(
        &mut self,
        rewrite: Box<Rewrite>,
        progress: Progress,
        fx: &mut impl Emit,
    ) -> Result<(), Fault> {
        match progress {
            Progress::Failed(fault) => return Err(fault),
            Progress::Pending => self.stage = OpeningStage::Marking(rewrite),
            Progress::Done => self.complete(fx),
        }
        Ok(())
    }

    pub(crate) fn owns(&self, seq: u64) -> bool {
        match &self.stage {
            OpeningStage::Epochs(load)
            | OpeningStage::Aborted(load, _)
            | OpeningStage::Snapshot(load, _)
            | OpeningStage::TailIndex(load)
            | OpeningStage::TailTimes(load) => load.owns(seq),
            OpeningStage::Remote(step) => step.owns(seq),
            OpeningStage::Marking(rewrite) => rewrite.owns(seq),
            _ => false,
        }
    }

    /// Cancels opening because the directory is being removed. Returns the partially opened log,
    /// and any open file that its segments do not track.
    pub(crate) fn abandon(self, fx: &mut impl Emit) -> (Log, Option<File>) {
        let mut log = self.log;
        log.ops.abandon();
        let open = match self.stage {
            OpeningStage::Epochs(load)
            | OpeningStage::Aborted(load, _)
            | OpeningStage::Snapshot(load, _)
            | OpeningStage::TailIndex(load)
            | OpeningStage::TailTimes(load) => {
                log.ops.wait_for(load.abandon(fx));
                None
            }
            OpeningStage::Marking(it)
            | OpeningStage::Remote(
                RemoteStep::Metadata(it) | RemoteStep::Snapshot(it) | RemoteStep::Epochs(it),
            ) => {
                log.ops.wait_for(it.abandon(fx));
                None
            }
            OpeningStage::TimesReading(_, file) | OpeningStage::TailFirst(file) => Some(file),
            OpeningStage::Scanning(scanning) => scanning.open_file(),
            OpeningStage::SettingAside(aside) => aside.open_file(),
            _ => None,
        };
        (log, open)
    }

    /// Whether `settle` has work to do.
    pub(crate) fn is_ready(&self) -> bool {
        matches!(&self.stage, OpeningStage::Scanning(scanning) if scanning.is_ready())
            || self.corruption.is_some()
            || self.failed_to_open().is_some()
    }

    pub(crate) fn recovers(&self) -> bool {
        matches!(self.start, Start::Recover { .. })
    }

    pub(crate) fn bases(&self) -> impl DoubleEndedIterator<Item = i64> {
        self.found.keys().filter_map(|name| match name {
            FileName::Segment(base) => Some(*base),
            _ => None,
        })
    }

    fn segment(&mut self, base: i64) -> &mut Segment {
        let segment = self.log.segments.get_mut(&base);
        segment.expect("the segment is listed")
    }

    fn take_listing(&mut self, entries: Vec<DirEntry>) {
        for entry in entries {
            if entry.kind == Kind::File {
                match FileName::of(entry.name.as_str()) {
                    FileName::Orphan => self.orphans.push(entry.name.clone()),
                    FileName::Unknown => {}
                    file => {
                        self.found.insert(file, entry.len);
                        if let FileName::Segment(base) | FileName::SwappedSegment(base) = file
                            && let Some(modified) = entry.modified
                        {
                            let latest = self.modified.entry(base).or_insert(modified);
                            *latest = modified.max(*latest);
                        }
                    }
                }
            }
            self.after = Some(entry.name);
        }
    }

    fn on_entries(
        &mut self,
        stage: OpeningStage,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
    ) -> Result<(), Fault> {
        match (stage, result?) {
            (OpeningStage::Listing, DiskOutput::Listed(entries)) => {
                let more = entries.len() >= LIST_ENTRIES.of(self.log.switch);
                self.take_listing(entries);
                if more {
                    self.list(fx);
                } else {
                    self.clear_orphans(fx);
                }
            }
            (OpeningStage::Directory, _) => self.list(fx),
            (OpeningStage::ListingSynced(ops), _) => self.clear(ops, fx),
            (OpeningStage::Clearing(more), _) if more > 1 => {
                self.stage = OpeningStage::Clearing(more - 1)
            }
            (OpeningStage::Clearing(_), _) => {
                self.stage = OpeningStage::ClearingSynced;
                self.log.ops.issue(
                    PendingOp::Opening,
                    DiskOp::SyncDir(self.log.directory.dir),
                    fx,
                );
            }
            _ => self.clear_rest(fx),
        }
        Ok(())
    }

    fn list(&mut self, fx: &mut impl Emit) {
        self.stage = OpeningStage::Listing;
        let op = DiskOp::List {
            dir: self.log.directory.dir,
            after: self.after.clone(),
            most: LIST_ENTRIES.of(self.log.switch) as u32,
        };
        self.log.ops.issue(PendingOp::Opening, op, fx);
    }
}
