//! The driver's interface to sockets. A call is submitted with its buffers, and completes either
//! immediately or later, identified by its ID.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use ottla_driver::{CallDone, CallId, NetCall};
use ottla_machine::{Conn, Endpoint, Note};

use crate::files::{Files, Finished};
use crate::notifier::{CatchUp, Notifier};

/// Creates a machine's sockets on the thread that will use them. The sockets call the notifier when
/// they become ready.
pub type OpenSockets = Box<dyn FnOnce(Arc<Notifier>) -> io::Result<Box<dyn Sockets>> + Send>;

/// An accepted connection that has no ID yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Accepted {
    /// The index of the listener that accepted it.
    pub listener: u16,
    /// The remote address.
    pub address: Box<str>,
    /// The token to pass to [`Sockets::adopt`].
    pub token: u64,
}

/// A network backend.
pub trait Sockets {
    /// Submits a call. Returns its result if it completes immediately; otherwise [`Sockets::reap`]
    /// returns it later. The outstanding calls of a closed connection never complete.
    fn submit(&mut self, id: CallId, call: NetCall, files: &mut dyn Files) -> Option<CallDone>;

    /// Implements [`redirected`](crate::redirected).
    fn redirect(&mut self, _redirects: Vec<(Endpoint, SocketAddr)>) -> io::Result<()> {
        Err(io::Error::other("this backend cannot redirect connections"))
    }

    /// Hands the submitted calls to other threads. The driver calls this at the end of each turn.
    fn dispatch(&mut self) {}

    /// Polls all sockets, and keeps `pending` until [`Sockets::reap`] can return everything that is
    /// ready now.
    fn catch_up(&mut self, _pending: &Arc<CatchUp>) {}

    /// Appends completed calls to `into`, until `bytes` bytes have been transferred or no more are
    /// ready.
    fn reap(&mut self, files: &mut dyn Files, bytes: usize, into: &mut Vec<Finished>);

    /// The next accepted connection.
    fn accepted(&mut self) -> Option<Accepted>;

    /// Assigns the ID `conn` to an accepted connection.
    fn adopt(&mut self, token: u64, conn: Conn);

    /// The next message for the operator's log.
    fn note(&mut self) -> Option<Note> {
        None
    }

    /// Whether a connection has failed to get a descriptor since the last check.
    fn lacks_descriptors(&mut self) -> bool {
        false
    }

    /// Whether [`Sockets::reap`] has anything to return.
    fn is_ready(&self) -> bool;
}
