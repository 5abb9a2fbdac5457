//! Concurrent processing. The application runs the handlers on its own threads or tasks.

use std::sync::atomic::{AtomicBool, Ordering};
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
            if consumer.can_dispatch() {
                state.waiters.wake(Interest::Progress);
            }
            Ok(result)
        })
    }

    /// Waits for the next thing to do. After an error of a partition or the group, the consumer
    /// drains: keep calling this until it returns [`Dispatch::Drained`].
    pub async fn next(&self) -> Result<Dispatch, Error> {
        let next = |state: &mut State| self.consumer(state)?.dispatch();
        self.consumer
            .0
            .within(Duration::MAX, "dispatch", next)
            .await
    }

    /// Like `next`, without waiting.
    pub fn try_next(&self) -> Result<Option<Dispatch>, Error> {
        self.consumer
            .0
            .with(|state| self.consumer(state)?.dispatch())
    }

    /// Waits until `try_next` may return something, without taking it.
    pub async fn ready(&self) -> Result<(), Error> {
        let is_ready = |state: &mut State| Ok(self.consumer(state)?.can_dispatch().then_some(()));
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
