//! The TCP backend, built on tokio's readiness events without a task per connection. A socket with
//! a pending call has a waker, which puts it on the ready list and wakes the loop.
//!
//! - Readiness is cleared after a short read or write, to avoid a call that would block. It is
//!   never cleared for another reason, because no wakeup would follow.
//! - A listener pauses instead of spinning if it has no descriptor, or would use one that is
//!   reserved for files. If the shortage lasts, it accepts and closes the waiting connections, so
//!   that their clients retry or try another server.
//! - Sockets are shut down before they are closed, because a forked child may share them. Only the
//!   machine's thread drops them, and a child does not inherit that thread.

use std::collections::{HashMap, VecDeque};
use std::future::Future;
use std::hash::{BuildHasherDefault, Hasher};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use ottla_driver::{CallDone, CallId, Errno, Fd, NetCall};
use ottla_machine::{Conn, Note};
use tokio::io::Interest;
use tokio::time::{Sleep, sleep};

use crate::arena::Arena;
use crate::descriptors::{AcceptBacklog, Want, may_have};
use crate::files::{Files, Finished};
use crate::listen::Listener;
use crate::notifier::{Notifier, Ready, Source};
use crate::perform::of_io;
use crate::sockets::{Accepted, OpenSockets, Sockets};
use crate::stream::{
    Dialer, TcpListener, TcpStream, clear_readiness, disconnect, keep_alive, quiet, send,
    send_range, stop_listening,
};

/// How long a listener pauses when there are no descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The maximum number of connections accepted before other sockets are served.
const ACCEPTS: usize = 64;

/// The maximum size of one read, so that one connection does not use up a turn.
const READ_BYTES: usize = 256 << 10;

/// A fast hasher for connection IDs. Peers cannot choose the IDs, so it needs no key.
#[derive(Default)]
struct NumberHasher(u64);

impl Hasher for NumberHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = self.0.rotate_left(8) ^ u64::from(*byte);
        }
    }

    fn write_u64(&mut self, number: u64) {
        // Fibonacci hashing spreads out consecutive IDs.
        self.0 = number.wrapping_mul(0x9E37_79B9_7F4A_7C15);
    }
}

type ByConn<T> = HashMap<Conn, T, BuildHasherDefault<NumberHasher>>;

#[derive(Debug)]
struct Receiving {
    id: CallId,
    buf: BytesMut,
    room: usize,
}

#[derive(Debug)]
enum Sending {
    Bytes {
        id: CallId,
        bufs: Vec<Bytes>,
        more: bool,
    },
    Range {
        id: CallId,
        file: Fd,
        at: u64,
        len: u32,
        warm: bool,
    },
}

#[derive(Debug)]
struct Socket {
    stream: TcpStream,
    waker: Waker,
    receiving: Option<Receiving>,
    sending: Option<Sending>,
}

impl Drop for Socket {
    fn drop(&mut self) {
        disconnect(&self.stream);
    }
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
}

/// A TCP backend that accepts connections on `listeners` and opens those that the machine requests.
/// An accepted connection reports the index of its listener.
pub fn tcp(listeners: Vec<Listener>) -> OpenSockets {
    Box::new(|notifier| Ok(Box::new(TcpSockets::start(listeners, notifier)?)))
}

/// TCP connections of one machine.
struct TcpSockets {
    ready: Arc<Ready>,
    arena: Arena,
    sockets: ByConn<Socket>,
    connecting: ByConn<Connecting>,
    dialer: Dialer,
    listeners: Vec<Listening>,
    accepted: VecDeque<Accepted>,
    unnamed: HashMap<u64, TcpStream>,
    tokens: u64,
    backlog: AcceptBacklog,
    lacks_descriptors: bool,
}

impl Drop for TcpSockets {
    fn drop(&mut self) {
        self.unnamed.values().for_each(disconnect);
    }
}

