//! A wait in progress. Python advances it step by step, so that signals and cancellation work.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use ottla::Error;
use pyo3::prelude::*;

use crate::error::exception;

/// A condition with a timeout.
#[pyclass(frozen)]
pub struct Wait(Mutex<ottla::Wait>);

impl Wait {
    /// Advances the wait with a broker's or a cluster's `poll`.
    pub fn step(
        &self,
        poll: impl FnOnce(&mut ottla::Wait) -> Result<bool, Error>,
    ) -> Result<bool, Error> {
        poll(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// Python has checked that the number is not negative, so only infinity does not fit.
fn timeout(seconds: f64) -> Duration {
    Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX)
}

#[pymethods]
impl Wait {
    #[staticmethod]
    fn records(
        py: Python<'_>,
        topic: &str,
        count: usize,
        state: Option<&str>,
        seconds: f64,
    ) -> PyResult<Wait> {
        let state = state.map(str::parse).transpose();
        let state = state.map_err(|error| exception(py, &error))?;
        let wait = ottla::Wait::records(topic, count, state, timeout(seconds));
        Ok(Wait(Mutex::new(wait)))
    }

    #[staticmethod]
    fn assignment(group: &str, members: usize, seconds: f64) -> Wait {
        let wait = ottla::Wait::assignment(group, members, timeout(seconds));
        Wait(Mutex::new(wait))
    }

    #[staticmethod]
    fn caught_up(group: &str, seconds: f64) -> Wait {
        Wait(Mutex::new(ottla::Wait::caught_up(group, timeout(seconds))))
    }
}
