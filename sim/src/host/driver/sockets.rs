//! Socket system calls. A call that would block is retried in the turn after a notification.
//!
//! A call completes once, unless `CloseConn` cancels it first. Only a `Recv` reads.

use std::collections::{BTreeMap, VecDeque};

use bytes::{Bytes, BytesMut};
use ottla_driver::{CallDone, CallId, Errno, Fd, NetCall, SendError, SendPart};
use ottla_machine::{CloseReason, Conn};

use super::Finished;
use super::files::{Files, interrupted, short};
use crate::draw::{Domain, entity};
use crate::environment::net::{Got, Link, SocketEvent, Took};
use crate::host::place::Place;
use crate::host::{HostEvent, Outside};
use crate::script::{Chance, MS, Nanos};

/// How long accepting pauses when descriptors run out.
const ACCEPT_PAUSE: Nanos = 100 * MS;

#[derive(Clone, Debug)]
struct Receiving {
    id: CallId,
    buf: BytesMut,
    room: usize,
}

#[derive(Clone, Debug)]
struct Sending {
    id: CallId,
    parts: Vec<SendPart>,
}

#[derive(Clone, Debug, Default)]
struct Socket {
    link: Link,
    /// The key of its random choices: the hash of the peer's address, or an outbound link's id.
    entity: u64,
    calls: u64,
    /// The pending `Connect` call of an outbound socket.
    connecting: Option<CallId>,
    /// The peer's address, once an outbound socket is connected.
    connected: Option<Box<str>>,
    receiving: Option<Receiving>,
    sending: Option<Sending>,
    /// Why the connection was lost.
    gone: Option<CloseReason>,
    /// It is in the ready list.
    is_ready: bool,
}

/// A connection that was accepted.
#[derive(Clone, Debug)]
pub(super) struct Accepted {
    pub link: Link,
    pub listener: u16,
    pub address: Box<str>,
    pub entity: u64,
    /// The number of attempts to accept it.
    tries: u64,
}

/// The sockets of one incarnation.
#[derive(Clone, Debug, Default)]
pub(super) struct Sockets {
    sockets: BTreeMap<Conn, Socket>,
    conns: BTreeMap<Link, Conn>,
    ready: Vec<Conn>,
    incoming: VecDeque<Accepted>,
    /// Accepting is paused for lack of descriptors.
    paused: bool,
    scratch: Vec<Bytes>,
}

impl Socket {
    fn place(&mut self, outside: &Outside<'_>) -> Place {
        self.calls += 1;
        let bits = outside.draw.at(Domain::Connection, self.entity, self.calls);
        Place {
            entity: self.entity,
            n: self.calls,
            bits,
        }
    }

    fn errno(&self) -> Errno {
        match self.gone {
            Some(CloseReason::TimedOut) => Errno::TimedOut,
            Some(CloseReason::Refused) => Errno::Refused,
            _ => Errno::Reset,
        }
    }

    /// Completes the `Connect` call, if the connection is established or has failed.
    fn connect(&mut self) -> Option<(CallId, CallDone, u64)> {
        let id = self
            .connecting
            .take_if(|_| self.connected.is_some() || self.gone.is_some())?;
        let result = self.connected.take().ok_or_else(|| self.errno());
        Some((id, CallDone::Connected(result), u64::MAX))
    }

    /// Completes the pending receive, unless it would block.
    fn receive(&mut self, outside: &mut Outside<'_>) -> Option<(CallId, CallDone, u64)> {
        let Receiving { id, mut buf, room } = self.receiving.take()?;
        let place = self.place(outside);
        if interrupted(place, outside) {
            let result = Err(Errno::Interrupted);
            return Some((id, CallDone::Received { buf, result }, place.bits));
        }
        let spare = buf.capacity() - buf.len();
        let mut left = if spare > 0 { room.min(spare) } else { room };
        if left > 1 && place.fires(Chance::ShortRead, outside) {
            left = short(left.min(64), place, outside);
        }
        let before = buf.len();
        let result = loop {
            let (net, mut ctx) = outside.network();
            match net.recv(self.link, left, &mut ctx) {
                Got::Bytes(bytes) => {
                    left -= bytes.len();
                    buf.extend_from_slice(&bytes);
                    if left == 0 {
                        break Ok(buf.len() - before);
                    }
                }
                _ if buf.len() > before => break Ok(buf.len() - before),
                Got::Nothing => {
                    self.receiving = Some(Receiving { id, buf, room });
                    return None;
                }
                Got::Finished => break Ok(0),
                Got::Broken => break Err(self.errno()),
            }
        };
        Some((id, CallDone::Received { buf, result }, place.bits))
    }