impl TcpSockets {
    fn start(listeners: Vec<Listener>, notifier: Arc<Notifier>) -> io::Result<TcpSockets> {
        let ready = Ready::new(notifier);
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
            arena: Arena::default(),
            sockets: ByConn::default(),
            connecting: ByConn::default(),
            dialer: Dialer::default(),
            listeners: listening,
            accepted: VecDeque::new(),
            unnamed: HashMap::new(),
            tokens: 0,
            backlog: AcceptBacklog::default(),
            lacks_descriptors: false,
        })
    }

    fn keep(&mut self, conn: Conn, stream: TcpStream) {
        quiet(&stream);
        keep_alive(&stream);
        let waker = self.ready.waker(Source::Conn(conn));
        let socket = Socket {
            stream,
            waker,
            receiving: None,
            sending: None,
        };
        self.sockets.insert(conn, socket);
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
            let others = self.sockets.len() + self.unnamed.len();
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
                    self.tokens += 1;
                    self.unnamed.insert(self.tokens, stream);
                    self.accepted.push_back(Accepted {
                        listener: index as u16,
                        address: shown(address).into(),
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

    fn connect(&mut self, conn: Conn) -> Option<Finished> {
        let connecting = self.connecting.get_mut(&conn)?;
        let waker = connecting.waker.clone();
        let mut context = Context::from_waker(&waker);
        let Poll::Ready(result) = connecting.work.as_mut().poll(&mut context) else {
            return None;
        };
        let id = connecting.id;
        self.connecting.remove(&conn);
        let result = result.and_then(|stream| {
            let _ = stream.set_nodelay(true);
            let address = stream.peer_addr()?;
            Ok((stream, address))
        });
        let done = match result {
            Ok((stream, address)) => {
                self.keep(conn, stream);
                Ok(shown(address).into())
            }
            Err(error) => Err(of_io(&error)),
        };
        Some((id, CallDone::Connected(done)))
    }

    fn receive(&mut self, conn: Conn) -> Option<Finished> {
        let socket = self.sockets.get_mut(&conn)?;
        let mut receiving = socket.receiving.take()?;
        match receive(&socket.stream, &mut self.arena, &mut receiving) {
            Some(result) => {
                let Receiving { id, buf, .. } = receiving;
                Some((id, CallDone::Received { buf, result }))
            }
            None => {
                let mut context = Context::from_waker(&socket.waker);
                if socket.stream.poll_read_ready(&mut context).is_ready() {
                    socket.waker.wake_by_ref();
                }
                socket.receiving = Some(receiving);
                None
            }
        }
    }

    fn send(&mut self, conn: Conn, files: &mut dyn Files) -> Option<Finished> {
        let socket = self.sockets.get_mut(&conn)?;
        match try_send(&socket.stream, files, socket.sending.take()?) {
            Ok(finished) => Some(finished),
            Err(sending) => {
                let mut context = Context::from_waker(&socket.waker);
                if socket.stream.poll_write_ready(&mut context).is_ready() {
                    socket.waker.wake_by_ref();
                }
                socket.sending = Some(sending);
                None
            }
        }
    }
}

impl Sockets for TcpSockets {
    fn submit(&mut self, id: CallId, call: NetCall, files: &mut dyn Files) -> Option<CallDone> {
        let finished = match call {
            NetCall::Recv { conn, buf, room } => {
                self.sockets.get_mut(&conn)?.receiving = Some(Receiving { id, buf, room });
                self.receive(conn)
            }
            NetCall::Sendmsg { conn, bufs, more } => {
                self.sockets.get_mut(&conn)?.sending = Some(Sending::Bytes { id, bufs, more });
                self.send(conn, files)
            }
            NetCall::Sendfile {
                conn,
                file,
                at,
                len,
                warm,
            } => {
                self.sockets.get_mut(&conn)?.sending = Some(Sending::Range {
                    id,
                    file,
                    at,
                    len,
                    warm,
                });
                self.send(conn, files)
            }
            NetCall::Connect { conn, to } => {
                let connecting = Connecting {
                    id,
                    waker: self.ready.waker(Source::Connect(conn)),
                    work: Box::pin(self.dialer.clone().connect(to)),
                };
                self.connecting.insert(conn, connecting);
                self.connect(conn)
            }
            NetCall::CloseConn { conn } => {
                self.connecting.remove(&conn);
                self.sockets.remove(&conn);
                return Some(CallDone::Plain(Ok(())));
            }
        };
        finished.map(|(_, done)| done)
    }

    fn reap(&mut self, files: &mut dyn Files, bytes: usize, into: &mut Vec<Finished>) {
        let mut left = bytes;
        while left > 0
            && let Some(source) = self.ready.pop()
        {
            match source {
                Source::Listener(index) => self.accept(index),
                Source::Connect(conn) => into.extend(self.connect(conn)),
                Source::Conn(conn) => {
                    if let Some(finished) = self.receive(conn) {
                        if let CallDone::Received {
                            result: Ok(got), ..
                        } = &finished.1
                        {
                            left = left.saturating_sub(*got);
                        }
                        into.push(finished);
                    }
                    into.extend(self.send(conn, files));
                }
            }
        }
    }

    fn note(&mut self) -> Option<Note> {
        self.backlog.note()
    }

    fn lacks_descriptors(&mut self) -> bool {
        std::mem::take(&mut self.lacks_descriptors)
    }

    fn accepted(&mut self) -> Option<Accepted> {
        self.accepted.pop_front()
    }

    fn adopt(&mut self, token: u64, conn: Conn) {
        if let Some(stream) = self.unnamed.remove(&token) {
            self.keep(conn, stream);
        }
    }

    fn is_ready(&self) -> bool {
        !self.ready.is_empty()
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

/// Reads from the socket. Returns `None` if no data is available.
fn receive(
    stream: &TcpStream,
    arena: &mut Arena,
    receiving: &mut Receiving,
) -> Option<Result<usize, Errno>> {
    let room = receiving.room.min(READ_BYTES);
    let own = receiving.buf.capacity() > receiving.buf.len();
    let had = receiving.buf.len();
    let into = if own {
        &mut receiving.buf
    } else {
        let chunk = arena.chunk(had);
        chunk.extend_from_slice(&receiving.buf);
        chunk
    };
    let asked = room.min(into.capacity() - into.len());
    let result = stream.try_read_buf(&mut into.limit(asked));
    match result {
        Ok(got) => {
            if got < asked && got > 0 {
                clear_readiness(stream, Interest::READABLE);
            }
            if !own {
                receiving.buf = into.split();
            }
            Some(Ok(got))
        }
        Err(error) => {
            if !own {
                into.clear();
            }
            if error.kind() == io::ErrorKind::WouldBlock {
                return None;
            }
            Some(Err(of_io(&error)))
        }
    }
}

/// Attempts a send. Returns the call in `Err` if the socket accepts no bytes.
fn try_send(
    stream: &TcpStream,
    files: &mut dyn Files,
    sending: Sending,
) -> Result<Finished, Sending> {
    match sending {
        Sending::Bytes { id, bufs, more } => match send(stream, &bufs, more) {
            Some(result) => Ok((id, CallDone::Sent { bufs, result })),
            None => Err(Sending::Bytes { id, bufs, more }),
        },
        Sending::Range {
            id,
            file,
            at,
            len,
            warm,
        } => match send_range(stream, files, (file, at, len), warm) {
            Some(result) => Ok((id, CallDone::SentFile(result))),
            None => Err(sending),
        },
    }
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
