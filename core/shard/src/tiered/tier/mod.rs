//! The remote state of one replica, and its requests for the manifest. It has one call in flight.
//!
//! | role | state | event | next |
//! |---|---|---|---|
//! | leader | unclaimed | the manifest is read, reconciled, and written with this epoch | claimed |
//! | leader | unclaimed | the manifest is more up to date than the log | the log restarts after it |
//! | leader | unclaimed | the manifest has a later epoch | unclaimed, after a backoff; it serves reads |
//! | leader | claimed | an upload has finished, or records have expired | claimed, once the manifest is written |
//! | leader | claimed | a write of the manifest fails | unclaimed, after a backoff |
//! | follower | | a reader or local retention needs the manifest | it is read |
//! | follower | | its leader has deleted the next record locally | the log restarts near the leader's local start |
//! | any | | local retention would forget the producers of a hole | their state is read from a segment's index |
//!
//! Invariants
//! - Conditional writes: the manifest is only ever written on the condition that it is unchanged.
//! - Fenced retries: a failed write may still take effect. The leader therefore deletes nothing
//!   until another write has succeeded, which invalidates the failed one's condition.
//! - No reused offsets: a leader that knows of later remote records accepts no writes.
//! - No replaced records: remote records that the log contradicts are detached, and not deleted.
//! - Objects last: the log start offset advances, then the manifest, and then objects are deleted.

mod copying;
mod history;
mod leader;
mod takeover;

use bytes::Bytes;
use ottla_log::remote::{ChunkEntry, Manifest, RemoteSegment, SegmentIndex, manifest_key};
use ottla_log::{Log, RemoteState};
use ottla_machine::{
    LeaderEpoch, Now, Offset, Rng, StoreOp, StoreOutput, Time, Version, sometimes,
};
use ottla_metadata::Image;
use ottla_metadata::config::TieringConfig;

use super::requests::{Backoff, Caller, Completion, Requests, TaskSettings};
use super::revision;
use super::sweep::Sweep;
use super::upload::Upload;
use crate::partition::Partition;
use crate::partition::query::PendingQuery;
use crate::partition::store::Restart;
use crate::state::throttle::Throttle;
use crate::{PartitionId, ShardEffects, limits};
use copying::Copying;
use history::{Comparison, Probe, Sample};

/// A step that the shard takes for a tiered replica.
#[derive(Clone, Debug)]
pub(crate) enum TierAction {
    /// Execute this read of the local log.
    Read(PendingQuery),
    /// Retry the readers that wait for the manifest.
    WakeReaders,
    /// Run local retention, because more records are uploaded.
    Retain,
    /// Announce and checkpoint a higher log start offset.
    StartAdvanced,
    /// Empty the log, give it this start offset, and continue after its remote records.
    Restart(Offset, Option<RemoteState>),
    /// Start leading, after the wait for the manifest.
    Lead,
}

/// The state that a tier borrows for one visit. The partition's log is open.
pub(super) struct Visit<'a> {
    pub now: Now,
    pub partition: &'a mut Partition,
    pub config: &'a TieringConfig,
    pub image: &'a Image,
    pub settings: &'a TaskSettings,
    pub requests: &'a mut Requests,
    pub quota: &'a mut Throttle,
    pub rng: &'a mut Rng,
    pub may_upload: bool,
    pub fx: &'a mut ShardEffects,
    pub actions: Vec<TierAction>,
    /// The time of the next visit, unless an operation completes earlier.
    pub wake_at: Time,
    pub blocker: Option<Blocker>,
}

impl Visit<'_> {
    fn log(&self) -> &Log {
        let replica = self.partition.replica();
        replica.expect("a visited partition has a log").log()
    }

    fn log_mut(&mut self) -> &mut Log {
        let replica = self.partition.replica_mut();
        replica.expect("a visited partition has a log").log_mut()
    }

    fn wake_by(&mut self, at: Time) {
        self.wake_at = self.wake_at.min(at);
    }

    /// Follows up on local retention while the log has skipped a hole. Its producers may be waiting
    /// for the deletion, and the next periodic check can be minutes away.
    fn hasten_retention(&mut self) {
        if !self.log().has_unreplayed_holes() {
            return;
        }
        if self.log().retention_waits() {
            self.actions.push(TierAction::Retain);
        }
        if self
            .actions
            .iter()
            .any(|it| matches!(it, TierAction::Retain))
        {
            self.wake_by(self.now.mono.after_ms(limits::REPLICATION_BACKOFF_MS));
        }
    }

    /// The time between two periodic visits.
    fn interval_ms(&self) -> i64 {
        let for_uploads = (self.config.max_wait_ms / 4).max(limits::MIN_TIER_INTERVAL_MS);
        self.settings.interval_ms.min(for_uploads)
    }
}

