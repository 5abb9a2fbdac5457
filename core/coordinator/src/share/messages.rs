//! The share coordinator's requests and responses. Each concerns one share partition.

use ottla_machine::{LeaderEpoch, Offset};
use ottla_protocol::ErrorCode;

use super::batches::StateBatch;
use super::key::SharePartitionKey;

/// A request to the share coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The share partition.
    pub key: SharePartitionKey,
    /// The operation on its state.
    pub operation: Operation,
}

/// An operation on the state of a share partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Creates the state, or replaces it.
    Initialize {
        /// Fences writers that have read an earlier state.
        state_epoch: i32,
        /// With -1, the partition's leader applies `share.auto.offset.reset`.
        start_offset: Offset,
    },
    /// Reads the state, and fences the partition's earlier leaders.
    Read {
        /// The reader's leader epoch.
        leader_epoch: LeaderEpoch,
    },
    /// Adds to the state.
    Write(StateWrite),
    /// Deletes the state.
    Delete,
    /// Reads the state without its ranges.
    Summarize,
}

/// A leader's change to the state of a share partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateWrite {
    /// The state epoch that the leader has read.
    pub state_epoch: i32,
    /// The leader epoch with which it has read the state.
    pub leader_epoch: LeaderEpoch,
    /// The new start offset. A lower one than before, such as -1, changes nothing.
    pub start_offset: Offset,
    /// The number of finished records from the start offset on.
    pub delivery_complete_count: i32,
    /// The ranges that have changed.
    pub batches: Vec<StateBatch>,
}

/// The share coordinator's response: the variant for the operation, or `Refused`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// An `Initialize`, `Write` or `Delete` is committed.
    Done,
    /// The result of `Read`.
    State {
        /// The epoch for the reader's writes.
        state_epoch: i32,
        /// The first offset that is not finished, or -1 if no leader has chosen one.
        start_offset: Offset,
        /// Sorted and disjoint ranges, none of them below the start offset.
        batches: Vec<StateBatch>,
    },
    /// The result of `Summarize`. Without a state, the epochs are 0 and the other fields -1.
    Summary {
        /// The state epoch.
        state_epoch: i32,
        /// The epoch of the last leader that has read the state.
        leader_epoch: LeaderEpoch,
        /// The first offset that is not finished, or -1.
        start_offset: Offset,
        /// The number of finished records from the start offset on, or -1 if it is unknown.
        delivery_complete_count: i32,
    },
    /// The operation has failed, with an error message if the code alone is not clear.
    Refused(ErrorCode, Option<String>),
}

impl Response {
    /// The error, which is `ErrorCode::None` on success.
    pub fn error(&self) -> ErrorCode {
        match self {
            Response::Refused(error, _) => *error,
            _ => ErrorCode::None,
        }
    }
}

/// Requests that a share partition or a group coordinator hands to its broker. The broker returns
/// the same value with the responses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StateCall {
    /// The requests. Those with the same key run in this order.
    pub requests: Vec<Request>,
    /// Empty until the call returns, and then one response per request.
    pub responses: Vec<Response>,
}

impl StateCall {
    /// A call that has no responses yet.
    pub fn new(requests: Vec<Request>) -> StateCall {
        StateCall {
            requests,
            responses: Vec::new(),
        }
    }

    /// Each request of a returned call, with its response.
    pub fn results(&self) -> impl Iterator<Item = (&Request, &Response)> {
        self.requests.iter().zip(&self.responses)
    }
}

/// The coordinator's request to its host: delete the log's records below this offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Prune(pub Offset);
