//! Runs the client's futures on the calling thread.
//!
//! The client's thread wakes a future at its timeout, unless the application's log function blocks
//! that thread. A blocking wait therefore also wakes itself at the timeouts of its future.

use std::cell::Cell;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

thread_local! {
    /// The earliest timeout of the future that this thread is polling.
    static TIMEOUT: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Makes the wait that is polling the caller poll again at `deadline`.
pub(crate) fn poll_again_at(deadline: Option<Instant>) {
    TIMEOUT.set(earliest(TIMEOUT.get(), deadline));
}

fn earliest(one: Option<Instant>, other: Option<Instant>) -> Option<Instant> {
    one.into_iter().chain(other).min()
}

/// Lets blocking code wait for a future.
pub trait Blocking: Future + Sized {
    /// Blocks the thread until the future completes.
    fn wait(self) -> Self::Output {
        let mut future = pin!(self);
        loop {
            if let Poll::Ready(output) = Self::wait_for(future.as_mut(), Duration::MAX) {
                return output;
            }
        }
    }

    /// Blocks the thread for at most `limit`. The future can be waited for again afterwards, so the
    /// caller can check for signals in between.
    fn wait_for(mut future: Pin<&mut Self>, limit: Duration) -> Poll<Self::Output> {
        let deadline = Instant::now().checked_add(limit);
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        loop {
            // A future may itself block, as when it drops a client.
            let outer = TIMEOUT.take();
            let polled = future.as_mut().poll(&mut Context::from_waker(&waker));
            let timeout = TIMEOUT.replace(outer);
            if polled.is_ready() {
                return polled;
            }
            let now = Instant::now();
            if deadline.is_some_and(|at| at <= now) {
                return Poll::Pending;
            }
            match earliest(deadline, timeout) {
                Some(at) => thread::park_timeout(at.saturating_duration_since(now)),
                None => thread::park(),
            }
        }
    }
}

impl<F: Future> Blocking for F {}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
