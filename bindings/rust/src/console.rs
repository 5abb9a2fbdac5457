//! Starts the web console of an embedded broker or cluster.

use ottla_console::{Console, Listener, Target};
use ottla_runtime::configuration::Configuration;
use ottla_runtime::console::ClientRoute;

use crate::error::{Error, ErrorKind};

/// Starts the console if the configuration has one. It connects through the listener at position
/// `first`, the first for clients. `addresses` are those of the clients' listeners on all nodes.
pub(crate) fn start(
    node: &Configuration,
    first: usize,
    addresses: &[String],
    authority: Option<&str>,
) -> Result<Option<Console>, Error> {
    let Some(settings) = &node.console else {
        return Ok(None);
    };
    let listener = Listener::bind(settings, "console-").map_err(Error::invalid)?;
    let mut route = ClientRoute::to(first, &node.listeners, &node.security, &node.statics);
    let protocol = node.listeners.protocol(&node.listeners.client[first].name);
    if let Some(pem) = authority.filter(|_| protocol.uses_tls()) {
        route
            .settings
            .retain(|(key, _)| !key.starts_with("ssl.truststore."));
        route.settings.push(("ssl.ca.pem".into(), pem.into()));
    }
    // The addresses are ordered by node, then by listener.
    let addresses = addresses
        .iter()
        .step_by(node.listeners.client.len() - first);
    let bootstrap = addresses.cloned().collect::<Vec<_>>().join(",");
    let console = listener.serve(Target::of_node(&bootstrap, route)?);
    let failed = |why| {
        Error::new(
            ErrorKind::Broken,
            format!("cannot start the console: {why}"),
        )
    };
    console.map(Some).map_err(failed)
}
