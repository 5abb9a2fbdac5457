//! A committed batch of the metadata log, for the controller and the broker to replay.

use bytes::Bytes;
use ottla_machine::{LeaderEpoch, Offset};
use ottla_record::{Batch, Header, Malformed};

use crate::limits;

/// A complete batch with its offsets and epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedBatch {
    /// The first offset.
    pub base_offset: Offset,
    /// The offset after the last record.
    pub next_offset: Offset,
    /// The epoch of the leader that appended it.
    pub epoch: LeaderEpoch,
    /// The batch's maximum timestamp, in milliseconds.
    pub timestamp: i64,
    /// Whether this is a Raft control batch, which does not affect the metadata.
    pub control: bool,
    /// The complete batch.
    pub bytes: Bytes,
}

impl CommittedBatch {
    /// Wraps a complete batch whose offset and epoch are set.
    pub fn new(bytes: Bytes) -> Result<CommittedBatch, Malformed> {
        let header = Header::parse(&bytes)?;
        Ok(CommittedBatch {
            base_offset: Offset(header.base_offset),
            next_offset: Offset(header.next_offset()),
            epoch: LeaderEpoch(header.partition_leader_epoch),
            timestamp: header.max_timestamp,
            control: header.is_control(),
            bytes,
        })
    }

    /// Decodes the records into offset, key and value.
    pub fn records(&self) -> Result<Vec<(Offset, Bytes, Bytes)>, Malformed> {
        let records = Batch::parse(&self.bytes)?.records(limits::BATCH_DECOMPRESSED_BYTES)?;
        records
            .iter()
            .map(|record| {
                let record = record?;
                let offset = self.base_offset.plus(i64::from(record.offset_delta));
                let own = |part: Option<&[u8]>| Bytes::copy_from_slice(part.unwrap_or_default());
                Ok((offset, own(record.key), own(record.value)))
            })
            .collect()
    }
}

/// Identifies a batch across histories: the checksum covers its timestamps and records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Anchor {
    pub last_offset: Offset,
    pub epoch: LeaderEpoch,
    crc: u32,
}

impl Anchor {
    pub(crate) fn of(batch: &CommittedBatch) -> Option<Anchor> {
        Anchor::read(&batch.bytes)
    }

    /// Whether the first batch in `records` is corrupt, and so proves nothing about its history. No
    /// checksum covers the offset and the epoch, so a batch that differs only in those is corrupt.
    pub(crate) fn is_corrupt_in(self, records: &[u8]) -> bool {
        let is_intact = Batch::parse(records).is_ok_and(|batch| batch.crc_is_right());
        let is_misplaced = Anchor::read(records).is_some_and(|it| it.crc == self.crc && it != self);
        !records.is_empty() && (!is_intact || is_misplaced)
    }

    /// The anchor of the first batch in `records`, if there is one.
    pub(crate) fn read(records: &[u8]) -> Option<Anchor> {
        let header = Header::parse(records).ok()?;
        Some(Anchor {
            last_offset: Offset(header.last_offset()),
            epoch: LeaderEpoch(header.partition_leader_epoch),
            crc: header.crc,
        })
    }
}
