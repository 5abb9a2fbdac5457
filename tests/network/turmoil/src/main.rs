//! Tests the `io` driver on turmoil's simulated network, with partitions, half-open connections and
//! host crashes in an order that a seed determines. All production code is used unchanged, except
//! for `stream.rs`, `listen.rs` and `event_thread.rs`. The seed also chooses the number of network
//! threads, which run as tasks, and when connections move to them.
//!
//! `cargo run` tries a few seeds, and `cargo run -- 1..5000` tries a range. A failure panics and
//! prints its seed. The scenario is in [`partitions`].
#![allow(dead_code, reason = "the test uses only part of io/")]

#[path = "../../src/arena.rs"]
mod arena;
mod caller;
#[path = "../../src/clock.rs"]
mod clock;
#[path = "../../src/connections.rs"]
mod connections;
#[path = "../../src/descriptors.rs"]
mod descriptors;
#[path = "../../src/driver.rs"]
mod driver;
#[path = "../../tests/io/echo.rs"]
mod echo;
#[path = "../../src/error_log.rs"]
mod error_log;
mod event_thread;
#[path = "../../src/files.rs"]
mod files;
#[path = "../../src/handle.rs"]
mod handle;
#[path = "../../src/linger.rs"]
mod linger;
mod listen;
#[path = "../../src/load.rs"]
mod load;
#[path = "../../src/log_dir.rs"]
mod log_dir;
#[path = "../../src/memory.rs"]
mod memory;
mod network;
#[path = "../../src/network_thread.rs"]
mod network_thread;
#[path = "../../src/network_threads.rs"]
mod network_threads;
#[path = "../../src/notifier.rs"]
mod notifier;
#[path = "../../src/panics.rs"]
mod panics;
mod partitions;
#[path = "../../src/perform.rs"]
mod perform;
#[path = "../../src/pool.rs"]
mod pool;
mod seeds;
#[path = "../../src/socket.rs"]
mod socket;
#[path = "../../src/sockets.rs"]
mod sockets;
mod stream;
#[path = "../../src/linux.rs"]
mod system;
#[path = "../../src/tcp.rs"]
mod tcp;
#[path = "../../src/tls/mod.rs"]
mod tls;
#[path = "../../src/transfer.rs"]
mod transfer;

fn main() {
    seeds::run_each(partitions::run);
}
