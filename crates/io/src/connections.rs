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
use std::sync::Arc;

use ottla_driver::CallId;
use ottla_machine::Conn;

use crate::files::Finished;
use crate::linger::Lingering;
use crate::notifier::{Notifier, Ready};
use crate::socket::{Gate, Link, Socket, Workspace};
use crate::transfer::{Transfer, transferred};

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

/// The connections of one thread.
#[derive(Debug)]
pub(crate) struct Connections {
    ready: Arc<Ready<Conn>>,
    work: Workspace,
    sockets: ByConn<Socket>,
    lingering: Lingering,
}

impl Drop for Connections {
    fn drop(&mut self) {
        for (_, socket) in self.sockets.drain() {
            socket.close(&mut self.lingering);
        }
    }
}

impl Connections {
    /// Creates an empty set, which calls `notifier` when a connection becomes ready.
    pub(crate) fn new(notifier: Arc<Notifier>) -> Connections {
        Connections {
            ready: Ready::new(notifier),
            work: Workspace::default(),
            sockets: ByConn::default(),
            lingering: Lingering::default(),
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.sockets.len()
    }

    pub(crate) fn insert(&mut self, conn: Conn, link: Link, gate: Option<Arc<Gate>>) {
        let socket = Socket::new(conn, link, gate, self.ready.waker(conn));
        self.sockets.insert(conn, socket);
    }

    /// Takes out an open connection and its pending calls.
    pub(crate) fn remove(&mut self, conn: Conn) -> Option<(Link, Vec<(CallId, Transfer)>)> {
        self.sockets.remove(&conn).map(Socket::into_parts)
    }

    /// Closes a connection. Its pending calls never complete.
    pub(crate) fn close(&mut self, conn: Conn) {
        if let Some(socket) = self.sockets.remove(&conn) {
            socket.close(&mut self.lingering);
        }
    }

    /// Makes a call, and returns its result unless it has to wait.
    pub(crate) fn submit(&mut self, conn: Conn, id: CallId, call: Transfer) -> Option<Finished> {
        let Some(socket) = self.sockets.get_mut(&conn) else {
            // The connection was lost while it moved between threads.
            return Some((id, call.reset()));
        };
        socket.submit(id, call, &mut self.work)
    }

    /// Renews the budget for TLS handshakes. Call [`Connections::poll_next`] next, so that the
    /// connections that have waited go first.
    pub(crate) fn start_turn(&mut self) {
        self.work.start_turn();
    }

    /// Retries the pending calls of the next ready connection, and appends those that complete to
    /// `into`. Returns the connection and the number of bytes that those calls transferred.
    pub(crate) fn poll_next(&mut self, into: &mut Vec<Finished>) -> Option<(Conn, usize)> {
        let deferred = self.work.next_deferred();
        let conn = deferred.or_else(|| self.ready.pop())?;
        let before = into.len();
        if let Some(socket) = self.sockets.get_mut(&conn) {
            socket.is_deferred &= deferred.is_none();
            socket.poll(&mut self.work, into);
        } else {
            self.lingering.poll(conn);
        }
        let completed = into[before..].iter();
        Some((conn, completed.map(|(_, done)| transferred(done)).sum()))
    }

    pub(crate) fn is_ready(&self) -> bool {
        !self.ready.is_empty() || self.work.has_deferred()
    }
}
