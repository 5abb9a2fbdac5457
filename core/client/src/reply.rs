//! The results that a client sends to its owner.

use std::any::Any;
use std::ops::Range;
use std::sync::Arc;

use crate::error::Error;
use crate::offsets::TopicPartition;

/// Identifies a commit or an admin call until its reply arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ticket {
    /// A consumer's offset commit, or a share consumer's commit.
    Commit(u64),
    /// An admin call.
    Admin(u64),
}

/// A message from the client to its owner.
#[derive(Clone, Debug)]
pub enum Reply {
    /// Records were acknowledged or have failed.
    Delivered(Delivered),
    /// A commit or an admin call has ended. The value is `()`, a share consumer's
    /// [`crate::CommitFailures`], or the operation's output.
    Done(Ticket, Result<Arc<dyn Any + Send + Sync>, Error>),
    /// A method that could not proceed earlier may be able to now. This is the last reply of a turn
    /// in which anything has changed for the application.
    Progress,
}

/// The result of consecutive records of one batch. A batch has one result unless the broker
/// rejected it as too large and the producer split it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivered {
    /// The batch, as in [`crate::Queued`].
    pub batch: u64,
    /// The indexes of the records.
    pub records: Range<u32>,
    /// Whether every record of the batch now has its result.
    pub is_last: bool,
    /// The partition.
    pub partition: TopicPartition,
    /// Where the first of these records is stored.
    pub result: Result<Stored, Error>,
}

/// An acknowledgement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The offset, unless the broker recognized a retry but no longer knew its offset.
    pub offset: Option<i64>,
}
