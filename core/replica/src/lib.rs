//! The local replica of one partition and its role. The owning shard supplies leadership changes
//! from the image, appends and log completions, and receives the results for waiting producers as
//! [`Released`]. The only effects are those of the log.
//!
//! [`Replica`] holds a [`ottla_log::Log`] and the producers waiting on it. [`Leader`] holds the
//! state of one leader epoch: ISR, promises and high watermark. [`integrity`] holds a replica's
//! trust and holes, and [`succession`] decides the steps of an elected replica before it leads.
#![forbid(unsafe_code)]
#![deny(clippy::struct_excessive_bools)]

mod followers;
pub mod integrity;
mod leader;
mod node_map;
mod promises;
mod replica;
pub mod succession;
mod waiters;

pub use followers::Follower;
pub use leader::{IsrOutcome, Leader, LeaderTerm};
pub use promises::{Durability, Promise};
pub use replica::{Acks, Released, Replica};
