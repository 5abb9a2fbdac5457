//! Measures this process's use of the CPUs, from Linux's scheduler statistics in `/proc`.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::Path;
use std::time::Instant;

use serde::Serialize;

/// A thread, or the CPUs, are saturated if they are busy for this share of the time.
const SATURATED: f64 = 0.9;

/// The generator's use of the CPUs in the measured time.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Usage {
    /// The CPU time per second.
    pub cpus_used: f64,
    /// The CPUs that the process may use.
    pub cpus: usize,
    /// The share of the time in which the busiest thread ran or waited for a CPU.
    pub busiest_thread: f64,
}

impl Usage {
    /// Whether the generator was short of CPU time, so that the results understate the cluster.
    pub fn is_saturated(&self) -> bool {
        SATURATED <= self.busiest_thread || SATURATED * self.cpus as f64 <= self.cpus_used
    }
}

/// The nanoseconds for which each thread has run, and for which it has waited for a CPU.
pub(crate) struct Sample {
    at: Instant,
    threads: BTreeMap<OsString, (u64, u64)>,
}

impl Sample {
    /// Returns `None` on a system without these statistics.
    pub(crate) fn take() -> Option<Sample> {
        let mut threads = BTreeMap::new();
        for task in fs::read_dir("/proc/self/task").ok()?.flatten() {
            // A thread may exit at any time.
            threads.extend(times(&task.path()).map(|it| (task.file_name(), it)));
        }
        let at = Instant::now();
        (threads.values().any(|it| 0 < it.0)).then_some(Sample { at, threads })
    }

    pub(crate) fn since(&self, before: &Sample) -> Option<Usage> {
        let elapsed = (self.at - before.at).as_nanos().max(1) as f64;
        let (mut total, mut busiest) = (0, 0);
        for (thread, (running, waiting)) in &self.threads {
            let earlier = before.threads.get(thread).unwrap_or(&(0, 0));
            let running = running.saturating_sub(earlier.0);
            total += running;
            busiest = busiest.max(running + waiting.saturating_sub(earlier.1));
        }
        Some(Usage {
            cpus_used: total as f64 / elapsed,
            cpus: std::thread::available_parallelism().ok()?.get(),
            busiest_thread: (busiest as f64 / elapsed).min(1.0),
        })
    }
}

fn times(task: &Path) -> Option<(u64, u64)> {
    let text = fs::read_to_string(task.join("schedstat")).ok()?;
    let mut fields = text.split(' ').map(str::parse);
    Some((fields.next()?.ok()?, fields.next()?.ok()?))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn thread_that_waits_for_a_cpu_is_saturated_and_a_sleeping_one_is_not() {
        let start = Instant::now();
        let sample = |ms, running_ms: u64, waiting_ms: u64| Sample {
            at: start + Duration::from_millis(ms),
            threads: [("1".into(), (running_ms * 1_000_000, waiting_ms * 1_000_000))].into(),
        };
        let usage = |after: Sample| after.since(&sample(0, 500, 500)).unwrap();
        assert!(usage(sample(1000, 800, 1150)).is_saturated());
        assert!(!usage(sample(1000, 800, 600)).is_saturated());
    }
}
