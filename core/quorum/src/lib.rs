//! KRaft: leader election and commitment for the metadata log. The owning broker supplies disk
//! completions and the controller's appends, and receives committed data and leadership changes as
//! [`QuorumEvent`]s. This crate's `FORMAT.md` describes the files and what a crash can leave
//! behind.
//!
//! | stage | event | next |
//! |---|---|---|
//! | Idle | `start` | CreatingDir |
//! | CreatingDir | directory exists | ReadingPromise (`promise`) |
//! | ReadingPromise | read, or absent | ReadingState (`quorum-state` is read) |
//! | ReadingState | read, or absent | ListingSnapshots |
//! | ListingSnapshots | listed | ReadingSnapshot (the newest is read), or OpeningLog when there is none |
//! | ReadingSnapshot | read | ValidatingSnapshot |
//! | ValidatingSnapshot | intact | ReplayingSnapshot (its records, a slice at a time) |
//! | ReadingSnapshot, ValidatingSnapshot | not intact | ReadingSnapshot (the next older), or OpeningLog when there is none |
//! | ReplayingSnapshot | delivered | OpeningLog (recovered from its first byte, always) |
//! | OpeningLog | opened, and empty | CheckingForPartitions |
//! | OpeningLog, CheckingForPartitions | opened, or none found, and this node is the only voter | Voting (epoch + 1, its own vote) |
//! | Voting | vote and epoch are durable | Leading (which is persisted meanwhile) |
//! | Leading, Member | `stop` | Closing, then Closed |
//! | any | a fault of the directory | Offline |
//!
//! In a multi-node quorum (`Quorum::among`), the last stages differ. `raft` implements the roles.
//!
//! | stage | event | next |
//! |---|---|---|
//! | ReadingState | corrupt | MovingState (it is renamed), then ListingSnapshots |
//! | ReplayingSnapshot | delivered at startup | Verifying, then OpeningLog or Corrupt (`repair`) |
//! | OpeningLog | opened | Member, or Reopening where a snapshot has replaced the log |
//! | Member | elected | Leading |
//! | Leading | a later epoch, or no majority fetches | Member |
//! | Member | the log diverges | Reopening (closed, truncated), then OpeningLog |
//! | Member | a leader's snapshot has arrived | Reopening (closed), InstallingSnapshot (the log is removed), then ListingSnapshots |
//! | ListingSnapshots | such a snapshot was found | InstallingSnapshot |
//!
//! - Durable votes: an epoch or vote is sent only after it is written and synced locally
//!   (`quorum_state`).
//! - Leader change first: a leader opens its epoch with a LEADER_CHANGE record.
//! - High watermark: the high watermark never decreases and never passes the flushed offset. In an
//!   epoch it advances only past that epoch's first record.
//! - Ordered delivery: data delivered as committed is below the high watermark, each offset once
//!   and in order.
//! - Intact snapshots: a snapshot is trusted only if it is intact from header to footer
//!   (`snapshot`, `snapshot_loader`).
//! - No recovery: Offline is final: nothing is reported, appended or synced afterwards. A
//!   successful sync after a failed one proves nothing.
//! - Durable snapshots: a snapshot gets its final name only when all of it is durable
//!   (`snapshot_writer`).
//! - No gap: the log starts at or below the end of a durable, intact snapshot (`snapshot_writer`).
#![forbid(unsafe_code)]
#![deny(clippy::struct_excessive_bools)]

mod check;
mod committed;
pub mod disk_error;
mod leader;
pub mod limits;
mod promise;
mod quorum_state;
mod raft;
mod repair;
mod scrub;
mod snapshot;
mod snapshot_loader;
mod snapshot_writer;
mod startup;
mod verifier;
mod voter_set;

use std::collections::{BTreeSet, VecDeque};

use ottla_log::{Dirty, Log, LogEvent, Rewrite};
use ottla_machine::{
    Dir, DiskOp, DiskOutput, Emit, Fault, LeaderEpoch, Names, NodeId, Now, Offset, Op, Owner,
    Ticket, Time, sometimes,
};
use ottla_protocol::Uuid;

