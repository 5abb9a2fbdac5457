//! Time as plain values. Deadlines use monotonic time ([`Time`]), and persisted timestamps use
//! wall-clock time ([`WallMs`]). The driver reads both clocks once per turn and passes them to the
//! machine as [`Now`].

use core::time::Duration;

/// Monotonic nanoseconds since an origin that only the driver knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Time(pub u64);

impl Time {
    /// The driver's origin. As a deadline, it has always expired.
    pub const ZERO: Time = Time(0);
    /// A deadline that never expires.
    pub const NEVER: Time = Time(u64::MAX);

    /// Adds `by`, saturating at [`Time::NEVER`].
    pub fn after(self, by: Duration) -> Time {
        Time(
            self.0
                .saturating_add(u64::try_from(by.as_nanos()).unwrap_or(u64::MAX)),
        )
    }

    /// Adds `ms` milliseconds, treating a negative value as 0.
    pub fn after_ms(self, ms: i64) -> Time {
        self.after(Duration::from_millis(u64::try_from(ms).unwrap_or(0)))
    }

    /// The time elapsed since `earlier`, or zero if `earlier` is in the future.
    pub fn since(self, earlier: Time) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

/// Milliseconds since the Unix epoch, as stored in records and files. This clock may jump forwards
/// or backwards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WallMs(pub i64);

/// Both clocks, read once per turn.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Monotonic time, for deadlines.
    pub mono: Time,
    /// Wall-clock time, for values that are persisted or displayed.
    pub wall: WallMs,
}
