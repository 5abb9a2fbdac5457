//! Streams groups (KIP-1071).

mod harness;
mod membership;
mod offsets;
mod rebalancing;
mod records;
mod topics;
