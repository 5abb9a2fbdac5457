//! `ottla.Delivery`, the pending result of a sent record.

use std::time::Duration;

use ottla::client;
use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;
use pyo3::types::PyList;

use super::awaitable::{Awaitable, Step};
use super::call::{Call, block};
use super::runtime::Runtime;
use super::values::{duration, raised};

/// The pending result of a record that a producer has accepted. Await it, or call `result()`.
#[pyclass(frozen, module = "ottla")]
pub struct Delivery {
    pub delivery: client::Delivery,
    pub runtime: Py<Runtime>,
}

/// Becomes a list of `Delivery` objects once the thread has the GIL.
pub struct Deliveries {
    pub deliveries: Vec<client::Delivery>,
    pub runtime: Py<Runtime>,
}

impl<'py> IntoPyObject<'py> for Deliveries {
    type Target = PyList;
    type Output = Bound<'py, PyList>;
    type Error = PyErr;

    fn into_pyobject(self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        let all = self.deliveries.into_iter().map(|delivery| Delivery {
            delivery,
            runtime: self.runtime.clone_ref(py),
        });
        PyList::new(py, all)
    }
}

impl Delivery {
    fn position(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let pending = || PyRuntimeError::new_err("the record has no result yet");
        let at = self.delivery.result().ok_or_else(pending)?;
        let at = at.map_err(raised)?;
        let class = &self.runtime.get().position;
        class.call1(py, (at.partition, at.offset))
    }
}

#[pymethods]
impl Delivery {
    /// Whether the record has been acknowledged or has failed.
    fn done(&self) -> bool {
        self.delivery.is_done()
    }

    /// Waits for the acknowledgement and returns the record's `Position`.
    #[pyo3(signature = (timeout=None))]
    fn result(&self, py: Python<'_>, timeout: Option<&Bound<'_, PyAny>>) -> PyResult<Py<PyAny>> {
        let seconds = |it| -> PyResult<f64> {
            let check = py.import("ottla._arguments")?;
            check.call_method1("timeout", (it,))?.extract()
        };
        let timeout = timeout.map(seconds).transpose()?;
        if !self.delivery.is_done() {
            let timeout = timeout.map_or(Duration::MAX, duration);
            block(py, self.delivery.done(timeout))?;
        }
        self.position(py)
    }

    fn __await__(slf: &Bound<'_, Self>) -> PyResult<Awaitable> {
        let py = slf.py();
        if slf.get().done() {
            return Ok(Step::Return(slf.get().position(py)?).into());
        }
        let this = slf.clone().unbind();
        let done = Call::new(async move { this.get().delivery.done(Duration::MAX).await });
        let event_loop = py.import("ottla._event_loop")?;
        let coroutine = event_loop.call_method1("delivered", (slf, done))?;
        Ok(Step::Delegate(coroutine.unbind()).into())
    }

    fn __repr__(&self) -> &'static str {
        match self.done() {
            true => "<ottla.Delivery done>",
            false => "<ottla.Delivery pending>",
        }
    }
}
