//! The nodes of a script: their roles, racks and settings, and the kind of their quorum.

use std::collections::BTreeMap;

use ottla_machine::NodeId;
use serde::{Deserialize, Serialize};

/// The largest number of nodes that the observer and the oracles support.
pub const MAX_NODES: usize = 5;

/// The nodes of a run. The default is a single node.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct Topology {
    /// The nodes, in the order of their ids, which start at 1.
    pub nodes: Vec<NodeScript>,
    /// Whether the voters are stored in the metadata log and join automatically (KIP-853).
    /// Otherwise every node lists them in `controller.quorum.voters`.
    #[serde(default)]
    pub dynamic_quorum: bool,
    /// Whether to inject disk losses that the cluster cannot tolerate. By default they are skipped.
    #[serde(default)]
    pub exceeds_tolerance: bool,
}

/// One node.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(default)]
pub struct NodeScript {
    /// Its `process.roles`.
    pub role: Role,
    /// Settings that only this node has. They override those of the script.
    pub settings: BTreeMap<String, String>,
    /// Whether it offers other nodes only the API versions of Kafka 3.9.
    pub older: bool,
    /// How far its wall clock is ahead, in milliseconds.
    pub skew_ms: i64,
    /// Whether a firewall refuses connections from dedicated controllers to its client listeners.
    pub firewalled: bool,
    /// How many log directories it has besides the first.
    pub extra_dirs: usize,
}

impl NodeScript {
    /// The number of its log directories.
    pub fn log_dirs(&self) -> usize {
        1 + self.extra_dirs
    }
}

/// The roles of a node.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// Broker and controller.
    #[default]
    Combined,
    /// Broker only.
    Broker,
    /// Controller only.
    Controller,
}

impl Role {
    /// Whether the node serves clients.
    pub fn is_broker(self) -> bool {
        self != Role::Controller
    }

    /// Whether the node may be a voter.
    pub fn is_controller(self) -> bool {
        self != Role::Broker
    }
}

impl Default for Topology {
    fn default() -> Topology {
        Topology {
            nodes: vec![NodeScript::default()],
            dynamic_quorum: false,
            exceeds_tolerance: false,
        }
    }
}

impl Topology {
    /// Whether there is more than one node.
    pub fn is_cluster(&self) -> bool {
        self.nodes.len() > 1
    }

    /// The node with this id.
    pub fn node(&self, id: NodeId) -> &NodeScript {
        &self.nodes[index(id)]
    }

    /// The ids of all nodes.
    pub fn ids(&self) -> impl Iterator<Item = NodeId> + Clone + use<> {
        (1..=self.nodes.len() as i32).map(NodeId)
    }

    /// The ids of the nodes that serve clients.
    pub fn brokers(&self) -> impl Iterator<Item = NodeId> + Clone {
        self.ids().filter(|id| self.node(*id).role.is_broker())
    }

    /// The ids of the nodes that may be voters.
    pub fn controllers(&self) -> impl Iterator<Item = NodeId> + Clone {
        self.ids().filter(|id| self.node(*id).role.is_controller())
    }
}

/// The position of a node in a list of all nodes.
pub fn index(id: NodeId) -> usize {
    usize::try_from(id.0 - 1).expect("node ids start at 1")
}

/// A number that identifies the `count`th process of a node among those of all nodes.
pub fn life(id: NodeId, count: u32) -> u32 {
    (index(id) as u32) << 16 | count
}

/// The node that runs the process `life`.
pub fn node_of(life: u32) -> NodeId {
    NodeId((life >> 16) as i32 + 1)
}

/// The host name of a node.
pub fn host(id: NodeId) -> String {
    format!("node{}", id.0)
}

/// The node with this host name.
pub fn node_at(host: &str) -> Option<NodeId> {
    host.strip_prefix("node")?.parse().ok().map(NodeId)
}
