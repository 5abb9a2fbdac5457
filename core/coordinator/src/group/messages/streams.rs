//! The requests and responses of streams groups (KIP-1071).

/// A request to a streams group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamsRequest {}

/// The response of a streams group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamsResponse {}
