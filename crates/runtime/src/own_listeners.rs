//! The addresses at which a node's console and APIs dial its own listeners.
//!
//! They never dial an advertised address, which may be a mapped port that exists only outside of the
//! container. A listener on all interfaces is dialed on loopback. With an authorizer, it is dialed on
//! the advertised host if that is an address of this machine, because ACLs name that address.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::sync::{Mutex, PoisonError};

use ottla_settings::local_node::Redirect;

use crate::address::Address;
use crate::binding::Told;

/// The client listeners of a running node, in order.
pub(crate) struct OwnListeners {
    listeners: Vec<OwnListener>,
    has_acls: bool,
}

struct OwnListener {
    name: String,
    advertised: Address,
    bound: SocketAddr,
    /// Chosen once, so that the check of host ACLs and the connections agree.
    local: Mutex<Option<SocketAddr>>,
}

impl OwnListeners {
    pub(crate) fn new(sockets: &[ottla_io::Listener], told: &[Told], has_acls: bool) -> Self {
        let listeners = sockets.iter().zip(told).map(|(socket, told)| OwnListener {
            name: told.name.clone(),
            advertised: told.address.clone(),
            bound: socket.address(),
            local: Mutex::default(),
        });
        OwnListeners {
            listeners: listeners.collect(),
            has_acls,
        }
    }

    /// The position of the listener with this name.
    pub(crate) fn position(&self, name: &str) -> Option<usize> {
        let mut listeners = self.listeners.iter();
        listeners.position(|it| it.name.eq_ignore_ascii_case(name))
    }

    pub(crate) fn redirect(&self, position: usize) -> Option<Redirect> {
        let listener = self.listeners.get(position)?;
        let choose = || local_address(listener.bound, &listener.advertised, self.has_acls);
        let mut local = listener
            .local
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        Some(Redirect {
            advertised: listener.advertised.clone(),
            local: *local.get_or_insert_with(choose),
        })
    }
}

fn local_address(bound: SocketAddr, advertised: &Address, has_acls: bool) -> SocketAddr {
    if !bound.ip().is_unspecified() {
        return bound;
    }
    let mut hosts: Vec<IpAddr> = Vec::new();
    // A name that does not resolve here is not an address of this machine.
    if has_acls && let Ok(resolved) = (&*advertised.host, 0).to_socket_addrs() {
        hosts.extend(resolved.map(|it| it.ip()));
    }
    // An IPv6 listener is dual-stack where the system allows it, and `::1` may be disabled.
    hosts.retain(|it| bound.is_ipv6() || it.is_ipv4());
    if bound.is_ipv6() {
        hosts.push(Ipv6Addr::LOCALHOST.into());
    }
    let is_of_this_machine = |host: &IpAddr| UdpSocket::bind((*host, 0)).is_ok();
    let host = hosts.into_iter().find(is_of_this_machine);
    SocketAddr::new(host.unwrap_or(Ipv4Addr::LOCALHOST.into()), bound.port())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn advertised_host_is_dialed_only_if_it_is_local_and_acls_may_name_it() {
        for (bound, advertised, has_acls, expected) in [
            ("127.0.0.3:1", "127.0.0.2:2", true, "127.0.0.3:1"),
            ("0.0.0.0:1", "127.0.0.2:2", true, "127.0.0.2:1"),
            ("0.0.0.0:1", "127.0.0.2:2", false, "127.0.0.1:1"),
            ("0.0.0.0:1", "192.0.2.1:1", true, "127.0.0.1:1"),
            ("0.0.0.0:1", "[::1]:1", true, "127.0.0.1:1"),
        ] {
            let advertised = Address::parse(advertised).unwrap();
            let local = local_address(bound.parse().unwrap(), &advertised, has_acls);
            assert_eq!(local.to_string(), expected, "{bound} as {advertised}");
        }
    }
}
