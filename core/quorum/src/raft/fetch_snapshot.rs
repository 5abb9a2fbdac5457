//! Snapshot transfer. The leader serves chunks of its newest snapshot to a follower that is too far
//! behind. The follower writes them to a file next to its log, and restarts from it once it is
//! durable.
//!
//! Like a local snapshot, it gets its final name only when all of it is durable.

use ottla_machine::{
    DiskOp, DiskOutput, Emit, Fault, LeaderEpoch, Level, Mode, Now, Ticket, sometimes,
};
use ottla_protocol::ErrorCode;

use crate::raft::role::RaftRole;
use crate::raft::state::{ChunkRead, RequestPurpose, SnapshotCheck, SnapshotChunk};
use crate::verifier::{DirectoryVerifier, Scope};
use crate::{
    Peer, PeerRequest, PeerResponse, Quorum, QuorumEvent, ReplicaKey, ResponseBody, SnapshotId,
    limits,
};

impl Quorum {
    /// Handles a FetchSnapshot request.
    pub(crate) fn on_fetch_snapshot(
        &mut self,
        now: Now,
        (ticket, epoch, replica): (Ticket, LeaderEpoch, ReplicaKey),
        chunk: SnapshotChunk,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        if let Some(error) = self.leadership_error(epoch) {
            return self.respond(ticket, error, ResponseBody::Empty, out);
        }
        self.note_progress(now, replica, None);
        let known =
            self.snapshots.newest == Some(chunk.id) || self.snapshots.older.contains(&chunk.id);
        if !known || chunk.id == SnapshotId::BOOTSTRAP {
            let error = ErrorCode::SnapshotNotFound;
            return self.respond(ticket, error, ResponseBody::Empty, out);
        }
        if chunk.position > 0 {
            return self.read_chunk(ticket, chunk, fx);
        }
        // Kafka discards its log for a snapshot before it checks it, and then cannot start.
        let scope = Scope::of_snapshot(Quorum::file_of(chunk.id));
        let (verifier, op) = DirectoryVerifier::begin(self.dir, scope, fx);
        let check = SnapshotCheck {
            ticket,
            chunk,
            verifier: Box::new(verifier),
        };
        let seq = self.disk(fx, op);
        self.raft.snapshot_checks.insert(seq, check);
    }

    /// Continues the verification of a snapshot, and serves its first chunk if it is intact.
    pub(crate) fn on_snapshot_check(
        &mut self,
        mut check: SnapshotCheck,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        if !self.is_log_open() {
            check.verifier.cancel();
        }
        if let Some(op) = check.verifier.on_done(result, &mut self.names, fx) {
            let seq = self.disk(fx, op);
            self.raft.snapshot_checks.insert(seq, check);
            return;
        }
        let report = &check.verifier.report;
        if report.flaw.is_none() && report.interrupted.is_none() {
            return self.read_chunk(check.ticket, check.chunk, fx);
        }
        // An older snapshot may have been deleted meanwhile.
        let is_newest = self.is_log_open() && self.snapshots.newest == Some(check.chunk.id);
        if let Some(flaw) = report.flaw.as_ref().filter(|_| is_newest) {
            self.on_corruption(flaw, fx);
        }
        let error = ErrorCode::SnapshotNotFound;
        self.respond(check.ticket, error, ResponseBody::Empty, out);
    }

    fn read_chunk(&mut self, ticket: Ticket, chunk: SnapshotChunk, fx: &mut impl Emit) {
        let file = self.names.file();
        let op = DiskOp::Open {
            dir: self.dir,
            name: Quorum::file_of(chunk.id),
            file,
            mode: Mode::Read,
        };
        let seq = self.disk(fx, op);
        let chunk_reads = ChunkRead {
            ticket,
            chunk,
            file,
            size: None,
        };
        self.raft.chunk_reads.insert(seq, chunk_reads);
    }

