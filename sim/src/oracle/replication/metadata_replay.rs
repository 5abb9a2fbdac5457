//! A node's image equals a replay of its disk: a snapshot plus the committed log
//! after it. This applies to older snapshots too, because a restart uses them if the newest is
//! corrupt. Every `.checkpoint` file is complete, and some snapshot reaches the log start offset.

use std::collections::BTreeMap;

use ottla_machine::{LeaderEpoch, Offset};
use ottla_metadata::{Image, ImageBuilder};
use ottla_record::{Batches, SNAPSHOT_FOOTER, control_kind};

use crate::oracle::{Oracle, Scene, Verdict, Violation, fired, require, security};
use crate::readers::observer;
use crate::readers::on_disk::{self, METADATA_DIR as DIR};

#[derive(Clone, Debug, Default)]
pub struct MetadataReplay;

const NAME: &str = "metadata-replay";

/// A snapshot of everything below `end`.
struct Snapshot {
    end: i64,
    epoch: LeaderEpoch,
    values: Vec<Vec<u8>>,
}

impl Oracle for MetadataReplay {
    fn sweep(&mut self, scene: &Scene<'_>) -> Verdict {
        let image = scene.broker.and_then(|it| it.committed_image());
        let (Some(view), Some(image)) = (scene.metadata_log(), image) else {
            return Ok(());
        };
        // A follower's image may still be loading, at startup or from its leader's snapshot.
        let is_loaded = scene.view(scene.node).ready
            && observer::snapshot_end(scene.media) <= image.offset.0 + 1;
        if !view.leads && !is_loaded {
            return Ok(());
        }
        // The `controller` oracle checks that a cluster's nodes apply only committed records.
        let committed = if scene.script.is_cluster() {
            image.offset.plus(1)
        } else {
            view.high_watermark
        };
        // A node need not notice the damage to a snapshot that it does not read.
        let node = scene.view(scene.node);
        let damage = scene.observer.damage_of(node);
        let names = damage.filter_map(|it| it.path.strip_prefix(DIR)?.strip_prefix('/'));
        let damaged = Vec::from_iter(names.filter(|it| it.ends_with(".checkpoint")));
        let snapshots = snapshots(scene, &damaged).map_err(|what| Violation::new(NAME, what))?;
        let segments = on_disk::segments(scene.media, DIR);
        let begins = segments.keys().next().copied().unwrap_or(0);
        let reaching = snapshots.iter().filter(|snapshot| snapshot.end >= begins);
        let mut reached = begins == 0;
        for snapshot in reaching {
            reached = true;
            match replay(scene, snapshot, &segments, committed) {
                Ok(Some(replayed)) => differs(image, &replayed)?,
                Ok(None) => {}
                Err(what) => return fired(NAME, what),
            }
        }
        require!(
            reached || !damaged.is_empty(),
            "the metadata log starts at {begins}, where no snapshot reaches"
        )
    }
}

/// Reads all finished snapshots.
fn snapshots(scene: &Scene<'_>, damaged: &[&str]) -> Result<Vec<Snapshot>, String> {
    let mut snapshots = Vec::new();
    for name in on_disk::names(scene.media, DIR) {
        let Some((end, epoch)) = name
            .strip_suffix(".checkpoint")
            .and_then(|name| name.split_once('-'))
        else {
            continue;
        };
        let bytes = on_disk::content(scene.media, DIR, &name);
        let values = match values(&bytes) {
            Err(_) if damaged.contains(&name.as_str()) => continue,
            values => values.map_err(|why| format!("{name} is incomplete: {why}"))?,
        };
        snapshots.push(Snapshot {
            end: end.parse().map_err(|_| format!("{name} has no offset"))?,
            epoch: LeaderEpoch(epoch.parse().map_err(|_| format!("{name} has no epoch"))?),
            values,
        });
    }
    Ok(snapshots)
}

/// The values of a snapshot's records. Fails if the file is corrupt or has no footer.
fn values(file: &[u8]) -> Result<Vec<Vec<u8>>, String> {
    let (mut values, mut closed) = (Vec::new(), false);
    for batch in Batches::new(file) {
        let batch = batch.map_err(|why| format!("{why:?}"))?;
        if !batch.crc_is_right() {
            return Err("a checksum is wrong".to_owned());
        }
        on_disk::each_record(&batch, |record| {
            if batch.header().is_control() {
                closed |= control_kind(record.key) == Ok(SNAPSHOT_FOOTER);
            } else {
                values.push(record.value.unwrap_or_default().to_vec());
            }
            Ok(())
        })?;
    }
    if closed {
        Ok(values)
    } else {
        Err("it has no footer".to_owned())
    }
}

/// Replays a snapshot and the log up to `to`. Returns `None` if the disk does not reach that far
/// yet.
fn replay(
    scene: &Scene<'_>,
    snapshot: &Snapshot,
    segments: &BTreeMap<i64, String>,
    to: Offset,
) -> Result<Option<Image>, String> {
    let mut next = snapshot.end;
    if next > to.0 {
        return Err(format!(
            "a snapshot ends at {next}, and the log is committed to {to}"
        ));
    }
    let mut fold = if snapshot.values.is_empty() {
        ImageBuilder::new()
    } else {
        ImageBuilder::snapshot(&snapshot.values, Offset(next - 1), snapshot.epoch)
            .map_err(|why| format!("cannot replay a snapshot: {why:?}"))?
    };
    for name in segments.values() {
        let bytes = on_disk::content(scene.media, DIR, name);
        for batch in Batches::new(&bytes).flatten() {
            let header = batch.header();
            if header.next_offset() <= snapshot.end {
                continue;
            }
            if next >= to.0 || header.base_offset != next || !batch.crc_is_right() {
                break;
            }
            observer::replay(&mut fold, &batch)?;
            next = header.next_offset();
        }
    }
    Ok((next >= to.0).then(|| fold.image().clone()))
}