    /// Completes the pending send, unless it would block. It sends the first range or the bytes
    /// before it.
    fn send(
        &mut self,
        files: &mut Files,
        scratch: &mut Vec<Bytes>,
        outside: &mut Outside<'_>,
    ) -> Option<(CallId, CallDone, u64)> {
        let Sending { id, parts } = self.sending.take()?;
        let place = self.place(outside);
        let result = match parts[0] {
            SendPart::Range {
                file,
                at,
                len,
                warm,
            } => self.send_range((file, at, len as usize), warm, place, files, outside),
            SendPart::Bytes(_) => {
                scratch.extend(parts.iter().map_while(SendPart::bytes).cloned());
                let result = self.send_bytes(scratch, place, outside);
                scratch.clear();
                result.map(|result| result.map_err(SendError::Conn))
            }
        };
        let Some(result) = result else {
            self.sending = Some(Sending { id, parts });
            return None;
        };
        Some((id, CallDone::Sent { parts, result }, place.bits))
    }

    fn send_bytes(
        &mut self,
        bufs: &mut Vec<Bytes>,
        place: Place,
        outside: &mut Outside<'_>,
    ) -> Option<Result<usize, Errno>> {
        if interrupted(place, outside) {
            return Some(Err(Errno::Interrupted));
        }
        let is_short = place.fires(Chance::ShortWrite, outside);
        let all = bufs.iter().map(Bytes::len).sum::<usize>();
        if is_short && all > 1 {
            let mut left = short(all, place, outside);
            bufs.retain_mut(|buf| {
                buf.truncate(left);
                left -= buf.len();
                !buf.is_empty()
            });
        }
        let (net, mut ctx) = outside.network();
        self.took(net.send(self.link, bufs, &mut ctx))
    }

    fn took(&self, took: Took) -> Option<Result<usize, Errno>> {
        match took {
            Took::Some(count) => Some(Ok(count)),
            Took::Full => None,
            Took::Broken => Some(Err(self.errno())),
        }
    }

    fn send_range(
        &mut self,
        (file, at, len): (Fd, u64, usize),
        warm: bool,
        place: Place,
        files: &mut Files,
        outside: &mut Outside<'_>,
    ) -> Option<Result<usize, SendError>> {
        if interrupted(place, outside) {
            return Some(Err(SendError::Conn(Errno::Interrupted)));
        }
        let (net, ctx) = outside.network();
        // Read only what the socket accepts, but at least one byte, so that `Writable` follows.
        let mut most = len.min(net.room(self.link, &ctx).max(1));
        if most > 1 && place.fires(Chance::ShortWrite, outside) {
            most = short(most, place, outside);
        }
        let bytes = match files.range((file, at, most), warm, outside) {
            Ok(Some(bytes)) if bytes.is_empty() => return Some(Ok(0)),
            Ok(Some(bytes)) => bytes,
            Ok(None) => return Some(Err(SendError::Cold)),
            Err(errno) => return Some(Err(SendError::File(errno))),
        };
        let (net, mut ctx) = outside.network();
        let took = self.took(net.send(self.link, &[bytes], &mut ctx))?;
        Some(took.map_err(SendError::Conn))
    }
}

impl Sockets {
    /// The number of connections.
    pub(super) fn len(&self) -> usize {
        self.sockets.len()
    }

    /// Whether a turn has something to do.
    pub(super) fn is_ready(&self) -> bool {
        !self.ready.is_empty() || (!self.paused && !self.incoming.is_empty())
    }

