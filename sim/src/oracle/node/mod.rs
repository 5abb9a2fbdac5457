//! The oracles of a node's process: its limits, its own invariants and its recovery after the faults.

pub(super) mod invariants;
pub mod liveness;
pub mod panics;
pub(super) mod resource_bounds;
pub(super) mod step_budget;

use super::{Oracles, Scope};

pub(super) fn register(oracles: &mut Oracles) {
    oracles.add::<resource_bounds::ResourceBounds>(Scope::Always);
    oracles.add::<invariants::Invariants>(Scope::Always);
}
