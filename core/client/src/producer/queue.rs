//! The batches of one partition, and their sequence numbers.
//!
//! | state | event | next |
//! |---|---|---|
//! | pipelining | a batch fails | draining |
//! | draining | no request is in flight | the first batch is retried, split or ended; careful |
//! | careful: one batch in flight | an acknowledgement, and no retries are left | pipelining |
//!
//! A broker keeps a producer's state per partition. Without transactions, each partition therefore
//! has its own epoch, and a failure in one cannot affect the batches of another.
//!
//! Invariants:
//! - Fixed sequences: a batch that may have been written keeps its epoch and sequence.
//! - Careful start: a broker that does not know the producer accepts any sequence, so only one
//!   batch is in flight until the broker has acknowledged one.

use std::collections::VecDeque;

use bytes::Bytes;
use ottla_machine::{Time, age, plant, sometimes};
use ottla_protocol::ErrorCode;
use ottla_record::{BuilderSettings, sequence_after};

use super::batch::{Batch, BatchId, Compress};
use crate::backoff::Backoff;
use crate::context::Context;
use crate::error::{Error, Outcome};
use crate::limits::PRODUCER_STATE_TRUST_MS;
use crate::offsets::TopicPartition;
use crate::reply::Stored;

/// A producer id and epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Identity {
    pub(super) id: i64,
    pub(super) epoch: i16,
}

impl Identity {
    pub(super) const NONE: Identity = Identity { id: -1, epoch: -1 };
}

/// Errors that mean that the broker expected another sequence or epoch.
const SEQUENCE_ERRORS: [ErrorCode; 3] = [
    ErrorCode::OutOfOrderSequenceNumber,
    ErrorCode::UnknownProducerId,
    ErrorCode::InvalidProducerEpoch,
];

const SIZE_ERRORS: [ErrorCode; 2] = [ErrorCode::MessageTooLarge, ErrorCode::RecordListTooLarge];

/// A batch that has left its queue.
pub(super) type Ended = (Batch, Result<Stored, Error>);

/// A batch that waits only for a request to its broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Ready {
    pub(super) node: i32,
    pub(super) batch: u64,
}

#[derive(Debug)]
pub(super) struct Queue {
    pub(super) id: TopicPartition,
    /// The slot of the topic's first partition, which sorts faster than its name.
    pub(super) topic_slot: usize,
    /// The queue's current entry in the sender's index.
    pub(super) ready: Option<Ready>,
    pub(super) batches: VecDeque<Batch>,
    /// The size at which a batch is full. It shrinks if the topic rejects batches as too large.
    pub(super) batch_size: usize,
    /// The bytes to allocate for the next batch.
    pub(super) expected_size: usize,
    pub(super) backoff: Backoff,
    /// The number of requests in flight with one of its batches, and their broker.
    pub(super) in_flight: usize,
    pub(super) node: i32,
    pub(super) identity: Identity,
    next_sequence: i32,
    /// Whether a sequence number may have been skipped, which takes a new epoch.
    has_gap: bool,
    is_draining: bool,
    pipelines_until: Time,
}

