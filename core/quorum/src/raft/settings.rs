//! Quorum settings: the other nodes and the timeouts.

use ottla_machine::{Endpoint, NodeId};

/// The settings of a quorum with other nodes, by Kafka's names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumSettings {
    /// Whether `process.roles` includes `controller`. Without that role a node is always an
    /// observer.
    pub controller: bool,
    /// `controller.quorum.voters`: the voters while the log does not name them (kraft.version 0).
    pub voters: Vec<(NodeId, Endpoint)>,
    /// `controller.quorum.bootstrap.servers`: the nodes to query while the leader is unknown.
    pub bootstrap_servers: Vec<Endpoint>,
    /// Whether other nodes may join although none is configured: the controller listener is served.
    pub open: bool,
    /// `controller.quorum.auto.join.enable`: a controller that has caught up becomes a voter.
    pub auto_join: bool,
    /// `controller.quorum.election.timeout.ms`. A random delay of up to the same length is added.
    pub election_timeout_ms: i64,
    /// `controller.quorum.election.backoff.max.ms`.
    pub election_backoff_max_ms: i64,
    /// `controller.quorum.fetch.timeout.ms`: a voter runs for election after this long without a
    /// response from the leader. A leader resigns after 1.5 times this without fetches from a
    /// majority.
    pub fetch_timeout_ms: i64,
    /// `controller.quorum.retry.backoff.ms`: the delay before retrying an unresponsive node.
    pub retry_backoff_ms: i64,
}

impl Default for QuorumSettings {
    /// Kafka's defaults.
    fn default() -> QuorumSettings {
        QuorumSettings {
            controller: true,
            voters: Vec::new(),
            bootstrap_servers: Vec::new(),
            open: false,
            auto_join: false,
            election_timeout_ms: 1000,
            election_backoff_max_ms: 1000,
            fetch_timeout_ms: 2000,
            retry_backoff_ms: 20,
        }
    }
}

impl QuorumSettings {
    /// Whether the quorum has or may get other nodes.
    pub fn is_multi_node(&self) -> bool {
        self.open || self.names_others()
    }

    /// The controllers from which `node` learns the cluster id when its directory is empty.
    pub fn discovery_endpoints(&self, node: NodeId) -> Vec<Endpoint> {
        let voters = self.voters.iter().filter(|(id, _)| *id != node);
        let servers = self.bootstrap_servers.iter();
        servers.chain(voters.map(|(_, at)| at)).cloned().collect()
    }

    /// Whether the configuration lists voters or bootstrap servers.
    pub(crate) fn names_others(&self) -> bool {
        !self.voters.is_empty() || !self.bootstrap_servers.is_empty()
    }
}
