//! Loads and writes the state that the share coordinator stores, and archives dead letters.

use std::ops::Range;

use ottla_machine::{Offset, Switch, Time};

use super::SharePartition;
use crate::ranges::{Delivery, Persistence, Ranges, State, len};
use crate::{
    Cause, DeadLetter, RecordState, Settings, StateRange, StateWrite, WriteNumber, limits,
};

impl SharePartition {
    /// Creates a share partition whose start offset has just been chosen. Its first write stores
    /// that offset, so that another leader does not choose a later one.
    pub fn starting_at(start_offset: Offset, switch: Switch) -> SharePartition {
        let mut partition = SharePartition::empty(start_offset, switch);
        partition.on_changed();
        partition
    }

    /// Creates a share partition from stored state. Returns `None` if an offset is out of range.
    pub fn load(
        now: Time,
        start_offset: Offset,
        stored: &[StateRange],
        settings: &Settings,
        switch: Switch,
    ) -> Option<SharePartition> {
        let mut offsets = stored.iter().map(|it| it.offsets.end).chain([start_offset]);
        if offsets.any(|it| !(0..=limits::MAX_OFFSET).contains(&it.0)) {
            return None;
        }
        let mut partition = SharePartition::empty(start_offset, switch);
        for range in stored {
            let offsets = range.offsets.start.max(start_offset)..range.offsets.end;
            let count = range.delivery_count.max(0);
            let state = match range.state {
                RecordState::Available => State::Available,
                RecordState::Acknowledged => State::Acknowledged,
                RecordState::Archived => State::Archived,
                // The cause is not stored.
                RecordState::Archiving if count < settings.delivery_limit => {
                    State::Archiving(Cause::Rejected)
                }
                RecordState::Archiving => State::Archiving(Cause::DeliveryLimit),
            };
            let mut delivery = Delivery {
                state,
                count,
                first_size: u32::try_from(len(&offsets)).unwrap_or(u32::MAX),
                ..Delivery::NEW
            };
            delivery.start_backoff(now, settings);
            (partition.ranges).update(offsets, |it| *it = delivery.clone());
        }
        partition.end_backoffs(now, settings);
        partition.ranges.advance_start(Delivery::is_complete);
        Some(partition)
    }

    fn empty(start_offset: Offset, switch: Switch) -> SharePartition {
        SharePartition {
            ranges: Ranges::new(start_offset),
            next_expiry: None,
            next_retry: None,
            has_unwritten: false,
            needs_write: false,
            issued: WriteNumber(0),
            committed: WriteNumber(0),
            dead_letters_in_flight: 0,
            switch,
        }
    }

    /// The last write that has committed.
    pub fn committed(&self) -> WriteNumber {
        self.committed
    }

    /// The write that carries, or will carry, the latest change.
    pub(super) fn last_change(&self) -> WriteNumber {
        WriteNumber(self.issued.0 + u64::from(self.has_unwritten))
    }

    /// Takes the next write, unless one is in flight or none is needed.
    pub fn take_write(&mut self) -> Option<StateWrite> {
        let is_due = self.needs_write || (self.has_unwritten && self.acquired_count() == 0);
        if !is_due || self.committed < self.issued {
            return None;
        }
        let mut ranges: Vec<StateRange> = Vec::new();
        for (offsets, delivery) in self.ranges.iter() {
            if delivery.persistence != Persistence::Unwritten {
                continue;
            }
            let (state, delivery_count) = (stored_state(&delivery.state), delivery.count);
            match ranges.last_mut() {
                Some(last)
                    if last.offsets.end == offsets.start
                        && (last.state, last.delivery_count) == (state, delivery_count) =>
                {
                    last.offsets.end = offsets.end;
                }
                _ => ranges.push(StateRange {
                    offsets,
                    state,
                    delivery_count,
                }),
            }
        }
        self.ranges.update_all(|it| {
            if it.persistence == Persistence::Unwritten {
                it.persistence = Persistence::Writing;
            }
        });
        self.issued = self.last_change();
        (self.has_unwritten, self.needs_write) = (false, false);
        Some(StateWrite {
            start_offset: self.start_offset(),
            delivery_complete_count: self.delivery_complete_count(),
            ranges,
        })
    }

    /// Handles the commit of the write in flight.
    pub fn on_committed(&mut self, now: Time, settings: &Settings) {
        self.committed = self.issued;
        let mut has_backoffs = false;
        self.ranges.update_all(|it| {
            if it.persistence == Persistence::Writing {
                it.persistence = Persistence::Committed;
                has_backoffs |= it.start_backoff(now, settings);
            }
        });
        if has_backoffs {
            self.end_backoffs(now, settings);
        }
    }

    /// Takes the dead letters to produce. Each needs one [`SharePartition::on_dead_lettered`].
    pub fn take_dead_letters(&mut self) -> Vec<DeadLetter> {
        if self.ranges.counts().archiving == 0 {
            return Vec::new();
        }
        let due = self
            .ranges
            .iter()
            .filter_map(|(offsets, it)| match it.state {
                State::Archiving(cause) if it.persistence == Persistence::Committed => {
                    Some(DeadLetter {
                        offsets,
                        delivery_count: it.count,
                        cause,
                    })
                }
                _ => None,
            });
        let capacity = limits::DEAD_LETTERS - self.dead_letters_in_flight;
        let letters: Vec<DeadLetter> = due.take(capacity).collect();
        for letter in &letters {
            (self.ranges).update(letter.offsets.clone(), |it| it.state = State::DeadLettering);
        }
        self.dead_letters_in_flight += letters.len();
        letters
    }

    /// Archives the records of a dead-letter request that has ended.
    pub fn on_dead_lettered(&mut self, offsets: Range<Offset>) {
        self.dead_letters_in_flight -= 1;
        self.ranges.update(offsets, |it| it.change(State::Archived));
        self.on_changed();
    }
}

fn stored_state(state: &State) -> RecordState {
    match state {
        State::Available | State::Acquired(_) => RecordState::Available,
        State::Acknowledged => RecordState::Acknowledged,
        State::Archiving(_) | State::DeadLettering => RecordState::Archiving,
        State::Archived => RecordState::Archived,
    }
}
