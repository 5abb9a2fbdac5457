//! Limits the rate at which a mirror takes records from a consumer.
//!
//! The consumer's buffers are bounded, so its fetches follow that rate.

use std::num::NonZeroU64;
use std::time::{Duration, Instant};

/// Unused time counts for this long, so that the time of a commit is not lost.
const BURST: Duration = Duration::from_secs(1);
const POLL_RECORDS: usize = 10_000;
/// A limited poll takes this part of a second's records.
const POLLS_PER_SECOND: u64 = 10;

#[derive(Debug)]
pub(super) struct Throttle {
    /// Bytes per second.
    rate: Option<NonZeroU64>,
    /// The time at which the rate covers all bytes so far.
    due: Instant,
    /// The average size in the last batch.
    record_bytes: u64,
}

impl Throttle {
    pub(super) fn new(rate: Option<NonZeroU64>) -> Throttle {
        Throttle {
            rate,
            due: Instant::now(),
            record_bytes: u64::MAX,
        }
    }

    /// How long to wait before the next poll.
    pub(super) fn delay(&self, now: Instant) -> Duration {
        self.due.saturating_duration_since(now)
    }

    /// The most records for the next poll.
    pub(super) fn records(&self) -> usize {
        let share = |rate: NonZeroU64| rate.get() / POLLS_PER_SECOND / self.record_bytes;
        let records = self.rate.map_or(u64::MAX, share);
        records.clamp(1, POLL_RECORDS as u64) as usize
    }

    /// Charges a batch with records of these sizes.
    pub(super) fn on_batch(&mut self, now: Instant, sizes: impl Iterator<Item = u64>) {
        let Some(rate) = self.rate else { return };
        let (records, bytes) = sizes.fold((0, 0), |sum, size| (sum.0 + 1, sum.1 + size));
        self.record_bytes = (bytes / u64::max(records, 1)).max(1);
        let start = self.due.max(now.checked_sub(BURST).unwrap_or(now));
        self.due = start + Duration::from_secs_f64(bytes as f64 / rate.get() as f64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bytes that a reader of 100-byte records takes within `seconds`.
    fn taken(throttle: &mut Throttle, start: Instant, seconds: u64) -> usize {
        let (mut now, mut bytes) = (start, 0);
        while now < start + Duration::from_secs(seconds) {
            let records = throttle.records();
            throttle.on_batch(now, std::iter::repeat_n(100, records));
            bytes += 100 * records;
            now += throttle.delay(now);
        }
        bytes
    }

    #[test]
    fn rate_is_kept_and_a_pause_earns_only_one_second() {
        let mut throttle = Throttle::new(NonZeroU64::new(10_000));
        let start = throttle.due;
        assert!((100_000..=101_000).contains(&taken(&mut throttle, start, 10)));
        let later = start + Duration::from_secs(1000);
        assert!((110_000..=111_000).contains(&taken(&mut throttle, later, 10)));
    }
}
