//! A controller's record of what it has promised: its epoch, and the end of its durable log. The
//! file is next to `__cluster_metadata-0`, so it outlives the loss of that directory. With it,
//! startup tells a torn tail from lost records, and restores a lost `quorum-state`.
//!
//! | step | event | next |
//! |---|---|---|
//! | Idle | the promise is out of date | Opening (once per run), else Writing |
//! | Opening | opened | Writing |
//! | Writing | written | Syncing; Idle for the only voter |
//! | Syncing | synced | SyncingDir (if the file is new), else Idle |
//! | SyncingDir | synced | Idle |
//!
//! - Log first: an offset is stored only after the log is durable up to it, and is lowered before
//!   the log is truncated. A log that ends earlier has therefore lost durable records.
//! - Promise before message: another node learns of an epoch or of durable records only after the
//!   promise is durable. The only voter has no such node, so it neither syncs nor waits.

use bytes::{Buf, BufMut, Bytes};
use ottla_log::Loading;
use ottla_machine::{DiskOp, DiskOutput, Emit, Fault, File, LeaderEpoch, Mode, Now, Offset};
use ottla_protocol::Uuid;
use ottla_record::crc32c;

use crate::startup::{QuorumStage, ReopenReason, name};
use crate::{PROMISE_FILE, Quorum, QuorumEvent, QuorumState, limits};

/// Updates alternate between two slots in separate pages, so a torn write spares the previous one.
const SLOT_DISTANCE: usize = 4096;
const SLOT_BYTES: usize = 56;
const FORMAT: i16 = 0;

/// The epoch of a log's last record and the offset after it. Elections compare logs in this order.
pub(crate) type Tail = (LeaderEpoch, Offset);

/// The voters besides this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OtherVoters {
    None = 0,
    /// Exactly one, which therefore has every committed record.
    One = 1,
    /// More, or an unknown number.
    Several = 2,
}

/// The contents of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Promise {
    /// This node has not voted in a later epoch.
    pub(crate) epoch: LeaderEpoch,
    pub(crate) catching_up: bool,
    pub(crate) other_voters: OtherVoters,
    /// This node has acknowledged no later record.
    pub(crate) tail: Tail,
    /// A committed offset that `quorum-state` has had. It outlives the loss of that file.
    pub(crate) committed: Offset,
}

impl Promise {
    fn print(&self, version: u64, directory: Uuid) -> Vec<u8> {
        let mut slot = Vec::with_capacity(SLOT_BYTES);
        slot.put_i16(FORMAT);
        slot.put_u64(version);
        slot.put_slice(&directory.0);
        slot.put_i32(self.epoch.0);
        slot.put_u8(self.catching_up.into());
        slot.put_u8(self.other_voters as u8);
        slot.put_i32(self.tail.0.0);
        slot.put_i64(self.tail.1.0);
        slot.put_i64(self.committed.0);
        slot.put_u32(crc32c(&slot));
        slot
    }

    /// The promise in a slot and its version, if the slot is intact and belongs to `directory`.
    fn parse(slot: &[u8], directory: Uuid) -> Option<(u64, Promise)> {
        let (mut fields, crc) = slot.get(..SLOT_BYTES)?.split_last_chunk::<4>()?;
        if crc32c(fields) != u32::from_be_bytes(*crc) || fields.get_i16() != FORMAT {
            return None;
        }
        let version = fields.get_u64();
        let owner = Uuid(fields.get_u128().to_be_bytes());
        let promise = Promise {
            epoch: LeaderEpoch(fields.get_i32()),
            catching_up: fields.get_u8() != 0,
            other_voters: match fields.get_u8() {
                0 => OtherVoters::None,
                1 => OtherVoters::One,
                _ => OtherVoters::Several,
            },
            tail: (LeaderEpoch(fields.get_i32()), Offset(fields.get_i64())),
            committed: Offset(fields.get_i64()),
        };
        (owner == directory).then_some((version, promise))
    }
}

