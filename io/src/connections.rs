//! Reads and writes the established connections of one thread, on tokio's readiness events and
//! without a task per connection. A socket with a pending call has a waker, which puts it on the
//! ready list and wakes the thread's loop.
//!
//! - Readiness is cleared after a short read or write, to avoid a call that would block. It is
//!   never cleared for another reason, because no wakeup would follow.
//! - Sockets are shut down before they are closed, because a forked child may share them. Only
//!   Ottla's threads drop them, and a child does not inherit those threads.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::{Arc, Mutex};
use std::task::{Context, Waker};

use bytes::{BufMut, Bytes, BytesMut};
use ottla_driver::limits::{CHUNK_BYTES, KEEP_BYTES};
use ottla_driver::{CallDone, CallId, Errno, SendError, SendPart};
use ottla_machine::Conn;
use tokio::io::Interest;

use crate::arena::Arena;
use crate::files::{Files, Finished, Range};
use crate::notifier::{Notifier, Ready, locked};
use crate::perform::of_io;
use crate::stream::{TcpStream, clear_readiness, disconnect, send, send_range};

/// The maximum size of one read.
const READ_BYTES: usize = 256 << 10;

/// A fast hasher for connection IDs. Peers cannot choose the IDs, so it needs no key.
#[derive(Default)]
pub(crate) struct NumberHasher(u64);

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

pub(crate) type ByConn<T> = HashMap<Conn, T, BuildHasherDefault<NumberHasher>>;

/// Lets the machine's thread stop the output of a connection on another thread.
#[derive(Debug, Default)]
pub(crate) struct Gate {
    /// Locked during each send.
    is_closed: Mutex<bool>,
}

impl Gate {
    /// Waits for a send in progress, which does not block, and prevents all later ones. The machine
    /// may then overwrite the file ranges that were queued.
    pub(crate) fn close(&self) {
        *locked(&self.is_closed) = true;
    }
}

/// A `Recv` call.
#[derive(Debug)]
pub(crate) struct Receiving {
    pub(crate) buf: BytesMut,
    pub(crate) least: usize,
    pub(crate) room: usize,
    /// The number of bytes appended so far.
    pub(crate) got: usize,
}

/// A `Send` call that any thread can make.
#[derive(Debug)]
pub(crate) struct Sending {
    parts: Vec<SendPart>,
    /// The file of each range in `parts`.
    descriptors: Vec<Arc<OwnedFd>>,
    more: bool,
}

/// A call on an established connection.
#[derive(Debug)]
pub(crate) enum Transfer {
    Receive(Receiving),
    Send(Sending),
}

#[derive(Debug)]
struct Socket {
    stream: TcpStream,
    gate: Option<Arc<Gate>>,
    waker: Waker,
    receiving: Option<(CallId, Receiving)>,
    sending: Option<(CallId, Sending)>,
}

/// The connections of one thread.
#[derive(Debug)]
pub(crate) struct Connections {
    ready: Arc<Ready<Conn>>,
    arena: Arena,
    sockets: ByConn<Socket>,
}

impl Drop for Connections {
    fn drop(&mut self) {
        self.sockets.values().for_each(|it| disconnect(&it.stream));
    }
}

