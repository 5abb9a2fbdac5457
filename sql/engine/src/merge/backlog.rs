//! A row from a fast clock is recognizable only until the wall clock has passed it. In a *backlog*,
//! the records that exist when a run starts, it would move the watermark, and make the rows after
//! it late.
//!
//! So a query records how far such rows have been ahead. In a backlog, its watermark trails the rows
//! by that *lead*, and therefore stays behind the watermark of the run that has read them live.

use crate::promise::MAX_FUTURE_MS;

#[derive(Default)]
pub(super) struct Backlog {
    pub(super) lead_ms: i64,
    /// The greatest time of the rows that the watermark trails.
    pub(super) greatest_ms: Option<i64>,
}

impl Backlog {
    /// `reached_ms` is the partition's greatest time without the row.
    pub(super) fn on_early_row(&mut self, time_ms: i64, reached_ms: i64, now_ms: i64) {
        let reached_ms = match reached_ms {
            i64::MIN => now_ms,
            // After a long pause, the distance to the last row would keep a backlog's windows open.
            _ => reached_ms.clamp(now_ms - MAX_FUTURE_MS, now_ms),
        };
        self.lead_ms = self.lead_ms.max(time_ms - reached_ms);
    }

    /// Returns the time that a row counts as.
    pub(super) fn on_row(&mut self, time_ms: i64, trail_ms: i64) -> i64 {
        if trail_ms == 0 {
            return time_ms;
        }
        self.greatest_ms = self.greatest_ms.max(Some(time_ms));
        (time_ms - trail_ms).max(0)
    }

    /// Returns the time that the partition reaches at the end of its backlog.
    pub(super) fn finish(&mut self) -> i64 {
        self.greatest_ms.take().unwrap_or(i64::MIN)
    }
}
