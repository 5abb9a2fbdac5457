//! Counts the records that are acknowledged or consumed, and their latencies.
//!
//! A record counts for the throughput if it arrives in the measured time. It counts for the
//! latencies if it was due in that time, however late it arrives.

use std::ops::Range;

use hdrhistogram::Histogram;

use crate::report::Flow;

/// Longer latencies count as this one, a day.
const MAX_LATENCY_US: u64 = 86_400_000_000;

/// Records that have arrived together: their due times, each with its number of records.
#[derive(Debug, Default)]
pub(crate) struct Arrivals(Vec<(u64, u64)>);

impl Arrivals {
    pub(crate) fn push(&mut self, due_us: u64) {
        match self.0.last_mut() {
            Some((last, count)) if *last == due_us => *count += 1,
            _ => self.0.push((due_us, 1)),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Counts {
    pub(crate) records: u64,
    latencies_us: Histogram<u64>,
}

impl Default for Counts {
    fn default() -> Counts {
        Counts {
            records: 0,
            latencies_us: Histogram::new_with_max(MAX_LATENCY_US, 3).expect("the bounds are valid"),
        }
    }
}

impl Counts {
    pub(crate) fn add_latency(&mut self, latency_us: u64, count: u64) {
        self.latencies_us.saturating_record_n(latency_us, count);
    }

    pub(crate) fn flow(&self, record_bytes: usize, elapsed_us: u64) -> Flow {
        Flow::new(self.records, record_bytes, elapsed_us, &self.latencies_us)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(crate) measured: Counts,
    /// Since the last progress report.
    pub(crate) recent: Counts,
}

impl Tally {
    /// Empties `arrivals`, and returns their number.
    pub(crate) fn add(&mut self, arrivals: &mut Arrivals, now_us: u64, window: &Range<u64>) -> u64 {
        let mut records = 0;
        for (due_us, count) in arrivals.0.drain(..) {
            let latency_us = now_us.saturating_sub(due_us);
            self.recent.add_latency(latency_us, count);
            if window.contains(&due_us) {
                self.measured.add_latency(latency_us, count);
            }
            records += count;
        }
        self.recent.records += records;
        if window.contains(&now_us) {
            self.measured.records += records;
        }
        records
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throughput_counts_by_arrival_and_latency_by_due_time() {
        let mut tally = Tally::default();
        for (due_us, now_us) in [(0, 500), (0, 1900), (1100, 1200), (1900, 2900)] {
            let mut arrivals = Arrivals::default();
            arrivals.push(due_us);
            arrivals.push(due_us);
            assert_eq!(tally.add(&mut arrivals, now_us, &(1000..2000)), 2);
        }
        let flow = tally.measured.flow(100, 1000);
        let latency = flow.latency_ms.unwrap();
        assert_eq!((flow.records, flow.mb_per_second), (4, 0.4));
        assert_eq!((latency.p50, latency.max), (0.1, 1.0));
        assert_eq!(tally.recent.records, 8);
    }
}
