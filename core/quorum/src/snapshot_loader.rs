//! Finds the newest intact snapshot at startup from the directory listing, and delivers its records
//! in slices. Then the log that follows it is opened.
//!
//! - Intact snapshots: an incomplete snapshot is skipped in favor of the next older one. Whether
//!   the log reaches back that far is checked once it is open.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use ottla_log::Loading;
use ottla_machine::{DiskOp, DiskOutput, Emit, Fault, Level, Name, Now, Offset, Spend, sometimes};

use crate::snapshot::{DELETED, PART, RECEIVED, SnapshotReader};
use crate::startup::{DIR, QuorumStage, name};
use crate::{Quorum, QuorumEvent, SnapshotId, disk_error, limits};

/// The snapshot files in the metadata log's directory.
#[derive(Clone, Debug, Default)]
pub(crate) struct SnapshotFiles {
    /// The snapshot that the log continues. This run has either validated or written it.
    pub(crate) newest: Option<SnapshotId>,
    /// The other snapshots. Only the previous one is needed, as a fallback.
    pub(crate) older: BTreeSet<SnapshotId>,
    /// The highest end offset in any snapshot's file name.
    pub(crate) claimed: Offset,
    /// A snapshot from the leader that has not replaced the log yet.
    pub(crate) received: Option<SnapshotId>,
    /// The error of a newer snapshot that was skipped.
    pub(crate) corrupt: Option<String>,
}

impl Quorum {
    pub(crate) fn list(&mut self, after: Option<Name>, fx: &mut impl Emit) {
        self.disk(
            fx,
            DiskOp::List {
                dir: self.dir,
                after,
                most: limits::LIST.of(fx.switch()) as u32,
            },
        );
        self.stage = QuorumStage::ListingSnapshots;
    }

    pub(crate) fn on_listed(
        &mut self,
        now: Now,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let entries = match result {
            Ok(DiskOutput::Listed(entries)) => entries,
            other => {
                return self.offline(
                    format!("cannot list {DIR}: {}", disk_error::of_result(&other)),
                    out,
                );
            }
        };
        for entry in &entries {
            let text = entry.name.as_str();
            self.snapshots.older.extend(SnapshotId::parse(text));
            let received = text.strip_suffix(RECEIVED).and_then(SnapshotId::parse);
            self.snapshots.received = received.or(self.snapshots.received);
            let unwanted = [PART, DELETED].iter().any(|suffix| {
                let of = text.strip_suffix(suffix).and_then(SnapshotId::parse);
                of.is_some()
            });
            if unwanted {
                sometimes!(fx, "startup removed a leftover snapshot file");
                self.remove(entry.name.clone(), fx);
            }
        }
        match entries.last() {
            Some(last) if entries.len() == limits::LIST.of(fx.switch()) => {
                self.list(Some(last.name.clone()), fx);
            }
            _ if self.snapshots.received.is_some() => {
                let snapshots = std::mem::take(&mut self.snapshots);
                if let Some(id) = snapshots.received {
                    self.replace_log(id, fx);
                }
            }
            _ => {
                let claimed = self.snapshots.older.last().map(|id| id.end);
                self.snapshots.claimed = claimed.unwrap_or(Offset(0));
                let candidates = self.snapshots.older.iter().copied().collect();
                self.next_snapshot(now, candidates, fx);
            }
        }
    }

    /// Reads the newest remaining candidate, or opens the log if there is none.
    fn next_snapshot(
        &mut self,
        now: Now,
        mut candidates: VecDeque<SnapshotId>,
        fx: &mut impl Emit,
    ) {
        match candidates.pop_back() {
            Some(id) => self.read_snapshot(id, candidates, fx),
            None => self.verify_and_open_log(now, fx),
        }
    }

    pub(crate) fn read_snapshot(
        &mut self,
        id: SnapshotId,
        older: VecDeque<SnapshotId>,
        fx: &mut impl Emit,
    ) {
        let load = self.load(self.dir, &id.file_name(), limits::SNAPSHOT_BYTES, fx);
        self.stage = QuorumStage::ReadingSnapshot(load, id, older);
    }

