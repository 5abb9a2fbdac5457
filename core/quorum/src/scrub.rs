//! Finds and repairs corruption that appears while the node runs. The newest snapshot and the
//! committed log are verified periodically, and the leader checks what it reads for a follower.
//!
//! The owner's memory still has every committed record, so the repair needs no other node:
//!
//! | state | event | next |
//! |---|---|---|
//! | intact | a flaw is found | corrupt: the log rolls, and the owner is asked for a snapshot |
//! | corrupt | a snapshot is durable | corrupt: followers get it in place of the log before it |
//! | corrupt | a snapshot covers the segments before the roll | intact: those are deleted |
//!
//! - Nothing corrupt is served: a follower gets only batches that are intact and in their place,
//!   and only a snapshot that has just been verified (`raft::fetch_snapshot`).
//! - Superseded before deleted: a corrupt file is deleted only once a new snapshot covers it.

use std::ops::ControlFlow;

use bytes::Bytes;
use ottla_log::Verifier;
use ottla_machine::{DiskOutput, Emit, Fault, LeaderEpoch, Level, Now, Offset, Time, sometimes};
use ottla_record::{Batches, Header};

use crate::raft::role::FetchParams;
use crate::startup::{DIR, QuorumStage};
use crate::verifier::{DirectoryVerifier, EpochOrder, Report, Scope, expectations};
use crate::{Quorum, QuorumEvent, SnapshotId, limits};

/// Corruption that no snapshot has superseded yet.
#[derive(Clone, Copy, Debug)]
struct Corruption {
    /// The log end offset when it was found.
    below: Offset,
    /// Whether a snapshot has become durable since.
    has_snapshot: bool,
}

/// The state of the background verification.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scrub {
    /// When the next verification starts. `None` while one runs, and before the log opens.
    due: Option<Time>,
    /// The log's generation and the newest snapshot at its start. Files are deleted or truncated
    /// only when these change.
    started_with: (u32, Option<SnapshotId>),
    /// The high watermark at its start.
    until: Offset,
    corruption: Option<Corruption>,
    /// The earliest time of the next snapshot for a repair.
    snapshot_at: Time,
}

impl Scrub {
    pub(crate) fn is_repairing(&self) -> bool {
        self.corruption.is_some()
    }

    /// Schedules a verification after the usual interval. Opening the log has just read all of it.
    pub(crate) fn schedule(&mut self, now: Now, fx: &impl Emit) {
        let interval_ms = limits::SCRUB_INTERVAL_MS.of(fx.switch());
        self.due = Some(now.mono.after_ms(interval_ms as i64));
    }

    /// Forgets the corruption, because the leader's snapshot replaces the files.
    pub(crate) fn reset(&mut self) {
        self.corruption = None;
    }
}

impl Quorum {
    /// When the owner must take a snapshot to supersede corrupt files, even of an unchanged state.
    pub fn repair_snapshot_due(&self) -> Option<Time> {
        let corruption = self.scrub.corruption?;
        let newest = self.snapshots.newest.map_or(Offset(0), |id| id.end);
        (!corruption.has_snapshot || newest < self.high_watermark).then_some(self.scrub.snapshot_at)
    }

    pub(crate) fn is_log_open(&self) -> bool {
        matches!(self.stage, QuorumStage::Leading | QuorumStage::Member)
    }

    pub(crate) fn scrub_deadline(&self) -> Option<Time> {
        let is_idle = self.verification.is_none() && !self.scrub.is_repairing();
        self.scrub.due.filter(|_| is_idle && self.is_log_open())
    }

    /// Starts a verification that is due, or continues a repair.
    pub(crate) fn poll_scrub(&mut self, now: Now, fx: &mut impl Emit, out: &mut Vec<QuorumEvent>) {
        if self.is_log_open()
            && let Some(corruption) = self.scrub.corruption
        {
            return self.supersede(now, corruption, fx, out);
        }
        if self.scrub_deadline().is_none_or(|due| due > now.mono) {
            return;
        }
        self.scrub.due = None;
        self.scrub.started_with = (self.raft.generation, self.snapshots.newest);
        self.scrub.until = self.high_watermark;
        let start = self.log().start_offset();
        let anchor = self.raft.anchor;
        let known_batch = anchor.map(|it| (it.epoch, it.last_offset.plus(1)));
        let scope = Scope {
            snapshot: self.snapshots.newest.map(Quorum::file_of),
            from: self.log().segment_base(start).unwrap_or(start),
            until: self.high_watermark,
            epochs: EpochOrder::new(self.state.epoch, known_batch),
            reads_indexes: false,
        };
        self.verify(scope, fx);
    }

    pub(crate) fn verify(&mut self, scope: Scope, fx: &mut impl Emit) {
        let (verifier, op) = DirectoryVerifier::begin(self.dir, scope, fx);
        self.verification = Some((self.disk(fx, op), Box::new(verifier)));
    }

    /// Handles the completion of the verifier's operation.
    pub(crate) fn on_verifier_io(
        &mut self,
        now: Now,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let (_, mut verifier) = self.verification.take().expect("a verification runs");
        if self.is_stopped() {
            verifier.cancel();
        }
        match verifier.on_done(result, &mut self.names, fx) {
            Some(op) => self.verification = Some((self.disk(fx, op), verifier)),
            None if matches!(self.stage, QuorumStage::Verifying) => {
                self.on_log_verified(now, &verifier.report, fx, out);
            }
            None => self.on_scrubbed(now, verifier.report, fx),
        }
    }

