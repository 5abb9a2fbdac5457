//! One response slot for each started request of a connection, in request order.
//!
//! | state of a slot | event | next |
//! |---|---|---|
//! | (none) | [`Slots::start`] | InProgress |
//! | InProgress | [`Slots::complete`] | Completed |
//! | Completed, first in the queue | [`Slots::pop_completed`] | (removed) |
//!
//! - Response order: responses leave in slot order, regardless of completion order.
//! - Request order: a request starts after all earlier ones have completed, except that consecutive
//!   requests of an overlapping kind (Produce, OffsetCommit) run concurrently.

use std::collections::VecDeque;

use ottla_machine::{Parts, Switch};

use crate::limits;
use crate::request::waiter::Waiter;

/// The outcome of a request.
#[derive(Clone, Debug)]
pub(crate) enum Reply {
    /// These bytes, length prefix included.
    Parts(Parts),
    /// No response, as for acks=0.
    Silent,
    /// The connection closes after the earlier responses are sent.
    Close,
}

impl Reply {
    /// The number of bytes to send.
    pub fn size(&self) -> usize {
        match self {
            Reply::Parts(parts) => parts.len(),
            Reply::Silent | Reply::Close => 0,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) enum Slot {
    InProgress(Option<Waiter>),
    Completed(Reply),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Slots {
    queue: VecDeque<Slot>,
    /// The number of the first slot in the queue.
    first: u64,
    in_progress: usize,
    /// The API key of the requests in progress, if they may run concurrently.
    overlapping: Option<i16>,
}

impl Slots {
    pub fn first(&self) -> u64 {
        self.first
    }

    /// The position of a slot in the queue, unless it was removed.
    pub fn index_of(&self, slot: u64) -> Option<usize> {
        usize::try_from(slot.checked_sub(self.first)?).ok()
    }

    pub fn get(&self, slot: u64) -> Option<&Slot> {
        self.queue.get(self.index_of(slot)?)
    }

    fn get_mut(&mut self, slot: u64) -> Option<&mut Slot> {
        let index = self.index_of(slot)?;
        self.queue.get_mut(index)
    }

    pub fn is_busy(&self) -> bool {
        self.in_progress > 0
    }

    pub fn may_start(&self, overlapping: Option<i16>, switch: Switch) -> bool {
        let together = overlapping.is_some()
            && self.overlapping == overlapping
            && self.in_progress < limits::OVERLAP.of(switch);
        self.in_progress == 0 || together
    }

    /// Adds the slot of a new request, and returns its number.
    pub fn start(&mut self, overlapping: Option<i16>) -> u64 {
        let slot = self.first + self.queue.len() as u64;
        self.queue.push_back(Slot::InProgress(None));
        self.in_progress += 1;
        self.overlapping = overlapping;
        slot
    }

    pub fn set_waiter(&mut self, slot: u64, waiter: Option<Waiter>) {
        if let Some(Slot::InProgress(waiting)) = self.get_mut(slot) {
            *waiting = waiter;
        }
    }

    pub fn complete(&mut self, slot: u64, reply: Reply) {
        let Some(place) = self.get_mut(slot) else {
            return;
        };
        assert!(
            matches!(place, Slot::InProgress(_)),
            "each response slot is filled once"
        );
        *place = Slot::Completed(reply);
        self.in_progress -= 1;
    }

    /// Removes the first slot if its request has completed.
    pub fn pop_completed(&mut self) -> Option<Reply> {
        let is_completed = |slot: &mut Slot| matches!(slot, Slot::Completed(_));
        let Some(Slot::Completed(reply)) = self.queue.pop_front_if(is_completed) else {
            return None;
        };
        self.first += 1;
        if self.queue.is_empty() {
            self.queue.shrink_to(limits::IDLE_QUEUE_ENTRIES);
        }
        Some(reply)
    }

    /// What each request in progress waits for. `None` means that it is parked elsewhere.
    pub fn waiters(&self) -> impl Iterator<Item = Option<Waiter>> {
        self.queue.iter().filter_map(|slot| match slot {
            Slot::InProgress(waiter) => Some(*waiter),
            Slot::Completed(_) => None,
        })
    }

    /// Panics if an invariant is violated.
    pub fn check(&self) {
        assert_eq!(
            self.in_progress,
            self.waiters().count(),
            "the count of requests in progress is right"
        );
        assert!(
            self.in_progress <= 1 || self.overlapping.is_some(),
            "only requests of an overlapping kind run concurrently"
        );
        assert!(
            !self.queue.is_empty() || self.queue.capacity() <= limits::IDLE_QUEUE_ENTRIES,
            "a drained queue shrinks"
        );
    }
}
