//! A query in its original form. Only this is retained while it waits, never a partial response.

use ottla_log::Absent;
use ottla_machine::{Offset, Ticket};
use ottla_protocol::ErrorCode;

use crate::tickets::Claim;
use crate::{PartitionId, Query, Read};

/// Who is to be answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asker {
    /// Somebody who has just asked.
    Now(Ticket),
    /// Somebody who waits.
    Waits(Claim),
    /// A coordinator that is loading its log: its slot and the number of the read.
    Loader(u32, u64),
}

/// What is asked.
#[derive(Clone, Copy, Debug)]
pub(crate) enum What {
    /// A read.
    Read(Read),
    /// Another question.
    Query(PartitionId, Query),
}

/// A question as it was asked, and how often it lacked something.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Asked {
    /// The sender.
    pub asker: Asker,
    /// The query.
    pub what: What,
    /// Blocks it lacked.
    pub faults: u8,
    /// The segment that it last waited for.
    pub warmed: Option<Offset>,
    /// The accepted end offset when the query first ran, now flushed or rolled back.
    pub end: Option<Offset>,
    /// The log start offset after the requested deletion, now durable. Other requests may have
    /// raised it since.
    pub start: Option<Offset>,
}

/// Why there is no answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Lack {
    /// Refused.
    Refused(ErrorCode, Option<String>),
    /// The log is not open yet.
    Open,
    /// Everything below must be flushed first.
    Flush(Offset),
    /// Everything below must be given up first.
    Delete(Offset),
    /// Everything below must be given up in the other copies first.
    Copies(Offset),
    /// Something of an old segment.
    Old(Absent),
}

impl From<ErrorCode> for Lack {
    fn from(error: ErrorCode) -> Lack {
        Lack::Refused(error, None)
    }
}

impl From<Absent> for Lack {
    fn from(absent: Absent) -> Lack {
        match absent {
            Absent::OutOfRange => ErrorCode::OffsetOutOfRange.into(),
            Absent::Closed => ErrorCode::KafkaStorageError.into(),
            Absent::Corrupt(why) => Lack::Refused(ErrorCode::KafkaStorageError, Some(why)),
            old => Lack::Old(old),
        }
    }
}

impl What {
    /// Of which partition.
    pub fn partition(&self) -> PartitionId {
        match self {
            What::Read(read) => read.partition,
            What::Query(partition, _) => *partition,
        }
    }
}
