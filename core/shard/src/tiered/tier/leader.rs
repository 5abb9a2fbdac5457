//! The leader's half of a tier: it claims the manifest, uploads, applies retention and deletes
//! objects. The parent module has the states and the invariants.

use bytes::Bytes;
use ottla_log::remote::{Manifest, RemoteSegment, Scanner, manifest_key};
use ottla_machine::{
    Emit, LeaderEpoch, Level, Offset, Precondition, StoreOp, StoreOutput, Time, Version, plant,
    sometimes,
};

use super::{Blocker, Call, Purpose, Tier, TierAction, Visit};
use crate::limits;
use crate::tiered::revision;
use crate::tiered::upload::{Upload, UploadFailure};

impl Tier {
    /// Starts the most urgent call. None is in flight.
    pub(super) fn lead(&mut self, epoch: LeaderEpoch, v: &mut Visit<'_>) {
        if self.version.is_none() {
            if v.config.uploads {
                self.due_since.get_or_insert(v.now.mono);
            }
            return self.read_manifest(v);
        }
        if v.config.is_enabled {
            self.expire(v);
            if let Some(revised) = self.revised(v) {
                if Tier::may_call(v) {
                    let version = self.version.take().expect("the manifest is claimed");
                    self.commit(epoch, revised, Precondition::Is(version), v);
                }
                return;
            }
            self.plan_upload(epoch, v);
            self.continue_upload(v);
        }
        if self.call.is_none() {
            self.sweep(v);
        }
    }

    /// Handles the manifest that an unclaimed leader has read, by writing its own.
    pub(super) fn claim(
        &mut self,
        epoch: LeaderEpoch,
        found: Option<(Manifest, Version)>,
        v: &mut Visit<'_>,
    ) -> Result<(), String> {
        let Some((mut manifest, version)) = found else {
            return self.create(epoch, v);
        };
        let owner = manifest.owner;
        plant!(v.fx, "tiered-deposed-leader-claims-manifest" => let owner = epoch.min(owner));
        if epoch < owner {
            sometimes!(v.fx, "a leader found the manifest of its successor");
            return Err(format!(
                "{} in the object store belongs to leader epoch {owner}, which is later than \
                 this leader's ({epoch}). If this persists, check whether another cluster has the \
                 same cluster id and remote.log.storage.url",
                manifest_key(&self.dir)
            ));
        }
        if !v.config.is_enabled {
            manifest.truncate(Offset(0));
            (manifest.start, manifest.detached) = (v.log().local_start(), Vec::new());
        } else if revision::is_outdated(&manifest, v.log()) {
            // Claiming it would detach its segments, and the sweep would delete the later ones.
            self.upload = None;
            return Err(format!(
                "{} in the object store ends at offset {}, but the records below {} were deleted \
                 from the disk. Restore its latest version, or give up the remote records (ottla \
                 topic trim)",
                manifest_key(&self.dir),
                manifest.end(),
                v.log().local_start()
            ));
        } else if !revision::is_adoptable(&manifest, v.log()) {
            if let Some(why) = revision::reconcile(&mut manifest, v.log()) {
                v.fx.note(Level::Warn, format!("{}: {why}", v.partition.dir_name));
            }
            // Readers need not wait for the write, which may keep failing.
            self.show(manifest.clone(), v);
        }
        self.sweep.restart(v.now.mono, v.settings.interval_ms);
        plant!(v.fx, "tiered-lost-write-not-fenced" => if manifest.owner == epoch { self.version = Some(version); return Ok(()) });
        self.commit(epoch, (manifest, Vec::new()), Precondition::Is(version), v);
        Ok(())
    }

