//! Connections between nodes, and the faults that only they have.
//!
//! A node that opens a connection is the client of an ordinary link. This module gives that end
//! the socket interface that hosts use, and passes its bytes through a [`Tap`].

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use ottla_machine::{CloseReason, Endpoint};

use super::link::State;
use super::pipe::take_front;
use super::tap::{Rpc, Tap, older_registration};
use super::{
    ClientSocketEvent, Got, Link, Net, NetContext, NodeId, Notification, SocketEvent, Took,
};
use crate::script::topology;
use crate::script::{Nanos, Role, Topology};

/// The names and ports of a broker's listeners.
pub const LISTENERS: [(&str, u16); 2] = [("PLAINTEXT", 9092), ("OTHER", 9093)];
/// The port of a controller's listener.
pub const CONTROLLER_PORT: u16 = 9090;

/// Added to a node's id to get its id as a client.
const DIALERS: u32 = 1 << 23;
/// The listener index of a port on which nothing listens.
const NO_LISTENER: u16 = u16::MAX;

/// The node behind a client id, if it is one.
pub(super) fn dialer(client: u32) -> Option<NodeId> {
    client.checked_sub(DIALERS).map(|id| NodeId(id as i32))
}

/// The end of a connection at the node that opened it.
#[derive(Clone, Debug, Default)]
struct Dialed {
    node: NodeId,
    unread: VecDeque<Bytes>,
    /// The peer has closed the connection after the unread bytes.
    finished: bool,
    tap: Tap,
}

/// The state of the network between nodes.
#[derive(Clone, Debug, Default)]
pub(super) struct Peers {
    topology: Topology,
    dialed: BTreeMap<Link, Dialed>,
    /// Until when packets are dropped, by sender and receiver.
    cuts: BTreeMap<(NodeId, NodeId), Nanos>,
    refusing_until: BTreeMap<NodeId, Nanos>,
    /// Until when a firewall drops the packets to each node's broker ports.
    blocked_until: BTreeMap<NodeId, Nanos>,
    /// Whether the older nodes reject pre-votes yet. Kafka's voters are formatted, so they are
    /// never asked whether they are empty, as those of a new static quorum are.
    imitates: bool,
    are_too_old: bool,
    is_healed: bool,
    observed: Vec<Rpc>,
}

impl Peers {
    pub(super) fn new(topology: &Topology) -> Peers {
        Peers {
            topology: topology.clone(),
            imitates: topology.dynamic_quorum,
            ..Peers::default()
        }
    }

    pub(super) fn cut_until(&self, from: NodeId, to: NodeId) -> Nanos {
        self.cuts.get(&(from, to)).copied().unwrap_or(0)
    }

    /// Until when a firewall drops the packets of this connection.
    pub(super) fn blocked_until(&self, link: &State) -> Nanos {
        let is_broker_port = self.topology.node(link.node).role.is_broker()
            && usize::from(link.listener) < LISTENERS.len();
        match self.blocked_until.get(&link.node) {
            Some(until) if is_broker_port => *until,
            _ => 0,
        }
    }

    /// Whether the connection attempt is refused although the process may be running.
    pub(super) fn refuses(&self, dialer: NodeId, link: &State, now: Nanos) -> bool {
        let target = self.topology.node(link.node);
        let firewalled = target.firewalled
            && self.topology.node(dialer).role == Role::Controller
            && target.role.is_broker()
            && usize::from(link.listener) < LISTENERS.len();
        firewalled
            || link.listener == NO_LISTENER
            || self.refusing_until.get(&link.node) > Some(&now)
    }

    pub(super) fn recv(&mut self, link: Link, most: usize) -> Got {
        let Some(end) = self.dialed.get_mut(&link) else {
            return Got::Broken;
        };
        match take_front(&mut end.unread, most) {
            Some(bytes) => Got::Bytes(bytes),
            None if end.finished => Got::Finished,
            None => Got::Nothing,
        }
    }

    /// Removes a connection that a node has opened. Returns whether it existed.
    pub(super) fn forget(&mut self, link: Link) -> bool {
        let end = self.dialed.remove(&link);
        end.inspect(|end| end.tap.closed(&mut self.observed))
            .is_some()
    }

    pub(super) fn heal(&mut self) {
        self.is_healed = true;
        self.cuts = Default::default();
        self.refusing_until = Default::default();
        self.blocked_until = Default::default();
    }

    /// The node and the index of its listener at this address.
    fn resolve(&self, to: &Endpoint) -> (NodeId, u16) {
        let node = topology::node_at(&to.host).filter(|id| self.topology.ids().any(|it| it == *id));
        let node = node.unwrap_or_else(|| panic!("a node connects to the unknown host {to:?}"));
        let role = self.topology.node(node).role;
        let clients = LISTENERS.iter().filter(|_| role.is_broker());
        let controller = role.is_controller().then_some(CONTROLLER_PORT);
        let mut ports = clients.map(|(_, port)| *port).chain(controller);
        let listener = ports.position(|port| port == to.port);
        (node, listener.map_or(NO_LISTENER, |at| at as u16))
    }
}

impl Net {
    /// Makes the older nodes too old for Ottla.
    pub fn imitate_kafka_3_8(&mut self) {
        self.between_nodes.are_too_old = true;
    }