/// The shared resource that a tier waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Blocker {
    Requests,
    Uploads,
}

/// The purpose of the call in flight.
#[derive(Clone, Debug)]
enum Call {
    Manifest,
    /// A batch of the local log, to compare with the manifest that has been read.
    Batch(Box<Comparison>, Sample),
    /// The index of the remote segment at that batch's offset.
    ProbeIndex(Box<Probe>),
    /// That segment's chunk with the offset.
    ProbeChunk(Box<Probe>, ChunkEntry),
    /// The manifest in this directory, from which the topic is restored from this epoch on.
    Source(String, LeaderEpoch),
    /// A write of this manifest, which no longer lists these segments.
    Commit(Box<Manifest>, Vec<RemoteSegment>),
    /// The index of a segment, for its producer state.
    Producers(RemoteSegment, Purpose),
    List,
    Delete,
    /// An operation of the copy of a restored segment.
    Copy,
}

/// The use of the producer state at the end of a segment.
#[derive(Clone, Copy, Debug)]
enum Purpose {
    /// The log continues at this offset.
    Restart(Offset),
    /// An upload from the end of the manifest up to this offset.
    Upload(Offset),
    /// The log deletes the segments before this offset, and its own state there is incomplete.
    Restore(Offset),
}

#[derive(Clone, Debug)]
pub(super) struct Tier {
    id: PartitionId,
    pub dir: String,
    /// The epoch in which this node leads, and whether tiering is enabled.
    term: (Option<LeaderEpoch>, bool),
    pub manifest: Option<Manifest>,
    /// The manifest's version, while this leader has claimed it.
    version: Option<Version>,
    call: Option<(u64, Call)>,
    result: Option<Completion>,
    /// The last epoch of which the log and the store were found to have the same records.
    compared: LeaderEpoch,
    pub upload: Option<Upload>,
    copying: Copying,
    sweep: Sweep,
    pub backoff: Backoff,
    pub failure: Option<String>,
    /// The number of consecutive reads that found no valid index.
    bad_indexes: u8,
    pub wants_manifest: bool,
    /// Set if this replica does not lead, and its next record may be only in the store.
    pub restart: Option<Restart>,
    /// Since when this leader waits for the manifest before it leads.
    elected_at: Option<Time>,
    /// The end and the time of the last remote read.
    pub last_read: Option<(Offset, Time)>,
    /// The earliest time at which the manifest is read again without a reader that needs it.
    refresh_at: Time,
    /// Since when committed records wait for their upload.
    pending_since: Option<Time>,
    /// Since when an upload is due without one completing.
    due_since: Option<Time>,
}

impl Tier {
    pub fn new(id: PartitionId, dir: String) -> Tier {
        Tier {
            id,
            dir,
            term: (None, false),
            manifest: None,
            version: None,
            call: None,
            result: None,
            compared: LeaderEpoch::NONE,
            upload: None,
            copying: Copying::default(),
            sweep: Sweep::default(),
            backoff: Backoff::default(),
            failure: None,
            bad_indexes: 0,
            wants_manifest: false,
            restart: None,
            elected_at: None,
            last_read: None,
            refresh_at: Time::ZERO,
            pending_since: None,
            due_since: None,
        }
    }

    /// Starts from scratch if the role has changed, or tiering was turned on or off.
    pub fn on_role(&mut self, partition: &Partition, config: &TieringConfig) {
        let metadata = &partition.metadata;
        let epoch = partition
            .may_write_manifest()
            .then_some(metadata.leader_epoch);
        if self.term != (epoch, config.is_enabled) {
            let is_valid = config.is_enabled && self.term.1;
            *self = Tier {
                term: (epoch, config.is_enabled),
                manifest: self.manifest.take().filter(|_| is_valid),
                wants_manifest: self.wants_manifest && is_valid,
                compared: self.compared,
                ..Tier::new(self.id, std::mem::take(&mut self.dir))
            };
        }
    }

    /// A new leader counts from its election, but has no lag if the manifest lists all records.
    pub fn upload_lag_ms(&self, now: Time, log: &Log) -> i64 {
        let is_pending = || (self.manifest.as_ref()).is_none_or(|it| it.end() < log.assigned());
        let since = self.due_since.filter(|_| is_pending());
        since.map_or(0, |since| now.since(since).as_millis() as i64)
    }