    /// Creates the first manifest of a partition.
    fn create(&mut self, epoch: LeaderEpoch, v: &mut Visit<'_>) -> Result<(), String> {
        // The objects of an upload may have disappeared with the manifest.
        self.upload = None;
        let log = v.log();
        if !v.config.is_enabled {
            // The topic was never tiered. Enabling it resets the tier.
            self.backoff.until = Time::NEVER;
        } else if log.has_remote() {
            self.manifest = None;
            return Err(self.missing_manifest());
        } else if let Some(source) = v
            .config
            .source
            .as_ref()
            // A partition that was added after the restore has earlier epochs, and no source.
            .filter(|it| it.epoch <= epoch && log.assigned() == Offset(0))
        {
            let dir = format!("{}/{}/{}", source.cluster, source.topic, self.id.index);
            let get = StoreOp::Get(manifest_key(&dir));
            self.call(Call::Source(dir, source.epoch), get, v);
        } else {
            let manifest = Manifest {
                start: log.start_offset(),
                ..Manifest::default()
            };
            self.commit(epoch, (manifest, Vec::new()), Precondition::Absent, v);
        }
        Ok(())
    }

    /// Creates the first manifest of a restored partition. The source has none if the partition
    /// has never had a leader, or was added later.
    pub(super) fn on_source(
        &mut self,
        source: Option<Manifest>,
        dir: String,
        from: LeaderEpoch,
        v: &mut Visit<'_>,
    ) {
        let source = source.filter(|it| !it.is_tombstone());
        if source.is_none() {
            let (name, key) = (&v.partition.dir_name, manifest_key(&dir));
            let text = format!("{name}: starting empty, because the object store has no {key}");
            v.fx.note(Level::Warn, text);
        }
        let manifest =
            source.map_or_else(Manifest::default, |it| revision::restored(it, dir, from));
        let epoch = self.term.0.expect("only a leader reads the source");
        self.commit(epoch, (manifest, Vec::new()), Precondition::Absent, v);
    }

    fn commit(
        &mut self,
        epoch: LeaderEpoch,
        (mut manifest, expired): (Manifest, Vec<RemoteSegment>),
        only_if: Precondition,
        v: &mut Visit<'_>,
    ) {
        // The deletion of the topic ends this tier soon.
        let Some(topic) = v.image.topic(self.id.topic_id) else {
            return;
        };
        manifest.topic = revision::describe(v.image, topic);
        manifest.generation = manifest.generation.wrapping_add(1);
        (manifest.owner, manifest.written_ms) = (epoch, v.now.wall.0);
        plant!(v.fx, "tiered-manifest-written-unconditionally" => let only_if = Precondition::None);
        let put = StoreOp::Put(manifest_key(&self.dir), manifest.to_bytes(), only_if);
        self.call(Call::Commit(Box::new(manifest), expired), put, v);
    }

    pub(super) fn on_committed(
        &mut self,
        manifest: Manifest,
        expired: &[RemoteSegment],
        result: Result<StoreOutput, String>,
        v: &mut Visit<'_>,
    ) -> Result<(), String> {
        let StoreOutput::Written(version) = result? else {
            unreachable!("a write returns a version");
        };
        self.on_progress();
        let log = v.log();
        let is_shared = match manifest.segments.is_empty() {
            true => manifest.end() <= log.assigned(),
            false => manifest.end() <= log.shared_end(&manifest, true).max(log.start_offset()),
        };
        plant!(v.fx, "tiered-diverged-segments-retained" => let is_shared = manifest.end() <= log.assigned());
        if !is_shared {
            // The claim has left the manifest as it was, in order to adopt it.
            if revision::is_adoptable(&manifest, log) {
                self.show(manifest, v);
                self.read_producers(Purpose::Restart, v);
            }
            return Ok(());
        }
        self.version = Some(version);
        let own = expired.iter().filter(|it| manifest.origin_of(it).is_none());
        self.sweep.garbage.extend(own.map(RemoteSegment::name));
        let last = manifest.segments.last().map(|it| it.id);
        if self
            .upload
            .take_if(|it| Some(it.segment.id) == last)
            .is_some()
        {
            sometimes!(v.fx, "a segment was uploaded");
            self.due_since = None;
        }
        self.publish(manifest, v);
        if v.partition.awaits_restore() {
            v.partition.restored_in = v.partition.metadata.leader_epoch;
            v.actions.push(TierAction::Lead);
        }
        Ok(())
    }

