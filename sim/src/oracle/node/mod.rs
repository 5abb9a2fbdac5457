//! The oracles of a node's process: its limits, its own invariants and its recovery after the faults.

pub(super) mod bounds;
pub(super) mod invariants;
pub mod liveness;
pub(super) mod memory;
pub mod panics;

use super::{Oracles, Scope};

pub(super) fn register(oracles: &mut Oracles) {
    oracles.add::<bounds::ResourceBounds>(Scope::Always);
    oracles.add::<invariants::Invariants>(Scope::Always);
    oracles.add::<memory::Memory>(Scope::Always);
}
