//! The background thread that runs clients.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_client_core::{Error, ErrorKind};
use ottla_io::{Host, Origin};

const THREAD_NAME: &str = "ottla-client";

/// One thread for the network I/O of any number of clients, and one more for compression and
/// decoding. A client that is given no runtime starts its own. The threads end when the runtime and
/// all its clients have been dropped.
#[derive(Clone)]
pub struct Runtime(Arc<Threads>);

struct Threads {
    /// `None` only while it is being dropped.
    host: Option<Host>,
    process: u32,
    origin: Origin,
    is_forked: AtomicBool,
}

impl Runtime {
    /// Starts the thread.
    pub fn start() -> Result<Runtime, Error> {
        let failed = |why| {
            let why = format!("cannot start the client's thread: {why}");
            Error::new(ErrorKind::Broken, why)
        };
        Ok(Runtime(Arc::new(Threads {
            origin: Origin::current().map_err(failed)?,
            host: Some(Host::start(THREAD_NAME).map_err(failed)?),
            process: std::process::id(),
            is_forked: AtomicBool::new(false),
        })))
    }

    /// Call this in a child that was created without running the handlers of `pthread_atfork`, as
    /// by a raw `clone`. The runtime detects `fork` by itself.
    pub fn mark_forked(&self) {
        self.0.is_forked.store(true, Ordering::Relaxed);
    }

    /// Whether this process is a fork of the one that started the runtime. It has no background
    /// thread and may have inherited held locks, so all calls on the runtime's clients fail.
    #[inline]
    pub fn is_forked(&self) -> bool {
        self.0.origin.is_forked() || self.0.is_forked.load(Ordering::Relaxed)
    }

    /// Like `is_forked`, for any kind of child. Takes a system call.
    pub(crate) fn is_inherited(&self) -> bool {
        self.0.is_inherited()
    }

    pub(crate) fn host(&self) -> &Host {
        self.0
            .host
            .as_ref()
            .expect("the runtime is not being dropped")
    }
}

/// Whether the caller runs on the thread of a runtime, and so must not wait for a client.
pub(crate) fn is_client_thread() -> bool {
    std::thread::current().name() == Some(THREAD_NAME)
}

impl Threads {
    fn is_inherited(&self) -> bool {
        self.process != std::process::id()
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        if self.is_inherited() {
            // Joining the parent's thread would never return.
            std::mem::forget(self.host.take());
        } else if is_client_thread() {
            // A thread cannot join itself.
            let host = self.host.take();
            std::thread::spawn(move || drop(host));
        }
    }
}