    /// Raises the log start offset past the remote records that retention deletes.
    fn expire(&mut self, v: &mut Visit<'_>) {
        let manifest = self.manifest.as_ref().expect("the manifest is claimed");
        let before = v.log().start_offset();
        let start = revision::retained_from(manifest, v.log(), v.config, v.now);
        plant!(v.fx, "tiered-objects-deleted-before-start-advances" => {
            let expired = manifest.segments.iter().take_while(|it| it.end <= start);
            self.sweep.garbage.extend(expired.map(RemoteSegment::name));
            return
        });
        v.log_mut().advance_start(start);
        if before < v.log().start_offset() {
            sometimes!(v.fx, "retention deleted remote records");
            v.actions.push(TierAction::StartAdvanced);
        }
        let base = manifest.end().max(v.log().start_offset());
        let is_obsolete = |it: &mut Upload| it.segment.base != base || !v.config.uploads;
        if self.upload.take_if(is_obsolete).is_some() {
            self.sweep.restart(v.now.mono, v.settings.interval_ms);
        }
    }

    /// The next manifest and the segments that it drops, if it differs from the current one.
    fn revised(&self, v: &Visit<'_>) -> Option<(Manifest, Vec<RemoteSegment>)> {
        let current = self.manifest.as_ref()?;
        let (start, topic) = (v.log().start_offset(), v.image.topic(self.id.topic_id)?);
        let uploaded = self.upload.as_ref().and_then(Upload::finished);
        let is_expired = |it: &RemoteSegment| it.is_expired(v.now, v.config.retention_ms);
        let is_current = start <= current.start
            && uploaded.is_none()
            && !current.detached.iter().any(is_expired)
            && current.topic == revision::describe(v.image, topic);
        if is_current {
            return None;
        }
        let mut manifest = current.clone();
        let mut expired = manifest.advance_start(start);
        expired.extend(manifest.detached.extract_if(.., |it| is_expired(it)));
        if let Some((segment, epochs)) = uploaded {
            manifest.push(segment, epochs);
        }
        Some((manifest, expired))
    }

    /// Starts an upload if a local segment is sealed and stable, or if records have waited long.
    fn plan_upload(&mut self, epoch: LeaderEpoch, v: &mut Visit<'_>) {
        let (Some(manifest), None) = (&self.manifest, &self.upload) else {
            return;
        };
        let (now, from, log) = (v.now.mono, manifest.end(), v.log());
        let stable = stable_end(v);
        if stable <= from || !v.config.uploads {
            (self.pending_since, self.due_since) = (None, None);
            return;
        }
        // A record is noticed within one interval, and so is the end of its wait.
        let wait_ms = v.config.max_wait_ms.saturating_sub(2 * v.interval_ms());
        let is_overdue = self.pending_since.get_or_insert(now).after_ms(wait_ms) <= now;
        let target = match log.next_segment_base(from) {
            Some(sealed) if sealed <= stable => sealed,
            // It is unknown how long the records of earlier leaders have waited.
            _ if is_overdue || log.epoch_at(from) < epoch => stable,
            _ => {
                self.due_since = None;
                return;
            }
        };
        self.due_since.get_or_insert(now);
        if log.flushed() < target {
            // Otherwise a power loss could leave the store ahead of the log.
            v.partition.unflushed.want(target);
            v.wake_by(now.after_ms(limits::REPLICATION_BACKOFF_MS));
        } else if !v.may_upload {
            v.blocker = Some(Blocker::Uploads);
        } else if Tier::may_call(v) {
            self.read_producers(Purpose::Upload(target), v);
        }
    }

