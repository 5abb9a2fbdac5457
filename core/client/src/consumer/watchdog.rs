//! Decides when concurrent processing stops waiting for handlers that do not end.
//!
//! | state | event | next |
//! |---|---|---|
//! | watching | a stop has outlasted the drain timeout and a grace period | overdue |
//! | watching | no handler has been free for `max.poll.interval.ms` after the consumer left its group | hung |
//! | hung | the application takes the error | overdue |

use ottla_machine::Time;

use super::scheduler::Scheduler;
use crate::context::Context;
use crate::error::Error;
use crate::limits::STOP_GRACE_MS;

#[derive(Debug, Default)]
pub(super) struct Watchdog {
    stopping_since: Option<Time>,
    /// Since when busy handlers have kept the consumer out of its group.
    excluded_since: Option<Time>,
    pub(super) is_overdue: bool,
    /// The error that the application has yet to take.
    pub(super) hang: Option<Error>,
}

impl Watchdog {
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, scheduler: &Scheduler, has_left: bool) {
        if self.is_overdue || !scheduler.is_active() {
            return;
        }
        let interval_ms = cx.config.consumer.max_poll_interval_ms;
        if scheduler.is_stopping {
            let since = *self.stopping_since.get_or_insert(cx.now);
            let limit_ms = scheduler.drain_ms() + STOP_GRACE_MS.min(interval_ms);
            if cx.is_due(since.after_ms(limit_ms)) && scheduler.has_running() {
                cx.warn(format!(
                    "handlers are still running {limit_ms} ms after the stop, so their records will \
                     be read again: set a handler timeout, or raise the drain timeout"
                ));
                self.is_overdue = true;
                cx.notify();
            }
        } else if !has_left || scheduler.has_free_handler() {
            self.excluded_since = None;
        } else if cx.is_due(
            self.excluded_since
                .get_or_insert(cx.now)
                .after_ms(interval_ms),
        ) {
            let what = "cannot process records, because no handler has ended within twice \
                        max.poll.interval.ms";
            let advice = "set a handler timeout, or raise that setting";
            self.hang = Some(Error::timed_out(what, Some(advice)));
            self.is_overdue = true;
            cx.notify();
        }
    }
}
