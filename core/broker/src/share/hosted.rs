//! A share partition on its leader: loads it, writes its changes, and tracks its waiters.
//!
//! | stage | event | next |
//! |---|---|---|
//! | Unloaded | a fetch waits, and the backoff is over | Loading |
//! | Loading | the state has a start offset | Active |
//! | Loading | it has none | Resetting |
//! | Resetting | the shard has found the offset | Active; it serves once that has committed |
//! | Active | revalidation finds other state | Unloaded |
//! | any | a load or a write fails, or another broker may have led | Unloaded |
//!
//! Nothing notifies the leader when an administrator alters or deletes offsets. It therefore
//! revalidates its state before it serves a new member, and when it has not written for a while.
//! Likewise, it looks up the log start offset periodically while records are in flight.
//!
//! Unloading drops all locks, and fails the acknowledgements that have not committed. At most one
//! call to the share coordinator and one read are in flight.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use ottla_coordinator::share::{Operation, Request, Response, SharePartitionKey};
use ottla_machine::{LeaderEpoch, Now, Offset, Switch, Ticket, Time, quoted};
use ottla_protocol::ErrorCode;
use ottla_shard::{Answer, Isolation, PartitionId, Query, ShardCommand, Source};
use ottla_share::{Acknowledgement, Lock, Settings, SharePartition, WriteNumber};

use super::failure::{Failure, not_acquired, rejection, shard_failure};
use super::outbox::{Handle, Outbox};
use super::request::{Fetch, ShortRead};
use super::settings::{GroupSettings, OffsetReset};
use super::stored;
use crate::limits;

/// The timestamps with which ListOffsets requests the ends of a log.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

#[derive(Clone, Debug)]
enum Stage {
    Unloaded,
    Loading,
    Resetting {
        state_epoch: i32,
        /// The end offset, while a lookup by time is in flight.
        latest: Option<Offset>,
    },
    Active(Box<Active>),
}

#[derive(Clone, Debug)]
struct Active {
    partition: SharePartition,
    state_epoch: i32,
    /// The start offset that the share coordinator has, or will have after the write in flight.
    stored_start: Offset,
    /// The delivery complete count of the last write, or -1.
    stored_count: i32,
    /// Whether a start offset has committed.
    is_initialized: bool,
    call: Option<Call>,
    /// When to look up the log start offset, or `None` during that lookup.
    next_lookup: Option<Time>,
}