    /// Opens a connection from one node to another. The node gets `Connected` or `Gone`.
    pub fn dial(&mut self, node: NodeId, to: &Endpoint, ctx: &mut NetContext<'_>) -> Link {
        let (target, listener) = self.between_nodes.resolve(to);
        let link = self.connect(DIALERS + node.0 as u32, target, listener, ctx);
        let older = self.between_nodes.topology.node(target).older;
        let mut tap = Tap::new(node, target, link, older);
        tap.offers_pre_vote = !self.between_nodes.imitates;
        tap.is_too_old = self.between_nodes.are_too_old;
        let end = Dialed {
            node,
            tap,
            ..Dialed::default()
        };
        self.between_nodes.dialed.insert(link, end);
        link.outbound()
    }

    /// The cluster is founded. From now on, older nodes reject pre-votes on new connections.
    pub fn on_founded(&mut self) {
        self.between_nodes.imitates = true;
    }

    /// Drops the packets from one node to another until then.
    pub fn cut_between(&mut self, from: NodeId, to: NodeId, until: Nanos) {
        let cut = self.between_nodes.cuts.entry((from, to)).or_default();
        *cut = until.max(*cut);
    }

    /// Drops the packets of other nodes to this one's broker ports until then.
    pub fn block_broker_ports(&mut self, node: NodeId, until: Nanos) {
        let blocked = self.between_nodes.blocked_until.entry(node).or_default();
        *blocked = until.max(*blocked);
    }

    /// Refuses the connections of other nodes to this one until then.
    pub fn refuse(&mut self, node: NodeId, until: Nanos) {
        self.between_nodes.refusing_until.insert(node, until);
    }

    /// The connections between nodes, each with the node that opened it and its peer.
    pub fn peer_links(&self) -> impl Iterator<Item = (Link, NodeId, NodeId)> {
        let links = self.links.iter();
        links.filter_map(|(link, state)| Some((*link, dialer(state.client)?, state.node)))
    }

    /// Takes the requests and responses between nodes since the last call.
    pub fn take_rpcs(&mut self) -> Vec<Rpc> {
        std::mem::take(&mut self.between_nodes.observed)
    }

    /// The sender's kernel buffers everything, so it may deliver long after the sender gave up.
    pub(super) fn send_dialed(
        &mut self,
        link: Link,
        parts: &[Bytes],
        ctx: &mut NetContext<'_>,
    ) -> Took {
        let nodes = &mut self.between_nodes;
        let Some(end) = nodes.dialed.get_mut(&link) else {
            return Took::Broken;
        };
        let bytes = match parts {
            [part] => part.clone(),
            parts => parts.concat().into(),
        };
        let is_older = nodes.topology.node(end.node).older;
        let rewritten = is_older.then(|| older_registration(&bytes)).flatten();
        let bytes = rewritten.unwrap_or(bytes);
        let length = bytes.len();
        end.tap.sent(bytes.clone(), ctx.now, &mut nodes.observed);
        self.client_send(link, bytes, ctx);
        Took::Some(length)
    }

    /// Closes the connections that a dead process had opened.
    pub(super) fn close_dialed(&mut self, node: NodeId, ctx: &mut NetContext<'_>) {
        let dialed = &mut self.between_nodes.dialed;
        let own: Vec<_> = dialed.extract_if(.., |_, end| end.node == node).collect();
        for (link, end) in own {
            end.tap.closed(&mut self.between_nodes.observed);
            self.client_close(link, ctx);
        }
    }

    /// Converts the events of `out[from..]` that address a node as a client into socket events.
    pub(super) fn hand_to_dialers(&mut self, out: &mut Vec<Notification>, from: usize) {
        let mut position = 0;
        out.retain_mut(|notification| {
            position += 1;
            let Notification::Client(client, event) = notification else {
                return true;
            };
            let Some(node) = dialer(*client).filter(|_| position > from) else {
                return true;
            };
            let event = self.socket_event(event);
            event
                .map(|event| *notification = Notification::Node(node, event))
                .is_some()
        });
    }

    fn socket_event(&mut self, event: &ClientSocketEvent) -> Option<SocketEvent> {
        let nodes = &mut self.between_nodes;
        match event {
            ClientSocketEvent::Connected(link) => {
                let address = topology::host(self.links.get(link)?.node);
                Some(SocketEvent::Connected(link.outbound(), address.into()))
            }
            ClientSocketEvent::Received(link, bytes) => {
                let end = nodes.dialed.get_mut(link)?;
                let was_empty = end.unread.is_empty();
                end.tap.injects_faults = !nodes.is_healed;
                end.tap
                    .received(bytes.clone(), &mut end.unread, &mut nodes.observed);
                (was_empty && !end.unread.is_empty())
                    .then_some(SocketEvent::Readable(link.outbound()))
            }
            ClientSocketEvent::HungUp(_) => None,
            ClientSocketEvent::Gone(link) => match self.links.get(link)?.lost_by? {
                CloseReason::Eof => {
                    nodes.dialed.get_mut(link)?.finished = true;
                    Some(SocketEvent::Readable(link.outbound()))
                }
                why => nodes
                    .forget(*link)
                    .then_some(SocketEvent::Gone(link.outbound(), why)),
            },
        }
    }
}