    /// Whether it counts toward the limit of concurrent uploads. A finished upload whose manifest
    /// cannot be written does not, so that it cannot stall other partitions.
    pub fn is_uploading(&self) -> bool {
        let is_stuck = |it: &Upload| self.failure.is_some() && it.finished().is_some();
        self.upload.as_ref().is_some_and(|it| !is_stuck(it))
            || matches!(self.call, Some((_, Call::Producers(_, Purpose::Upload(_)))))
    }

    /// Stores the result of a call for the next visit, unless the role has changed since.
    pub fn on_done(&mut self, number: u64, result: Completion) {
        if self.call.as_ref().is_some_and(|it| it.0 == number) {
            self.result = Some(result);
        }
    }

    /// Handles the result of the last call, and starts whatever is due.
    pub fn visit(&mut self, v: &mut Visit<'_>) {
        v.wake_by(v.now.mono.after_ms(v.interval_ms()));
        if let Some(result) = self.result.take()
            && let Some((_, call)) = self.call.take()
            && let Err(why) = self.on_result(call, result, v)
        {
            self.fail(why, v);
        }
        if v.actions
            .iter()
            .any(|it| matches!(it, TierAction::Restart(..)))
        {
            return;
        }
        // A log that was reopened has forgotten the manifest.
        if let Some(manifest) = self.manifest.as_ref().filter(|_| v.log().awaits_cover()) {
            v.log_mut().cover_holes(manifest);
            v.actions.push(TierAction::Retain);
        }
        v.hasten_retention();
        if self.term.0.is_some() {
            self.limit_wait_for_manifest(v);
            self.expire(v);
        }
        self.continue_upload(v);
        if v.now.mono < self.backoff.until {
            return v.wake_by(self.backoff.until);
        }
        if self.call.is_some() {
            return;
        }
        match self.term.0 {
            Some(epoch) => self.lead(epoch, v),
            None => {
                let is_stale = v.log().awaits_upload() && self.refresh_at <= v.now.mono;
                let is_missing = self.manifest.is_none() && v.log().awaits_producers().is_some();
                if is_stale || is_missing || self.wants_manifest || self.restart.is_some() {
                    self.read_manifest(v);
                }
            }
        }
        if let Some(at) = v.log().awaits_producers()
            && self.call.is_none()
            && self.manifest.is_some()
            && Tier::may_call(v)
        {
            self.read_producers(Purpose::Restore(at), v);
        }
    }

    fn fail(&mut self, why: String, v: &mut Visit<'_>) {
        let text = format!("{}: {why}", v.partition.dir_name);
        v.requests.report(v.now.mono, text, v.fx);
        self.backoff.extend(v.now.mono, v.settings);
        if self.failure.replace(why).is_none() && self.manifest.is_none() {
            v.actions.push(TierAction::WakeReaders);
        }
    }

    fn on_progress(&mut self) {
        self.backoff.reset();
        self.failure = None;
    }

    /// Whether a new sequence of calls may start. If not, the tier is visited when one may.
    fn may_call(v: &mut Visit<'_>) -> bool {
        if !v.requests.has_capacity() {
            v.blocker = Some(Blocker::Requests);
        }
        v.requests.has_capacity()
    }

    fn call(&mut self, call: Call, what: StoreOp, v: &mut Visit<'_>) {
        self.call = Some((v.requests.store(Caller::Tier(self.id), what, v.fx), call));
    }

    fn read_manifest(&mut self, v: &mut Visit<'_>) {
        if Tier::may_call(v) {
            self.refresh_at = v.now.mono.after_ms(v.settings.interval_ms);
            self.call(Call::Manifest, StoreOp::Get(manifest_key(&self.dir)), v);
        }
    }

    fn on_result(
        &mut self,
        call: Call,
        completion: Completion,
        v: &mut Visit<'_>,
    ) -> Result<(), String> {
        match (call, completion) {
            (Call::Manifest, Completion::Store(result)) => {
                self.on_manifest(parse(&self.dir, result?)?, v)
            }
            (Call::Batch(comparison, sample), Completion::Read(batch)) => {
                self.on_batch(*comparison, sample, batch.ok(), v)
            }
            (Call::ProbeIndex(probe), Completion::Store(result)) => {
                self.on_probe_index(probe, result?, v)
            }
            (Call::ProbeChunk(probe, entry), Completion::Store(result)) => {
                self.on_probe_chunk(*probe, &entry, result?, v)
            }
            (Call::Source(dir, epoch), Completion::Store(result)) => {
                let source = parse(&dir, result?)?.map(|it| it.0);
                self.on_source(source, dir, epoch, v);
                Ok(())
            }
            (Call::Commit(manifest, expired), Completion::Store(result)) => {
                self.on_committed(*manifest, &expired, result, v)
            }
            (Call::Producers(segment, purpose), Completion::Store(result)) => {
                let producers = self.producers_in(&segment, result?, v)?;
                self.on_producers(producers, purpose, v);
                Ok(())
            }
            (Call::Copy, Completion::Store(result)) => {
                self.on_copied(result, v);
                Ok(())
            }
            (Call::List | Call::Delete, Completion::Store(result)) => {
                self.on_swept(result?, v);
                Ok(())
            }
            (call, completion) => unreachable!("{call:?} cannot return {completion:?}"),
        }
    }

