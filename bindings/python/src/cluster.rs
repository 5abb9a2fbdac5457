//! The native class behind `ottla.Cluster`.

use ottla::Error;
use pyo3::prelude::*;

use crate::error::exception;
use crate::values::{self, Bytes, Group, Record, Topic};
use crate::wait::Wait;

/// An external cluster.
#[pyclass(frozen)]
pub struct Cluster(ottla::Cluster);

impl Cluster {
    fn call<T: Send>(
        &self,
        py: Python<'_>,
        call: impl FnOnce(&ottla::Cluster) -> Result<T, Error> + Send,
    ) -> PyResult<T> {
        py.detach(|| call(&self.0))
            .map_err(|error| exception(py, &error))
    }
}

#[pymethods]
impl Cluster {
    #[new]
    fn new(py: Python<'_>, bootstrap: &str) -> PyResult<Cluster> {
        let cluster = py.detach(|| ottla::Cluster::connect(bootstrap));
        cluster.map(Cluster).map_err(|error| exception(py, &error))
    }

    #[getter]
    fn bootstrap(&self) -> &str {
        self.0.bootstrap()
    }

    fn create_topic(
        &self,
        py: Python<'_>,
        name: &str,
        partitions: i32,
        settings: Vec<(String, String)>,
    ) -> PyResult<()> {
        self.call(py, |cluster| {
            cluster.create_topic(name, partitions, &values::pairs(&settings))
        })
    }

    fn topics(&self, py: Python<'_>) -> PyResult<Vec<Topic>> {
        self.call(py, ottla::Cluster::topics).map(values::topics)
    }

    #[expect(
        clippy::too_many_arguments,
        reason = "the keywords of the Python method"
    )]
    fn produce(
        &self,
        py: Python<'_>,
        topic: &str,
        value: Bytes,
        key: Bytes,
        headers: Vec<(String, Bytes)>,
        timestamp: Option<i64>,
        partition: Option<i32>,
    ) -> PyResult<(i32, i64)> {
        let message = values::message(value, key, headers, timestamp, partition);
        let at = self.call(py, |cluster| cluster.produce(topic, message))?;
        Ok((at.partition, at.offset))
    }

    fn page<'py>(
        &self,
        py: Python<'py>,
        topic: &str,
        partition: i32,
        offset: i64,
    ) -> PyResult<Vec<Record<'py>>> {
        let page = self.call(py, |cluster| cluster.page(topic, partition, offset))?;
        Ok(values::records(py, page))
    }

    fn groups(&self, py: Python<'_>) -> PyResult<Vec<Group>> {
        self.call(py, ottla::Cluster::groups).map(values::groups)
    }

    fn expire_member(&self, py: Python<'_>, group: &str, client_id: &str) -> PyResult<()> {
        self.call(py, |cluster| cluster.expire_member(group, client_id))
    }

    fn topic(&self, py: Python<'_>, name: &str) -> PyResult<Topic> {
        self.call(py, |cluster| cluster.topic(name))
            .map(values::topic)
    }

    fn poll(&self, py: Python<'_>, wait: &Wait) -> PyResult<bool> {
        self.call(py, |cluster| wait.step(|wait| cluster.poll(wait)))
    }

    fn reset(&self, py: Python<'_>) -> PyResult<()> {
        self.call(py, ottla::Cluster::reset)
    }
}
