//! Writes the log on its own thread, because standard error may be a file on a stalled disk or a
//! full pipe.
//!
//! While the output keeps up, the caller waits for its line, so a crash loses none. The waits share
//! a budget of 1% of the time. Beyond it, callers only queue their lines.

use std::io::{self, Write};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;
use std::time::{Duration, Instant};

/// How long an exiting process waits for the queued lines.
const DRAIN: Duration = Duration::from_secs(2);
const PERIOD: Duration = Duration::from_secs(10);
/// How long callers wait for their lines in total, per [`PERIOD`].
const WAIT: Duration = Duration::from_millis(100);
/// Lines beyond this many queued bytes are dropped and counted.
const QUEUED_BYTES: usize = 1 << 20;
const NO_PANIC: &str = "no thread panics with the lock";

#[derive(Default)]
pub(crate) struct LogWriter {
    queue: Mutex<Queue>,
    changed: Condvar,
}

#[derive(Default)]
struct Queue {
    bytes: Vec<u8>,
    dropped: u64,
    /// Whether a line is queued or being written.
    is_busy: bool,
    period_start: Option<Instant>,
    waited: Duration,
}

impl Queue {
    /// How long a caller may wait for its line.
    fn budget(&mut self, now: Instant) -> Duration {
        if self.period_start.is_none_or(|it| it + PERIOD <= now) {
            (self.period_start, self.waited) = (Some(now), Duration::ZERO);
        }
        WAIT.saturating_sub(self.waited)
    }
}

impl LogWriter {
    /// Starts the thread, which runs until the process exits.
    pub(crate) fn start(output: impl Write + Send + 'static) -> io::Result<Arc<LogWriter>> {
        let writer = Arc::new(LogWriter::default());
        let shared = writer.clone();
        let thread = thread::Builder::new().name("ottla-log".to_owned());
        thread.spawn(move || shared.run(output))?;
        Ok(writer)
    }

    /// Waits for the queued lines, unless the output stays blocked.
    pub(crate) fn drain(&self) {
        let queue = self.queue.lock().expect(NO_PANIC);
        let waited = self
            .changed
            .wait_timeout_while(queue, DRAIN, |it| it.is_busy);
        drop(waited.expect(NO_PANIC));
    }

    fn run(&self, mut output: impl Write) {
        loop {
            let mut queue = self.queue.lock().expect(NO_PANIC);
            while queue.bytes.is_empty() {
                queue.is_busy = false;
                self.changed.notify_all();
                queue = self.changed.wait(queue).expect(NO_PANIC);
            }
            let mut bytes = std::mem::take(&mut queue.bytes);
            if let count @ 1.. = std::mem::take(&mut queue.dropped) {
                bytes.extend(
                    format!("dropped {count} log lines: standard error was blocked\n").bytes(),
                );
            }
            drop(queue);
            // There is no other place to report a failure.
            let _ = output.write_all(&bytes);
        }
    }
}

impl Write for &LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut queue = self.queue.lock().expect(NO_PANIC);
        if queue.bytes.len() < QUEUED_BYTES {
            queue.bytes.extend_from_slice(line);
        } else {
            queue.dropped += 1;
        }
        queue.is_busy = true;
        self.changed.notify_all();
        let start = Instant::now();
        let budget = queue.budget(start);
        let waited = self
            .changed
            .wait_timeout_while(queue, budget, |it| it.is_busy);
        let (mut queue, _) = waited.expect(NO_PANIC);
        queue.waited += start.elapsed();
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};

    use super::*;

    #[test]
    fn waits_for_a_slow_output_share_a_budget() {
        let (mut queue, start) = (Queue::default(), Instant::now());
        assert_eq!(queue.budget(start), WAIT);
        queue.waited += WAIT * 9 / 10;
        assert_eq!(queue.budget(start + WAIT), WAIT / 10);
        assert_eq!(queue.budget(start + PERIOD), WAIT);
    }

    #[test]
    fn blocked_output_drops_and_counts_lines_instead_of_blocking_the_caller() {
        let (input, output) = io::pipe().expect("a pipe");
        let writer = LogWriter::start(output).expect("a thread");
        let (line, mut left) = ("x".repeat(9_999) + "\n", 1_000);
        for _ in 0..left {
            (&*writer).write_all(line.as_bytes()).expect("queued");
        }
        let mut lines = BufReader::new(input).lines().map_while(Result::ok);
        while left > 0 {
            let line = lines.next().expect("a line");
            let dropped = line.split(' ').nth(1);
            left -= dropped.map_or(1, |count| count.parse().expect("a count"));
        }
        assert_eq!(left, 0);
    }
}
