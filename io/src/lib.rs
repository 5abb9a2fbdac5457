//! The real world: sockets, files, clocks, lanes. It drives machines and decides nothing: what to merge, resume,
//! attribute or count is the driver core's business; this crate makes the calls that the driver core commands for.
//!
//! A [`Host`] is one thread that drives many machines. A machine is added with its listeners and its files and
//! is spoken to through a [`Handle`]. Files and sockets are reached through [`Files`] and [`Sockets`]: owned
//! buffers, completions by token.
//!
//! What differs between systems is in `linux.rs` and `portable.rs`, one of which is the module `system`. The feature `portable` chooses the second
//! one on Linux, too, so that it is tested there.
//!
//! W1: a turn is what `core/machine/CONTRACT.md` says it is.
//! W2: a machine that panics is dropped alone; its owner is told; its sockets are closed.
//! W3: when a machine is gone, so are its descriptors, and its threads when their last call returns.
//! W4: nothing process-wide is touched: no signal's disposition, hook, logger, environment or working directory.
#![deny(unsafe_code, unsafe_op_in_unsafe_fn)]

mod arena;
mod bell;
mod clock;
mod descriptors;
mod dial;
mod disk_faults;
mod driver;
mod files;
mod handle;
mod host;
mod lanes;
mod listen;
mod lock;
mod log_dir;
mod memory;
mod network_faults;
mod perform;
mod real;
mod recording;
mod signals;
mod sockets;
mod stream;
#[cfg_attr(all(target_os = "linux", not(feature = "portable")), path = "linux.rs")]
#[cfg_attr(
    not(all(target_os = "linux", not(feature = "portable"))),
    path = "portable.rs"
)]
mod system;
mod tcp;
mod together;
mod trouble;
mod worker;

pub use bell::Bell;
pub use disk_faults::DiskFaults;
pub use files::{Files, Finished, Range, Threads};
pub use handle::{CommandSender, FromMachine, Gone, Handle};
pub use host::{Host, Setup};
pub use listen::{Listener, Port, bind, reserve};
pub use lock::{HeldBy, Lock, LockError, held, lock};
pub use memory::{Memory, MemoryFiles};
pub use network_faults::NetworkFaults;
pub use real::RealFiles;
pub use recording::{Recording, RecordingFiles};
pub use sockets::{Accepted, OpenSockets, Sockets};
pub use tcp::tcp;
