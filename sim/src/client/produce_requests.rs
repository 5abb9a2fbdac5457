//! Builds and sends non-transactional batches, and handles Produce responses.
//!
//! | Error | Idempotent producer | Plain producer |
//! |---|---|---|
//! | none, DUPLICATE_SEQUENCE_NUMBER | acknowledged | acknowledged |
//! | retriable | resends | resends |
//! | OUT_OF_ORDER_SEQUENCE_NUMBER, UNKNOWN_PRODUCER_ID | resets if oldest, else resends | drops |
//! | INVALID_PRODUCER_EPOCH, UNKNOWN_SERVER_ERROR | resets | drops |
//! | any other | reuses the sequence if newest, else resets | drops |

use std::sync::Arc;

use ottla_protocol::ApiKey;
use ottla_record::sequence_after;

use super::encode::{Frame, Outgoing};
use super::producer::{EncodedBatch, places_of};
use super::sending::{Attempt, Unsent, wait_unless};
use super::task::{Intent, Produce, Task, TaskKind};
use super::topics::{self, NO_ID};
use super::{Client, is_retriable};
use crate::draw::Stream;
use crate::history::batch::{self, Recipe};
use crate::history::{Batch, Named, Produced, Producer, Request, SentRequest, Wrong};
use crate::script::{Fault, Operation, Place};

/// The width of a sequence gap. No later batch reaches that sequence.
const GAP: i32 = 1 << 24;

/// An expired producer may start at any sequence number. A gap is sent only if producers last at
/// least `REMEMBERED_MS` and the last batch is younger than `YOUNG_MS`.
const REMEMBERED_MS: i64 = 60_000;
const YOUNG_MS: i64 = 10_000;
const DEFAULT_EXPIRATION_MS: i64 = 86_400_000;

/// The codec id of zstd, which needs Produce version 7.
const ZSTD: u8 = 4;

const DUPLICATE_SEQUENCE_NUMBER: i16 = 46;
const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;
const UNKNOWN_PRODUCER_ID: i16 = 59;
const INVALID_PRODUCER_EPOCH: i16 = 47;
const UNKNOWN_SERVER_ERROR: i16 = -1;
const UNKNOWN_TOPIC_ID: i16 = 100;

impl Client {
    pub(super) fn produce_request(&mut self, task: &mut Task) -> Attempt {
        let mut produce = self.route_produce(task)?;
        match produce.batches.is_empty() {
            true => self.make_batches(task, &mut produce)?,
            false => self.check_resend(task, &produce)?,
        }
        if self.is_numbered(&produce) {
            for place in places_of(&produce.batches) {
                self.producer.set_in_flight(place, task.order, true);
            }
        }
        let (acks, batches, first) = (produce.acks, produce.batches.clone(), produce.first);
        task.kind = TaskKind::Produce(produce);
        Ok(self.batches_request(task, acks, &batches, first))
    }

    /// Keeps the batches for one leader and chooses that leader. The others become a second task.
    fn route_produce(&mut self, task: &mut Task) -> Attempt<Produce> {
        let TaskKind::Produce(produce) = &mut task.kind else {
            return Err(Unsent::Dropped);
        };
        let mut rest = produce.clone();
        if produce.batches.is_empty() {
            produce.places = self.resolve(task.raw, &produce.places)?;
            rest.places = self.split_by_leader(&mut produce.places, |place| *place);
            rest.first_batch += produce.places.len() as u16;
        } else {
            rest.batches = self.split_by_leader(&mut produce.batches, |encoded| encoded.place);
            rest.places.clear();
        }
        let first = places_of(&produce.batches).next();
        let first = first.or(produce.places.first().copied());
        if !rest.places.is_empty() || !rest.batches.is_empty() {
            let kind = TaskKind::Produce(rest);
            self.enqueue(Task { kind, ..*task });
        }
        self.reach_leader(task.raw, first)?;
        Ok(produce.clone())
    }

    /// Whether the producer tracks the sequences of these batches.
    pub(super) fn is_numbered(&self, produce: &Produce) -> bool {
        self.me().idempotent
            && produce.intent == Intent::Valid
            && produce.generation == self.producer.generation
            && !produce.batches.is_empty()
    }

    fn check_resend(&mut self, task: &Task, produce: &Produce) -> Attempt<()> {
        if produce.intent == Intent::Duplicate {
            return Ok(());
        }
        let places: Vec<Place> = places_of(&produce.batches).collect();
        if self.me().idempotent {
            if !self.is_numbered(produce) {
                return Err(Unsent::Dropped);
            }
            let is_first = |place: &Place| self.producer.is_first(*place, task.order);
            wait_unless(places.iter().all(is_first))?;
        }
        self.resolve(task.raw, &places).map(drop)
    }

