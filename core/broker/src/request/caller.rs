//! The sender of a request, as its connection or its envelope has established it. Authorization,
//! quotas and the audit log all use this identity.

use core::net::{IpAddr, SocketAddr};
use std::fmt;
use std::sync::Arc;

/// Kafka's `KafkaPrincipal`, such as `User:alice`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Principal(Arc<str>);

impl Principal {
    /// `kind` must not contain a colon.
    pub fn new(kind: &str, name: &str) -> Principal {
        Principal(format!("{kind}:{name}").into())
    }

    pub fn user(name: &str) -> Principal {
        Principal::new("User", name)
    }

    /// The principal of a connection that has not authenticated.
    pub fn anonymous() -> Principal {
        Principal::user("ANONYMOUS")
    }

    /// The type and the name.
    pub fn parts(&self) -> (&str, &str) {
        self.0.split_once(':').expect("a principal has a type")
    }

    /// The form that ACLs and `super.users` use.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// How a caller has proved its principal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Proof {
    /// The caller is anonymous.
    None,
    /// A client certificate, or a SASL login other than with a delegation token.
    Credential,
    /// A delegation token.
    Token,
    /// The caller is this node, which needs no authorization.
    ThisNode,
}

/// The sender of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Caller {
    pub principal: Principal,
    /// The client's IP address, if it is known. An IPv4-mapped address is in its IPv4 form.
    pub address: Option<IpAddr>,
    pub proof: Proof,
}

impl Caller {
    /// The caller of a request that this node makes to itself.
    pub fn this_node() -> Arc<Caller> {
        Arc::new(Caller {
            principal: Principal::anonymous(),
            address: None,
            proof: Proof::ThisNode,
        })
    }

    /// The caller on a new connection from `peer`, which is `IP:PORT`.
    pub fn anonymous(peer: &str) -> Arc<Caller> {
        let address = peer.parse::<SocketAddr>().ok();
        Arc::new(Caller {
            principal: Principal::anonymous(),
            address: address.map(|it| it.ip().to_canonical()),
            proof: Proof::None,
        })
    }
}
