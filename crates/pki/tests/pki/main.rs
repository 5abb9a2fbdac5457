//! Tests with the files in `tests/fixtures`, and with handshakes in memory.

mod chains;
mod formats;
mod generation;
mod handshakes;
mod names;
mod reloading;
mod setup;
mod validation;
