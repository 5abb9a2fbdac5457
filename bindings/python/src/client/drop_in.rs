//! The per-record path of `ottla.compat.aiokafka`: it returns records as instances of aiokafka's own
//! class, and finishes them immediately, as aiokafka does.

use ottla::client::{self, Chunk, Entry};
use pyo3::prelude::*;
use pyo3::types::{PyString, PyTuple};

use super::call::Call;
use super::consumer::{Consumer, callback};
use super::values::{self, Partition, duration, raised};

/// Another view of a consumer.
#[pyclass(frozen, module = "ottla._ottla")]
pub struct DropInConsumer {
    client: client::Consumer,
    class: Py<PyAny>,
}

impl DropInConsumer {
    #[inline]
    fn record<'py>(
        &self,
        topic: &Bound<'py, PyString>,
        chunk: &Chunk,
        it: &Entry,
    ) -> PyResult<Bound<'py, PyAny>> {
        let py = topic.py();
        let headers = match it.header_count {
            0 => PyTuple::empty(py),
            _ => {
                let all = chunk
                    .headers(it)
                    .map(|it| (String::from_utf8_lossy(it.key), it.value));
                PyTuple::new(py, all.collect::<Vec<_>>())?
            }
        };
        self.class.bind(py).call1((
            topic,
            chunk.partition().partition,
            it.offset,
            it.timestamp,
            i32::from(it.is_log_append_time),
            chunk.bytes(it.key),
            chunk.bytes(it.value),
            py.None(),
            it.key.len,
            it.value.len,
            headers,
        ))
    }
}

#[pymethods]
impl DropInConsumer {
    #[new]
    fn new(consumer: &Consumer, class: Py<PyAny>) -> PyResult<DropInConsumer> {
        let client = consumer.client()?;
        client.listen_for_generations().map_err(raised)?;
        Ok(DropInConsumer { client, class })
    }

    fn take_one<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        let record = self
            .client
            .take_finished(|it| it.poll_record())
            .map_err(raised)?;
        let convert = |it: client::ConsumerRecord| {
            self.record(&PyString::new(py, it.topic()), it.chunk(), it.entry())
        };
        record.map(convert).transpose()
    }

    /// Returns runs of records of one partition each.
    fn take_many<'py>(
        &self,
        py: Python<'py>,
        most: usize,
    ) -> PyResult<Vec<Vec<Bound<'py, PyAny>>>> {
        let batch = self
            .client
            .take_finished(|it| it.poll_batch(most))
            .map_err(raised)?;
        let slices = batch.iter().flat_map(|it| it.slices()).map(|slice| {
            let topic = PyString::new(py, &slice.chunk().partition().topic);
            slice
                .entries()
                .iter()
                .map(|it| self.record(&topic, slice.chunk(), it))
                .collect()
        });
        slices.collect()
    }

    /// The high watermark, the last stable offset, and the seconds since the fetch.
    fn last_fetch(&self, partition: Partition) -> PyResult<Option<(i64, i64, f64)>> {
        let found = self
            .client
            .last_fetch(&values::partition(partition))
            .map_err(raised)?;
        Ok(found.map(|it| {
            (
                it.high_watermark,
                it.last_stable_offset,
                it.age.as_secs_f64(),
            )
        }))
    }

    fn has_records(&self, seconds: f64) -> Call {
        let client = self.client.clone();
        Call::new(async move { client.has_records(duration(seconds)).await })
    }

    fn next_rebalance(&self) -> Call {
        let client = self.client.clone();
        Call::new(async move { Ok(callback(&client.next_rebalance().await?)) })
    }

    fn end_rebalance(&self) -> PyResult<()> {
        self.client.end_rebalance().map_err(raised)
    }
}