    pub(super) fn start_upload(&mut self, target: Offset, producers: Bytes, v: &mut Visit<'_>) {
        let (Some(manifest), Some(epoch)) = (&self.manifest, self.term.0) else {
            return;
        };
        let (base, stable) = (manifest.end(), stable_end(v));
        if stable < target {
            return; // the log was reopened
        }
        let segment = RemoteSegment {
            base,
            end: target,
            epoch,
            id: v.rng.next_u64(),
            size: 0,
            index_size: 0,
            max_timestamp: -1,
            uploaded_ms: v.now.timestamp(),
        };
        let aborted = v.log().aborted_ranges(base..stable);
        plant!(v.fx, "tiered-index-lacks-later-aborts" => let aborted = aborted.into_iter().filter(|it| it.2 < target).collect());
        let expiration_ms = v.partition.settings.log.producer_id_expiration_ms;
        let scanner = Scanner::new(
            v.now,
            segment,
            (stable, aborted),
            producers,
            expiration_ms,
            v.fx.switch(),
        );
        self.upload = Some(Upload::new(self.id, &self.dir, scanner));
        if stable == target {
            self.pending_since = Some(v.now.mono);
        }
    }

    /// Handles the upload's failure, or issues its next operations.
    pub(super) fn continue_upload(&mut self, v: &mut Visit<'_>) {
        let now = v.now.mono;
        match self.upload.as_mut().and_then(|it| it.failure.take()) {
            None => {}
            Some(UploadFailure::Store(why)) => self.fail(why, v),
            Some(UploadFailure::Read(why)) => self.abandon_upload(&why, v),
            Some(UploadFailure::Corrupt(why)) => {
                let remedy =
                    "Make another replica the leader, or delete the records (ottla topic trim)";
                self.abandon_upload(&format!("{why}. {remedy}"), v);
                self.backoff.until = now.after_ms(v.settings.max_backoff_ms);
            }
        }
        let Some(upload) = self.upload.as_mut().filter(|_| self.backoff.until <= now) else {
            return;
        };
        loop {
            if let Some(until) = v.quota.exceeded_until(now) {
                return v.wake_by(until);
            }
            match upload.send(v.requests, v.fx) {
                Some(size) => v.quota.record(now, size),
                None => break,
            }
        }
        v.actions
            .extend(upload.read(v.requests).map(TierAction::Read));
    }

    fn abandon_upload(&mut self, why: &str, v: &mut Visit<'_>) {
        self.upload = None;
        self.sweep.restart(v.now.mono, v.settings.interval_ms);
        self.fail(format!("cannot upload: {why}"), v);
    }

    fn sweep(&mut self, v: &mut Visit<'_>) {
        let (call, what) = match self.sweep.garbage.last() {
            Some(name) => (
                Call::Delete,
                StoreOp::Delete(format!("{}/{name}", self.dir)),
            ),
            None if self.sweep.list_at.is_some_and(|at| at <= v.now.mono) => {
                (Call::List, StoreOp::List(self.dir.clone()))
            }
            None => return,
        };
        if Tier::may_call(v) {
            self.call(call, what, v);
        }
    }

    pub(super) fn on_swept(&mut self, output: StoreOutput, v: &mut Visit<'_>) {
        match (output, &self.manifest) {
            (StoreOutput::Listed(names), Some(manifest)) => {
                let uploading = self.upload.as_ref().map(|it| it.segment.id);
                (self.sweep).on_listed(v.now.mono, names, manifest, uploading, v.fx.switch());
            }
            _ => drop(self.sweep.garbage.pop()),
        }
    }
}

/// The offset below which all records are committed and all transactions are decided.
fn stable_end(v: &Visit<'_>) -> Offset {
    let replica = v
        .partition
        .replica()
        .expect("a visited partition has a log");
    plant!(v.log().switch(), "tiered-open-transaction-uploaded" => return replica.high_watermark());
    replica.last_stable_offset()
}
