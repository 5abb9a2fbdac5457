//! When a replica stored a segment's last batch. Retention counts from then, because a producer
//! chooses its timestamps, and those of a backfill are old on arrival.
//!
//! The durable form is the file's modification time, which Kafka's directories and those of earlier
//! releases have too. The log sets it back after a change that stores no new records. If that is
//! lost, or a copy of the file omits it, the segment only stays longer.

use ottla_machine::{DiskOp, File, Now, Time, WallMs};

/// The latest time at which a batch of a segment may have been stored.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arrival {
    wall: WallMs,
    /// When retention first saw this arrival. It bounds a `wall` from a clock that was ahead.
    seen: Option<Time>,
}

impl Arrival {
    /// Its age counts from the first retention check.
    pub(crate) const UNKNOWN: Arrival = Arrival::at(WallMs(i64::MAX));

    pub(crate) const fn at(wall: WallMs) -> Arrival {
        Arrival { wall, seen: None }
    }

    /// The arrival of a segment with the batches of both.
    pub(crate) fn latest(self, other: Arrival) -> Arrival {
        Arrival {
            wall: self.wall.max(other.wall),
            seen: self.seen.zip(other.seen).map(|(a, b)| a.max(b)),
        }
    }

    pub(crate) fn on_check(&mut self, now: Now) {
        self.seen.get_or_insert(now.mono);
    }

    /// The timestamp from which the age counts. The bound is never stored, because the clock may be
    /// behind now.
    pub(crate) fn timestamp(self, now: Now) -> i64 {
        let seen_for = now.mono.since(self.seen.unwrap_or(now.mono));
        let seen_ms = now.timestamp().saturating_sub(seen_for.as_millis() as i64);
        self.wall.0.min(seen_ms)
    }

    /// The time to store elsewhere, which is never in the future.
    pub(crate) fn latest_ms(self, now: Now) -> i64 {
        self.wall.0.min(now.timestamp())
    }

    /// The operation that stores this time with a segment's file.
    pub(crate) fn save(self, file: File) -> Option<DiskOp> {
        let to = self.wall;
        (to != Arrival::UNKNOWN.wall).then_some(DiskOp::SetModified { file, to })
    }
}
