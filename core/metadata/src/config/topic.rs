//! What holds for one topic, typed.

use super::Layers;
use super::check::entries;

/// What holds for one topic on one node, typed.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicConfig {
    /// Old segments go.
    pub delete: bool,
    /// Only the last value of each key stays.
    pub compact: bool,
    /// `producer`, `uncompressed`, or a codec's name.
    pub compression_type: String,
    /// gzip's level; -1 is its own default.
    pub compression_gzip_level: i32,
    /// lz4's level.
    pub compression_lz4_level: i32,
    /// zstd's level.
    pub compression_zstd_level: i32,
    /// How long a tombstone stays after the first pass.
    pub delete_retention_ms: i64,
    /// An index entry per so many bytes.
    pub index_interval_bytes: i32,
    /// A batch may be so large.
    pub max_message_bytes: i32,
    /// A client's time may lie so far ahead.
    pub timestamp_after_max_ms: i64,
    /// A client's time may lie so far back.
    pub timestamp_before_max_ms: i64,
    /// The broker's time counts, not the client's.
    pub append_time: bool,
    /// Compacted when so much of the log is dirty.
    pub min_cleanable_dirty_ratio: f64,
    /// Not compacted before.
    pub min_compaction_lag_ms: i64,
    /// Compacted at the latest.
    pub max_compaction_lag_ms: i64,
    /// acks=all needs so many replicas in sync.
    pub min_insync_replicas: i32,
    /// So many bytes stay; -1 is all.
    pub retention_bytes: i64,
    /// So long records stay; -1 is for ever.
    pub retention_ms: i64,
    /// A segment is full at so many bytes.
    pub segment_bytes: i32,
    /// Its indexes may be so large.
    pub segment_index_bytes: i32,
    /// It is rolled up to so much earlier, so that not all are at once.
    pub segment_jitter_ms: i64,
    /// It is rolled after so long.
    pub segment_ms: i64,
}

impl TopicConfig {
    /// What holds.
    pub fn resolve(layers: &Layers<'_>) -> TopicConfig {
        // The catalogue keeps each of these keys within 32 bits.
        let int = |name| i32::try_from(layers.whole(name)).unwrap_or(i32::MAX);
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
            delete_retention_ms: layers.whole("delete.retention.ms"),
            index_interval_bytes: int("index.interval.bytes"),
            max_message_bytes: int("max.message.bytes"),
            timestamp_after_max_ms: layers.whole("message.timestamp.after.max.ms"),
            timestamp_before_max_ms: layers.whole("message.timestamp.before.max.ms"),
            append_time: time == "LogAppendTime",
            min_cleanable_dirty_ratio: ratio.parse().unwrap_or(0.5),
            min_compaction_lag_ms: layers.whole("min.compaction.lag.ms"),
            max_compaction_lag_ms: layers.whole("max.compaction.lag.ms"),
            min_insync_replicas: int("min.insync.replicas"),
            retention_bytes: layers.whole("retention.bytes"),
            retention_ms: layers.whole("retention.ms"),
            segment_bytes,
            segment_index_bytes: int("segment.index.bytes"),
            segment_jitter_ms: layers.whole("segment.jitter.ms"),
            segment_ms: layers.whole("segment.ms"),
        }
    }
}
