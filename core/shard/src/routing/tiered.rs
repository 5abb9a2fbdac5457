//! Routes the events of tiered storage: visits of tiered replicas, their completions, reads that
//! wait for the object store, and followers whose next records are only there.

use std::collections::BTreeSet;

use ottla_log::remote::RemoteProduct;
use ottla_machine::{Emit, Now, Offset, Op, Spend, StoreResult, sometimes};
use ottla_protocol::ErrorCode;

use crate::partition::Wait;
use crate::partition::query::{PendingQuery, QueryKind, Requester};
use crate::partition::remote::{Finished, Miss};
use crate::partition::store::Restart;
use crate::partition::truncation::TruncationTarget;
use crate::state::operations::OpKind;
use crate::tiered::{Completion, TierAction, Tiering};
use crate::{
    Answer, Fetched, Isolation, PartitionId, Query, Shard, ShardEffects, ShardReply, limits,
};

impl Shard {
    fn tiering_mut(&mut self) -> &mut Tiering {
        (self.tiering.as_mut()).expect("only a broker with a store has tiered logs")
    }

    /// Whether tiering may use the store. Only the metadata shows which store is the cluster's.
    pub(crate) fn may_tier(&self) -> bool {
        self.is_running() && self.metadata.image().is_some()
    }

    /// Visits one slice of the tiered replicas that are due.
    pub(crate) fn tier_some(&mut self, now: Now, fx: &mut ShardEffects) {
        if self.tiering.is_none() || !self.may_tier() {
            return;
        }
        let appended = self.partitions.appended_bytes;
        self.tiering_mut().follow_producers(now.mono, appended);
        if let Some(tiering) = &mut self.tiering {
            let image = self.metadata.image_or_empty();
            tiering.check_store(now.mono, &image, &mut self.dirs, fx);
        }
        let waiters = self.tiering_mut().cache.settle(now.mono, fx);
        self.wake_waiters(now, waiters, fx);
        for _ in 0..limits::TIER_VISITS.of(fx.switch()) {
            let Some(tiering) = &mut self.tiering else {
                return;
            };
            let Some(id) = tiering.next_due(now.mono) else {
                return;
            };
            fx.spend(Spend::Partitions, 1);
            if tiering.visit_purge(now.mono, id, fx) {
                continue;
            }
            let slot = self.partitions.slot_of(id);
            let partition = slot.and_then(|slot| self.partitions.get_mut(slot));
            let partition = partition.filter(|it| it.is_open() && it.is_available(&self.dirs));
            let wants_sync = partition
                .as_ref()
                .is_some_and(|it| it.has_unflushed_records());
            let actions = tiering.visit(now, id, partition, &self.metadata.image_or_empty(), fx);
            let Some(slot) = slot else { continue };
            if wants_sync {
                self.partitions.mark_dirty(slot);
            }
            for action in actions {
                // A retried query may find that the partition has left this node.
                match (self.partitions.slot_of(id) == Some(slot), action) {
                    (_, TierAction::Read(query)) => self.execute(now, query, fx),
                    (true, action) => self.on_tier_action(now, slot, action, fx),
                    (false, _) => {}
                }
            }
        }
    }

    fn on_tier_action(&mut self, now: Now, slot: u32, action: TierAction, fx: &mut ShardEffects) {
        match action {
            TierAction::Read(query) => self.execute(now, query, fx),
            TierAction::WakeReaders => self.wake_remote_readers(now, slot, fx),
            TierAction::Retain => {
                let (partitions, dirs) = (&mut self.partitions, &mut self.dirs);
                let events = self.retention.check(now, slot, partitions, dirs, fx);
                self.on_log_events(now, slot, events.unwrap_or_default(), fx);
                self.partitions.mark_dirty(slot);
            }
            TierAction::StartAdvanced => {
                self.partitions.wake_followers(slot, fx);
                self.partitions.mark_offsets_changed(slot);
                self.partitions.mark_dirty(slot);
            }
            TierAction::Restart(start, state) => {
                self.fetchers.unfollow(slot);
                self.fail_queries(slot, fx);
                let partition = &mut self.partitions[slot];
                partition.reopening.continue_after(state);
                partition.store.forget();
                partition.truncate(now, TruncationTarget::RestartAt(start), false, fx);
                self.partitions.mark_dirty(slot);
            }
            TierAction::Lead => self.assume_role(now, slot, fx),
        }
    }

    fn wake_remote_readers(&mut self, now: Now, slot: u32, fx: &mut ShardEffects) {
        for key in self.partitions[slot].watches.take_all() {
            fx.reply(ShardReply::Ready(key));
        }
        self.retry_parked(now, slot, |wait| wait == Wait::Remote, fx);
    }

    pub(crate) fn on_stored(
        &mut self,
        now: Now,
        op: Op,
        result: StoreResult,
        fx: &mut ShardEffects,
    ) {
        let is_running = self.is_running();
        let Some(tiering) = self.tiering.as_mut().filter(|_| is_running) else {
            return;
        };
        if OpKind::of(op.owner) == OpKind::Tiering {
            return tiering.on_stored(now.mono, op.seq, result, &mut self.dirs, fx);
        }
        let finished = tiering.cache.on_downloaded(now.mono, op.seq, result, fx);
        self.on_download_finished(now, finished, fx);
    }

    pub(crate) fn on_remote_product(
        &mut self,
        now: Now,
        op: Op,
        product: Result<RemoteProduct, String>,
        fx: &mut ShardEffects,
    ) {
        if OpKind::of(op.owner) == OpKind::Tiering {
            return self
                .tiering_mut()
                .on_done(op.seq, Completion::Job(product), fx);
        }
        let finished = self
            .tiering_mut()
            .cache
            .on_verified(now.mono, op.seq, product);
        self.on_download_finished(now, finished, fx);
    }

