//! Protects `/metrics` on a secured node: logs each caller in, and decides which series they see.
//!
//! - A password is accepted only over TLS or from loopback, unless `http-plaintext` allows it.
//! - A series needs Describe on each topic and group in its labels. Any other label needs Describe
//!   on the cluster, unless it is in `NAMELESS`. A new label therefore starts out hidden.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use ottla_broker::{AUDIT_PREFIX, Permissions};
use ottla_machine::{Level, Note, quoted};
use ottla_metadata::acl::{CLUSTER_NAME, Operation, ResourceType};
use ottla_pki::rustls::ServerConfig;
use ottla_runtime::metrics_access::{LoginError, MetricsAccess};
use ottla_runtime::node::NodeHandle;
use ottla_web::{LoginLimiter, parse_authorization};

use crate::logging;

/// The labels whose values are numbers or Ottla's own words.
const NAMELESS: [&str; 14] = [
    "api",
    "limit",
    "method",
    "of",
    "outcome",
    "partition",
    "phase",
    "pool",
    "quota",
    "request",
    "state",
    "store",
    "type",
    "version",
];

/// The other end of a connection.
#[derive(Clone, Copy)]
pub(crate) struct Peer {
    pub address: IpAddr,
    pub uses_tls: bool,
}

impl Peer {
    /// Whether the network cannot read what the peer sends.
    fn is_private(self) -> bool {
        self.uses_tls || self.address.to_canonical().is_loopback()
    }
}

/// Why a caller gets no metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Denial {
    /// A password would cross the network in clear text.
    Unencrypted,
    NoCredentials,
    Throttled,
    Login(LoginError),
}

/// The logins of one node's endpoint.
pub struct MetricsGuard {
    access: MetricsAccess,
    node: NodeHandle,
    limiter: LoginLimiter,
}

impl MetricsGuard {
    pub(crate) fn new(access: MetricsAccess, node: NodeHandle) -> MetricsGuard {
        MetricsGuard {
            access,
            node,
            limiter: LoginLimiter::default(),
        }
    }

    /// The current keys for HTTPS, if the node has any.
    pub(crate) fn server_config(&self) -> Option<Arc<ServerConfig>> {
        self.access.server_config(&self.node)
    }

    /// Logs in the sender of a request with this `Authorization` header.
    pub(crate) async fn admit(&self, peer: Peer, header: &str) -> Result<Permissions, Denial> {
        let address = peer.address.to_canonical();
        if !peer.is_private() && !self.access.allows_plaintext {
            return Err(Denial::Unencrypted);
        }
        // A token has no user name.
        let credentials = parse_authorization(header).filter(|(user, _)| !user.is_empty());
        let (user, password) = credentials.ok_or(Denial::NoCredentials)?;
        let began = Instant::now();
        let attempt = self.limiter.begin(began, address, &user);
        attempt.map_err(|_| Denial::Throttled)?;
        let (access, node, name) = (self.access.clone(), self.node.clone(), user.clone());
        let log_in = move || access.log_in(&node, &name, &password, address);
        let result = tokio::task::spawn_blocking(log_in).await;
        // The task is cancelled only while the process exits.
        let result = result.unwrap_or(Err(LoginError::UsersUnknown));
        match result {
            Ok(_) => self.limiter.forgive(began, address),
            Err(_) => audit_failure(address, &user),
        }
        result.map_err(Denial::Login)
    }
}

/// The limiter bounds the number of these lines.
fn audit_failure(address: IpAddr, user: &str) {
    let text = format!(
        "{AUDIT_PREFIX}event=login-failed principal=\"User:ANONYMOUS\" address={address} \
         api=Metrics user={}",
        quoted(user)
    );
    let level = Level::Info;
    logging::note(Note { level, text });
}

/// Whether a caller may see a series with this label.
pub(crate) fn may_see(permissions: &Permissions, label: &str, value: &str) -> bool {
    let (kind, name) = match label {
        _ if NAMELESS.contains(&label) => return true,
        "topic" => (ResourceType::Topic, value),
        "consumergroup" | "group" => (ResourceType::Group, value),
        _ => (ResourceType::Cluster, CLUSTER_NAME),
    };
    permissions.allows(Operation::Describe, kind, name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_from_other_machines_need_tls() {
        for (address, uses_tls, expected) in [
            ("192.0.2.1", false, false),
            ("::ffff:192.0.2.1", false, false),
            ("192.0.2.1", true, true),
            ("::ffff:127.0.0.1", false, true),
            ("::1", false, true),
        ] {
            let address = address.parse().unwrap();
            let peer = Peer { address, uses_tls };
            assert_eq!(peer.is_private(), expected, "{address}");
        }
    }
}