    /// Builds a task's batches if they can be sent now.
    fn make_batches(&mut self, task: &mut Task, produce: &mut Produce) -> Attempt<()> {
        let places = produce.places.clone();
        if self.me().idempotent {
            let renews = |other: &Task| {
                other.order < task.order
                    && matches!(other.kind, TaskKind::ProducerId { renew: true })
            };
            wait_unless(self.producer.id.is_some() && !self.tasks.iter().any(renews))?;
            let counted = produce.intent == Intent::Valid;
            wait_unless(!counted || places.iter().all(|place| self.producer.may_send(*place)))?;
        }
        produce.generation = self.producer.generation;
        for (number, place) in places.into_iter().enumerate() {
            let number = produce.first_batch + number as u16;
            let encoded = self.make_batch(task, produce, place, number);
            produce.batches.push(encoded.ok_or(Unsent::Dropped)?);
        }
        Ok(())
    }

    /// Builds one batch. Returns `None` for a gap that the broker might legitimately accept.
    fn make_batch(
        &mut self,
        task: &mut Task,
        produce: &Produce,
        place: Place,
        number: u16,
    ) -> Option<EncodedBatch> {
        let mut recipe = self.recipe(task, produce, place, number);
        if let Some((id, epoch)) = self.producer.id.filter(|_| self.me().idempotent) {
            let sequence = match produce.intent {
                Intent::Valid | Intent::Duplicate => {
                    self.producer
                        .sequence(place, task.order, recipe.records as usize)
                }
                Intent::Corrupt => self.producer.next_sequence(place),
                Intent::Gap => {
                    let (topic, time) = self.producer.settled(place)?;
                    let young = (self.wall - time).abs() < YOUNG_MS;
                    let same = topic != NO_ID && topic == self.topics.id(place.topic);
                    if !(same && young && self.producers_are_remembered()) {
                        return None;
                    }
                    sequence_after(
                        self.producer.next_sequence(place),
                        GAP + task.stream.below(1_000) as i32,
                    )
                }
            };
            recipe.producer = Some(Producer::new(id, epoch, sequence));
        } else if produce.intent == Intent::Gap {
            return None;
        }
        let (mut batch, mut bytes) = batch::make(self.draw, &recipe);
        match produce.intent {
            Intent::Gap => batch.wrong = Some(Wrong::Gap),
            Intent::Corrupt => {
                batch.wrong = Some(Wrong::Corrupt);
                // With a right checksum, a later batch with its sequence would make it a duplicate.
                bytes = match recipe.producer.is_none() && task.op.is_multiple_of(2) {
                    true => batch::malformed(&bytes, &mut task.stream),
                    false => batch::corrupted(&bytes, &mut task.stream),
                };
                batch.bytes = bytes.len();
            }
            Intent::Valid | Intent::Duplicate => {}
        }
        Some(EncodedBatch::new(place, batch, bytes))
    }

    fn producers_are_remembered(&self) -> bool {
        let set = self.script.settings.get("producer.id.expiration.ms");
        let set = set.and_then(|value| value.parse::<i64>().ok());
        // In a cluster, a broker's clock may jump ahead of this client's.
        let jumps = self.script.faults.iter().map(|it| match it.what {
            Fault::WallJump { ms } if self.script.is_cluster() => ms.max(0),
            _ => 0,
        });
        set.unwrap_or(DEFAULT_EXPIRATION_MS) - jumps.sum::<i64>() >= REMEMBERED_MS
    }

    fn recipe(&self, task: &mut Task, produce: &Produce, place: Place, number: u16) -> Recipe {
        let ops = &self.me().ops;
        let (records, bytes, codec, skew) = match &ops[produce.index].what {
            Operation::Produce {
                records,
                bytes,
                codec,
                skew,
                ..
            } => (*records, *bytes, *codec, *skew),
            _ => (1 + task.stream.below(4) as u32, 200, 0, 0),
        };
        Recipe {
            client: self.id(),
            op: task.op,
            batch: number,
            records: records.max(1),
            bytes,
            codec,
            time: self.wall.saturating_add(skew),
            keyed: self.topics.compacted(place.topic),
            // With more keys, a tombstone can expire before its key is written again.
            keys: if self.script.is_cluster() {
                (batch::KEYS.0, 96)
            } else {
                batch::KEYS
            },
            producer: None,
        }
    }

