//! The records that a producer has accepted and that have no result yet. The application appends
//! each record directly to the open batch of its partition.
//!
//! Invariants:
//! - Bounded memory: the batches' uncompressed sizes add up to at most `buffer.memory`, unless
//!   they are the records of one larger `append_together`.
//! - Batch numbers: batches are numbered in the order of their first records. They therefore also
//!   expire in that order.
//! - No lost work: a queue with batches is `changed`, `lingering` or ready in the sender, or else
//!   it waits for a response or a job.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_machine::{Rng, Time};
use ottla_record::{Builder, BuilderSettings, Compression, HEADER_LEN};

use super::batch::{Batch, BatchId, Body, Outgoing};
use super::buffers::Buffers;
use super::partitioner::Partitioner;
use super::queue::{Ended, Queue};
use crate::config::Config;
use crate::context::{Context, Outputs};
use crate::error::{Error, Recovery};
use crate::limits::{CONFIRMED_MS, MAX_IDLE_TOPICS, STICKY_BYTES};
use crate::offsets::{TopicPartition, check_topic};
use crate::reply::{Delivered, Reply};
use crate::worklist::Worklist;

/// Identifies an accepted record until its [`Delivered`] reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Queued {
    /// The batch's number.
    pub batch: u64,
    /// The record's index in the batch.
    pub index: u32,
}

#[derive(Debug, Default)]
struct Topic {
    /// The queue of each partition that has ever been known.
    slots: Vec<usize>,
    /// The current partition count, or 0 while it is unknown.
    count: usize,
    /// The partitions that have a leader.
    available: Vec<u32>,
    /// Whether any partition has none. If all have none, `available` lists them anyway.
    lacks_leader: bool,
    /// The place in `available` for records without a key, and the bytes that have gone there.
    sticky: usize,
    sticky_bytes: usize,
    /// The reason the topic cannot be used.
    failure: Option<Error>,
    /// The version of the metadata that a waiting `send` needs, once it has been requested.
    awaited: Option<u64>,
    /// Until when a `send` fails immediately, because new metadata has just confirmed the reason.
    confirmed_until: Option<Time>,
    /// The highest partition that a `send` is waiting for.
    wanted: Option<usize>,
    is_used: bool,
}

#[derive(Debug)]
pub(super) struct Accumulator {
    pub(super) queues: Vec<Queue>,
    /// The queues that the next turn visits.
    pub(super) changed: Worklist,
    /// The queues to visit when the linger ends.
    pub(super) lingering: Worklist,
    /// The slot of each queue with batches, by the number of its first batch.
    heads: BTreeMap<u64, usize>,
    buffers: Buffers,
    pub(super) settings: BuilderSettings,
    pub(super) used_bytes: usize,
    /// The batches with lower numbers have lingered long enough.
    pub(super) due_below: u64,
    pub(super) next_batch: u64,
    /// Whether the last `append` calls have left work for a turn.
    pub(super) wants_turn: bool,
    /// Whether a `send` is waiting for buffer space.
    pub(super) is_full: bool,
    topics: BTreeMap<Arc<str>, Topic>,
    wanted_topics: BTreeSet<Arc<str>>,
    metadata_version: u64,
    /// `due_below` in the last turn.
    last_due_below: u64,
    lingers_until: Option<Time>,
    partitioner: Partitioner,
    batch_size: usize,
    /// The bytes after which records without a key move to the next partition.
    sticky_bytes: usize,
    delivery_timeout_ms: i64,
    max_record: usize,
    budget: usize,
    creates_topics: bool,
    rng: Rng,
}

impl Accumulator {
    pub(super) fn new(config: &Config, rng: Rng) -> Accumulator {
        let producer = &config.producer;
        let max_record = producer.max_request_size.min(config.buffer_memory);
        Accumulator {
            queues: Vec::new(),
            changed: Worklist::default(),
            lingering: Worklist::default(),
            heads: BTreeMap::new(),
            buffers: Buffers::default(),
            settings: BuilderSettings {
                compression: producer.compression,
                level: producer.compression_level,
                transactional: producer.transactional_id.is_some(),
                ..BuilderSettings::default()
            },
            used_bytes: 0,
            due_below: 0,
            next_batch: 0,
            wants_turn: false,
            is_full: false,
            topics: BTreeMap::new(),
            wanted_topics: BTreeSet::new(),
            metadata_version: 0,
            last_due_below: 0,
            lingers_until: None,
            partitioner: Partitioner(producer.key_hash),
            sticky_bytes: if producer.is_sticky { STICKY_BYTES } else { 0 },
            delivery_timeout_ms: producer.delivery_timeout_ms,
            batch_size: producer.batch_size.min(max_record),
            max_record,
            budget: config.buffer_memory,
            creates_topics: config.auto_create_topics,
            rng,
        }
    }

