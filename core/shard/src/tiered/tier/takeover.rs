//! A new leader's first steps: it reads the manifest, decides whether that or its log is more up to
//! date, and claims it. A leader whose log may be stale waits for this before it leads.

use ottla_log::remote::{MIN_LEADER_EPOCH, Manifest, manifest_key};
use ottla_machine::{
    Emit, LeaderEpoch, Level, Offset, Precondition, StoreOp, Time, Version, sometimes,
};

use super::{Call, Tier, TierAction, Visit};
use crate::limits;
use crate::tiered::revision;

impl Tier {
    /// Lets a leader start without the manifest if the store is slow or unavailable.
    pub(super) fn limit_wait_for_manifest(&mut self, v: &mut Visit<'_>) {
        if !v.partition.awaits_manifest() || v.partition.store.is_behind() {
            return;
        }
        let since = self.elected_at.get_or_insert(v.now.mono);
        if self.call.is_none() && self.failure.is_none() {
            // The time in the queue does not count while the store serves other partitions.
            *since = v.requests.succeeded_at.max(*since);
        }
        let deadline = since.after_ms(limits::MANIFEST_WAIT_MS);
        if v.now.mono < deadline {
            return v.wake_by(deadline);
        }
        if v.partition.may_lead_without_manifest() {
            sometimes!(v.fx, "a leader stopped waiting for the manifest");
            let end = v.log().assigned();
            v.partition.store.on_started_unchecked(end);
            start_leading(v);
        } else if !v.partition.awaits_restore() {
            let text = format!(
                "{}: after an unclean election, this replica leads only once it has read the object \
                 store, which may have records that it lacks. To give those up instead, set \
                 unclean.leader.election.enable=true on the topic",
                v.partition.dir_name
            );
            v.partition.report_once(Level::Warn, text, v.fx);
        }
    }

    /// Handles the manifest that an unclaimed leader has read, by writing its own.
    pub(super) fn claim(
        &mut self,
        epoch: LeaderEpoch,
        found: Option<(Manifest, Version)>,
        v: &mut Visit<'_>,
    ) -> Result<(), String> {
        // Epochs cannot show this contradiction, because a restored backup uses them again.
        let unchecked_from = v.partition.store.unchecked_from();
        let own_from = unchecked_from.filter(|from| *from < v.log().assigned());
        let is_adoptable =
            |it: &Manifest| own_from.is_none() && revision::is_adoptable(it, v.log());
        let is_behind = v.config.is_enabled && found.as_ref().is_some_and(|it| is_adoptable(&it.0));
        v.partition.store.on_compared(is_behind);
        let Some((mut manifest, version)) = found else {
            return self.create(epoch, v);
        };
        let owner = manifest.owner;
        if epoch < owner {
            return Err(self.on_fenced(epoch, manifest, v));
        }
        let mut expired = Vec::new();
        if !v.config.is_enabled {
            manifest.truncate(Offset(0));
            (manifest.start, manifest.detached) = (v.log().local_start(), Vec::new());
        } else if is_behind {
            self.upload = None;
        } else if revision::is_outdated(&manifest, v.log()) {
            // Claiming it would detach its segments, and the sweep would delete the later ones.
            self.upload = None;
            stop_waiting(v);
            return Err(format!(
                "{} in the object store ends at offset {}, but the records below {} were deleted \
                 from the disk. Restore its latest version, or give up the remote records (ottla \
                 topic trim)",
                manifest_key(&self.dir),
                manifest.end(),
                v.log().local_start()
            ));
        } else {
            if let Some(why) = revision::reconcile(&mut manifest, v.log(), own_from) {
                v.fx.note(Level::Warn, format!("{}: {why}", v.partition.dir_name));
            }
            // Readers need not wait for the write, which may keep failing.
            self.show(manifest.clone(), v);
            // A store may accept one write of a key per second, so this one has to make progress.
            expired = self.revise(&mut manifest, v);
        }
        self.sweep.restart(v.now.mono, v.settings.interval_ms);
        self.commit(epoch, (manifest, expired), Precondition::Is(version), v);
        Ok(())
    }

    /// Handles a manifest of a later epoch: this leader is deposed, or its cluster was restored
    /// from a backup. It can still serve the records that both have. Returns the error.
    fn on_fenced(&mut self, epoch: LeaderEpoch, manifest: Manifest, v: &mut Visit<'_>) -> String {
        sometimes!(v.fx, "a leader found the manifest of its successor");
        let key = manifest_key(&self.dir);
        stop_waiting(v);
        if manifest.is_tombstone() {
            return format!(
                "{key} in the object store shows that the topic was deleted. If this cluster was \
                 restored from a backup, copy the local records to a new topic"
            );
        }
        let owner = manifest.owner;
        let start = manifest.start.min(v.log().local_start());
        advance_start(start, v);
        self.show(manifest, v);
        let effect = match v.partition.store.is_behind() {
            true => "It has later records, so the partition accepts no writes",
            false => "Nothing is uploaded",
        };
        format!(
            "{key} in the object store belongs to leader epoch {owner}, which is later than this \
             leader's ({epoch}). {effect}. If this persists, make sure that no other cluster has \
             the same cluster id and remote.log.storage.url, and run: ottla topic alter {} -c \
             {MIN_LEADER_EPOCH}={}",
            v.partition.topic,
            owner.0.saturating_add(1)
        )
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
            stop_waiting(v);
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
}

/// Ends the wait for a manifest that cannot be claimed. An empty log has nothing to serve.
fn stop_waiting(v: &mut Visit<'_>) {
    if !v.partition.awaits_restore() {
        start_leading(v);
    }
}

/// Ends the wait for the manifest, if there is one.
pub(super) fn start_leading(v: &mut Visit<'_>) {
    if v.partition.awaits_manifest() {
        let epoch = v.partition.metadata.leader_epoch;
        v.partition.store.on_current(epoch);
        v.actions.push(TierAction::Lead);
    }
}

/// Raises the log start offset. Returns whether it has changed.
pub(super) fn advance_start(start: Offset, v: &mut Visit<'_>) -> bool {
    let before = v.log().start_offset();
    v.log_mut().advance_start(start);
    let has_advanced = before < v.log().start_offset();
    if has_advanced {
        v.actions.push(TierAction::StartAdvanced);
    }
    has_advanced
}
