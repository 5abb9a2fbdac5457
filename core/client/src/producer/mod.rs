//! The producer: the application's methods, and the order of the work in a turn.
//!
//! Records are appended to batches (`accumulator`), which wait in their partition's `queue`. The
//! `sender` transmits them under the identity that the `session` provides. A turn visits only the
//! queues that have changed, or that wait for a leader, a backoff or the session.

mod accumulator;
mod batch;
mod buffers;
mod partitioner;
mod queue;
mod sender;
mod session;
mod transaction;
mod transaction_requests;

use ottla_machine::Rng;
use ottla_protocol::ApiKey;

pub use accumulator::Queued;
pub use batch::Outgoing;
pub(crate) use batch::{Compress, Compressed};
pub use partitioner::Partitioner;

use crate::cluster::{Cluster, Lane, Response};
use crate::config::Config;
use crate::context::{Context, Outputs};
use crate::error::{Error, Outcome};
use crate::offsets::GroupOffsets;
use crate::status::{PartitionStatus, Status};
use accumulator::Accumulator;
use batch::Body;
use queue::{Ended, Queue};
use sender::Sender;
use session::Session;
use transaction::Transactions;

/// Sends records. The result of each arrives in a [`crate::Delivered`] reply.
#[derive(Debug)]
pub struct Producer {
    records: Accumulator,
    sender: Sender,
    session: Session,
    /// The error of every call, once the producer is closing.
    closed: Option<Error>,
    pub(crate) wants_turn: bool,
}

impl Producer {
    pub(crate) fn new(config: &Config, rng: Rng) -> Producer {
        Producer {
            records: Accumulator::new(config, rng),
            sender: Sender::default(),
            session: Session::new(config),
            closed: None,
            wants_turn: false,
        }
    }

    /// Accepts a record, or returns `None` if it has to wait for metadata or buffer space.
    #[inline]
    pub fn send(&mut self, topic: &str, record: &Outgoing<'_>) -> Result<Option<Queued>, Error> {
        self.check(topic, record)?;
        let queued = self.records.append(topic, record);
        self.wants_turn |= self.records.wants_turn;
        queued
    }