    #[inline]
    pub(super) fn check(&self, topic: &str, record: &Outgoing<'_>) -> Result<(), Error> {
        match self.max_record < record.max_size() + HEADER_LEN || record.timestamp < 0 {
            true => Err(self.rejected(topic, record)),
            false => Ok(()),
        }
    }

    /// Appends a checked record, or returns `None` if it has to wait for metadata or buffer space.
    #[inline]
    pub(super) fn append(
        &mut self,
        name: &str,
        record: &Outgoing<'_>,
    ) -> Result<Option<Queued>, Error> {
        let size = record.max_size();
        if self.budget < self.used_bytes + size + HEADER_LEN {
            self.wants_turn |= !self.is_full;
            self.is_full = true;
            return Ok(None);
        }
        let topic = self.topics.get_mut(name);
        match topic
            .and_then(|topic| topic.choose(self.partitioner, record, size, self.sticky_bytes))
        {
            Some(slot) => {
                self.make_room(slot, size);
                Ok(Some(self.append_to(slot, record)))
            }
            None => self.want(name, record.partition).map(|()| None),
        }
    }

    /// Like `append` for all records or none, with one batch for those of each partition.
    pub(super) fn append_together(
        &mut self,
        name: &str,
        records: &[Outgoing<'_>],
    ) -> Result<Option<Vec<Queued>>, Error> {
        let total: usize = records.iter().map(Outgoing::max_size).sum();
        if 0 < self.used_bytes && self.budget < self.used_bytes + total + HEADER_LEN {
            self.wants_turn |= !self.is_full;
            self.is_full = true;
            return Ok(None);
        }
        let mut by_slot = BTreeMap::<usize, Vec<usize>>::new();
        for (index, record) in records.iter().enumerate() {
            let size = record.max_size();
            let topic = self.topics.get_mut(name);
            match topic.and_then(|it| it.choose(self.partitioner, record, size, self.sticky_bytes))
            {
                Some(slot) => by_slot.entry(slot).or_default().push(index),
                None => return self.want(name, record.partition).map(|()| None),
            }
        }
        let mut queued = vec![Queued { batch: 0, index: 0 }; records.len()];
        for (slot, indexes) in by_slot {
            self.make_room(slot, indexes.iter().map(|it| records[*it].max_size()).sum());
            let batch = self.queues[slot]
                .batches
                .back_mut()
                .expect("a batch is open");
            batch.join_next(indexes.len() as u32);
            for index in indexes {
                queued[index] = self.append_to(slot, &records[index]);
            }
        }
        Ok(Some(queued))
    }

    /// The partition count of a topic, or `None` until its metadata has arrived.
    pub(super) fn partition_count(&mut self, name: &str) -> Result<Option<u32>, Error> {
        match self.topics.get_mut(name).filter(|it| 0 < it.count) {
            Some(topic) => {
                topic.is_used = true;
                Ok(Some(topic.count as u32))
            }
            None => self.want(name, None).map(|()| None),
        }
    }

    #[cold]
    fn rejected(&self, topic: &str, record: &Outgoing<'_>) -> Error {
        let (size, most) = (record.max_size() + HEADER_LEN, self.max_record);
        let topic = ottla_machine::quoted(topic);
        Error::invalid(match record.timestamp {
            ..0 => format!("the timestamp of a record for topic {topic} is negative"),
            _ => format!(
                "a record for topic {topic} takes up to {size} bytes, but the limit is {most}: \
                 raise max.request.size and buffer.memory, and the topic's max.message.bytes"
            ),
        })
    }

    /// Asks for a topic's metadata, or fails if new metadata has just shown that it is no use.
    #[cold]
    fn want(&mut self, name: &str, partition: Option<i32>) -> Result<(), Error> {
        check_topic(name)?;
        if let Some(index @ ..0) = partition {
            return Err(Error::invalid(format!("partition {index} is negative")));
        }
        let topic = self.topics.entry(name.into()).or_default();
        topic.is_used = true;
        if topic.confirmed_until.is_some() {
            let (index, count) = (partition.unwrap_or_default(), topic.count);
            return Err(topic.failure.clone().unwrap_or_else(|| {
                Error::invalid(format!(
                    "topic {name} has no partition {index}: its partition count is {count}"
                ))
            }));
        }
        let earlier = topic.wanted;
        topic.wanted = earlier.max(Some(partition.unwrap_or_default() as usize));
        if earlier.is_none() {
            self.wanted_topics.insert(name.into());
            self.wants_turn = true;
        }
        Ok(())
    }

    /// Opens a batch, unless the last one has room for `size` bytes.
    #[inline]
    fn make_room(&mut self, slot: usize, size: usize) {
        let queue = &mut self.queues[slot];
        let limit = queue.batch_size;
        match queue.batches.back_mut() {
            Some(Batch {
                body: Body::Open(builder),
                is_full: false,
                size: used,
                ..
            }) if *used + size <= limit => {
                let (len, capacity) = builder.buffer_usage();
                if capacity < len + size {
                    let free = self.budget.saturating_sub(self.used_bytes);
                    let grown = (2 * capacity).min(limit).max(len + size);
                    let old = builder.replace_buffer(self.buffers.take(grown, free));
                    self.buffers.give(old, free);
                }
            }
            _ => self.open_batch(slot, size),
        }
    }

    #[inline]
    fn append_to(&mut self, slot: usize, record: &Outgoing<'_>) -> Queued {
        let batch = self.queues[slot]
            .batches
            .back_mut()
            .expect("a batch is open");
        let Body::Open(builder) = &mut batch.body else {
            unreachable!("a batch is open");
        };
        builder.append(record.timestamp, record.key, record.value, record.headers);
        self.used_bytes += builder.size() - batch.size;
        (batch.size, batch.count) = (builder.size(), batch.count + 1);
        Queued {
            batch: batch.id.number,
            index: batch.count - 1,
        }
    }

    #[cold]
    fn open_batch(&mut self, slot: usize, size: usize) {
        let free = self.free_bytes();
        let queue = &mut self.queues[slot];
        match queue.batches.back_mut() {
            Some(last) if last.is_open() => {
                last.is_full = true;
                queue.expected_size = queue.batch_size;
                // A turn could do nothing for a queue that is already waiting for its broker.
                let is_compressed = self.settings.compression != Compression::None;
                self.wants_turn |= queue.ready.is_none() || is_compressed;
            }
            Some(_) => {}
            None => {
                self.heads.insert(self.next_batch, slot);
                // Most of many partitions never have a second batch.
                queue.batches.reserve_exact(1);
                // The request for a missing leader must not wait for another batch's linger.
                let topic = self.topics.get(&*queue.id.topic);
                self.wants_turn |= topic.is_some_and(|it| it.lacks_leader);
            }
        }
        let capacity = queue.expected_size.max(HEADER_LEN + size);
        let builder = Builder::with_buffer(self.settings, self.buffers.take(capacity, free));
        let id = BatchId {
            number: self.next_batch,
            first_record: 0,
        };
        self.used_bytes += builder.size();
        queue.batches.push_back(Batch::new(id, builder));
        self.next_batch += 1;
        self.changed.insert(slot);
        self.wants_turn |= self.lingers_until.is_none();
    }

    fn free_bytes(&self) -> usize {
        self.budget.saturating_sub(self.used_bytes)
    }

    /// Sizes a queue's next buffer after a batch that is sent before it is full.
    pub(super) fn expect_size(&mut self, slot: usize, size: usize) {
        // The share bounds the unused capacity if all partitions get smaller batches next time.
        let share = self.budget / self.queues.len();
        let queue = &mut self.queues[slot];
        queue.expected_size = (2 * size).min(queue.batch_size).min(share);
    }

    /// Ends the linger of all batches.
    pub(super) fn hurry(&mut self) {
        self.wants_turn |= self.due_below < self.next_batch;
        self.due_below = self.next_batch;
    }

    /// Whether all batches with lower numbers have their results.
    pub(super) fn is_flushed(&self, below: u64) -> bool {
        let oldest = self.heads.first_key_value();
        oldest.is_none_or(|(number, _)| below <= *number)
    }

    /// The queue with the oldest batch.
    pub(super) fn oldest(&self) -> Option<usize> {
        self.heads.first_key_value().map(|(_, slot)| *slot)
    }

    /// Applies the metadata and the timers, at the start of a turn.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) {
        self.wants_turn = false;
        self.follow_metadata(cx);
        self.linger(cx);
        self.buffers.poll(cx.now);
    }

