//! Keeps a producer's batch from passing the previous one, which this broker has just rejected.
//!
//! Producers pipeline requests, so the next batch can arrive after the cause of a rejection is gone
//! and before the producer knows of it. Neither of the log's own results is safe then:
//! - The log accepts any sequence number from a producer that it does not know. librdkafka then
//!   reports the rejected batch as delivered, and never sends it again.
//! - OUT_OF_ORDER_SEQUENCE_NUMBER makes librdkafka send all unacknowledged batches again in a new
//!   epoch, which can duplicate them in other partitions.
//!
//! The next batch therefore gets the same error as the previous one, unless the log has that one.
//! A rejection stops one batch only. A producer that has seen the error retries in order, so an
//! outdated entry costs at most one retry.

use std::collections::BTreeMap;

use ottla_machine::ProducerId;
use ottla_protocol::{ErrorCode, Uuid};
use ottla_record::{Header, crc32c, sequence_after};

use crate::{PartitionId, limits};

/// A topic as a request identifies it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum TopicKey {
    Id(Uuid),
    /// The checksum of its name, because a request can have a name of any length.
    Name(u32),
}

/// The place of a batch among its producer's batches for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BatchPosition {
    producer: (ProducerId, i16),
    sequence: i32,
    index: i32,
    topic: TopicKey,
}

impl BatchPosition {
    /// The position that follows an idempotent batch. Returns `None` for any other bytes.
    pub fn after(records: &[u8], partition: PartitionId) -> Option<BatchPosition> {
        let header = Header::parse(records).ok()?;
        header.has_producer_id().then(|| BatchPosition {
            sequence: sequence_after(header.last_sequence(), 1),
            ..BatchPosition::of(&header, partition)
        })
    }

    /// The same position in the topic with this name, whose id is not known.
    pub fn in_topic(self, name: &str) -> BatchPosition {
        BatchPosition {
            topic: TopicKey::Name(crc32c(name.as_bytes())),
            ..self
        }
    }

    fn of(header: &Header, partition: PartitionId) -> BatchPosition {
        BatchPosition {
            producer: (ProducerId(header.producer_id), header.producer_epoch),
            sequence: header.base_sequence,
            index: partition.index,
            topic: TopicKey::Id(partition.topic_id),
        }
    }
}

/// The errors of the latest rejected batches, by the position that follows each.
#[derive(Clone, Debug, Default)]
pub(crate) struct RejectedBatches {
    newer: BTreeMap<BatchPosition, ErrorCode>,
    older: BTreeMap<BatchPosition, ErrorCode>,
}

impl RejectedBatches {
    /// Records the rejection of the batch before `next`, if its producer will retry it.
    pub fn insert(&mut self, next: BatchPosition, error: ErrorCode) {
        // librdkafka fails a corrupt batch, although Kafka lists that error as retriable.
        if !error.is_retriable() || error == ErrorCode::CorruptMessage {
            return;
        }
        if limits::REJECTED_BATCHES <= self.newer.len() {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(next, error);
    }

    /// Removes and returns the error of the batch that precedes this one.
    pub fn take(&mut self, header: &Header, id: PartitionId, topic: &str) -> Option<ErrorCode> {
        if self.newer.is_empty() && self.older.is_empty() {
            return None;
        }
        let by_id = BatchPosition::of(header, id);
        let mut error = None;
        for position in [by_id.in_topic(topic), by_id] {
            error = self.older.remove(&position).or(error);
            error = self.newer.remove(&position).or(error);
        }
        error
    }
}
