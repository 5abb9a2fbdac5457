//! The native class behind `Admin`.

use napi::Env;
use napi_derive::napi;
use ottla::client::{self, Builder};

use super::handle::{Handle, metrics_json, status_json};
use super::task::{Task, js};
use super::wakeup::Wakeup;
use crate::values::Pair;

/// An admin client.
#[napi]
pub struct Admin {
    handle: Handle<client::Admin>,
}

#[napi]
impl Admin {
    /// Starts the client.
    #[napi(constructor)]
    pub fn new(
        env: &Env,
        wakeup: &Wakeup,
        servers: String,
        settings: Vec<Pair>,
    ) -> napi::Result<Admin> {
        let builder = (client::Admin::builder(&servers), settings);
        let handle = Handle::start(env, wakeup, builder, Builder::<client::Admin>::build)?;
        Ok(Admin { handle })
    }

    /// Runs an operation by its name, with its arguments as JSON.
    #[napi]
    pub fn run(&self, name: String, json: String) -> napi::Result<Task> {
        let output = self.handle.client()?.run_json(&name, &json).map_err(js)?;
        Ok(Task::new(self.handle.waker(), output))
    }

    /// The metrics, as JSON.
    #[napi]
    pub fn metrics(&self) -> napi::Result<String> {
        metrics_json(self.handle.client()?.metrics())
    }

    /// The status, as JSON.
    #[napi]
    pub fn status(&self) -> napi::Result<String> {
        status_json(self.handle.client()?.status())
    }

    /// Fails the running calls and closes the connections.
    #[napi]
    pub fn close(&self) -> napi::Result<Task> {
        let admin = self.handle.client()?;
        let close = async move { admin.close().await };
        Ok(Task::unit(self.handle.waker(), close))
    }

    /// Frees the closed client.
    #[napi]
    pub fn release(&mut self) {
        self.handle.release();
    }
}