pub use committed::CommittedBatch;
pub use leader::{AppendError, Replica, View};
pub use promise::Promised;
pub use quorum_state::QuorumState;
pub use raft::{
    ListenerFallback, OTHER_HISTORY, Peer, PeerRequest, PeerResponse, QuorumSettings, ReplicaKey,
    ResponseBody, Unreachable,
};
pub use snapshot::{RECEIVED, Snapshot, SnapshotId};
pub use verifier::{EpochOrder, expectations, is_log_file};
pub use voter_set::{KRAFT_VERSION, Voter, VoterEndpoint, VoterSet};

use promise::PromiseFile;
use raft::state::RaftState;
use repair::Repair;
use scrub::Scrub;
use snapshot_loader::SnapshotFiles;
use snapshot_writer::SnapshotWriter;
use startup::{QuorumStage, REPAIR, ReopenReason};
use verifier::DirectoryVerifier;

/// The file in the log directory in which a controller records its epoch and its durable log end.
pub const PROMISE_FILE: &str = "ottla-quorum-promise";

/// This node's identity in the quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The node id.
    pub node: NodeId,
    /// The id of its metadata directory.
    pub directory_id: Uuid,
    /// The endpoint of its first controller listener, whose name selects the endpoints that it
    /// connects to.
    pub endpoint: VoterEndpoint,
}

/// The location of the quorum's files, and the parts to which the driver reports completions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// The log directory that holds `__cluster_metadata-0`.
    pub root: Dir,
    /// The part of the machine that gets the completions of the quorum's own files.
    pub part: u16,
    /// The part that gets the completions of the log.
    pub log_part: u16,
}

/// The settings of the metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogSettings {
    /// `metadata.log.segment.bytes`.
    pub segment_bytes: u64,
    /// `metadata.log.segment.ms`.
    pub segment_ms: i64,
    /// Not a setting: whether the last shutdown was clean, so that the entire log is durable.
    pub was_durable: bool,
    /// Not a setting: the last offset known to be durable in the previous run.
    pub durable: Offset,
}

impl Default for LogSettings {
    /// Kafka's defaults.
    fn default() -> LogSettings {
        LogSettings {
            segment_bytes: 1 << 30,
            segment_ms: 7 * 24 * 3600 * 1000,
            was_durable: false,
            durable: Offset(0),
        }
    }
}

/// An event for the quorum's owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuorumEvent {
    /// A slice of the snapshot records that form the initial state.
    SnapshotRecords(Vec<bytes::Bytes>),
    /// The end of the snapshot. Its records cover all offsets below `SnapshotId::end`.
    Snapshot(SnapshotId),
    /// A snapshot that this node started is durable.
    SnapshotTaken(SnapshotId),
    /// A snapshot that this node started was aborted for this reason. Another one may be started.
    SnapshotAborted(String),
    /// These records are committed.
    Committed(CommittedBatch),
    /// This node is leader. All records of earlier epochs have been delivered as committed.
    Leading(LeaderEpoch),
    /// This node is no longer leader. Its uncommitted appends may or may not commit.
    Resigned(LeaderEpoch),
    /// Another node leads from this epoch on, or the leader is unknown (`None`).
    Leader(Option<Peer>, LeaderEpoch),
    /// Another leader's uncommitted records were truncated from this offset on.
    Truncated(Offset),
    /// The next record values of a snapshot that is being downloaded from the leader. The local log
    /// is still intact: an owner that finds them to be from another history stops the node.
    Offered {
        /// The values in this chunk.
        values: Vec<bytes::Bytes>,
        /// Whether this is the first chunk of a download.
        first: bool,
        /// Whether this is the last chunk.
        last: bool,
    },
    /// All delivered state is void, because this node was too far behind. The leader's snapshot
    /// follows, as at startup.
    Reset,
    /// Send this request to another node, and return the response with this number.
    SendRequest(Peer, u64, PeerRequest),
    /// The response to another node's request.
    SendResponse(Ticket, PeerResponse),
    /// The log is closed and everything in it is durable.
    Closed,
    /// The quorum has failed permanently, with an error message.
    Offline(String),
}

