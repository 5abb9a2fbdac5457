//! The native class behind `Consumer.process`.

use std::sync::Arc;

use ottla::client::{self, Dispatch, Error};
use pyo3::prelude::*;

use super::call::Call;
use super::consumer::Consumer;
use super::records::ConsumerRecord;
use super::values::raised;

/// The id of a job, its record and its attempt.
type Job = (u64, ConsumerRecord, u32);

/// One run of concurrent processing.
#[pyclass(frozen, generic, module = "ottla._ottla")]
pub struct Processor {
    processor: Arc<client::Processor>,
    consumer: Py<Consumer>,
}

impl Processor {
    fn job(&self, py: Python<'_>, job: client::Job) -> PyResult<Job> {
        Ok((
            job.id,
            self.consumer.get().record(py, job.record)?,
            job.attempt,
        ))
    }
}

#[pymethods]
impl Processor {
    /// Takes the fields of `Processing` as JSON.
    #[new]
    fn new(consumer: Py<Consumer>, settings: &str) -> PyResult<Processor> {
        let settings = serde_json::from_str(settings).map_err(|why| {
            raised(Error::invalid(format!(
                "invalid processing settings: {why}"
            )))
        })?;
        let processor = consumer.get().client()?.process(settings).map_err(raised)?;
        Ok(Processor {
            processor: Arc::new(processor),
            consumer,
        })
    }

    /// Returns `job`, `rebalance`, `drained` or `wait`, and the job if there is one.
    fn next(&self, py: Python<'_>) -> PyResult<(&'static str, Option<Job>)> {
        Ok(match self.processor.try_next().map_err(raised)? {
            Some(Dispatch::Job(job)) => ("job", Some(self.job(py, job)?)),
            Some(Dispatch::Rebalance(change)) => {
                self.consumer.get().set_rebalance(change)?;
                ("rebalance", None)
            }
            Some(Dispatch::Drained) => ("drained", None),
            None => ("wait", None),
        })
    }

    fn ready(&self) -> Call {
        let processor = self.processor.clone();
        Call::new(async move { processor.ready().await })
    }

    fn complete(&self, py: Python<'_>, job: u64) -> PyResult<Option<Job>> {
        let next = self.processor.complete(job).map_err(raised)?;
        next.map(|job| self.job(py, job)).transpose()
    }

    fn fail(&self, job: u64) -> PyResult<bool> {
        self.processor.fail(job).map_err(raised)
    }

    fn postpone(&self, job: u64) -> PyResult<()> {
        self.processor.postpone(job).map_err(raised)
    }

    fn check_dead_letter_topic(&self, topic: &str) -> PyResult<()> {
        self.processor
            .check_dead_letter_topic(topic)
            .map_err(raised)
    }

    fn abandon(&self, job: u64) -> PyResult<()> {
        self.processor.abandon(job).map_err(raised)
    }

    fn stop(&self) -> PyResult<()> {
        self.processor.stop().map_err(raised)
    }

    fn end(&self) -> PyResult<()> {
        self.processor.end().map_err(raised)
    }
}
