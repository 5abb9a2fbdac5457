//! Words to the other nodes and back: what the quorum, this node's own partitions and clients want of them, and what they have answered.

use std::sync::Arc;

use ottla_machine::{Effects, Event, NodeId, Now};
use ottla_protocol::ErrorCode;
use ottla_quorum::PeerResponse;
use ottla_shard::ShardCommand;

use crate::Broker;
use crate::cluster;
use crate::peers::{PeerAnswered, PeerCall, Peers};

impl Broker {
    /// Of a connection that this node has asked for.
    pub(super) fn on_peer(&mut self, now: Now, event: Event<Broker>, fx: &mut Effects<Broker>) {
        let Some(peers) = &mut self.peers else { return };
        match event {
            Event::Opened(conn, _) => peers.on_opened(now, conn),
            Event::Received(conn, bytes) => peers.on_received(now, conn, bytes, fx),
            Event::Closed(conn, why) => peers.on_closed(now, conn, why),
            Event::Sent(..) | Event::Command(_) | Event::Done(..) => {}
        }
    }

    /// A broker's connection to this controller has ended. Where nobody listens any more, its process is gone, and its partitions need not wait until its
    /// session ends; a broker that is only hard to reach keeps it.
    pub(super) fn probe(&mut self, now: Now, node: NodeId) {
        let context = &self.front_mut().context;
        let (config, image) = (Arc::clone(&context.config), Arc::clone(&context.image));
        let leads = !context.controller_is_elsewhere;
        let expected = image.broker(node).is_some_and(|broker| !broker.fenced);
        let at = cluster::between_brokers(&config, &image, node);
        if let Some(at) = at.filter(|_| leads && expected) {
            self.peers_mut().ask(now, &at, PeerCall::Probe(node));
        }
    }

    /// What the other nodes have answered, and what clients want of the one that is the controller.
    pub(super) fn carry_peers(&mut self, now: Now, fx: &mut Effects<Broker>) -> bool {
        let mut moved = false;
        while let Some((ticket, request)) = self.front_mut().context.raft.pop_front() {
            match &mut self.metadata_node {
                Some(node) => node.on_raft_request(now, ticket, request, fx),
                None => {
                    let refusal = PeerResponse::refusal(ErrorCode::BrokerNotAvailable);
                    self.front_mut().on_raft(now, ticket, refusal);
                }
            }
            moved = true;
        }
        while let Some(call) = self.front_mut().context.forwarded.next(now) {
            match self.metadata_node_mut().elsewhere().cloned() {
                Some(at) => self.peers_mut().ask(now, &at, PeerCall::Forwarded(call)),
                None if self.metadata_node_mut().leads() => {
                    self.front_mut().context.controller_is_elsewhere = false;
                    self.front_mut().perform(now, call, fx);
                    moved = true;
                }
                None => self.front_mut().on_forwarded(now, call, None),
            }
        }
        while let Some((node, id, request)) = self.front_mut().context.calls.others.pop_front() {
            let image = Arc::clone(&self.image);
            let at = cluster::between_brokers(&self.front_mut().context.config, &image, node);
            match at {
                Some(at) => self
                    .peers_mut()
                    .ask(now, &at, PeerCall::Called(id, request)),
                None => self.front_mut().on_called(now, id, None),
            }
            moved = true;
        }
        while let Some(node) = self.front_mut().context.silent.pop() {
            self.probe(now, node);
        }
        while let Some(answered) = self.peers.as_mut().and_then(Peers::answered) {
            match answered {
                PeerAnswered::Raft(number, response) => {
                    if let Ok(response) = &response {
                        self.quorum_contact.on_response(now.mono, response);
                    }
                    self.metadata_node_mut()
                        .on_raft_response(now, number, response, fx);
                }
                PeerAnswered::LeaderGone(number) => {
                    self.metadata_node_mut().on_leader_gone(now, number, fx);
                }
                PeerAnswered::Controller(ticket, response) => self
                    .metadata_node_mut()
                    .on_controller(now, ticket, response, fx),
                PeerAnswered::Forwarded(call, body) => {
                    self.front_mut().on_forwarded(now, call, body)
                }
                PeerAnswered::Called(id, body) => self.front_mut().on_called(now, id, body),
                PeerAnswered::Cluster(from, answer) => self.on_cluster(now, &from, answer, fx),
                PeerAnswered::Gone(node) => self.metadata_node_mut().on_gone(now, node, fx),
                PeerAnswered::Unclear(again) => {
                    again.into_iter().for_each(|node| self.probe(now, node));
                }
                PeerAnswered::Replicated(leader, number, fetched) => {
                    self.on_replicated(now, (leader, number), fetched);
                }
                PeerAnswered::EndOffsets(leader, offsets) => {
                    self.end_offsets.on_response(now.mono, leader, offsets);
                }
                PeerAnswered::Bounds(Ok(next)) => self.ask_bounds(now, next),
                PeerAnswered::Bounds(Err((leader, number, fetched))) => {
                    self.ask_shard(now, ShardCommand::Fetched(leader, number, Some(fetched)));
                }
            }
            moved = true;
        }
        moved
    }
}
