//! The TCP backend. The machine's thread accepts and opens all connections. It also reads and writes
//! them, until their traffic makes it busy and they move to network threads.
//!
//! A listener pauses instead of spinning if it has no descriptor, or would use one that is reserved
//! for files. If the shortage lasts, it accepts and closes the waiting connections, so that their
//! clients retry or try another server.

use std::collections::{HashMap, VecDeque};
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use ottla_driver::{CallDone, CallId, Errno, NetCall};
use ottla_machine::{Conn, Endpoint, Note, TlsFailure, Transport};
use rustls::ClientConfig;
use tokio::time::Instant;

use crate::connections::{ByConn, Connections};
use crate::descriptors::{AcceptBacklog, Want, are_scarce, may_have};
use crate::files::{Files, Finished};
use crate::listen::Listener;
use crate::load::{Load, Offload};
use crate::network_threads::NetworkThreads;
use crate::notifier::{CatchUp, Notifier, Ready};
use crate::perform::of_io;
use crate::socket::Link;
use crate::sockets::{Accepted, OpenSockets, Sockets};
use crate::stream::{
    Dialer, TcpListener, TcpStream, disconnect, expect_acknowledgements, keep_alive, quiet,
    stop_listening,
};
use crate::timer::{Sleep, sleep};
use crate::tls::{ClientOnly, Session, Tls, TlsContext};
use crate::transfer::{Receiving, Sending, Transfer, transferred};

/// How long a listener pauses when there are no descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The maximum number of connections accepted before other sockets are served.
const ACCEPTS: usize = 64;

/// A busy thread hands over a connection that transfers this many bytes in one call. Heartbeats and
/// other small messages stay, because a handover would cost more than their calls.
const BULK_BYTES: usize = 4 << 10;

/// If more connections than this complete calls in one turn, the rest move to network threads. One
/// wakeup then saves many system calls, however small they are.
const MANY_CALLS: usize = 32;

/// A source of readiness events.
#[derive(Clone, Copy, Debug)]
enum Source {
    Connect(Conn),
    Listener(usize),
}

#[derive(Debug)]
struct Listening {
    listener: TcpListener,
    waker: Waker,
    pause: Option<Pin<Box<Sleep>>>,
}

impl Drop for Listening {
    fn drop(&mut self) {
        stop_listening(&self.listener);
    }
}

type Establishing = Pin<Box<dyn Future<Output = io::Result<TcpStream>>>>;

struct Connecting {
    id: CallId,
    waker: Waker,
    work: Establishing,
    session: Option<Box<Session>>,
}

/// A TCP backend that accepts connections on `listeners` and opens those that the machine requests.
/// An accepted connection reports the index of its listener. A connection that requires TLS fails.
pub fn tcp(listeners: Vec<Listener>) -> OpenSockets {
    threaded_tcp(listeners, "", Offload::to(0))
}

/// Like [`tcp`], with network threads named `<name>-net<n>`.
pub fn threaded_tcp(listeners: Vec<Listener>, name: &str, offload: Offload) -> OpenSockets {
    open(listeners, name, offload, None)
}

/// Like [`threaded_tcp`], with TLS on the listeners and outbound connections that `tls` configures.
pub fn tcp_with_tls(
    listeners: Vec<Listener>,
    name: &str,
    offload: Offload,
    tls: Arc<dyn Tls>,
) -> OpenSockets {
    open(listeners, name, offload, Some(tls))
}

/// A TCP backend without listeners or threads, which calls `config` for each connection with
/// `Transport::Tls(0)`.
pub fn tls_client(
    config: impl Fn() -> Option<Arc<ClientConfig>> + Send + Sync + 'static,
) -> OpenSockets {
    tcp_with_tls(Vec::new(), "", Offload::to(0), Arc::new(ClientOnly(config)))
}

/// Makes a TCP backend dial another address for each of these endpoints. TLS still verifies the
/// endpoint's host. The first entry for an endpoint applies.
pub fn redirected(open: OpenSockets, redirects: Vec<(Endpoint, SocketAddr)>) -> OpenSockets {
    Box::new(move |notifier| {
        let mut sockets = open(notifier)?;
        sockets.redirect(redirects)?;
        Ok(sockets)
    })
}

fn open(
    listeners: Vec<Listener>,
    name: &str,
    offload: Offload,
    tls: Option<Arc<dyn Tls>>,
) -> OpenSockets {
    let name = format!("{name}-net");
    Box::new(move |notifier| {
        let sockets = TcpSockets::start(listeners, (name, offload), tls, notifier)?;
        Ok(Box::new(sockets))
    })
}

/// TCP connections of one machine.
struct TcpSockets {
    ready: Arc<Ready<Source>>,
    /// The connections on the machine's thread.
    local: Connections,
    /// The traffic of those connections. `None` if there are no network threads.
    load: Option<Load>,
    threads: NetworkThreads,
    connecting: ByConn<Connecting>,
    dialer: Dialer,
    redirects: Vec<(Endpoint, SocketAddr)>,
    tls: Option<TlsContext>,
    listeners: Vec<Listening>,
    accepted: VecDeque<Accepted>,
    unnamed: HashMap<u64, Link>,
    tokens: u64,
    backlog: AcceptBacklog,
    lacks_descriptors: bool,
}

