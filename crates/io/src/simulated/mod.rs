//! Runs the driver inside a network simulator, for the tests in `tests/network`.
//!
//! With `--cfg simulated_network`, the modules in this directory replace those of the same name in
//! the crate's root, and pass their calls to a [`Simulator`]. The rest of the driver is unchanged.
//! This is a compiler flag and not a Cargo feature, so that no dependent crate can turn it on.

pub(crate) mod event_thread;
pub(crate) mod listen;
pub(crate) mod stream;
pub(crate) mod timer;

use std::cell::Cell;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::task::{Context, Poll};
use std::time::Duration;

use ottla_machine::Machine;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::unconstrained;

use crate::clock::Clock;
use crate::driver::{Driver, Resources};
use crate::handle::{Handle, Shared};
use crate::host::Setup;
use crate::pool::Pool;

/// A call that completes in simulated time.
pub type Call<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The scheduler, the timers and the network of a simulator that runs all hosts on one thread. It
/// must also control `tokio::time::Instant::now`.
pub trait Simulator: Sync {
    /// Runs a task on the current host, until the task ends or the host crashes.
    fn spawn(&self, task: Pin<Box<dyn Future<Output = ()>>>);

    /// Completes when `duration` has passed.
    fn sleep(&self, duration: Duration) -> Call<'static, ()>;

    /// Opens a connection from the current host.
    fn connect<'a>(&self, host: &'a str, port: u16) -> Call<'a, io::Result<Box<dyn Stream>>>;
}

/// A simulated listener.
pub trait Accept: Send + Sync {
    /// Waits for the next connection.
    fn accept(&self) -> Call<'_, io::Result<Box<dyn Stream>>>;
}

/// A simulated connection.
pub trait Stream: Send {
    /// The simulator's own stream.
    fn io(&mut self) -> &mut dyn Io;

    /// The address of the other end.
    fn peer_addr(&self) -> io::Result<SocketAddr>;

    /// Polls whether a write would make progress.
    fn poll_writable(&self, context: &mut Context<'_>) -> Poll<io::Result<()>>;
}

/// A stream of bytes in both directions.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

thread_local! {
    static SIMULATOR: Cell<Option<&'static dyn Simulator>> = const { Cell::new(None) };
}

fn simulator() -> &'static dyn Simulator {
    SIMULATOR.get().expect("`start` has set the simulator")
}

/// Like [`Host::add`](crate::Host::add), but returns the machine's event loop for the simulator to
/// run. Drop the loop before the handle, which otherwise blocks the simulator's thread.
pub fn start<M: Machine + 'static>(
    simulator: &'static dyn Simulator,
    machine: M,
    setup: Setup,
) -> io::Result<(Handle<M>, impl Future<Output = ()>)> {
    SIMULATOR.set(Some(simulator));
    let shared = Arc::new(Shared::new());
    let (replies, receiver) = channel();
    let (remains, remaining) = channel();
    let mut files = setup.files;
    files.wake_by(shared.notifier.clone());
    let resources = Resources {
        files,
        sockets: (setup.sockets)(shared.notifier.clone())?,
        notes: setup.notes,
        job_threads: Rc::new(Pool::new("work".into(), 1)),
        store: None,
        clock: Clock::start(),
        shared: shared.clone(),
        replies,
        remains,
    };
    let event_loop = unconstrained(Driver::new(machine, resources));
    Ok((Handle::new(shared, receiver, remaining), event_loop))
}