    /// Handles a completed open or read of a snapshot file.
    pub(crate) fn on_chunk_read(
        &mut self,
        seq: u64,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let Some(mut chunk_reads) = self.raft.chunk_reads.remove(&seq) else {
            return;
        };
        let (chunk, ticket, file) = (chunk_reads.chunk, chunk_reads.ticket, chunk_reads.file);
        let (error, body) = match (result, chunk_reads.size) {
            (Ok(DiskOutput::Opened { len }), _) if chunk.position < len => {
                let most = chunk.max_bytes.clamp(1, limits::BATCH_BYTES as i32) as u32;
                let at = chunk.position;
                chunk_reads.size = Some(len);
                let seq = self.disk(
                    fx,
                    DiskOp::Read {
                        file,
                        at,
                        len: most,
                    },
                );
                self.raft.chunk_reads.insert(seq, chunk_reads);
                return;
            }
            (Ok(DiskOutput::Read(bytes)), Some(size)) => {
                self.close_detached(file, fx);
                let body = ResponseBody::FetchSnapshot {
                    snapshot: chunk.id,
                    size,
                    position: chunk.position,
                    bytes,
                };
                (ErrorCode::None, body)
            }
            (Ok(_), _) => {
                self.close_detached(file, fx);
                (ErrorCode::PositionOutOfRange, ResponseBody::Empty)
            }
            (Err(_), size) => {
                if size.is_some() {
                    self.close_detached(file, fx);
                }
                (ErrorCode::SnapshotNotFound, ResponseBody::Empty)
            }
        };
        self.respond(ticket, error, body, out);
    }

    /// Handles a fetch response that redirects this node to a snapshot.
    pub(crate) fn on_snapshot_offered(
        &mut self,
        now: Now,
        id: SnapshotId,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let is_older = id.end < self.high_watermark || id.epoch < self.committed_epoch();
        if is_older {
            let found = format!("it offers the older snapshot {}", id.file_name());
            return self.reject_history(&found, out);
        }
        let behind = id.end > self.high_watermark;
        if !behind || !self.receive_snapshot(now, id, fx) {
            // A local snapshot is in progress, or the leader offered one with nothing new.
            self.pause_fetching(now, 0);
        }
    }

    pub(crate) fn send_fetch_snapshot(
        &mut self,
        from: Peer,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let Some((snapshot, position)) = self.received() else {
            return;
        };
        let request = PeerRequest::FetchSnapshot {
            replica: self.me(),
            epoch: self.state.epoch,
            snapshot,
            position,
            max_bytes: limits::SNAPSHOT_CHUNK_BYTES.of(fx.switch()) as i32,
        };
        let purpose = RequestPurpose::FetchSnapshot(snapshot, position);
        self.send_request(from, purpose, request, out);
    }

    /// Handles a FetchSnapshot response.
    pub(crate) fn on_snapshot_chunk(
        &mut self,
        now: Now,
        asked: (SnapshotId, u64),
        response: PeerResponse,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        if self.received() != Some(asked) {
            return;
        }
        match response.body {
            ResponseBody::FetchSnapshot {
                snapshot,
                size,
                position,
                bytes,
            } if (snapshot, position) == asked && !bytes.is_empty() => {
                let until = self.fetch_timeout(now);
                if let RaftRole::Follower(follower) = &mut self.raft.role {
                    follower.until = until;
                    follower.has_fetched = true;
                }
                let over = position + bytes.len() as u64 >= size;
                if !self.write_chunk(bytes, over, fx, out) {
                    let text = format!(
                        "snapshot {} from the leader is corrupt; fetching it again",
                        snapshot.file_name()
                    );
                    fx.note(Level::Warn, text);
                    self.pause_fetching(now, limits::ERROR_BACKOFF_MS);
                    self.abort_snapshot("the download is corrupt", fx, out);
                }
            }
            _ => {
                sometimes!(fx, "the leader no longer had the snapshot that it offered");
                self.pause_fetching(now, 0);
                self.abort_snapshot("the leader no longer has it", fx, out);
            }
        }
    }
}
