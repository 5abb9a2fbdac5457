//! Turns a script into one with tiered topics, and generates the faults of its object store.

use super::cluster::{Focus, STARTUP};
use crate::draw::Stream;
use crate::script::{Fault, MS, Operation, SECOND, Script, Span, StoreScript};

/// Chooses a workload that writes records, and faults that the nodes tolerate.
pub(super) fn focus(stream: &mut Stream, script: &mut Script) -> Focus {
    script.topology.exceeds_tolerance = false;
    match script.is_cluster() {
        true => *stream.pick(&[Focus::Everything, Focus::Replication, Focus::Transactions]),
        false => Focus::Everything,
    }
}

pub(super) fn add(stream: &mut Stream, is_faulty: bool, script: &mut Script) {
    let interval = stream.size(30, 300);
    let settings = [
        ("remote.log.manager.task.interval.ms", interval),
        (
            "remote.log.manager.task.retry.backoff.ms",
            stream.size(10, 100),
        ),
        (
            "remote.log.manager.task.retry.backoff.max.ms",
            stream.size(100, 300),
        ),
        (
            "remote.log.manager.copier.thread.pool.size",
            stream.size(1, 10),
        ),
        ("log.retention.check.interval.ms", stream.size(50, 500)),
    ];
    script
        .settings
        .extend(settings.map(|(name, value)| (name.to_owned(), value.to_string())));
    script
        .settings
        .insert("remote.log.storage.system.enable".into(), "true".into());
    for op in script.clients.iter_mut().flat_map(|client| &mut client.ops) {
        if let Operation::CreateTopic { settings, .. } = &mut op.what {
            tier(stream, settings);
        }
    }
    if stream.one_in(3) {
        let bytes = stream.size(8 << 10, 256 << 10).to_string();
        script
            .settings
            .insert("remote.log.reader.cache.bytes".into(), bytes);
    }
    // The oracles for these faults expect all records on the disks.
    script.faults.retain(|it| {
        !matches!(
            it.what,
            Fault::Damage(_) | Fault::Backup | Fault::Restore | Fault::Visit { .. }
        )
    });
    if stream.one_in(4) {
        let name = "follower.fetch.last.tiered.offset.enable";
        script.settings.insert(name.into(), "true".into());
    }
    let mut odds = || {
        if is_faulty && stream.coin() {
            stream.size(4, 60)
        } else {
            0
        }
    };
    let (fails, loses_reply, lands_late) = (odds(), odds(), odds());
    let outages = (0..stream.below(3) * u64::from(is_faulty)).map(|_| {
        let from = stream.within(STARTUP, script.horizon);
        (from, from + stream.size(200 * MS, 8 * SECOND))
    });
    let outages = outages.collect();
    let latency = Span {
        least: stream.size(MS, 15 * MS),
        spread: stream.size(MS, 15 * MS),
        rare: 0,
    };
    script.store = Some(StoreScript {
        latency,
        fails,
        loses_reply,
        lands_late,
        outages,
        write_interval: stream.size(20 * MS, 120 * MS) * u64::from(stream.one_in(3)),
    });
}

/// Enables tiering for a topic, with segments that are small and soon deleted locally.
fn tier(stream: &mut Stream, settings: &mut Vec<(String, String)>) {
    let mut own = vec![
        ("remote.storage.enable", "true".to_owned()),
        ("cleanup.policy", "delete".to_owned()),
        (
            "local.retention.bytes",
            (stream.size(1, 3_000) * stream.below(2)).to_string(),
        ),
        (
            "remote.log.upload.max.wait.ms",
            stream.size(300, 3_000).to_string(),
        ),
    ];
    match stream.below(5) {
        0 => own.push(("retention.bytes", stream.size(3_000, 30_000).to_string())),
        1 => own.push(("retention.ms", stream.size(2_000, 10_000).to_string())),
        _ => own.extend([
            ("retention.bytes", "-1".into()),
            ("retention.ms", "-1".into()),
        ]),
    }
    if !own.iter().any(|it| it.0 == "retention.bytes") {
        own.push(("retention.bytes", "-1".into()));
    }
    settings.retain(|(name, _)| own.iter().all(|(other, _)| other != name));
    settings.extend(
        own.into_iter()
            .map(|(name, value)| (name.to_owned(), value)),
    );
}
