//! A bounded queue of log lines, for languages whose code a broker thread must not call. The broker
//! never waits for the reader.

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

use ottla_machine::Level;

use crate::locked;

/// The queue's capacity. Beyond it, the oldest lines are dropped and counted.
const MAX_LINES: usize = 10_000;

#[derive(Default)]
struct Lines {
    waiting: VecDeque<(Level, String)>,
    dropped: u64,
    ended: bool,
}

/// A queue of log lines that have not been read yet.
///
/// ```
/// use std::{sync::Arc, time::Duration};
/// let lines = Arc::new(ottla::LogLines::default());
/// let sink = lines.clone();
/// let broker = ottla::Broker::builder().log(move |level, line| sink.push(level, line)).start()?;
/// for (level, line) in lines.next(Duration::ZERO).unwrap_or_default() {
///     println!("{level:?} {line}");
/// }
/// # Ok::<(), ottla::Error>(())
/// ```
#[derive(Default)]
pub struct LogLines {
    lines: Mutex<Lines>,
    more: Condvar,
}

impl LogLines {
    /// Appends a line.
    pub fn push(&self, level: Level, line: &str) {
        let mut lines = locked(&self.lines);
        if lines.waiting.len() == MAX_LINES {
            lines.waiting.pop_front();
            lines.dropped += 1;
        }
        lines.waiting.push_back((level, line.to_owned()));
        self.more.notify_one();
    }

    /// Waits up to `timeout` for lines and returns them with their levels. The list is empty after
    /// a timeout. Returns `None` once the queue has ended and is empty.
    pub fn next(&self, timeout: Duration) -> Option<Vec<(Level, String)>> {
        let lines = locked(&self.lines);
        let idle = |lines: &mut Lines| lines.waiting.is_empty() && !lines.ended;
        let waited = self.more.wait_timeout_while(lines, timeout, idle);
        let (mut lines, _) = waited.unwrap_or_else(PoisonError::into_inner);
        if lines.waiting.is_empty() && lines.ended {
            return None;
        }
        let mut next: Vec<_> = lines.waiting.drain(..).collect();
        let dropped = std::mem::take(&mut lines.dropped);
        if dropped > 0 {
            let line = format!("{dropped} older lines were dropped: they were not read in time");
            next.insert(0, (Level::Warn, line));
        }
        Some(next)
    }

    /// Ends the queue and wakes all waiting readers.
    pub fn end(&self) {
        locked(&self.lines).ended = true;
        self.more.notify_all();
    }
}
