//! Decoded transaction requests and responses, for [`crate::history`].

use std::sync::Arc;

use crate::history::groups::{Commit, Who};
use crate::ids::Named;

/// The transaction coordinator's internal topic.
pub const TOPIC: &str = "__transaction_state";

/// Identifies a transaction by client and operation number, as [`crate::history::RecordId`] does.
pub type Name = (u32, u32);

/// A producer id and its epoch.
pub type Epoch = (i64, i16);

/// The transaction that a request belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Of {
    /// The transactional id.
    pub id: Arc<str>,
    /// The producer id and epoch in the request.
    pub producer: Epoch,
    /// The client and operation that started it.
    pub name: Name,
}

/// The body of a transaction request.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "the fields are those of the requests")]
pub enum TransactionRequest {
    /// InitProducerId. `known` is the producer's previous id and epoch.
    Init {
        id: Arc<str>,
        known: Option<Epoch>,
        timeout_ms: i32,
    },
    AddPartitions {
        of: Of,
        parts: Vec<Named>,
    },
    AddOffsets {
        of: Of,
        group: Arc<str>,
    },
    Commit {
        of: Of,
        group: Arc<str>,
        /// The member on whose behalf it commits, if any.
        who: Option<Who>,
        parts: Vec<(Named, Commit)>,
    },
    End {
        of: Of,
        commit: bool,
    },
}

/// The body of a transaction response. Errors are Kafka's error codes.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "the fields are those of the responses")]
pub enum TransactionResponse {
    Init {
        error: i16,
        producer: Epoch,
    },
    AddPartitions {
        parts: Vec<(Named, i16)>,
    },
    AddOffsets {
        error: i16,
    },
    Commit {
        parts: Vec<(Named, i16)>,
    },
    /// `next` is the producer's next id and epoch, if the version has them.
    End {
        error: i16,
        next: Option<Epoch>,
    },
}
