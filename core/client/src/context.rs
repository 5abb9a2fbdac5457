//! What the producer, the consumer and admin calls share during a turn.

use ottla_machine::{Emit, Level, Time};

use crate::backoff::Backoff;
use crate::cluster::Cluster;
use crate::config::Config;
use crate::error::Error;
use crate::metrics::{Histogram, Metrics};
use crate::reply::Reply;

/// The outputs of a turn that are not requests.
#[derive(Debug, Default)]
pub(crate) struct Outputs {
    pub(crate) replies: Vec<Reply>,
    /// Whether a waiting application may be able to proceed.
    pub(crate) has_progress: bool,
    /// The earliest timer. Every turn registers all timers again.
    pub(crate) deadline: Option<Time>,
    /// The counters that turns update.
    pub(crate) metrics: Metrics,
    pub(crate) delivery_latency: Histogram,
    /// The time of the current or the last turn.
    pub(crate) now: Time,
}

pub(crate) struct Context<'a> {
    pub(crate) now: Time,
    pub(crate) config: &'a Config,
    pub(crate) cluster: &'a mut Cluster,
    pub(crate) out: &'a mut Outputs,
    pub(crate) fx: &'a mut dyn Emit,
}

impl Context<'_> {
    /// Whether `at` has passed. If not, the client gets a turn at that time.
    pub(crate) fn is_due(&mut self, at: Time) -> bool {
        if self.now < at {
            self.out.deadline = Some(self.out.deadline.map_or(at, |first| first.min(at)));
        }
        at <= self.now
    }

    /// Runs another turn immediately, for work that this one has left.
    pub(crate) fn request_turn(&mut self) {
        self.out.deadline = Some(Time::ZERO);
    }

    pub(crate) fn back_off(&self, backoff: &mut Backoff, cause: Error) {
        backoff.fail(self.now, self.config, cause);
    }

    pub(crate) fn reply(&mut self, reply: Reply) {
        self.out.replies.push(reply);
        self.notify();
    }

    /// Wakes an application that waits for the client.
    pub(crate) fn notify(&mut self) {
        self.out.has_progress = true;
    }

    pub(crate) fn info(&mut self, text: String) {
        self.fx.note(Level::Info, text);
    }

    pub(crate) fn warn(&mut self, text: String) {
        self.fx.note(Level::Warn, text);
    }
}
