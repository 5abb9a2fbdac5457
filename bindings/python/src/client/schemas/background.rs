//! A request to the registry on its own thread. Any number of threads and tasks may wait for it.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};

use ottla::client;
use ottla::schemas::{Error, ErrorKind, Result};
use pyo3::prelude::*;

use crate::client::values::locked;
use crate::error::schema_exception;

pub struct Background<T>(Arc<Mutex<State<T>>>);

struct State<T> {
    result: Option<Result<T>>,
    wakers: Vec<Waker>,
}

impl<T: Clone + Send + 'static> Background<T> {
    pub fn start(work: impl FnOnce() -> Result<T> + Send + 'static) -> PyResult<Background<T>> {
        let state = Arc::new(Mutex::new(State {
            result: None,
            wakers: Vec::new(),
        }));
        let shared = state.clone();
        let thread = std::thread::Builder::new().name("ottla-schemas".into());
        thread.spawn(move || {
            let bug = |_| {
                Err(Error::new(
                    ErrorKind::Schema,
                    "a bug in Ottla has caused a panic",
                ))
            };
            let result = catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(bug);
            let mut state = locked(&shared);
            state.result = Some(result);
            let wakers = std::mem::take(&mut state.wakers);
            drop(state);
            wakers.into_iter().for_each(Waker::wake);
        })?;
        Ok(Background(state))
    }

    pub fn has_ended(&self) -> bool {
        locked(&self.0).result.is_some()
    }

    /// Waits until there is a result. The future itself never fails.
    pub fn ended(&self) -> impl Future<Output = std::result::Result<(), client::Error>> + use<T> {
        let state = self.0.clone();
        poll_fn(move |context| {
            let mut state = locked(&state);
            if state.result.is_some() {
                return Poll::Ready(Ok(()));
            }
            if !state.wakers.iter().any(|it| it.will_wake(context.waker())) {
                state.wakers.push(context.waker().clone());
            }
            Poll::Pending
        })
    }

    /// The result of a request that has ended.
    pub fn result(&self) -> PyResult<T> {
        let result = locked(&self.0).result.clone();
        result
            .expect("the caller has waited for the end")
            .map_err(schema_exception)
    }
}
