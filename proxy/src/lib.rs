//! The HTTP API: produces and reads records, with the routes of Confluent's REST Proxy.
#![forbid(unsafe_code)]

use ottla_web::{Api, ApiError, Request, Response, Server, Service};

/// Starts to serve.
pub fn serve(api: Api) -> std::io::Result<Server> {
    api.serve(|_| Routes)
}

struct Routes;

impl Service for Routes {
    const NAME: &'static str = "ottla-http";
    const CONTENT_TYPE: &'static str = "application/json";

    async fn respond(&self, request: &Request) -> Result<Response, ApiError> {
        Err(request.not_found())
    }
}
