//! Which startup rules keep every committed record that still has an intact copy? A simulator samples
//! that question. This model answers it for three replicas, by visiting every order of appends,
//! fetches, commits, ISR changes, fencing, crashes, restarts and corruption within [`Bounds`].
//!
//! It compares two protocols. [`released`] transcribes the broker's rules, which lose records.
//! [`planned`] has the rules that are to replace them; **the broker does not follow those yet**. Both
//! run with the real controller, which decides the leader, the ISR and the ELR (`controller.rs`).
//!
//! The model leaves out:
//! - delayed metadata and requests, which leader and broker epochs fence;
//! - compaction, retention, reassignments and `flush.on.ack=false`;
//! - a corrupt history of leader epochs, a replaced disk, and a rollback that restores truncated records.
//!
//! `cargo test -- --nocapture` prints the numbers of states and the counterexamples.

mod cluster;
mod controller;
mod log;
mod model;
mod nodes;
pub mod planned;
pub mod released;

pub use cluster::{Action, Damage, Loss};
pub use model::{Bounds, Protocol, Report, Violation, check};

#[cfg(test)]
mod tests;
