//! Routes corruption in an open log: from the read that meets it, through the scrubber that confirms
//! it, to its repair. None of this affects another partition.

use bytes::Bytes;
use ottla_log::{CorruptRange, Verifier};
use ottla_machine::{DiskOutput, Emit, Fault, File, Level, Now, Offset, Op, sometimes};
use ottla_protocol::ErrorCode;

use crate::integrity::repair::RepairAction;
use crate::integrity::scrubber::ScrubResult;
use crate::partition::query::{PendingQuery, QueryBlocker, VerifiedRange};
use crate::reads::verified_reads::{UnverifiedRead, VerifiedRead};
use crate::state::operations::OpKind;
use crate::{Shard, ShardEffects};

impl Shard {
    /// Has the segment with this file verified, because a read of it has failed.
    pub(crate) fn on_unreadable(&mut self, file: File) {
        let found = (self.partitions.iter())
            .find_map(|(slot, it)| Some((slot, it.open_log()?.segment_of(file)?)));
        if let Some((slot, base)) = found {
            self.suspect(slot, base);
        }
    }

    pub(super) fn suspect(&mut self, slot: u32, offset: Offset) {
        if let Some(log) = self.partitions[slot].open_log_mut() {
            log.suspect(offset);
            self.partitions.mark_dirty(slot);
        }
    }

    /// Makes a query wait for the verification of the file range that it would return.
    pub(super) fn verify_read(
        &mut self,
        now: Now,
        slot: u32,
        mut query: PendingQuery,
        (file, verifier): (File, Box<Verifier>),
        fx: &mut ShardEffects,
    ) {
        query.park(&mut self.tickets);
        let dir = self.partitions[slot].dir;
        let read = UnverifiedRead {
            slot,
            dir,
            query,
            file,
            position: verifier.intact_to(),
        };
        self.verified_reads.add(read, verifier);
        self.advance_verified_reads(now, dir, fx);
    }

    pub(crate) fn on_verified_read_done(
        &mut self,
        now: Now,
        (dir, number): (usize, u64),
        result: Result<DiskOutput, Fault>,
        fx: &mut ShardEffects,
    ) {
        if let Some(ended) = self.verified_reads.on_read(number, result, fx) {
            self.on_read_verified(now, ended, fx);
        }
        self.advance_verified_reads(now, dir, fx);
    }

    fn advance_verified_reads(&mut self, now: Now, dir: usize, fx: &mut ShardEffects) {
        let is_usable = self.is_running() && !self.dirs[dir].offline;
        while let Some(ended) = (self.verified_reads).advance(
            dir,
            is_usable,
            &self.partitions,
            &mut self.operations,
            fx,
        ) {
            self.on_read_verified(now, ended, fx);
        }
    }

    fn on_read_verified(
        &mut self,
        now: Now,
        (read, verifier): VerifiedRead,
        fx: &mut ShardEffects,
    ) {
        let mut query = read.query;
        let Some(verifier) = verifier else {
            return self.execute(now, query, fx);
        };
        sometimes!(fx, "a file range was verified before it was returned");
        let position = read.position;
        let length = verifier.intact_to() - position;
        if let Some(why) = verifier.corruption() {
            let log = self.partitions[read.slot].open_log();
            let base = log.and_then(|it| it.segment_of(read.file));
            let base = base.expect("the log still has the file");
            if length == 0 {
                let why = format!(
                    "{:020}.log is corrupt at position {position}: {why}",
                    base.0
                );
                return self.on_blocked(
                    now,
                    read.slot,
                    query,
                    QueryBlocker::Corrupt(base, why),
                    fx,
                );
            }
            self.suspect(read.slot, base);
        }
        query.verified = Some(VerifiedRange {
            file: read.file,
            position,
            length,
        });
        self.execute(now, query, fx);
    }

