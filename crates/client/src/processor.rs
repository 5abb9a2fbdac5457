//! Concurrent processing. The application runs the handlers on its own threads or tasks.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Poll, ready};
use std::time::Duration;

use ottla_client_core::{self as core, Dispatch, Error, Job, Processing};

use crate::consumer::Consumer;
use crate::state::{Interest, State};

/// Hands out the records of a consumer as jobs. It keeps their order, bounds the records that are
/// held, and lets commits pass only the records whose jobs are complete.
///
/// One task calls [`Processor::next`] and starts a handler for each job. Each handler reports its
/// result from any thread. After the drop, the consumer continues at the first unfinished records.
pub struct Processor {
    consumer: Consumer,
    has_ended: AtomicBool,
}

impl Consumer {
    /// Starts concurrent processing. Polls fail until the result is dropped.
    pub fn process(&self, settings: Processing) -> Result<Processor, Error> {
        self.with(|it| it.start_processing(settings))?;
        Ok(Processor {
            consumer: self.clone(),
            has_ended: AtomicBool::new(false),
        })
    }
}

fn dispatch(consumer: &mut core::Consumer) -> Result<Option<Dispatch>, Error> {
    let next = consumer.dispatch()?;
    if next.is_some() || !consumer.has_overdue_handlers() {
        return Ok(next);
    }
    consumer.check_handlers()?;
    Ok(Some(Dispatch::Drained))
}

fn can_dispatch(consumer: &mut core::Consumer) -> bool {
    consumer.can_dispatch() || consumer.has_overdue_handlers()
}

impl Processor {
    fn consumer<'a>(&self, state: &'a mut State) -> Result<&'a mut core::Consumer, Error> {
        if self.has_ended.load(Ordering::Relaxed) {
            return Err(Error::invalid("the processing has ended"));
        }
        let consumer = state.client.consumer();
        if state.is_stopping {
            consumer.stop_processing();
        }
        Ok(consumer)
    }

    /// Reports to the consumer, and wakes the dispatching task only if that has work. A report
    /// after the end has no effect, because its record is read again.
    fn report<T>(
        &self,
        late: T,
        report: impl FnOnce(&mut core::Consumer) -> T,
    ) -> Result<T, Error> {
        self.consumer.0.with(|state| {
            let Ok(consumer) = self.consumer(state) else {
                return Ok(late);
            };
            let result = report(consumer);
            if can_dispatch(consumer) {
                state.waiters.wake(Interest::Progress);
            }
            Ok(result)
        })
    }

    /// Waits for the next thing to do. After an error of a partition or the group, the consumer
    /// drains: keep calling this until it returns [`Dispatch::Drained`].
    pub async fn next(&self) -> Result<Dispatch, Error> {
        let next = |state: &mut State| dispatch(self.consumer(state)?);
        self.consumer
            .0
            .within(Duration::MAX, "dispatch", next)
            .await
    }

    /// Like `next`, without waiting.
    pub fn try_next(&self) -> Result<Option<Dispatch>, Error> {
        self.consumer
            .0
            .with(|state| dispatch(self.consumer(state)?))
    }

    /// Waits until `try_next` may return something, without taking it.
    pub async fn ready(&self) -> Result<(), Error> {
        let is_ready = |state: &mut State| Ok(can_dispatch(self.consumer(state)?).then_some(()));
        self.consumer
            .0
            .within(Duration::MAX, "dispatch", is_ready)
            .await
    }

    /// Reports that the record of a job is done. The handler must run the job that this returns.
    pub fn complete(&self, job: u64) -> Result<Option<Job>, Error> {
        self.report(None, |it| it.complete_job(job))
    }

    /// Reports that a job has failed. Returns true if its record will be attempted again.
    /// Otherwise, call `complete` after writing a dead letter, or call `abandon`.
    pub fn fail(&self, job: u64) -> Result<bool, Error> {
        self.report(true, |it| it.fail_job(job))
    }

    /// Reports that a job has failed because a dependency is unavailable. Its record is attempted
    /// again after the backoff, without using up a retry.
    pub fn postpone(&self, job: u64) -> Result<(), Error> {
        self.report((), |it| it.postpone_job(job))
    }

    /// Runs a handler on any executor. After the timeout, it drops the handler and returns an
    /// error, for which the caller reports the job as failed.
    pub async fn timeout<T>(
        &self,
        timeout: Duration,
        handler: impl Future<Output = T>,
    ) -> Result<T, Error> {
        let mut handler = pin!(handler);
        let never = |_: &mut State| Ok(None::<()>);
        let mut timer = pin!(
            self.consumer
                .0
                .until_event(Interest::Timeout, timeout, never)
        );
        poll_fn(|cx| {
            if let Poll::Ready(output) = handler.as_mut().poll(cx) {
                return Poll::Ready(Ok(output));
            }
            ready!(timer.as_mut().poll(cx))?;
            let what = format!(
                "the handler has not ended within {} ms",
                timeout.as_millis()
            );
            Poll::Ready(Err(Error::timed_out(&what, None)))
        })
        .await
    }

    /// Fails if the consumer reads the topic. It would then copy a bad record forever.
    pub fn check_dead_letter_topic(&self, topic: &str) -> Result<(), Error> {
        if !self.consumer.with(|it| Ok(it.reads(topic)))? {
            return Ok(());
        }
        Err(Error::invalid(format!(
            "the consumer reads its own dead-letter topic {}, so it would copy a bad record \
             forever: change the subscription or the topic",
            ottla_machine::quoted(topic)
        )))
    }

    /// Leaves the record of a job unfinished, and drains.
    pub fn abandon(&self, job: u64) -> Result<(), Error> {
        self.report((), |it| it.abandon_job(job))
    }

    /// Drains, like [`Consumer::stop`], but leaves the consumer usable.
    pub fn stop(&self) -> Result<(), Error> {
        self.report((), core::Consumer::stop_processing)
    }

    /// Ends the processing now, as the drop does. The records of running jobs are read again.
    pub fn end(&self) -> Result<(), Error> {
        self.consumer.change(|it| {
            if !self.has_ended.swap(true, Ordering::Relaxed) {
                it.end_processing();
            }
        })
    }
}

impl Drop for Processor {
    fn drop(&mut self) {
        // This fails only if the consumer is unusable, and then it returns no more records.
        let _ = self.end();
    }
}
