//! One attempt to repair an open log. For each corrupt range it tries the other replicas in turn,
//! until one returns batches that fit. If that leaves corruption, it may audit an in-sync replica.
//!
//! | stage | event | next |
//! |---|---|---|
//! | Fetching | batches that fit | Writing, then Fetching the rest or the next range |
//! | Fetching | no such batches | Fetching from the next replica, or the next range |
//! | Fetching | the segment has no more ranges | Filling if any was repaired, or else the next segment |
//! | Filling | the copy is complete | Swapping (when the log allows it), then Replacing |
//! | Replacing | the log has finished | the next segment |
//! | (the last segment) | an in-sync replica has had different batches | Auditing it |
//! | Auditing | all its committed batches are intact | (this replica may be replaced) |
//!
//! A replica with corruption fails an audit. Replicas that are corrupt at different offsets
//! therefore never replace themselves with each other.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use ottla_log::{CorruptRange, Log, RemoteBatches, Unusable};
use ottla_machine::{DiskOp, DiskOutput, Fault, NodeId, Offset};
use ottla_protocol::ErrorCode;

use super::copy::{CopyFailure, SegmentCopy};
use crate::state::operations::{OpKind, Operations};
use crate::{PartitionId, RepairFetch, ShardEffects, ShardReply};

/// How an attempt has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AttemptEnd {
    /// It has repaired what it could.
    Done,
    /// This replica has intact batches for all committed offsets.
    Audited(NodeId),
    /// A write or a sync has failed.
    DiskFailed,
}

/// The fetch of a range of offsets from one replica.
#[derive(Clone, Debug)]
struct Transfer {
    /// The index in [`Attempt::peers`].
    peer: usize,
    batches: RemoteBatches,
    /// The position in the segment of the next batch.
    position: u64,
}

#[derive(Clone, Debug)]
enum AttemptStage {
    Fetching(Transfer),
    Writing(Transfer),
    Filling,
    Swapping,
    Replacing,
    Auditing(Transfer),
}

/// What an attempt borrows for one event.
pub(super) struct AttemptContext<'a> {
    pub log: &'a mut Log,
    pub operations: &'a mut Operations,
    pub fx: &'a mut ShardEffects,
}

#[derive(Clone, Debug)]
pub(super) struct Attempt {
    partition: PartitionId,
    dir: usize,
    /// The replicas to fetch from.
    peers: Vec<NodeId>,
    /// The replicas that may be audited.
    auditable: Vec<NodeId>,
    /// The replicas whose batches were intact but did not fit.
    different: BTreeSet<NodeId>,
    /// The replicas that did not tell whether they have the batches.
    pub silent: BTreeSet<NodeId>,
    pub has_replaced_segment: bool,
    /// The base offset from which segments have not been tried.
    next_base: Offset,
    copy: Option<SegmentCopy>,
    /// The segment's corrupt ranges that have not been tried completely.
    ranges: VecDeque<CorruptRange>,
    stage: AttemptStage,
}

impl Attempt {
    pub fn new(
        partition: PartitionId,
        dir: usize,
        peers: Vec<NodeId>,
        auditable: Vec<NodeId>,
    ) -> Attempt {
        Attempt {
            partition,
            dir,
            peers,
            auditable,
            different: BTreeSet::new(),
            silent: BTreeSet::new(),
            has_replaced_segment: false,
            next_base: Offset(0),
            copy: None,
            ranges: VecDeque::new(),
            stage: AttemptStage::Replacing,
        }
    }

    /// Whether it waits for its log, and not for an operation or a response.
    pub fn needs_polling(&self) -> bool {
        matches!(self.stage, AttemptStage::Swapping | AttemptStage::Replacing)
    }

    pub fn is_auditing(&self) -> bool {
        matches!(self.stage, AttemptStage::Auditing(_))
    }

    /// Starts the attempt, or continues it after a wait for the log.
    pub fn poll(&mut self, cx: &mut AttemptContext<'_>) -> Option<AttemptEnd> {
        match (&self.stage, &self.copy) {
            (AttemptStage::Swapping, Some(copy)) if cx.log.is_current(&copy.segment) => {
                if cx.log.replace_segment(copy.segment, &copy.repaired, cx.fx) {
                    self.has_replaced_segment = true;
                    self.stage = AttemptStage::Replacing;
                }
                None
            }
            _ if cx.log.is_replacing() => None,
            _ => self.next_segment(cx),
        }
    }

