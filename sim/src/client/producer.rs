//! The producer id and sequence numbers of an idempotent producer, modeled on Kafka's clients.
//!
//! | Batch | Event | Next state |
//! |---|---|---|
//! | (none) | it is built and sent | in flight |
//! | in flight | a loss or a retriable error | waiting |
//! | waiting, oldest of its partition | it is resent unchanged | in flight |
//! | in flight | an acknowledgment, or a fatal error if it is the newest | (none) |
//! | any | the producer resets | (none), with an unknown outcome |
//!
//! A partition has at most five open batches, and sends no new batch while one is waiting. A
//! sequence that the broker may have appended is never reused with the same id and epoch.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use ottla_record::sequence_after;

use crate::history::{Batch, TopicId};
use crate::script::Place;

/// The number of batches per partition that Kafka remembers.
const MAX_OPEN: usize = 5;

/// The number of acknowledged batches retained for sending duplicates.
const REMEMBERED: usize = 7;

/// An encoded batch and its partition.
#[derive(Clone, Debug)]
pub(crate) struct EncodedBatch {
    pub place: Place,
    pub batch: Arc<Batch>,
    pub bytes: Bytes,
}

impl EncodedBatch {
    pub fn new(place: Place, batch: Batch, bytes: Bytes) -> EncodedBatch {
        EncodedBatch {
            place,
            batch: Arc::new(batch),
            bytes,
        }
    }
}

/// The partition of each batch.
pub(crate) fn places_of(batches: &[EncodedBatch]) -> impl Iterator<Item = Place> {
    batches.iter().map(|encoded| encoded.place)
}

#[derive(Clone, Copy, Debug)]
struct Open {
    order: u64,
    sequence: i32,
    in_flight: bool,
}

#[derive(Clone, Debug, Default)]
struct PartitionState {
    next: i32,
    open: VecDeque<Open>,
    /// The topic id and timestamp of the last acknowledged batch.
    last_ack: Option<(TopicId, i64)>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Producer {
    /// Its id and epoch, once it has one.
    pub id: Option<(i64, i16)>,
    /// Whether it has requested an id.
    pub pending: bool,
    /// Increases whenever the id or the epoch changes.
    pub generation: u32,
    /// The sequence at which a new producer id starts. A broker must accept any.
    first_sequence: i32,
    partitions: BTreeMap<Place, PartitionState>,
    acked: VecDeque<(u64, EncodedBatch)>,
}

impl Producer {
    pub fn new(first_sequence: i32) -> Producer {
        Producer {
            first_sequence,
            ..Producer::default()
        }
    }

    /// Adopts a new id, and restarts all sequences.
    pub fn set_id(&mut self, id: i64, epoch: i16) {
        self.pending = false;
        self.generation += 1;
        self.partitions.clear();
        self.id = Some((id, epoch));
    }

    /// Bumps the epoch, as Kafka's clients do, or else drops the id to request a new one.
    pub fn reset(&mut self, epoch: bool) {
        self.generation += 1;
        self.partitions.clear();
        self.id = match self.id {
            Some((id, last)) if epoch && last < i16::MAX - 1 => Some((id, last + 1)),
            _ => None,
        };
    }

    /// Whether no batch is in flight or waiting.
    pub fn is_idle(&self) -> bool {
        self.partitions
            .values()
            .all(|partition| partition.open.is_empty())
    }

    /// Whether a new batch may be sent to this partition.
    pub fn may_send(&self, place: Place) -> bool {
        self.partitions.get(&place).is_none_or(|partition| {
            partition.open.len() < MAX_OPEN && partition.open.iter().all(|open| open.in_flight)
        })
    }

    /// Opens a new batch, and returns its sequence.
    pub fn sequence(&mut self, place: Place, order: u64, records: usize) -> i32 {
        let sequence = self.next_sequence(place);
        let partition = self.partitions.entry(place).or_default();
        partition.next = sequence_after(sequence, i32::try_from(records).unwrap_or(i32::MAX));
        partition.open.push_back(Open {
            order,
            sequence,
            in_flight: true,
        });
        sequence
    }

    /// The sequence that the next batch will have.
    pub fn next_sequence(&self, place: Place) -> i32 {
        let first = if self.id.is_some_and(|(_, epoch)| epoch == 0) {
            self.first_sequence
        } else {
            0
        };
        self.partitions
            .get(&place)
            .map_or(first, |partition| partition.next)
    }

