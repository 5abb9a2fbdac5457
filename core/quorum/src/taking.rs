//! Writes a snapshot. The owner supplies the state at a committed offset in slices, and it is
//! written next to the log. Once it is durable, data below the previous snapshot is deleted.
//!
//! | stage | event | next |
//! |---|---|---|
//! | Opening | `.checkpoint.part` is created | Writing (the header) |
//! | Writing | written | Ready |
//! | Ready | records | Writing |
//! | Writing (records and footer) | written | Syncing |
//! | Syncing | synced | Closing |
//! | Closing | closed | Renaming (to `.checkpoint`) |
//! | Renaming | renamed | Settling (the directory is synced) |
//! | Settling | synced | done: reported as taken |
//! | any but Syncing | disk full | Dropping (the file is closed), Removing, then reported as aborted |
//!
//! - Q7: a snapshot gets its final name only when all of it is durable.
//! - Q8: the log starts at or below the end of a durable, intact snapshot. The same holds for the
//!   previous snapshot, in case the newest is corrupt.

use bytes::Bytes;
use ottla_machine::{
    DiskOp, DiskOutput, Emit, Fault, File, Mode, Now, Offset, Spend, plant, sometimes,
};

use crate::open::{DIR, Stage, name};
use crate::snapshot::{Frame, RECEIVED, Reading};
use crate::{Quorum, QuorumEvent, SnapshotId, limits};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Opening,
    Writing,
    Ready,
    Syncing,
    Closing,
    Renaming,
    Settling,
    Dropping,
    Removing,
}

/// A snapshot that is being written.
#[derive(Clone, Debug)]
pub(crate) struct Taking {
    id: SnapshotId,
    file: File,
    frame: Frame,
    step: Step,
    /// The sequence number of the outstanding operation.
    seq: u64,
    /// The file position of the next write.
    at: u64,
    /// Whether the footer has been handed to the disk.
    sealed: bool,
    /// Validates the chunks if the snapshot is being downloaded from the leader.
    received: Option<Reading>,
}

impl Taking {
    pub(crate) fn owns(&self, seq: u64) -> bool {
        self.step != Step::Ready && self.seq == seq
    }

    fn has_file(&self) -> bool {
        matches!(self.step, Step::Writing | Step::Ready | Step::Syncing)
    }
}

impl Quorum {
    /// Whether a snapshot can be taken now: the log is open, and a new leader has committed its
    /// first record.
    pub fn takes_snapshots(&self) -> bool {
        self.leading().is_some() || matches!(self.stage, Stage::Member)
    }

    /// Starts a snapshot of everything below `id.end`. Returns `false` if nothing in it is new, it
    /// is not committed, another one is in progress, or the log is not open.
    pub fn begin_snapshot(&mut self, now: Now, id: SnapshotId, fx: &mut impl Emit) -> bool {
        let news = self
            .snapshots
            .newest
            .is_none_or(|newest| newest.end < id.end);
        let committed = id.end <= self.high_watermark && self.takes_snapshots();
        if self.taking.is_some() || !news || !committed {
            return false;
        }
        self.open_part(now, id, false, fx);
        plant!(fx, "log-removed-before-its-snapshot-is-durable" => self.forget_log(now, id, fx, &mut Vec::new()));
        true
    }

    /// Starts downloading a snapshot from the leader. Returns `false` if another one is in
    /// progress.
    pub(crate) fn receive_snapshot(
        &mut self,
        now: Now,
        id: SnapshotId,
        fx: &mut impl Emit,
    ) -> bool {
        let free = self.taking.is_none();
        if free {
            self.open_part(now, id, true, fx);
        }
        free
    }

    /// The snapshot that is being downloaded and the position of its next chunk, once the previous
    /// chunk is written.
    pub(crate) fn received(&self) -> Option<(SnapshotId, u64)> {
        let taking = self
            .taking
            .as_ref()
            .filter(|taking| taking.received.is_some());
        let taking = taking.filter(|taking| taking.step == Step::Ready);
        taking.map(|taking| (taking.id, taking.at))
    }

    /// Whether a snapshot is being downloaded from the leader.
    pub(crate) fn is_receiving(&self) -> bool {
        self.taking
            .as_ref()
            .is_some_and(|taking| taking.received.is_some())
    }

    /// Validates and writes a downloaded chunk; `over` marks the last. Returns `false` if it is
    /// corrupt.
    pub(crate) fn write_piece(
        &mut self,
        bytes: Bytes,
        over: bool,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) -> bool {
        let Some(taking) = &mut self.taking else {
            return false;
        };
        let reading = taking.received.as_mut();
        let fits = reading.is_some_and(|it| it.feed(&bytes).is_ok() && (!over || it.is_whole()));
        plant!(fx, "leaders-snapshot-not-checked" => let fits = true);
        if fits {
            let reading = taking.received.as_mut();
            out.push(QuorumEvent::Offered {
                values: reading.map(Reading::take_values).unwrap_or_default(),
                first: taking.at == 0,
                last: over,
            });
            taking.sealed = over;
            self.write_snapshot(vec![bytes], fx);
            return true;
        }
        false
    }

