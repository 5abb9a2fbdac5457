//! Runs one Ottla node: validates its settings, binds its listeners, locks its data directories
//! and starts the broker on a thread. Both `ottla serve` and the embedding crate `ottla` use it.
//!
//! | Step | Modules |
//! |---|---|
//! | Collect raw settings | [`settings`], [`providers`] |
//! | Validate them | [`configuration`], [`listeners`], [`quorum`], [`security`], [`address`], [`paths`], [`threads`], [`console`], [`apis`], [`host_acls`] |
//! | Acquire resources | [`binding`], [`directory`], [`tiering`] |
//! | Start and stop the broker | [`node`] |
//! | Serve the node's console, APIs and metrics | [`local_node`], `own_listeners`, [`metrics_access`] |
//!
//! This crate has no process-wide state, so many nodes can run in one process.
#![forbid(unsafe_code)]

pub mod apis;
pub mod binding;
pub mod configuration;
pub mod console;
pub mod directory;
pub mod host_acls;
pub mod listeners;
pub mod local_node;
mod memory;
pub mod metrics_access;
pub mod node;
mod own_listeners;
pub mod paths;
pub mod providers;
pub mod quorum;
mod roles;
pub mod security;
pub mod settings;
pub mod threads;
pub mod tiering;
mod zookeeper;

pub use ottla_settings::address;