impl Active {
    /// Without records in flight, the next read finds the log start offset.
    fn lookup_at(&self) -> Option<Time> {
        let has_records = self.partition.start_offset() < self.partition.end_offset();
        self.next_lookup.filter(|_| has_records)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Call {
    Write,
    Revalidation,
}

/// A read of the log that is in flight.
#[derive(Clone, Debug)]
pub(super) struct Reading {
    /// The request that it is for.
    pub request: u64,
    pub leader_epoch: LeaderEpoch,
    pub offsets: Range<Offset>,
    pub skips_aborted: bool,
}

/// A share partition, loaded or not.
#[derive(Clone, Debug)]
pub(super) struct Hosted {
    pub handle: Handle,
    pub group: Arc<str>,
    pub id: PartitionId,
    pub settings: GroupSettings,
    /// The leader epoch, or the reason why this broker does not lead the partition.
    pub epoch: Result<LeaderEpoch, Failure>,
    /// The fetches in progress, oldest first.
    pub fetches: BTreeSet<u64>,
    pub last_fetch: Time,
    pub reading: Option<Reading>,
    /// The read that was in flight at the last unloading. Its result will be dropped.
    pub abandoned_read: Option<Reading>,
    /// The end of the visible records, while a watch will report that it has moved.
    pub visible_end: Option<Offset>,
    /// The latest count of available bytes, which serves all waiting fetches.
    pub short_read: Option<ShortRead>,
    /// An error to report to the fetches.
    pub failure: Option<Failure>,
    /// The requests whose acknowledgements have committed or failed, to be informed.
    pub finished: Vec<(u64, Result<(), Failure>)>,
    /// The requests that wait for a write.
    uncommitted: VecDeque<(WriteNumber, u64)>,
    stage: Stage,
    needs_revalidation: bool,
    /// When the share coordinator last responded.
    validated_at: Time,
    /// The end of the backoff after a failed load or revalidation.
    retry_at: Option<Time>,
    pub switch: Switch,
}

impl Hosted {
    pub fn new(
        handle: Handle,
        (group, id): (Arc<str>, PartitionId),
        epoch: LeaderEpoch,
        settings: GroupSettings,
        switch: Switch,
    ) -> Hosted {
        Hosted {
            handle,
            group,
            id,
            settings,
            epoch: Ok(epoch),
            fetches: BTreeSet::new(),
            last_fetch: Time::ZERO,
            reading: None,
            abandoned_read: None,
            visible_end: None,
            short_read: None,
            failure: None,
            finished: Vec::new(),
            uncommitted: VecDeque::new(),
            stage: Stage::Unloaded,
            needs_revalidation: false,
            validated_at: Time::ZERO,
            retry_at: None,
            switch,
        }
    }

    pub fn partition(&self) -> Option<&SharePartition> {
        match &self.stage {
            Stage::Active(active) => Some(&active.partition),
            _ => None,
        }
    }

    pub fn locks(&self) -> impl Iterator<Item = &Lock> {
        self.partition().into_iter().flat_map(SharePartition::locks)
    }

    pub fn partition_mut(&mut self) -> Option<&mut SharePartition> {
        match &mut self.stage {
            Stage::Active(active) => Some(&mut active.partition),
            _ => None,
        }
    }

    fn is_unloaded(&self) -> bool {
        matches!(self.stage, Stage::Unloaded)
    }

    /// Whether a read can start and may find records for some fetch.
    pub fn is_readable(&self) -> bool {
        self.next_read(1, &self.settings.partition).is_some()
    }

    /// Whether it has records that a fetch cannot acquire because it is outside the window.
    pub fn defers(&self, fetch: &Fetch) -> bool {
        let settings = fetch.settings(self.settings.partition);
        self.partition()
            .is_some_and(|it| it.has_deferred(&settings))
    }

    /// The offsets to read for a fetch, if a read can start and may find records.
    pub fn next_read(&self, max_records: u32, settings: &Settings) -> Option<Range<Offset>> {
        let Stage::Active(active) = &self.stage else {
            return None;
        };
        let may_be_stale = self.needs_revalidation || active.call == Some(Call::Revalidation);
        if self.reading.is_some() || may_be_stale || !active.is_initialized {
            return None;
        }
        let offsets = active.partition.next_read(max_records, settings)?;
        (self.visible_end.is_none_or(|end| offsets.start < end)).then_some(offsets)
    }

    /// Applies a request's acknowledgements. Returns whether their result comes later.
    pub fn acknowledge(
        &mut self,
        now: Time,
        request: u64,
        member: &str,
        acknowledgements: &[Acknowledgement],
    ) -> Result<bool, Failure> {
        let settings = self.settings.partition;
        let partition = self.partition_mut().ok_or_else(not_acquired)?;
        let write = partition.acknowledge(now, member, acknowledgements, &settings);
        let write = write.map_err(rejection)?;
        let must_wait = partition.committed() < write;
        if must_wait {
            self.uncommitted.push_back((write, request));
        }
        Ok(must_wait)
    }

    pub fn on_dead_lettered(&mut self, offsets: Range<Offset>) {
        if let Some(partition) = self.partition_mut() {
            partition.on_dead_lettered(offsets);
        }
    }

    /// Registers a fetch. Returns whether that requires a call to the share coordinator.
    pub fn add_fetch(&mut self, now: Time, request: u64) -> bool {
        self.fetches.insert(request);
        self.last_fetch = now;
        // A member can rejoin its group after a reset without changing its session.
        self.revalidate_if_due(now);
        self.needs_revalidation || self.is_unloaded()
    }

    fn revalidate_if_due(&mut self, now: Time) {
        let is_due = self.validated_at.after_ms(limits::SHARE_REVALIDATION_MS) <= now;
        if is_due && matches!(&self.stage, Stage::Active(it) if it.call.is_none()) {
            self.revalidate();
        }
    }

    pub fn revalidate(&mut self) {
        self.needs_revalidation = !self.is_unloaded();
    }

    pub fn reconfigure(
        &mut self,
        epoch: Result<LeaderEpoch, Failure>,
        settings: GroupSettings,
        outbox: &mut Outbox,
    ) {
        // The isolation level may have changed.
        (self.settings, self.visible_end) = (settings, None);
        if let Some(partition) = self.partition_mut() {
            partition.on_settings_changed();
        }
        // A change of replicas starts the next epoch with the same leader.
        let has_stayed = matches!((&self.epoch, &epoch), (Ok(old), Ok(new))
            if old.0.checked_add(1) == Some(new.0));
        if has_stayed && self.partition().is_some() {
            self.epoch = epoch;
        } else if self.epoch != epoch {
            // Even if this broker leads again, another one may have led in between.
            self.failure = epoch.clone().err();
            self.epoch = epoch;
            self.unload(self.failure.clone(), outbox);
        }
    }

    /// Discards the state. `cause` is the error for uncommitted acknowledgements.
    pub fn unload(&mut self, cause: Option<Failure>, outbox: &mut Outbox) {
        let cause = cause.unwrap_or_else(|| ErrorCode::NotLeaderOrFollower.into());
        let failed = self.uncommitted.drain(..);
        (self.finished).extend(failed.map(|(_, request)| (request, Err(cause.clone()))));
        if matches!(self.stage, Stage::Active(_)) {
            let unwatch = ShardCommand::Unwatch(self.handle.watch(), self.id);
            outbox.commands.push_back(unwatch);
        }
        self.abandoned_read = self.reading.take().or(self.abandoned_read.take());
        self.handle.generation = self.handle.generation.wrapping_add(1);
        (self.stage, self.visible_end) = (Stage::Unloaded, None);
        self.needs_revalidation = false;
    }

    pub fn expire_locks(&mut self, time: Time) {
        if let Stage::Active(active) = &mut self.stage {
            active.partition.on_time(time, &self.settings.partition);
        }
    }

    /// Issues the next call, and the lookup and the dead letters that are due.
    pub fn settle(&mut self, now: Time, outbox: &mut Outbox) {
        self.retry_at.take_if(|at| *at <= now);
        let Ok(leader_epoch) = self.epoch else {
            return;
        };
        if let Stage::Active(active) = &mut self.stage
            && active.lookup_at().is_some_and(|at| at <= now)
        {
            active.next_lookup = None;
            // Dead letters and retries stay without any fetch, and their group may be deleted.
            let partition = &active.partition;
            if 0 < partition.archiving_count() || partition.has_retries(&self.settings.partition) {
                self.revalidate_if_due(now);
            }
            self.list_offset(self.handle.log_start_ticket(), EARLIEST, outbox);
        }
        let operation = match &mut self.stage {
            Stage::Unloaded if self.retry_at.is_none() && !self.fetches.is_empty() => {
                self.stage = Stage::Loading;
                Operation::Read { leader_epoch }
            }
            Stage::Active(active) => {
                for letter in active.partition.take_dead_letters() {
                    let letter = (self.handle, self.group.clone(), self.id, letter);
                    outbox.dead_letters.push_back(letter);
                }
                if active.call.is_some() {
                    return;
                } else if let Some(write) = active.partition.take_write() {
                    active.call = Some(Call::Write);
                    active.stored_start = write.start_offset;
                    active.stored_count = write.delivery_complete_count;
                    stored::write(write, active.state_epoch, leader_epoch)
                } else if self.needs_revalidation && self.retry_at.is_none() {
                    (active.call, self.needs_revalidation) = (Some(Call::Revalidation), false);
                    Operation::Summarize
                } else {
                    return;
                }
            }
            _ => return,
        };
        let key = SharePartitionKey {
            group: self.group.clone(),
            topic_id: self.id.topic_id,
            partition: self.id.index,
        };
        (outbox.state_calls).push_back((self.handle, Request { key, operation }));
    }

    /// Handles the share coordinator's response.
    pub fn on_state(&mut self, now: Time, response: Response, outbox: &mut Outbox) {
        let call = match &mut self.stage {
            Stage::Active(active) => active.call.take(),
            _ => None,
        };
        self.validated_at = now;
        match call {
            Some(Call::Write) => self.on_written(now, response, outbox),
            Some(Call::Revalidation) => self.on_summary(now, response, outbox),
            None => self.on_loaded(now, response, outbox),
        }
    }

    fn on_loaded(&mut self, now: Time, response: Response, outbox: &mut Outbox) {
        match stored::read(now, response, &self.settings.partition, self.switch) {
            Ok((state_epoch, Some((start, partition)))) => {
                self.activate(partition, state_epoch, start)
            }
            Ok((state_epoch, None)) => {
                let latest = None;
                self.stage = Stage::Resetting {
                    state_epoch,
                    latest,
                };
                let is_earliest = self.settings.reset == OffsetReset::Earliest;
                let timestamp = if is_earliest { EARLIEST } else { LATEST };
                self.list_offset(self.handle.ticket(), timestamp, outbox);
            }
            Err(failure) => {
                self.warn("load", &failure, outbox);
                self.retry_at = Some(now.after_ms(limits::SHARE_LOAD_BACKOFF_MS));
                // Java's share consumer throws this error to the application, so fetches wait.
                self.failure =
                    Some(failure).filter(|it| it.code != ErrorCode::CoordinatorNotAvailable);
                self.unload(None, outbox);
            }
        }
    }

    fn on_summary(&mut self, now: Time, response: Response, outbox: &mut Outbox) {
        let Response::Summary {
            state_epoch,
            start_offset,
            delivery_complete_count,
            ..
        } = response
        else {
            // The locks remain valid, and deliveries resume when the coordinator responds.
            self.retry_at = Some(now.after_ms(limits::SHARE_LOAD_BACKOFF_MS));
            self.needs_revalidation = true;
            return;
        };
        // The state epoch is not enough: a group that is deleted and created again can repeat it.
        let is_unchanged = matches!(&self.stage, Stage::Active(it)
            if (it.state_epoch, it.stored_start) == (state_epoch, start_offset)
                && it.stored_count <= delivery_complete_count);
        if !is_unchanged {
            self.unload(None, outbox);
        }
    }

    fn on_written(&mut self, now: Time, response: Response, outbox: &mut Outbox) {
        let failure = stored::failure(response);
        if let Some(failure) = failure {
            self.warn("write", &failure, outbox);
            return self.unload(Some(failure), outbox);
        }
        let Stage::Active(active) = &mut self.stage else {
            return;
        };
        active.partition.on_committed(now, &self.settings.partition);
        active.is_initialized = true;
        let committed = active.partition.committed();
        while let Some((_, request)) = self.uncommitted.pop_front_if(|it| it.0 <= committed) {
            self.finished.push((request, Ok(())));
        }
    }

    fn warn(&self, action: &str, failure: &Failure, outbox: &mut Outbox) {
        outbox.warnings.push(format!(
            "cannot {action} the state of share group {} for partition {} of topic {}: {}{}; the \
             next fetch loads it again",
            quoted(&self.group),
            self.id.index,
            self.id.topic_id,
            failure.code,
            (failure.message.as_ref()).map_or(String::new(), |it| format!(" {}", quoted(it))),
        ));
    }

    fn list_offset(&self, ticket: Ticket, timestamp: i64, outbox: &mut Outbox) {
        let query = Query::ListOffset {
            current_leader_epoch: self.leader_epoch(),
            timestamp,
            isolation: Isolation::ReadUncommitted,
            source: Source::Leader,
        };
        let command = ShardCommand::Query(ticket, self.id, query);
        outbox.commands.push_back(command);
    }

    /// Brings the next lookup of the log start offset forward.
    pub fn check_log_start(&mut self, now: Time) {
        if let Stage::Active(active) = &mut self.stage {
            active.next_lookup = active.next_lookup.min(Some(now));
        }
    }

    /// Handles a lookup of the log start offset. If the log is unavailable, reads report that.
    pub fn on_log_start(&mut self, now: Time, answer: &Answer) {
        if let Stage::Active(active) = &mut self.stage {
            active.next_lookup = Some(now.after_ms(limits::SHARE_LOG_START_MS));
            if let Answer::Offset { offset, .. } = answer {
                active.partition.on_log_start(*offset);
            }
        }
    }

    /// Handles an offset lookup for `share.auto.offset.reset`.
    pub fn on_offset(&mut self, now: Now, answer: Answer, outbox: &mut Outbox) {
        let Stage::Resetting {
            state_epoch,
            latest,
        } = &mut self.stage
        else {
            return;
        };
        let Answer::Offset { offset, .. } = answer else {
            self.retry_at = Some(now.mono.after_ms(limits::SHARE_LOAD_BACKOFF_MS));
            self.failure = Some(shard_failure(answer));
            return self.unload(None, outbox);
        };
        let start = match (self.settings.reset, *latest) {
            // The end is looked up first, so that no record can fall between the two lookups.
            (OffsetReset::ByDuration(age_ms), None) => {
                *latest = Some(offset);
                let timestamp = now.wall.0.saturating_sub(age_ms).max(0);
                return self.list_offset(self.handle.ticket(), timestamp, outbox);
            }
            (_, Some(latest)) if offset < Offset(0) => latest,
            _ => offset,
        };
        let state_epoch = *state_epoch;
        self.activate(
            SharePartition::starting_at(start, self.switch),
            state_epoch,
            Offset(-1),
        );
    }

    fn activate(&mut self, partition: SharePartition, state_epoch: i32, stored_start: Offset) {
        self.stage = Stage::Active(Box::new(Active {
            partition,
            state_epoch,
            stored_start,
            stored_count: -1,
            is_initialized: Offset(0) <= stored_start,
            call: None,
            next_lookup: Some(Time::ZERO),
        }));
    }

    pub fn leader_epoch(&self) -> LeaderEpoch {
        *self.epoch.as_ref().unwrap_or(&LeaderEpoch::NONE)
    }

    /// Whether nothing would be lost by discarding it.
    pub fn is_idle(&self) -> bool {
        // Loading restarts a backoff, so a worker that runs briefly would never get its retries.
        let has_work = self
            .partition()
            .is_some_and(|it| !it.is_idle() || it.has_retries(&self.settings.partition));
        !has_work && self.fetches.is_empty() && self.reading.is_none()
    }

    pub fn deadline(&self) -> Option<Time> {
        let timers = match &self.stage {
            Stage::Active(it) if self.epoch.is_ok() => [it.partition.deadline(), it.lookup_at()],
            _ => [None, None],
        };
        timers.into_iter().flatten().chain(self.retry_at).min()
    }

    pub fn check(&self) {
        if let Stage::Active(active) = &self.stage {
            active.partition.check();
        }
    }
}