    fn next_segment(&mut self, cx: &mut AttemptContext<'_>) -> Option<AttemptEnd> {
        self.discard_copy(true, cx.operations, cx.fx);
        let mut segments = cx.log.corrupt_ranges().map(|(segment, _)| segment);
        let next = segments.find(|it| self.next_base <= it.base && cx.log.is_settled(it));
        drop(segments);
        let Some(segment) = next else {
            return self.audit(0, cx);
        };
        let ranges = cx.log.corrupt_ranges().filter(|(it, _)| *it == segment);
        self.ranges = ranges.map(|(_, range)| range.clone()).collect();
        self.next_base = segment.base.plus(1);
        self.copy = Some(SegmentCopy::new(segment));
        self.try_peer(0, cx)
    }

    /// Fetches the first range from a replica, or gives it up if none is left.
    fn try_peer(&mut self, mut peer: usize, cx: &mut AttemptContext<'_>) -> Option<AttemptEnd> {
        while let Some(range) = self.ranges.front() {
            let transfer = Transfer {
                peer,
                batches: cx.log.expect_replacement(range),
                position: range.bytes.start,
            };
            if self.fetch(&transfer, cx) {
                self.stage = AttemptStage::Fetching(transfer);
                return None;
            }
            self.ranges.pop_front();
            peer = 0;
        }
        match self.copy.as_ref().is_some_and(|it| !it.repaired.is_empty()) {
            true => self.fill(cx),
            false => self.next_segment(cx),
        }
    }

    /// Requests the next batches of a transfer. Returns `false` if there is nothing to request.
    fn fetch(&self, transfer: &Transfer, cx: &mut AttemptContext<'_>) -> bool {
        let peer = self.peers.get(transfer.peer);
        let Some((&node, from)) = peer.zip(transfer.batches.next_offset()) else {
            return false;
        };
        cx.fx.reply(ShardReply::RepairFetch(RepairFetch {
            node,
            partition: self.partition,
            from,
        }));
        true
    }

    /// Audits the first suitable replica from this index on.
    fn audit(&mut self, from: usize, cx: &mut AttemptContext<'_>) -> Option<AttemptEnd> {
        let is_suitable =
            |node: &NodeId| self.different.contains(node) && self.auditable.contains(node);
        let peer = (from..self.peers.len()).find(|it| is_suitable(&self.peers[*it]));
        let is_corrupt = cx.log.corrupt_ranges().next().is_some();
        let (Some(peer), true) = (peer, is_corrupt) else {
            return Some(AttemptEnd::Done);
        };
        let transfer = Transfer {
            peer,
            batches: cx.log.expect_committed(),
            position: 0,
        };
        self.continue_audit(transfer, cx)
    }

    fn continue_audit(&mut self, it: Transfer, cx: &mut AttemptContext<'_>) -> Option<AttemptEnd> {
        let node = self.peers[it.peer];
        let is_complete = !self.fetch(&it, cx);
        self.stage = AttemptStage::Auditing(it);
        is_complete.then_some(AttemptEnd::Audited(node))
    }