impl Connections {
    /// Creates an empty set, which calls `notifier` when a connection becomes ready.
    pub(crate) fn new(notifier: Arc<Notifier>) -> Connections {
        Connections {
            ready: Ready::new(notifier),
            arena: Arena::default(),
            sockets: ByConn::default(),
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.sockets.len()
    }

    pub(crate) fn insert(&mut self, conn: Conn, stream: TcpStream, gate: Option<Arc<Gate>>) {
        let socket = Socket {
            stream,
            gate,
            waker: self.ready.waker(conn),
            receiving: None,
            sending: None,
        };
        self.sockets.insert(conn, socket);
    }

    /// Takes out an open connection and its pending calls.
    pub(crate) fn remove(&mut self, conn: Conn) -> Option<(TcpStream, Vec<(CallId, Transfer)>)> {
        let socket = self.sockets.remove(&conn)?;
        let receiving = socket.receiving.map(|(id, it)| (id, Transfer::Receive(it)));
        let sending = socket.sending.map(|(id, it)| (id, Transfer::Send(it)));
        Some((
            socket.stream,
            receiving.into_iter().chain(sending).collect(),
        ))
    }

    /// Closes a connection. Its pending calls never complete.
    pub(crate) fn close(&mut self, conn: Conn) {
        if let Some(socket) = self.sockets.remove(&conn) {
            disconnect(&socket.stream);
        }
    }

    /// Makes a call, and returns its result unless it has to wait.
    pub(crate) fn submit(&mut self, conn: Conn, id: CallId, call: Transfer) -> Option<Finished> {
        let Some(socket) = self.sockets.get_mut(&conn) else {
            // The connection was lost while it moved between threads.
            return Some((id, call.reset()));
        };
        match call {
            Transfer::Receive(receiving) => {
                socket.receiving = Some((id, receiving));
                socket.receive(&mut self.arena)
            }
            Transfer::Send(sending) => {
                socket.sending = Some((id, sending));
                socket.send()
            }
        }
    }

    /// Retries the pending calls of the next ready connection, and appends those that complete to
    /// `into`. Returns the connection and the number of bytes that those calls transferred.
    pub(crate) fn poll_next(&mut self, into: &mut Vec<Finished>) -> Option<(Conn, usize)> {
        let conn = self.ready.pop()?;
        let before = into.len();
        if let Some(socket) = self.sockets.get_mut(&conn) {
            into.extend(socket.receive(&mut self.arena));
            into.extend(socket.send());
        }
        let completed = into[before..].iter();
        Some((conn, completed.map(|(_, done)| transferred(done)).sum()))
    }

    pub(crate) fn is_ready(&self) -> bool {
        !self.ready.is_empty()
    }
}

/// The number of bytes that a call received or sent.
pub(crate) fn transferred(done: &CallDone) -> usize {
    match done {
        CallDone::Received { result, .. } => result.unwrap_or(0),
        CallDone::Sent { result, .. } => result.unwrap_or(0),
        _ => 0,
    }
}

impl Socket {
    fn receive(&mut self, arena: &mut Arena) -> Option<Finished> {
        let (_, receiving) = self.receiving.as_mut()?;
        let Some(result) = receiving.fill(&self.stream, arena) else {
            let mut context = Context::from_waker(&self.waker);
            if self.stream.poll_read_ready(&mut context).is_ready() {
                self.waker.wake_by_ref();
            }
            return None;
        };
        let (id, Receiving { buf, .. }) = self.receiving.take()?;
        Some((id, CallDone::Received { buf, result }))
    }

    fn send(&mut self) -> Option<Finished> {
        let (_, sending) = self.sending.as_ref()?;
        let is_closed = self.gate.as_ref().map(|gate| locked(&gate.is_closed));
        if is_closed.as_deref() == Some(&true) {
            return None;
        }
        let Some(result) = sending.send(&self.stream) else {
            let mut context = Context::from_waker(&self.waker);
            if self.stream.poll_write_ready(&mut context).is_ready() {
                self.waker.wake_by_ref();
            }
            return None;
        };
        let (id, Sending { parts, .. }) = self.sending.take()?;
        Some((id, CallDone::Sent { parts, result }))
    }
}

impl Transfer {
    /// The result of this call on a connection that was reset.
    fn reset(self) -> CallDone {
        match self {
            Transfer::Receive(Receiving { buf, .. }) => {
                let result = Err(Errno::Reset);
                CallDone::Received { buf, result }
            }
            Transfer::Send(Sending { parts, .. }) => {
                let result = Err(SendError::Conn(Errno::Reset));
                CallDone::Sent { parts, result }
            }
        }
    }
}

impl Receiving {
    /// Reads until the buffer has `least` bytes or needs to grow, which the driver core decides.
    /// Returns `None` if it has to wait for more data.
    fn fill(&mut self, stream: &TcpStream, arena: &mut Arena) -> Option<Result<usize, Errno>> {
        loop {
            let got = match self.read(stream, arena) {
                Ok(0) => return Some(Ok(0)),
                Ok(got) => got,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return None,
                Err(error) => return Some(Err(of_io(&error))),
            };
            self.got += got;
            self.room -= got;
            let is_full = self.buf.capacity() == self.buf.len();
            if self.buf.len() >= self.least || is_full && self.least > CHUNK_BYTES.most() {
                return Some(Ok(self.got));
            }
            if is_full && self.buf.len() < KEEP_BYTES.most() {
                // Copy a small remainder, so that it does not pin a chunk while it waits.
                self.buf = BytesMut::from(&self.buf[..]);
            }
        }
    }

