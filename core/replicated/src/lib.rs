//! The runtime for replicated state machines, shared by the controller, the group coordinator and
//! the transaction coordinator.
//!
//! For each input, [`Runtime`] asks the state machine for a decision, appends the resulting records
//! and replays them. It then parks the responses until the high watermark passes those records.
//!
//! The runtime deals only in offsets. The [`Replicated`](ottla_machine::Replicated) implementation
//! defines what a record means, and the [`Tail`] implementation defines where it is written.
#![forbid(unsafe_code)]
#![deny(clippy::struct_excessive_bools)]

pub mod limits;
mod parking;
mod runtime;
mod tail;

pub use runtime::{CommitOutcome, Runtime, StepOutcome};
pub use tail::{AppendRejection, Tail};

#[cfg(test)]
mod tests;
