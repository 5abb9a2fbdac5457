//! Binds [`Listeners`], and resolves their advertised addresses with the actual ports.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;

use ottla_settings::failure::Failure;

use crate::address::{Address, host_name};
use crate::listeners::{Listener, Listeners};

pub use ottla_settings::failure::bind_failure as failure;

/// The addresses of a bound listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Told {
    /// The listener's name.
    pub name: String,
    /// The advertised address.
    pub address: Address,
    /// The bound address.
    pub bound: Address,
}

/// The sockets of some listeners, and their addresses.
pub type Bound = (Vec<ottla_io::Listener>, Vec<Told>);

/// Binds the controller listeners in order, and records the first one's port in `listeners`.
pub fn bind_controllers(listeners: &mut Listeners) -> Result<Bound, Failure> {
    let name = &listeners.controller_name;
    let Some(bind) = &listeners.controller_bind else {
        return Err(Failure::Misuse(format!(
            "the controller listener {name} is missing, so other controllers cannot connect: add {name}://:9093 to listeners"
        )));
    };
    let first = Listener {
        name: name.clone(),
        bind: bind.clone(),
        advertised: Some(listeners.controller.clone()),
    };
    let all = [&first].into_iter().chain(&listeners.other_controllers);
    let (sockets, told) = bind_all(all, &listeners.by)?;
    listeners.controller = told[0].address.clone();
    Ok((sockets, told))
}

/// Binds all client listeners, in order. The error names the first address that failed.
pub fn bind(listeners: &Listeners) -> Result<Bound, Failure> {
    bind_all(listeners.client.iter(), &listeners.by)
}

fn bind_all<'a>(listeners: impl Iterator<Item = &'a Listener>, by: &str) -> Result<Bound, Failure> {
    let mut sockets = Vec::new();
    let mut told = Vec::new();
    for listener in listeners {
        let socket = open(&listener.bind).map_err(|error| failure(by, &listener.bind, &error))?;
        told.push(resolve(listener, socket.address()));
        sockets.push(socket);
    }
    Ok((sockets, told))
}

fn open(address: &Address) -> io::Result<ottla_io::Listener> {
    if !address.host.is_empty() {
        return ottla_io::bind(&address.to_string());
    }
    // All interfaces: dual-stack if IPv6 is available, otherwise IPv4.
    let port = address.port;
    match ottla_io::bind(&format!("[::]:{port}")) {
        Err(error) if error.kind() != ErrorKind::AddrInUse => {
            ottla_io::bind(&format!("0.0.0.0:{port}"))
        }
        bound => bound,
    }
}

fn resolve(listener: &Listener, at: SocketAddr) -> Told {
    let bound = Address {
        host: if listener.bind.host.is_empty() {
            at.ip().to_string()
        } else {
            listener.bind.host.clone()
        },
        port: at.port(),
    };
    let mut address = listener.advertised.clone().unwrap_or_else(|| Address {
        port: 0,
        ..listener.bind.clone()
    });
    if address.host.is_empty() {
        address.host = host_name();
    }
    if address.port == 0 {
        address.port = at.port();
    }
    Told {
        name: listener.name.clone(),
        address,
        bound,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listener(bind: &str, advertised: Option<&str>) -> Listener {
        Listener {
            name: "PLAINTEXT".to_owned(),
            bind: Address::parse(bind).unwrap(),
            advertised: advertised.map(|text| Address::parse(text).unwrap()),
        }
    }

    fn told(bind: &str, advertised: Option<&str>) -> String {
        resolve(&listener(bind, advertised), "[::]:5".parse().unwrap())
            .address
            .to_string()
    }

    #[test]
    fn actual_port_is_advertised() {
        assert_eq!(told("localhost:0", None), "localhost:5");
        assert_eq!(told("127.0.0.1:0", Some("out:0")), "out:5");
        assert_eq!(told("0.0.0.0:0", Some("out:7")), "out:7");
        assert_eq!(told(":0", None), format!("{}:5", host_name()));
    }

    #[test]
    fn port_in_use_is_reported() {
        let (sockets, told) = bind(&listeners("127.0.0.1:0")).unwrap();
        let port = sockets[0].address().port();
        assert_eq!(
            told[0].address,
            Address {
                host: "127.0.0.1".to_owned(),
                port
            }
        );
        let why = bind(&listeners(&format!("127.0.0.1:{port}"))).unwrap_err();
        assert!(matches!(why, Failure::Misuse(_)));
        let why = why.to_string();
        assert!(
            why.contains(&format!("127.0.0.1:{port}: address already in use")),
            "{why}"
        );
    }

    #[test]
    fn unknown_host_is_reported_with_its_setting() {
        let why = bind(&listeners("no.such.host.invalid:1")).unwrap_err();
        assert!(matches!(why, Failure::Broken(_)));
        let why = why.to_string();
        assert!(
            why.starts_with("listen=no.such.host.invalid:1 (--listen): cannot listen on")
                && why.contains("use an address of this machine"),
            "{why}"
        );
    }

    #[test]
    fn address_that_is_not_assigned_yet_is_no_misuse() {
        let (address, error) = (Address::parse("a:1").unwrap(), ErrorKind::AddrNotAvailable);
        let failure = failure("listen", &address, &error.into());
        assert!(matches!(failure, Failure::Broken(_)), "{failure}");
    }

    #[test]
    fn empty_host_accepts_ipv4_connections() {
        let (sockets, _) = bind(&listeners(":0")).unwrap();
        let port = sockets[0].address().port();
        assert!(std::net::TcpStream::connect(("127.0.0.1", port)).is_ok());
    }

    fn listeners(bind: &str) -> Listeners {
        Listeners {
            client: vec![listener(bind, None)],
            by: format!("listen={bind} (--listen)"),
            controller_name: "CONTROLLER".to_owned(),
            controller: Address::parse("localhost:9093").unwrap(),
            controller_bind: None,
            other_controllers: Vec::new(),
            protocols: Default::default(),
            without_protocol: Vec::new(),
        }
    }
}