    fn on_scrubbed(&mut self, now: Now, report: Report, fx: &mut impl Emit) {
        let pause_ms = (report.bytes / limits::SCRUB_BYTES_PER_MS) as i64;
        self.scrub.schedule(now, fx);
        self.scrub.due = self.scrub.due.map(|due| due.after_ms(pause_ms));
        let is_current = self.scrub.started_with == (self.raft.generation, self.snapshots.newest);
        if !is_current || !self.is_log_open() || report.interrupted.is_some() {
            return;
        }
        sometimes!(fx, "the metadata files were verified in the background");
        let snapshot_end = self.snapshots.newest.map_or(Offset(0), |id| id.end);
        let start = report.start.unwrap_or(snapshot_end);
        let end = report.start.map_or(start, |_| report.end);
        if let Some(flaw) = report.flaw {
            self.on_corruption(&flaw, fx);
        } else if start > snapshot_end || end < self.scrub.until {
            let flaw = format!("its segments have only the offsets {start} to {end}");
            self.on_corruption(&flaw, fx);
        }
    }

    /// Starts a repair, unless one is in progress.
    pub(crate) fn on_corruption(&mut self, flaw: &str, fx: &mut impl Emit) {
        if self.scrub.is_repairing() {
            return;
        }
        sometimes!(fx, "metadata files became corrupt while their node ran");
        let text = format!(
            "{DIR} is corrupt: {flaw}. This node replaces it with a snapshot from memory. Check \
             the disk"
        );
        fx.note(Level::Error, text);
        self.scrub.corruption = Some(Corruption {
            below: self.log().assigned(),
            has_snapshot: false,
        });
        self.roll_suspect_segment();
    }

    /// Handles a snapshot that has become durable during a repair. It keeps no fallback, because
    /// the log before it is not trusted.
    pub(crate) fn on_repair_snapshot(
        &mut self,
        now: Now,
        id: SnapshotId,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let Some(corruption) = &mut self.scrub.corruption else {
            return;
        };
        corruption.has_snapshot = true;
        self.scrub.snapshot_at = now.mono.after_ms(limits::REPAIR_PAUSE_MS);
        for old in std::mem::take(&mut self.snapshots.older) {
            self.remove(Quorum::file_of(old), fx);
        }
        self.trim_log(now, id, fx, out);
        // The first roll may have failed on a full disk.
        self.roll_suspect_segment();
    }

    /// Whether the segment with this offset is older than the corruption that is being repaired.
    fn is_suspect(&self, offset: Offset) -> bool {
        let below = self.scrub.corruption.map_or(Offset(0), |it| it.below);
        let base = self.log().segment_base(offset);
        base.is_some_and(|base| base < below)
    }

    /// Only a sealed segment can be deleted.
    fn roll_suspect_segment(&mut self) {
        if self.is_suspect(self.end_offset())
            && let Some(log) = &mut self.log
        {
            log.request_roll();
        }
    }

    /// Deletes the suspect segments once a new snapshot covers them.
    fn supersede(
        &mut self,
        now: Now,
        corruption: Corruption,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let Some(newest) = self.snapshots.newest else {
            return;
        };
        if !corruption.has_snapshot || self.is_suspect(newest.end) {
            return;
        }
        self.trim_log(now, newest, fx, out);
        // The deletion waits for a producer snapshot, and nothing else would resume it.
        if self.log().retention_waits() {
            return;
        }
        self.scrub.corruption = None;
        self.repair.completed += 1;
        let text = format!("repaired {DIR} with snapshot {}", newest.file_name());
        fx.note(Level::Warn, text);
    }

    /// The leading batches of `records` that are intact and continue the log at the fetch offset.
    /// The size limit of the read may have cut the last one, but not the first.
    pub(crate) fn intact_prefix(&self, records: &Bytes, fetch: &FetchParams) -> Bytes {
        let complete = Batches::new(records).map_while(Result::ok);
        let size: usize = complete.map(|it| it.bytes().len()).sum();
        // The offset of a comparison may come from a diverged log, so it can be within a batch.
        let is_within = |it: &Header| (it.base_offset..it.next_offset()).contains(&fetch.offset.0);
        let first = Header::parse(records).ok();
        let first = first.filter(|it| fetch.is_comparison() && is_within(it));
        let base = first.map_or(fetch.offset, |it| Offset(it.base_offset));
        let mut verifier = Verifier::new(expectations(base, size as u64), size);
        let mut len = 0;
        if 0 < size {
            verifier.on_read(&records[..size], |intact| {
                let header = intact.batch.header();
                let offset = Offset(header.base_offset).max(fetch.offset);
                let epoch = LeaderEpoch(header.partition_leader_epoch);
                if intact.after.is_some() || epoch != self.log().epoch_at(offset) {
                    return ControlFlow::Break(());
                }
                len += header.size();
                ControlFlow::Continue(())
            });
        }
        records.slice(..len)
    }

    /// The written batches from the uncommitted offset `from` on, taken from memory.
    pub(crate) fn pending_records(&self, from: Offset, max_bytes: usize) -> Bytes {
        let written = self.log().written();
        let mut records = Vec::new();
        for batch in self.pending.iter().filter(|it| it.next_offset > from) {
            let is_full = !records.is_empty() && records.len() + batch.bytes.len() > max_bytes;
            if is_full || batch.next_offset > written {
                break;
            }
            records.extend_from_slice(&batch.bytes);
        }
        records.into()
    }
}
