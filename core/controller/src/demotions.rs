//! Brokers that lost a leadership because their followers could not reach them. Such a broker still
//! fetches and rejoins the ISRs, so the automatic election would bring the outage back.
//!
//! That election skips the broker for a time that doubles with each relapse. A restart of the
//! broker or a controller failover ends the wait, and a requested election ignores it.

use std::collections::BTreeMap;

use ottla_machine::{NodeId, Time};
use ottla_metadata::Broker;

use crate::limits;

#[derive(Clone, Debug, Default)]
pub(crate) struct Demotions(BTreeMap<NodeId, Demotion>);

#[derive(Clone, Copy, Debug)]
struct Demotion {
    broker_epoch: i64,
    duration_ms: i64,
    until: Time,
}

impl Demotions {
    /// Records that a follower has replaced this leader.
    pub(crate) fn on_replaced(&mut self, now: Time, node: NodeId, broker_epoch: i64) {
        let earlier = self
            .0
            .get(&node)
            .filter(|it| it.broker_epoch == broker_epoch);
        let duration_ms = match earlier {
            // Another partition of the same outage.
            Some(it) if now < it.until => it.duration_ms,
            Some(it) if now < it.until.after_ms(limits::DEMOTION_MAX_MS) => 2 * it.duration_ms,
            _ => limits::DEMOTION_MS,
        };
        let duration_ms = duration_ms.min(limits::DEMOTION_MAX_MS);
        let demotion = Demotion {
            broker_epoch,
            duration_ms,
            until: now.after_ms(duration_ms),
        };
        self.0.insert(node, demotion);
    }

    /// Whether the automatic election skips this broker.
    pub(crate) fn contains(&self, now: Time, broker: &Broker) -> bool {
        let demotion = self.0.get(&broker.id);
        demotion.is_some_and(|it| it.broker_epoch == broker.epoch && now < it.until)
    }
}