    fn open_part(&mut self, now: Now, id: SnapshotId, received: bool, fx: &mut impl Emit) {
        let file = self.names.file();
        let op = DiskOp::Open {
            dir: self.dir,
            name: name(&id.part_name()),
            file,
            mode: Mode::Fresh,
        };
        let seq = self.disk(fx, op);
        self.taking = Some(Taking {
            id,
            file,
            frame: Frame::new(id.epoch, now.wall.0),
            step: Step::Opening,
            seq,
            at: 0,
            sealed: false,
            received: received.then(|| Reading::new(Bytes::new())),
        });
    }

    /// Whether the snapshot in progress is ready for its next records.
    pub fn wants_snapshot_records(&self) -> bool {
        let taking = self.taking.as_ref();
        taking.is_some_and(|taking| taking.step == Step::Ready && taking.received.is_none())
            && self.takes_snapshots()
    }

    /// Writes the snapshot's next records as one batch; `over` marks the last. Call this only when
    /// records are wanted.
    pub fn snapshot_records(&mut self, values: &[Bytes], over: bool, fx: &mut impl Emit) {
        let Some(taking) = self.taking.as_mut().filter(|t| t.step == Step::Ready) else {
            return;
        };
        let mut bytes = vec![taking.frame.data(values)];
        if over {
            taking.sealed = true;
            bytes.push(taking.frame.footer());
        }
        bytes.retain(|bytes| !bytes.is_empty());
        fx.spend(Spend::Records, values.len());
        self.write_snapshot(bytes, fx);
    }

    fn write_snapshot(&mut self, bytes: Vec<Bytes>, fx: &mut impl Emit) {
        let Some(taking) = &mut self.taking else {
            return;
        };
        let (file, at) = (taking.file, taking.at);
        taking.at += bytes.iter().map(|bytes| bytes.len() as u64).sum::<u64>();
        self.step_snapshot(Step::Writing, DiskOp::Write { file, at, bytes }, fx);
    }

    fn step_snapshot(&mut self, step: Step, op: DiskOp, fx: &mut impl Emit) {
        let seq = self.disk(fx, op);
        if let Some(taking) = &mut self.taking {
            (taking.step, taking.seq) = (step, seq);
        }
    }

    /// Handles the completion of the writer's outstanding operation.
    pub(crate) fn on_taking(
        &mut self,
        now: Now,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let Some(taking) = &self.taking else { return };
        let (id, file, step) = (taking.id, taking.file, taking.step);
        let open = matches!(
            self.stage,
            Stage::Leading | Stage::Member | Stage::Reopening(_) | Stage::Log
        );
        if !open {
            return self.let_snapshot_go(result, fx, out);
        }
        match (step, result) {
            (Step::Removing, Ok(_) | Err(Fault::Full | Fault::Busy | Fault::Gone)) => {
                self.taking = None;
            }
            (Step::Dropping, _) => self.remove_part(id, fx),
            (step, Err(Fault::Full | Fault::Busy)) if step != Step::Syncing => {
                if self.is_receiving() {
                    self.pause_fetching(now, limits::ERROR_BACKOFF_MS);
                }
                self.give_up_snapshot("the disk is full", fx, out);
            }
            (step, Err(fault)) => self.offline(
                format!("cannot write a metadata snapshot (step {step:?}): {fault}"),
                out,
            ),
            (Step::Opening, Ok(_)) if self.is_receiving() => {
                if let Some(taking) = &mut self.taking {
                    taking.step = Step::Ready;
                }
            }
            (Step::Opening, Ok(_)) => {
                let last = self.last_ms;
                let voters = self.voters_at(id.end).clone();
                let taking = self.taking.as_mut().expect("a snapshot is in progress");
                let header = taking.frame.header(&voters, last);
                self.write_snapshot(vec![header], fx);
            }
            (Step::Writing, Ok(_)) => self.on_snapshot_written(fx, out),
            (Step::Syncing, Ok(_)) => self.step_snapshot(Step::Closing, DiskOp::Close(file), fx),
            (Step::Closing, Ok(_)) => {
                let target = match self.is_receiving() {
                    true => format!("{}{RECEIVED}", id.file_name()),
                    false => id.file_name(),
                };
                let rename = DiskOp::Rename {
                    from: (self.dir, name(&id.part_name())),
                    to: (self.dir, name(&target)),
                };
                self.step_snapshot(Step::Renaming, rename, fx);
            }
            (Step::Renaming, Ok(_)) => {
                self.step_snapshot(Step::Settling, DiskOp::SyncDir(self.dir), fx);
            }
            (Step::Settling, Ok(_)) => self.on_placed(now, id, fx, out),
            (Step::Ready, Ok(_)) => {}
        }
    }

