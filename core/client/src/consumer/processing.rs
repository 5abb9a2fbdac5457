//! Concurrent processing: the application runs the handlers, and the consumer decides which record
//! each of them gets and what may be committed.
//!
//! Invariant: a record that was taken for the `scheduler` stays undone until its handler succeeds.
//! No commit passes it, and the consumer returns it again after processing has ended.

use std::collections::BTreeMap;

use ottla_machine::CollectBTree;

use super::Consumer;
use super::assignment::Rebalance;
use super::records::ConsumerRecord;
use super::scheduler::{Job, Processing};
use super::watchdog::Watchdog;
use crate::error::Error;
use crate::offsets::Start;

/// What the application has to do next.
#[derive(Clone, Debug)]
pub enum Dispatch {
    /// Start a handler for this job.
    Job(Job),
    /// Handle this change. A revocation comes after the handlers of its partitions have ended.
    Rebalance(Rebalance),
    /// End the processing: it was stopped, and its handlers have ended or have taken too long.
    Drained,
}

impl Consumer {
    /// Starts concurrent processing with the unfinished records. Polls fail until it ends.
    pub fn start_processing(&mut self, settings: Processing) -> Result<(), Error> {
        self.begin_change()?;
        self.scheduler.start(settings)?;
        self.assignment.repeat(|_| 0);
        self.assignment.marks_records = true;
        Ok(())
    }

    /// Stops taking records, and drains.
    pub fn stop_processing(&mut self) {
        self.wants_turn |= !std::mem::replace(&mut self.scheduler.is_stopping, true);
    }

    /// Ends the processing. Each partition continues at its first record that is not done.
    pub fn end_processing(&mut self) {
        if !self.scheduler.is_active() {
            return;
        }
        self.scheduler.end();
        self.watchdog = Watchdog::default();
        self.assignment.marks_records = self.scheduler.marks_otherwise;
        let partitions = self.assignment.partitions.iter().map(|(_, it)| it);
        let firsts: BTreeMap<_, _> = partitions
            .filter_map(|it| Some((it.id.clone(), Start::Offset(*it.undone.keys().next()?))))
            .collect_btree();
        // A partition whose revocation handler has failed stays without a finished offset.
        let is_finishing = |id: &&_| {
            self.assignment
                .get(id)
                .is_some_and(|it| it.finished.is_some())
        };
        let finishing: Vec<_> = firsts.keys().filter(is_finishing).collect();
        self.assignment.seek(&firsts);
        for id in finishing {
            let partition = &mut self.assignment.partitions[self.assignment.slots[id]];
            partition.finished = partition.position;
        }
        self.wants_turn = true;
    }

    /// Whether [`Consumer::dispatch`] has anything to return.
    pub fn can_dispatch(&mut self) -> bool {
        self.feed();
        let it = &self.scheduler;
        self.closed.is_some()
            || it.failure.is_some()
            || it.can_start()
            || it.is_stopping && it.is_empty()
            || self.has_due_event()
    }

    /// Finishes the last [`Rebalance`], and returns the next thing to do. After an error, the
    /// consumer drains, and the application keeps dispatching until that ends.
    pub fn dispatch(&mut self) -> Result<Option<Dispatch>, Error> {
        self.check_open()?;
        self.finish();
        self.feed();
        self.scheduler.failure.take().map_or(Ok(()), Err)?;
        if self.has_due_event()
            && let Some(event) = self.take_rebalance()
        {
            self.has_polled = true;
            return Ok(Some(Dispatch::Rebalance(event)));
        }
        let is_drained = self.scheduler.is_stopping && self.scheduler.is_empty();
        let job = self.scheduler.start_next().map(Dispatch::Job);
        Ok(job.or(is_drained.then_some(Dispatch::Drained)))
    }

    /// Whether the processing should end without waiting for its running handlers.
    pub fn has_overdue_handlers(&self) -> bool {
        self.watchdog.is_overdue
    }

    /// Stops the processing and fails, once, if hung handlers keep the consumer out of its group.
    pub fn check_handlers(&mut self) -> Result<(), Error> {
        let Some(error) = self.watchdog.hang.take() else {
            return Ok(());
        };
        self.stop_processing();
        Err(error)
    }

