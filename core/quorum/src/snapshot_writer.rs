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
//! | Renaming | renamed | SyncingDir (the directory is synced) |
//! | SyncingDir | synced | done: reported as taken |
//! | any but Syncing | disk full | Aborting (the file is closed), Removing, then reported as aborted |
//!
//! - Durable snapshots: a snapshot gets its final name only when all of it is durable.
//! - No gap: the log starts at or below the end of a durable, intact snapshot. The same holds for
//!   the previous snapshot, in case the newest is corrupt.

use bytes::Bytes;
use ottla_machine::{DiskOp, DiskOutput, Emit, Fault, File, Mode, Now, Offset, Spend, sometimes};

use crate::snapshot::{RECEIVED, SnapshotEncoder, SnapshotReader};
use crate::startup::{DIR, QuorumStage, name};
use crate::{Quorum, QuorumEvent, SnapshotId, limits};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SnapshotWriteStep {
    Opening,
    Writing,
    Ready,
    Syncing,
    Closing,
    Renaming,
    SyncingDir,
    Aborting,
    Removing,
}

/// A snapshot that is being written.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotWriter {
    id: SnapshotId,
    file: File,
    frame: SnapshotEncoder,
    step: SnapshotWriteStep,
    /// The sequence number of the outstanding operation.
    seq: u64,
    /// The file position of the next write.
    at: u64,
    /// Whether the footer has been handed to the disk.
    sealed: bool,
    /// Validates the chunks if the snapshot is being downloaded from the leader.
    received: Option<SnapshotReader>,
}

impl SnapshotWriter {
    pub(crate) fn owns(&self, seq: u64) -> bool {
        self.step != SnapshotWriteStep::Ready && self.seq == seq
    }

    fn has_file(&self) -> bool {
        matches!(
            self.step,
            SnapshotWriteStep::Writing | SnapshotWriteStep::Ready | SnapshotWriteStep::Syncing
        )
    }
}

impl Quorum {
    /// Whether a snapshot can be taken now: the log is open, and a new leader has committed its
    /// first record. A leader with a corrupt log may need the snapshot to commit that record.
    pub fn takes_snapshots(&self) -> bool {
        match self.stage {
            QuorumStage::Leading => self.leading().is_some() || self.scrub.is_repairing(),
            QuorumStage::Member => true,
            _ => false,
        }
    }

    /// Whether a snapshot is being written, downloaded or removed, so that no other can start.
    pub fn has_snapshot_in_progress(&self) -> bool {
        self.writer.is_some()
    }

    /// Starts a snapshot of everything below `id.end`. Returns `false` if nothing in it is new, it
    /// is not committed, another one is in progress, or the log is not open.
    pub fn begin_snapshot(&mut self, now: Now, id: SnapshotId, fx: &mut impl Emit) -> bool {
        let newest = self.snapshots.newest;
        let news = newest.is_none_or(|newest| newest.end < id.end) || self.scrub.is_repairing();
        let committed = id.end <= self.high_watermark && self.takes_snapshots();
        if self.writer.is_some() || !news || !committed {
            return false;
        }
        self.open_part(now, id, false, fx);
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
        let free = self.writer.is_none();
        if free {
            self.open_part(now, id, true, fx);
        }
        free
    }

    /// The snapshot that is being downloaded and the position of its next chunk, once the previous
    /// chunk is written.
    pub(crate) fn received(&self) -> Option<(SnapshotId, u64)> {
        let writer = self
            .writer
            .as_ref()
            .filter(|writer| writer.received.is_some());
        let writer = writer.filter(|writer| writer.step == SnapshotWriteStep::Ready);
        writer.map(|writer| (writer.id, writer.at))
    }

    /// Whether a snapshot is being downloaded from the leader.
    pub(crate) fn is_receiving(&self) -> bool {
        self.writer
            .as_ref()
            .is_some_and(|writer| writer.received.is_some())
    }

