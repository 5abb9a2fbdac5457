//! The ACLs for specific hosts, as far as they concern HTTP callers.
//!
//! Brokers see a caller's Kafka clients at the node's address. An API therefore rejects a caller
//! to whom that address gives a permission that the caller's own address does not.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};

use ottla_metadata::acl::{Acl, Host, Permission, WILDCARD, WILDCARD_PRINCIPAL};

use crate::node::NodeHandle;

pub use ottla_settings::local_node::is_localhost;

/// A snapshot of the ACLs that name a host.
#[derive(Debug, Default)]
pub struct HostAcls {
    /// ACLs that differ only in their host have one entry.
    rules: BTreeMap<Acl, Vec<Host>>,
    /// The addresses at which the brokers see this node.
    own: BTreeSet<IpAddr>,
}

impl HostAcls {
    /// Reads the node's metadata and resolves the brokers' addresses on `listener`, so it blocks.
    /// Returns `None` if the node has stopped or has no route to any broker.
    pub fn read(node: &NodeHandle, listener: &str) -> Option<HostAcls> {
        let image = node.inspect(|broker| broker.image().clone())?;
        let mut acls = HostAcls::new(image.acls().iter().map(|it| it.1));
        if acls.rules.is_empty() {
            return Some(acls);
        }
        let brokers = image.brokers().filter(|it| !it.fenced);
        let endpoints = brokers.flat_map(|it| &it.endpoints);
        let endpoints = endpoints.filter(|it| it.name.eq_ignore_ascii_case(listener));
        let own = node.listeners.position(listener);
        let own = own.and_then(|it| node.listeners.redirect(it));
        let mut targets = Vec::new();
        for endpoint in endpoints {
            let address = (&*endpoint.host, endpoint.port);
            match &own {
                Some(it) if address == (&*it.advertised.host, it.advertised.port) => {
                    targets.push(it.local);
                }
                // The clients cannot connect to a name that does not resolve either.
                _ => targets.extend(address.to_socket_addrs().into_iter().flatten()),
            }
        }
        acls.own = targets.into_iter().filter_map(source_for).collect();
        (!acls.own.is_empty()).then_some(acls)
    }

    fn new<'a>(all: impl Iterator<Item = &'a Acl>) -> HostAcls {
        let mut acls = HostAcls::default();
        for acl in all.filter(|it| it.host != WILDCARD) {
            let mut rule = acl.clone();
            let host = Host::parse(&std::mem::take(&mut rule.host));
            acls.rules.entry(rule).or_default().push(host);
        }
        acls
    }

    /// Whether a caller at `peer` would gain from the node's address. `is_user` says whether a user
    /// name can be the caller's.
    pub fn would_bypass(&self, peer: IpAddr, is_user: impl Fn(&str) -> bool) -> bool {
        let peer = peer.to_canonical();
        // A process on the node can connect from any of the node's addresses.
        if is_localhost(peer) || self.own.contains(&peer) {
            return false;
        }
        self.rules.iter().any(|(acl, hosts)| {
            let names = |address| hosts.iter().any(|it| contains(*it, address));
            let gains = match acl.permission == Permission::Deny {
                true => names(peer) && self.own.iter().any(|it| !names(*it)),
                false => !names(peer) && self.own.iter().any(|it| names(*it)),
            };
            let user = acl.principal.strip_prefix("User:");
            gains && (acl.principal == WILDCARD_PRINCIPAL || user.is_some_and(&is_user))
        })
    }
}

/// The local address of a connection to `target`. Connecting a UDP socket sends nothing.
fn source_for(target: SocketAddr) -> Option<IpAddr> {
    let any: IpAddr = match target {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(target).ok()?;
    Some(socket.local_addr().ok()?.ip().to_canonical())
}

fn contains(host: Host, address: IpAddr) -> bool {
    match (host, address) {
        (Host::Any, _) => true,
        (Host::Address(it), _) => it == address,
        (Host::Range(IpAddr::V4(network), bits), IpAddr::V4(it)) => {
            u32::from(bits) <= (network.to_bits() ^ it.to_bits()).leading_zeros()
        }
        (Host::Range(IpAddr::V6(network), bits), IpAddr::V6(it)) => {
            u32::from(bits) <= (network.to_bits() ^ it.to_bits()).leading_zeros()
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use ottla_metadata::acl::{Operation, PatternType, ResourceType};

    use super::*;

    #[test]
    fn only_a_gain_from_the_address_of_the_node_is_a_bypass() {
        use Permission::{Allow, Deny};
        for (permission, principal, hosts, expected) in [
            (Deny, "User:a", "10.0.1.7", true),
            (Deny, "User:*", "10.0.1.0/24", true),
            (Deny, "User:b", "10.0.1.7", false),
            (Deny, "User:a", "10.0.0.0/16", false),
            (Deny, "User:a", "10.0.1.8", false),
            (Allow, "User:a", "10.0.0.1", true),
            (Allow, "User:a", "10.0.0.0/24", true),
            (Allow, "User:a", "10.0.0.1 10.0.1.7", false),
            (Allow, "User:a", "10.0.1.8 ::/0", false),
            (Allow, "User:a", "*", false),
        ] {
            let acl = |host: &str| Acl {
                resource_type: ResourceType::Topic,
                resource_name: "orders".into(),
                pattern_type: PatternType::Literal,
                principal: principal.into(),
                host: host.into(),
                operation: Operation::Read,
                permission,
            };
            let all: Vec<Acl> = hosts.split(' ').map(acl).collect();
            let mut acls = HostAcls::new(all.iter());
            acls.own.insert([10, 0, 0, 1].into());
            let from = |peer: &str| acls.would_bypass(peer.parse().unwrap(), |it| it == "a");
            assert_eq!(from("::ffff:10.0.1.7"), expected, "{all:?}");
            assert!(!from("10.0.0.1") && !from("127.0.0.1"), "{all:?}");
        }
    }
}
