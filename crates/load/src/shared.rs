//! The clock and the counts that the threads of a run share. A thread takes the lock once per
//! response or poll, not per record.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::plan::Plan;
use crate::tally::Tally;

/// The longest that a thread waits before it checks whether the run is over.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug, Default)]
pub(crate) struct Totals {
    pub(crate) produced: Tally,
    pub(crate) consumed: Tally,
    /// The batches that were acknowledged in the measured time.
    pub(crate) batches: u64,
    /// The producers that have stopped sending. The next two counts cover only those.
    pub(crate) stopped_producers: usize,
    pub(crate) sent: u64,
    pub(crate) unsent: u64,
    pub(crate) acknowledged: u64,
    /// The records that the consumers have received or passed over, without duplicates.
    pub(crate) reached: u64,
    pub(crate) out_of_sequence: u64,
}

pub(crate) struct Shared<'a> {
    pub(crate) plan: &'a Plan,
    start: Instant,
    from_us: u64,
    until_us: AtomicU64,
    is_over: AtomicBool,
    totals: Mutex<Totals>,
}

impl Shared<'_> {
    /// Starts the clock.
    pub(crate) fn start(plan: &Plan) -> Shared<'_> {
        Shared {
            plan,
            totals: Mutex::default(),
            start: Instant::now(),
            from_us: plan.warm_up.as_micros() as u64,
            until_us: AtomicU64::new((plan.warm_up + plan.duration).as_micros() as u64),
            is_over: AtomicBool::new(false),
        }
    }

    pub(crate) fn now_us(&self) -> u64 {
        self.start.elapsed().as_micros() as u64
    }

    /// The measured time. It is empty if the run was interrupted during the warm-up.
    pub(crate) fn window(&self) -> Range<u64> {
        self.from_us..self.until_us.load(Ordering::Relaxed)
    }

    /// Ends the measured time now, unless it has ended.
    pub(crate) fn close_window(&self) {
        self.until_us.fetch_min(self.now_us(), Ordering::Relaxed);
    }

    /// Makes all threads return.
    pub(crate) fn end(&self) {
        self.is_over.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    /// A thread's panic reaches the caller when the thread is joined, so poisoning adds nothing.
    pub(crate) fn totals(&self) -> MutexGuard<'_, Totals> {
        self.totals.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
