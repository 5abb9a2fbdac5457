//! How long the cache protects a partly read chunk. That follows the pauses of its readers: a slow
//! consumer must find its chunk again, but an abandoned chunk should not make others wait long.

use ottla_machine::Time;

use crate::limits::{REMOTE_IDLE_MS, REMOTE_LEASE_MS};

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Lease {
    /// The longest recent pause between two consecutive reads of a partition.
    pause_ms: i64,
    /// When that pause stops counting.
    forget_at: Time,
}

impl Lease {
    /// Records that a reader continues after its read at `last`.
    pub fn on_continued(&mut self, now: Time, last: Time) {
        let pause_ms = now.since(last).as_millis() as i64;
        if (self.pause_ms / 2..=REMOTE_IDLE_MS).contains(&pause_ms) {
            self.pause_ms = self.pause_ms.max(pause_ms);
            self.forget_at = now.after_ms(REMOTE_IDLE_MS);
        }
    }

    pub fn settle(&mut self, now: Time) {
        if self.forget_at <= now {
            self.pause_ms = 0;
        }
    }

    /// The end of the lease of a chunk that was last used at this time.
    pub fn end(&self, used_at: Time) -> Time {
        used_at.after_ms((2 * self.pause_ms).clamp(REMOTE_LEASE_MS, REMOTE_IDLE_MS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lease_outlasts_recent_pauses() {
        let at = |ms| Time::ZERO.after_ms(ms);
        let mut lease = Lease::default();
        assert_eq!(lease.end(at(0)), at(REMOTE_LEASE_MS));
        lease.on_continued(at(5000), at(0));
        lease.on_continued(at(5010), at(5000));
        lease.settle(at(5010));
        assert_eq!(lease.end(at(0)), at(10_000));
        lease.settle(at(5000 + REMOTE_IDLE_MS));
        assert_eq!(lease.end(at(0)), at(REMOTE_LEASE_MS));
    }
}
