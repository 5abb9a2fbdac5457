//! Generates changes to the settings of tiered topics, and the faults of the object store.

use std::ops::Range;

use super::cluster::{STARTUP, add_client};
use super::topics::{ENABLE, LOCAL_LIMITS, Settings, Topic, Topics, tier};
use crate::draw::Stream;
use crate::script::{
    ConfigResource, Fault, MS, Nanos, Operation, SECOND, Script, Span, StoreScript,
};

/// The numbers of the topics that belong to sequences of faults.
const OF_SEQUENCES: Range<u32> = 95..100;

/// Broker settings and their ranges.
const BROKER_SETTINGS: [(&str, u64, u64); 5] = [
    ("remote.log.manager.task.interval.ms", 30, 300),
    ("remote.log.manager.task.retry.backoff.ms", 10, 100),
    ("remote.log.manager.task.retry.backoff.max.ms", 100, 300),
    ("remote.log.manager.copier.thread.pool.size", 1, 10),
    ("log.retention.check.interval.ms", 50, 500),
];

/// Adds the object store to a script that has all its other faults.
pub(super) fn add(stream: &mut Stream, is_faulty: bool, topics: &Topics, script: &mut Script) {
    configure_brokers(stream, script);
    for op in script.clients.iter_mut().flat_map(|client| &mut client.ops) {
        if let Operation::CreateTopic {
            topic, settings, ..
        } = &mut op.what
            && OF_SEQUENCES.contains(topic)
        {
            let mut tiered = Settings(settings.drain(..).collect());
            tier(stream, &mut tiered);
            tiered.set(ENABLE, true);
            settings.extend(tiered.0);
        }
    }
    let mut changes = Vec::new();
    for topic in topics.lasting() {
        changes.extend(changes_of(stream, topic, script.horizon));
    }
    if !changes.is_empty() {
        add_client(script, false, changes);
    }
    // The oracles for these faults expect all records on the disks.
    script.faults.retain(|it| {
        !matches!(
            it.what,
            Fault::Damage(_) | Fault::Restore | Fault::Visit { .. }
        )
    });
    script.store = Some(store(stream, is_faulty, script.horizon));
}

fn configure_brokers(stream: &mut Stream, script: &mut Script) {
    for (name, least, most) in BROKER_SETTINGS {
        script.set(name, stream.size(least, most));
    }
    script.set("remote.log.storage.system.enable", true);
    if stream.one_in(3) {
        let bytes = stream.size(8 << 10, 256 << 10);
        script.set("remote.log.reader.cache.bytes", bytes);
    }
    if stream.one_in(4) {
        script.set("follower.fetch.last.tiered.offset.enable", true);
    }
    if stream.one_in(3) {
        script.set("remote.log.reader.threads", stream.within(1, 2));
    }
    if stream.one_in(4) {
        let rate = stream.size(200_000, 2_000_000);
        script.set("remote.log.manager.fetch.max.bytes.per.second", rate);
    }
}

fn store(stream: &mut Stream, is_faulty: bool, horizon: Nanos) -> StoreScript {
    let mut odds = || {
        if is_faulty && stream.coin() {
            stream.size(4, 60)
        } else {
            0
        }
    };
    let (fails, loses_reply, lands_late) = (odds(), odds(), odds());
    let outages = (0..stream.below(3) * u64::from(is_faulty)).map(|_| {
        let from = stream.within(STARTUP, horizon);
        (from, from + stream.size(200 * MS, 8 * SECOND))
    });
    let outages = outages.collect();
    let latency = Span {
        least: stream.size(MS, 15 * MS),
        spread: stream.size(MS, 15 * MS),
        rare: 0,
    };
    StoreScript {
        latency,
        fails,
        loses_reply,
        lands_late,
        outages,
        write_interval: stream.size(20 * MS, 120 * MS) * u64::from(stream.one_in(3)),
        unmounted: stream.below(3) * u64::from(is_faulty),
    }
}

/// The config changes that enable tiering for an existing topic, or pause its uploads.
fn changes_of(stream: &mut Stream, topic: &Topic, horizon: Nanos) -> Vec<(Nanos, Operation)> {
    let alter = |name: &str, value: Option<&str>| Operation::AlterConfig {
        resource: ConfigResource::Topic(topic.number),
        name: name.to_owned(),
        value: value.map(str::to_owned),
    };
    let at = stream.within(horizon / 4, 3 * horizon / 4);
    let settings = &topic.settings.0;
    match settings.get(ENABLE).map(String::as_str) {
        Some("false") => vec![(at, alter(ENABLE, Some("true")))],
        Some(_) if stream.one_in(4) => {
            const PAUSE: &str = "remote.log.copy.disable";
            let resumes_at = at + stream.size(200 * MS, 4 * SECOND);
            let mut changes = vec![
                (at, alter(PAUSE, Some("true"))),
                (resumes_at, alter(PAUSE, None)),
            ];
            // Without uploads, the controller rejects a local limit.
            for name in LOCAL_LIMITS {
                if let Some(value) = settings.get(name) {
                    changes.push((at - 100 * MS, alter(name, None)));
                    changes.push((resumes_at + 100 * MS, alter(name, Some(value))));
                }
            }
            changes
        }
        _ => Vec::new(),
    }
}