    pub(super) fn batches_request(
        &mut self,
        task: &mut Task,
        acks: i16,
        batches: &[EncodedBatch],
        again: Option<u64>,
    ) -> Outgoing {
        let is_zstd = |encoded: &EncodedBatch| encoded.batch.codec == ZSTD;
        let least = if batches.iter().any(is_zstd) { 7 } else { 0 };
        let lacks_id = self.topics.lacks_id(places_of(batches));
        let most = if lacks_id { 12 } else { i16::MAX };
        let frame = self.frame_within(ApiKey::Produce, least..=most, task);
        if let TaskKind::Produce(produce) = &mut task.kind {
            produce.first.get_or_insert(self.number(frame));
        }
        self.encode_batches(task, frame, None, acks, batches, again)
    }

    pub(super) fn encode_batches(
        &mut self,
        task: &mut Task,
        frame: Frame,
        transactional_id: Option<&str>,
        acks: i16,
        batches: &[EncodedBatch],
        again: Option<u64>,
    ) -> Outgoing {
        let timeout = self.timeout_ms(&mut task.stream);
        let parts = batches.iter().map(|encoded| {
            let named = self.topics.named(encoded.place, frame.version >= 13);
            (named, Arc::clone(&encoded.batch))
        });
        let parts: Vec<(Named, Arc<Batch>)> = parts.collect();
        let bytes = batches.iter().map(|encoded| &encoded.bytes);
        let entries = parts.iter().map(|(named, _)| named).zip(bytes);
        let bytes = frame.produce(transactional_id, acks, timeout, entries);
        frame.with(Request::Produce { acks, parts, again }, bytes)
    }

    pub(super) fn on_produced(
        &mut self,
        mut task: Task,
        sent: &SentRequest,
        parts: &[(Named, Produced)],
    ) {
        let TaskKind::Produce(produce) = &mut task.kind else {
            return;
        };
        let numbered = self.is_numbered(produce);
        let plain = !self.me().idempotent;
        if produce.intent != Intent::Valid {
            return;
        }
        let mut reset = false;
        let mut again = Vec::new();
        for encoded in std::mem::take(&mut produce.batches) {
            let of = |(named, _): &&(Named, Produced)| topics::place(named) == Some(encoded.place);
            let Some((named, produced)) = parts.iter().find(of) else {
                continue;
            };
            let place = encoded.place;
            if is_retriable(produced.error) {
                self.topics
                    .invalidate(place.topic, produced.error == UNKNOWN_TOPIC_ID);
            }
            match produced.error {
                0 | DUPLICATE_SEQUENCE_NUMBER => {
                    if numbered {
                        let time = encoded.batch.records.last().map_or(-1, |record| record.1);
                        self.producer.on_acked(place, task.order, named.id, time);
                    }
                    self.producer.remember(sent.number, encoded);
                }
                error if is_retriable(error) && (numbered || plain) => again.push(encoded),
                OUT_OF_ORDER_SEQUENCE_NUMBER | UNKNOWN_PRODUCER_ID if numbered => {
                    if self.producer.is_first(place, task.order) {
                        reset = true;
                    } else {
                        again.push(encoded);
                    }
                }
                INVALID_PRODUCER_EPOCH | UNKNOWN_SERVER_ERROR => reset |= numbered,
                _ => reset |= numbered && !self.producer.on_rejected(place, task.order),
            }
        }
        produce.batches = again;
        if reset {
            return self.reset_producer(&mut task.stream);
        }
        if !produce.batches.is_empty() {
            self.retry_produce(task);
        }
    }

    /// Retries batches after a loss or a retriable error, as often as the script allows.
    pub(super) fn retry_produce(&mut self, task: Task) {
        let TaskKind::Produce(produce) = &task.kind else {
            return;
        };
        if produce.intent != Intent::Valid || self.me().idempotent && !self.is_numbered(produce) {
            return;
        }
        if task.tries >= self.me().retries {
            return self.give_up(task);
        }
        if self.is_numbered(produce) {
            for place in places_of(&produce.batches) {
                self.producer.set_in_flight(place, task.order, false);
            }
        }
        self.retry(task);
    }

    /// Resets the producer and drops its waiting batches, which the broker may have appended.
    pub(super) fn reset_producer(&mut self, stream: &mut Stream) {
        self.producer.reset(stream.coin());
        let generation = self.producer.generation;
        self.tasks.retain(|task| match &task.kind {
            TaskKind::Produce(produce) => {
                produce.intent != Intent::Valid
                    || produce.batches.is_empty()
                    || produce.generation == generation
            }
            _ => true,
        });
    }
}
