//! TCP listeners and port reservations. They are bound before a machine starts, so that its ports
//! are known in advance.

use std::io;
use std::net::{SocketAddr, TcpListener, ToSocketAddrs};

use tokio::net::TcpSocket;

use crate::system;

/// The accept backlog, which is large enough for many clients reconnecting at the same time.
const BACKLOG: i32 = 1024;

/// A bound listener. Dropping it frees the port.
#[derive(Debug)]
pub struct Listener {
    socket: TcpListener,
    address: SocketAddr,
}

/// Binds `host:port` or `[v6]:port`; port 0 selects a free port. The address can be bound again
/// immediately after its previous listener has closed.
pub fn bind(address: &str) -> io::Result<Listener> {
    let socket = system::listen(address, BACKLOG)?;
    socket.set_nonblocking(true)?;
    let address = socket.local_addr()?;
    Ok(Listener { socket, address })
}

impl Listener {
    /// The bound address, including the assigned port.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub(crate) fn into_std(self) -> TcpListener {
        self.socket
    }
}

/// A reserved port without a listener. Connections are refused, and no other socket can bind it.
#[derive(Debug)]
pub struct Port {
    socket: TcpSocket,
    address: SocketAddr,
    /// The process that reserved the port. A forked child shares the socket and its options.
    owner: u32,
}

impl Drop for Port {
    fn drop(&mut self) {
        if self.owner == std::process::id() {
            // A forked child may keep the socket bound. Sharing the port lets others bind it, and
            // if that fails, the port is free once the child exits.
            let _ = system::share_port(&self.socket, true);
        }
    }
}

/// Reserves `host:port` or `[v6]:port` without listening; port 0 selects a free port.
pub fn reserve(address: &str) -> io::Result<Port> {
    let mut last_error = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in address.to_socket_addrs()? {
        match Port::take(address) {
            Ok(port) => return Ok(port),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

impl Port {
    fn take(address: SocketAddr) -> io::Result<Port> {
        let socket = if address.is_ipv4() {
            TcpSocket::new_v4()?
        } else {
            TcpSocket::new_v6()?
        };
        // The connections of an earlier listener may still be closing.
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        socket.set_reuseaddr(false)?;
        let address = socket.local_addr()?;
        Ok(Port {
            socket,
            address,
            owner: std::process::id(),
        })
    }

    /// The reserved address, including the assigned port.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Lets [`bind`] use the port while `listen` runs. Two sockets can share an address if both
    /// allow it and at most one listens.
    pub fn lend<T>(&self, listen: impl FnOnce() -> T) -> io::Result<T> {
        system::share_port(&self.socket, true)?;
        let done = listen();
        system::share_port(&self.socket, false)?;
        Ok(done)
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;
    use std::net::TcpStream;

    use super::*;

    #[test]
    fn dropped_port_can_be_bound_while_an_inherited_descriptor_stays_open() {
        let port = reserve("127.0.0.1:0").expect("a free port");
        let address = port.address().to_string();
        let _inherited = rustix::io::dup(&port.socket).unwrap();
        drop(port);
        bind(&address).expect("the port is free");
    }

    #[test]
    fn reserved_port_refuses_connections_and_cannot_be_bound() {
        let port = reserve("127.0.0.1:0").expect("a free port");
        let address = port.address().to_string();
        let refused = || TcpStream::connect(port.address()).map_err(|error| error.kind());
        let taken = || bind(&address).map_err(|error| error.kind());
        for _ in 0..2 {
            assert_eq!(refused().unwrap_err(), ErrorKind::ConnectionRefused);
            assert_eq!(taken().unwrap_err(), ErrorKind::AddrInUse);
            let listener = port
                .lend(|| bind(&address))
                .unwrap()
                .expect("the port is lent");
            assert!(refused().is_ok());
            assert_eq!(taken().unwrap_err(), ErrorKind::AddrInUse);
            drop(listener);
        }
    }
}