    /// Handles the product of a job that has verified a chunk.
    pub(crate) fn on_verified(
        &mut self,
        now: Now,
        op: Op,
        verifier: Box<Verifier>,
        fx: &mut ShardEffects,
    ) {
        if let OpKind::VerifiedRead(dir) = OpKind::of(op.owner) {
            self.verified_reads.on_product(op.seq, verifier);
            self.advance_verified_reads(now, dir, fx);
        } else if self.is_running() {
            let result = self.scrubber().on_product(now, op.seq, verifier, fx);
            self.on_scrubbed(now, result, fx);
        }
    }

    pub(crate) fn on_scrubbed(
        &mut self,
        now: Now,
        result: Option<ScrubResult>,
        fx: &mut ShardEffects,
    ) {
        match result {
            Some(ScrubResult::Verified(slot, base, found)) => {
                if let Some(first) = found.first() {
                    self.on_corrupt_ranges(now, slot, (base, first), found.len() - 1, fx);
                }
            }
            Some(ScrubResult::DirectoryMissing(slot)) => {
                self.abandon_log(
                    now,
                    slot,
                    "its directory was removed while the node was running",
                    fx,
                );
            }
            None => {}
        }
    }

    fn on_corrupt_ranges(
        &mut self,
        now: Now,
        slot: u32,
        (base, first): (Offset, &CorruptRange),
        more: usize,
        fx: &mut ShardEffects,
    ) {
        sometimes!(fx, "the scrubber found corruption");
        let partition = &self.partitions[slot];
        let mut why = format!(
            "{:020}.log is corrupt at position {}, offsets {} to {}: {}",
            base.0,
            first.bytes.start,
            first.offsets.start,
            first.offsets.end.plus(-1),
            first.why
        );
        if 0 < more {
            why += &format!(" (and in {more} more ranges)");
        }
        let (level, effect) = match partition.is_replicated() {
            true => (Level::Warn, "They are fetched again from another replica"),
            false => (
                Level::Error,
                "The partition has no other replica, so reading them fails. Restore the file from \
                 a backup, or delete the records (ottla topic trim)",
            ),
        };
        fx.note(level, format!("{}/{why}. {effect}", partition.dir_name));
        self.repairs
            .on_found(now, partition, &why, &mut self.timers);
        self.coordinator_host().on_corruption_changed(slot, fx);
        self.partitions.mark_dirty(slot);
    }

    pub(crate) fn on_repair_fetched(
        &mut self,
        now: Now,
        records: Result<Bytes, ErrorCode>,
        fx: &mut ShardEffects,
    ) {
        if self.is_running() {
            let action = self.repairer().on_fetched(now, records, fx);
            self.on_repair_action(now, action, fx);
        }
    }

    pub(crate) fn on_repair_action(
        &mut self,
        now: Now,
        action: Option<RepairAction>,
        fx: &mut ShardEffects,
    ) {
        match action {
            Some(RepairAction::ResumeCoordinator(slot)) => {
                self.coordinator_host().on_corruption_changed(slot, fx);
            }
            Some(RepairAction::Replace(slot, node)) => {
                let why = format!(
                    "other replicas' batches do not fit its corrupt segments, and node {node} has \
                     all committed records intact"
                );
                self.abandon_log(now, slot, &why, fx);
            }
            Some(RepairAction::TakeOffline(dir)) => {
                self.take_offline(dir, "cannot write a repaired segment".to_owned(), fx);
            }
            None => {}
        }
    }

    /// Takes an open log out of service, like one that is found corrupt at startup.
    pub(super) fn abandon_log(&mut self, now: Now, slot: u32, why: &str, fx: &mut ShardEffects) {
        sometimes!(fx, "an open replica was given up as lost");
        // A nomination compares other replicas with the last state of this log.
        self.partitions[slot].record_offsets(&mut self.dirs, fx);
        self.fetchers.unfollow(slot);
        self.fail_waiters(slot, ErrorCode::NotLeaderOrFollower, fx);
        let mut events = Vec::new();
        let replica = self.partitions[slot].replica_mut();
        let log = replica.expect("the replica has a log").log_mut();
        log.abandon(why, fx, &mut events);
        self.tail_budget.count(slot, &mut self.partitions);
        self.on_log_events(now, slot, events, fx);
    }
}