impl Drop for TcpSockets {
    fn drop(&mut self) {
        self.unnamed.values().for_each(|it| disconnect(&it.stream));
    }
}

impl TcpSockets {
    fn start(
        listeners: Vec<Listener>,
        (name, offload): (String, Offload),
        tls: Option<Arc<dyn Tls>>,
        notifier: Arc<Notifier>,
    ) -> io::Result<TcpSockets> {
        let ready = Ready::new(notifier.clone());
        let mut listening = Vec::with_capacity(listeners.len());
        for (index, listener) in listeners.into_iter().enumerate() {
            let waker = ready.waker(Source::Listener(index));
            // Poll the listener once, which registers its waker.
            waker.wake_by_ref();
            listening.push(Listening {
                listener: TcpListener::from_std(listener.into_std())?,
                waker,
                pause: None,
            });
        }
        Ok(TcpSockets {
            ready,
            local: Connections::new(notifier.clone()),
            load: (offload.threads > 0).then(|| Load::new(offload)),
            threads: NetworkThreads::new(name, offload.threads, notifier),
            connecting: ByConn::default(),
            dialer: Dialer::default(),
            redirects: Vec::new(),
            tls: tls.map(TlsContext::new),
            listeners: listening,
            accepted: VecDeque::new(),
            unnamed: HashMap::new(),
            tokens: 0,
            backlog: AcceptBacklog::default(),
            lacks_descriptors: false,
        })
    }

    fn keep(&mut self, conn: Conn, link: Link) {
        quiet(&link.stream);
        keep_alive(&link.stream);
        self.local.insert(conn, link, None);
        self.record(conn, 0, false);
    }

    /// Records the traffic of a local connection, and moves it to a network thread if that pays.
    fn record(&mut self, conn: Conn, bytes: usize, is_one_of_many: bool) {
        let Some(load) = &mut self.load else {
            return;
        };
        if load.record(Instant::now(), bytes, BULK_BYTES) || is_one_of_many {
            let any = self.listeners.first();
            let may_start = || any.is_none_or(|it| !are_scarce(&it.listener));
            self.threads.take(conn, &mut self.local, may_start);
        }
    }

    fn transfer(&mut self, conn: Conn, id: CallId, call: Transfer) -> Option<CallDone> {
        let call = self.threads.submit(conn, id, call)?;
        let (_, done) = self.local.submit(conn, id, call)?;
        self.record(conn, transferred(&done), false);
        Some(done)
    }

    fn accept(&mut self, index: usize) {
        let Some(listening) = self.listeners.get_mut(index) else {
            return;
        };
        let waker = listening.waker.clone();
        let mut context = Context::from_waker(&waker);
        if let Some(pause) = &mut listening.pause {
            if pause.as_mut().poll(&mut context).is_pending() {
                return;
            }
            listening.pause = None;
        }
        for _ in 0..ACCEPTS {
            let others = self.local.count() + self.threads.connections() + self.unnamed.len();
            let refuses = !may_have(Want::Connection(others), &listening.listener);
            if refuses {
                self.lacks_descriptors = true;
                if !self.backlog.refuses() {
                    listening.pause = Some(Box::pin(sleep(ACCEPT_PAUSE)));
                    break;
                }
            } else {
                self.backlog.is_over();
            }
            match listening.listener.poll_accept(&mut context) {
                Poll::Pending => return,
                Poll::Ready(Ok(_)) if refuses => self.backlog.refused(),
                Poll::Ready(Ok((stream, address))) => {
                    // Without TCP_NODELAY, the connection is slower but still correct.
                    let _ = stream.set_nodelay(true);
                    let address = shown(address);
                    let tls = self.tls.as_ref();
                    let session = tls.map_or(Ok(None), |it| it.accept(index as u16, &address));
                    let Ok(session) = session else {
                        disconnect(&stream);
                        continue;
                    };
                    self.tokens += 1;
                    self.unnamed.insert(self.tokens, Link { stream, session });
                    self.accepted.push_back(Accepted {
                        listener: index as u16,
                        address: address.into(),
                        token: self.tokens,
                    });
                }
                Poll::Ready(Err(error)) if peer_gave_up(&error) => {}
                Poll::Ready(Err(_)) => {
                    listening.pause = Some(Box::pin(sleep(ACCEPT_PAUSE)));
                    break;
                }
            }
        }
        // Poll again, either to accept more connections or to start the pause timer.
        waker.wake();
    }

    fn dial(
        &mut self,
        id: CallId,
        conn: Conn,
        to: Endpoint,
        transport: Transport,
    ) -> Option<CallDone> {
        let session = match (transport, &self.tls) {
            (Transport::Plaintext, _) => Ok(None),
            (Transport::Tls(index), Some(tls)) => tls.connect(index, &to.host).map(Some),
            (Transport::Tls(_), None) => Err(TlsFailure::NotConfigured),
        };
        let session = match session {
            Ok(session) => session,
            Err(failure) => return Some(CallDone::Connected(Err(Errno::Tls(failure)))),
        };
        let to = match self.redirects.iter().find(|it| it.0 == to) {
            Some((_, address)) => Endpoint {
                host: address.ip().to_string().into(),
                port: address.port(),
            },
            None => to,
        };
        let connecting = Connecting {
            id,
            waker: self.ready.waker(Source::Connect(conn)),
            work: Box::pin(self.dialer.clone().connect(to)),
            session,
        };
        self.connecting.insert(conn, connecting);
        self.connect(conn).map(|(_, done)| done)
    }

