//! Work that nobody asks for and that comes from time to time does come. When faults have stopped and everybody has gone, the node is left
//! alone for several of the script's intervals; what should have happened in the first half of that time must have happened at its end.
//!
//! W1: no sealed segment is left that is too old, too much, or wholly deleted.
//! W2: what the metadata log holds behind its newest snapshot is less than what is worth another one.
//! W3: what was written `flush.ms` ago is durable, whoever waits for it.
//! W4: the offset checkpoints say where the logs stand.
//! W5: groups in which nobody is any more have no members; their commits go when they are as old as that takes.
//!
//! Nothing is said of a partition of which a segment was damaged, nor of what comes so seldom that it need not have come.

use std::collections::BTreeMap;

use ottla_broker::{Broker, ReplicaView};
use ottla_metadata::config::{Layers, StaticConfig};
use ottla_record::Batch;

use super::{Oracle, Scene, Verdict, excuses, fired};
use crate::atlas::Entry;
use crate::group_log;
use crate::history::Partition;
use crate::on_disk;
use crate::script::{MS, Nanos};
use crate::{node_config, observer};

/// See above.
#[derive(Clone, Debug, Default)]
pub struct PeriodicWork;

const NAME: &str = "periodic-work";
/// What comes from time to time must have come when it could have come so often.
const TIMES: u64 = 6;

/// How long the node was left alone.
#[derive(Clone, Copy, Debug)]
pub struct Rest {
    /// For so long.
    pub lasted: Nanos,
    /// What the wall clock says now, milliseconds.
    pub wall: i64,
}

impl Rest {
    /// Whether what comes after so many milliseconds, again and again, must have come.
    fn covers(self, interval_ms: i64) -> bool {
        let interval = u64::try_from(interval_ms).unwrap_or(u64::MAX);
        interval.saturating_mul(MS * TIMES) <= self.lasted
    }

    /// The wall clock in the middle of it: there was time to act upon what was due then.
    fn half(self) -> i64 {
        self.wall - (self.lasted / 2 / MS) as i64
    }
}

impl Oracle for PeriodicWork {
    fn name(&self) -> &'static str {
        NAME
    }

    fn rested(&mut self, scene: &Scene<'_>, rest: Rest) -> Verdict {
        let Some(broker) = scene.broker else {
            return Ok(());
        };
        let statics = node_config::settings(scene.script, scene.node);
        let durable = scene.media.durable_image();
        let durable = scene.logs(&durable);
        let points = on_disk::checkpoint(scene.media, "replication-offset-checkpoint");
        for held in broker.logs() {
            let partition = Partition {
                topic: held.id.topic_id.0,
                index: held.id.index,
            };
            if held.leaving || !held.is_open() || scene.atlas.damaged_from(partition).is_some() {
                continue;
            }
            let dir = format!("{}-{}", held.topic, held.id.index);
            let layers = broker
                .image()
                .layers(Some(held.topic), scene.node, &statics);
            if rest.covers(statics.integer("log.retention.check.interval.ms")) {
                retained(scene, &dir, &held, &layers, rest)?;
            }
            let end = durable.get(&partition).map_or(0, |log| log.end);
            if rest.covers(layers.integer("flush.ms")) && end < held.written.0 {
                let written = held.written;
                let what = format!("{dir}: {written} was written, and a power cut leaves {end}");
                return fired(NAME, what);
            }
            let (point, high) = (points.get(&dir).copied(), held.high_watermark.0);
            let often = statics.integer("log.flush.offset.checkpoint.interval.ms");
            if rest.covers(often) && point.unwrap_or(0) != high && !wrote_lately(scene, &dir, rest)
            {
                let what =
                    format!("{dir}: the high watermark is {high}, its checkpoint says {point:?}");
                return fired(NAME, what);
            }
        }
        metadata(scene, &statics, rest)?;
        groups(scene, broker, &statics, rest)
    }
}

/// Whether something was appended of which a checkpoint need not know yet: what expires is written down while the node is left alone.
fn wrote_lately(scene: &Scene<'_>, dir: &str, rest: Rest) -> bool {
    let segments = on_disk::segments(scene.media, dir);
    let mut newest = segments.values().map(|name| size(scene, dir, name).1);
    newest.any(|newest| newest > rest.half())
}

