//! Transaction requests, responses, and the marker writes that the coordinator requests.

use std::sync::Arc;

use ottla_machine::{Offset, ProducerId};
use ottla_protocol::ErrorCode;

use super::state::{Partitions, Transaction};

/// A producer as it calls itself: id and epoch.
pub type Producer = (ProducerId, i16);

/// A request to the transaction coordinator. `id` is the transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// A producer acquires the id and fences its previous holder.
    InitProducerId {
        /// Which.
        id: Arc<str>,
        /// How long its transactions may last, milliseconds.
        timeout_ms: i32,
        /// The producer's current id and epoch (KIP-360); `None` for a new producer.
        known: Option<Producer>,
        /// An unused producer id, in case one is needed.
        fresh: ProducerId,
    },
    /// Adds partitions to a transaction. Results are in request order.
    AddPartitions {
        /// Which.
        id: Arc<str>,
        /// The producer.
        producer: Producer,
        /// To which.
        partitions: Partitions,
        /// By which `transaction.version` the client works.
        version: i16,
    },
    /// Whether these partitions are in the transaction.
    Verify {
        /// Which.
        id: Arc<str>,
        /// The producer.
        producer: Producer,
        /// Which.
        partitions: Partitions,
    },
    /// A transaction ends.
    End {
        /// Which.
        id: Arc<str>,
        /// The producer.
        producer: Producer,
        /// Committed, or aborted.
        commit: bool,
        /// By which `transaction.version` the client works.
        version: i16,
        /// An unused producer id, in case the current one's epochs are exhausted.
        fresh: Option<ProducerId>,
    },
    /// One transaction.
    Describe(Arc<str>),
    /// All of them.
    List(TransactionFilter),
}

/// Which transactions are listed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransactionFilter {
    /// Only in these states; empty is all.
    pub states: Vec<String>,
    /// Only of these producers; empty is all.
    pub producers: Vec<ProducerId>,
    /// Only those that go on for longer, milliseconds; below 0 is all.
    pub duration_ms: i64,
}

/// A transaction coordinator response: the variant for the request, or `Refused`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// The id and epoch to continue with, for `InitProducerId` and `End`.
    Producer(Producer),
    /// The partitions are in the transaction.
    Added,
    /// Whether they are, each with its topic and its index.
    Verified(Vec<(Arc<str>, i32, bool)>),
    /// As it is.
    Described(Arc<Transaction>),
    /// The requested transactions, by transactional id.
    Listed(Vec<(Arc<str>, Arc<Transaction>)>),
    /// Why not.
    Refused(ErrorCode),
}

/// The end of a transaction, to be written to all of its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Markers {
    /// The transactional id.
    pub id: Arc<str>,
    /// Where the decision is.
    pub at: Offset,
    /// The transaction's producer.
    pub producer: Producer,
    /// Committed, or aborted.
    pub commit: bool,
    /// Which leader of the log has decided it.
    pub coordinator_epoch: i32,
    /// By which `transaction.version`.
    pub version: i16,
    /// Where to.
    pub partitions: Partitions,
}
