//! The timers of the event loop. `simulated/timer.rs` replaces them in a network simulator.

pub(crate) use tokio::time::{Sleep, sleep, sleep_until};
