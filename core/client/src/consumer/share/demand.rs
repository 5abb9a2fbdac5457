//! Decides whether a share consumer fetches, and how many records it acquires.
//!
//! Every acquisition counts as a delivery attempt and starts a lock. The consumer therefore fetches
//! only while the application waits, and acquires no more than the application will process soon.

use ottla_machine::Time;

use crate::context::Context;
use crate::limits::SHARE_PREFETCH_MS;

#[derive(Debug, Default)]
pub(super) struct Demand {
    /// Whether the application has found no records, and none have arrived since.
    pub(super) is_waiting: bool,
    /// The number of records that the last poll asked for.
    pub(super) most: usize,
    /// The records to acquire for an application that takes them one at a time.
    window: usize,
    /// When records arrived for a waiting application, and how many have arrived since.
    supplied: Option<(Time, usize)>,
}

impl Demand {
    pub(super) fn on_records(&mut self, now: Time, count: usize) {
        self.is_waiting = false;
        self.supplied.get_or_insert((now, 0)).1 += count;
    }

    /// The record limit of a fetch, if the application is waiting.
    pub(super) fn poll(&mut self, cx: &Context<'_>) -> Option<usize> {
        if !self.is_waiting {
            return None;
        }
        if let Some((since, count)) = self.supplied.take() {
            let elapsed_ms = cx.now.since(since).as_millis().max(1) as u64;
            let fitting = (count as u64).saturating_mul(SHARE_PREFETCH_MS) / elapsed_ms;
            // A few quick records say little about the next ones.
            let limit = count.saturating_mul(4).min(cx.config.max_poll_records);
            self.window = fitting.min(limit as u64) as usize;
        }
        Some(match self.most {
            0 | 1 => self.window.max(1),
            most => most,
        })
    }
}
