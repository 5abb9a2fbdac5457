//! A query in its original form. It retains verified batches while it waits, but never a partial
//! response.

use ottla_log::{Absent, Verification, Verified};
use ottla_machine::{File, Offset, Ticket};
use ottla_protocol::ErrorCode;

use super::remote::Miss;
use crate::state::tickets::{Claim, Tickets};
use crate::{PartitionId, Query, Read, limits};

/// The recipient of a query's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Requester {
    /// A client whose query has not waited yet.
    Immediate(Ticket),
    /// A client whose query has waited, and may have been cancelled since.
    Parked(Claim),
    /// A coordinator that is loading its log: its slot and the number of the read.
    Loader(u32, u64),
    /// The extraction with this number.
    Extraction(u64),
    /// A tiered replica or its upload, with the number of the read.
    Upload(u64),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum QueryKind {
    Read(Read),
    Other(PartitionId, Query),
}

impl QueryKind {
    pub fn partition(&self) -> PartitionId {
        match self {
            QueryKind::Read(read) => read.partition,
            QueryKind::Other(partition, _) => *partition,
        }
    }
}

/// A query, and the waits that it has already been through.
#[derive(Clone, Debug)]
pub(crate) struct PendingQuery {
    pub requester: Requester,
    pub kind: QueryKind,
    /// How often it has waited for uncached data.
    misses: u8,
    /// The segment that it last waited for.
    warmed: Option<Offset>,
    /// The accepted end offset when the query first ran, now flushed or rolled back.
    pub end: Option<Offset>,
    /// The log start offset after the requested deletion, now durable. Other requests may have
    /// raised it since.
    pub start: Option<Offset>,
    /// Whether a fetch returns no remote records, because they are being downloaded.
    pub skips_remote: bool,
    /// The batches that were last read from a file for it.
    pub verified: Option<Verified>,
}

impl PendingQuery {
    pub fn new(requester: Requester, kind: QueryKind) -> PendingQuery {
        PendingQuery {
            requester,
            kind,
            misses: 0,
            warmed: None,
            end: None,
            start: None,
            skips_remote: false,
            verified: None,
        }
    }

    /// Registers the query's ticket before its first wait.
    pub fn park(&mut self, tickets: &mut Tickets) {
        if let Requester::Immediate(ticket) = self.requester {
            self.requester = Requester::Parked(tickets.park(ticket));
        }
    }

    /// Lowers a size limit to the verified batches. Corruption may follow them, or the log may have
    /// grown meanwhile.
    pub fn limit(&self, max_bytes: usize) -> usize {
        (self.verified.as_ref()).map_or(max_bytes, |it| max_bytes.min(it.size()))
    }

    /// Lowers an end offset in the same way.
    pub fn limit_end(&self, end: Offset) -> Offset {
        (self.verified.as_ref()).map_or(end, |it| end.min(it.next_offset()))
    }

    /// Drops verified batches that the query cannot use, which counts as a wait for uncached data.
    /// Returns `false` if it has waited too often.
    pub fn discard_verified(&mut self) -> bool {
        self.misses += u8::from(self.verified.take().is_some());
        self.misses <= 2 * limits::CACHE_MISSES
    }

    /// Whether the query may not wait for uncached data again.
    pub fn is_last_try(&self) -> bool {
        limits::CACHE_MISSES <= self.misses
    }

    /// Counts a wait for uncached data. Returns `false` if the query has waited too often.
    pub fn count_miss(&mut self, absent: &Absent) -> bool {
        if self.is_last_try() {
            return false;
        }
        match *absent {
            Absent::Cold(base) if self.warmed != Some(base) => self.warmed = Some(base),
            _ => self.misses += 1,
        }
        true
    }
}

/// The reason why a query has no result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum QueryBlocker {
    /// The query has failed.
    Error(ErrorCode),
    /// The query has met corruption in the segment with this base offset.
    Corrupt(Offset, String),
    /// A range of this file must be verified first.
    Unverified(File, Box<Verification>),
    /// The log is not open yet.
    Open,
    /// The records below this offset must be flushed first.
    Flush(Offset),
    /// The records below this offset must be deleted first.
    Delete(Offset),
    /// The in-sync followers must delete the records below this offset first.
    Followers(Offset),
    /// Data of an old segment must be read first.
    Uncached(Absent),
    /// The records are in the object store, and not in the cache.
    Remote(Miss),
}

impl From<Miss> for QueryBlocker {
    fn from(miss: Miss) -> QueryBlocker {
        QueryBlocker::Remote(miss)
    }
}

impl From<ErrorCode> for QueryBlocker {
    fn from(error: ErrorCode) -> QueryBlocker {
        QueryBlocker::Error(error)
    }
}

impl From<Absent> for QueryBlocker {
    fn from(absent: Absent) -> QueryBlocker {
        match absent {
            Absent::OutOfRange => ErrorCode::OffsetOutOfRange.into(),
            Absent::Closed => ErrorCode::KafkaStorageError.into(),
            Absent::Corrupt(base, why) => QueryBlocker::Corrupt(base, why),
            uncached => QueryBlocker::Uncached(uncached),
        }
    }
}
