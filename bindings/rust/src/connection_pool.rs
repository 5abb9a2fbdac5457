//! Sends the requests of the test helpers through Ottla's client, as raw requests without retries.
//!
//! The helpers use fixed versions, all of which exist since Kafka 3.0.

use std::sync::Mutex;

use bytes::Bytes;
use ottla_broker::FAULT_EXEMPT_CLIENT_ID;
use ottla_client::admin::{Raw, Route};
use ottla_client::{Admin, Blocking};
use ottla_protocol::ApiKey;

use crate::error::{Error, ErrorKind};
use crate::locked;
use crate::transport::Body;

/// The timeout of each request.
const TIMEOUT_MS: u32 = 30_000;

/// Starts clients on demand and keeps one that is idle. Concurrent requests get separate clients,
/// so that one that waits for a slow disk does not delay the others.
pub(crate) struct ConnectionPool {
    servers: String,
    /// The settings for logging in.
    login: Vec<(&'static str, String)>,
    /// The idle client, and the process that started it. A forked child must not use it.
    idle: Mutex<Option<(Admin, u32)>>,
}

impl ConnectionPool {
    pub(crate) fn new(servers: String, login: Vec<(&'static str, String)>) -> ConnectionPool {
        ConnectionPool {
            servers,
            login,
            idle: Mutex::new(None),
        }
    }

    /// Closes the idle client.
    pub(crate) fn disconnect(&self) {
        let idle = locked(&self.idle).take();
        drop(idle);
    }

    /// Sends a request and returns the body of the response.
    pub(crate) fn send(
        &self,
        route: Route,
        key: ApiKey,
        version: i16,
        body: Body<'_>,
    ) -> Result<Bytes, Error> {
        let body = ottla_protocol::data(body)
            .map_err(|error| Error::invalid(format!("cannot encode the {key} request: {error}")))?;
        let process = std::process::id();
        let idle = locked(&self.idle).take();
        let client = match idle {
            Some((client, owner)) if owner == process => client,
            _ => (self.login.iter())
                .fold(Admin::builder(&self.servers), |it, (key, value)| {
                    it.set(key, value)
                })
                .set("client.id", FAULT_EXEMPT_CLIENT_ID)
                .set("default.api.timeout.ms", TIMEOUT_MS)
                .log(|_, _| {})
                .build()?,
        };
        let response = client
            .run(Raw {
                route,
                key,
                version,
                body,
            })
            .wait();
        let response = response.map_err(|error| match error.kind() {
            ErrorKind::Network => Error::new(
                ErrorKind::Stopped,
                format!("{error}; the broker may have stopped"),
            ),
            _ => error.into(),
        })?;
        let surplus = locked(&self.idle).replace((client, process));
        drop(surplus);
        Ok(response)
    }
}
