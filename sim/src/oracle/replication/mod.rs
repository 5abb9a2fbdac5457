//! The oracles of the quorum, the controller and the partitions' replication. They check each decision
//! when a node makes it, before a client can notice any damage.

pub(super) mod controller;
pub(super) mod convergence;
pub(super) mod credits;
pub(super) mod cursors;
pub(super) mod early_expiry;
pub(super) mod eligible_replicas;
pub(super) mod failover;
pub(super) mod isolation;
pub(super) mod isr_changes;
pub(super) mod metadata_replay;
pub(super) mod monitoring;
pub(super) mod preservation;
pub(super) mod progress;
pub(super) mod promises;
pub(super) mod quorum;
pub(super) mod responses;
pub(super) mod topics;
