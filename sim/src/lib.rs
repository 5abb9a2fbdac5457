//! The deterministic simulator. It runs one to five production brokers on one thread, in virtual
//! time and without entropy, so a script gives the same run on every machine.

pub mod application;
pub mod client;
mod commands;
pub mod draw;
mod environment;
mod faults;
pub mod history;
pub mod host;
pub mod ids;
mod nanos;
pub mod oracle;
mod readers;
pub mod script;
pub mod swarm;
pub mod world;

// The paths for the binary and the integration tests. The library imports through the subsystems.
pub use client::security;
pub use commands::{determinism, failing, hunt, mutants, shrink, sites};
pub use environment::{agenda, chance, clock, flaws, net, node_config, storage};
pub use faults::{corruption, damage, planted};
pub use history::{
    consumer_and_streams as modern, groups, injected_faults as atlas,
    kafka_transactions as visited, ledger, share, tally, transactions,
};
pub use ids as places;
pub use oracle::{liveness, panics};
pub use readers::{group_log, observer, on_disk, share_log, transaction_log};
pub use script::{text, topology};
pub use world::{export, trace};
