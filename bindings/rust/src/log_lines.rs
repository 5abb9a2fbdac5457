//! Log lines on their way from the broker's thread to whoever fetches them, for languages that no foreign thread may call: the broker never waits
//! for them.
//!
//! Q1: at most [`MOST`] lines wait; of more, the oldest are dropped and counted.

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

use ottla_machine::Level;

use crate::locked;

/// Q1.
const MOST: usize = 10_000;

#[derive(Default)]
struct Lines {
    waiting: VecDeque<(Level, String)>,
    dropped: u64,
    ended: bool,
}

/// What a broker has said and nobody has fetched.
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
    /// Takes a line in.
    pub fn push(&self, level: Level, line: &str) {
        let mut lines = locked(&self.lines);
        if lines.waiting.len() == MOST {
            lines.waiting.pop_front();
            lines.dropped += 1;
        }
        lines.waiting.push_back((level, line.to_owned()));
        self.more.notify_one();
    }

    /// The next lines, each with its level; none when the time is up. `None` once there will be no more.
    pub fn next(&self, patience: Duration) -> Option<Vec<(Level, String)>> {
        let lines = locked(&self.lines);
        let idle = |lines: &mut Lines| lines.waiting.is_empty() && !lines.ended;
        let waited = self.more.wait_timeout_while(lines, patience, idle);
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

    /// Whoever waits goes home.
    pub fn end(&self) {
        locked(&self.lines).ended = true;
        self.more.notify_all();
    }
}
