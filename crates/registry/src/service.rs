//! Runs the registry on an HTTP server.

use std::io;

use ottla_client::Level;
use ottla_operations::connection::Connection;
use ottla_web::{Api, ApiError, Audit, Context, Request, Response, Server, Service};

use crate::audit;
use crate::error::{Code, Result};
use crate::routes::{CONTENT_TYPE, Registry};
use crate::store::Store;

/// How long a broker may take to respond before the store looks for another leader.
const CALL_TIMEOUT_MS: u32 = 4000;

/// Starts the registry, and returns without waiting for the cluster. It reads and writes its topic
/// through `store`, and creates the topic with the first change.
pub fn serve(api: Api, store: Connection) -> io::Result<Server> {
    api.serve(move |context| Running(start(context, &store), context.audit.clone()))
}

/// The registry, or why its client's settings are invalid.
struct Running(Result<Registry>, Option<Audit>);

fn start(context: &Context, store: &Connection) -> Result<Registry> {
    let log = context.log.clone();
    let admin = store.admin().runtime(&context.runtime);
    let admin = admin
        .set("default.api.timeout.ms", CALL_TIMEOUT_MS)
        .set("retry.backoff.max.ms", 250);
    // The store reports an outage once, in its own words.
    let admin = admin
        .log(move |_, text| log(Level::Debug, text))
        .build()
        .map_err(|why| {
            (context.log)(
                Level::Error,
                &format!("the schema registry cannot start its client: {why}"),
            );
            Code::Store.with(format!("The registry cannot start its client: {why}"))
        })?;
    Ok(Registry::new(Store::new(admin, context.log.clone())))
}

impl Service for Running {
    const NAME: &'static str = "ottla-registry";
    const CONTENT_TYPE: &'static str = CONTENT_TYPE;

    async fn respond(&self, request: &Request) -> Result<Response, ApiError> {
        let registry = self.0.as_ref().map_err(Clone::clone)?;
        audit::observe(self.1.as_ref(), request, registry.respond(request)).await
    }

    async fn run(&self) {
        if let Ok(registry) = &self.0 {
            registry.store.run().await;
        }
    }
}
