//! Checks the batches that another replica returns for a range of this log's offsets.
//!
//! Replicas store identical batches until compaction removes records, and each compacts on its own.
//! Mixing two states of compaction could revive a deleted key or expose aborted records. Batches
//! therefore replace a corrupt range only if they have exactly its size.

use bytes::Bytes;
use ottla_machine::{LeaderEpoch, Offset};
use ottla_record::Batches;

use crate::Log;
use crate::leader_epochs::LeaderEpochs;
use crate::segments::CorruptRange;

/// The reason why another replica's batches cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unusable {
    /// They are corrupt too.
    Corrupt,
    /// The replica has other batches for these offsets, or none.
    Different,
}

/// The progress of fetching a range of offsets from one replica.
#[derive(Clone, Debug)]
pub struct RemoteBatches {
    next: Offset,
    end: Offset,
    /// For the replacement of a corrupt range: the bytes that are still missing, and the epochs that
    /// show whether the batches belong to the same history.
    exact: Option<(u64, LeaderEpochs)>,
    allows_gaps: bool,
}

impl Log {
    /// Starts checking the batches that would replace a corrupt range.
    pub fn expect_replacement(&self, range: &CorruptRange) -> RemoteBatches {
        let size = range.bytes.end - range.bytes.start;
        RemoteBatches {
            next: range.offsets.start,
            end: range.offsets.end,
            exact: Some((size, self.epochs.known().clone())),
            allows_gaps: true,
        }
    }

    /// Starts checking that a replica has intact batches for all committed offsets of this log.
    pub fn expect_committed(&self) -> RemoteBatches {
        RemoteBatches {
            next: self.start,
            end: self.high_watermark,
            exact: None,
            allows_gaps: self.config.compact,
        }
    }
}

impl RemoteBatches {
    /// The offset to fetch, or `None` if all batches have been accepted.
    pub fn next_offset(&self) -> Option<Offset> {
        (self.next < self.end).then_some(self.next)
    }

    /// Checks the records of a response, and returns the batches in the range.
    pub fn accept(&mut self, records: &Bytes) -> Result<Bytes, Unusable> {
        let before = self.next;
        let mut len = 0;
        for batch in Batches::new(records).map_while(Result::ok) {
            let header = batch.header();
            let offsets = Offset(header.base_offset)..Offset(header.next_offset());
            if self.end <= self.next || self.allows_gaps && self.end <= offsets.start {
                self.next = self.end;
                break;
            }
            if !batch.crc_is_right() || offsets.end <= self.next {
                return Err(Unusable::Corrupt);
            }
            // The log start offset may be inside the first batch.
            let may_overlap = self.exact.is_none() && len == 0;
            let overlaps = offsets.start < self.next && !may_overlap;
            if overlaps || self.next < offsets.start && !self.allows_gaps {
                return Err(Unusable::Corrupt);
            }
            if let Some((missing, epochs)) = &mut self.exact {
                let epoch = LeaderEpoch(header.partition_leader_epoch);
                let has_epoch = [epoch, LeaderEpoch::NONE].contains(&epochs.at(offsets.start));
                let size = header.size() as u64;
                if !has_epoch || self.end < offsets.end || *missing < size {
                    return Err(Unusable::Different);
                }
                *missing -= size;
            }
            self.next = offsets.end;
            len += header.size();
        }
        let lacks_bytes = matches!(self.exact, Some((1.., _)));
        if self.next == before || self.end <= self.next && lacks_bytes {
            return Err(Unusable::Different);
        }
        Ok(records.slice(..len))
    }
}
