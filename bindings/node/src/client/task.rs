//! A future of the client that JavaScript polls. It occupies no thread while it waits.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use napi_derive::napi;
use ottla::client::Error;

use crate::call::to_js_error;

/// A future that stays on the JavaScript thread.
pub(super) type Local<T> = Pin<Box<dyn Future<Output = Result<T, Error>>>>;

/// A call in progress. Its result is JSON.
#[napi]
pub struct Task {
    future: Option<Local<String>>,
    waker: Waker,
}

impl Task {
    pub(super) fn new(
        waker: Waker,
        future: impl Future<Output = Result<String, Error>> + 'static,
    ) -> Task {
        let future: Option<Local<String>> = Some(Box::pin(future));
        Task { future, waker }
    }

    /// A task without a result.
    pub(super) fn unit(
        waker: Waker,
        future: impl Future<Output = Result<(), Error>> + 'static,
    ) -> Task {
        Task::new(waker, async { future.await.map(|()| "null".into()) })
    }
}

#[napi]
impl Task {
    /// Returns the result, or null if the client's wakeup has to be awaited first.
    #[napi]
    pub fn poll(&mut self) -> napi::Result<Option<String>> {
        let future = self.future.as_mut().ok_or_else(|| js(Error::closed()))?;
        let Poll::Ready(result) = future.as_mut().poll(&mut Context::from_waker(&self.waker))
        else {
            return Ok(None);
        };
        self.future = None;
        result.map(Some).map_err(js)
    }

    /// Stops waiting.
    #[napi]
    pub fn cancel(&mut self) {
        self.future = None;
    }
}

/// Converts an error of the client.
pub(super) fn js(error: Error) -> napi::Error {
    to_js_error(&error.into())
}

/// JavaScript has checked that the number is not negative, so only a huge one does not fit.
pub(super) fn timeout(ms: f64) -> Duration {
    Duration::try_from_secs_f64(ms / 1000.0).unwrap_or(Duration::MAX)
}
