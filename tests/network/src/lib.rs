//! The workload that `turmoil/` and `madsim/` run against `ottla-io`: clients call an echo server
//! while the simulator injects faults. Every response must match its request, every acknowledged
//! request must be stored, and all clients must finish once the faults end.
//!
//! In this directory, `cargo run --bin ottla-io-turmoil` tries a few seeds, and
//! `cargo run --bin ottla-io-madsim -- 1..5000` tries a range. A failure panics and prints its seed.

#[cfg(not(simulated_network))]
compile_error!(
    "run cargo in tests/network and unset RUSTFLAGS, so that .cargo/config.toml applies"
);

mod client;
mod seeds;
mod server;

use std::time::Duration;

pub use client::Client;
pub use seeds::{rng, run_each};
pub use server::{Disk, serve};

/// The port of every server.
pub const PORT: u16 = 9;

/// The simulated time during which faults are injected.
pub const FAULT_DURATION: Duration = Duration::from_secs(8);

/// The simulated time by which all clients must have finished.
pub const TIME_LIMIT: Duration = Duration::from_secs(60);
