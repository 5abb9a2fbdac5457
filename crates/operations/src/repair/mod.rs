//! Finds the holes of partitions, and gives up the records that no replica has. The brokers repair
//! all other holes by themselves. `docs/durability.md` is the manual.

mod acceptance;
mod offsets;
mod state;
mod survey;

pub use acceptance::{Acceptance, Loss};
pub use offsets::Offsets;
pub use state::{Condition, Partition, Replica, ReplicaState};
pub use survey::{Survey, latest_transactions, survey};

#[cfg(test)]
mod tests;
