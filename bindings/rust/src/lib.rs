//! A Kafka broker in your process, for tests and for programs that bring their own: the same one that `ottla serve` runs.
//!
//! ```
//! let broker = ottla::Broker::builder().topic("orders", 3).start()?;
//! println!("bootstrap.servers={}", broker.bootstrap());
//! # Ok::<(), ottla::Error>(())
//! ```
//!
//! | what | where |
//! |---|---|
//! | a broker that a program holds | [`Broker`], [`Builder`], [`Error`] |
//! | a cluster elsewhere, for the same tests | [`Cluster`] |
//! | what is asked for | [`settings`], [`configuration`], [`listeners`], [`address`], [`paths`], [`security`] |
//! | a node, as `ottla serve` runs it | [`node`], [`directory`], [`binding`] |
//!
//! Nothing here belongs to the whole process: no signal, logger, environment variable or working directory is touched, and many brokers live
//! side by side.
#![forbid(unsafe_code)]

pub mod address;
mod admin;
mod baseline;
pub mod binding;
mod broker;
mod builder;
mod client;
mod cluster;
pub mod configuration;
mod cuts;
pub mod directory;
mod error;
mod faults;
mod groups;
mod leaders;
pub mod listeners;
mod log;
mod log_lines;
mod member;
mod message;
mod new_topic;
pub mod node;
pub mod paths;
mod produce;
pub mod quorum;
mod records;
mod reset;
mod roles;
pub mod security;
pub mod settings;
mod time;
mod topics;
mod transactions;
mod wait;
mod wire;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use broker::Broker;
pub use builder::Builder;
pub use cluster::Cluster;
pub use error::{Error, ErrorKind};
pub use faults::Requests;
pub use groups::{Committed, Group, Member};
pub use log_lines::LogLines;
pub use message::{Message, Position, Record, RecordState};
pub use new_topic::NewTopic;
pub use ottla_machine::Level;
pub use records::Records;
pub use topics::{Partition, Topic};
pub use wait::Wait;

/// Locks what no panic can leave half done: the holders only move values in and out.
fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