    /// Reads into the buffer's spare capacity, or else into a chunk of the arena.
    fn read(&mut self, stream: &TcpStream, arena: &mut Arena) -> io::Result<usize> {
        let room = self.room.min(READ_BYTES);
        let read = |into: &mut BytesMut| {
            let asked = room.min(into.capacity() - into.len());
            let got = stream.try_read_buf(&mut into.limit(asked))?;
            if got < asked && got > 0 {
                clear_readiness(stream, Interest::READABLE);
            }
            Ok(got)
        };
        if self.buf.capacity() > self.buf.len() {
            return read(&mut self.buf);
        }
        let chunk = arena.chunk(self.buf.len());
        chunk.extend_from_slice(&self.buf);
        let result = read(chunk);
        match result {
            Ok(_) => self.buf = chunk.split(),
            Err(_) => chunk.clear(),
        }
        result
    }
}

impl Sending {
    /// Resolves the ranges of a call to descriptors or bytes. The call ends before a range that
    /// cannot be read. If that is the first part, this returns the call's result.
    pub(crate) fn new(
        mut parts: Vec<SendPart>,
        mut more: bool,
        files: &mut dyn Files,
    ) -> Result<Sending, CallDone> {
        let mut descriptors = Vec::new();
        for index in 0..parts.len() {
            let SendPart::Range { file, at, len, .. } = parts[index] else {
                continue;
            };
            let (kept, result) = match files.range(file, at, len) {
                Ok(Range::Descriptor(descriptor)) => {
                    descriptors.push(descriptor);
                    continue;
                }
                Ok(Range::Bytes(bytes)) => {
                    let count = bytes.len();
                    parts[index] = SendPart::Bytes(bytes);
                    if count == len as usize {
                        continue;
                    }
                    (index + usize::from(count > 0), Ok(0))
                }
                Err(errno) => (index, Err(SendError::File(errno))),
            };
            if kept == 0 {
                return Err(CallDone::Sent { parts, result });
            }
            parts.truncate(kept);
            more = false;
            break;
        }
        Ok(Sending {
            parts,
            descriptors,
            more,
        })
    }

    /// Sends as much as the socket accepts. Returns `None` if it accepts nothing.
    fn send(&self, stream: &TcpStream) -> Option<Result<usize, SendError>> {
        let (mut rest, mut descriptors) = (&self.parts[..], self.descriptors.iter());
        let mut total = 0;
        while let Some(first) = rest.first() {
            let (len, result) = if let SendPart::Range { at, len, warm, .. } = *first {
                rest = &rest[1..];
                let file = descriptors.next().expect("every range has a descriptor");
                let result = send_range(stream, (file.as_fd(), at, len), warm);
                (len as usize, result)
            } else {
                let bufs = rest.iter().map_while(SendPart::bytes);
                let len = bufs.clone().map(Bytes::len).sum();
                let run;
                (run, rest) = rest.split_at(bufs.count());
                (len, send(stream, (run, len), self.more || !rest.is_empty()))
            };
            match result {
                Some(Ok(count)) if count == len => total += count,
                Some(Ok(count)) => return Some(Ok(total + count)),
                failed if total == 0 => return failed,
                // The next call runs into the same error.
                _ => break,
            }
        }
        Some(Ok(total))
    }
}
