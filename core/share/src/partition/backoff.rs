//! Without a delay, a short outage of a worker's database uses up all deliveries of a record. A
//! failed record therefore waits, twice as long after each delivery. Kafka has no such backoff.
//!
//! The wait starts when the failure has committed, so records that failed together stay one range.
//! Its start is not persisted: a leader that loads a failed record starts the wait again.

use ottla_machine::Time;

use super::SharePartition;
use crate::Settings;
use crate::ranges::{Delivery, State};

impl SharePartition {
    /// Whether a record would have to wait if this were discarded and loaded again.
    pub fn has_retries(&self, settings: &Settings) -> bool {
        0 < settings.retry_backoff_ms && self.ranges.iter().any(|(_, it)| it.has_failed())
    }

    /// Makes the next [`SharePartition::on_time`] apply changed settings to the waiting records.
    pub fn on_settings_changed(&mut self) {
        self.next_retry = self.next_retry.min(Some(Time::ZERO));
    }

    /// Ends the backoffs that are over, and finds the end of the next one.
    pub(super) fn end_backoffs(&mut self, now: Time, settings: &Settings) {
        let mut next_retry = None::<Time>;
        self.ranges.update_all(|it| {
            let Some(since) = it.backoff_since else {
                return;
            };
            let end = since.after_ms(backoff_ms(it.count, settings));
            if end <= now {
                it.backoff_since = None;
            } else {
                next_retry = Some(next_retry.map_or(end, |next| next.min(end)));
            }
        });
        self.next_retry = next_retry;
    }
}

impl Delivery {
    fn has_failed(&self) -> bool {
        self.state == State::Available && 0 < self.count
    }

    /// Starts the backoff if the record waits for a retry. Returns whether it did.
    pub(super) fn start_backoff(&mut self, now: Time, settings: &Settings) -> bool {
        let waits = 0 < settings.retry_backoff_ms && self.has_failed();
        self.backoff_since = waits.then_some(now);
        waits
    }
}

/// The wait after `count` deliveries. A maximum below the first wait does not shorten that.
fn backoff_ms(count: i16, settings: &Settings) -> i64 {
    let first = settings.retry_backoff_ms;
    let doubled = first.saturating_mul(1 << (count - 1).clamp(0, 31));
    doubled.min(settings.retry_backoff_max_ms).max(first)
}