    pub(crate) fn on_snapshot(
        &mut self,
        now: Now,
        id: SnapshotId,
        candidates: VecDeque<SnapshotId>,
        loaded: Loading,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        match loaded {
            Loading::Done(bytes) => {
                self.stage = QuorumStage::ValidatingSnapshot(
                    Box::new(SnapshotReader::new(bytes)),
                    id,
                    candidates,
                );
            }
            // The snapshot may be intact, and the only record of the voters.
            Loading::Failed(fault @ (Fault::Busy | Fault::Full)) => {
                self.offline(
                    format!("cannot read {DIR}/{}: {fault}", id.file_name()),
                    out,
                );
            }
            other => {
                let why = format!("cannot be read: {}", disk_error::of_load(&other));
                self.skip_snapshot(now, id, candidates, &why, fx);
            }
        }
    }

    /// Logs that a snapshot is unusable, and tries the next older one.
    fn skip_snapshot(
        &mut self,
        now: Now,
        id: SnapshotId,
        candidates: VecDeque<SnapshotId>,
        why: &str,
        fx: &mut impl Emit,
    ) {
        let text = format!("snapshot {DIR}/{} {why}", id.file_name());
        sometimes!(fx, "startup skipped a corrupt snapshot");
        fx.note(Level::Warn, format!("{text}; trying an older snapshot"));
        self.snapshots.corrupt.get_or_insert(text);
        self.next_snapshot(now, candidates, fx);
    }

    /// Whether a snapshot is being validated or replayed, one slice per `settle`.
    pub(crate) fn is_loading_snapshot(&self) -> bool {
        matches!(
            self.stage,
            QuorumStage::ValidatingSnapshot(..) | QuorumStage::ReplayingSnapshot(..)
        )
    }

    /// Validates or replays one slice of a snapshot.
    pub(crate) fn load_snapshot_slice(
        &mut self,
        now: Now,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        if !self.is_loading_snapshot() {
            return;
        }
        match std::mem::replace(&mut self.stage, QuorumStage::Idle) {
            QuorumStage::ValidatingSnapshot(mut reading, id, candidates) => {
                let from = reading.position();
                let read = reading.slice(limits::SLICE_BYTES.of(fx.switch()));
                fx.spend(Spend::Bytes, reading.position() - from);
                match read {
                    Ok(false) => {
                        self.stage = QuorumStage::ValidatingSnapshot(reading, id, candidates)
                    }
                    Ok(true) => {
                        self.voters = reading.snapshot.voters;
                        self.stage =
                            QuorumStage::ReplayingSnapshot(reading.snapshot.values.into(), id);
                    }
                    Err(why) => self.skip_snapshot(now, id, candidates, &why, fx),
                }
            }
            QuorumStage::ReplayingSnapshot(values, id) => {
                self.replay_snapshot_slice(now, values, id, fx, out)
            }
            other => self.stage = other,
        }
    }

    fn replay_snapshot_slice(
        &mut self,
        now: Now,
        mut values: VecDeque<Bytes>,
        id: SnapshotId,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let most = limits::SLICE_RECORDS.of(fx.switch()).min(values.len());
        let slice: Vec<Bytes> = values.drain(..most).collect();
        fx.spend(Spend::Records, slice.len());
        if !slice.is_empty() {
            out.push(QuorumEvent::SnapshotRecords(slice));
        }
        if !values.is_empty() {
            self.stage = QuorumStage::ReplayingSnapshot(values, id);
            return;
        }
        sometimes!(fx, "metadata was loaded from a snapshot", if id.end > Offset(0));
        self.high_watermark = id.end;
        if self.raft.multi_node {
            self.raise_epoch(id.epoch);
            self.set_base_snapshot(id);
        }
        self.state.epoch = self.state.epoch.max(id.epoch);
        self.snapshots.older.remove(&id);
        self.snapshots.newest = Some(id);
        out.push(QuorumEvent::Snapshot(id));
        self.verify_and_open_log(now, fx);
    }

    /// Removes a file that is no longer needed. Nothing waits for the result.
    pub(crate) fn remove(&mut self, name: Name, fx: &mut impl Emit) {
        let dir = self.dir;
        let seq = self.disk(fx, DiskOp::Remove { dir, name });
        self.detached.insert(seq);
    }

    /// Handles the result of an operation that nothing waits for.
    pub(crate) fn on_detached_done(
        &mut self,
        result: Result<DiskOutput, Fault>,
        out: &mut Vec<QuorumEvent>,
    ) {
        if let Err(fault @ Fault::Broken) = result {
            self.offline(
                format!("cannot remove or close a file in {DIR}: {fault}"),
                out,
            );
        }
    }

    /// The file name of a snapshot.
    pub(crate) fn file_of(id: SnapshotId) -> Name {
        name(&id.file_name())
    }
}
