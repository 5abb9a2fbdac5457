//! The cluster that a console shows, and the connection that a login opens to it.

use std::net::SocketAddr;

use ottla_client::Error;
use ottla_operations::connection::Connection;
use ottla_settings::local_node::LocalNode;
use ottla_settings::routes::ClientRoute;
use ottla_web::{HostCheck, OAUTH, PASSWORD_MECHANISMS, RegistryAccess};

/// The cluster that a console shows. It holds no SASL credentials.
#[derive(Clone, Debug)]
pub struct Target {
    pub(crate) connection: Connection,
    /// The SASL mechanisms that users can choose. Without any, they log in with the access token.
    pub(crate) mechanisms: Vec<String>,
    /// Whether the console rejects all changes.
    pub read_only: bool,
    /// The id that the cluster must have.
    pub cluster_id: Option<String>,
    /// The Schema Registry, if there is one.
    pub registry: Option<RegistryAccess>,
    /// The address to dial instead of the host in its URL, which may exist only outside.
    pub registry_address: Option<SocketAddr>,
    /// Set if the console runs in a node that enforces ACLs.
    pub hosts: Option<HostCheck>,
}

impl Target {
    /// The cluster of a connection. Its SASL credentials are dropped: each user supplies their own.
    pub fn new(mut connection: Connection) -> Target {
        let configured = connection.get("sasl.mechanism");
        let configured = configured.map(|it| it.trim().to_ascii_uppercase());
        let mut mechanisms: Vec<String> = configured.into_iter().collect();
        for name in PASSWORD_MECHANISMS.into_iter().chain([OAUTH]) {
            if !mechanisms.iter().any(|it| it == name) {
                mechanisms.push(name.to_owned());
            }
        }
        mechanisms.retain(|_| connection.uses_sasl());
        connection.retain(|it| {
            !matches!(it.role, "sasl" | "oauth") || it.name == "sasl.oauthbearer.extensions"
        });
        Target {
            connection,
            mechanisms,
            read_only: false,
            cluster_id: None,
            registry: None,
            registry_address: None,
            hosts: None,
        }
    }

    /// The cluster of a node that clients reach at `bootstrap`.
    pub fn of_node(
        node: &impl LocalNode,
        bootstrap: &str,
        route: ClientRoute,
    ) -> Result<Target, Error> {
        let mut connection = Connection::new(bootstrap);
        connection.keys = node.client_keys(route.listener);
        for it in node.redirects(route.listener) {
            connection.redirect(&it.advertised.host, it.advertised.port, it.local);
        }
        for (name, value) in route.settings {
            connection.set(&name, value)?;
        }
        let mut target = Target::new(connection);
        target.mechanisms.retain(|it| route.mechanisms.contains(it));
        if target.connection.uses_sasl() && target.mechanisms.is_empty() {
            return Err(Error::invalid(
                "the listener has no SASL mechanism that the console supports",
            ));
        }
        if target.connection.get("security.protocol") != Some("PLAINTEXT") {
            // A command needs more than the address, and only the user knows the file's name.
            let flags = ["--command-config", "client.properties"].map(String::from);
            target.connection.flags.extend(flags);
        }
        Ok(target)
    }
}
