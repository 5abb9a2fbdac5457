//! One partition's pending appends, in arrival order. The first may wait for the log to open or for
//! its validation job. Later appends wait behind it, so a producer's batches are validated in
//! order.
//!
//! | the queue is | event | next |
//! |---|---|---|
//! | empty | an append that needs nothing | empty |
//! | any | an append | waiting |
//! | waiting | the log is open | empty, or validating when the front needs a job |
//! | validating | the job's result | waiting, or empty |
//! | any | another leader, deletion, a disk fault, stop | empty, all rejected |
//!
//! Invariants
//! - Offsets are assigned in queue order, and the job belongs to the first entry.
//! - At most [`crate::limits::APPENDS`] appends wait.

use std::collections::VecDeque;

use ottla_machine::{Ticket, shrink};

use crate::{Append, limits};

/// Appends that wait.
#[derive(Clone, Debug, Default)]
pub(crate) struct AppendQueue {
    waiting: VecDeque<(Ticket, Append)>,
    /// The job that validates the front.
    validating: Option<u64>,
}

impl AppendQueue {
    /// Whether further appends must be rejected.
    pub fn is_full(&self) -> bool {
        limits::APPENDS <= self.waiting.len()
    }

    /// Adds an append.
    pub fn push(&mut self, ticket: Ticket, append: Append) {
        self.waiting.push_back((ticket, append));
    }

    /// Puts these appends ahead of all others, except one that is being validated.
    pub fn push_front(&mut self, appends: Vec<(Ticket, Append)>) {
        let at = usize::from(self.validating.is_some());
        for (nth, append) in appends.into_iter().enumerate() {
            self.waiting.insert(at + nth, append);
        }
    }

    /// Whether the queue is empty.
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// The tickets of all entries.
    pub fn tickets(&self) -> impl Iterator<Item = Ticket> {
        self.waiting.iter().map(|(ticket, _)| *ticket)
    }

    /// The front, unless it waits for a job.
    pub fn front(&self) -> Option<&(Ticket, Append)> {
        self.waiting.front().filter(|_| self.validating.is_none())
    }

    /// Takes the front.
    pub fn pop(&mut self) -> Option<(Ticket, Append)> {
        self.validating = None;
        let front = self.waiting.pop_front();
        shrink!(self.waiting);
        front
    }

    /// The front waits for this job.
    pub fn begin_validation(&mut self, job: u64) {
        assert!(
            self.validating.is_none() && !self.waiting.is_empty(),
            "only the front append is validated, by one job"
        );
        self.validating = Some(job);
    }

    /// Completes a job. Returns `false` if the front no longer waits for it.
    pub fn end_validation(&mut self, job: u64) -> bool {
        self.validating.take_if(|it| *it == job).is_some()
    }

    /// Removes all entries, for the caller to reject.
    pub fn clear(&mut self) -> Vec<Ticket> {
        let waiting = std::mem::take(self).waiting;
        waiting.into_iter().map(|(ticket, _)| ticket).collect()
    }
}