    /// Runs the linger timer, which all open batches share.
    fn linger(&mut self, cx: &mut Context<'_>) {
        if self.due_below < self.next_batch {
            let until = cx.now.after_ms(cx.config.producer.linger_ms);
            if cx.is_due(*self.lingers_until.get_or_insert(until)) || self.is_full {
                self.due_below = self.next_batch;
            }
        }
        if self.due_below == self.next_batch {
            self.lingers_until = None;
        }
        if self.last_due_below != self.due_below {
            self.last_due_below = self.due_below;
            while let Some(slot) = self.lingering.pop() {
                self.changed.insert(slot);
            }
        }
    }

    /// Reports the result of a batch that has left the queue `slot`.
    pub(super) fn deliver(&mut self, slot: usize, (batch, result): Ended, out: &mut Outputs) {
        let (queue, number) = (&self.queues[slot], batch.id.number);
        let mut earlier = queue.batches.iter().take_while(|it| it.id.number <= number);
        let is_last = !earlier.any(|it| it.id.number == number);
        let head = queue.batches.front().map(|it| it.id.number);
        if head.is_none_or(|head| number < head) {
            let removed = self.heads.remove(&number);
            assert_eq!(removed, Some(slot), "a queue's first batch is indexed");
            self.heads.extend(head.map(|head| (head, slot)));
        }
        self.changed.insert(slot);
        self.used_bytes -= batch.size;
        self.measure(&batch, result.is_ok(), out);
        (self.is_full, out.has_progress) = (false, true);
        out.replies.push(Reply::Delivered(Delivered {
            batch: number,
            records: batch.records(),
            is_last,
            partition: queue.id.clone(),
            result,
        }));
        // A compressed batch has been shrunk to its size, which no open batch is likely to need.
        if let Body::Encoded(bytes) = batch.body
            && self.settings.compression == Compression::None
        {
            self.buffers.give_encoded(bytes, self.free_bytes());
        }
    }

