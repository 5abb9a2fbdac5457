//! A priority queue that is fast for items that arrive in order, as most event times do.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

/// Items that leave in ascending order.
#[derive(Default)]
pub(crate) struct Timers<T: Ord> {
    ordered: VecDeque<T>,
    others: BinaryHeap<Reverse<T>>,
}

impl<T: Ord + Copy> Timers<T> {
    pub(crate) fn push(&mut self, item: T) {
        if self.ordered.back().is_none_or(|last| *last <= item) {
            self.ordered.push_back(item);
        } else {
            self.others.push(Reverse(item));
        }
    }

    pub(crate) fn first(&self) -> Option<T> {
        match (self.ordered.front(), self.others.peek()) {
            (Some(ordered), Some(other)) => Some(other.0.min(*ordered)),
            (ordered, other) => ordered.copied().or(other.map(|it| it.0)),
        }
    }

    /// Removes the first item if it is due.
    pub(crate) fn pop_if(&mut self, is_due: impl FnOnce(&T) -> bool) -> Option<T> {
        let first = self.first().filter(is_due)?;
        if self.ordered.front() == Some(&first) {
            return self.ordered.pop_front();
        }
        self.others.pop().map(|it| it.0)
    }
}
