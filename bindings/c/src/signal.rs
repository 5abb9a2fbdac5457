//! The descriptor through which a client wakes an event loop.
//!
//! Invariant: after a wake, the descriptor stays readable until the next [`Signal::clear`].

use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Wake;

use ottla::client::Error;

/// A socket pair, because .NET can wait for a socket without a thread but not for a pipe.
pub struct Signal {
    reader: UnixStream,
    writer: UnixStream,
    /// Coalesces wakes, so that a client without an event loop makes no system calls here.
    is_set: AtomicBool,
    process: u32,
}

impl Signal {
    /// Creates a signal that is set, so that an event loop makes its first calls.
    pub fn new() -> Result<Arc<Signal>, Error> {
        let open = || -> io::Result<Signal> {
            let (reader, writer) = UnixStream::pair()?;
            reader.set_nonblocking(true)?;
            writer.set_nonblocking(true)?;
            Ok(Signal {
                reader,
                writer,
                is_set: AtomicBool::new(false),
                process: std::process::id(),
            })
        };
        let signal = Arc::new(open().map_err(|why| {
            let why = format!("cannot create the client's descriptor: {why}");
            Error::new(ottla::ErrorKind::Broken, why)
        })?);
        signal.wake_by_ref();
        Ok(signal)
    }

    /// The descriptor to watch.
    pub fn fd(&self) -> RawFd {
        self.reader.as_raw_fd()
    }

    /// Makes the descriptor unreadable until the next wake.
    pub fn clear(&self) {
        if self.check_process().is_err() {
            return;
        }
        // The flag is reset last: the caller's next calls see the cause of any wake in between.
        while (&self.reader)
            .read(&mut [0; 16])
            .is_err_and(|it| it.kind() == ErrorKind::Interrupted)
        {}
        self.is_set.store(false, Ordering::SeqCst);
    }

    /// Fails in a forked child, which has no client thread and would wait forever.
    pub fn check_process(&self) -> Result<(), Error> {
        match self.process == std::process::id() {
            true => Ok(()),
            false => Err(Error::new(
                ottla::ErrorKind::Stopped,
                "the client was created before fork: create it in the child process",
            )),
        }
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Signal>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Signal>) {
        // Both ends are open and the buffer is almost empty, so only a lack of kernel memory can
        // fail the write. The next wake then tries again.
        if !self.is_set.swap(true, Ordering::SeqCst) && (&self.writer).write_all(&[1]).is_err() {
            self.is_set.store(false, Ordering::SeqCst);
        }
    }
}
