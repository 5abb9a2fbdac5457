//! Tiered storage (KIP-405): moves the records of tiered topics to an object store, and deletes
//! them there. `remote` reads them. A broker without a store has none of this state.
//!
//! | file | job |
//! |---|---|
//! | `tier` | one replica's manifest: claiming, writing and following it |
//! | `revision` | what a leader writes into it |
//! | `upload`, `sweep` | creating and deleting segments |
//! | `copy` | copying a restored segment from its source |
//! | `purge` | deleting the objects of a deleted topic |
//! | `identity` | checking that the store is the cluster's |
//! | `requests` | the operations in flight |
//!
//! This file schedules them. A completion stores its result and makes its partition due, and a
//! settle visits the due partitions. Producers and readers of local records never wait for any of
//! this.

mod copy;
mod identity;
mod pace;
mod purge;
mod requests;
mod revision;
mod sweep;
mod tier;
mod upload;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_log::Log;
use ottla_machine::{Inspect, Now, Offset, Rng, StoreResult, Time, Timers, plant};
use ottla_metadata::Image;
use ottla_metadata::config::{STORE_ID, StaticConfig, StoreId};
use ottla_protocol::Uuid;

use crate::log_dirs::log_dir::LogDirs;
use crate::partition::remote::{CacheSettings, Finished, Miss, RemoteCache, RemoteLog};
use crate::partition::store::Restart;
use crate::partition::{Partition, Partitions};
use crate::state::throttle::Throttle;
use crate::{Answer, PartitionId, ShardEffects, Start, limits, report_pool};
use identity::{Check, Identity};
use purge::Purge;
pub(crate) use requests::Completion;
use requests::{Caller, Requests, TaskSettings};
pub(crate) use tier::TierAction;
use tier::{Blocker, Tier, Visit};

/// The tiered replicas of a shard.
#[derive(Clone, Debug)]
pub(crate) struct Tiering {
    cluster_id: Arc<str>,
    settings: TaskSettings,
    rng: Rng,
    tiers: BTreeMap<PartitionId, Tier>,
    purges: BTreeMap<PartitionId, Purge>,
    /// The deleted topics in the metadata that this broker has taken over, while it is responsible.
    deletions: Option<BTreeSet<Uuid>>,
    identity: Identity,
    requests: Requests,
    quota: Throttle,
    pace: pace::UploadPace,
    pub cache: RemoteCache,
    /// The next visit of each partition.
    visits: Timers<PartitionId>,
    /// The partitions that wait for a free request or upload, each since when.
    awaiting_request: Timers<PartitionId>,
    awaiting_upload: Timers<PartitionId>,
    uploading: BTreeSet<PartitionId>,
    /// The time of the last settle, for metrics.
    now: Time,
}

impl Tiering {
    pub fn new(start: &Start, statics: &StaticConfig) -> Tiering {
        let mut tiering = Tiering {
            cluster_id: start.cluster_id.clone(),
            settings: TaskSettings::default(),
            rng: start.rng.child(405),
            tiers: BTreeMap::new(),
            purges: BTreeMap::new(),
            deletions: None,
            identity: Identity::new(start.cluster_id.clone()),
            requests: Requests::default(),
            quota: Throttle::default(),
            pace: pace::UploadPace::default(),
            cache: RemoteCache::default(),
            visits: Timers::default(),
            awaiting_request: Timers::default(),
            awaiting_upload: Timers::default(),
            uploading: BTreeSet::new(),
            now: Time::ZERO,
        };
        tiering.reconfigure(Time::ZERO, statics);
        tiering
    }

    pub fn reconfigure(&mut self, now: Time, config: &StaticConfig) {
        self.settings = TaskSettings::of(config);
        let recorded = StoreId::parse(config.text(STORE_ID));
        (self.identity).set_recorded(recorded.unwrap_or(StoreId::Unrecorded));
        (self.quota).configure(now, config, "remote.log.manager.copy.max.bytes.per.second");
        (self.cache.quota).configure(now, config, "remote.log.manager.fetch.max.bytes.per.second");
        self.cache.settings = CacheSettings {
            bytes: usize::try_from(config.integer("remote.log.reader.cache.bytes"))
                .unwrap_or(usize::MAX),
            downloads: config.integer("remote.log.reader.threads") as usize,
            backoff_ms: self.settings.backoff_ms,
        };
    }

