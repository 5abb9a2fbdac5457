//! The native class behind `Consumer.process`.

use std::rc::Rc;
use std::task::Waker;

use napi::Env;
use napi_derive::napi;
use ottla::client::{self, Dispatch, Error, Job};

use super::consumer::{Consumer, Taken, rebalance, records, taken};
use super::handle::Detached;
use super::task::{Task, js};

/// The consumer comes last, so that the processor never drops its last clone.
struct Running {
    processor: client::Processor,
    _consumer: Rc<Detached<client::Consumer>>,
}

/// One run of concurrent processing.
#[napi]
pub struct Processor {
    running: Option<Rc<Running>>,
    waker: Waker,
}

fn job(env: &Env, job: Job) -> napi::Result<Taken> {
    Ok(Taken {
        job: Some(vec![job.id as f64, job.attempt.into()]),
        ..records(env, &job.record.into())?
    })
}

impl Processor {
    fn running(&self) -> napi::Result<&Rc<Running>> {
        self.running.as_ref().ok_or_else(|| js(Error::closed()))
    }
}

#[napi]
impl Processor {
    /// Takes the fields of `Processing` as JSON.
    #[napi(constructor)]
    pub fn new(consumer: &Consumer, settings: String) -> napi::Result<Processor> {
        let settings = serde_json::from_str(&settings).map_err(|why| {
            js(Error::invalid(format!(
                "invalid processing settings: {why}"
            )))
        })?;
        let client = consumer.handle.client()?;
        let running = Running {
            processor: client.process(settings).map_err(js)?,
            _consumer: client,
        };
        Ok(Processor {
            running: Some(Rc::new(running)),
            waker: consumer.handle.waker(),
        })
    }

    /// The next thing to do, without waiting.
    #[napi]
    pub fn next(&self, env: &Env, consumer: &mut Consumer) -> napi::Result<Taken> {
        match self.running()?.processor.try_next().map_err(js)? {
            Some(Dispatch::Job(next)) => job(env, next),
            Some(Dispatch::Rebalance(change)) => Ok(rebalance(consumer.change.insert(change))),
            Some(Dispatch::Drained) => Ok(taken("drained")),
            None => Ok(taken("empty")),
        }
    }

    /// Waits until `next` may return something.
    #[napi]
    pub fn ready(&self) -> napi::Result<Task> {
        let running = self.running()?.clone();
        Ok(Task::unit(self.waker.clone(), async move {
            running.processor.ready().await
        }))
    }

    /// Finishes the record of a job, and returns the handler's next job.
    #[napi]
    pub fn complete(&self, env: &Env, id: i64) -> napi::Result<Option<Taken>> {
        let next = self.running()?.processor.complete(id as u64).map_err(js)?;
        next.map(|next| job(env, next)).transpose()
    }

    /// Returns whether the record of a failed job will be attempted again.
    #[napi]
    pub fn fail(&self, id: i64) -> napi::Result<bool> {
        self.running()?.processor.fail(id as u64).map_err(js)
    }

    /// Attempts the record of a failed job again, without using up a retry.
    #[napi]
    pub fn postpone(&self, id: i64) -> napi::Result<()> {
        self.running()?.processor.postpone(id as u64).map_err(js)
    }

    /// Fails if the consumer reads the topic.
    #[napi]
    pub fn check_dead_letter_topic(&self, topic: String) -> napi::Result<()> {
        self.running()?
            .processor
            .check_dead_letter_topic(&topic)
            .map_err(js)
    }

    /// Leaves the record of a job unfinished, and drains.
    #[napi]
    pub fn abandon(&self, id: i64) -> napi::Result<()> {
        self.running()?.processor.abandon(id as u64).map_err(js)
    }

    /// Drains.
    #[napi]
    pub fn stop(&self) -> napi::Result<()> {
        self.running()?.processor.stop().map_err(js)
    }

    /// Ends the processing. The consumer continues at the first unfinished records.
    #[napi]
    pub fn end(&mut self) -> napi::Result<()> {
        self.running
            .take()
            .map_or(Ok(()), |it| it.processor.end().map_err(js))
    }
}
