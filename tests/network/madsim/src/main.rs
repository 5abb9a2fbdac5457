//! Tests the `io` driver under madsim, which runs ready tasks in random order, while nodes pause,
//! crash and lose their links. Network threads run as tasks, so their order is random too.
//!
//! `cargo run` tries a few seeds, and `cargo run -- 1..5000` tries a range. A failure panics and
//! prints its seed. The clients and the replacement for `crates/io/src/stream.rs` come from `tests/network/turmoil`,
//! and the scenario is in [`order`].
#![allow(dead_code, reason = "the test uses only part of crates/io/")]

#[cfg(not(madsim))]
compile_error!("unset RUSTFLAGS: it overrides the flags for madsim in .cargo/config.toml");

#[path = "../../../../crates/io/src/arena.rs"]
mod arena;
#[path = "../../turmoil/src/caller.rs"]
mod caller;
#[path = "../../../../crates/io/src/clock.rs"]
mod clock;
#[path = "../../../../crates/io/src/notifier.rs"]
mod notifier;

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
#[path = "../../turmoil/src/event_thread.rs"]
mod event_thread;
#[path = "../../../../crates/io/src/files.rs"]
mod files;
#[path = "../../../../crates/io/src/handle.rs"]
mod handle;
#[path = "../../../../crates/io/src/linger.rs"]
mod linger;
#[path = "../../turmoil/src/listen.rs"]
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
mod order;
#[path = "../../../../crates/io/src/panics.rs"]
mod panics;
#[path = "../../../../crates/io/src/perform.rs"]
mod perform;
#[path = "../../../../crates/io/src/pool.rs"]
mod pool;
#[path = "../../turmoil/src/seeds.rs"]
mod seeds;
#[path = "../../../../crates/io/src/socket.rs"]
mod socket;
#[path = "../../../../crates/io/src/sockets.rs"]
mod sockets;
#[path = "../../turmoil/src/stream.rs"]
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
    seeds::run_each(order::run);
}
