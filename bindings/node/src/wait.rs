//! A wait in progress. JavaScript advances it step by step, so that it needs no timer and never
//! occupies a thread of libuv's pool for long.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use napi::bindgen_prelude::AsyncTask;
use napi_derive::napi;

use crate::broker::Broker;
use crate::call::{Call, to_js_error};

/// A condition with a timeout.
#[napi]
pub struct Wait {
    wait: Arc<Mutex<ottla::Wait>>,
}

/// JavaScript has checked that the number is not negative, so only infinity does not fit.
fn timeout(ms: f64) -> Duration {
    Duration::try_from_secs_f64(ms / 1000.0).unwrap_or(Duration::MAX)
}

impl From<ottla::Wait> for Wait {
    fn from(wait: ottla::Wait) -> Wait {
        let wait = Arc::new(Mutex::new(wait));
        Wait { wait }
    }
}

#[napi]
impl Wait {
    /// Waits for records in a state, or in any state.
    #[napi(factory)]
    pub fn records(
        topic: String,
        count: u32,
        state: Option<String>,
        ms: f64,
    ) -> napi::Result<Wait> {
        let state = state.as_deref().map(str::parse).transpose();
        let state = state.map_err(|error| to_js_error(&error))?;
        Ok(ottla::Wait::records(&topic, count as usize, state, timeout(ms)).into())
    }

    /// Waits for a group's assignment.
    #[napi(factory)]
    pub fn assignment(group: String, members: u32, ms: f64) -> Wait {
        ottla::Wait::assignment(&group, members as usize, timeout(ms)).into()
    }

    /// Waits for a group to catch up.
    #[napi(factory)]
    pub fn caught_up(group: String, ms: f64) -> Wait {
        ottla::Wait::caught_up(&group, timeout(ms)).into()
    }

    /// Advances the wait and resolves to whether its condition holds.
    #[napi]
    pub fn poll(&self, broker: &Broker) -> AsyncTask<Call<bool>> {
        let wait = self.wait.clone();
        broker.call(move |broker| {
            broker.poll(&mut wait.lock().unwrap_or_else(PoisonError::into_inner))
        })
    }
}