    fn on_snapshot_written(&mut self, fx: &mut impl Emit, out: &mut Vec<QuorumEvent>) {
        let Some(taking) = &mut self.taking else {
            return;
        };
        let file = taking.file;
        if taking.at > u64::from(limits::SNAPSHOT_BYTES) {
            self.give_up_snapshot("it exceeds the maximum snapshot size", fx, out);
        } else if !taking.sealed {
            taking.step = Step::Ready;
        } else {
            plant!(fx, "snapshot-not-synced" => return self.step_snapshot(Step::Closing, DiskOp::Close(file), fx));
            self.step_snapshot(Step::Syncing, DiskOp::Sync(file), fx);
        }
    }

    pub(crate) fn give_up_snapshot(
        &mut self,
        why: &str,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let Some(taking) = &self.taking else { return };
        let (id, file, step) = (taking.id, taking.file, taking.step);
        sometimes!(fx, "a metadata snapshot was aborted");
        if !self.is_receiving() {
            out.push(QuorumEvent::SnapshotAborted(why.to_owned()));
        }
        if taking.has_file() {
            self.step_snapshot(Step::Dropping, DiskOp::Close(file), fx);
        } else if step == Step::Settling {
            // The file is complete and renamed, but a crash may undo the rename.
            self.snapshots.others.insert(id);
            self.taking = None;
        } else {
            self.remove_part(id, fx);
        }
    }

    fn remove_part(&mut self, id: SnapshotId, fx: &mut impl Emit) {
        let op = DiskOp::Remove {
            dir: self.dir,
            name: name(&id.part_name()),
        };
        self.step_snapshot(Step::Removing, op, fx);
    }

    /// Handles a snapshot that has become durable. The previous one stays as a fallback, and
    /// everything older is deleted.
    fn on_placed(
        &mut self,
        now: Now,
        id: SnapshotId,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        if self
            .taking
            .take()
            .is_some_and(|taking| taking.received.is_some())
        {
            return self.begin_anew(now, id, fx, out);
        }
        self.snapshots.others.remove(&id);
        for old in std::mem::take(&mut self.snapshots.others) {
            self.remove(Quorum::file_of(old), fx);
        }
        if let Some(before) = self.snapshots.newest.replace(id) {
            self.snapshots.others.insert(before);
            self.forget_log(now, before, fx, out);
        }
        out.push(QuorumEvent::SnapshotTaken(id));
    }

    /// Advances the log start offset to the end of `to`, and deletes the segments below it.
    fn forget_log(
        &mut self,
        now: Now,
        to: SnapshotId,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let Some(log) = &mut self.log else { return };
        log.advance_start(to.end);
        self.others.base = self.others.base.max(to);
        self.retain(now, fx, out);
    }

    /// Deletes the segments that have become deletable.
    pub(crate) fn retain(&mut self, now: Now, fx: &mut impl Emit, out: &mut Vec<QuorumEvent>) {
        let Some(log) = &mut self.log else { return };
        let mut events = Vec::new();
        log.retain(now, fx, &mut events);
        self.on_log_events(now, events, fx, out);
    }

    /// Abandons the snapshot at shutdown. The next start removes the partial file.
    pub(crate) fn abandon_snapshot(&mut self, fx: &mut impl Emit) {
        sometimes!(fx, "a shutdown abandoned a metadata snapshot", if self.taking.is_some());
        if let Some(taking) = self.taking.take_if(|taking| taking.step == Step::Ready) {
            self.close_aside(taking.file, fx);
        }
    }

    /// Handles an operation that was outstanding when the quorum stopped or went offline.
    fn let_snapshot_go(
        &mut self,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let Some(taking) = self.taking.take() else {
            return;
        };
        if taking.has_file() || taking.step == Step::Opening && result.is_ok() {
            self.close_aside(taking.file, fx);
        }
        self.on_aside(result, out);
    }

    pub(crate) fn close_aside(&mut self, file: File, fx: &mut impl Emit) {
        let seq = self.disk(fx, DiskOp::Close(file));
        self.aside.insert(seq);
    }

    /// Panics if there is a gap between the newest snapshot and the log.
    pub(crate) fn check_snapshots(&self) {
        if let (Stage::Leading | Stage::Member, Some(log)) = (&self.stage, &self.log) {
            let end = self.snapshots.newest.map_or(Offset(0), |newest| newest.end);
            let start = log.start_offset();
            assert!(
                start <= end,
                "no gap after the snapshot: {DIR} starts at {start}, but its newest snapshot ends at {end}"
            );
        }
    }
}
