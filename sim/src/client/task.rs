//! A task is a client's unit of work. It sends one request at a time until it succeeds or expires.

use std::sync::Arc;

use super::producer::EncodedBatch;
use super::sweep::Step;
use super::transactor;
use crate::draw::Stream;
use crate::history::groups::Who;
use crate::script::{Nanos, Place};

/// The operation number of tasks that the script did not request.
pub(crate) const INTERNAL: u32 = u32::MAX;

#[derive(Clone, Debug)]
pub(crate) struct Task {
    /// Its position in the client's creation order.
    pub order: u64,
    /// The operation's number, or [`INTERNAL`].
    pub op: u32,
    pub stream: Stream,
    /// The number of failed attempts.
    pub tries: u32,
    /// The end of the backoff.
    pub not_before: Nanos,
    /// The deadline, which applies while it is not in flight.
    pub until: Nanos,
    /// Whether to address the script's partitions even if metadata does not list them.
    pub raw: bool,
    pub kind: TaskKind,
}

/// The work of a task. A `usize` is the index of the operation in the client's script.
#[derive(Clone, Debug)]
pub(crate) enum TaskKind {
    Versions,
    /// A metadata refresh.
    Refresh,
    /// InitProducerId. `renew` is set if the script requested it.
    ProducerId {
        renew: bool,
    },
    Create(usize),
    /// Another operation on topics or partitions that needs one request.
    Request(usize),
    Admin(usize),
    List(List),
    Fetch {
        index: usize,
        places: Vec<Place>,
    },
    Produce(Produce),
    Sweep(Step),
    /// A step of the client's group membership.
    Member,
    /// A request of the consumer or streams group member with this id.
    Modern(Arc<str>),
    /// A step of a transaction.
    Transact(transactor::Step),
    Commit(PendingCommit),
    /// A group request that needs no membership.
    Group(usize),
    /// A request of the share consumer.
    Share,
    ShareAdmin(usize),
    /// FindCoordinator, after a request reached the wrong broker.
    Find(Arc<str>),
}

/// A ListOffsets task.
#[derive(Clone, Debug)]
pub(crate) struct List {
    pub places: Vec<Place>,
    pub timestamp: i64,
    /// Whether to move the positions to the results.
    pub seek: bool,
}

/// The purpose of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Intent {
    Valid,
    /// It repeats an acknowledged batch.
    Duplicate,
    /// Its sequence leaves a gap.
    Gap,
    Corrupt,
}

/// A Produce task, with one batch per partition.
#[derive(Clone, Debug)]
pub(crate) struct Produce {
    pub index: usize,
    pub intent: Intent,
    pub acks: i16,
    /// The partitions, until the batches are built.
    pub places: Vec<Place>,
    /// The number of its first batch within the operation, which may be split among leaders.
    pub first_batch: u16,
    /// The batches without a final result.
    pub batches: Vec<EncodedBatch>,
    /// The first request's number, once it was sent.
    pub first: Option<u64>,
    /// The producer generation that assigned its sequences.
    pub generation: u32,
}

/// An offset commit in progress.
#[derive(Clone, Debug)]
pub(crate) struct PendingCommit {
    pub who: Who,
    pub offsets: Vec<(Place, i64)>,
    /// The padding of the metadata, if it is not random.
    pub padding: Option<u32>,
}
