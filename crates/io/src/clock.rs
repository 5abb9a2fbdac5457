//! Reads the monotonic clock and the wall clock, once per turn.

use std::time::{Duration, SystemTime};

use ottla_machine::{Now, Time, WallMs};
use tokio::time::Instant;

/// A clock whose monotonic time starts when the host does.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    origin: Instant,
}

/// Reads the wall clock through libc, so that tests can shift it for a process (libfaketime,
/// jepsen/clock.c).
pub(crate) fn wall() -> WallMs {
    match SystemTime::now().duration_since(SystemTime::UNIX_EPOCH) {
        Ok(after) => WallMs(after.as_millis() as i64),
        Err(before) => WallMs(-(before.duration().as_millis() as i64)),
    }
}

impl Clock {
    pub(crate) fn start() -> Clock {
        Clock {
            origin: Instant::now(),
        }
    }

    pub(crate) fn now(&self) -> Now {
        let since = self.origin.elapsed();
        // Add one nanosecond, so that no turn happens at `Time::ZERO`.
        let mono = Time::ZERO.after(since).after(Duration::from_nanos(1));
        Now::new(mono, wall())
    }

    /// Advances monotonic time to `at`, unless it is already later.
    pub(crate) fn skip_to(&mut self, at: Time) {
        let by = at.since(self.now().mono);
        // The subtraction fails only if the system has been up for less than `by`.
        self.origin = self.origin.checked_sub(by).unwrap_or(self.origin);
    }

    /// Converts a deadline to an `Instant`. A distant deadline is capped, which is harmless because
    /// the timer is set again after it fires.
    pub(crate) fn instant(&self, at: Time) -> Instant {
        const FAR: Duration = Duration::from_secs(3600);
        let since = self.origin.elapsed();
        let until = at.since(Time::ZERO.after(since)).min(FAR);
        self.origin + since + until
    }
}
