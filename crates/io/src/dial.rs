//! Outgoing TCP connections to a host name that may have several addresses.
//!
//! The addresses are tried one after the other, each with a timeout, and those that failed recently
//! go last. A connection counts as refused only if every address refused it, because a controller
//! may conclude from a refusal that a peer is dead.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use ottla_machine::Endpoint;
use rustix::io::Errno as Os;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

/// How long an address may take to accept while others remain to be tried. It allows for one
/// retransmitted SYN. The last address has as long as the caller waits.
const ADDRESS_TIMEOUT: Duration = Duration::from_millis(1_500);

/// The number of failed addresses that are remembered.
const REMEMBERED: usize = 256;

/// Opens the connections of one machine.
#[derive(Clone, Debug, Default)]
pub(crate) struct Dialer {
    /// The addresses whose last attempt has not succeeded, least recent attempt first.
    failed: Rc<RefCell<VecDeque<SocketAddr>>>,
}

impl Dialer {
    pub(crate) async fn connect(self, to: Endpoint) -> io::Result<TcpStream> {
        let addresses = lookup_host((&*to.host, to.port)).await?.collect();
        self.try_each(addresses, ADDRESS_TIMEOUT, TcpStream::connect)
            .await
    }

    async fn try_each<S, F: Future<Output = io::Result<S>>>(
        &self,
        mut addresses: Vec<SocketAddr>,
        limit: Duration,
        connect: impl Fn(SocketAddr) -> F,
    ) -> io::Result<S> {
        addresses.sort_by_key(|address| self.failed.borrow().iter().position(|it| it == address));
        let mut errors = Vec::new();
        for (index, address) in addresses.iter().enumerate() {
            // Recorded first, because the caller may give up during the attempt.
            self.record_attempt(*address);
            let result = if index + 1 == addresses.len() {
                connect(*address).await
            } else {
                let limited = timeout(limit, connect(*address)).await;
                limited.unwrap_or_else(|_| Err(Os::TIMEDOUT.into()))
            };
            match result {
                Ok(stream) => {
                    self.failed.borrow_mut().retain(|it| it != address);
                    return Ok(stream);
                }
                Err(error) => errors.push(error),
            }
        }
        let error = errors.into_iter().max_by_key(significance);
        Err(error.unwrap_or_else(|| io::Error::other("the host name has no address")))
    }

    fn record_attempt(&self, address: SocketAddr) {
        let mut failed = self.failed.borrow_mut();
        failed.retain(|it| *it != address);
        if failed.len() == REMEMBERED {
            failed.pop_front();
        }
        failed.push_back(address);
    }
}

/// Ranks the errors of the addresses; the highest is reported.
fn significance(error: &io::Error) -> u8 {
    match Os::from_io_error(error) {
        // This host cannot use the address at all, as with `::1` where IPv6 is disabled.
        Some(Os::AFNOSUPPORT | Os::ADDRNOTAVAIL) => 0,
        Some(Os::CONNREFUSED) => 1,
        _ => 2,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How an address reacts.
    #[derive(Clone, Copy)]
    enum Host {
        Accepts,
        DropsPackets,
        Fails(Os),
    }

    /// Dials made-up addresses, numbered by port. Returns the result and the order of attempts.
    fn dial(dialer: &Dialer, hosts: &[Host]) -> (Result<u16, Option<Os>>, Vec<u16>) {
        let ports = 0..hosts.len() as u16;
        let addresses = ports.map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let tried = RefCell::new(Vec::new());
        let connect = |address: SocketAddr| {
            tried.borrow_mut().push(address.port());
            async move {
                match hosts[usize::from(address.port())] {
                    Host::Accepts => Ok(address.port()),
                    Host::DropsPackets => std::future::pending().await,
                    Host::Fails(errno) => Err(errno.into()),
                }
            }
        };
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().build().expect("a runtime");
        let attempt = dialer.try_each(addresses.collect(), Duration::from_millis(1), connect);
        let result = runtime.block_on(attempt);
        (result.map_err(|it| Os::from_io_error(&it)), tried.take())
    }

    #[test]
    fn address_that_drops_packets_is_skipped_and_then_tried_last() {
        let (dialer, hosts) = (Dialer::default(), [Host::DropsPackets, Host::Accepts]);
        assert_eq!(dial(&dialer, &hosts), (Ok(1), vec![0, 1]));
        assert_eq!(dial(&dialer, &hosts), (Ok(1), vec![1]));
        let swapped = [Host::Accepts, Host::DropsPackets];
        assert_eq!(dial(&dialer, &swapped), (Ok(0), vec![1, 0]));
    }

    #[test]
    fn connection_is_refused_only_if_every_usable_address_refuses() {
        let refuses = Host::Fails(Os::CONNREFUSED);
        for (hosts, expected) in [
            ([refuses, refuses], Os::CONNREFUSED),
            ([refuses, Host::Fails(Os::ADDRNOTAVAIL)], Os::CONNREFUSED),
            ([Host::DropsPackets, refuses], Os::TIMEDOUT),
            ([Host::Fails(Os::HOSTUNREACH), refuses], Os::HOSTUNREACH),
            ([refuses, Host::Fails(Os::HOSTUNREACH)], Os::HOSTUNREACH),
        ] {
            assert_eq!(dial(&Dialer::default(), &hosts).0, Err(Some(expected)));
        }
    }
}
