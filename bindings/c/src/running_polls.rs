//! Decides whether a delivery callback or a flush reports a failed record.
//!
//! Invariant: a flush reports a failure until the record's callback is called, because an earlier
//! callback may block the polling thread until the process exits.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, ThreadId};

use ottla::client::{Delivery, Error, Position};

/// A record whose callback has yet to be called.
pub(crate) struct Report {
    pub(crate) delivery: Arc<Delivery>,
    pub(crate) callback: Box<dyn FnOnce(Result<Position, Error>) + Send>,
}

/// A poll that is calling callbacks.
struct RunningPoll {
    thread: ThreadId,
    failed: Vec<Arc<Delivery>>,
}

/// The running polls of a producer. A callback may poll too, so the innermost of a thread is last.
#[derive(Default)]
pub(crate) struct RunningPolls(Mutex<Vec<RunningPoll>>);

impl RunningPolls {
    fn lock(&self) -> MutexGuard<'_, Vec<RunningPoll>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps a flush inside a callback from reporting the failures that the next callbacks will get.
    pub(crate) fn leave_failures_to_callbacks(&self) {
        let polls = self.lock();
        let own = polls
            .iter()
            .filter(|it| it.thread == thread::current().id());
        for delivery in own.flat_map(|poll| &poll.failed) {
            delivery.result();
        }
    }

    pub(crate) fn run_callbacks(&self, due: Vec<(Report, Result<Position, Error>)>) {
        if due.is_empty() {
            return;
        }
        let thread = thread::current().id();
        let failed = due.iter().filter(|(_, result)| result.is_err());
        let failed = failed.map(|(report, _)| report.delivery.clone()).collect();
        self.lock().push(RunningPoll { thread, failed });
        for (report, result) in due {
            if result.is_err() {
                // This counts the failure as reported.
                report.delivery.result();
            }
            (report.callback)(result);
        }
        let mut polls = self.lock();
        let innermost = polls.iter().rposition(|it| it.thread == thread);
        polls.remove(innermost.expect("only this poll removes its entry"));
    }
}