    fn on_download_finished(
        &mut self,
        now: Now,
        finished: Option<Finished>,
        fx: &mut ShardEffects,
    ) {
        let Some(finished) = finished else {
            return;
        };
        let waiters = self.tiering_mut().on_finished(now.mono, finished, fx);
        self.wake_waiters(now, waiters, fx);
    }

    fn wake_waiters(&mut self, now: Now, waiters: BTreeSet<PartitionId>, fx: &mut ShardEffects) {
        for id in waiters {
            if let Some(slot) = self.partitions.slot_of(id) {
                self.wake_remote_readers(now, slot, fx);
            }
        }
    }

    /// Handles a query that needs remote data. A fetch gets an empty result and its watch fires
    /// later, so that its other partitions do not wait for the store.
    pub(super) fn on_remote_miss(
        &mut self,
        now: Now,
        slot: u32,
        miss: Miss,
        mut query: PendingQuery,
        fx: &mut ShardEffects,
    ) {
        sometimes!(fx, "a reader needed remote records");
        let id = self.partitions[slot].id;
        if let Err(why) = self.tiering_mut().on_miss(now.mono, id, miss) {
            let error = match query.kind {
                // A follower can continue after the unreadable segment.
                QueryKind::Read(read) if matches!(read.isolation, Isolation::Replica(_)) => {
                    ErrorCode::OffsetMovedToTieredStorage
                }
                _ => ErrorCode::KafkaStorageError,
            };
            return self.respond(query.requester, Answer::error(error, Some(why)), fx);
        }
        let is_client = matches!(
            query.requester,
            Requester::Immediate(_) | Requester::Parked(_)
        );
        if is_client && matches!(query.kind, QueryKind::Read(_)) {
            query.skips_remote = true;
            return self.execute(now, query, fx);
        }
        self.park(slot, Wait::Remote, query, fx);
    }

    /// Reads ahead after a query of a log that has remote records.
    pub(super) fn after_remote_query(
        &mut self,
        now: Now,
        slot: u32,
        kind: &QueryKind,
        answer: &Answer,
        fx: &mut ShardEffects,
    ) {
        let (from, next) = match (kind, answer) {
            (QueryKind::Read(read), Answer::Read(answer)) => (read.from, answer.next),
            (QueryKind::Other(_, Query::Batches { read, .. }), Answer::Batches { range, .. }) => {
                (read.from, range.offsets.end)
            }
            _ => return,
        };
        let partition = &self.partitions[slot];
        let log = partition.replica().map(|it| it.log());
        if let (Some(tiering), Some(log)) = (&mut self.tiering, log.filter(|it| it.is_remote(from)))
        {
            tiering.on_read(now.mono, (partition.id, log), from, next, fx);
        }
    }

    /// Handles OFFSET_MOVED_TO_TIERED_STORAGE on a broker with a store. Returns whether the fetched
    /// partition had that error. The log must not restart at the leader's local start as it would
    /// without a store: it would lose the remote records once it leads.
    pub(super) fn on_offset_moved(&mut self, now: Now, part: &Fetched) -> bool {
        if part.error != Some(ErrorCode::OffsetMovedToTieredStorage) || self.tiering.is_none() {
            return false;
        }
        if let Some(slot) = self.partitions.slot_of(part.partition)
            && let partition = &self.partitions[slot]
            && partition.is_open()
            && partition.metadata.leader_epoch == part.leader_epoch
        {
            if Offset(0) <= part.log_start {
                let restart = Restart::Near(part.log_start);
                self.tiering_mut().request_restart(part.partition, restart);
            }
            (self.fetchers).back_off(now, slot, limits::OFFSET_MOVED_BACKOFF_MS, &mut self.timers);
        }
        true
    }

    /// Handles the removal of a replica. Only the deletion of its topic deletes remote records.
    pub(super) fn on_tiered_replica_removed(&mut self, slot: u32) {
        let (Some(tiering), partition) = (&mut self.tiering, &self.partitions[slot]) else {
            return;
        };
        let id = partition.id;
        tiering.forget(id);
        let is_deleted = (self.metadata.image()).is_some_and(|it| it.topic(id.topic_id).is_none());
        if is_deleted && partition.settings.tiering.is_some() {
            tiering.purge(id);
            self.dirs[0].checkpoints.set_purging(id, true);
            self.dirs.request_checkpoint();
        }
    }

    /// Purges the deleted topics that the metadata lists, if this is the first active broker. Their
    /// replicas may have missed the deletion.
    pub(super) fn take_over_purges(&mut self, has_list_changed: bool) {
        let (Some(tiering), Some(image)) = (&mut self.tiering, self.metadata.image()) else {
            return;
        };
        let first = image.brokers().find(|it| it.is_active());
        let is_first = first.is_some_and(|it| it.id == self.metadata.node());
        for id in tiering.take_over_deletions(image, is_first, has_list_changed) {
            self.dirs[0].checkpoints.set_purging(id, true);
            self.dirs.request_checkpoint();
        }
    }

    /// Resumes the purges that an earlier run has left unfinished.
    pub(super) fn resume_purges(&mut self) {
        if let (Some(tiering), Some(dir)) = (&mut self.tiering, self.dirs.first()) {
            dir.checkpoints.purging().for_each(|id| tiering.purge(id));
        }
    }
}
