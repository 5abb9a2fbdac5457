//! Tests the `io` driver on turmoil's simulated network, with partitions, half-open connections and
//! host crashes in an order that a seed determines. All production code is used unchanged, except
//! for `stream.rs`, `listen.rs` and `event_thread.rs`. The seed also chooses the number of network
//! threads, which run as tasks, and when connections move to them.
//!
//! `cargo run` tries a few seeds, and `cargo run -- 1..5000` tries a range. A failure panics and
//! prints its seed. The scenario is in [`partitions`].
#![allow(dead_code, reason = "the test uses only part of crates/io/")]

#[path = "../../../../crates/io/src/arena.rs"]
mod arena;
mod caller;
#[path = "../../../../crates/io/src/clock.rs"]
mod clock;
#[path = "../../../../crates/io/src/connections.rs"]
mod connections;
#[path = "../../../../crates/io/src/descriptors.rs"]
mod descriptors;
#[path = "../../../../crates/io/src/driver.rs"]
mod driver;
#[path = "../../../../crates/io/tests/io/echo.rs"]
mod echo;
#[path = "../../../../crates/io/src/error_log.rs"]
mod error_log;
mod event_thread;
#[path = "../../../../crates/io/src/files.rs"]
mod files;
#[path = "../../../../crates/io/src/handle.rs"]
mod handle;
#[path = "../../../../crates/io/src/linger.rs"]
mod linger;
mod listen;
#[path = "../../../../crates/io/src/load.rs"]
mod load;
#[path = "../../../../crates/io/src/log_dir.rs"]
mod log_dir;
#[path = "../../../../crates/io/src/memory.rs"]
mod memory;
mod network;
#[path = "../../../../crates/io/src/network_thread.rs"]
mod network_thread;
#[path = "../../../../crates/io/src/network_threads.rs"]
mod network_threads;
#[path = "../../../../crates/io/src/notifier.rs"]
mod notifier;
#[path = "../../../../crates/io/src/panics.rs"]
mod panics;
mod partitions;
#[path = "../../../../crates/io/src/perform.rs"]
mod perform;
#[path = "../../../../crates/io/src/pool.rs"]
mod pool;
mod seeds;
#[path = "../../../../crates/io/src/socket.rs"]
mod socket;
#[path = "../../../../crates/io/src/sockets.rs"]
mod sockets;
mod stream;
#[path = "../../../../crates/io/src/linux.rs"]
mod system;
#[path = "../../../../crates/io/src/tcp.rs"]
mod tcp;
#[path = "../../../../crates/io/src/tls/mod.rs"]
mod tls;
#[path = "../../../../crates/io/src/transfer.rs"]
mod transfer;

fn main() {
    seeds::run_each(partitions::run);
}
