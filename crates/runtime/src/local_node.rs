//! Gives the node's console and APIs its TLS keys, its ACLs for hosts and its audit log.

use std::net::IpAddr;

use ottla_broker::BrokerCommand;
use ottla_pki::{ClientKeys, ServerKeys};
use ottla_settings::local_node::{HostRules, LocalNode, RegistryEvent, RegistryOutcome};

use crate::host_acls::HostAcls;
use crate::node::NodeHandle;

impl LocalNode for NodeHandle {
    fn server_keys(&self, listener: usize) -> Option<ServerKeys> {
        NodeHandle::server_keys(self, listener)
    }

    fn client_keys(&self, listener: usize) -> Option<ClientKeys> {
        NodeHandle::client_keys(self, listener, false)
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