    /// Adapts the rate of uploads to the total of bytes that producers have appended.
    pub fn follow_producers(&mut self, now: Time, appended: u64) {
        self.quota.default_rate = self.pace.rate(now, appended);
    }

    fn dir_of(&self, id: PartitionId) -> String {
        format!("{}/{}/{}", self.cluster_id, id.topic_id, id.index)
    }

    fn visit_now(&mut self, id: PartitionId) {
        self.visits.set(id, Some(Time::ZERO));
    }

    /// Handles a possible change of an open replica's role or topic configs.
    pub fn on_role(&mut self, partition: &Partition) {
        let id = partition.id;
        if self.purges.contains_key(&id) {
            return; // the replica is about to be removed
        }
        let Some(config) = &partition.settings.tiering else {
            return self.forget(id);
        };
        let dir = self.dir_of(id);
        let tier = self.tiers.entry(id).or_insert_with(|| Tier::new(id, dir));
        tier.on_role(partition, config);
        self.visit_now(id);
    }

    /// Stops all work for a replica that this node no longer has.
    pub fn forget(&mut self, id: PartitionId) {
        if self.tiers.remove(&id).is_some() {
            self.uploading.remove(&id);
            self.visits.set(id, None);
        }
    }

    /// Starts deleting the objects of a deleted topic's partition.
    pub fn purge(&mut self, id: PartitionId) {
        self.forget(id);
        if !self.purges.contains_key(&id) {
            self.awaiting_request.set(id, None);
            self.awaiting_upload.set(id, None);
            self.purges.insert(id, Purge::new(self.dir_of(id)));
            self.visit_now(id);
        }
    }

    /// Purges the deleted topics in the metadata that are new to this broker, if it is responsible
    /// for them. Returns their partitions.
    pub fn take_over_deletions(
        &mut self,
        image: &Image,
        is_responsible: bool,
        has_list_changed: bool,
    ) -> Vec<PartitionId> {
        let mut partitions = Vec::new();
        if !is_responsible {
            self.deletions = None;
        } else if has_list_changed || self.deletions.is_none() {
            let known = self.deletions.take().unwrap_or_default();
            let listed = self.deletions.insert(BTreeSet::new());
            for deletion in image.remote_deletions() {
                let topic_id = deletion.topic_id;
                listed.insert(topic_id);
                if !known.contains(&topic_id) && image.topic(topic_id).is_none() {
                    let indexes = 0..deletion.partitions;
                    partitions.extend(indexes.map(|index| PartitionId { topic_id, index }));
                }
            }
        }
        for id in &partitions {
            self.purge(*id);
        }
        partitions
    }

    /// Makes a replica that does not lead continue after the records in the store.
    pub fn request_restart(&mut self, id: PartitionId, restart: Restart) {
        if let Some(tier) = self.tiers.get_mut(&id) {
            tier.restart = Some(restart);
            self.visit_now(id);
        }
    }

    pub fn deadline(&self) -> Option<Time> {
        let is_unblocked = self.requests.has_capacity() && 0 < self.awaiting_request.count()
            || self.may_upload() && 0 < self.awaiting_upload.count();
        let deadlines = [
            is_unblocked.then_some(Time::ZERO),
            self.visits.next(),
            self.cache.deadline(),
            self.identity.deadline(!self.tiers.is_empty()),
        ];
        deadlines.into_iter().flatten().min()
    }

    fn may_upload(&self) -> bool {
        self.uploading.len() < self.settings.uploads
    }

