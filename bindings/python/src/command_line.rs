//! The `ottla` command that the package bundles.

use pyo3::prelude::*;

/// Runs the command and returns its exit code.
#[pyfunction]
pub fn command_line(py: Python<'_>, arguments: Vec<String>) -> u8 {
    py.detach(|| ottla_server::command_line::run(arguments))
}
