//! The local replica of one partition and its role. The owning shard supplies leadership changes
//! from the image, appends and log completions, and receives the results for waiting producers as
//! [`Released`]. The only effects are those of the log.
//!
//! [`Replica`] holds a [`ottla_log::Log`] and the producers waiting on it. [`Leader`] holds the
//! state of one leader epoch: ISR, promises and high watermark. [`succession`] decides when an
//! elected replica may start to lead.
#![forbid(unsafe_code)]

mod followers;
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
