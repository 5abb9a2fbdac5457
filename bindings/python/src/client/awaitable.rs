//! A native coroutine that usually completes without suspending, so that `await producer.send()`
//! and `async for` need no Python frame and no `asyncio.Future`.

use std::sync::Mutex;

use pyo3::exceptions::{PyRuntimeError, PyStopIteration};
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::PyTuple;

use super::call::Call;
use super::values::locked;

/// After this many records without waiting, a client lets the event loop run other tasks.
pub const RECORDS_PER_YIELD: u32 = 256;

/// What the next step of an [`Awaitable`] does.
pub enum Step {
    /// Returns this result.
    Return(Py<PyAny>),
    /// Calls the function with the object. It runs only when awaited, so cancelling a task that
    /// has not started has no effect.
    Start(fn(&Bound<'_, PyAny>) -> PyResult<Step>, Py<PyAny>),
    /// Continues this Python coroutine.
    Delegate(Py<PyAny>),
    /// Starts this Python coroutine, which runs the call. A coroutine that is cancelled before it
    /// starts cannot cancel the call itself.
    Run(Py<PyAny>, Py<Call>),
}

/// It has the methods of a coroutine, which `asyncio.create_task` requires.
#[pyclass(frozen, module = "ottla._ottla")]
pub struct Awaitable(Mutex<Option<Step>>);

impl From<Step> for Awaitable {
    #[inline]
    fn from(step: Step) -> Awaitable {
        Awaitable(Mutex::new(Some(step)))
    }
}

impl Awaitable {
    #[inline]
    fn take(&self) -> Option<Step> {
        locked(&self.0).take()
    }

    /// Takes the coroutine, if there is one, in order to interrupt it.
    fn interrupt(&self) -> Option<Py<PyAny>> {
        match self.take()? {
            Step::Delegate(coroutine) => Some(coroutine),
            Step::Run(coroutine, call) => {
                call.get().cancel();
                Some(coroutine)
            }
            Step::Return(_) | Step::Start(..) => None,
        }
    }

    /// Keeps the coroutine if it has yielded.
    fn resumed(&self, coroutine: Py<PyAny>, result: PyResult<Py<PyAny>>) -> PyResult<Py<PyAny>> {
        if result.is_ok() {
            *locked(&self.0) = Some(Step::Delegate(coroutine));
        }
        result
    }
}

#[pymethods]
impl Awaitable {
    fn __await__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __next__(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let reused = || PyRuntimeError::new_err("cannot reuse an already awaited coroutine");
        let mut step = self.take().ok_or_else(reused)?;
        loop {
            match step {
                Step::Return(value) => return Err(PyStopIteration::new_err((value,))),
                Step::Start(start, object) => step = start(object.bind(py))?,
                Step::Delegate(coroutine) | Step::Run(coroutine, _) => {
                    let result = coroutine.call_method1(py, intern!(py, "send"), (py.None(),));
                    return self.resumed(coroutine, result);
                }
            }
        }
    }

    /// asyncio only ever sends `None`.
    fn send(&self, py: Python<'_>, _value: &Bound<'_, PyAny>) -> PyResult<Py<PyAny>> {
        self.__next__(py)
    }

    #[pyo3(signature = (*arguments))]
    fn throw(&self, py: Python<'_>, arguments: &Bound<'_, PyTuple>) -> PyResult<Py<PyAny>> {
        let Some(coroutine) = self.interrupt() else {
            let value = arguments.get_item(1).ok().filter(|it| !it.is_none());
            return Err(PyErr::from_value(
                value.map_or_else(|| arguments.get_item(0), Ok)?,
            ));
        };
        let result = coroutine.call_method1(py, "throw", arguments);
        self.resumed(coroutine, result)
    }

    fn close(&self, py: Python<'_>) -> PyResult<()> {
        if let Some(coroutine) = self.interrupt() {
            coroutine.call_method0(py, "close")?;
        }
        Ok(())
    }
}
