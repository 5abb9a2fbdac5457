//! Runs the client's futures for Python: on a blocked thread, or step by step in an event loop.

use std::pin::{Pin, pin};
use std::sync::Mutex;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use ottla::client::{Blocking, Error};
use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;
use pyo3::{IntoPyObjectExt, intern};

use super::signal::Signal;
use super::values::{locked, raised};

/// The longest that a signal handler waits for a blocked call.
const SIGNAL_INTERVAL: Duration = Duration::from_millis(50);

/// Waits without the GIL, and under gevent lets the other greenlets run. An exception from a signal
/// handler or from gevent drops the future.
pub fn block<T: Send, F>(py: Python<'_>, future: F) -> PyResult<T>
where
    F: Future<Output = Result<T, Error>> + Send,
{
    let mut future = pin!(future);
    // The call starts before another thread can get the GIL, so a flush covers the sends before it.
    let mut poll = |waker: &Waker| future.as_mut().poll(&mut Context::from_waker(waker));
    if let Poll::Ready(result) = poll(Waker::noop()) {
        return result.map_err(raised);
    }
    let gevent = py.import(intern!(py, "ottla._gevent"))?;
    let waiter = gevent.call_method0(intern!(py, "waiter"))?;
    if waiter.is_none() {
        return block_thread(py, future);
    }
    let (signal, token, wait): (Bound<'_, Signal>, u64, Bound<'_, PyAny>) = waiter.extract()?;
    let waker = signal.get().waker(token);
    loop {
        match poll(&waker) {
            Poll::Ready(result) => return result.map_err(raised),
            Poll::Pending => wait.call1((token,))?,
        };
    }
}

fn block_thread<T: Send, F>(py: Python<'_>, mut future: Pin<&mut F>) -> PyResult<T>
where
    F: Future<Output = Result<T, Error>> + Send,
{
    loop {
        match py.detach(|| F::wait_for(future.as_mut(), SIGNAL_INTERVAL)) {
            Poll::Ready(result) => return result.map_err(raised),
            Poll::Pending => py.check_signals()?,
        }
    }
}

/// A result that becomes a Python object once the thread has the GIL.
type Output = Box<dyn FnOnce(Python<'_>) -> PyResult<Py<PyAny>> + Send>;
type Boxed = Pin<Box<dyn Future<Output = Result<Output, Error>> + Send>>;

/// An operation that may wait. It runs once.
#[pyclass(frozen, generic, module = "ottla._ottla")]
pub struct Call(Mutex<Option<Boxed>>);

impl Call {
    pub fn new<T>(future: impl Future<Output = Result<T, Error>> + Send + 'static) -> Call
    where
        T: for<'py> IntoPyObject<'py> + Send + 'static,
    {
        Call(Mutex::new(Some(Box::pin(async {
            let value = future.await?;
            Ok(Box::new(move |py: Python<'_>| value.into_py_any(py)) as Output)
        }))))
    }

    fn take(&self) -> PyResult<Boxed> {
        let future = locked(&self.0).take();
        future.ok_or_else(|| PyRuntimeError::new_err("the call has already ended"))
    }
}

#[pymethods]
impl Call {
    fn wait(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        block(py, self.take()?)?(py)
    }

    /// Like `wait`, for a finalizer, which must not switch greenlets.
    fn block_thread(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        block_thread(py, pin!(self.take()?))?(py)
    }

    /// Returns the result in a tuple, or `None` if `signal` will report the token later.
    fn poll(&self, py: Python<'_>, signal: &Signal, token: u64) -> PyResult<Option<(Py<PyAny>,)>> {
        let (mut future, waker) = (self.take()?, signal.waker(token));
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(result) => Ok(Some((result.map_err(raised)?(py)?,))),
            Poll::Pending => {
                *locked(&self.0) = Some(future);
                Ok(None)
            }
        }
    }

    pub fn cancel(&self) {
        let future = locked(&self.0).take();
        drop(future);
    }
}
