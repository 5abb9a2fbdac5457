//! Gives the node's console and APIs its TLS keys, its local addresses, its ACLs for hosts and its audit log.

use std::net::IpAddr;

use ottla_broker::BrokerCommand;
use ottla_pki::{ClientKeys, ServerKeys};
use ottla_settings::local_node::{HostRules, RegistryEvent, RegistryOutcome};

use crate::host_acls::HostAcls;
use crate::node::NodeHandle;

pub use ottla_settings::local_node::{LocalNode, Redirect};

impl LocalNode for NodeHandle {
    fn server_keys(&self, listener: usize) -> Option<ServerKeys> {
        NodeHandle::server_keys(self, listener)
    }

    fn client_keys(&self, listener: usize) -> Option<ClientKeys> {
        NodeHandle::client_keys(self, listener, false)
    }

    fn redirects(&self, listener: usize) -> Vec<Redirect> {
        self.listeners.redirect(listener).into_iter().collect()
    }

    fn host_rules(&self, listener: &str) -> Option<Box<dyn HostRules>> {
        Some(Box::new(HostAcls::read(self, listener)?))
    }

    fn audit(&self, event: RegistryEvent) {
        let outcome = match event.outcome {
            RegistryOutcome::Denied(why) => ottla_broker::RegistryOutcome::Denied(why),
            RegistryOutcome::Changed => ottla_broker::RegistryOutcome::Changed,
            RegistryOutcome::Unknown => ottla_broker::RegistryOutcome::Unknown,
        };
        let event = ottla_broker::RegistryEvent {
            user: event.user,
            address: event.address,
            request: event.request,
            outcome,
        };
        self.command(BrokerCommand::Audit(Box::new(event)));
    }
}

impl HostRules for HostAcls {
    fn would_bypass(&self, peer: IpAddr, is_user: &dyn Fn(&str) -> bool) -> bool {
        HostAcls::would_bypass(self, peer, is_user)
    }
}

/// The nodes of an embedded cluster, which share their settings. The first one stands for all, but
/// clients dial each of them locally.
pub struct LocalCluster {
    first: NodeHandle,
    others: Vec<NodeHandle>,
}

impl LocalCluster {
    /// The nodes must keep their ports when they restart.
    pub fn new(first: NodeHandle, others: Vec<NodeHandle>) -> LocalCluster {
        LocalCluster { first, others }
    }
}

impl LocalNode for LocalCluster {
    fn server_keys(&self, listener: usize) -> Option<ServerKeys> {
        self.first.server_keys(listener)
    }

    fn client_keys(&self, listener: usize) -> Option<ClientKeys> {
        self.first.client_keys(listener, false)
    }

    fn redirects(&self, listener: usize) -> Vec<Redirect> {
        let nodes = [&self.first].into_iter().chain(&self.others);
        nodes.flat_map(|it| it.redirects(listener)).collect()
    }

    fn host_rules(&self, listener: &str) -> Option<Box<dyn HostRules>> {
        self.first.host_rules(listener)
    }

    fn audit(&self, event: RegistryEvent) {
        self.first.audit(event);
    }
}
