//! The other end of a connection: where it has connected, who it is, and what it may request.
//!
//! | role | event | next |
//! |---|---|---|
//! | Client, Node | a request of a node that has ClusterAction | Node |
//! | Client, Node | any other request | Client |
//! | QuorumGuest, QuorumNode | a request of a node that has ClusterAction | QuorumNode |
//! | QuorumGuest, QuorumNode | any other request | QuorumGuest |

use std::sync::Arc;

use ottla_machine::NodeId;

use crate::network::admission::Admission;
use crate::request::caller::Caller;
use crate::request::counters::Client;

/// What the peer is, according to its listener and its latest request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// A client, or a node that has not shown itself yet, on a client listener.
    Client,
    /// A node on a client listener, such as a follower.
    Node,
    /// A peer on the controller listener that has not shown that it is a node.
    QuorumGuest,
    /// A node on the controller listener.
    QuorumNode,
}

impl Role {
    /// Whether the latest request comes from a node that has ClusterAction.
    pub fn is_node(self) -> bool {
        matches!(self, Role::Node | Role::QuorumNode)
    }

    /// Such connections are served before clients, and until this node has left the cluster.
    pub fn uses_controller_listener(self) -> bool {
        matches!(self, Role::QuorumGuest | Role::QuorumNode)
    }
}

/// What the broker knows of a connection's peer.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    listener: u16,
    address: Box<str>,
    role: Role,
    caller: Arc<Caller>,
    admission: Admission,
    broker: Option<NodeId>,
    client: Option<Client>,
    client_id: Box<str>,
    /// The software name and version that the peer has sent before its login.
    deferred_software: Option<Box<str>>,
    is_ottla: bool,
}

impl Peer {
    /// A peer that has just connected.
    pub fn new(listener: u16, address: Box<str>, role: Role) -> Peer {
        assert!(!role.is_node(), "only a request shows a node");
        Peer {
            listener,
            caller: Caller::anonymous(&address),
            address,
            role,
            admission: Admission::Granted,
            broker: None,
            client: None,
            client_id: Box::default(),
            deferred_software: None,
            is_ottla: false,
        }
    }

    /// The listener that accepted the connection.
    pub fn listener(&self) -> u16 {
        self.listener
    }

    /// The peer's host and port.
    pub fn address(&self) -> &str {
        &self.address
    }

    pub fn role(&self) -> Role {
        self.role
    }

    /// Records whether the next request comes from a node that has ClusterAction.
    pub fn on_request(&mut self, is_node: bool) {
        self.role = match self.role {
            Role::Client | Role::Node if is_node => Role::Node,
            Role::Client | Role::Node => Role::Client,
            Role::QuorumGuest | Role::QuorumNode if is_node => Role::QuorumNode,
            Role::QuorumGuest | Role::QuorumNode => Role::QuorumGuest,
        };
    }

    /// The identity of the peer.
    pub fn caller(&self) -> &Arc<Caller> {
        &self.caller
    }

    pub fn set_caller(&mut self, caller: Arc<Caller>) {
        self.caller = caller;
    }

    /// Which of its requests may run.
    pub fn admission(&self) -> Admission {
        self.admission
    }

    pub fn set_admission(&mut self, admission: Admission) {
        self.admission = admission;
    }

    /// The broker whose heartbeats or fetches arrive on the connection.
    pub fn broker(&self) -> Option<NodeId> {
        self.broker
    }

    pub fn set_broker(&mut self, broker: NodeId) {
        self.broker = Some(broker);
    }

    /// The name under which its responses are counted, once the client has identified itself.
    pub fn client(&self) -> Option<Client> {
        self.client
    }

    pub fn set_client(&mut self, client: Client) {
        self.client = Some(client);
    }

    /// The client id of its first request.
    pub fn client_id(&self) -> &str {
        &self.client_id
    }

    pub fn set_client_id(&mut self, client_id: &str) {
        self.client_id = client_id.into();
    }

    /// Holds back the software name if the peer has not authenticated, and returns whether it does.
    pub fn defer_software(&mut self, name: &str) -> bool {
        let is_deferred = self.admission == Admission::Unauthenticated;
        if is_deferred {
            self.deferred_software = Some(name.into());
        }
        is_deferred
    }

    pub fn take_deferred_software(&mut self) -> Option<Box<str>> {
        self.deferred_software.take()
    }

    /// Whether the peer is Ottla's client or node.
    pub fn is_ottla(&self) -> bool {
        self.is_ottla
    }

    pub fn mark_ottla(&mut self) {
        self.is_ottla = true;
    }
}