impl Queue {
    pub(super) fn new(id: TopicPartition, topic_slot: usize, batch_size: usize) -> Queue {
        Queue {
            id,
            topic_slot,
            ready: None,
            batches: VecDeque::new(),
            batch_size,
            expected_size: 0,
            backoff: Backoff::default(),
            in_flight: 0,
            node: -1,
            identity: Identity::NONE,
            next_sequence: 0,
            has_gap: false,
            is_draining: false,
            pipelines_until: Time::ZERO,
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.batches.is_empty() && self.in_flight == 0
    }

    pub(super) fn find(&mut self, id: BatchId) -> Option<&mut Batch> {
        self.batches.iter_mut().find(|batch| batch.id == id)
    }

    /// Compresses the batches that have filled up since the last call, while they wait.
    pub(super) fn compress_full(&mut self, slot: usize, jobs: &mut Vec<Compress>) {
        let last_closed = self.batches.iter().rposition(|it| !it.is_open());
        let open = self.batches.range_mut(last_closed.map_or(0, |at| at + 1)..);
        jobs.extend(open.filter(|it| it.is_full).map(|it| it.compress(slot)));
    }

    /// The index of the batch that may be sent to `node` now.
    pub(super) fn next(&self, cx: &mut Context<'_>, node: i32) -> Option<usize> {
        let index = self.batches.iter().position(|batch| !batch.is_in_flight)?;
        if self.is_draining || !cx.is_due(self.backoff.until) {
            return None;
        }
        // New batches wait for the retries, or the broker could forget a retried batch that it has.
        let has_retries = self.batches[0].attempts > 1 || self.batches[index].sequence.is_some();
        let pipelines = cx.now < self.pipelines_until && !has_retries && !self.has_gap;
        (self.in_flight == 0 || pipelines && self.node == node).then_some(index)
    }

    /// Starts from sequence 0 under a new identity. No queued batch has a sequence at this point.
    pub(super) fn adopt(&mut self, identity: Identity) {
        let first = self.batches.front().and_then(|it| it.sequence);
        assert_eq!(first, None, "a batch with a sequence keeps its epoch");
        (self.identity, self.next_sequence, self.has_gap) = (identity, 0, false);
        self.pipelines_until = Time::ZERO;
    }

    /// Prepares the identity of an idempotent producer for the batch at `index`. Returns `false` if
    /// the epochs of `producer_id` are used up.
    pub(super) fn renew_identity(
        &mut self,
        cx: &mut Context<'_>,
        index: usize,
        producer_id: i64,
    ) -> bool {
        let keeps_epoch = self.batches[index].sequence.is_some() || !self.has_gap;
        if self.identity != Identity::NONE && keeps_epoch {
            return true;
        }
        if self.identity.id != producer_id {
            let epoch = 0;
            age!(cx.fx => let epoch = i16::MAX - 2);
            self.adopt(Identity {
                id: producer_id,
                epoch,
            });
        } else if self.identity.epoch < i16::MAX - 1 {
            sometimes!(cx.fx, "an idempotent producer bumped its epoch");
            let epoch = self.identity.epoch + 1;
            self.adopt(Identity {
                id: producer_id,
                epoch,
            });
        }
        !self.has_gap
    }

    /// Marks the batch at `index` as in flight, and returns its bytes.
    pub(super) fn transmit(&mut self, index: usize, node: i32) -> (BatchId, Bytes) {
        let batch = &mut self.batches[index];
        assert!(!batch.is_in_flight, "a batch is in one request at a time");
        if self.identity != Identity::NONE && batch.sequence.is_none() {
            batch.sequence = Some(self.next_sequence);
            self.next_sequence = sequence_after(self.next_sequence, batch.count as i32);
        }
        let bytes = batch.encode(self.identity.id, self.identity.epoch);
        (batch.is_in_flight, batch.attempts) = (true, batch.attempts.saturating_add(1));
        (self.in_flight, self.node) = (self.in_flight + 1, node);
        (batch.id, bytes)
    }

    /// Handles the result of one attempt. Returns the batch if it was acknowledged.
    pub(super) fn on_result(
        &mut self,
        cx: &mut Context<'_>,
        id: BatchId,
        result: Result<Stored, Error>,
    ) -> Option<Ended> {
        self.in_flight -= 1;
        // The batch has left the queue if it expired or its transaction failed.
        let index = self.batches.iter().position(|batch| batch.id == id);
        match result {
            Ok(stored) => {
                if self.identity != Identity::NONE && index.is_some() && !self.is_draining {
                    self.pipelines_until = cx.now.after_ms(PRODUCER_STATE_TRUST_MS);
                }
                self.backoff.reset();
                Some((self.batches.remove(index?)?, Ok(stored)))
            }
            Err(error) => {
                sometimes!(cx.fx, "a producer's batch failed with later ones in flight", if 0 < self.in_flight);
                (self.is_draining, self.pipelines_until) = (true, Time::ZERO);
                let batch = &mut self.batches[index?];
                batch.may_be_written |= error.outcome() == Outcome::Unknown;
                (batch.is_in_flight, batch.rejection) = (false, Some(error));
                None
            }
        }
    }

    /// Acts on the first batch's failure once no request is in flight. The later batches have
    /// usually failed only because of it, and are retried. Returns the batch if it has failed for
    /// good.
    pub(super) fn recover(
        &mut self,
        cx: &mut Context<'_>,
        settings: BuilderSettings,
    ) -> Option<Ended> {
        if !self.is_draining || 0 < self.in_flight {
            return None;
        }
        self.is_draining = false;
        let error = self.batches.front_mut()?.rejection.take();
        self.batches.iter_mut().for_each(|it| it.rejection = None);
        let (error, first) = (error?, &self.batches[0]);
        let is_absent = !first.may_be_written;
        // The halves keep their sequences, so they cannot duplicate an earlier attempt.
        let may_split = is_absent || first.sequence.is_some();
        if error.is_any(&SIZE_ERRORS)
            && may_split
            && let Some(half) = first.split_point()
        {
            let halves = first.split(half, settings);
            self.batch_size = self.batch_size.min(first.size / 2);
            self.batches.pop_front();
            halves
                .into_iter()
                .rev()
                .for_each(|half| self.batches.push_front(half));
            return None;
        }
        let topic = cx.cluster.topics.get(&self.id.topic);
        let is_deleted =
            error.is(ErrorCode::UnknownTopicOrPartition) && topic.is_some_and(|it| it.is_missing);
        let is_sequence_error = error.is_any(&SEQUENCE_ERRORS) && !settings.transactional;
        let has_attempts = first.attempts <= cx.config.producer.retries;
        if error.is_retriable() && has_attempts && !is_deleted {
            plant!(cx.fx, "client-retries-with-new-sequence" => self.unsequence());
            sometimes!(cx.fx, "a producer retried a batch that may be written", if !is_absent);
            cx.back_off(&mut self.backoff, error);
            return None;
        }
        if is_absent {
            // The broker cannot have stored a later batch without this one.
            self.unsequence();
            if is_sequence_error {
                cx.back_off(&mut self.backoff, error);
                return None;
            }
        }
        self.fail_first(error)
    }

    fn unsequence(&mut self) {
        assert_eq!(self.in_flight, 0, "a batch in flight keeps its sequence");
        self.has_gap = self.identity != Identity::NONE;
        self.batches.iter_mut().for_each(|it| it.sequence = None);
    }

    /// Checks the order of the batches and of their sequence numbers.
    pub(super) fn check(&self) {
        let id = &self.id;
        assert!(!self.is_draining || 0 < self.in_flight, "{id} has drained");
        let ids = self.batches.iter().map(|it| it.id);
        let is_sorted = ids.is_sorted_by_key(|it| (it.number, it.first_record));
        assert!(
            is_sorted,
            "the batches of {id} are in the order of the sends"
        );
        let mut next = None;
        for batch in self.batches.iter().rev() {
            assert!(batch.expires_at.is_some(), "a batch of {id} never expires");
            let is_handled = batch.rejection.is_none() || self.is_draining;
            assert!(is_handled, "{id} has not acted on a rejection");
            let Some(sequence) = batch.sequence else {
                assert_eq!(next, None, "{id} assigns sequences in order");
                let is_plain = self.identity == Identity::NONE;
                assert!(is_plain || !batch.is_in_flight, "{id} sent no sequence");
                continue;
            };
            // A later batch may have been acknowledged first, and sequences wrap around.
            let end = sequence_after(sequence, batch.count as i32);
            let gap = next.unwrap_or(self.next_sequence).wrapping_sub(end) & i32::MAX;
            assert!(gap < i32::MAX / 2, "the sequences of {id} overlap");
            next = Some(sequence);
        }
    }

    /// Ends the first batch with an error, even if it is in flight.
    pub(super) fn fail_first(&mut self, error: Error) -> Option<Ended> {
        let batch = self.batches.pop_front()?;
        self.has_gap |= batch.sequence.is_some();
        let error = error.with_outcome(Outcome::NotWritten);
        let error = error.unknown_if(batch.may_be_written || batch.is_in_flight);
        Some((batch, Err(error)))
    }
}