    /// The last acknowledgment, if no batch is open. The broker must then reject a sequence gap.
    pub fn settled(&self, place: Place) -> Option<(TopicId, i64)> {
        let partition = self.partitions.get(&place)?;
        partition.last_ack.filter(|_| partition.open.is_empty())
    }

    /// Whether this is the partition's oldest open batch.
    pub fn is_first(&self, place: Place, order: u64) -> bool {
        let first = self
            .partitions
            .get(&place)
            .and_then(|partition| partition.open.front());
        first.is_some_and(|first| first.order == order)
    }

    /// Marks a batch as in flight or as waiting.
    pub fn set_in_flight(&mut self, place: Place, order: u64, in_flight: bool) {
        let partition = self.partitions.entry(place).or_default();
        if let Some(open) = partition.open.iter_mut().find(|open| open.order == order) {
            open.in_flight = in_flight;
        }
    }

    pub fn on_acked(&mut self, place: Place, order: u64, topic: TopicId, time: i64) {
        let partition = self.partitions.entry(place).or_default();
        partition.open.retain(|open| open.order != order);
        partition.last_ack = Some((topic, time));
    }

    /// Frees the sequence of a batch after a fatal error. Returns false if newer batches are open,
    /// in which case the producer must reset.
    pub fn on_rejected(&mut self, place: Place, order: u64) -> bool {
        let partition = self.partitions.entry(place).or_default();
        match partition.open.back() {
            Some(last) if last.order == order => {
                partition.next = last.sequence;
                partition.open.pop_back();
                true
            }
            _ => false,
        }
    }

    /// Retains an acknowledged batch for sending duplicates.
    pub fn remember(&mut self, number: u64, encoded: EncodedBatch) {
        if self.acked.len() == REMEMBERED {
            self.acked.pop_front();
        }
        self.acked.push_back((number, encoded));
    }

    /// An acknowledged batch and its request's number. 0 is the last one.
    pub fn remembered(&self, back: u32) -> Option<&(u64, EncodedBatch)> {
        self.acked.iter().rev().nth(back as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLACE: Place = Place::new(1, 0);

    #[test]
    fn sequences_are_consecutive_with_at_most_five_open() {
        let mut producer = Producer::new(0);
        producer.set_id(9, 0);
        for order in 0..5 {
            assert!(producer.may_send(PLACE));
            assert_eq!(producer.sequence(PLACE, order, 3), 3 * order as i32);
        }
        assert!(!producer.may_send(PLACE), "five batches are open");
        producer.on_acked(PLACE, 0, [1; 16], 7);
        assert!(producer.may_send(PLACE));
        assert_eq!(producer.settled(PLACE), None, "four are open");
    }

    #[test]
    fn waiting_batch_blocks_newer_ones() {
        let mut producer = Producer::new(0);
        producer.set_id(9, 0);
        producer.sequence(PLACE, 0, 1);
        producer.sequence(PLACE, 1, 1);
        producer.set_in_flight(PLACE, 0, false);
        producer.set_in_flight(PLACE, 1, false);
        assert!(!producer.may_send(PLACE), "a batch is waiting");
        assert!(producer.is_first(PLACE, 0) && !producer.is_first(PLACE, 1));
        producer.set_in_flight(PLACE, 0, true);
        producer.on_acked(PLACE, 0, [1; 16], 7);
        assert!(producer.is_first(PLACE, 1));
    }

    #[test]
    fn only_the_newest_rejected_batch_frees_its_sequence() {
        let mut producer = Producer::new(0);
        producer.set_id(9, 0);
        producer.sequence(PLACE, 0, 4);
        assert!(producer.on_rejected(PLACE, 0));
        assert_eq!(producer.next_sequence(PLACE), 0);
        producer.sequence(PLACE, 1, 4);
        producer.sequence(PLACE, 2, 4);
        assert!(!producer.on_rejected(PLACE, 1), "a newer one is open");
    }

    #[test]
    fn reset_bumps_the_epoch_or_drops_the_id() {
        let mut producer = Producer::new(0);
        producer.set_id(9, 0);
        producer.sequence(PLACE, 0, 4);
        producer.reset(true);
        assert_eq!((producer.id, producer.generation), (Some((9, 1)), 2));
        assert_eq!(producer.next_sequence(PLACE), 0);
        producer.reset(false);
        assert_eq!((producer.id, producer.generation), (None, 3));
    }
}
