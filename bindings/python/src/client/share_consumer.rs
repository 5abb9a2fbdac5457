//! The native base class of `ottla.ShareConsumer` and `ottla.aio.ShareConsumer`. Waiting never
//! takes records, so an interrupted or cancelled wait cannot lead to accepting one.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use ottla::client::{self, Acknowledgement, CommitFailures, Error};
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyTuple};
use pyo3::{PyTraverseError, PyVisit};

use super::call::Call;
use super::consumer::Polling;
use super::records::{Batch, ConsumerRecord, Deserializers};
use super::runtime::Runtime;
use super::values::{self, Settings, Status, duration, locked, not_started, raised};

/// The methods that both share consumers share.
#[pyclass(frozen, subclass, generic, module = "ottla._ottla")]
#[derive(Default)]
pub struct ShareConsumer {
    started: Mutex<Option<Arc<Started>>>,
    /// Whether a thread or task is inside a poll.
    is_polling: Arc<AtomicBool>,
}

struct Started {
    client: client::ShareConsumer,
    deserializers: Deserializers,
}

impl ShareConsumer {
    fn started(&self) -> PyResult<Arc<Started>> {
        locked(&self.started).clone().ok_or_else(not_started)
    }

    fn with<T>(&self, call: impl FnOnce(&Started) -> Result<T, Error>) -> PyResult<T> {
        call(&*self.started()?).map_err(raised)
    }

    fn acknowledge(&self, record: &ConsumerRecord, kind: Acknowledgement) -> PyResult<()> {
        let (id, offset) = (record.record.topic_partition(), record.record.offset());
        self.with(|it| it.client.acknowledge(id, offset, kind))
    }
}

impl Started {
    fn batch(&self, py: Python<'_>, batch: client::Batch) -> Batch {
        Batch::new(batch, None, self.deserializers.clone_ref(py))
    }
}

#[pymethods]
impl ShareConsumer {
    /// The arguments are for the `__init__` of the Python subclass.
    #[new]
    #[pyo3(signature = (*_args, **_kwargs))]
    fn new(_args: &Bound<'_, PyTuple>, _kwargs: Option<&Bound<'_, PyDict>>) -> ShareConsumer {
        ShareConsumer::default()
    }

    /// Marks a record as processed.
    fn accept(&self, record: &ConsumerRecord) -> PyResult<()> {
        self.acknowledge(record, Acknowledgement::Accept)
    }

    /// Makes the group deliver a record again, unless it has reached the delivery limit.
    fn release(&self, record: &ConsumerRecord) -> PyResult<()> {
        self.acknowledge(record, Acknowledgement::Release)
    }

    /// Gives up on a record. The broker writes it to the group's dead-letter topic, if it has one.
    fn reject(&self, record: &ConsumerRecord) -> PyResult<()> {
        self.acknowledge(record, Acknowledgement::Reject)
    }

    /// Restarts the lock of a record on which the application is still working.
    fn renew(&self, record: &ConsumerRecord) -> PyResult<()> {
        self.acknowledge(record, Acknowledgement::Renew)
    }

    /// Ends iteration and all polls. It is safe to call from a signal handler or from another thread.
    fn stop(&self) -> PyResult<()> {
        self.with(|it| it.client.stop())
    }

    /// Whether `stop` has been called.
    #[getter]
    fn stopped(&self) -> PyResult<bool> {
        self.with(|it| it.client.is_stopped())
    }

    fn _start(
        &self,
        runtime: &Runtime,
        settings: Settings,
        deserializers: [Option<Py<PyAny>>; 2],
    ) -> PyResult<()> {
        let builder = runtime.configure(client::ShareConsumer::builder(""), &settings);
        let started = Started {
            client: builder.build().map_err(raised)?,
            deserializers: Deserializers(deserializers),
        };
        let earlier = locked(&self.started).replace(Arc::new(started));
        drop(earlier);
        Ok(())
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        match self.started.try_lock().as_deref() {
            Ok(Some(started)) => started.deserializers.traverse(&visit),
            _ => Ok(()),
        }
    }

    fn _polling(&self) -> Polling {
        Polling(self.is_polling.clone())
    }

    fn _finish(&self) -> PyResult<()> {
        self.with(|it| it.client.finish())
    }

    fn _release_unfinished(&self) -> PyResult<()> {
        self.with(|it| it.client.release_unfinished())
    }

    fn _check_idle(&self, seconds: f64) -> PyResult<()> {
        self.with(|it| it.client.check_idle(duration(seconds)))
    }

    fn _take_record(&self, py: Python<'_>) -> PyResult<Option<ConsumerRecord>> {
        self.with(|it| {
            let record = it.client.try_poll_record()?;
            Ok(record.map(|record| ConsumerRecord::new(py, record, &it.deserializers)))
        })
    }

    fn _take_batch(&self, py: Python<'_>, most: Option<usize>) -> PyResult<Option<Batch>> {
        self.with(|it| {
            let most = most.unwrap_or(it.client.max_poll_records());
            Ok(it.client.try_poll(most)?.map(|batch| it.batch(py, batch)))
        })
    }

    fn _empty_batch(&self, py: Python<'_>) -> PyResult<Batch> {
        self.with(|it| Ok(it.batch(py, client::Batch::default())))
    }

    fn _readable(&self, seconds: f64) -> PyResult<Call> {
        let (client, timeout) = (self.started()?.client.clone(), duration(seconds));
        Ok(Call::new(async move { client.readable(timeout).await }))
    }

    fn _subscribe(&self, topics: Vec<String>) -> PyResult<()> {
        self.with(|it| it.client.subscribe(topics.iter().map(String::as_str)))
    }

    fn _ready(&self, seconds: f64) -> PyResult<Call> {
        let (client, timeout) = (self.started()?.client.clone(), duration(seconds));
        Ok(Call::new(async move { client.ready(timeout).await }))
    }

    fn _commit(&self) -> PyResult<Call> {
        let commit = self.started()?.client.commit();
        Ok(Call::new(async { commit.await.map(Failures) }))
    }

    fn _close(&self, seconds: f64) -> PyResult<Call> {
        let (client, timeout) = (self.started()?.client.clone(), duration(seconds));
        Ok(Call::new(async move { client.close(timeout).await }))
    }

    fn _metrics(&self) -> PyResult<String> {
        values::metrics(self.started()?.client.metrics())
    }

    fn _status(&self) -> PyResult<Status> {
        values::status(self.started()?.client.status())
    }
}

/// Becomes a dictionary of `(topic, partition)` pairs and their `KafkaError`.
struct Failures(CommitFailures);

impl<'py> IntoPyObject<'py> for Failures {
    type Target = PyDict;
    type Output = Bound<'py, PyDict>;
    type Error = PyErr;

    fn into_pyobject(self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        let failures = PyDict::new(py);
        for (id, error) in self.0 {
            failures.set_item((&*id.topic, id.partition), raised(error).into_value(py))?;
        }
        Ok(failures)
    }
}
