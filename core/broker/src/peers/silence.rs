//! How long a replica fetch may get no byte of its response before its connection is replaced.
//!
//! The driver ends a connection whose packets are not acknowledged. A proxy that has lost its other
//! side still acknowledges them, and looks like a slow leader. Each replacement therefore doubles
//! the limit, so that a slow leader gets the time that it needs.

use ottla_machine::Time;

/// The first limit, in addition to `replica.fetch.wait.max.ms`.
const SILENCE_MS: i64 = 3_000;
/// How long a replacement raises the limit.
const MEMORY_MS: i64 = 600_000;
/// With this many doublings, the request times out first.
const MAX_DOUBLINGS: u32 = 4;

/// The limit of one connection.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SilenceLimit {
    doublings: u32,
    until: Time,
}

impl SilenceLimit {
    /// When to replace a connection whose response was due at `due`.
    pub fn deadline(self, due: Time) -> Time {
        due.after_ms(SILENCE_MS << self.doublings_at(due))
    }

    pub fn on_replaced(&mut self, now: Time) {
        self.doublings = (self.doublings_at(now) + 1).min(MAX_DOUBLINGS);
        self.until = now.after_ms(MEMORY_MS);
    }

    fn doublings_at(self, time: Time) -> u32 {
        if time < self.until { self.doublings } else { 0 }
    }
}
