//! Decides when work leaves the machine's thread. Waking another thread costs as much as copying
//! tens of kilobytes, so a lightly loaded machine does its own socket calls.

use std::time::Duration;

use tokio::time::Instant;

/// The period over which transferred bytes are counted.
const WINDOW: Duration = Duration::from_millis(250);

/// The default for [`Offload::busy_bytes`]: 32 MiB/s, a few percent of one core.
const BUSY_BYTES: usize = 8 << 20;

/// How many threads may take over one kind of work, and under what load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Offload {
    /// The maximum number of threads. With 0, all work stays on the machine's thread.
    pub threads: usize,
    /// The number of bytes in a quarter of a second from which the machine's thread counts as busy.
    /// With 0, all work is handed over.
    pub busy_bytes: usize,
}

impl Offload {
    /// Uses up to `threads` threads under load.
    pub fn to(threads: usize) -> Offload {
        Offload {
            threads,
            busy_bytes: BUSY_BYTES,
        }
    }
}

/// Measures the recent rate of one kind of work.
#[derive(Debug)]
pub(crate) struct Load {
    busy_bytes: usize,
    since: Instant,
    bytes: usize,
    /// Whether the previous window was busy.
    was_busy: bool,
}

impl Load {
    pub(crate) fn new(offload: Offload) -> Load {
        Load {
            busy_bytes: offload.busy_bytes,
            since: Instant::now(),
            bytes: 0,
            was_busy: false,
        }
    }

    /// Records a transfer. Returns whether it is worth handing over: the thread is busy, and the
    /// transfer has at least `least` bytes.
    pub(crate) fn record(&mut self, now: Instant, bytes: usize, least: usize) -> bool {
        let elapsed = now.duration_since(self.since);
        if elapsed > WINDOW {
            self.was_busy = self.bytes >= self.busy_bytes && elapsed < 2 * WINDOW;
            (self.since, self.bytes) = (now, 0);
        }
        self.bytes = self.bytes.saturating_add(bytes);
        let is_busy = self.was_busy || self.bytes >= self.busy_bytes;
        is_busy && bytes >= least.min(self.busy_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_transfers_of_a_busy_thread_are_handed_over() {
        let mut load = Load::new(Offload::to(1));
        let start = load.since;
        let mut record = |ms, bytes| load.record(start + Duration::from_millis(ms), bytes, 100);
        assert!(!record(0, BUSY_BYTES / 2));
        assert!(!record(300, BUSY_BYTES / 2));
        assert!(record(310, BUSY_BYTES / 2));
        assert!(!record(320, 99));
        assert!(record(600, 100), "the previous window was busy");
        assert!(!record(900, 100));
        assert!(record(910, BUSY_BYTES));
        assert!(!record(5_000, 100), "the busy window is long past");
    }
}
