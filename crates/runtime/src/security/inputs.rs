//! What the security checks read besides the validated settings.

use std::path::Path;

use crate::address::{Address, host_name};
use crate::listeners::Listeners;
use crate::quorum::Quorum;
use crate::settings::Settings;

/// The parts of the configuration that security depends on.
#[derive(Clone, Copy)]
pub(crate) struct Inputs<'a> {
    pub settings: &'a Settings,
    pub listeners: &'a Listeners,
    pub quorum: &'a Quorum,
    /// The first data directory, unless the node runs in memory.
    pub directory: Option<&'a Path>,
}

/// A listener on which the node accepts connections.
pub(super) struct Served<'a> {
    /// Its index in the driver and in the broker.
    pub index: u16,
    pub name: &'a str,
    pub bind: &'a Address,
    /// The advertised host.
    pub host: String,
}

impl<'a> Inputs<'a> {
    /// Whether the node binds a listener or connects to it. A single node may do neither with the
    /// controller listeners.
    pub(super) fn uses(self, listener: &str) -> bool {
        self.listeners.controller_names().all(|it| it != listener)
            || self.quorum.settings.is_multi_node()
    }

    /// The listeners in use that are not PLAINTEXT.
    pub(super) fn secured(self) -> Vec<&'a str> {
        let all = self.listeners.protocols.iter();
        let secured = all.filter(|(name, protocol)| protocol.is_secured() && self.uses(name));
        secured.map(|(name, _)| &**name).collect()
    }

    /// The client listeners, then the controller listeners.
    pub(super) fn served(self) -> Vec<Served<'a>> {
        let listeners = self.listeners;
        let clients = listeners.client.iter();
        let clients = clients.map(|it| (&it.name, &it.bind, it.advertised.as_ref()));
        let controller = listeners.controller_bind.as_ref();
        let controller = controller.filter(|_| self.quorum.listens);
        let controller = controller.map(|bind| {
            (
                &listeners.controller_name,
                bind,
                Some(&listeners.controller),
            )
        });
        let others = listeners.other_controllers.iter();
        let others = others.filter(|_| self.quorum.listens);
        let others = others.map(|it| (&it.name, &it.bind, it.advertised.as_ref()));
        let all = clients.chain(controller).chain(others);
        let mut served = Vec::new();
        for (index, (name, bind, advertised)) in (0..).zip(all) {
            let host = match &*advertised.unwrap_or(bind).host {
                "" => host_name(),
                host => host.to_owned(),
            };
            served.push(Served {
                index,
                name,
                bind,
                host,
            });
        }
        served
    }
}
