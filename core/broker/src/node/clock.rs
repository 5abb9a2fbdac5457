//! Connects the [wall clock](crate::health::wall_clock) to the node: it corrects the time of every
//! step, chooses the nodes to compare with, and sends the queries.

use ottla_machine::{Emit, NodeId, Now};

use super::{Broker, NodeState};
use crate::health::wall_clock::Witness;
use crate::limits;
use crate::peers::PeerCall;
use crate::security::security_config::Destination;
use crate::state::cluster::inter_broker_endpoint;

impl Broker {
    /// The time that the node's parts get instead of the driver's.
    pub(super) fn read_clock(&mut self, system: Now, fx: &mut impl Emit) -> Now {
        if let Some(front) = &mut self.front {
            front.context.system_clock = system.wall;
        }
        let serves = matches!(self.state, NodeState::Serving);
        self.clock.read(system, serves, fx)
    }

    /// Chooses the voters and a few brokers. A dedicated controller has no route to brokers.
    pub(super) fn choose_witnesses(&mut self) {
        let Some(front) = &self.front else { return };
        let config = &front.context.config;
        let mut witnesses = Vec::new();
        for voter in &front.context.quorum.nodes {
            let node = NodeId(voter.id);
            if node != config.node_id
                && let Some(at) = voter.endpoint.clone()
            {
                let listener = Destination::Controller;
                witnesses.push(Witness { node, at, listener });
            }
        }
        let most = match config.listeners.is_empty() {
            true => 0,
            false => witnesses.len() + limits::CLOCK_BROKERS,
        };
        // Each broker starts after its own id, which spreads the queries.
        let mut brokers: Vec<_> = self.image.brokers().collect();
        brokers.sort_by_key(|it| (it.fenced, it.id < config.node_id, it.id));
        for broker in brokers {
            // A fenced broker may be gone for good, or be restarting together with this node.
            if witnesses.len() >= most || (broker.fenced && !witnesses.is_empty()) {
                break;
            }
            let node = broker.id;
            let is_new = node != config.node_id && witnesses.iter().all(|it| it.node != node);
            if is_new && let Some(at) = inter_broker_endpoint(config, &self.image, node) {
                let listener = Destination::Broker;
                witnesses.push(Witness { node, at, listener });
            }
        }
        // Until a starting node has caught up, its metadata may lack the other nodes.
        let is_starting = matches!(
            self.state,
            NodeState::New | NodeState::Booting(_) | NodeState::Opening
        );
        if !is_starting || !witnesses.is_empty() {
            self.clock.set_witnesses(witnesses);
        }
    }

    pub(super) fn query_clocks(&mut self, now: Now) {
        while let Some(query) = self.clock.next_query(now.mono) {
            let at = query.witness.at.clone();
            self.peers_mut().send(now, &at, PeerCall::Clock(query));
        }
    }
}
