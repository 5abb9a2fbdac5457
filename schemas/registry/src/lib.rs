//! The Schema Registry: Confluent's REST API, with its state in the topic _schemas.
#![forbid(unsafe_code)]

use ottla_web::{Api, ApiError, Request, Response, Server, Service};

/// The topic that holds the registry's state.
pub const TOPIC: &str = "_schemas";

/// Starts to serve.
pub fn serve(
    api: Api,
    _store: ottla_operations::connection::Connection,
) -> std::io::Result<Server> {
    api.serve(|_| Routes)
}

struct Routes;

impl Service for Routes {
    const NAME: &'static str = "ottla-registry";
    const CONTENT_TYPE: &'static str = "application/vnd.schemaregistry.v1+json";

    async fn respond(&self, request: &Request) -> Result<Response, ApiError> {
        Err(request.not_found())
    }
}
