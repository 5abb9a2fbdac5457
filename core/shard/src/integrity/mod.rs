//! Finds corrupt or missing records in this node's replicas, and restores them from other replicas.

pub(crate) mod audits;
pub(crate) mod comparison;
pub(crate) mod repair;
pub(crate) mod scrubber;