/// Compares the image in a node's memory with a replay.
pub(crate) fn differs(loaded: &Image, replayed: &Image) -> Verdict {
    let topics = |image: &Image| -> Vec<String> {
        let mut all: Vec<String> = image.topics().map(|topic| format!("{topic:?}")).collect();
        all.sort();
        all
    };
    let features = |image: &Image| format!("{:?}", image.features().collect::<Vec<_>>());
    let same = |part: fn(&Image) -> String| {
        let (mine, theirs) = (part(loaded), part(replayed));
        require!(
            mine == theirs,
            "memory has {mine}, but the log has {theirs}"
        )
    };
    same(features)?;
    let brokers = |image: &Image| format!("{:?}", image.brokers().collect::<Vec<_>>());
    let configs = |image: &Image| format!("{:?}", image.configs().collect::<Vec<_>>());
    let (mine, theirs) = (topics(loaded), topics(replayed));
    if mine != theirs {
        let own = mine.iter().find(|topic| !theirs.contains(topic));
        let other = theirs.iter().find(|topic| !mine.contains(topic));
        return fired!("memory and log differ: {own:?} and {other:?}");
    }
    same(brokers)?;
    same(configs)?;
    let (mine, theirs) = (security::facts(loaded), security::facts(replayed));
    if let Some(fact) = mine.symmetric_difference(&theirs).next() {
        return fired!("memory and log differ in {fact:?}");
    }
    require!(
        loaded.next_producer_id() == replayed.next_producer_id(),
        "the next producer id is {} in memory, but the log has {}",
        loaded.next_producer_id(),
        replayed.next_producer_id()
    )
}

#[cfg(test)]
mod tests {
    use ottla_broker::Broker;

    use super::{DIR, MetadataReplay, differs};
    use crate::oracle::rig::{Rig, create, fires, node, passes, script};
    use crate::readers::on_disk::{self, made::put};
    use crate::script::{Operation, Script};

    #[test]
    fn image_equals_a_replay_of_the_log() {
        let (mut rig, broker) = Rig::<MetadataReplay>::after(script(vec![create(1)]));
        passes(rig.sweep(Some(&broker)));
        assert_eq!(
            broker.committed_image().map(|image| image.topics().count()),
            Some(1)
        );
        // The same node with another run's disk.
        (_, rig.media) = node(script(vec![create(2)]));
        fires(rig.sweep(Some(&broker)), "memory and log differ");
        let (broker, _) = node(script(vec![create(2)]));
        passes(rig.sweep(Some(&broker)));
    }

    /// Both logs have the same sequence of records, with different values.
    #[test]
    fn configs_and_producer_ids_are_compared() {
        let with = |name: &str, value: &str| Operation::CreateTopic {
            topic: 0,
            partitions: 1,
            replicas: 0,
            settings: vec![(name.to_owned(), value.to_owned())],
        };
        let (mut rig, broker) =
            Rig::<MetadataReplay>::after(script(vec![with("retention.ms", "1000")]));
        passes(rig.sweep(Some(&broker)));
        (_, rig.media) = node(script(vec![with("retention.ms", "2000")]));
        fires(rig.sweep(Some(&broker)), "\"2000\"");
        let (leased, _) = node(script(vec![create(1), Operation::InitProducerId]));
        let (bare, _) = node(script(vec![create(1)]));
        let image = |broker: &Broker| broker.committed_image().expect("an image").clone();
        passes(differs(&image(&bare), &image(&bare)));
        fires(differs(&image(&bare), &image(&leased)), "producer id");
    }

    /// Configures a snapshot for every record and a segment for every batch.
    fn often(mut script: Script) -> Script {
        for name in [
            "metadata.log.max.record.bytes.between.snapshots",
            "internal.metadata.log.segment.bytes",
        ] {
            script.settings.insert(name.to_owned(), "1".to_owned());
        }
        script
    }

    #[test]
    fn snapshots_must_be_complete_and_reach_the_log() {
        let operations = vec![create(1), Operation::InitProducerId];
        let (mut rig, broker) = Rig::<MetadataReplay>::after(often(script(operations.clone())));
        passes(rig.sweep(Some(&broker)));
        let files = on_disk::names(&rig.media, DIR);
        let of = |suffix: &str| -> Vec<String> {
            let found = files.iter().filter(|name| name.ends_with(suffix));
            found.cloned().collect()
        };
        let (snapshots, logs) = (of(".checkpoint"), of(".log"));
        assert_eq!(snapshots.len(), 2, "{files:?}");
        assert!(logs[0] > format!("{:020}.log", 0), "{files:?}");
        let path = |name: &str| format!("{DIR}/{name}");
        let newest = on_disk::file(&rig.media, &path(&snapshots[1])).expect("the snapshot exists");
        // Another run's snapshot, which has no topic.
        let (_, bare) = node(often(script(Vec::new())));
        let names = on_disk::names(&bare, DIR);
        let other = names.iter().rfind(|name| name.ends_with(".checkpoint"));
        let other =
            on_disk::file(&bare, &path(other.expect("a snapshot"))).expect("the snapshot exists");
        put(&mut rig.media, &path(&snapshots[1]), &other);
        fires(rig.sweep(Some(&broker)), "memory and log differ");
        put(
            &mut rig.media,
            &path(&snapshots[1]),
            &newest[..newest.len() - 1],
        );
        fires(rig.sweep(Some(&broker)), "is incomplete");
        for name in &snapshots {
            rig.media.unlink(&path(name)).expect("the snapshot exists");
        }
        fires(rig.sweep(Some(&broker)), "where no snapshot reaches");
    }
}
