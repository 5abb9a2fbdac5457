//! Restarts copies of the final disks under conditions that only an operator can repair. The nodes
//! must not serve a wrong state. A run cannot contain these faults, because it would not recover.

use ottla_broker::Broker;

use super::World;
use super::rehearsal::{PATIENCE, has_died};
use crate::draw::Domain;
use crate::environment::net::NODE;
use crate::faults::damage;
use crate::history::transactions;
use crate::oracle::{Verdict, fired, require};
use crate::script::Role;
use crate::world::trace::Lines;

const NAME: &str = "bad-starts";

impl World {
    pub(super) fn rehearse_bad_start(&mut self) {
        let choice = self.env.draw.below(Domain::Fork, 1, 0, 8);
        let verdict = match (self.script.is_cluster(), choice) {
            (false, 0..=3) => self.start_with_other_voters(),
            (false, _) if self.is_tolerated() => self.start_with_unreadable_transaction(),
            (true, 0 | 1) => self.start_with_unsupported_peers(),
            _ => Ok(()),
        };
        verdict.unwrap_or_else(|violation| self.fail(violation));
    }

    /// A single node that gets two more static voters must join them or refuse to start.
    fn start_with_other_voters(&self) -> Verdict {
        let mut topology = self.script.topology.clone();
        topology.nodes.resize(3, Default::default());
        topology.dynamic_quorum = false;
        let mut copy = self.copy(topology);
        let leads_alone = |world: &World| {
            let log = world.view(NODE).metadata_log();
            let mut all = world.brokers().filter_map(Broker::metadata_log);
            log.is_some_and(|it| it.leads)
                && all.all(|it| it.leads || it.assigned.0 == 0)
                && world.view(NODE).ready
        };
        copy.run_until(|world| leads_alone(world) || has_died(world) || world.now > PATIENCE);
        require!(!leads_alone(&copy), "a node ignores its new voters")
    }

    /// The node must start without that coordinator, which could reverse a transaction's outcome.
    fn start_with_unreadable_transaction(&self) -> Verdict {
        let mut copy = self.copy(self.script.topology.clone());
        let dir = format!("{}-0", transactions::TOPIC);
        if damage::garble_last_key(&mut copy.env.node(NODE).media, &dir).is_none() {
            return Ok(());
        }
        let serves = |node: &Broker| node.transactions().any(|(id, ..)| id.index == 0);
        match copy.restarted() {
            Ok(copy) => require!(!copy.brokers().any(serves), "{dir} skipped a bad record"),
            Err(why) => fired!("with an unreadable record in {dir}: {why}"),
        }
    }

    /// A broker whose controllers run Kafka 3.8 must name the oldest supported release.
    fn start_with_unsupported_peers(&self) -> Verdict {
        let mut topology = self.script.topology.clone();
        if topology.nodes.iter().all(|it| it.role != Role::Broker) {
            return Ok(());
        }
        topology.nodes.iter_mut().for_each(|it| it.older = true);
        let mut copy = self.copy(topology);
        copy.env.net.imitate_kafka_3_8();
        copy.lines = Lines::new(true);
        let (mut read, mut has_warned) = (0, false);
        copy.run_until(|world| {
            let lines = world.lines.lines();
            let new = &lines[std::mem::replace(&mut read, lines.len())..];
            has_warned |= new.iter().any(|it| it.contains("Kafka 3.9"));
            has_warned || world.now > PATIENCE
        });
        require!(has_warned, "no node reports that its peers are too old")
    }
}
