//! The effective configs of one topic as typed values.

use std::collections::BTreeMap;

use ottla_formats::properties::{entries, trimmed};
use ottla_protocol::standby;

use super::Layers;
use super::check::parse_boolean;

/// The `flush.on.ack` that a topic sets itself. Its default is the static setting alone: a Kafka
/// controller would accept a dynamic one, which a node's other guarantees cannot follow.
pub fn flush_on_ack(configs: Option<&BTreeMap<String, String>>) -> Option<bool> {
    parse_boolean(trimmed(configs?.get("flush.on.ack")?))
}

/// The source of a standby topic with these configs, or `None` for a writable topic.
pub fn standby_source(configs: Option<&BTreeMap<String, String>>) -> Option<&str> {
    configs?.get(standby::SOURCE).map(String::as_str)
}

/// The effective configs of one topic on one node.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicConfig {
    /// `cleanup.policy` includes `delete`.
    pub delete: bool,
    /// `cleanup.policy` includes `compact`.
    pub compact: bool,
    /// `producer`, `uncompressed`, or a codec's name.
    pub compression_type: String,
    /// gzip's level; -1 is its own default.
    pub compression_gzip_level: i32,
    /// lz4's level.
    pub compression_lz4_level: i32,
    /// zstd's level.
    pub compression_zstd_level: i32,
    /// `delete.retention.ms`.
    pub delete_retention_ms: i64,
    /// `index.interval.bytes`.
    pub index_interval_bytes: i32,
    /// `max.message.bytes`.
    pub max_message_bytes: i32,
    /// `message.timestamp.after.max.ms`.
    pub timestamp_after_max_ms: i64,
    /// `message.timestamp.before.max.ms`.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.type` is `LogAppendTime`.
    pub append_time: bool,
    /// `min.cleanable.dirty.ratio`.
    pub min_cleanable_dirty_ratio: f64,
    /// `min.compaction.lag.ms`.
    pub min_compaction_lag_ms: i64,
    /// `max.compaction.lag.ms`.
    pub max_compaction_lag_ms: i64,
    /// `min.insync.replicas`.
    pub min_insync_replicas: i32,
    /// `retention.bytes`; -1 means no limit.
    pub retention_bytes: i64,
    /// `retention.ms`; -1 means no limit.
    pub retention_ms: i64,
    /// `internal.segment.bytes` if it is set, otherwise `segment.bytes`.
    pub segment_bytes: i32,
    /// `segment.index.bytes`.
    pub segment_index_bytes: i32,
    /// `segment.jitter.ms`.
    pub segment_jitter_ms: i64,
    /// `segment.ms`.
    pub segment_ms: i64,
}

impl TopicConfig {
    /// Resolves each config through the layers.
    pub fn resolve(layers: &Layers<'_>) -> TopicConfig {
        // The catalog limits each of these configs to 32 bits.
        let int = |name| i32::try_from(layers.integer(name)).unwrap_or(i32::MAX);
        let policy = layers.text("cleanup.policy").unwrap_or_default();
        let policies: Vec<&str> = entries(&policy).collect();
        let segment_bytes = match layers.text("internal.segment.bytes") {
            Some(_) => int("internal.segment.bytes").max(1),
            None => int("segment.bytes"),
        };
        let ratio = layers.text("min.cleanable.dirty.ratio").unwrap_or_default();
        let time = layers.text("message.timestamp.type").unwrap_or_default();
        TopicConfig {
            delete: policies.contains(&"delete"),
            compact: policies.contains(&"compact"),
            compression_type: layers.text("compression.type").unwrap_or_default(),
            compression_gzip_level: int("compression.gzip.level"),
            compression_lz4_level: int("compression.lz4.level"),
            compression_zstd_level: int("compression.zstd.level"),
            delete_retention_ms: layers.integer("delete.retention.ms"),
            index_interval_bytes: int("index.interval.bytes"),
            max_message_bytes: int("max.message.bytes"),
            timestamp_after_max_ms: layers.integer("message.timestamp.after.max.ms"),
            timestamp_before_max_ms: layers.integer("message.timestamp.before.max.ms"),
            append_time: time == "LogAppendTime",
            min_cleanable_dirty_ratio: ratio.parse().unwrap_or(0.5),
            min_compaction_lag_ms: layers.integer("min.compaction.lag.ms"),
            max_compaction_lag_ms: layers.integer("max.compaction.lag.ms"),
            min_insync_replicas: int("min.insync.replicas"),
            retention_bytes: layers.integer("retention.bytes"),
            retention_ms: layers.integer("retention.ms"),
            segment_bytes,
            segment_index_bytes: int("segment.index.bytes"),
            segment_jitter_ms: layers.integer("segment.jitter.ms"),
            segment_ms: layers.integer("segment.ms"),
        }
    }
}