/// W1, of the oldest segment: it goes first.
fn retained(
    scene: &Scene<'_>,
    dir: &str,
    held: &ReplicaView<'_>,
    layers: &Layers<'_>,
    rest: Rest,
) -> Verdict {
    let segments = on_disk::segments(scene.media, dir);
    let mut bases = segments.keys();
    let (Some(base), Some(next)) = (bases.next(), bases.next()) else {
        return Ok(());
    };
    let sizes: Vec<(u64, i64)> = segments
        .values()
        .map(|name| size(scene, dir, name))
        .collect();
    let (first, newest) = sizes[0];
    let all: u64 = sizes.iter().map(|(size, _)| size).sum();
    let policy = layers.text("cleanup.policy").unwrap_or_default();
    let deletes = policy.contains("delete") && *next <= held.high_watermark.0;
    let (most_ms, most) = (
        layers.integer("retention.ms"),
        layers.integer("retention.bytes"),
    );
    let surplus = u64::try_from(most).map_or(0, |most| all.saturating_sub(most));
    // What became too old while the node was left alone may be on its way.
    let aged = most_ms >= 0 && newest >= 0 && rest.wall - newest > most_ms;
    let lately = deletes && aged && rest.half() - newest <= most_ms;
    let why = if lately {
        return Ok(());
    } else if *next <= held.log_start.0 {
        "all of it was deleted"
    } else if deletes && most >= 0 && surplus >= first {
        "the others are enough"
    } else if deletes && most_ms >= 0 && newest >= 0 && rest.half() - newest > most_ms {
        "it is too old"
    } else {
        return Ok(());
    };
    fired(
        NAME,
        format!("{dir}: segment {base} is still there, and {why}"),
    )
}

/// How many bytes of batches a segment has, and its newest time.
fn size(scene: &Scene<'_>, dir: &str, name: &str) -> (u64, i64) {
    let bytes = on_disk::file(scene.media, &format!("{dir}/{name}")).unwrap_or_default();
    let (mut at, mut newest) = (0, -1);
    while let Ok(batch) = Batch::parse(&bytes[at..]) {
        at += batch.bytes().len();
        newest = newest.max(batch.header().max_timestamp);
    }
    (at as u64, newest)
}

/// W2.
fn metadata(scene: &Scene<'_>, statics: &StaticConfig, rest: Rest) -> Verdict {
    const DIR: &str = "__cluster_metadata-0";
    let newest = observer::snapshot_end(scene.media);
    let mut behind = 0;
    for name in on_disk::segments(scene.media, DIR).values() {
        let bytes = on_disk::file(scene.media, &format!("{DIR}/{name}")).unwrap_or_default();
        let mut at = 0;
        while let Ok(batch) = Batch::parse(&bytes[at..]) {
            at += batch.bytes().len();
            if batch.header().base_offset >= newest && !batch.header().is_control() {
                behind += batch.bytes().len() as i64;
            }
        }
    }
    let interval = statics.integer("metadata.log.max.snapshot.interval.ms");
    let most = match interval > 0 && rest.covers(interval) {
        true => 1,
        false => statics.integer("metadata.log.max.record.bytes.between.snapshots"),
    };
    if behind < most || snapshot_backs_off(scene, rest) {
        return Ok(());
    }
    let what = format!("{behind} bytes of metadata lie behind the newest snapshot, at {newest}");
    fired(NAME, what)
}

/// Whether a disk fault may have failed a snapshot so recently that the retry is not due yet.
fn snapshot_backs_off(scene: &Scene<'_>, rest: Rest) -> bool {
    const BACKOFF: Nanos = 10_000 * MS;
    scene.atlas.entries().any(|(at, entry)| {
        let failed_at = match entry {
            Entry::Failed { what } if what.contains(".checkpoint") => at,
            Entry::Full { until } => *until,
            _ => return false,
        };
        failed_at.saturating_add(BACKOFF) > scene.at - rest.lasted / 2
    })
}

/// W5.
fn groups(scene: &Scene<'_>, broker: &Broker, statics: &StaticConfig, rest: Rest) -> Verdict {
    let checked = rest.covers(statics.integer("offsets.retention.check.interval.ms"));
    let kept_ms = statics.integer("offsets.retention.minutes") * 60_000;
    for (partition, groups, _) in broker.groups() {
        if excuses::hurt_log_since(scene, partition.index, 0) {
            continue;
        }
        let dir = format!("{}-{}", group_log::TOPIC, partition.index);
        for (name, stored) in groups.groups() {
            let metadata = stored.metadata.as_deref();
            let (session, rebalance) = excuses::longest(scene, name);
            let members = metadata.map_or(0, |it| it.members.len());
            if members > 0 && rest.covers(((session + rebalance) / MS) as i64) {
                let what = format!("{dir}: everybody has left {name}, and {members} are in");
                return fired(NAME, what);
            }
            let since = metadata.map_or(0, |it| it.since);
            let commits = stored.topics.values().flat_map(BTreeMap::values);
            let old = |at: i64| rest.half() - at.max(since) > kept_ms;
            let mut old = commits.filter(|it| it.expire_timestamp < 0 && old(it.commit_timestamp));
            if let Some(commit) = old.next().filter(|_| checked && members == 0) {
                let what = format!("{dir}: {name} still has {commit:?}, which has expired");
                return fired(NAME, what);
            }
        }
    }
    Ok(())
}
