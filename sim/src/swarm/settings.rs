//! Generates the broker settings. Every size and interval is small in some seeds.

use std::collections::BTreeMap;

use super::topics::Settings;
use crate::draw::Stream;

/// Numeric settings and their ranges. Each keeps its default in half of the seeds.
const NUMBERS: [(&str, u64, u64); 25] = [
    ("log.roll.ms", 50, 30_000),
    ("log.retention.ms", 200, 600_000),
    ("log.retention.bytes", 100, 1 << 20),
    ("log.retention.check.interval.ms", 50, 10_000),
    ("log.index.size.max.bytes", 12, 4_096),
    ("log.index.interval.bytes", 1, 4_096),
    ("log.flush.interval.messages", 1, 50),
    ("log.flush.interval.ms", 10, 5_000),
    ("log.flush.offset.checkpoint.interval.ms", 20, 60_000),
    ("log.segment.delete.delay.ms", 0, 60_000),
    ("log.cleaner.dedupe.buffer.size", 100, 1 << 20),
    ("producer.id.expiration.ms", 500, 86_400_000),
    ("queued.max.request.bytes", 4_096, 10 << 20),
    ("connections.max.idle.ms", 1_000, 60_000),
    ("max.connections", 3, 1_000),
    ("fetch.max.bytes", 1_024, 57_671_680),
    ("max.incremental.fetch.session.cache.slots", 0, 10),
    ("message.max.bytes", 4_096, 1_048_588),
    ("num.partitions", 1, 6),
    ("broker.heartbeat.interval.ms", 100, 2_000),
    ("broker.session.timeout.ms", 3_000, 9_000),
    (
        "metadata.log.max.record.bytes.between.snapshots",
        100,
        1 << 20,
    ),
    ("metadata.log.max.snapshot.interval.ms", 20, 60_000),
    ("internal.metadata.log.segment.bytes", 100, 1 << 20),
    ("metadata.log.segment.ms", 50, 60_000),
];

/// Generates settings, by their Kafka names.
pub fn settings(stream: &mut Stream) -> BTreeMap<String, String> {
    let mut settings = Settings::default();
    settings.set("log.flush.on.ack", !stream.one_in(4));
    // Retention removes records that oracles could check, so most seeds leave it out.
    let retains = stream.one_in(4);
    for (name, least, most) in NUMBERS {
        let (enabled, value) = (stream.coin(), stream.size(least, most));
        if enabled && (retains || !matches!(name, "log.retention.ms" | "log.retention.bytes")) {
            settings.set(name, value);
        }
    }
    // The default of five minutes never elapses in a run of seconds.
    if !stream.one_in(4) {
        let name = "log.retention.check.interval.ms".to_owned();
        let interval = stream.size(50, 10_000).to_string();
        settings.0.entry(name).or_insert(interval);
    }
    // The default of 15 seconds rarely elapses in a run.
    settings.set("log.cleaner.backoff.ms", stream.size(20, 5_000));
    if stream.one_in(8) {
        settings.set("log.cleaner.enable", "false");
    }
    if stream.one_in(4) {
        settings.set("log.preallocate", "true");
    }
    if stream.one_in(4) {
        settings.set("log.message.timestamp.type", "LogAppendTime");
    }
    if stream.one_in(4) {
        // Most runs write so little that no read would go to a file.
        settings.set("log.tail.cache.bytes", "4096");
    }
    if stream.one_in(8) {
        settings.set("auto.create.topics.enable", "false");
    }
    // The default of one day elapses only if the wall clock jumps.
    if stream.one_in(4) {
        settings.set("log.cleaner.delete.retention.ms", stream.size(1, 10_000));
    }
    if stream.one_in(8) {
        settings.set("queued.max.response.bytes", stream.size(2_048, 1 << 20));
    }
    settings.0
}
