//! Snapshot transfer. The leader serves chunks of its newest snapshot to a follower that is too far
//! behind. The follower writes them to a file next to its log, and restarts from it once it is
//! durable.
//!
//! Q7 applies here too: a snapshot gets its final name only when all of it is durable.

use ottla_machine::{
    DiskOp, DiskOutput, Emit, Fault, LeaderEpoch, Level, Mode, Now, Ticket, plant, sometimes,
};
use ottla_protocol::ErrorCode;

use crate::raft::others::{Piece, Purpose, Serving};
use crate::raft::role::Role;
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
        piece: Piece,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        if let Some(error) = self.refuses_as_leader(epoch) {
            return self.answer(ticket, error, ResponseBody::Empty, fx, out);
        }
        self.note_progress(now, replica, None);
        let known =
            self.snapshots.newest == Some(piece.id) || self.snapshots.others.contains(&piece.id);
        if !known || piece.id == SnapshotId::BOOTSTRAP {
            let error = ErrorCode::SnapshotNotFound;
            return self.answer(ticket, error, ResponseBody::Empty, fx, out);
        }
        let file = self.names.file();
        let op = DiskOp::Open {
            dir: self.dir,
            name: Quorum::file_of(piece.id),
            file,
            mode: Mode::Read,
        };
        let seq = self.disk(fx, op);
        let serving = Serving {
            ticket,
            piece,
            file,
            size: None,
        };
        self.others.serving.insert(seq, serving);
    }

    /// Handles a completed open or read of a snapshot file.
    pub(crate) fn on_serving(
        &mut self,
        seq: u64,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let Some(mut serving) = self.others.serving.remove(&seq) else {
            return;
        };
        let (piece, ticket, file) = (serving.piece, serving.ticket, serving.file);
        let (error, body) = match (result, serving.size) {
            (Ok(DiskOutput::Opened { len }), _) if piece.position < len => {
                let most = piece.max_bytes.clamp(1, limits::BATCH_BYTES as i32) as u32;
                let at = piece.position;
                serving.size = Some(len);
                let seq = self.disk(
                    fx,
                    DiskOp::Read {
                        file,
                        at,
                        len: most,
                    },
                );
                self.others.serving.insert(seq, serving);
                return;
            }
            (Ok(DiskOutput::Read(bytes)), Some(size)) => {
                self.close_aside(file, fx);
                let body = ResponseBody::FetchSnapshot {
                    snapshot: piece.id,
                    size,
                    position: piece.position,
                    bytes,
                };
                (ErrorCode::None, body)
            }
            (Ok(_), _) => {
                self.close_aside(file, fx);
                (ErrorCode::PositionOutOfRange, ResponseBody::Empty)
            }
            (Err(_), size) => {
                if size.is_some() {
                    self.close_aside(file, fx);
                }
                (ErrorCode::SnapshotNotFound, ResponseBody::Empty)
            }
        };
        self.answer(ticket, error, body, fx, out);
    }

    /// Handles a fetch response that redirects this node to a snapshot.
    pub(crate) fn on_snapshot_named(
        &mut self,
        now: Now,
        id: SnapshotId,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let is_older = id.end < self.high_watermark || id.epoch < self.committed_epoch();
        plant!(fx, "foreign-snapshot-accepted" => let is_older = false);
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

    pub(crate) fn ask_for_snapshot(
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
        let purpose = Purpose::FetchSnapshot(snapshot, position);
        self.ask(from, purpose, request, fx, out);
    }

    /// Handles a FetchSnapshot response.
    pub(crate) fn on_snapshot_piece(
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
                if let Role::Follower(following) = &mut self.others.role {
                    following.until = until;
                    following.has_fetched = true;
                }
                let over = position + bytes.len() as u64 >= size;
                if !self.write_piece(bytes, over, fx, out) {
                    let text = format!(
                        "snapshot {} from the leader is corrupt; fetching it again",
                        snapshot.file_name()
                    );
                    fx.note(Level::Warn, text);
                    self.pause_fetching(now, limits::ERROR_BACKOFF_MS);
                    self.give_up_snapshot("the download is corrupt", fx, out);
                }
            }
            _ => {
                sometimes!(fx, "the leader no longer had the snapshot that it offered");
                self.pause_fetching(now, 0);
                self.give_up_snapshot("the leader no longer has it", fx, out);
            }
        }
    }
}
