//! The keys of a topic.

use super::keys;
use crate::config::Definition;

pub(super) const KEYS: &[Definition] = keys! { Topic
    "cleanup.policy" List "delete" [of "compact" "delete"] Medium dynamic
        => "How old records are removed: `delete` drops segments that exceed the retention \
            limits, and `compact` keeps the latest record for each key.";
    "compression.gzip.level" Int "-1" [1..9 or -1] Medium dynamic
        => "The level used when the broker compresses batches with gzip. -1 selects the codec's \
            default.";
    "compression.lz4.level" Int "9" [1..17] Medium dynamic
        => "The level used when the broker compresses batches with lz4.";
    "compression.type" String "producer" [of "uncompressed" "zstd" "lz4" "snappy" "gzip" "producer"] Medium dynamic
        => "The codec that batches are stored with. `producer` keeps each batch as the producer \
            sent it.";
    "compression.zstd.level" Int "3" [-131072..22] Medium dynamic
        => "The level used when the broker compresses batches with zstd.";
    "delete.retention.ms" Long "86400000" [0..] Medium dynamic
        => "How long compaction keeps tombstones, so that consumers can still see the deletions.";
    "errors.deadletterqueue.group.enable" Boolean "false" any Medium dynamic
        => "Whether share groups may name this topic as their dead-letter topic.";
    "file.delete.delay.ms" Long "60000" [0..] Medium dynamic;
    "flush.messages" Long "9223372036854775807" [1..] Medium dynamic
        => "Forces an fsync of a partition after this many records.";
    "flush.ms" Long "9223372036854775807" [0..] Medium dynamic
        => "Forces an fsync of a partition when a record has been unflushed for this long.";
    "flush.on.ack" Boolean "true" any High dynamic internal
        => "Acknowledges `acks=all` writes only after an fsync. Kafka does not have this setting.";
    "follower.replication.throttled.replicas" List "" [throttled] Medium dynamic
        => "The replicas whose fetches count against `follower.replication.throttled.rate`.";
    "index.interval.bytes" Int "4096" [0..] Medium dynamic
        => "The number of log bytes between two entries of the offset index.";
    "internal.segment.bytes" Int null any Medium dynamic internal
        => "Overrides `segment.bytes` without its lower limit. Intended for tests.";
    "leader.replication.throttled.replicas" List "" [throttled] Medium dynamic
        => "The replicas whose responses to followers count against \
            `leader.replication.throttled.rate`.";
    "local.retention.bytes" Long "-2" [-2..] Medium dynamic
        => "With tiered storage, deletes the oldest uploaded segments from a disk that has more \
            than this of the partition. -2 means `retention.bytes`.";
    "local.retention.ms" Long "-2" [-2..] Medium dynamic
        => "With tiered storage, deletes uploaded segments from the disk when it has stored \
            their newest record for this long. -2 means `retention.ms`.";
    "max.compaction.lag.ms" Long "9223372036854775807" [1..] Medium dynamic
        => "The longest time a record waits before it becomes due for compaction, even if its \
            partition is idle.";
    "max.decompressed.message.bytes" Int "2147483639" [1..2147483639] Medium dynamic;
    "max.message.bytes" Int "1048588" [0..] Medium dynamic
        => "The largest record batch that the broker accepts, measured after compression.";
    "message.timestamp.after.max.ms" Long "3600000" [0..] Medium dynamic
        => "Rejects records whose `CreateTime` timestamp is further ahead of the broker's clock \
            than this.";
    "message.timestamp.before.max.ms" Long "9223372036854775807" [0..] Medium dynamic
        => "Rejects records whose `CreateTime` timestamp is further behind the broker's clock \
            than this.";
    "message.timestamp.type" String "CreateTime" [of "CreateTime" "LogAppendTime"] Medium dynamic
        => "Whether records carry the producer's timestamp (`CreateTime`) or the broker's \
            (`LogAppendTime`).";
    "min.cleanable.dirty.ratio" Double "0.5" [0.0 to 1.0] Medium dynamic
        => "Compaction starts when this fraction of a log has not been compacted yet.";
    "min.compaction.lag.ms" Long "0" [0..] Medium dynamic
        => "Compaction skips records that the broker has stored for less than this.";
    "min.insync.replicas" Int "1" [1..] Medium dynamic
        => "Writes with `acks=all` are rejected while a partition has fewer in-sync replicas than \
            this, or than its replication factor if that is lower.";
    "preallocate" Boolean "false" any Medium dynamic;
    "remote.copy.lag.bytes" Long "-1" [-1..] Medium dynamic;
    "remote.copy.lag.ms" Long "0" [-1..] Medium dynamic;
    "remote.log.copy.disable" Boolean "false" any Medium dynamic
        => "Stops the uploads of a tiered topic. Its remote records stay readable until they \
            expire.";
    "remote.log.delete.on.disable" Boolean "false" any Medium dynamic
        => "Allows turning `remote.storage.enable` off, which deletes the remote records.";
    "remote.log.min.leader.epoch" Int null [0..1073741823] Low dynamic internal
        => "Raises the leader epochs of a tiered topic to this value, so that a cluster that was \
            restored from a backup can write its manifests. Kafka does not have this setting.";
    "remote.log.restore.copy" Boolean "false" any Low dynamic internal
        => "Makes a restored topic copy the objects of its source, so that it no longer depends \
            on them. Kafka does not have this setting.";
    "remote.log.restore.source" String null [filled] Low dynamic internal
        => "Set by `ottla topic restore`: the cluster id and topic id whose remote records this \
            topic continues, and its first leader epoch. Kafka does not have this setting.";
    "remote.log.restore.time.ms" Long null [0..] Low dynamic internal
        => "Set by `ottla topic restore`: the time of the restore, by which later restores \
            recognize a drill. Kafka does not have this setting.";
    "remote.log.upload.max.wait.ms" Long "3600000" [1..] Medium dynamic internal
        => "The longest time that a committed record of a tiered topic waits for its upload to \
            start, even if its segment is still active. Kafka does not have this setting.";
    "remote.storage.enable" Boolean "false" any Medium dynamic
        => "Uploads the topic's records to the object store at `remote.log.storage.url`. Not for \
            compacted topics.";
    "retention.bytes" Long "-1" any Medium dynamic
        => "Deletes the oldest segments of a partition that exceeds this size. -1 means no limit.";
    "retention.ms" Long "604800000" [-1..] Medium dynamic
        => "Deletes segments whose records have all been stored for this long, and whose \
            timestamps are that old too. -1 means no limit.";
    "segment.bytes" Int "1073741824" [1048576..] Medium dynamic
        => "Rolls a new segment when the active one reaches this size.";
    "segment.index.bytes" Int "10485760" [4..] Medium dynamic
        => "Rolls a new segment when an index of the active one reaches this size.";
    "segment.jitter.ms" Long "0" [0..] Medium dynamic
        => "Rolls segments up to this much earlier, so that partitions do not all roll together.";
    "segment.ms" Long "604800000" [1..] Medium dynamic
        => "Rolls a new segment at the next write once the active one has reached this age.";
    "standby.source" String null [filled] Low dynamic internal
        => "Set by `ottla mirror --keep-offsets`: the cluster id and topic id that this topic is a \
            standby of. It rejects writes until `ottla topic promote` removes the setting. Kafka \
            does not have this setting.";
    "unclean.leader.election.enable" Boolean "false" any Medium dynamic
        => "Lets an out-of-sync replica become leader when no in-sync replica is available. This \
            can lose acknowledged records.";
};
