//! The broker's log. The caller polls it, so no broker thread ever calls into the caller.

use std::mem::MaybeUninit;
use std::time::Duration;

use ottla::Level;

use crate::broker::{OttlaBroker, fetch_log};
use crate::error::OttlaError;
use crate::list::List;
use crate::pointers::Text;

/// The severity of a log line.
#[repr(C)]
#[derive(Clone, Copy)]
pub enum OttlaLogLevel {
    /// Details for debugging Ottla.
    Debug = 0,
    /// Normal operation.
    Info = 1,
    /// Something that needs attention.
    Warn = 2,
    /// A failure.
    Error = 3,
}

/// A list of log lines, oldest first.
pub struct OttlaLogLines(List<OttlaLogLine>);

/// A log line.
#[repr(C)]
pub struct OttlaLogLine {
    /// Its severity.
    pub level: OttlaLogLevel,
    /// Its text.
    pub text: Text,
}

/// Takes the buffered log lines, waiting up to `wait_ms` for the first one. The broker buffers the
/// latest 10,000 lines.
///
/// `lines`: output. Free it with `ottla_log_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_log(
    broker: Option<&OttlaBroker>,
    wait_ms: u64,
    lines: Option<&mut MaybeUninit<Option<Box<OttlaLogLines>>>>,
) -> Option<Box<OttlaError>> {
    fetch_log(broker, lines, |log| {
        let waiting = log.next(Duration::from_millis(wait_ms));
        OttlaLogLines(List::new(
            waiting.unwrap_or_default(),
            |(level, text), memory| OttlaLogLine {
                level: match level {
                    Level::Debug => OttlaLogLevel::Debug,
                    Level::Info => OttlaLogLevel::Info,
                    Level::Warn => OttlaLogLevel::Warn,
                    Level::Error => OttlaLogLevel::Error,
                },
                text: memory.text(&text),
            },
        ))
    })
}

/// Returns the line at an index, or NULL past the end. The list owns it.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_log_at(lines: Option<&OttlaLogLines>, index: usize) -> *const OttlaLogLine {
    List::at(lines.map(|lines| &lines.0), index)
}

/// Frees a list of log lines. Accepts NULL.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_log_free(lines: Option<Box<OttlaLogLines>>) {
    drop(lines);
}
