//! The queue of delivery reports behind callbacks, spans and aiokafka's futures.

use std::sync::Arc;

use ottla::client;
use pyo3::prelude::*;

use super::call::Call;
use super::delivery::Delivery;
use super::values::{duration, raised};

/// The application's value, and either an error or the record's partition and offset.
type Report = (Py<PyAny>, Option<Py<PyAny>>, i32, i64);

/// The records whose results a producer has yet to report.
#[pyclass(frozen, generic, module = "ottla._ottla")]
pub struct Reports(pub(super) Arc<client::Reports<Py<PyAny>>>);

#[pymethods]
impl Reports {
    fn add(&self, delivery: &Delivery, value: Py<PyAny>) -> PyResult<()> {
        self.0.add(&delivery.delivery, value).map_err(raised)
    }

    fn observe(&self, delivery: &Delivery, value: Py<PyAny>) -> PyResult<()> {
        self.0.observe(&delivery.delivery, value).map_err(raised)
    }

    fn take(&self, py: Python<'_>) -> Vec<Report> {
        let report = |(value, result): (_, Result<client::Position, _>)| match result {
            Ok(at) => (value, None, at.partition, at.offset),
            Err(error) => (value, Some(raised(error).into_value(py).into_any()), -1, -1),
        };
        self.0.take().into_iter().map(report).collect()
    }

    fn ready(&self) -> Call {
        let reports = self.0.clone();
        Call::new(async move { reports.ready().await })
    }

    fn flushed(&self, seconds: f64) -> Call {
        let reports = self.0.clone();
        Call::new(async move { reports.flushed(duration(seconds)).await })
    }
}