    /// Handles a replica's response.
    pub fn on_fetched(
        &mut self,
        records: Result<Bytes, ErrorCode>,
        cx: &mut AttemptContext<'_>,
    ) -> Option<AttemptEnd> {
        let (AttemptStage::Fetching(transfer) | AttemptStage::Auditing(transfer)) = &self.stage
        else {
            unreachable!("a response follows a fetch");
        };
        let mut transfer = transfer.clone();
        let node = self.peers[transfer.peer];
        let accepted = match records {
            Ok(records) => transfer.batches.accept(&records),
            Err(ErrorCode::OffsetOutOfRange) => Err(Unusable::Different),
            Err(ErrorCode::KafkaStorageError | ErrorCode::CorruptMessage) => Err(Unusable::Corrupt),
            Err(_) => {
                self.silent.insert(node);
                Err(Unusable::Corrupt)
            }
        };
        if accepted == Err(Unusable::Different) {
            self.different.insert(node);
        }
        let copy = self.copy.as_mut();
        match (accepted, copy) {
            (Ok(_), None) => self.continue_audit(transfer, cx),
            (Err(_), None) => self.audit(transfer.peer + 1, cx),
            (_, Some(copy)) if !cx.log.is_current(&copy.segment) => self.next_segment(cx),
            (Err(_), Some(_)) => self.try_peer(transfer.peer + 1, cx),
            (Ok(bytes), Some(_)) if bytes.is_empty() => self.on_written(transfer, cx),
            (Ok(bytes), Some(copy)) => {
                let at = transfer.position;
                transfer.position += bytes.len() as u64;
                let op = copy.write(at, bytes, &mut cx.operations.names);
                self.stage = AttemptStage::Writing(transfer);
                self.issue(op, cx)
            }
        }
    }

    fn on_written(
        &mut self,
        transfer: Transfer,
        cx: &mut AttemptContext<'_>,
    ) -> Option<AttemptEnd> {
        if self.fetch(&transfer, cx) {
            self.stage = AttemptStage::Fetching(transfer);
            return None;
        }
        let range = self.ranges.pop_front().expect("a transfer has a range");
        assert_eq!(
            transfer.position, range.bytes.end,
            "the batches fill the range"
        );
        self.copy_mut().repaired.push(range.bytes);
        self.try_peer(0, cx)
    }

    fn fill(&mut self, cx: &mut AttemptContext<'_>) -> Option<AttemptEnd> {
        match self.copy_mut().fill(&mut cx.operations.names) {
            Some(op) => {
                self.stage = AttemptStage::Filling;
                self.issue(op, cx)
            }
            None => {
                self.stage = AttemptStage::Swapping;
                self.poll(cx)
            }
        }
    }

    /// Passes the result of a disk operation to the copy, which must know its open files even if the
    /// attempt is abandoned.
    pub fn complete(
        &mut self,
        result: Result<DiskOutput, Fault>,
    ) -> Result<Option<DiskOp>, CopyFailure> {
        self.copy_mut().on_done(result)
    }

    /// Continues after [`Attempt::complete`].
    pub fn on_copy_step(
        &mut self,
        step: Result<Option<DiskOp>, CopyFailure>,
        cx: &mut AttemptContext<'_>,
    ) -> Option<AttemptEnd> {
        let segment = self.copy_mut().segment;
        match (step, &self.stage) {
            (Err(CopyFailure::Fault(Fault::Broken)), _) => Some(AttemptEnd::DiskFailed),
            (Err(CopyFailure::Unreadable), _) => {
                cx.log.suspect(segment.base);
                self.next_segment(cx)
            }
            (Err(CopyFailure::Fault(_)), _) => self.next_segment(cx),
            _ if !cx.log.is_current(&segment) => self.next_segment(cx),
            (Ok(Some(op)), _) => self.issue(op, cx),
            (Ok(None), AttemptStage::Writing(transfer)) => self.on_written(transfer.clone(), cx),
            (Ok(None), _) => self.fill(cx),
        }
    }

    /// Closes the files of the copy. If the log is not open, its next opening removes the copy.
    pub fn discard_copy(
        &mut self,
        is_open: bool,
        operations: &mut Operations,
        fx: &mut ShardEffects,
    ) {
        let Some(copy) = self.copy.take() else {
            return;
        };
        for file in copy.open_files() {
            operations.disk(OpKind::Close, DiskOp::Close(file), fx);
        }
        if is_open && copy.exists() {
            let dir = copy.segment.dir;
            let name = copy.segment.copy_name();
            operations.disk(OpKind::Close, DiskOp::Remove { dir, name }, fx);
        }
    }

    fn issue(&self, op: DiskOp, cx: &mut AttemptContext<'_>) -> Option<AttemptEnd> {
        cx.operations.disk(OpKind::Repair(self.dir), op, cx.fx);
        None
    }

    fn copy_mut(&mut self) -> &mut SegmentCopy {
        self.copy.as_mut().expect("a segment is being repaired")
    }
}
