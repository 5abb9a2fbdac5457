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

use std::collections::{BTreeMap, VecDeque};

use ottla_log::Log;
use ottla_machine::{ProducerId, Ticket, shrink};
use ottla_record::Header;

use crate::{Append, limits};

/// Appends that wait.
#[derive(Clone, Debug, Default)]
pub(crate) struct AppendQueue {
    waiting: VecDeque<(Ticket, Append)>,
    /// The job that validates the front.
    validating: Option<u64>,
    /// The epoch and sequence number of each producer's first rejected batch.
    rejected: BTreeMap<ProducerId, (i16, i32)>,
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

    /// Records an append that was rejected instead of queued, and that its producer will retry.
    pub fn on_rejected(&mut self, append: &Append) {
        let Some((id, seen)) = sequence_of(append) else {
            return;
        };
        let first = self.rejected.entry(id).or_insert(seen);
        if first.0 < seen.0 || (first.0 == seen.0 && seen.1 < first.1) {
            *first = seen;
        }
        if limits::FIRST_SEQUENCES < self.rejected.len() {
            self.rejected.pop_first();
        }
    }

    /// Whether the front would pass a rejected batch of its producer. The log cannot detect that
    /// for a new producer, which may start with any sequence number.
    pub fn front_overtakes(&self, log: &Log) -> bool {
        self.front_sequence()
            .is_some_and(|(id, (epoch, sequence))| {
                let first = self.rejected.get(&id);
                first.is_some_and(|it| it.0 == epoch && it.1 < sequence) && !log.knows_producer(id)
            })
    }

    /// Leaves the order of the front's producer to the log from now on.
    pub fn on_front_in_order(&mut self) {
        if let Some((id, _)) = self.front_sequence() {
            self.rejected.remove(&id);
        }
    }

    fn front_sequence(&self) -> Option<(ProducerId, (i16, i32))> {
        let (_, append) = self.front().filter(|_| !self.rejected.is_empty())?;
        sequence_of(append)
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

/// The producer, epoch and sequence number of an idempotent batch. Validation reports a bad header.
fn sequence_of(append: &Append) -> Option<(ProducerId, (i16, i32))> {
    let header = Header::parse(&append.records).ok()?;
    let sequence = (header.producer_epoch, header.base_sequence);
    header
        .has_producer_id()
        .then_some((ProducerId(header.producer_id), sequence))
}
