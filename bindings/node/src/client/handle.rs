//! Starts a client on the runtime of its Node environment, and drops it off the event loop.

use std::ops::Deref;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Waker;
use std::thread;

use napi::Env;
use ottla::client::{Builder, Error, Metrics, Runtime, Status};

use super::task::js;
use super::wakeup::{Signal, Wakeup};
use crate::values::Pair;

/// A client that is dropped on another thread, because that can block for seconds. Futures share
/// this instead of cloning the client, so that none of them drops the last clone.
pub(super) struct Detached<C: Send + 'static>(Option<C>);

impl<C: Send> Deref for Detached<C> {
    type Target = C;

    fn deref(&self) -> &C {
        self.0.as_ref().expect("the client is not being dropped")
    }
}

impl<C: Send> Drop for Detached<C> {
    fn drop(&mut self) {
        let client = self.0.take();
        // If no thread can be started, the client is dropped here, which is slower but correct.
        let _ = thread::Builder::new()
            .name("ottla-drop".into())
            .spawn(move || drop(client));
    }
}

/// A client, until JavaScript has closed and released it.
pub(super) struct Handle<C: Send + 'static> {
    client: Option<Rc<Detached<C>>>,
    pub(super) signal: Arc<Signal>,
}

impl<C: Send> Handle<C> {
    pub(super) fn start(
        env: &Env,
        wakeup: &Wakeup,
        (builder, settings): (Builder<C>, Vec<Pair>),
        build: fn(Builder<C>) -> Result<C, Error>,
    ) -> napi::Result<Handle<C>> {
        let (signal, log) = (wakeup.signal.clone(), wakeup.signal.clone());
        let builder = settings
            .iter()
            .fold(builder, |builder, it| builder.set(&it.name, &it.value))
            .runtime(&runtime(env)?)
            .log(move |level, text| log.log(level, text));
        let builder = wakeup.tokens.iter().fold(builder, Builder::token_requests);
        let client = Some(Rc::new(Detached(Some(build(builder).map_err(js)?))));
        Ok(Handle { client, signal })
    }

    pub(super) fn client(&self) -> napi::Result<Rc<Detached<C>>> {
        self.client.clone().ok_or_else(|| js(Error::closed()))
    }

    pub(super) fn waker(&self) -> Waker {
        self.signal.waker()
    }

    pub(super) fn release(&mut self) {
        self.client = None;
    }
}

/// The two threads that all clients of the main thread, or of one worker thread, share.
fn runtime(env: &Env) -> napi::Result<Runtime> {
    if let Some(runtime) = env.get_instance_data::<Runtime>()? {
        return Ok(runtime.clone());
    }
    let runtime = Runtime::start().map_err(js)?;
    env.set_instance_data(runtime.clone(), (), drop)?;
    Ok(runtime)
}

pub(super) fn status_json(status: Result<Status, Error>) -> napi::Result<String> {
    Ok(serde_json::json!(status.map_err(js)?).to_string())
}

pub(super) fn metrics_json(metrics: Result<Metrics, Error>) -> napi::Result<String> {
    Ok(serde_json::json!(metrics.map_err(js)?).to_string())
}
