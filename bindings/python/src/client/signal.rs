//! Wakes an event loop from the client's threads, through one descriptor for all its calls.

use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex};
use std::task::{Wake, Waker};

use pyo3::prelude::*;

use super::values::locked;

/// A descriptor that is readable while any call has been woken.
#[pyclass(frozen, module = "ottla._ottla")]
pub struct Signal(Arc<Channel>);

/// Both ends live as long as any waker, so a write never meets a closed socket.
struct Channel {
    reader: UnixStream,
    writer: UnixStream,
    /// The tokens of the calls that have been woken.
    woken: Mutex<Vec<u64>>,
}

struct CallWaker {
    channel: Arc<Channel>,
    token: u64,
}

impl Wake for CallWaker {
    fn wake(self: Arc<Self>) {
        let mut woken = locked(&self.channel.woken);
        woken.push(self.token);
        let is_first = woken.len() == 1;
        drop(woken);
        if is_first {
            // This fails only if the socket is full, and then it is readable already.
            let _ = (&self.channel.writer).write_all(&[0]);
        }
    }
}

impl Signal {
    /// A waker that makes `take` return the token.
    pub fn waker(&self, token: u64) -> Waker {
        let channel = self.0.clone();
        Waker::from(Arc::new(CallWaker { channel, token }))
    }
}

#[pymethods]
impl Signal {
    #[new]
    fn new() -> io::Result<Signal> {
        let (reader, writer) = UnixStream::pair()?;
        reader.set_nonblocking(true)?;
        writer.set_nonblocking(true)?;
        Ok(Signal(Arc::new(Channel {
            reader,
            writer,
            woken: Mutex::default(),
        })))
    }

    fn fileno(&self) -> RawFd {
        self.0.reader.as_raw_fd()
    }

    /// Reading comes first, so that a wake-up in between leaves the descriptor readable.
    fn take(&self) -> io::Result<Vec<u64>> {
        match (&self.0.reader).read(&mut [0; 64]) {
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            _ => Ok(std::mem::take(&mut locked(&self.0.woken))),
        }
    }
}
