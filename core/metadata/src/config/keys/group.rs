//! The keys of a group, and those of a client metrics subscription.

use super::keys;
use crate::config::Definition;

pub(super) const KEYS: &[Definition] = keys! { Group
    "consumer.assignment.interval.ms" Int "1000" [0..] Medium dynamic;
    "consumer.assignor.offload.enable" Boolean "true" any Medium dynamic internal;
    "consumer.heartbeat.interval.ms" Int "5000" [1..] Medium dynamic;
    "consumer.session.timeout.ms" Int "45000" [1..] Medium dynamic;
    "errors.deadletterqueue.copy.record.enable" Boolean "false" any Medium dynamic
        => "Whether a dead letter has the key and value of the original record.";
    "errors.deadletterqueue.topic.name" String "" any Medium dynamic
        => "The topic for a share group's rejected and undeliverable records. If empty, they are \
            only archived.";
    "share.assignment.interval.ms" Int "1000" [0..] Medium dynamic;
    "share.assignor.offload.enable" Boolean "true" any Medium dynamic internal;
    "share.auto.offset.reset" String "latest" [reset] Medium dynamic;
    "share.delivery.count.limit" Int "5" [2..] Medium dynamic;
    "share.heartbeat.interval.ms" Int "5000" [1..] Medium dynamic;
    "share.isolation.level" String "read_uncommitted" [of "read_committed" "read_uncommitted"] Medium dynamic;
    "share.partition.max.record.locks" Int "2000" [100..] Medium dynamic;
    "share.record.lock.duration.ms" Int "30000" [1000..] Medium dynamic;
    "share.renew.acknowledge.enable" Boolean "true" any Medium dynamic;
    "share.session.timeout.ms" Int "45000" [1..] Medium dynamic;
    "streams.acceptable.recovery.lag" Long "10000" [0..] Medium dynamic internal;
    "streams.assignment.interval.ms" Int "1000" [0..] Medium dynamic;
    "streams.assignor.name" String null any Medium dynamic;
    "streams.assignor.offload.enable" Boolean "true" any Medium dynamic internal;
    "streams.heartbeat.interval.ms" Int "5000" [1..] Medium dynamic;
    "streams.initial.rebalance.delay.ms" Int "3000" [0..] Medium dynamic;
    "streams.num.standby.replicas" Int "0" [0..] Medium dynamic;
    "streams.num.warmup.replicas" Int "2" [0..] Medium dynamic internal;
    "streams.rack.aware.assignment.tags" List "" any Low dynamic;
    "streams.session.timeout.ms" Int "45000" [1..] Medium dynamic;
    "streams.task.offset.interval.ms" Int "60000" [1..] Medium dynamic internal;
};

pub(super) const CLIENT_METRICS: &[Definition] = keys! { ClientMetrics
    "interval.ms" Int "300000" any Medium dynamic;
    "match" List "" any Medium dynamic;
    "metrics" List "" any Medium dynamic;
};
