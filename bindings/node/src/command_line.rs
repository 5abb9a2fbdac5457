//! The `ottla` command that the package bundles.

use napi_derive::napi;

/// Runs the command and returns its exit code. It blocks the event loop, which has no other work.
#[napi]
pub fn command_line(arguments: Vec<String>) -> u8 {
    ottla_server::command_line::run(arguments)
}