    fn missing_manifest(&self) -> String {
        format!(
            "{} is missing in the object store, although records of this partition were deleted \
             from the disks. Restore the object, or give up the remote records (ottla topic trim)",
            manifest_key(&self.dir)
        )
    }

    /// Handles the manifest that a follower has read. The store lacks the log's records from
    /// `own_from` on.
    fn follow(
        &mut self,
        manifest: Option<Manifest>,
        own_from: Option<Offset>,
        v: &mut Visit<'_>,
    ) -> Result<(), String> {
        let assigned = v.log().assigned();
        let continues_log =
            |it: &Manifest| assigned < it.end() && revision::is_adoptable(it, v.log());
        let restart_near = match self.restart.take() {
            Some(Restart::Near(near)) => (assigned < near).then_some(near),
            Some(Restart::AtEnd) => {
                let later = manifest.as_ref().filter(|it| continues_log(it));
                if later.is_none() {
                    let epoch = v.partition.metadata.leader_epoch;
                    v.partition.store.on_searched(epoch);
                }
                later.map(Manifest::end)
            }
            None => None,
        };
        let Some(manifest) = manifest else {
            self.wants_manifest &= v.log().has_remote();
            let is_needed = restart_near.is_some() || v.log().has_remote();
            return if is_needed {
                Err(self.missing_manifest())
            } else {
                Ok(())
            };
        };
        let restart_at = restart_near.map(|near| match v.settings.followers_skip_uploaded {
            true => manifest.end(),
            false => revision::restart_offset(&manifest, assigned, near),
        });
        self.publish(manifest, own_from, v);
        if restart_at.is_some_and(|at| at <= assigned) {
            return Err(format!(
                "cannot replicate: the leader has moved records to tiered storage that {} does \
                 not list. Check that all brokers have the same remote.log.storage.url",
                manifest_key(&self.dir)
            ));
        }
        match restart_at {
            Some(at) => self.read_producers(Purpose::Restart(at), v),
            None => self.on_progress(),
        }
        Ok(())
    }

    /// Makes a manifest that the store has just confirmed available to readers and to retention.
    fn publish(&mut self, manifest: Manifest, own_from: Option<Offset>, v: &mut Visit<'_>) {
        let shared = v.log().shared_end(&manifest, false);
        let uploaded = shared.min(own_from.unwrap_or(shared));
        v.log_mut().set_uploaded(uploaded);
        v.log_mut().cover_holes(&manifest);
        v.actions.push(TierAction::Retain);
        self.show(manifest, v);
    }

    fn show(&mut self, manifest: Manifest, v: &mut Visit<'_>) {
        self.wants_manifest = false;
        if self.manifest.replace(manifest).is_none() {
            v.actions.push(TierAction::WakeReaders);
        }
    }

    /// Gets the producer state at the end of a segment. That of a restored segment is ignored,
    /// because this cluster assigns the same producer ids again.
    fn read_producers(&mut self, purpose: Purpose, v: &mut Visit<'_>) {
        let manifest = self.manifest.as_ref().expect("the manifest was read");
        let last = match purpose {
            Purpose::Restart(at) => manifest.segments.iter().rfind(|it| it.end == at),
            Purpose::Upload(_) => manifest.segments.last(),
            // Remote segments need not end where the local ones do.
            Purpose::Restore(at) => manifest.segments.iter().rfind(|it| it.base < at),
        };
        match last.filter(|it| manifest.origin_of(it).is_none()) {
            Some(last) => {
                let get = StoreOp::Get(SegmentIndex::key(&manifest.dir_of(&self.dir, last)));
                self.call(Call::Producers(*last, purpose), get, v);
            }
            None => self.on_producers(Bytes::new(), purpose, v),
        }
    }