/// One node's part in the quorum, as a voter or an observer.
#[derive(Clone, Debug)]
pub struct Quorum {
    identity: Identity,
    place: Place,
    names: Names,
    dir: Dir,
    settings: LogSettings,
    next_seq: u64,
    stage: QuorumStage,
    snapshots: SnapshotFiles,
    writer: Option<SnapshotWriter>,
    /// Disk operations that nothing waits for.
    detached: BTreeSet<u64>,
    /// The timestamp of the newest committed batch, in milliseconds.
    last_ms: i64,
    /// The write of `quorum-state` that is in progress.
    state_write: Option<Rewrite>,
    state: QuorumState,
    voters: VoterSet,
    log: Option<Log>,
    /// Batches that were recovered or appended, but not yet reported as committed.
    pending: VecDeque<CommittedBatch>,
    high_watermark: Offset,
    /// The first offset of the epoch that this node leads.
    epoch_start: Option<Offset>,
    /// Written data that no in-flight sync covers.
    dirty: Option<Dirty>,
    /// The in-flight sync: its sequence number and the offset that it covers.
    syncing: Option<(u64, Offset)>,
    raft: RaftState,
    promise: PromiseFile,
    repair: Repair,
    scrub: Scrub,
    /// The verification in progress, and the sequence number of its operation.
    verification: Option<(u64, Box<DirectoryVerifier>)>,
    /// How often the file that startup is loading has failed to be read.
    failed_reads: u32,
    /// The offset after the last batch that recovery has delivered.
    recovered_to: Option<Offset>,
}

impl Quorum {
    /// A quorum that has not read its directory yet.
    pub fn new(identity: Identity, place: Place, settings: LogSettings) -> Quorum {
        let mut names = Names::new(place.part);
        let dir = names.dir();
        Quorum {
            identity,
            place,
            names,
            dir,
            settings,
            next_seq: 0,
            stage: QuorumStage::Idle,
            snapshots: SnapshotFiles::default(),
            writer: None,
            detached: BTreeSet::new(),
            last_ms: 0,
            state_write: None,
            state: QuorumState::default(),
            voters: VoterSet::default(),
            log: None,
            pending: VecDeque::new(),
            high_watermark: Offset(0),
            epoch_start: None,
            dirty: None,
            syncing: None,
            raft: RaftState::single_node(),
            promise: PromiseFile::default(),
            repair: Repair::default(),
            scrub: Scrub::default(),
            verification: None,
            failed_reads: 0,
            recovered_to: None,
        }
    }

    /// Handles the completion of a disk operation on the quorum's files or its log.
    pub fn on_done(
        &mut self,
        now: Now,
        op: Op,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        if op.owner.part == self.place.log_part {
            if op.owner.generation == self.raft.generation {
                self.on_log_done(now, op.seq, result, fx, out);
            }
        } else if self.syncing.is_some_and(|(seq, _)| seq == op.seq) {
            self.on_synced(now, result, fx, out);
        } else if self
            .writer
            .as_ref()
            .is_some_and(|writer| writer.owns(op.seq))
        {
            self.on_snapshot_io(now, result, fx, out);
        } else if self.promise.owns(op.seq) {
            self.on_promise_io(now, result, fx, out);
        } else if matches!(self.verification, Some((seq, _)) if seq == op.seq) {
            self.on_verifier_io(now, result, fx, out);
        } else if self.detached.remove(&op.seq) {
            self.on_detached_done(result, out);
        } else if self.raft.reading.contains_key(&op.seq) {
            self.on_read(op.seq, result, fx, out);
        } else if let Some(check) = self.raft.snapshot_checks.remove(&op.seq) {
            self.on_snapshot_check(check, result, fx, out);
        } else if self.raft.chunk_reads.contains_key(&op.seq) {
            self.on_chunk_read(op.seq, result, fx, out);
        } else {
            self.on_file_done(now, op.seq, result, fx, out);
        }
        self.poll(now, fx, out);
    }

