//! The state of a share partition. Each submodule has one group of its transitions.

mod acknowledgement;
mod acquisition;
mod backoff;
mod persistence;

use ottla_machine::{Offset, Switch, Time};

use crate::ranges::{Delivery, Persistence, Ranges, State};
use crate::{Lock, WriteNumber};

/// The delivery state of one partition for one share group.
#[derive(Clone, Debug)]
pub struct SharePartition {
    ranges: Ranges,
    /// No lock expires before this time. Acknowledgements do not update it, to avoid a scan.
    next_expiry: Option<Time>,
    /// No retry backoff ends before this time.
    next_retry: Option<Time>,
    /// Whether there are changes that no write carries yet.
    has_unwritten: bool,
    /// Whether those changes justify a write of their own.
    needs_write: bool,
    /// The last write that was issued, and the last that has committed.
    issued: WriteNumber,
    committed: WriteNumber,
    dead_letters_in_flight: usize,
    switch: Switch,
}

impl SharePartition {
    /// The first offset whose delivery is not complete.
    pub fn start_offset(&self) -> Offset {
        self.ranges.start()
    }

    /// The offset after the last record in flight.
    pub fn end_offset(&self) -> Offset {
        self.ranges.end()
    }

    /// The number of Acknowledged and Archived records at or above the start offset.
    pub fn delivery_complete_count(&self) -> i32 {
        let counts = self.ranges.counts();
        i32::try_from(counts.acknowledged + counts.archived).unwrap_or(i32::MAX)
    }

    /// The number of records that members have locked.
    pub fn acquired_count(&self) -> i64 {
        self.ranges.counts().acquired
    }

    /// The number of records that wait for their dead letters.
    pub fn archiving_count(&self) -> i64 {
        let counts = self.ranges.counts();
        counts.archiving + counts.dead_lettering
    }

    /// The lock of each acquired range.
    pub fn locks(&self) -> impl Iterator<Item = &Lock> {
        self.ranges.iter().filter_map(|(_, it)| match &it.state {
            State::Acquired(lock) => Some(lock),
            _ => None,
        })
    }

    /// Whether the share coordinator has everything, so that discarding this loses nothing.
    pub fn is_idle(&self) -> bool {
        let in_progress = self.acquired_count() + self.archiving_count();
        in_progress == 0 && self.last_change() == self.committed
    }

    /// When to call [`SharePartition::on_time`].
    pub fn deadline(&self) -> Option<Time> {
        self.next_expiry.into_iter().chain(self.next_retry).min()
    }

    /// Records that ranges have changed, and advances the start offset past the complete ones.
    fn on_changed(&mut self) {
        self.has_unwritten = true;
        self.needs_write = true;
        self.ranges.advance_start(Delivery::is_complete);
    }

    fn on_locked(&mut self, until: Time) {
        self.next_expiry = Some(self.next_expiry.map_or(until, |next| next.min(until)));
    }

    /// Panics if an invariant is violated.
    pub fn check(&self) {
        self.ranges.check();
        let in_flight = self.issued.0 - self.committed.0;
        assert!(in_flight <= 1, "single write");
        for (offsets, delivery) in self.ranges.iter() {
            let is_tracked = match delivery.persistence {
                Persistence::Unwritten => self.has_unwritten,
                Persistence::Writing => in_flight == 1,
                Persistence::Committed => true,
            };
            assert!(is_tracked, "a write carries the change of {offsets:?}");
            if delivery.backoff_since.is_some() {
                assert_eq!(
                    delivery.state,
                    State::Available,
                    "{offsets:?} waits for a retry"
                );
                assert!(self.next_retry.is_some(), "the backoff of {offsets:?} ends");
            }
            if let State::Acquired(Lock { until, .. }) = delivery.state {
                let has_timer = self.next_expiry.is_some_and(|next| next <= until);
                assert!(has_timer, "the lock of {offsets:?} expires on time");
            }
        }
    }
}
