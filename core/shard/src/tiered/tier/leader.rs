//! The leader's half of a tier: it writes the manifest, uploads, applies retention and deletes
//! objects. The parent module has the states and the invariants.

use bytes::Bytes;
use ottla_log::remote::{Manifest, RemoteSegment, Scanner, manifest_key};
use ottla_machine::{
    Emit, LeaderEpoch, Offset, Precondition, StoreOp, StoreOutput, plant, sometimes,
};

use super::takeover::{advance_start, start_leading};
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
            if !self.is_manifest_current(v) {
                if Tier::may_call(v) {
                    let mut manifest = self.manifest.clone().expect("the manifest is claimed");
                    let expired = self.revise(&mut manifest, v);
                    let version = self.version.take().expect("the manifest is claimed");
                    self.commit(epoch, (manifest, expired), Precondition::Is(version), v);
                }
                return;
            }
            self.plan_upload(epoch, v);
            self.continue_upload(v);
        }
        if self.call.is_none() {
            self.sweep(v);
        }
        if self.call.is_none() && v.config.is_enabled {
            self.continue_copy(epoch, v);
        }
    }

    pub(super) fn commit(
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
        manifest.topic = revision::describe(v.image, topic, v.config);
        manifest.generation = manifest.generation.wrapping_add(1);
        (manifest.owner, manifest.written_ms) = (epoch, v.now.wall.0);
        plant!(v.fx, "tiered-manifest-written-unconditionally" => let only_if = Precondition::None);
        sometimes!(v.fx, "a manifest was about to be written");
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
        if v.partition.store.is_behind() {
            // The claim has left the manifest as it was, in order to adopt it.
            let end = manifest.end();
            self.show(manifest, v);
            match is_from_backup(v) {
                // The coordinators went back too, so later epochs would fence their producers.
                true => self.on_producers(Bytes::new(), Purpose::Restart(end), v),
                false => self.read_producers(Purpose::Restart(end), v),
            }
            return Ok(());
        }
        if !is_shared {
            return Ok(()); // the next claim adopts or reconciles it
        }
        self.version = Some(version);
        v.partition.store.on_claimed();
        let has_detached = (self.manifest.as_ref()).is_some_and(|it| !it.detached.is_empty());
        // A shortened segment is both in the log and detached.
        let is_garbage = |it: &&RemoteSegment| {
            manifest.origin_of(it).is_none() && !(has_detached && manifest.lists(it.id))
        };
        let garbage = expired.iter().filter(is_garbage);
        self.sweep.garbage.extend(garbage.map(RemoteSegment::name));
        self.copying.on_committed(&manifest);
        let last = manifest.segments.last().map(|it| it.id);
        if self
            .upload
            .take_if(|it| Some(it.segment.id) == last)
            .is_some()
        {
            sometimes!(v.fx, "a segment was uploaded");
            self.due_since = None;
        }
        self.publish(manifest, None, v);
        start_leading(v);
        Ok(())
    }

    /// Raises the log start offset past the remote records that retention deletes. While the store
    /// is unavailable, the last known manifest serves if it describes this log.
    pub(super) fn expire(&mut self, v: &mut Visit<'_>) {
        let (Some(manifest), true) = (&self.manifest, v.config.is_enabled) else {
            return;
        };
        let is_leading = v
            .partition
            .replica()
            .is_some_and(|it| it.leader().is_some());
        let shared = v.log().shared_end(manifest, false);
        let shared = shared.min(v.partition.store.unchecked_from().unwrap_or(shared));
        let is_own = manifest.end() <= shared.max(v.log().start_offset());
        if self.version.is_none() && !(is_leading && is_own) {
            return;
        }
        let start = revision::retained_from(manifest, v.log(), v.config, v.now);
        plant!(v.fx, "tiered-objects-deleted-before-start-advances" => {
            let expired = manifest.segments.iter().take_while(|it| it.end <= start);
            self.sweep.garbage.extend(expired.map(RemoteSegment::name));
            return
        });
        if advance_start(start, v) {
            sometimes!(v.fx, "retention deleted remote records");
        }
        let base = manifest.end().max(v.log().start_offset());
        let is_obsolete = |it: &mut Upload| it.segment.base != base || !v.config.uploads;
        if self.upload.take_if(is_obsolete).is_some() {
            self.sweep.restart(v.now.mono, v.settings.interval_ms);
        }
    }

    /// Whether [`Tier::revise`] would leave the claimed manifest as it is.
    fn is_manifest_current(&self, v: &Visit<'_>) -> bool {
        let (Some(current), Some(topic)) = (&self.manifest, v.image.topic(self.id.topic_id)) else {
            return true;
        };
        let is_expired = |it: &RemoteSegment| it.is_expired(v.now, v.config.retention_ms);
        v.log().start_offset() <= current.start
            && self.upload.as_ref().and_then(Upload::finished).is_none()
            && !self.copying.has_finished(current)
            && !current.detached.iter().any(is_expired)
            && current.topic == revision::describe(v.image, topic, v.config)
    }

    /// Adds the finished segments to a manifest, and returns those that retention drops from it.
    pub(super) fn revise(&self, manifest: &mut Manifest, v: &Visit<'_>) -> Vec<RemoteSegment> {
        let is_expired = |it: &mut RemoteSegment| it.is_expired(v.now, v.config.retention_ms);
        let mut expired = manifest.advance_start(v.log().start_offset());
        expired.extend(manifest.detached.extract_if(.., is_expired));
        self.copying.revise(manifest);
        let uploaded = self.upload.as_ref().and_then(Upload::finished);
        // A write whose response was lost may have added it already.
        if let Some((segment, epochs)) = uploaded.filter(|it| it.0.base == manifest.end()) {
            manifest.push(segment, epochs);
        }
        expired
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
            arrival_ms: v.log().arrival_ms(base..target, v.now),
        };
        let aborted = v.log().aborted_ranges(base..stable);
        let expiration_ms = v.partition.settings.log.producer_id_expiration_ms;
        let scanner = Scanner::new(
            v.now,
            segment,
            (stable, aborted),
            producers,
            expiration_ms,
            v.fx.switch(),
        );
        sometimes!(v.fx, "an upload started");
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
            sometimes!(v.fx, "a remote object was about to be deleted", if matches!(call, Call::Delete));
            self.call(call, what, v);
        }
    }

    pub(super) fn on_swept(&mut self, output: StoreOutput, v: &mut Visit<'_>) {
        match (output, &self.manifest) {
            (StoreOutput::Listed(names), Some(manifest)) => {
                let uploading = self.upload.iter().map(|it| it.segment.id);
                let uploading = uploading.chain(self.copying.id());
                (self.sweep).on_listed(v.now.mono, names, manifest, uploading);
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
    replica.last_stable_offset()
}

/// Whether a log that is behind its manifest comes from a backup, because nothing else explains it.
fn is_from_backup(v: &Visit<'_>) -> bool {
    let log = v.log();
    let has_records = log.start_offset() < log.assigned();
    let last_epoch = log.epoch_at(log.assigned().plus(-1));
    let is_clean = v.partition.metadata.unclean_epoch <= last_epoch;
    has_records && is_clean || v.config.min_leader_epoch.is_some()
}
