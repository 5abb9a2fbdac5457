//! The work behind the commands of `ottla-sim`: searching seeds, shrinking scripts and reporting.

pub mod determinism;
pub mod failing;
pub mod hunt;
pub mod mutants;
pub mod shrink;
pub mod sites;
