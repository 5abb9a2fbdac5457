//! The threads and the log queue that all clients of a process share.

use std::sync::Arc;

use ottla::LogLines;
use ottla::client::{self, Builder};
use pyo3::prelude::*;

use super::values::{Settings, duration, raised};
use crate::broker::of_logging;

/// `python/ottla/_runtime.py` creates one per process.
#[pyclass(frozen, module = "ottla._ottla")]
pub struct Runtime {
    threads: client::Runtime,
    log: Arc<LogLines>,
    /// The class `ottla.Position`. Importing it for each record would be slow.
    pub position: Py<PyAny>,
}

impl Runtime {
    /// Makes a client use this runtime and these settings.
    pub fn configure<C>(&self, builder: Builder<C>, settings: &Settings) -> Builder<C> {
        let log = self.log.clone();
        let builder = builder.runtime(&self.threads);
        let mut builder = builder.log(move |level, line| log.push(level, line));
        if let Some(requests) = &settings.1 {
            builder = builder.token_requests(&requests.get().0);
        }
        let settings = settings.0.iter();
        settings.fold(builder, |builder, (name, value)| builder.set(name, value))
    }

    #[inline]
    pub fn is_forked(&self) -> bool {
        self.threads.is_forked()
    }
}

#[pymethods]
impl Runtime {
    #[new]
    fn new(position: Py<PyAny>) -> PyResult<Runtime> {
        Ok(Runtime {
            threads: client::Runtime::start().map_err(raised)?,
            log: Arc::default(),
            position,
        })
    }

    /// Returns `None` once the log has ended and all lines have been read.
    fn log_lines(&self, py: Python<'_>, seconds: f64) -> Option<Vec<(u8, String)>> {
        let lines = py.detach(|| self.log.next(duration(seconds)))?.into_iter();
        let lines = lines.map(|(level, line)| (of_logging(level), line));
        Some(lines.collect())
    }

    fn end_log(&self) {
        self.log.end();
    }
}
