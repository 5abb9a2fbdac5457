//! A mark tells when the target has everything that the source had at one moment, with the outcome
//! of each transaction.
//!
//! A mirror reads the groups' offsets, sets a mark, and commits them on the target once it is
//! reached. An application that reads one topic and writes another has then had its output copied.
//! Limiting each offset to its own partition's end would not ensure that.
//!
//! A deposed leader would report an end that is too low. Every replica is therefore asked, with the
//! leader epoch: a successor rejects that, and the mark is dropped.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use crate::limits::MARKS;

/// A mark that the target has reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reached {
    /// The number that [`crate::Pump::mark`] has returned.
    pub mark: u64,
    /// The end of each partition on the source after that call, by topic and index.
    pub ends: BTreeMap<(Arc<str>, i32), i64>,
}

#[derive(Debug)]
struct Mark {
    number: u64,
    /// The requests for the ends that have no response yet.
    calls: BTreeSet<u64>,
    /// The ends by slot.
    ends: BTreeMap<u64, i64>,
}

/// The marks that wait, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Marks {
    waiting: VecDeque<Mark>,
    /// Why the last mark was dropped, until a later one has its ends.
    pub failure: Option<String>,
}

impl Marks {
    pub fn add(&mut self, number: u64, calls: BTreeSet<u64>) {
        // The oldest ones stay, or a target that lags by more would never reach any.
        self.waiting.truncate(MARKS - 1);
        let ends = BTreeMap::new();
        self.waiting.push_back(Mark {
            number,
            calls,
            ends,
        });
    }

    /// Handles the ends that one request has returned, or its failure.
    pub fn on_ends(&mut self, call: u64, result: Result<Vec<(u64, i64)>, String>) {
        let Some(at) = self.waiting.iter().position(|it| it.calls.contains(&call)) else {
            return; // the mark was dropped
        };
        let ends = match result {
            Ok(ends) => ends,
            Err(why) => {
                self.waiting.remove(at);
                self.failure = Some(why);
                return;
            }
        };
        let mark = &mut self.waiting[at];
        mark.calls.remove(&call);
        for (slot, end) in ends {
            let highest = mark.ends.entry(slot).or_insert(end);
            *highest = end.max(*highest);
        }
        if mark.calls.is_empty() {
            self.failure = None;
        }
    }

    pub fn contains(&self, number: u64) -> bool {
        self.waiting.iter().any(|it| it.number == number)
    }

    /// A partition that the oldest mark waits for.
    pub fn first_behind(&self, has_reached: impl Fn(u64, i64) -> bool) -> Option<u64> {
        let mut ends = self.waiting.front()?.ends.iter();
        ends.find_map(|(slot, end)| (!has_reached(*slot, *end)).then_some(*slot))
    }

    /// Removes the newest mark that is reached, and the older ones. Returns its number and ends.
    pub fn take(
        &mut self,
        has_reached: impl Fn(u64, i64) -> bool,
    ) -> Option<(u64, BTreeMap<u64, i64>)> {
        let is_reached = |mark: &Mark| {
            mark.calls.is_empty() && mark.ends.iter().all(|(slot, end)| has_reached(*slot, *end))
        };
        let newest = self.waiting.iter().rposition(is_reached)?;
        let mark = self.waiting.drain(..=newest).next_back()?;
        Some((mark.number, mark.ends))
    }

    pub fn clear(&mut self) {
        self.waiting.clear();
    }
}