    /// Reports that the record of a job is done. Returns the next job for the same handler.
    pub fn complete_job(&mut self, id: u64) -> Option<Job> {
        let record = self.scheduler.complete(id)?;
        self.assignment.metrics.records_processed += 1;
        if let Some(slot) = self.assignment.slots.get(record.topic_partition()) {
            let undone = &mut self.assignment.partitions[*slot].undone;
            // After a reset of the position, the offset may belong to another record.
            if undone.get(&record.offset()) == Some(&record.chunk.stamps.seek) {
                undone.remove(&record.offset());
            }
        }
        self.keep_alive();
        self.feed();
        self.closed
            .is_none()
            .then(|| self.scheduler.start_next())
            .flatten()
    }

    /// Reports that a job has failed. Returns true if its record will be attempted again, here or
    /// by the partition's next owner. Otherwise the application completes or abandons the job.
    pub fn fail_job(&mut self, id: u64) -> bool {
        self.assignment.metrics.handler_failures += 1;
        (self.has_polled, self.wants_turn) = (true, true);
        self.scheduler.fail(id)
    }

    /// Reports that a job has failed because a dependency is unavailable. Its record is attempted
    /// again after the backoff, without using up a retry.
    pub fn postpone_job(&mut self, id: u64) {
        self.assignment.metrics.handler_failures += 1;
        self.has_polled = true;
        self.wants_turn = true;
        self.scheduler.postpone(id);
    }

    /// Leaves the record of a job undone, and stops the processing.
    pub fn abandon_job(&mut self, id: u64) {
        self.wants_turn = true;
        self.scheduler.abandon(id);
    }

    fn has_due_event(&self) -> bool {
        let is_busy = |id| {
            self.assignment
                .get(id)
                .is_some_and(|it| self.scheduler.holds(it.lease))
        };
        match self.assignment.events.as_ref().and_then(|it| it.front()) {
            // The next poll or `close` handles the changes that remain after a stop.
            _ if self.scheduler.is_stopping => false,
            Some(Rebalance::Revoked(all)) => !all.iter().any(is_busy),
            event => event.is_some(),
        }
    }

    /// Whether a handler is free, and the consumer has nothing to give it. The consumer is then not
    /// waiting for the application, even if the records of slow keys are.
    pub(super) fn has_idle_handler(&self) -> bool {
        self.scheduler.has_free_handler()
            && !self.scheduler.can_start()
            && !self.is_rebalancing()
            && self.find_chunk().is_none()
    }

    fn find_chunk(&self) -> Option<(usize, usize)> {
        (self.assignment).find_within(|it, slice| self.scheduler.quota(it.lease).of(slice))
    }

    /// Whether the application has to handle a change before it gets more records. A revocation
    /// that waits for its handlers does not stop the other partitions.
    fn awaits_callback(&self) -> bool {
        let mut events = self.assignment.events.iter().flatten();
        self.holds_event || events.any(|it| !matches!(it, Rebalance::Revoked(_)))
    }

    /// Moves prefetched records to the scheduler while a handler would otherwise stay idle.
    fn feed(&mut self) {
        let has_changed = self.scheduler.follow(&self.assignment, None);
        self.wants_turn |= has_changed;
        if self.scheduler.has_free_handler() && !self.holds_event {
            self.has_polled = true;
            self.wants_turn |= self.group.as_ref().is_some_and(|it| it.is_suspended);
        }
        let buffered_bytes = self.assignment.buffered_bytes;
        if let Err(error) = self.fill_scheduler() {
            self.scheduler.failure = Some(error);
            self.stop_processing();
        }
        let has_freed_chunk = self.assignment.buffered_bytes < buffered_bytes;
        self.wants_turn |=
            self.resumes_fetching() || has_freed_chunk && self.prefetch.is_withholding;
    }

    fn fill_scheduler(&mut self) -> Result<(), Error> {
        while self.scheduler.wants_records() && !self.awaits_callback() {
            self.assignment.error.take().map_or(Ok(()), Err)?;
            let Some((at, most)) = self.find_chunk() else {
                break;
            };
            self.assignment.take_found(at, most)?;
            for (slot, slice) in self.assignment.in_hand.drain(..) {
                let lease = self.assignment.partitions[slot].lease;
                for index in slice.range {
                    let chunk = slice.chunk.clone();
                    // A record can wait for long, and must not keep its whole chunk in memory.
                    let record = ConsumerRecord { chunk, index }.detached();
                    self.scheduler.add(record, slot, lease);
                }
            }
        }
        Ok(())
    }
}
