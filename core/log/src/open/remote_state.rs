//! Makes a log that was truncated completely continue after its remote records (KIP-405).
//!
//! ```text
//! Metadata -> Snapshot -> Epochs -> Segment (created empty) -> Named (synced) -> open log
//! ```
//!
//! Invariants:
//! - Segment last: the segment determines where the log ends, so it is created after the producer
//!   state and the leader epochs are durable. After an earlier crash the log is simply empty.

use bytes::Bytes;
use ottla_machine::{DiskOp, DiskOutput, Emit, Fault, File, LeaderEpoch, Mode, Name, Offset};

use crate::Log;
use crate::checkpoint::{print_epochs, print_partition_metadata};
use crate::disk::DirectoryState;
use crate::disk::file_names::{EPOCHS, PARTITION_METADATA, fixed, name};
use crate::disk::ops::PendingOp;
use crate::disk::rewrite::{Progress, Rewrite};
use crate::open::{Opening, OpeningStage};
use crate::producer_state::Producers;
use crate::segments::Segment;

/// The state of a log at the end of its remote records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteState {
    /// The offset after the last remote record.
    pub end: Offset,
    /// The leader epochs of the remote records.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// A producer snapshot, or nothing if the producers are unknown.
    pub producers: Bytes,
}

impl RemoteState {
    /// Whether the remote records replace some of this log's, instead of continuing them.
    pub fn contradicts(&self, log: &Log) -> bool {
        let last = log.assigned().plus(-1);
        let remote = self.epochs.iter().rfind(|(_, start)| *start <= last);
        remote.is_some_and(|(epoch, _)| self.end <= last || *epoch != log.epoch_at(last))
    }
}

#[derive(Clone, Debug)]
pub(crate) enum RemoteStep {
    Metadata(Box<Rewrite>),
    Snapshot(Box<Rewrite>),
    Epochs(Box<Rewrite>),
    Segment(File),
    Named,
}

impl RemoteStep {
    pub(crate) fn owns(&self, seq: u64) -> bool {
        matches!(self, RemoteStep::Metadata(it) | RemoteStep::Snapshot(it) | RemoteStep::Epochs(it) if it.owns(seq))
    }
}

impl Log {
    /// Makes a log that [`Log::open_truncated`] is emptying continue at `state.end`.
    pub fn continue_after(&mut self, state: RemoteState) {
        if let Some(opening) = self.opening.as_mut().filter(|it| it.end == Offset(0)) {
            opening.remote = Some(state);
        }
    }
}

impl Opening {
    /// Starts writing the remote state, if there is one. Returns whether it did.
    pub(super) fn write_remote_state(&mut self, fx: &mut impl Emit) -> bool {
        let Some(state) = &self.remote else {
            return false;
        };
        let producers = Producers::parse(&state.producers);
        let producers = producers.filter(|it| it.known_to() <= state.end);
        self.log.producers = producers.unwrap_or_default();
        self.log.epochs = Default::default();
        self.log.epochs.load(state.epochs.clone());
        // Without this file, a later topic with the same name would adopt the segment.
        let bytes = print_partition_metadata(&self.log.directory.topic_id);
        let rewrite = self.rewrite(fixed(PARTITION_METADATA), bytes, fx);
        self.stage = OpeningStage::Remote(RemoteStep::Metadata(rewrite));
        true
    }

    pub(super) fn rewrite(
        &mut self,
        name: Name,
        bytes: Vec<u8>,
        fx: &mut impl Emit,
    ) -> Box<Rewrite> {
        let log = &mut self.log;
        let (owner, first) = (log.ops.owner(), log.ops.reserve(Rewrite::SEQS));
        let (dir, names) = (log.directory.dir, &mut log.names);
        Rewrite::begin(owner, first, dir, name, bytes.into(), names, fx).into()
    }

    /// Handles a completion. Returns whether the state is durable.
    pub(super) fn on_remote_step(
        &mut self,
        mut step: RemoteStep,
        seq: u64,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
    ) -> Result<bool, Fault> {
        let progress = match &mut step {
            RemoteStep::Metadata(it) | RemoteStep::Snapshot(it) | RemoteStep::Epochs(it) => {
                it.on_done(seq, result, fx)
            }
            _ => result.map(|_| Progress::Done)?,
        };
        let base = self.remote.as_ref().map_or(0, |it| it.end.0);
        let dir = self.log.directory.dir;
        self.stage = OpeningStage::Remote(match (progress, step) {
            (Progress::Failed(fault), _) => return Err(fault),
            (Progress::Pending, step) => step,
            (Progress::Done, RemoteStep::Metadata(_)) => {
                self.log.directory.state = DirectoryState::There;
                let bytes = self.log.producers.to_bytes();
                RemoteStep::Snapshot(self.rewrite(name(base, "snapshot"), bytes, fx))
            }
            (Progress::Done, RemoteStep::Snapshot(_)) => {
                self.log.snapshots.insert(base);
                let bytes = print_epochs(self.log.epochs.known().entries());
                RemoteStep::Epochs(self.rewrite(fixed(EPOCHS), bytes, fx))
            }
            (Progress::Done, RemoteStep::Epochs(_)) => {
                let file = self.log.new_file();
                let op = DiskOp::Open {
                    dir,
                    name: name(base, "log"),
                    file,
                    mode: Mode::Fresh,
                };
                self.log.ops.issue(PendingOp::Opening, op, fx);
                RemoteStep::Segment(file)
            }
            (Progress::Done, RemoteStep::Segment(file)) => {
                self.log.segments.insert(base, Segment::empty(base, file));
                let op = DiskOp::SyncDir(dir);
                self.log.ops.issue(PendingOp::Opening, op, fx);
                RemoteStep::Named
            }
            (Progress::Done, RemoteStep::Named) => {
                // The listing describes files that were removed.
                self.found.retain(|file, _| file.is_marker());
                self.first = base;
                return Ok(true);
            }
        });
        Ok(false)
    }
}
