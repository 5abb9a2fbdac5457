//! The oracles of a node's process: its limits, its own invariants and its recovery after the faults.

pub(super) mod bounds;
pub(super) mod invariants;
pub mod liveness;
pub(super) mod memory;
pub mod panics;
