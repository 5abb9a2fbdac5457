//! Checks the bounds on a step's work, and on a node's connections and channels.

use ottla_machine::limits::{STEP_BYTES, STEP_PARTITIONS, STEP_RECORDS};
use ottla_machine::{Inspect, Spent};

use crate::oracle::{Oracle, Scene, Verdict, fired, require};
use crate::script::Script;

const NAME: &str = "step-budget";
/// A step may exceed its budget by one batch. No simulated client sends a larger one.
const BATCH: u64 = 4 << 20;

/// Checks the work of one step or settle.
pub fn step_budget(spent: Spent) -> Verdict {
    let within = spent.bytes <= STEP_BYTES as u64 + BATCH
        && spent.records <= STEP_RECORDS as u64 + BATCH / 8
        && spent.partitions <= 2 * STEP_PARTITIONS as u64;
    require!(within, "a step exceeded its budget: {spent:?}")
}

#[derive(Clone, Debug, Default)]
pub struct ResourceBounds;

const BOUNDS: &str = "resource-bounds";

/// An aged node drops an unused channel after a second instead of five minutes.
const AGED_CHANNEL_MS: i64 = 1_000;

impl Oracle for ResourceBounds {
    fn sweep(&mut self, scene: &Scene<'_>) -> Verdict {
        let Some(broker) = scene.broker else {
            return Ok(());
        };
        if scene.script.aged && broker.has_unused_channel(AGED_CHANNEL_MS) {
            return fired!(BOUNDS, "the node retains an unused channel");
        }
        let mut gauges = Gauges::default();
        ottla_machine::Machine::inspect(broker, &mut gauges);
        gauges.within(scene.script)
    }
}

/// The resources that a node holds for its clients.
#[derive(Debug, Default)]
struct Gauges {
    connections: i64,
}

impl Gauges {
    fn within(&self, script: &Script) -> Verdict {
        let set = |name: &str| script.settings.get(name)?.parse::<i64>().ok();

        let most = set("max.connections").unwrap_or(i64::MAX);
        if self.connections > most {
            return fired!(
                BOUNDS,
                "the node has {self:?}; the limit is {most} connections"
            );
        }
        Ok(())
    }
}

impl Inspect for Gauges {
    fn counter(&mut self, _: &'static str, _: &[(&'static str, &str)], _: u64) {}

    fn gauge(&mut self, name: &'static str, _: &[(&'static str, &str)], value: i64) {
        if name == "ottla_connections" {
            self.connections = value;
        }
    }
}

#[cfg(test)]
mod tests {

    use super::{ResourceBounds, STEP_PARTITIONS, Spent, step_budget};
    use crate::oracle::rig::{Rig, create, fires, node, passes, script};

    #[test]
    fn a_step_has_a_budget() {
        let spent = |bytes, records, partitions| {
            let spent = Spent {
                bytes,
                records,
                partitions,
            };
            step_budget(spent)
        };
        passes(spent(1 << 20, 1_000, 1));
        fires(spent(1 << 30, 1_000, 1), "bytes: 1073741824");
        fires(spent(1 << 20, 1 << 30, 1), "records: 1073741824");
        fires(
            spent(1 << 20, 1_000, 1 + 2 * STEP_PARTITIONS as u64),
            "exceeded its budget",
        );
    }

    #[test]
    fn gauges_of_a_real_node_are_checked() {
        let (broker, _) = node(script(vec![create(1)]));
        let mut rig = Rig::<ResourceBounds>::new();
        passes(rig.sweep(Some(&broker)));
        rig.set("max.connections", "1");
        passes(rig.sweep(Some(&broker)));
        // The node's only client now exceeds the limit.
        rig.set("max.connections", "0");
        fires(rig.sweep(Some(&broker)), "connections: 1");
    }
}