    /// Advances the check of the store's id, and fails the reads that have waited for it in vain.
    pub fn check_store(
        &mut self,
        now: Time,
        image: &Image,
        dirs: &mut LogDirs,
        fx: &mut ShardEffects,
    ) {
        let failed = self.identity.advance(&mut Check {
            now,
            image,
            has_tiers: !self.tiers.is_empty(),
            settings: &self.settings,
            requests: &mut self.requests,
            rng: &mut self.rng,
            fx,
        });
        let (reads, why) = failed.unwrap_or_default();
        for number in reads {
            self.deliver(now, number, Completion::Store(Err(why.clone())), dirs, fx);
        }
    }

    /// Takes the next partition to visit. Those that have waited for a resource come first.
    pub fn next_due(&mut self, now: Time) -> Option<PartitionId> {
        self.now = now;
        let (may_call, may_upload) = (self.requests.has_capacity(), self.may_upload());
        (may_call.then(|| self.awaiting_request.due(now)).flatten())
            .or_else(|| may_upload.then(|| self.awaiting_upload.due(now)).flatten())
            .or_else(|| self.visits.due(now))
    }

    /// Advances a purge, if the partition has one. Returns whether it does.
    pub fn visit_purge(&mut self, now: Time, id: PartitionId, fx: &mut ShardEffects) -> bool {
        let Some(purge) = self.purges.get(&id) else {
            return false;
        };
        match self.requests.has_capacity() {
            true => drop(
                self.requests
                    .store(Caller::Purge(id), purge.next_operation(), fx),
            ),
            false => self.awaiting_request.set(id, Some(now)),
        }
        true
    }

    /// Advances the tier of a replica. `None` means that its log is not in service; it is visited
    /// again when it has opened.
    pub fn visit(
        &mut self,
        now: Now,
        id: PartitionId,
        partition: Option<&mut Partition>,
        image: &Image,
        fx: &mut ShardEffects,
    ) -> Vec<TierAction> {
        let may_upload = self.may_upload();
        let settings = partition.as_ref().map(|it| it.settings.clone());
        let config = settings.as_ref().and_then(|it| it.tiering.as_ref());
        let (Some(partition), Some(config), Some(tier)) =
            (partition, config, self.tiers.get_mut(&id))
        else {
            self.uploading.remove(&id);
            return Vec::new();
        };
        let mut visit = Visit {
            now,
            partition,
            config,
            image,
            settings: &self.settings,
            requests: &mut self.requests,
            quota: &mut self.quota,
            rng: &mut self.rng,
            may_upload,
            fx,
            actions: Vec::new(),
            wake_at: Time::NEVER,
            blocker: None,
        };
        tier.visit(&mut visit);
        self.visits.set(id, Some(visit.wake_at));
        let queue = visit.blocker.map(|blocker| match blocker {
            Blocker::Requests => &mut self.awaiting_request,
            Blocker::Uploads => &mut self.awaiting_upload,
        });
        if let Some(queue) = queue.filter(|it| !it.has(id)) {
            queue.set(id, Some(now.mono));
        }
        match tier.is_uploading() {
            true => self.uploading.insert(id),
            false => self.uploading.remove(&id),
        };
        visit.actions
    }

    pub fn on_stored(
        &mut self,
        now: Time,
        number: u64,
        result: StoreResult,
        dirs: &mut LogDirs,
        fx: &mut ShardEffects,
    ) {
        if self.requests.caller(number) == Caller::Identity {
            self.requests.complete(number);
            return self.identity.on_done(result);
        }
        if let Ok(output) = &result {
            let is_trusted = self.identity.trusts(output);
            plant!(fx, "tiered-missing-store-created-again" => let is_trusted = true);
            if !is_trusted && self.requests.is_repeatable(number) {
                return self.identity.hold(number);
            }
            self.requests.succeeded_at = now;
        }
        let completion = self.requests.describe(number, result);
        self.deliver(now, number, completion, dirs, fx);
    }

