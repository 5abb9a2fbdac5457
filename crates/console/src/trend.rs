//! Decides whether a group's lag is growing, shrinking or steady.
//!
//! Lag rises with each record and falls with each commit, so two samples say nothing. The trend
//! compares the minimums of two adjacent windows that each contain a commit. It tries short windows
//! first, which follow a change soon, and then longer ones, which show a slow drift.

use crate::series::{DETAILED_MS, Series};

const SHORTEST_WINDOW_MS: i64 = 10_000;
/// A minimum of this many seconds of consumption is only the age of the last commit.
const COMMIT_AGE_SECONDS: f64 = 6.0;
/// Samples miss the moment of a commit, so two minimums can differ by this much consumption.
const NOISE_SECONDS: f64 = 3.0;
/// Records per second. A slower change would be shown as 0.
const LEAST_SLOPE: f64 = 0.05;

/// The change of the lag per second, which is 0 if it is steady. `None` if the history is too short.
/// `committed` is the sum of the group's offsets, sampled together with `lag`.
pub fn lag_slope(lag: &Series, committed: &Series) -> Option<f64> {
    let now_ms = lag.points().next_back()?.at_ms;
    let since_ms = lag.points().next()?.at_ms.max(now_ms - DETAILED_MS);
    let mut window_ms = SHORTEST_WINDOW_MS.max(2 * commit_interval_ms(committed, since_ms));
    // A group that commits rarely still gets a trend once the history is full.
    window_ms = window_ms.min(DETAILED_MS / 2);
    let mut steady = None;
    while since_ms <= now_ms - 2 * window_ms {
        let middle_ms = now_ms - window_ms;
        let start_ms = middle_ms - window_ms;
        let seconds = window_ms as f64 / 1000.0;
        let consumed = committed.at(now_ms)? - committed.at(start_ms)?;
        let rate = consumed.max(0.0) / (2.0 * seconds);
        let newer = lag.minimum(middle_ms, now_ms)?;
        let older = lag.minimum(start_ms, middle_ms)?;
        let change = newer.value - older.value;
        steady = Some(0.0);
        if newer.value <= rate * COMMIT_AGE_SECONDS {
            break;
        }
        if change.abs() > (rate * NOISE_SECONDS).max(LEAST_SLOPE * seconds) {
            // After a jump, the two minimums can be next to each other.
            let elapsed_ms = (newer.at_ms - older.at_ms).max(window_ms / 2);
            return Some(change * 1000.0 / elapsed_ms as f64);
        }
        window_ms *= 2;
    }
    steady
}

/// The median time until the next commit, or 0 if there was none.
fn commit_interval_ms(committed: &Series, since_ms: i64) -> i64 {
    let mut intervals = Vec::new();
    let mut last_ms = since_ms;
    for (before, after) in committed.points().zip(committed.points().skip(1)) {
        if since_ms < after.at_ms && before.value != after.value {
            intervals.push(after.at_ms - last_ms);
            last_ms = after.at_ms;
        }
    }
    intervals.sort_unstable();
    intervals.get(intervals.len() / 2).copied().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const RATE: f64 = 20.0;

    /// The slopes from `from_ms` to `to_ms`, of a group whose position by the second is `consumed`.
    fn slopes(
        commit_ms: i64,
        sample_ms: usize,
        [from_ms, to_ms]: [i64; 2],
        consumed: impl Fn(f64) -> f64,
    ) -> Vec<f64> {
        let mut lag = Series::default();
        let mut committed = Series::default();
        let mut slopes = Vec::new();
        for at_ms in (700..to_ms).step_by(sample_ms) {
            let offset = consumed((at_ms - at_ms % commit_ms) as f64 / 1000.0);
            lag.push(at_ms, RATE * at_ms as f64 / 1000.0 - offset);
            committed.push(at_ms, offset);
            if from_ms <= at_ms {
                slopes.push(lag_slope(&lag, &committed).unwrap());
            }
        }
        slopes
    }

    #[test]
    fn sawtooth_is_steady_for_any_commit_interval_and_backlog() {
        for (commit_ms, from_ms) in [(1000, 25_000), (5000, 30_000), (30_000, 140_000)] {
            for (sample_ms, backlog) in [(2013, 0.0), (2500, 0.0), (2013, 9000.0)] {
                let span = [from_ms, 340_000];
                let found = slopes(commit_ms, sample_ms, span, |it| RATE * it - backlog);
                let is_steady = found.iter().all(|it| *it == 0.0);
                assert!(is_steady, "{commit_ms} {sample_ms} {backlog}: {found:?}");
            }
        }
    }

    #[test]
    fn stopped_slow_and_fast_consumers_have_a_slope() {
        let check = |found: Vec<f64>, expected: f64| {
            let is_close = found.iter().all(|it| (0.6..1.4).contains(&(it / expected)));
            assert!(is_close, "{expected}: {found:?}");
        };
        let stopped = |it: f64| RATE * it.min(100.0);
        check(slopes(5000, 2013, [125_000, 200_000], stopped), RATE);
        check(slopes(5000, 2013, [30_000, 100_000], |it| 5.0 * it), 15.0);
        check(slopes(5000, 2013, [200_000, 250_000], |it| 18.0 * it), 2.0);
        let fast = |it: f64| 60.0 * it - 9000.0;
        check(slopes(5000, 2013, [30_000, 100_000], fast), -40.0);
    }
}
