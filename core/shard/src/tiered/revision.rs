//! A leader's decisions about the content of its manifest: at a takeover, at a restore, and for
//! retention. They do no I/O.

use ottla_log::Log;
use ottla_log::remote::{Manifest, RemoteSegment, TopicDescription};
use ottla_machine::{LeaderEpoch, Now, Offset};
use ottla_metadata::config::TieringConfig;
use ottla_metadata::{Image, Resource, Topic};

/// Whether a manifest is more up to date than a log, which then continues after its records. That
/// takes a restore, an unclean election, a backup, or the loss of all disks.
///
/// As in an election, the later epoch of the last record wins, and then the higher offset.
pub(super) fn is_adoptable(manifest: &Manifest, log: &Log) -> bool {
    let end = manifest.end();
    if log.assigned() == log.start_offset() {
        return log.assigned() < end;
    }
    if manifest.segments_from(log.start_offset()).is_empty() {
        return false;
    }
    match log.epoch_at(log.assigned().plus(-1)) {
        LeaderEpoch::NONE => log.assigned() < end,
        epoch => (epoch, log.assigned()) < (manifest.epoch_at(end.plus(-1)), end),
    }
}

/// The offset at which a follower that ends at `end` restarts, if its leader's files start at
/// `local_start`. Only the end of a segment has the producers' state. The leader serves the segment
/// that contains its local start, unless it runs an earlier release.
pub(super) fn restart_offset(manifest: &Manifest, end: Offset, local_start: Offset) -> Offset {
    let Some(joint) = manifest.segments_from(local_start).first() else {
        return manifest.end();
    };
    let base = joint.base.max(manifest.start);
    if end < base { base } else { joint.end }
}

/// Whether a manifest is an old version of itself: it lacks records that have left the disk. After
/// an unclean election it may lack them too, but its owner is then later than their epoch.
pub(super) fn is_outdated(manifest: &Manifest, log: &Log) -> bool {
    let next = manifest.end().max(log.start_offset());
    log.is_remote(next) && manifest.owner <= log.epoch_at(next)
}

/// Makes a predecessor's manifest describe this log. Returns a warning if records are lost, which
/// takes an unclean election or a backup. Their segments are detached, and not deleted. No
/// predecessor has had the log's records from `own_from` on.
pub(super) fn reconcile(
    manifest: &mut Manifest,
    log: &Log,
    own_from: Option<Offset>,
) -> Option<String> {
    let (start, end) = (manifest.start.max(log.start_offset()), manifest.end());
    let shared = log.shared_end(manifest, true).min(own_from.unwrap_or(end));
    let mut lost = shared.max(start)..end;
    if let Some(own_from) = own_from {
        // The log start offset has passed this log's records there, and not the store's.
        lost.start = lost.start.min(own_from.max(manifest.start));
        detach(manifest, own_from);
    }
    manifest.advance_start(start);
    detach(manifest, shared);
    reattach(manifest, log);
    if manifest.segments.is_empty() || manifest.end() < log.local_start() {
        detach(manifest, Offset(0));
        manifest.start = log.local_start();
        lost = lost.start.min(start)..end.max(log.local_start());
    }
    (!lost.is_empty()).then(|| {
        format!(
            "the remote records at offsets {}..{} do not continue into this leader's log, so they \
             are no longer served. Their objects stay in the store until retention.ms has passed. \
             To get them back, see \"Detached records\" in docs/tiered-storage.md",
            lost.start, lost.end
        )
    })
}

/// Removes the records from `end` on, and keeps their segments.
fn detach(manifest: &mut Manifest, end: Offset) {
    for segment in manifest.truncate(end) {
        // An earlier entry of the same segment ends no earlier.
        if manifest.detached.iter().all(|it| it.id != segment.id) {
            manifest.detached.push(segment);
        }
    }
}

/// Appends the detached segments that have records which have left this log's disk. A log with a record of some
/// epoch equals the log of that epoch's leader up to there, and so has what that leader uploaded.
fn reattach(manifest: &mut Manifest, log: &Log) {
    let is_in_log = |it: &RemoteSegment| {
        let (_, end) = log.epoch_end(it.epoch);
        it.end <= end && log.epoch_at(end.plus(-1)) == it.epoch
    };
    while manifest.end() < log.local_start() {
        let end = manifest.end();
        let continues = |it: &RemoteSegment| (it.base..it.end).contains(&end) && is_in_log(it);
        let Some(position) = manifest.detached.iter().position(continues) else {
            return;
        };
        let segment = manifest.detached.remove(position);
        manifest.segments.retain(|it| it.id != segment.id);
        detach(manifest, segment.base);
        manifest.segments.push(segment);
        manifest.epochs = log.epochs_in(manifest.start..segment.end);
    }
}

/// The manifest of a topic that continues `source`, whose directory is `dir`, from `epoch` on.
pub(super) fn restored(mut source: Manifest, dir: String, epoch: LeaderEpoch) -> Manifest {
    // The source may have elected another leader since the restore was requested.
    let later = source.segments.iter().find(|it| epoch <= it.epoch);
    source.truncate(later.map_or(source.end(), |it| it.base));
    source.origins.push((epoch, dir));
    Manifest {
        generation: 0,
        detached: Vec::new(),
        ..source
    }
}

/// The log start offset after retention has deleted the oldest remote segments.
pub(super) fn retained_from(
    manifest: &Manifest,
    log: &Log,
    config: &TieringConfig,
    now: Now,
) -> Offset {
    let local = log.size_beyond(manifest);
    let limits = (config.retention_ms, config.retention_bytes);
    manifest.retained_from(log.start_offset(), local, limits, now)
}

/// The properties of a topic that its manifests record.
pub(super) fn describe(image: &Image, topic: &Topic, config: &TieringConfig) -> TopicDescription {
    let own = image.config(&Resource::topic(&topic.name));
    let mut configs = own.cloned().unwrap_or_default();
    for (name, value) in &config.retention_configs {
        configs.entry(name.clone()).or_insert_with(|| value.clone());
    }
    TopicDescription {
        name: topic.name.to_string(),
        partitions: topic.partitions.len() as i32,
        configs: configs.into_iter().collect(),
    }
}