    fn deliver(
        &mut self,
        now: Time,
        number: u64,
        completion: Completion,
        dirs: &mut LogDirs,
        fx: &mut ShardEffects,
    ) {
        let (Caller::Purge(id), Completion::Store(result)) =
            (self.requests.caller(number), &completion)
        else {
            return self.on_done(number, completion, fx);
        };
        self.requests.complete(number);
        if let Err(why) = result {
            self.requests
                .report(now, format!("cannot purge a deleted topic yet: {why}"), fx);
        }
        let purge = self
            .purges
            .get_mut(&id)
            .expect("a purge outlives its request");
        let next = purge.on_done(now, result.clone().ok(), &self.settings);
        self.visits.set(id, next);
        if next.is_none() {
            self.purges.remove(&id);
            dirs[0].checkpoints.set_purging(id, false);
        }
    }

    /// Handles the completion of an operation of a tier or its upload.
    pub fn on_done(&mut self, number: u64, completion: Completion, fx: &mut ShardEffects) {
        let caller = self.requests.complete(number);
        let (Caller::Tier(id) | Caller::Upload(id)) = caller else {
            unreachable!("{caller:?} has only store operations");
        };
        let Some(tier) = self.tiers.get_mut(&id) else {
            return;
        };
        match (caller, completion, &mut tier.upload) {
            (Caller::Tier(_), completion, _) => tier.on_done(number, completion),
            (_, completion, Some(upload)) => {
                if upload.on_done(number, completion, &mut self.requests, fx) {
                    tier.backoff.reset();
                }
            }
            (_, _, None) => {}
        }
        self.visit_now(id);
    }

    /// Handles the log's response to a read of a tier or its upload.
    pub fn on_log_read(&mut self, number: u64, answer: Answer, fx: &mut ShardEffects) {
        let result = match answer {
            Answer::Read(read) if read.records.is_empty() => {
                Err("the records are not committed yet".to_owned())
            }
            Answer::Read(read) => Ok(read.records.leading_bytes()),
            Answer::Refused(it) => Err(it
                .message
                .unwrap_or_else(|| format!("reading the log failed with {:?}", it.error))),
            other => unreachable!("a read returns records or an error, not {other:?}"),
        };
        self.on_done(number, Completion::Read(result), fx);
    }

