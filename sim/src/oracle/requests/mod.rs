//! The oracles of the responses to producers and consumers, and of their connections.

pub(super) mod acks_zero;
pub(super) mod epochs;
pub(super) mod fencing;
pub(super) mod fetch_sessions;
pub(super) mod hang_ups;
pub(super) mod high_watermarks;
pub(super) mod idempotence;
pub(super) mod known_errors;
pub(super) mod offsets;
pub(super) mod polls;
pub(super) mod receipts;
pub(super) mod replies;
pub(super) mod visibility;