    fn connect(&mut self, conn: Conn) -> Option<Finished> {
        let connecting = self.connecting.get_mut(&conn)?;
        let waker = connecting.waker.clone();
        let mut context = Context::from_waker(&waker);
        let Poll::Ready(result) = connecting.work.as_mut().poll(&mut context) else {
            return None;
        };
        let Connecting { id, session, .. } = self.connecting.remove(&conn)?;
        let result = result.and_then(|stream| {
            let _ = stream.set_nodelay(true);
            // Only a node has listeners. A server may leave a client's requests unread for long.
            if !self.listeners.is_empty() {
                expect_acknowledgements(&stream);
            }
            let address = stream.peer_addr()?;
            Ok((stream, address))
        });
        let (stream, address) = match result {
            Ok((stream, address)) => (stream, shown(address).into()),
            Err(error) => return Some((id, CallDone::Connected(Err(of_io(&error))))),
        };
        let uses_tls = session.is_some();
        self.keep(conn, Link { stream, session });
        if uses_tls {
            return Some((id, self.transfer(conn, id, Transfer::Handshake(address))?));
        }
        Some((id, CallDone::Connected(Ok(address))))
    }
}

impl Sockets for TcpSockets {
    fn submit(&mut self, id: CallId, call: NetCall, files: &mut dyn Files) -> Option<CallDone> {
        match call {
            NetCall::Recv {
                conn,
                buf,
                least,
                room,
            } => {
                let receiving = Receiving {
                    buf,
                    least,
                    room,
                    got: 0,
                };
                self.transfer(conn, id, Transfer::Receive(receiving))
            }
            NetCall::Send { conn, parts, more } => match Sending::new(parts, more, files) {
                Ok(sending) => self.transfer(conn, id, Transfer::Send(sending)),
                Err(done) => Some(done),
            },
            NetCall::Connect {
                conn,
                to,
                transport,
            } => self.dial(id, conn, to, transport),
            NetCall::CloseConn { conn } => {
                self.connecting.remove(&conn);
                self.local.close(conn);
                self.threads.close(conn);
                Some(CallDone::Plain(Ok(())))
            }
        }
    }

    fn redirect(&mut self, redirects: Vec<(Endpoint, SocketAddr)>) -> io::Result<()> {
        self.redirects = redirects;
        Ok(())
    }

    fn dispatch(&mut self) {
        self.threads.dispatch();
    }

    fn catch_up(&mut self, pending: &Arc<CatchUp>) {
        self.threads.catch_up(pending);
    }

    fn reap(&mut self, _: &mut dyn Files, bytes: usize, into: &mut Vec<Finished>) {
        while let Some(source) = self.ready.pop() {
            match source {
                Source::Listener(index) => self.accept(index),
                Source::Connect(conn) => into.extend(self.connect(conn)),
            }
        }
        self.local.start_turn();
        let (mut left, mut active) = (bytes, 0);
        while left > 0
            && let Some((conn, count)) = self.local.poll_next(into)
        {
            if count > 0 {
                left = left.saturating_sub(count);
                active += 1;
                self.record(conn, count, active > MANY_CALLS);
            }
        }
        self.threads.reap(into);
    }

    fn note(&mut self) -> Option<Note> {
        self.backlog.note().or_else(|| self.tls.as_ref()?.note())
    }

    fn lacks_descriptors(&mut self) -> bool {
        std::mem::take(&mut self.lacks_descriptors)
    }

    fn accepted(&mut self) -> Option<Accepted> {
        self.accepted.pop_front()
    }

    fn adopt(&mut self, token: u64, conn: Conn) {
        if let Some(link) = self.unnamed.remove(&token) {
            self.keep(conn, link);
        }
    }

    fn is_ready(&self) -> bool {
        !self.ready.is_empty() || self.local.is_ready()
    }
}

/// Formats an address for display. A listener on `[::]` sees an IPv4 client as `::ffff:172.17.0.3`,
/// which this converts back.
fn shown(address: SocketAddr) -> String {
    SocketAddr::new(address.ip().to_canonical(), address.port()).to_string()
}

/// Whether the error only means that a connection ended before it was accepted.
fn peer_gave_up(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::Interrupted
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv4_mapped_addresses_are_shown_as_ipv4() {
        for (address, as_shown) in [
            ("[::ffff:172.17.0.3]:9", "172.17.0.3:9"),
            ("172.17.0.3:9", "172.17.0.3:9"),
            ("[::1]:9", "[::1]:9"),
        ] {
            assert_eq!(shown(address.parse().expect("an address")), as_shown);
        }
    }
}