    /// The remote records of a tiered replica.
    pub fn remote_log<'a>(
        &'a self,
        now: Time,
        id: PartitionId,
        log: &'a Log,
    ) -> Option<RemoteLog<'a>> {
        let tier = self.tiers.get(&id)?;
        Some(RemoteLog {
            log,
            dir: &tier.dir,
            manifest: tier.manifest.as_ref(),
            failure: tier.failure.as_deref(),
            upload_lag_ms: tier.upload_lag_ms(now, log),
            cache: &self.cache,
        })
    }

    /// Starts loading what a reader lacks. An error is the reader's.
    pub fn on_miss(&mut self, now: Time, id: PartitionId, miss: Miss) -> Result<(), String> {
        if let Some(tier) = self.tiers.get_mut(&id).filter(|it| it.manifest.is_none())
            && !std::mem::replace(&mut tier.wants_manifest, true)
        {
            self.visit_now(id);
        }
        match miss {
            Miss::Manifest => Ok(()),
            Miss::Failed(why) => Err(why),
            Miss::Entry(wanted) => match self.cache.request(now, *wanted, id) {
                true => Ok(()),
                false => Err(
                    "too many remote reads are waiting; raise remote.log.reader.cache.bytes \
                              or remote.log.reader.threads"
                        .to_owned(),
                ),
            },
        }
    }

    /// Renews the leases of a remote read from `from` to `next`, and reads ahead of it.
    pub fn on_read(
        &mut self,
        now: Time,
        (id, log): (PartitionId, &Log),
        from: Offset,
        next: Offset,
        fx: &mut ShardEffects,
    ) {
        let Some(plan) = self.remote_log(now, id, log).map(|it| it.plan(from, next)) else {
            return;
        };
        if let Some(tier) = self.tiers.get_mut(&id) {
            if let Some((_, at)) = tier.last_read.take_if(|it| it.0 == from) {
                self.cache.lease.on_continued(now, at);
            }
            if from < next {
                tier.last_read = Some((next, now));
            }
        }
        for (key, is_done) in plan.used {
            self.cache.touch(now, key, is_done);
        }
        for wanted in plan.ahead {
            self.cache.read_ahead(now, wanted, plan.depth, fx);
        }
    }

    /// Logs the failure of a download, and returns the partitions whose readers must retry.
    pub fn on_finished(
        &mut self,
        now: Time,
        finished: Finished,
        fx: &mut ShardEffects,
    ) -> BTreeSet<PartitionId> {
        if let Some(why) = finished.failure {
            self.requests.report(now, why, fx);
        }
        finished.waiters
    }

    /// Reports totals by topic. Only leaders count, so a sum over nodes counts each byte once.
    pub fn inspect(&self, partitions: &Partitions, out: &mut dyn Inspect) {
        let mut topics = BTreeMap::<&str, [i64; 4]>::new();
        for (id, tier) in &self.tiers {
            let partition = partitions.slot_of(*id).map(|slot| &partitions[slot]);
            let partition = partition.filter(|it| it.is_open() && it.metadata.leader == it.node);
            if let Some((topic, replica)) =
                partition.and_then(|it| Some((&it.topic, it.replica()?)))
                && partition.is_some_and(|it| it.settings.log.tiered)
            {
                let ([remote, pending, lag, detached], log) =
                    (topics.entry(topic).or_default(), replica.log());
                *remote += tier.manifest.as_ref().map_or(0, |it| it.size()) as i64;
                *pending += (tier.manifest.as_ref())
                    .map_or_else(|| log.size(), |it| log.size_beyond(it))
                    as i64;
                *lag = tier.upload_lag_ms(self.now, log).max(*lag);
                let segments = tier.manifest.iter().flat_map(|it| &it.detached);
                *detached += segments.map(|it| it.size as i64).sum::<i64>();
            }
        }
        let lag = topics.values().map(|it| it[2]).max().unwrap_or(0);
        out.gauge("ottla_tiered_upload_lag_seconds", &[], lag / 1000);
        for (topic, [remote, pending, _, detached]) in topics.into_iter().take(limits::SHOWN_TOPICS)
        {
            out.gauge("ottla_tiered_remote_bytes", &[("topic", topic)], remote);
            out.gauge("ottla_tiered_pending_bytes", &[("topic", topic)], pending);
            out.gauge("ottla_tiered_detached_bytes", &[("topic", topic)], detached);
        }
        out.counter(
            "ottla_tiered_uploaded_bytes_total",
            &[],
            self.requests.uploaded_bytes,
        );
        out.counter(
            "ottla_tiered_downloaded_bytes_total",
            &[],
            self.cache.downloaded_bytes(),
        );
        out.counter("ottla_tiered_errors_total", &[], self.requests.errors);
        report_pool(
            "remote_cache",
            self.cache.used_bytes(),
            Some(self.cache.settings.bytes),
            out,
        );
    }

    /// Panics if tiering keeps state for a removed replica, or a purge cannot continue.
    pub fn check(&self, partitions: &Partitions) {
        self.requests.check();
        for id in self.tiers.keys() {
            assert!(
                partitions.slot_of(*id).is_some(),
                "{id:?} has a tier, but no replica"
            );
        }
        for id in &self.uploading {
            assert!(
                self.tiers.contains_key(id),
                "{id:?} counts as uploading, but has no tier"
            );
        }
        for id in self.purges.keys().copied() {
            let is_queued = self.visits.has(id) || self.awaiting_request.has(id);
            assert!(
                is_queued || self.requests.has_caller(Caller::Purge(id)),
                "nothing will continue the purge of {id:?}"
            );
        }
    }

    /// Panics if the tier of an open replica contradicts its metadata or its log.
    pub fn check_replica(&self, partition: &Partition, log: &Log) {
        let name = &partition.dir_name;
        let id = partition.id;
        let tier = self.tiers.get(&id);
        assert_eq!(
            tier.is_some(),
            partition.settings.tiering.is_some() && !self.purges.contains_key(&id),
            "{name}: exactly the replicas of tiered topics have a tier"
        );
        if let Some(tier) = tier {
            assert!(self.visits.has(id), "{name}: its tier has no next visit");
            tier.check(partition, log, &self.requests);
        }
    }
}
