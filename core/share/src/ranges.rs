//! The interval map from offsets to delivery states.
//!
//! Invariants:
//! - Contiguous: the ranges are not empty, and cover `start..end` without overlap.
//! - Merged: adjacent ranges differ.
//! - Exact counts: `counts` matches the ranges.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_machine::{Offset, Time};

use crate::{Cause, Lock};

/// The state of a record in memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Available,
    Acquired(Lock),
    Acknowledged,
    /// Its dead letter has not been requested.
    Archiving(Cause),
    /// Its dead letter has been requested.
    DeadLettering,
    Archived,
}

/// How far a record's last persisted transition has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Persistence {
    Unwritten,
    Writing,
    Committed,
}

/// Everything that is known about each record of a range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Delivery {
    pub state: State,
    pub count: i16,
    /// Whether it is available because a member has explicitly released it. This is not persisted.
    pub is_released: bool,
    /// The number of records in the first delivery. Later deliveries shrink from this size.
    pub first_size: u32,
    /// Whether a member has closed its session during the last attempt. This is not persisted.
    pub was_excused: bool,
    /// When its retry backoff started, until that ends. This is not persisted.
    pub backoff_since: Option<Time>,
    pub persistence: Persistence,
}

impl Delivery {
    /// A record that has never been delivered.
    pub const NEW: Delivery = Delivery {
        state: State::Available,
        count: 0,
        is_released: false,
        first_size: 0,
        was_excused: false,
        backoff_since: None,
        persistence: Persistence::Committed,
    };

    pub fn is_acquirable(&self) -> bool {
        self.state == State::Available
            && self.persistence == Persistence::Committed
            && self.backoff_since.is_none()
    }

    pub fn is_complete(&self) -> bool {
        matches!(self.state, State::Acknowledged | State::Archived)
    }

    /// Ends a lock as if the record had not been acquired, as the stored state specifies.
    pub fn recall(&mut self) {
        self.state = State::Available;
        self.count -= 1;
    }

    /// Makes a transition that must be persisted.
    pub fn change(&mut self, state: State) {
        self.state = state;
        self.is_released = false;
        self.backoff_since = None;
        self.persistence = Persistence::Unwritten;
        if self.state != State::Available {
            (self.first_size, self.was_excused) = (0, false);
        }
    }
}

/// The number of offsets by state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub available: i64,
    pub acquired: i64,
    pub archiving: i64,
    pub dead_lettering: i64,
    pub acknowledged: i64,
    pub archived: i64,
}

impl Counts {
    fn of(&mut self, state: &State) -> &mut i64 {
        match state {
            State::Available => &mut self.available,
            State::Acquired(_) => &mut self.acquired,
            State::Archiving(_) => &mut self.archiving,
            State::DeadLettering => &mut self.dead_lettering,
            State::Acknowledged => &mut self.acknowledged,
            State::Archived => &mut self.archived,
        }
    }
}

/// The records in flight. Offsets from `end` on are [`Delivery::NEW`].
#[derive(Clone, Debug)]
pub(crate) struct Ranges {
    /// Each range's end and value, by its first offset.
    map: BTreeMap<Offset, (Offset, Delivery)>,
    start: Offset,
    end: Offset,
    counts: Counts,
}

/// The number of offsets in a range.
pub(crate) fn len(offsets: &Range<Offset>) -> i64 {
    offsets.end.0 - offsets.start.0
}

impl Ranges {
    pub fn new(start: Offset) -> Ranges {
        Ranges {
            map: BTreeMap::new(),
            start,
            end: start,
            counts: Counts::default(),
        }
    }

    pub fn start(&self) -> Offset {
        self.start
    }

    pub fn end(&self) -> Offset {
        self.end
    }

    pub fn counts(&self) -> Counts {
        self.counts
    }

    pub fn range_count(&self) -> i64 {
        self.map.len() as i64
    }

    pub fn iter(&self) -> impl Iterator<Item = (Range<Offset>, &Delivery)> {
        self.within(self.start..self.end)
    }

    /// The parts of ranges that overlap `offsets`.
    pub fn within(
        &self,
        offsets: Range<Offset>,
    ) -> impl Iterator<Item = (Range<Offset>, &Delivery)> {
        let floor = self.map.range(..=offsets.start).next_back();
        let ranges = self.map.range(floor.map_or(offsets.start, |it| *it.0)..);
        ranges
            .map(move |(first, (end, it))| (offsets.start.max(*first)..offsets.end.min(*end), it))
            .take_while(|(part, _)| !part.is_empty())
    }

    /// Applies `change` to the offsets at or above the start offset, and extends the map to them.
    pub fn update(&mut self, offsets: Range<Offset>, mut change: impl FnMut(&mut Delivery)) {
        let offsets = offsets.start.max(self.start)..offsets.end;
        if offsets.is_empty() {
            return;
        }
        let merge_from = offsets.start.min(self.end);
        if self.end < offsets.end {
            self.map.insert(self.end, (offsets.end, Delivery::NEW));
            self.counts.available += len(&(self.end..offsets.end));
            self.end = offsets.end;
        }
        self.split(offsets.start);
        self.split(offsets.end);
        for (first, (end, delivery)) in self.map.range_mut(offsets.clone()) {
            let size = len(&(*first..*end));
            *self.counts.of(&delivery.state) -= size;
            change(delivery);
            *self.counts.of(&delivery.state) += size;
        }
        self.merge(merge_from, offsets.end);
    }

    /// Applies `change` to all records in flight.
    pub fn update_all(&mut self, change: impl FnMut(&mut Delivery)) {
        self.update(self.start..self.end, change);
    }

    /// Removes the leading ranges that satisfy `is_done`.
    pub fn advance_start(&mut self, is_done: impl Fn(&Delivery) -> bool) {
        while let Some(first) = self.map.first_entry().filter(|it| is_done(&it.get().1)) {
            let (end, delivery) = first.remove();
            *self.counts.of(&delivery.state) -= len(&(self.start..end));
            self.start = end;
        }
    }

    fn split(&mut self, at: Offset) {
        if let Some((_, (end, delivery))) = self.map.range_mut(..at).next_back()
            && at < *end
        {
            let upper = (std::mem::replace(end, at), delivery.clone());
            self.map.insert(at, upper);
        }
    }

    /// Merges equal neighbors that meet at an offset in `from..=to`.
    fn merge(&mut self, from: Offset, to: Offset) {
        let before = self.map.range(..from).next_back();
        let mut ranges = self.map.range_mut(before.map_or(from, |it| *it.0)..=to);
        let Some((_, mut kept)) = ranges.next() else {
            return;
        };
        let mut merged = Vec::new();
        for (first, range) in ranges {
            if kept.1 == range.1 {
                kept.0 = range.0;
                merged.push(*first);
            } else {
                kept = range;
            }
        }
        for first in merged {
            self.map.remove(&first);
        }
    }

    pub fn check(&self) {
        let (mut counts, mut next, mut previous) = (Counts::default(), self.start, None);
        for (first, (end, delivery)) in &self.map {
            assert!(*first == next && first < end, "contiguous: at {first}");
            assert!(previous != Some(delivery), "merged: at {first}");
            *counts.of(&delivery.state) += len(&(*first..*end));
            (next, previous) = (*end, Some(delivery));
        }
        assert_eq!(next, self.end, "contiguous: the last range ends the map");
        assert_eq!(counts, self.counts, "exact counts");
    }
}
