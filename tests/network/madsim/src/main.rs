//! Tests the `io` driver under madsim, which runs ready tasks in random order, while nodes pause,
//! crash and lose their links. Network threads run as tasks, so their order is random too.
//!
//! `cargo run` tries a few seeds, and `cargo run -- 1..5000` tries a range. A failure panics and
//! prints its seed. The clients and the replacement for `io/src/stream.rs` come from `io/turmoil`,
//! and the scenario is in [`order`].
#![allow(dead_code, reason = "the test uses only part of io/")]

#[cfg(not(madsim))]
compile_error!("unset RUSTFLAGS: it overrides the flags for madsim in .cargo/config.toml");

#[path = "../../src/arena.rs"]
mod arena;
#[path = "../../turmoil/src/caller.rs"]
mod caller;
#[path = "../../src/clock.rs"]
mod clock;
#[path = "../../src/notifier.rs"]
mod notifier;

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
#[path = "../../turmoil/src/event_thread.rs"]
mod event_thread;
#[path = "../../src/files.rs"]
mod files;
#[path = "../../src/handle.rs"]
mod handle;
#[path = "../../src/linger.rs"]
mod linger;
#[path = "../../turmoil/src/listen.rs"]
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
mod order;
#[path = "../../src/panics.rs"]
mod panics;
#[path = "../../src/perform.rs"]
mod perform;
#[path = "../../src/pool.rs"]
mod pool;
#[path = "../../turmoil/src/seeds.rs"]
mod seeds;
#[path = "../../src/socket.rs"]
mod socket;
#[path = "../../src/sockets.rs"]
mod sockets;
#[path = "../../turmoil/src/stream.rs"]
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
    seeds::run_each(order::run);
}
