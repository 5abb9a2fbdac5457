//! The interface through which a console or an API uses the node in its process. `ottla-runtime`
//! implements it for `NodeHandle`.
//!
//! It gives no access to records or metadata: a tool reaches those only through a listener.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use ottla_pki::{ClientKeys, ServerKeys};

use crate::address::Address;

/// A running node. A listener is identified by its position among the client listeners.
pub trait LocalNode: Send + Sync + 'static {
    /// The TLS keys of a listener, if the node uses TLS.
    fn server_keys(&self, listener: usize) -> Option<ServerKeys>;

    /// The TLS keys that verify a listener, if the node uses TLS. They omit its certificate.
    fn client_keys(&self, listener: usize) -> Option<ClientKeys>;

    /// Where clients in this process dial a listener. It may resolve a name, so it blocks.
    fn redirects(&self, _listener: usize) -> Vec<Redirect> {
        Vec::new()
    }

    /// Takes a snapshot for the callers of the listener with this name. It blocks, and returns
    /// `None` if the node has stopped or has no route to any broker.
    fn host_rules(&self, listener: &str) -> Option<Box<dyn HostRules>>;

    /// Adds a line to the node's audit log.
    fn audit(&self, event: RegistryEvent);
}

/// How a client in a node's process reaches a listener. The advertised address may exist only
/// outside of the node's container, or lead to another broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Redirect {
    /// The address in the cluster's metadata.
    pub advertised: Address,
    /// The address to dial instead.
    pub local: SocketAddr,
}

/// A snapshot of the ACLs that name a host.
pub trait HostRules: Send + Sync {
    /// Whether a caller at `peer` would gain a permission from the node's address. `is_user` says
    /// whether a user name can be the caller's.
    fn would_bypass(&self, peer: IpAddr, is_user: &dyn Fn(&str) -> bool) -> bool;
}

/// Whether the address is 127.0.0.1 or ::1.
pub fn is_localhost(address: IpAddr) -> bool {
    address == Ipv4Addr::LOCALHOST || address == Ipv6Addr::LOCALHOST
}

/// A request that the node's Schema Registry has served.
#[derive(Clone, Debug)]
pub struct RegistryEvent {
    /// The caller's name without `User:`, unless the cluster has no logins.
    pub user: Option<String>,
    /// The caller's address.
    pub address: IpAddr,
    /// The method and the path, such as `DELETE /subjects/orders-value`.
    pub request: String,
    /// What the registry has done.
    pub outcome: RegistryOutcome,
}

/// The result of a request to the registry.
#[derive(Clone, Debug)]
pub enum RegistryOutcome {
    /// The caller lacks a permission, which the message names.
    Denied(String),
    /// The registry has changed.
    Changed,
    /// The write has failed, and may still take effect.
    Unknown,
}
