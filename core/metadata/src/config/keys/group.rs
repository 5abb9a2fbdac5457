//! The keys of a group, and those of a client metrics subscription.

use super::keys;
use crate::config::Definition;

pub(super) const KEYS: &[Definition] = keys! { Group
    "consumer.assignment.interval.ms" Int "1000" [0..] Medium dynamic
        => "The minimum time between two target assignments of a consumer group.";
    "consumer.assignor.offload.enable" Boolean "true" any Medium dynamic internal;
    "consumer.heartbeat.interval.ms" Int "5000" [1..] Medium dynamic
        => "The heartbeat interval that a consumer group's members are given.";
    "consumer.session.timeout.ms" Int "45000" [1..] Medium dynamic
        => "A consumer group's member is removed after this long without a heartbeat.";
    "errors.deadletterqueue.copy.record.enable" Boolean null any Medium dynamic
        => "Whether a dead letter has the key, value and headers of the original record. If it \
            is not set, only those in automatic topics do.";
    "errors.deadletterqueue.topic.name" String null any Medium dynamic
        => "The topic for a share group's rejected and exhausted records. If it is not set, each \
            topic that the group reads gets an automatic one. If it is empty, those records are \
            skipped, as in Kafka.";
    "new.partitions.from.start" Boolean "true" any Medium dynamic
        => "Whether a group reads from offset 0 when one of its topics gains partitions or is \
            recreated, whatever its offset reset policy. Kafka behaves as with `false`.";
    "share.assignment.interval.ms" Int "1000" [0..] Medium dynamic
        => "The minimum time between two target assignments of a share group.";
    "share.assignor.offload.enable" Boolean "true" any Medium dynamic internal;
    "share.auto.offset.reset" String "earliest" [reset] Medium dynamic
        => "Where a share group starts in a topic that it has not read: `latest`, `earliest` or \
            `by_duration:` with an ISO 8601 duration.";
    "share.delivery.count.limit" Int "5" [2..] Medium dynamic
        => "How often a share group delivers a record before that becomes a dead letter.";
    "share.heartbeat.interval.ms" Int "5000" [1..] Medium dynamic
        => "The heartbeat interval that a share group's members are given.";
    "share.isolation.level" String "read_committed" [of "read_committed" "read_uncommitted"] Medium dynamic
        => "With `read_committed`, a share group skips aborted transactions and waits for open \
            ones.";
    "share.partition.max.record.locks" Int "2000" [100..] Medium dynamic
        => "How far past a partition's oldest unfinished record a share group delivers.";
    "share.record.lock.duration.ms" Int "30000" [1000..] Medium dynamic
        => "How long a share consumer may hold a record before it is delivered again.";
    "share.renew.acknowledge.enable" Boolean "true" any Medium dynamic
        => "Whether a share consumer may extend the lock on a record.";
    "share.retry.backoff.max.ms" Int "60000" [0..] Medium dynamic
        => "The wait at which `share.retry.backoff.ms` stops doubling.";
    "share.retry.backoff.ms" Int "1000" [0..] Medium dynamic
        => "How long a record waits after its first failed delivery. The wait doubles with each \
            further one. With 0, the record is delivered again immediately, as in Kafka.";
    "share.session.timeout.ms" Int "45000" [1..] Medium dynamic
        => "A share group's member is removed after this long without a heartbeat.";
    "streams.acceptable.recovery.lag" Long "10000" [0..] Medium dynamic internal
        => "Passed to the members of a streams group.";
    "streams.assignment.interval.ms" Int "1000" [0..] Medium dynamic
        => "The minimum time between two target assignments of a streams group.";
    "streams.assignor.name" String null any Medium dynamic;
    "streams.assignor.offload.enable" Boolean "true" any Medium dynamic internal;
    "streams.heartbeat.interval.ms" Int "5000" [1..] Medium dynamic
        => "The heartbeat interval that a streams group's members are given.";
    "streams.initial.rebalance.delay.ms" Int "3000" [0..] Medium dynamic
        => "How long a new streams group waits for more members.";
    "streams.num.standby.replicas" Int "0" [0..] Medium dynamic
        => "The number of standbys for each stateful task.";
    "streams.num.warmup.replicas" Int "2" [0..] Medium dynamic internal;
    "streams.rack.aware.assignment.tags" List "" any Low dynamic
        => "The client tags that a streams group's members should have. Task placement ignores \
            them.";
    "streams.session.timeout.ms" Int "45000" [1..] Medium dynamic
        => "A streams group's member is removed after this long without a heartbeat.";
    "streams.task.offset.interval.ms" Int "60000" [1..] Medium dynamic internal
        => "How often a streams group's members report their task offsets.";
};

pub(super) const CLIENT_METRICS: &[Definition] = keys! { ClientMetrics
    "interval.ms" Int "300000" any Medium dynamic;
    "match" List "" any Medium dynamic;
    "metrics" List "" any Medium dynamic;
};