    /// Does the work that has become due.
    fn poll(&mut self, now: Now, fx: &mut impl Emit, out: &mut Vec<QuorumEvent>) {
        self.poll_role(now, fx, out);
        if !self.raft.multi_node && matches!(self.stage, QuorumStage::Leading) {
            self.store_promise(fx);
        }
        self.poll_scrub(now, fx, out);
        self.check();
    }

    /// Ends a turn: writes and syncs the collected records.
    pub fn settle(&mut self, now: Now, fx: &mut impl Emit, out: &mut Vec<QuorumEvent>) {
        let due = self.deadline().is_some_and(|at| at <= now.mono);
        if !due && self.dirty.is_none() {
            // Most turns are not about metadata.
            return;
        }
        self.load_snapshot_slice(now, fx, out);
        if let Some(log) = &mut self.log {
            let mut events = Vec::new();
            if let Some(dirty) = log.settle(now, fx, &mut events) {
                self.dirty = Some(dirty);
            }
            self.on_log_events(now, events, fx, out);
        }
        self.sync(fx);
        self.poll(now, fx, out);
    }

    /// When `settle` is due next.
    pub fn deadline(&self) -> Option<Time> {
        if self.is_loading_snapshot() {
            return Some(Time::ZERO);
        }
        let log = self.log.as_ref().and_then(Log::deadline);
        let deadlines = [log, self.role_deadline(), self.scrub_deadline()];
        deadlines.into_iter().flatten().min()
    }

    /// Closes the log. `Closed` is reported once all of it is durable.
    pub fn stop(&mut self, now: Now, fx: &mut impl Emit, out: &mut Vec<QuorumEvent>) {
        if self.raft.multi_node && !self.is_member() && !self.is_stopped() {
            // A clean shutdown asserts that the log is intact and durable, which is known only once
            // the log is open.
            self.raft.stopping = true;
            return;
        }
        if self.is_member() {
            self.resign(now, fx, out);
        }
        match &mut self.log {
            Some(log) if matches!(self.stage, QuorumStage::Leading | QuorumStage::Member) => {
                log.stop(now, fx);
                self.stage = QuorumStage::Closing;
                self.abandon_snapshot(fx);
            }
            _ => {
                sometimes!(fx, "the quorum was stopped before it led");
                self.stage = QuorumStage::Closed;
                out.push(QuorumEvent::Closed);
            }
        }
        self.close_promise(fx);
    }

    /// Panics when an invariant does not hold.
    pub fn check(&self) {
        if let Some(log) = &self.log {
            log.check();
            let flushed = log.flushed();
            let open = matches!(self.stage, QuorumStage::Leading | QuorumStage::Member);
            let ahead = open && self.high_watermark > flushed;
            assert!(
                !ahead,
                "the high watermark must not pass the flushed offset: {} > {flushed}",
                self.high_watermark
            );
        }
        // Batches recovered from a log that does not continue its snapshot are about to be
        // discarded.
        let settled = !self.raft.multi_node || self.is_member();
        let first = self.pending.front().filter(|_| settled);
        let first = first.map(|batch| batch.base_offset);
        assert!(
            first.is_none_or(|first| first >= self.high_watermark),
            "a committed batch was not reported: {first:?}"
        );
        self.check_snapshots();
    }

    /// Whether the quorum is shutting down or offline.
    pub(crate) fn is_stopped(&self) -> bool {
        matches!(
            self.stage,
            QuorumStage::Closing | QuorumStage::Closed | QuorumStage::Offline
        )
    }

    fn owner(&self) -> Owner {
        Owner {
            part: self.place.part,
            slot: 0,
            generation: 0,
        }
    }

    /// Reserves sequence numbers for reading or writing one small file.
    fn seqs(&mut self) -> u64 {
        self.next_seq += SEQS;
        self.next_seq
    }