    fn measure(&self, batch: &Batch, is_stored: bool, out: &mut Outputs) {
        out.metrics.batch_retries += u64::from(batch.attempts.saturating_sub(1));
        if !is_stored {
            out.metrics.records_failed += u64::from(batch.count);
            return;
        }
        out.metrics.records_sent += u64::from(batch.count);
        out.metrics.bytes_sent += batch.size as u64;
        if let Some(expires_at) = batch.expires_at {
            // The expiry is the batch's start plus the timeout.
            let end = out.now.after_ms(self.delivery_timeout_ms);
            out.delivery_latency.record(expires_at, end);
        }
    }

    /// Fails all batches.
    pub(super) fn fail_all(&mut self, error: &Error, out: &mut Outputs) {
        while let Some(slot) = self.oldest() {
            while let Some(ended) = self.queues[slot].fail_first(error.clone()) {
                self.deliver(slot, ended, out);
            }
        }
    }

    /// Applies new metadata, and requests it for the topics that a `send` is waiting for.
    fn follow_metadata(&mut self, cx: &mut Context<'_>) {
        if self.metadata_version != cx.cluster.version {
            self.metadata_version = cx.cluster.version;
            for (name, topic) in &mut self.topics {
                let known = topic.count;
                topic.update(cx, name, &mut self.rng);
                if topic.wanted.is_some() && known < topic.count {
                    // A `send` need not wait for the response to its own request.
                    cx.notify();
                }
                for index in topic.slots.len()..topic.count {
                    topic.slots.push(self.queues.len());
                    let id = TopicPartition::new(name.clone(), index as i32);
                    self.queues
                        .push(Queue::new(id, topic.slots[0], self.batch_size));
                }
            }
            // Any leader may have changed.
            for slot in self.heads.values() {
                self.changed.insert(*slot);
            }
        }
        self.wanted_topics.retain(|name| {
            let topic = self
                .topics
                .get_mut(name)
                .expect("a wanted topic has an entry");
            topic.await_metadata(cx, name)
        });
    }

    /// The first topic whose metadata a `send` is waiting for.
    pub(super) fn wanted_topic(&self) -> Option<&str> {
        let mut names = self.wanted_topics.iter();
        names
            .find(|name| self.topics[*name].wanted.is_some())
            .map(|name| &**name)
    }

    /// Whether to keep a topic's metadata. Without it, the next record has to wait.
    pub(super) fn retains(&mut self, name: &str) -> bool {
        // Refreshing an idle topic must not create it again after it has been deleted.
        let keeps_idle = self.topics.len() <= MAX_IDLE_TOPICS && !self.creates_topics;
        let Some(topic) = self.topics.get_mut(name) else {
            return false;
        };
        let is_active = topic.slots.iter().any(|slot| !self.queues[*slot].is_idle());
        let is_used = std::mem::take(&mut topic.is_used) || is_active || topic.wanted.is_some();
        if !is_used && !keeps_idle {
            topic.count = 0;
        }
        is_used || 0 < topic.count
    }