    /// Validates and writes a downloaded chunk; `over` marks the last. Returns `false` if it is
    /// corrupt.
    pub(crate) fn write_chunk(
        &mut self,
        bytes: Bytes,
        over: bool,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) -> bool {
        let Some(writer) = &mut self.writer else {
            return false;
        };
        let reading = writer.received.as_mut();
        let fits = reading.is_some_and(|it| it.feed(&bytes).is_ok() && (!over || it.is_complete()));
        if fits {
            let reading = writer.received.as_mut();
            out.push(QuorumEvent::Offered {
                values: reading.map(SnapshotReader::take_values).unwrap_or_default(),
                first: writer.at == 0,
                last: over,
            });
            writer.sealed = over;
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
        self.writer = Some(SnapshotWriter {
            id,
            file,
            frame: SnapshotEncoder::new(id.epoch, now.wall.0),
            step: SnapshotWriteStep::Opening,
            seq,
            at: 0,
            sealed: false,
            received: received.then(|| SnapshotReader::new(Bytes::new())),
        });
    }

    /// Whether the snapshot in progress is ready for its next records.
    pub fn wants_snapshot_records(&self) -> bool {
        let writer = self.writer.as_ref();
        writer.is_some_and(|writer| {
            writer.step == SnapshotWriteStep::Ready && writer.received.is_none()
        }) && self.takes_snapshots()
    }

    /// Writes the snapshot's next records as one batch; `over` marks the last. Call this only when
    /// records are wanted.
    pub fn snapshot_records(&mut self, values: &[Bytes], over: bool, fx: &mut impl Emit) {
        let Some(writer) = self
            .writer
            .as_mut()
            .filter(|t| t.step == SnapshotWriteStep::Ready)
        else {
            return;
        };
        let mut bytes = vec![writer.frame.data(values)];
        if over {
            writer.sealed = true;
            bytes.push(writer.frame.footer());
        }
        bytes.retain(|bytes| !bytes.is_empty());
        fx.spend(Spend::Records, values.len());
        self.write_snapshot(bytes, fx);
    }

    fn write_snapshot(&mut self, bytes: Vec<Bytes>, fx: &mut impl Emit) {
        let Some(writer) = &mut self.writer else {
            return;
        };
        let (file, at) = (writer.file, writer.at);
        writer.at += bytes.iter().map(|bytes| bytes.len() as u64).sum::<u64>();
        self.step_snapshot(
            SnapshotWriteStep::Writing,
            DiskOp::Write { file, at, bytes },
            fx,
        );
    }

    fn step_snapshot(&mut self, step: SnapshotWriteStep, op: DiskOp, fx: &mut impl Emit) {
        let seq = self.disk(fx, op);
        if let Some(writer) = &mut self.writer {
            (writer.step, writer.seq) = (step, seq);
        }
    }

    /// Handles the completion of the writer's outstanding operation.
    pub(crate) fn on_snapshot_io(
        &mut self,
        now: Now,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let Some(writer) = &self.writer else { return };
        let (id, file, step) = (writer.id, writer.file, writer.step);
        let open = matches!(
            self.stage,
            QuorumStage::Leading
                | QuorumStage::Member
                | QuorumStage::Reopening(_)
                | QuorumStage::OpeningLog
        );
        if !open {
            return self.release_snapshot_file(result, fx, out);
        }
        match (step, result) {
            (SnapshotWriteStep::Removing, Ok(_) | Err(Fault::Full | Fault::Busy | Fault::Gone)) => {
                self.writer = None;
            }
            (SnapshotWriteStep::Aborting, _) => self.remove_part(id, fx),
            (step, Err(Fault::Full | Fault::Busy)) if step != SnapshotWriteStep::Syncing => {
                if self.is_receiving() {
                    self.pause_fetching(now, limits::ERROR_BACKOFF_MS);
                }
                self.abort_snapshot("the disk is full", fx, out);
            }
            (step, Err(fault)) => self.offline(
                format!("cannot write a metadata snapshot (step {step:?}): {fault}"),
                out,
            ),
            (SnapshotWriteStep::Opening, Ok(_)) if self.is_receiving() => {
                if let Some(writer) = &mut self.writer {
                    writer.step = SnapshotWriteStep::Ready;
                }
            }
            (SnapshotWriteStep::Opening, Ok(_)) => {
                let last = self.last_ms;
                let voters = self.voters_at(id.end).clone();
                let writer = self.writer.as_mut().expect("a snapshot is in progress");
                let header = writer.frame.header(&voters, last);
                self.write_snapshot(vec![header], fx);
            }
            (SnapshotWriteStep::Writing, Ok(_)) => self.on_snapshot_written(fx, out),
            (SnapshotWriteStep::Syncing, Ok(_)) => {
                self.step_snapshot(SnapshotWriteStep::Closing, DiskOp::Close(file), fx)
            }
            (SnapshotWriteStep::Closing, Ok(_)) => {
                let target = match self.is_receiving() {
                    true => format!("{}{RECEIVED}", id.file_name()),
                    false => id.file_name(),
                };
                let rename = DiskOp::Rename {
                    from: (self.dir, name(&id.part_name())),
                    to: (self.dir, name(&target)),
                };
                self.step_snapshot(SnapshotWriteStep::Renaming, rename, fx);
            }
            (SnapshotWriteStep::Renaming, Ok(_)) => {
                self.step_snapshot(SnapshotWriteStep::SyncingDir, DiskOp::SyncDir(self.dir), fx);
            }
            (SnapshotWriteStep::SyncingDir, Ok(_)) => self.on_snapshot_durable(now, id, fx, out),
            (SnapshotWriteStep::Ready, Ok(_)) => {}
        }
    }

    fn on_snapshot_written(&mut self, fx: &mut impl Emit, out: &mut Vec<QuorumEvent>) {
        let Some(writer) = &mut self.writer else {
            return;
        };
        let file = writer.file;
        if writer.at > u64::from(limits::SNAPSHOT_BYTES) {
            self.abort_snapshot("it exceeds the maximum snapshot size", fx, out);
        } else if !writer.sealed {
            writer.step = SnapshotWriteStep::Ready;
        } else {
            // A large file would occupy the express lane, in which commits and votes are synced.
            self.step_snapshot(SnapshotWriteStep::Syncing, DiskOp::SyncAside(file), fx);
        }
    }

    pub(crate) fn abort_snapshot(
        &mut self,
        why: &str,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let Some(writer) = &self.writer else { return };
        let (id, file, step) = (writer.id, writer.file, writer.step);
        sometimes!(fx, "a metadata snapshot was aborted");
        if !self.is_receiving() {
            out.push(QuorumEvent::SnapshotAborted(why.to_owned()));
        }
        if writer.has_file() {
            self.step_snapshot(SnapshotWriteStep::Aborting, DiskOp::Close(file), fx);
        } else if step == SnapshotWriteStep::SyncingDir {
            // The file is complete and renamed, but a crash may undo the rename.
            if self.snapshots.newest != Some(id) {
                self.snapshots.older.insert(id);
            }
            self.writer = None;
        } else {
            self.remove_part(id, fx);
        }
    }

    fn remove_part(&mut self, id: SnapshotId, fx: &mut impl Emit) {
        let op = DiskOp::Remove {
            dir: self.dir,
            name: name(&id.part_name()),
        };
        self.step_snapshot(SnapshotWriteStep::Removing, op, fx);
    }

    /// Handles a snapshot that has become durable. The previous one stays as a fallback, and
    /// everything older is deleted.
    fn on_snapshot_durable(
        &mut self,
        now: Now,
        id: SnapshotId,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        if self
            .writer
            .take()
            .is_some_and(|writer| writer.received.is_some())
        {
            return self.restart_from_snapshot(now, id, fx, out);
        }
        self.snapshots.older.remove(&id);
        for old in std::mem::take(&mut self.snapshots.older) {
            self.remove(Quorum::file_of(old), fx);
        }
        if let Some(before) = self.snapshots.newest.replace(id)
            && before != id
        {
            self.snapshots.older.insert(before);
            self.trim_log(now, before, fx, out);
        }
        if self.snapshots.corrupt.take().is_some() {
            self.repair.completed += 1;
        }
        self.on_repair_snapshot(now, id, fx, out);
        out.push(QuorumEvent::SnapshotTaken(id));
    }

    /// Deletes the segments below the end of `to`. The rest stays readable, so that other nodes can
    /// compare their history with it (see `raft::continuity`).
    pub(crate) fn trim_log(
        &mut self,
        now: Now,
        to: SnapshotId,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let Some(log) = &mut self.log else { return };
        log.advance_start(log.segment_base(to.end).unwrap_or(to.end));
        self.raft.base = self.raft.base.max(to);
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
        sometimes!(fx, "a shutdown abandoned a metadata snapshot", if self.writer.is_some());
        if let Some(writer) = self
            .writer
            .take_if(|writer| writer.step == SnapshotWriteStep::Ready)
        {
            self.close_detached(writer.file, fx);
        }
    }

    /// Handles an operation that was outstanding when the quorum stopped or went offline.
    fn release_snapshot_file(
        &mut self,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let Some(writer) = self.writer.take() else {
            return;
        };
        if writer.has_file() || writer.step == SnapshotWriteStep::Opening && result.is_ok() {
            self.close_detached(writer.file, fx);
        }
        self.on_detached_done(result, out);
    }

    pub(crate) fn close_detached(&mut self, file: File, fx: &mut impl Emit) {
        let seq = self.disk(fx, DiskOp::Close(file));
        self.detached.insert(seq);
    }

    /// Panics if there is a gap between the newest snapshot and the log.
    pub(crate) fn check_snapshots(&self) {
        if let (QuorumStage::Leading | QuorumStage::Member, Some(log)) = (&self.stage, &self.log) {
            let end = self.snapshots.newest.map_or(Offset(0), |newest| newest.end);
            let start = log.start_offset();
            assert!(
                start <= end,
                "no gap after the snapshot: {DIR} starts at {start}, but its newest snapshot ends \
                 at {end}"
            );
        }
    }
}