    fn disk(&mut self, fx: &mut impl Emit, what: DiskOp) -> u64 {
        let seq = self.seqs();
        fx.disk(self.owner().op(seq), what);
        seq
    }

    fn offline(&mut self, why: String, out: &mut Vec<QuorumEvent>) {
        if !matches!(self.stage, QuorumStage::Offline) {
            self.stage = QuorumStage::Offline;
            out.push(QuorumEvent::Offline(why));
        }
    }

    fn on_log_done(
        &mut self,
        now: Now,
        seq: u64,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let Some(log) = &mut self.log else { return };
        let mut events = Vec::new();
        log.on_done(now, seq, result, fx, &mut events);
        self.on_log_events(now, events, fx, out);
    }

    fn on_log_events(
        &mut self,
        now: Now,
        events: Vec<LogEvent>,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        for event in events {
            if matches!(self.stage, QuorumStage::Offline | QuorumStage::Closed) {
                return;
            }
            match event {
                LogEvent::Batch(bytes) => self.on_recovered(bytes, out),
                LogEvent::Opened => self.on_log_opened(now, fx, out),
                LogEvent::Warm(base) => self.on_warm(base, fx, out),
                LogEvent::Written(_)
                | LogEvent::Started(_)
                | LogEvent::Cleaned
                | LogEvent::SetAside(..)
                | LogEvent::Renamed(_) => {}
                // No response refers to file ranges of the metadata log.
                LogEvent::FileToClose(file) => {
                    if let Some(log) = &mut self.log {
                        log.close(file, fx);
                    }
                }
                LogEvent::Undone { from } if self.raft.multi_node && !self.votes_alone() => {
                    self.on_disk_full(now, from, fx, out);
                }
                LogEvent::Undone { .. } => {
                    sometimes!(fx, "the disk of a single node's metadata log was full");
                    // The controller has already applied the records, and cannot undo an append
                    // that failed.
                    self.offline(
                        "cannot append to the metadata log because the disk is full: free disk \
                         space in the log directory, and restart the node"
                            .to_owned(),
                        out,
                    );
                }
                LogEvent::Corrupt(why) if self.repair.has_peers => self.offline(why, out),
                LogEvent::Corrupt(why) => self.offline(format!("{why}: {REPAIR}"), out),
                LogEvent::Offline(_, why) => self.offline(why, out),
                LogEvent::Closed => match self.stage {
                    QuorumStage::Reopening(ReopenReason::Truncate(_))
                        if !self.is_promise_durable() =>
                    {
                        self.store_promise(fx);
                    }
                    QuorumStage::Reopening(why) => self.on_closed_for(why, now, fx),
                    _ => {
                        self.stage = QuorumStage::Closed;
                        out.push(QuorumEvent::Closed);
                    }
                },
            }
        }
    }

    /// Group commit: at most one sync is in flight, and the next covers everything written
    /// meanwhile. No sync follows a failed one.
    fn sync(&mut self, fx: &mut impl Emit) {
        let waits = self.syncing.is_some() && self.dirty.is_some();
        sometimes!(fx, "metadata was written while its log was synced", if waits);
        if self.syncing.is_none()
            && !matches!(self.stage, QuorumStage::Offline)
            && let Some(dirty) = self.dirty.take()
        {
            let seq = self.disk(fx, DiskOp::Sync(dirty.file));
            self.syncing = Some((seq, dirty.to));
        }
    }

    fn on_synced(
        &mut self,
        now: Now,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let covered = self.syncing.take();
        if matches!(self.stage, QuorumStage::Offline) {
            return;
        }
        match (result, covered, &mut self.log) {
            (Ok(_), Some((_, to)), Some(log)) => {
                log.on_durable(to);
                self.advance(now, fx, out);
                self.retain(now, fx, out);
            }
            (Err(fault), ..) => self.offline(
                format!("cannot sync the metadata log, so its latest records may be lost: {fault}"),
                out,
            ),
            _ => {}
        }
    }
}

/// Reading or writing a small file takes fewer operations than this.
const SEQS: u64 = 16;
