//! Passes log lines to the program's callback. No global logger is involved.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use ottla_machine::{Level, Note};

/// The program's callback.
pub(crate) type Log = Arc<dyn Fn(Level, &str) + Send + Sync>;

/// A log sink for the driver. In a cluster, each line starts with its node id.
pub(crate) fn notes(log: &Log, node: Option<i32>) -> Box<dyn FnMut(Note) + Send> {
    let log = log.clone();
    Box::new(move |Note { level, text }| match node {
        None => emit(&log, level, &text),
        Some(node) => emit(&log, level, &format!("node {node}: {text}")),
    })
}

/// Calls the callback. If it panics, the line is lost and the broker keeps running.
pub(crate) fn emit(log: &Log, level: Level, line: &str) {
    let take = AssertUnwindSafe(|| log(level, line));
    let _ = catch_unwind(take);
}