    /// The producer state in an index. A lost index must not stop uploads or replication for good.
    fn producers_in(
        &mut self,
        segment: &RemoteSegment,
        output: StoreOutput,
        v: &mut Visit<'_>,
    ) -> Result<Bytes, String> {
        let index = match output {
            StoreOutput::Object(object, _) => {
                SegmentIndex::parse(&object, segment.id).map_err(|why| why.0)
            }
            _ => Err("it is missing"),
        };
        let why = match index {
            Ok(index) => {
                self.bad_indexes = 0;
                // An unclean election may have shortened the segment.
                let is_at_end = index.end() == segment.end;
                return Ok(if is_at_end {
                    index.producers
                } else {
                    Bytes::new()
                });
            }
            Err(why) => format!(
                "cannot use {}/{}/index in the object store: {why}",
                self.dir,
                segment.name()
            ),
        };
        self.bad_indexes += 1;
        if self.bad_indexes < limits::INDEX_ATTEMPTS {
            return Err(why);
        }
        self.bad_indexes = 0;
        let name = &v.partition.dir_name;
        let text =
            format!("{name}: {why}. New replicas will not know the producers of earlier records");
        v.requests.report(v.now.mono, text, v.fx);
        Ok(Bytes::new())
    }

    fn restore_producers(&mut self, at: Offset, producers: &[u8], v: &mut Visit<'_>) {
        sometimes!(
            v.fx,
            "a replica restored the producers of a hole from the store"
        );
        v.log_mut().restore_producers(at, producers);
        v.actions.push(TierAction::Retain);
        v.hasten_retention();
        self.on_progress();
    }

    fn on_producers(&mut self, producers: Bytes, purpose: Purpose, v: &mut Visit<'_>) {
        let manifest = self.manifest.as_ref().expect("the manifest was read");
        let end = match purpose {
            Purpose::Upload(target) => return self.start_upload(target, producers, v),
            Purpose::Restore(at) => return self.restore_producers(at, &producers, v),
            Purpose::Restart(end) => end,
        };
        let log = v.log();
        let may_restart = match self.term.0 {
            Some(_) => revision::is_adoptable(manifest, log),
            None => log.assigned() < end,
        };
        // A manifest lags behind DeleteRecords, and only a follower learns the start again.
        let start = match v.partition.metadata.leader == v.partition.node {
            true => manifest.start.max(log.start_offset()),
            false => manifest.start,
        };
        let leader = v.partition.replica().and_then(|it| it.leader());
        if leader.is_some_and(|it| it.has_proposal()) {
            // The reopened log would not know the ISR proposal.
            return self.backoff.extend(v.now.mono, v.settings);
        }
        if may_restart {
            sometimes!(v.fx, "a replica continued after its remote records");
            let mut epochs = manifest.epochs.clone();
            epochs.retain(|(_, start)| *start < end);
            let state = (start < end).then_some(RemoteState {
                end,
                epochs,
                producers,
            });
            v.actions.push(TierAction::Restart(start, state));
            self.restart = None;
            self.on_progress();
        }
    }

    /// Panics if the role or the claimed manifest contradicts the replica.
    pub fn check(&self, partition: &Partition, log: &Log, requests: &Requests) {
        let name = &partition.dir_name;
        let metadata = &partition.metadata;
        let (epoch, is_enabled) = self.term;
        let config = partition.settings.tiering.as_ref();
        assert_eq!(
            Some(is_enabled),
            config.map(|it| it.is_enabled),
            "{name}: its tier has a stale config"
        );
        let led = (metadata.leader == partition.node).then_some(metadata.leader_epoch);
        assert!(
            epoch.is_none() || epoch == led,
            "{name}: its tier leads in {epoch:?}, but the replica in {led:?}"
        );
        let is_calling = self.call.is_some() && self.result.is_none();
        assert!(
            !is_calling || requests.has_caller(Caller::Tier(self.id)),
            "{name}: its tier waits for a call that is not in flight"
        );
        if self.version.is_some() {
            let manifest = self.manifest.as_ref().expect("a claimed manifest is known");
            assert_eq!(
                Some(manifest.owner),
                epoch,
                "{name}: another epoch owns the claimed manifest"
            );
            log.check_uploaded(manifest.end());
        }
    }
}

/// The manifest that a read of directory `dir` has returned, if there is one.
fn parse(dir: &str, output: StoreOutput) -> Result<Option<(Manifest, Version)>, String> {
    let StoreOutput::Object(object, version) = output else {
        return Ok(None);
    };
    match Manifest::parse(&object) {
        Ok(manifest) => Ok(Some((manifest, version))),
        Err(why) => Err(format!(
            "cannot use {} in the object store: {why}. Restore the object",
            manifest_key(dir)
        )),
    }
}
