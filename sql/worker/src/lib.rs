//! Runs persistent queries exactly once, and serves statements over HTTP.

mod args;

use ottla_cli::{Context, Error, Result};

pub use args::Args;

/// Runs a worker of `service` until SIGTERM or Ctrl-C. It blocks and starts its own threads, so
/// call it from `ottla_cli::run_with`, outside of any Tokio runtime.
pub fn run(cx: &Context, service: &str, args: Args) -> Result {
    let _ = (cx, service, args);
    Err(Error::failed("`serve` is not supported yet"))
}
