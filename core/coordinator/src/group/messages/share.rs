//! The requests and responses of share groups (KIP-932).

/// A request to a share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareGroupRequest {}

/// The response of a share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareGroupResponse {}