    /// Handles a notification from the network.
    pub(super) fn on_socket_event(&mut self, notification: SocketEvent, outside: &Outside<'_>) {
        let mut connected = None;
        let (link, why) = match notification {
            SocketEvent::Connected(link, address) => {
                connected = Some(address);
                (link, None)
            }
            SocketEvent::Incoming {
                link,
                listener,
                address,
            } => {
                let entity = entity(&address);
                self.incoming.push_back(Accepted {
                    link,
                    listener,
                    address,
                    entity,
                    tries: 0,
                });
                return;
            }
            SocketEvent::Readable(link) | SocketEvent::Writable(link) => (link, None),
            SocketEvent::Gone(link, why) => (link, Some(why)),
        };
        let Some(conn) = self.conns.get(&link) else {
            if why.is_some() {
                self.gone_early(link, outside);
            }
            return;
        };
        let Some(socket) = self.sockets.get_mut(conn) else {
            return;
        };
        socket.gone = socket.gone.or(why);
        socket.connected = connected.or(socket.connected.take());
        let waits =
            socket.connecting.is_some() || socket.receiving.is_some() || socket.sending.is_some();
        if waits && !socket.is_ready {
            socket.is_ready = true;
            self.ready.push(*conn);
        }
    }

    /// A connection broke before it was accepted. Some kernels still return it, and others drop it.
    fn gone_early(&mut self, link: Link, outside: &Outside<'_>) {
        self.incoming.retain(|incoming| {
            let bits = outside.draw.at(Domain::Connection, incoming.entity, 0);
            incoming.link != link || bits.is_multiple_of(2)
        });
    }

    /// Resumes accepting.
    pub(super) fn accepts_again(&mut self) {
        self.paused = false;
    }

    /// The next connection, if one can be accepted.
    pub(super) fn accepted(&mut self, outside: &mut Outside<'_>) -> Option<Accepted> {
        if self.paused {
            return None;
        }
        let mut accepted = self.incoming.pop_front()?;
        accepted.tries += 1;
        let (entity, n) = (accepted.entity, accepted.tries);
        if outside.dice.fires(Chance::Busy, entity, n) {
            self.incoming.push_front(accepted);
            self.paused = true;
            outside.schedule(outside.now + ACCEPT_PAUSE, HostEvent::Poll(0));
            return None;
        }
        Some(accepted)
    }

    /// Registers a socket under the driver's connection id.
    pub(super) fn adopt(&mut self, link: Link, entity: u64, conn: Conn) {
        let socket = Socket {
            link,
            entity,
            ..Socket::default()
        };
        self.sockets.insert(conn, socket);
        self.conns.insert(link, conn);
    }

    /// Makes a call, unless it would block. Returns its result and its random bits.
    pub(super) fn submit(
        &mut self,
        id: CallId,
        call: NetCall,
        files: &mut Files,
        outside: &mut Outside<'_>,
    ) -> Option<(CallDone, u64)> {
        let made = match call {
            NetCall::Recv {
                conn, buf, room, ..
            } => {
                let socket = self.sockets.get_mut(&conn)?;
                socket.receiving = Some(Receiving { id, buf, room });
                socket.receive(outside)
            }
            NetCall::Send { conn, parts, .. } => {
                let socket = self.sockets.get_mut(&conn)?;
                socket.sending = Some(Sending { id, parts });
                socket.send(files, &mut self.scratch, outside)
            }
            NetCall::Connect { conn, to, .. } => {
                let link = outside.dial(&to);
                self.adopt(link, link.0, conn);
                self.sockets.get_mut(&conn)?.connecting = Some(id);
                None
            }
            NetCall::CloseConn { conn } => {
                let Some(mut socket) = self.sockets.remove(&conn) else {
                    return Some((CallDone::Plain(Ok(())), u64::MAX));
                };
                self.conns.remove(&socket.link);
                let bits = socket.place(outside).bits;
                let (net, mut ctx) = outside.network();
                net.node_close(socket.link, &mut ctx);
                return Some((CallDone::Plain(Ok(())), bits));
            }
        };
        made.map(|(_, done, bits)| (done, bits))
    }

    /// Retries the blocked calls of the ready sockets.
    pub(super) fn reap(
        &mut self,
        files: &mut Files,
        into: &mut Vec<Finished>,
        outside: &mut Outside<'_>,
    ) {
        for conn in self.ready.drain(..) {
            let Some(socket) = self.sockets.get_mut(&conn) else {
                continue;
            };
            socket.is_ready = false;
            let received = socket.receive(outside);
            let sent = socket.send(files, &mut self.scratch, outside);
            let made = socket.connect().into_iter().chain(received).chain(sent);
            into.extend(made.map(|(id, done, _)| (id, done)));
        }
    }
}