    /// Like `send`, but accepts all records or none. Those of one partition share a batch that is
    /// never split between them, so the broker stores them together or not at all.
    pub fn send_together(
        &mut self,
        topic: &str,
        records: &[Outgoing<'_>],
    ) -> Result<Option<Vec<Queued>>, Error> {
        records.iter().try_for_each(|it| self.check(topic, it))?;
        let queued = self.records.append_together(topic, records);
        self.wants_turn |= self.records.wants_turn;
        queued
    }

    /// Fails if `send` would reject the record, whatever the metadata and the buffer's state.
    #[inline]
    pub fn check(&self, topic: &str, record: &Outgoing<'_>) -> Result<(), Error> {
        self.check_open()?;
        if let Session::Transactional(transactions) = &self.session {
            transactions.check_open()?;
        }
        self.records.check(topic, record)
    }

    /// The partition count of a topic, or `None` until its metadata has arrived.
    pub fn partition_count(&mut self, topic: &str) -> Result<Option<u32>, Error> {
        self.check_open()?;
        let count = self.records.partition_count(topic);
        self.wants_turn |= self.records.wants_turn;
        count
    }

    /// Stops lingering, because the application is waiting. Returns the number of the next batch,
    /// for [`Producer::is_flushed`].
    pub fn hurry(&mut self) -> u64 {
        self.records.hurry();
        self.wants_turn |= self.records.wants_turn;
        self.records.next_batch
    }

    /// Like `hurry`, unless the batch has already stopped lingering.
    pub fn hurry_batch(&mut self, batch: u64) {
        if self.records.due_below <= batch {
            self.hurry();
        }
    }

    /// Whether all batches with a number below `batch` have their results.
    pub fn is_flushed(&self, batch: u64) -> bool {
        self.records.is_flushed(batch)
    }

    /// Whether the producer has a `transactional.id`.
    pub fn is_transactional(&self) -> bool {
        matches!(self.session, Session::Transactional(_))
    }

    /// Begins a transaction. Returns `false` if the producer is still initializing or ending the
    /// previous one.
    pub fn begin_transaction(&mut self) -> Result<bool, Error> {
        self.check_open()?;
        self.transactions()?.begin()
    }

    /// Starts to commit the transaction together with `offsets`. If the commit fails, the producer
    /// aborts the transaction by itself.
    pub fn commit_transaction(&mut self, offsets: Option<GroupOffsets>) -> Result<(), Error> {
        self.hurry();
        self.wants_turn = true;
        self.transactions()?.commit(offsets)
    }

    /// Starts to abort the transaction. Returns `false` if it is too late: the transaction has
    /// committed or may still do so.
    pub fn abort_transaction(&mut self) -> Result<bool, Error> {
        self.wants_turn = true;
        Ok(self.transactions()?.abort())
    }

    /// Keeps an open transaction from committing, because one of its records was never accepted.
    pub fn fail_transaction(&mut self, cause: &Error) {
        if let Session::Transactional(transactions) = &mut self.session {
            transactions.fail(cause);
            self.wants_turn = true;
        }
    }

    /// The result of the last transaction, once it is final: success if it has committed.
    pub fn transaction_result(&mut self) -> Option<Result<(), Error>> {
        self.transactions().ok()?.result()
    }

    /// Fails if the application has an open transaction that can no longer commit.
    pub fn check_transaction(&self) -> Result<(), Error> {
        match &self.session {
            Session::Transactional(it) if it.is_held() && it.failure().is_some() => it.check_open(),
            _ => Ok(()),
        }
    }

    #[inline]
    fn check_open(&self) -> Result<(), Error> {
        self.closed.as_ref().map_or(Ok(()), |it| Err(it.clone()))
    }

    fn transactions(&mut self) -> Result<&mut Transactions, Error> {
        match &mut self.session {
            Session::Transactional(transactions) => Ok(transactions),
            _ => Err(Error::invalid(
                "transactions need a producer with a transactional.id",
            )),
        }
    }

    pub(crate) fn close(&mut self) {
        self.closed.get_or_insert_with(Error::closed);
        self.transactions()
            .into_iter()
            .for_each(Transactions::close);
        self.hurry();
        self.wants_turn = true;
    }

    pub(crate) fn is_closed(&self) -> bool {
        let is_idle = !matches!(&self.session, Session::Transactional(it) if !it.is_idle());
        self.closed.is_some() && is_idle && self.is_flushed(u64::MAX)
    }

    pub(crate) fn stop(&mut self, error: &Error, out: &mut Outputs) {
        self.closed = Some(error.clone());
        self.records.fail_all(error, out);
        if let Ok(transactions) = self.transactions() {
            transactions.give_up(error.clone());
        }
    }

    pub(crate) fn retains(&mut self, topic: &str) -> bool {
        self.records.retains(topic)
            || matches!(&self.session, Session::Transactional(it) if it.uses(topic))
    }

    pub(crate) fn on_response(&mut self, cx: &mut Context<'_>, response: &Response) {
        match (&mut self.session, response.key) {
            (session, ApiKey::Produce) => {
                if let (Session::Transactional(it), Err(error)) = (session, &response.body)
                    && error.outcome() == Outcome::Unknown
                {
                    let slots = self.sender.slots(response.id);
                    it.unanswered
                        .extend(slots.map(|slot| self.records.queues[slot].id.clone()));
                }
                self.sender.on_response(cx, &mut self.records, response);
            }
            (Session::Transactional(transactions), _) => transactions.on_response(cx, response),
            (Session::Idempotent(producer), _) => {
                if let Err(error) = producer.on_response(cx, response) {
                    self.records.fail_all(&error, cx.out);
                }
            }
            (Session::Plain, key) => unreachable!("a plain producer sends no {key} requests"),
        }
    }

    pub(crate) fn on_compressed(&mut self, done: Compressed) {
        if let Some(batch) = self.records.queues[done.slot].find(done.id) {
            batch.body = Body::Encoded(done.bytes);
            self.records.changed.insert(done.slot);
        }
    }

    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Vec<Compress> {
        self.wants_turn = false;
        self.records.poll(cx);
        for position in 0..self.records.changed.len() {
            let slot = self.records.changed.at(position);
            while let Some(ended) = self.next_failure(cx, slot) {
                self.on_failed(cx, slot, ended);
            }
        }
        while let Some(slot) = self.records.oldest()
            && let Some(ended) = self.expire_first(cx, slot)
        {
            self.on_failed(cx, slot, ended);
        }
        if let Session::Transactional(transactions) = &self.session
            && let Some(error) = transactions.failure().filter(|_| transactions.is_doomed())
        {
            self.records.fail_all(error, cx.out);
        }
        let jobs = self.sender.poll(cx, &mut self.records, &mut self.session);
        let is_flushed = self.is_flushed(u64::MAX) && self.sender.is_idle();
        match &mut self.session {
            Session::Plain => {}
            Session::Idempotent(producer) => producer.poll(cx),
            Session::Transactional(it) => it.poll(cx, is_flushed),
        }
        jobs
    }

    /// Starts the timeouts of a queue's new batches, and removes the first batch if it has failed
    /// for good.
    fn next_failure(&mut self, cx: &mut Context<'_>, slot: usize) -> Option<Ended> {
        let queue = &mut self.records.queues[slot];
        let timeout_ms = cx.config.producer.delivery_timeout_ms;
        let new = queue
            .batches
            .iter_mut()
            .rev()
            .take_while(|it| it.expires_at.is_none());
        new.for_each(|batch| batch.expires_at = Some(cx.now.after_ms(timeout_ms)));
        if let Some(ended) = queue.recover(cx, self.records.settings) {
            return Some(ended);
        }
        if let Some(error) = cx.cluster.denial()
            && queue.in_flight == 0
            && cx.cluster.leader(&queue.id).is_none()
        {
            return queue.fail_first(error);
        }
        None
    }

    /// Removes the first batch of a queue if it has expired.
    fn expire_first(&mut self, cx: &mut Context<'_>, slot: usize) -> Option<Ended> {
        let queue = &mut self.records.queues[slot];
        let expires_at = queue.batches[0].expires_at;
        if !cx.is_due(expires_at.expect("a turn starts the timeout of each new batch")) {
            return None;
        }
        let timeout_ms = cx.config.producer.delivery_timeout_ms;
        let what = format!(
            "cannot produce to {} within {timeout_ms} ms (delivery.timeout.ms)",
            queue.id
        );
        let cause = waiting(cx.cluster, &self.session, queue);
        queue.fail_first(Error::timed_out(&what, Some(&cause)))
    }

    fn on_failed(&mut self, cx: &mut Context<'_>, slot: usize, (batch, mut result): Ended) {
        if let Err(error) = &mut result {
            cx.warn(match batch.count {
                1 => format!("1 record was not delivered: {error}"),
                count => format!("{count} records were not delivered: {error}"),
            });
            if let Session::Transactional(transactions) = &mut self.session {
                transactions.fail(error);
                *error = transaction::explain(error).with_recovery(transaction::recovery(error));
            }
        }
        self.records.deliver(slot, (batch, result), cx.out);
    }

    pub(crate) fn check_state(&self, cluster: &Cluster) {
        self.records.check_state(cluster.version);
        self.sender.check(&self.records, cluster);
        if let Session::Transactional(transactions) = &self.session {
            transactions.check(self.is_flushed(u64::MAX) && self.sender.is_idle());
        }
    }

    pub(crate) fn status(&self, cluster: &Cluster) -> Status {
        let partitions = (self.records.queues.iter())
            .filter(|it| !it.batches.is_empty())
            .map(|queue| PartitionStatus {
                topic: queue.id.topic.to_string(),
                partition: queue.id.partition,
                leader: cluster.topics.leader(&queue.id).map(|it| it.node),
                buffered_records: queue.batches.iter().map(|it| it.count as usize).sum(),
                waiting: Some(waiting(cluster, &self.session, queue)),
                ..PartitionStatus::default()
            });
        let metadata = self
            .records
            .wanted_topic()
            .map(|topic| cluster.why_no_leader(topic, None));
        let memory = || {
            self.records
                .is_full
                .then(|| "buffer.memory is used up".to_owned())
        };
        Status {
            state: match &self.session {
                Session::Transactional(transactions) => transactions.state().into(),
                _ => String::new(),
            },
            waiting: metadata
                .or_else(|| self.session.waiting(cluster))
                .or_else(memory),
            buffered_bytes: self.records.used_bytes,
            partitions: partitions.collect(),
        }
    }
}

/// Explains why a queue's first batch has no result yet.
fn waiting(cluster: &Cluster, session: &Session, queue: &Queue) -> String {
    let leader = cluster.topics.leader(&queue.id);
    if !leader.is_some_and(|it| cluster.network.knows(it.node)) {
        return cluster.why_no_leader(&queue.id.topic, Some(queue.id.partition));
    }
    let response = || {
        (0 < queue.in_flight).then(|| format!("waiting for broker {} to acknowledge", queue.node))
    };
    let reason = queue
        .backoff
        .reason()
        .or_else(|| cluster.network.why_throttled(leader?.node, Lane::Produce))
        .or_else(response)
        .or_else(|| session.waiting(cluster));
    reason.unwrap_or_else(|| "waiting for linger.ms or for earlier requests".into())
}
