//! A leader's decisions about the content of its manifest: at a takeover, at a restore, and for
//! retention. They do no I/O.

use ottla_log::Log;
use ottla_log::remote::{Manifest, TopicDescription};
use ottla_machine::{LeaderEpoch, Now, Offset, plant};
use ottla_metadata::config::TieringConfig;
use ottla_metadata::{Image, Resource, Topic, resource_type};

/// Whether a log has no records and ends before the manifest does. It then continues after the
/// manifest's records: the topic is being restored, or all replicas have lost their disks.
pub(super) fn is_adoptable(manifest: &Manifest, log: &Log) -> bool {
    log.assigned() == log.start_offset() && log.assigned() < manifest.end()
}

/// Whether a manifest is an old version of itself: it lacks records that have left the disk. After
/// an unclean election it may lack them too, but its owner is then later than their epoch.
pub(super) fn is_outdated(manifest: &Manifest, log: &Log) -> bool {
    let next = manifest.end().max(log.start_offset());
    log.is_remote(next) && manifest.owner <= log.epoch_at(next)
}

/// Makes a predecessor's manifest describe this log. Returns a warning if records are lost, which
/// takes an unclean election. Their segments are detached, and not deleted.
pub(super) fn reconcile(manifest: &mut Manifest, log: &Log) -> Option<String> {
    let (start, end) = (manifest.start.max(log.start_offset()), manifest.end());
    let shared = log.shared_end(manifest, true);
    plant!(log.switch(), "tiered-diverged-segments-retained" => let shared = end.max(shared));
    manifest.advance_start(start);
    let is_usable = start < shared && log.local_start() <= shared;
    let detached = manifest.truncate(if is_usable { shared } else { Offset(0) });
    manifest.detached.extend(detached);
    let lost = match is_usable {
        true => shared..end,
        false => {
            manifest.start = log.local_start();
            start..end.max(log.local_start())
        }
    };
    (!lost.is_empty()).then(|| {
        format!(
            "the remote records at offsets {}..{} do not continue into this leader's log, so they \
             are no longer served. Their objects stay in the store until retention.ms has passed",
            lost.start, lost.end
        )
    })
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
    let mut start = manifest.start.max(log.start_offset());
    let segments = manifest.segments_from(start);
    let mut surplus = u64::try_from(config.retention_bytes).map_or(0, |limit| {
        let local = log.size_beyond(manifest);
        plant!(log.switch(), "tiered-bytes-counted-twice" => let local = log.size());
        (segments.iter().map(|it| it.size).sum::<u64>() + local).saturating_sub(limit)
    });
    for segment in segments {
        if surplus < segment.size && !segment.is_expired(now, config.retention_ms) {
            break;
        }
        surplus = surplus.saturating_sub(segment.size);
        start = segment.end;
    }
    start
}

/// The properties of a topic that its manifests record.
pub(super) fn describe(image: &Image, topic: &Topic) -> TopicDescription {
    let name = topic.name.to_string();
    let resource = Resource {
        kind: resource_type::TOPIC,
        name: name.clone(),
    };
    let configs = image.config(&resource).into_iter().flatten();
    TopicDescription {
        name,
        partitions: topic.partitions.len() as i32,
        configs: configs
            .map(|(name, value)| (name.clone(), value.clone()))
            .collect(),
    }
}