    /// Checks the totals and the timers, given the version of the cluster's metadata.
    pub(super) fn check_state(&self, metadata_version: u64) {
        self.queues.iter().for_each(Queue::check);
        self.check_indexes();
        let batches = self.queues.iter().flat_map(|it| &it.batches);
        let used_bytes: usize = batches.map(|it| it.size).sum();
        assert_eq!(self.used_bytes, used_bytes, "the batches are counted");
        assert!(!self.is_full || 0 < used_bytes, "an empty buffer has space");
        let lingers = self.due_below < self.next_batch;
        assert_eq!(self.lingers_until.is_some(), lingers, "a linger ends");
        assert_eq!(self.metadata_version, metadata_version, "a turn applies it");
        for (name, topic) in &self.topics {
            let waits = topic.wanted.is_some() || topic.confirmed_until.is_some();
            let is_listed = self.wanted_topics.contains(name);
            assert_eq!(is_listed, waits, "turns visit {name} while it waits");
            assert!(topic.count <= topic.slots.len(), "{name} has its queues");
        }
    }

    fn check_indexes(&self) {
        let mut heads = BTreeMap::new();
        for (slot, queue) in self.queues.iter().enumerate() {
            let Some(first) = queue.batches.front() else {
                continue;
            };
            heads.insert(first.id.number, slot);
            let next = queue.batches.iter().find(|it| !it.is_in_flight);
            let is_compressing = next.is_some_and(|it| matches!(it.body, Body::Compressing));
            let is_listed = self.changed.contains(slot) || self.lingering.contains(slot);
            assert!(
                is_listed || queue.ready.is_some() || 0 < queue.in_flight || is_compressing,
                "no lost work: nothing will send the batches of {}",
                queue.id
            );
        }
        assert_eq!(self.heads, heads, "each queue's first batch is indexed");
        self.buffers.check(self.budget);
    }
}

impl Topic {
    /// The queue for a record, or `None` if its partition is unknown.
    #[inline]
    fn choose(
        &mut self,
        partitioner: Partitioner,
        record: &Outgoing<'_>,
        size: usize,
        sticky_bytes: usize,
    ) -> Option<usize> {
        let count = u32::try_from(self.count).ok().filter(|count| 0 < *count)?;
        self.is_used = true;
        let index = match record.partition {
            Some(index) => u32::try_from(index).ok().filter(|index| *index < count)?,
            None => match record.key.and_then(|key| partitioner.partition(key, count)) {
                Some(index) => index,
                None => self.stick(size, sticky_bytes),
            },
        };
        Some(self.slots[index as usize])
    }

    #[inline]
    fn stick(&mut self, size: usize, limit: usize) -> u32 {
        if limit <= self.sticky_bytes {
            (self.sticky, self.sticky_bytes) = ((self.sticky + 1) % self.available.len(), 0);
        }
        self.sticky_bytes += size;
        self.available[self.sticky]
    }

    fn update(&mut self, cx: &Context<'_>, name: &str, rng: &mut Rng) {
        let known = cx.cluster.topics.get(name);
        let failure = known.and_then(|it| it.failure().cloned());
        self.failure = failure.map(|it| it.with_recovery(Recovery::Fatal));
        self.count = cx.cluster.topics.count(name);
        let leaders = known.iter().flat_map(|it| &it.leaders).zip(0..);
        let mut available: Vec<u32> = leaders.filter(|it| 0 <= it.0.node).map(|it| it.1).collect();
        self.lacks_leader = available.len() < self.count;
        if available.is_empty() {
            available.extend(0..self.count as u32);
        }
        if available != self.available {
            self.sticky = rng.below(available.len().max(1) as u64) as usize;
            self.available = available;
        }
    }

    /// Returns whether this has to be called again.
    fn await_metadata(&mut self, cx: &mut Context<'_>, name: &Arc<str>) -> bool {
        if let Some(until) = self.confirmed_until {
            self.confirmed_until.take_if(|_| cx.is_due(until));
            return self.confirmed_until.is_some();
        }
        cx.cluster.watch(name);
        if cx.cluster.version < *self.awaited.get_or_insert_with(|| cx.cluster.refresh()) {
            let Some(error) = cx.cluster.denial() else {
                return true;
            };
            self.failure = Some(error);
        }
        if self.count == 0 && self.failure.is_none() {
            self.awaited = Some(cx.cluster.refresh());
            return true;
        }
        self.awaited = None;
        cx.notify();
        let is_missing = self.wanted.take().is_some_and(|index| self.count <= index);
        let until = cx.now.after_ms(CONFIRMED_MS);
        self.confirmed_until = is_missing.then_some(until);
        is_missing && !cx.is_due(until)
    }
}