/// What a stopped controller has promised, for offline tools.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Promised {
    /// The controller has not voted in a later epoch.
    pub epoch: LeaderEpoch,
    /// The epoch of its last durable record, and the offset after it.
    pub tail: (LeaderEpoch, Offset),
    /// Whether the quorum has other voters.
    pub has_peers: bool,
}

impl Promised {
    /// Parses [`PROMISE_FILE`] as startup does. `state` is the contents of `quorum-state`. Returns
    /// `None` if the promise is corrupt, is outdated, or belongs to another directory.
    pub fn parse(bytes: Bytes, directory: Uuid, state: &[u8]) -> Option<Promised> {
        let mut file = PromiseFile::default();
        file.load(&Loading::Done(bytes), directory);
        if let Ok(parsed) = QuorumState::parse(state)
            && !QuorumState::has_checksum(state)
        {
            file.discard_if_outdated(&parsed);
        }
        file.stored.map(|promise| Promised {
            epoch: promise.epoch,
            tail: promise.tail,
            has_peers: promise.other_voters != OtherVoters::None,
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PromiseStep {
    Opening(File),
    Writing,
    Syncing,
    SyncingDir,
}

/// An update in flight.
#[derive(Clone, Copy, Debug)]
struct PromiseUpdate {
    promise: Promise,
    step: PromiseStep,
    seq: u64,
}

/// The state of the file.
#[derive(Clone, Debug, Default)]
pub(crate) struct PromiseFile {
    /// The promise that the file holds.
    pub(crate) stored: Option<Promise>,
    /// Its version, which also selects its slot.
    version: u64,
    file: Option<File>,
    /// Whether this run has created the file, and has not synced its name yet.
    is_new: bool,
    update: Option<PromiseUpdate>,
    /// The only voter's last promise that could not be written. It does not retry.
    skipped: Option<Promise>,
    /// Whether the file still holds a promise that startup has discarded.
    is_outdated: bool,
}

impl PromiseFile {
    pub(crate) fn owns(&self, seq: u64) -> bool {
        self.update.is_some_and(|update| update.seq == seq)
    }

    /// Takes the newest intact slot. Without one, the next update replaces the file.
    pub(crate) fn load(&mut self, loaded: &Loading, directory: Uuid) {
        let Loading::Done(bytes) = loaded else { return };
        let slots = bytes.chunks(SLOT_DISTANCE);
        let intact = slots.filter_map(|slot| Promise::parse(slot, directory));
        if let Some((version, promise)) = intact.max_by_key(|(version, _)| *version) {
            self.version = version;
            self.stored = Some(promise);
        }
    }

    /// Discards the promise if Kafka or an earlier release may have used the directory since. They
    /// rewrite `quorum-state` without a checksum, which is this `state`.
    pub(crate) fn discard_if_outdated(&mut self, state: &QuorumState) {
        let is_outdated = |it: &mut Promise| it.committed > Offset(0) || it.epoch < state.epoch;
        self.is_outdated = self.stored.take_if(is_outdated).is_some();
    }
}

impl Quorum {
    /// Whether other voters rely on this node's promises.
    fn waits_for_promise(&self) -> bool {
        self.raft.multi_node && self.raft.settings.controller && !self.votes_alone()
    }

    /// The promise that covers this node's present state.
    fn due_promise(&self) -> Promise {
        let flushed = self.log.as_ref().map_or(Offset(0), |log| log.flushed());
        let last = self.pending.iter().rfind(|it| it.next_offset <= flushed);
        let committed = (self.committed_epoch(), self.high_watermark);
        let tail = last.map_or(committed, |batch| (batch.epoch, batch.next_offset));
        let mut changes = self.raft.voters_before.iter();
        let is_changing = changes.any(|(at, _)| *at >= self.high_watermark);
        let is_pair = self.is_voter() && self.current_voters().len() == 2 && !is_changing;
        let other_voters = match self.repair.loss {
            Some(loss) => loss.other_voters,
            None if !self.waits_for_promise() => OtherVoters::None,
            None if is_pair => OtherVoters::One,
            None => OtherVoters::Several,
        };
        let stored = self.promise.stored;
        let mut promise = Promise {
            epoch: self.state.epoch,
            catching_up: self.state.catching_up,
            other_voters,
            tail: self.repair.loss.map_or(tail, |loss| loss.tail.max(tail)),
            committed: stored.map_or(Offset(0), |it| it.committed),
        };
        // The committed offset alone is not worth a sync, unless it is the first.
        if stored != Some(promise) || promise.committed == Offset(0) {
            promise.committed = promise.committed.max(self.raft.persisted.committed);
        }
        promise
    }

    /// Whether `quorum-state` must wait. Its checksum would make an outdated promise look current.
    pub(crate) fn has_outdated_promise(&self) -> bool {
        self.promise.is_outdated && self.waits_for_promise()
    }

    /// The part of the high watermark that the durable promise covers.
    pub(crate) fn promised_high_watermark(&self) -> Offset {
        let promised = self.promise.stored.map_or(Offset(0), |it| it.tail.1);
        match self.waits_for_promise() {
            true => self.high_watermark.min(promised),
            false => self.high_watermark,
        }
    }

    /// Whether the durable promise covers the epoch and the log, and nothing more.
    pub(crate) fn is_promise_durable(&self) -> bool {
        !self.waits_for_promise()
            || self.promise.update.is_none() && self.promise.stored == Some(self.due_promise())
    }

    /// The version of the promise that other voters rely on, unless the file is being written.
    pub fn synced_promise(&self) -> Option<u64> {
        let others = self.promise.stored?.other_voters;
        match (others, self.promise.update) {
            (OtherVoters::One | OtherVoters::Several, None) => Some(self.promise.version),
            _ => None,
        }
    }

    /// Whether the durable promise covers the epoch and the right to vote.
    pub(crate) fn is_epoch_promised(&self) -> bool {
        let covers =
            |it: Promise| it.epoch == self.state.epoch && it.catching_up == self.state.catching_up;
        !self.waits_for_promise() || self.promise.stored.is_some_and(covers)
    }

    /// The offset up to which this node's log counts towards a majority.
    pub(crate) fn promised_end(&self) -> Offset {
        let flushed = self.log().flushed();
        if !self.waits_for_promise() {
            return flushed;
        }
        let stored = self.promise.stored.map_or(Offset(0), |it| it.tail.1);
        stored.min(flushed)
    }

    /// Starts an update if the file is out of date.
    pub(crate) fn store_promise(&mut self, fx: &mut impl Emit) {
        if self.promise.update.is_some() || !self.raft.settings.controller {
            return;
        }
        let promise = self.due_promise();
        if [self.promise.stored, self.promise.skipped].contains(&Some(promise)) {
            return;
        }
        if let Some(file) = self.promise.file {
            return self.write_promise(promise, file, fx);
        }
        let file = self.names.file();
        self.promise.is_new = self.promise.stored.is_none();
        let open = DiskOp::Open {
            dir: self.place.root,
            name: name(PROMISE_FILE),
            file,
            mode: match self.promise.is_new {
                true => Mode::Fresh,
                false => Mode::Create,
            },
        };
        self.step_promise(promise, PromiseStep::Opening(file), open, fx);
    }

    fn write_promise(&mut self, promise: Promise, file: File, fx: &mut impl Emit) {
        let version = self.promise.version + 1;
        let slot = promise.print(version, self.identity.directory_id);
        let (at, bytes) = if self.promise.stored.is_some() {
            (version % 2 * SLOT_DISTANCE as u64, slot)
        } else {
            // With both slots allocated, no later update needs disk space.
            let padding = [0; SLOT_DISTANCE - SLOT_BYTES];
            (0, [&slot[..], &padding, &slot].concat())
        };
        let bytes = vec![Bytes::from(bytes)];
        let write = DiskOp::Write { file, at, bytes };
        self.step_promise(promise, PromiseStep::Writing, write, fx);
    }

    fn step_promise(
        &mut self,
        promise: Promise,
        step: PromiseStep,
        op: DiskOp,
        fx: &mut impl Emit,
    ) {
        assert!(
            self.promise.update.is_none(),
            "one update of the promise is in flight at a time"
        );
        let seq = self.disk(fx, op);
        self.promise.update = Some(PromiseUpdate { promise, step, seq });
    }

    /// Handles the completion of the update's outstanding operation.
    pub(crate) fn on_promise_io(
        &mut self,
        now: Now,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let update = self.promise.update.take().expect("an update is in flight");
        let PromiseUpdate { promise, step, .. } = update;
        if let (PromiseStep::Opening(file), Ok(_)) = (step, &result) {
            self.promise.file = Some(file);
        }
        if self.is_stopped() {
            self.close_promise(fx);
            return self.on_detached_done(result, out);
        }
        let must_sync = promise.other_voters != OtherVoters::None;
        match (step, result, self.promise.file) {
            (PromiseStep::Opening(_) | PromiseStep::Writing, Err(Fault::Full | Fault::Busy), _) => {
                self.on_promise_delayed(now, promise, fx);
            }
            (_, Err(fault), _) => {
                self.offline(format!("cannot write {PROMISE_FILE}: {fault}"), out);
            }
            (PromiseStep::Opening(file), ..) => self.write_promise(promise, file, fx),
            (PromiseStep::Writing, _, Some(file)) if must_sync => {
                self.step_promise(promise, PromiseStep::Syncing, DiskOp::Sync(file), fx);
            }
            (PromiseStep::Syncing, ..) if self.promise.is_new => {
                self.promise.is_new = false;
                let sync = DiskOp::SyncDir(self.place.root);
                self.step_promise(promise, PromiseStep::SyncingDir, sync, fx);
            }
            _ => self.on_promise_stored(now, promise, fx, out),
        }
    }

    /// The disk is full. A voter is silent until it can write the file, as for `quorum-state`.
    fn on_promise_delayed(&mut self, now: Now, promise: Promise, fx: &mut impl Emit) {
        if promise.other_voters == OtherVoters::None {
            self.promise.skipped = Some(promise);
            return;
        }
        self.raft.persist_retry_at = Some(now.mono.after_ms(limits::ERROR_BACKOFF_MS));
        // A promise that is too high is safe: after a crash, it only causes a needless repair.
        self.resume_reopening(now, fx);
    }

    fn on_promise_stored(
        &mut self,
        now: Now,
        promise: Promise,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        self.promise.stored = Some(promise);
        self.promise.version += 1;
        self.promise.is_outdated = false;
        match self.stage {
            QuorumStage::Leading if self.raft.multi_node => self.advance(now, fx, out),
            QuorumStage::Reopening(ReopenReason::Truncate(_)) => match self.is_promise_durable() {
                true => self.resume_reopening(now, fx),
                false => self.store_promise(fx),
            },
            _ => {}
        }
        self.release_held(out);
    }

    /// Closes the file, unless the completion of an update will.
    pub(crate) fn close_promise(&mut self, fx: &mut impl Emit) {
        if self.promise.update.is_none()
            && let Some(file) = self.promise.file.take()
        {
            self.close_detached(file, fx);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIRECTORY: Uuid = Uuid([3; 16]);

    fn promise(end: i64) -> Promise {
        Promise {
            epoch: LeaderEpoch(5),
            catching_up: true,
            other_voters: OtherVoters::One,
            tail: (LeaderEpoch(4), Offset(end)),
            committed: Offset(3),
        }
    }

    fn load(bytes: &[u8], directory: Uuid) -> Option<Promise> {
        let mut file = PromiseFile::default();
        file.load(&Loading::Done(Bytes::copy_from_slice(bytes)), directory);
        file.stored
    }

    #[test]
    fn newest_intact_slot_of_this_directory_is_loaded() {
        let mut bytes = promise(20).print(2, DIRECTORY);
        bytes.resize(SLOT_DISTANCE, 0);
        bytes.extend(promise(10).print(1, DIRECTORY));
        assert_eq!(load(&bytes, DIRECTORY), Some(promise(20)));
        assert_eq!(load(&bytes, Uuid([4; 16])), None);
        for position in 0..SLOT_BYTES {
            let mut torn = bytes.clone();
            torn[position] ^= 1;
            assert_eq!(load(&torn, DIRECTORY), Some(promise(10)), "{position}");
        }
    }
}
