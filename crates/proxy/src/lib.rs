//! The HTTP API: produces and reads records, with the routes of Confluent's REST Proxy.
//! `docs/http.md` describes them.
//!
//! | Purpose | Modules |
//! |---|---|
//! | Clusters, topics and partitions | `listings` |
//! | Produce | `produce_v2`, `produce_v3`, `splitter`, `sender`, `producers`, `schemas`, `json_key` |
//! | Timestamps in v3 reports | `timestamps` |
//! | Pages and streams of records | `read`, `reader`, `failure` |
//!
//! Invariants:
//! - A record is reported as written only after the broker has acknowledged it.
//! - A produce request that the REST Proxy accepts has the REST Proxy's meaning, or is rejected.
//! - Every call to Kafka and to the registry uses the caller's own credentials.
#![forbid(unsafe_code)]

mod backend;
mod errors;
mod failure;
mod json_key;
mod limits;
mod listings;
mod produce_v2;
mod produce_v3;
mod producers;
mod read;
mod reader;
mod schemas;
mod sender;
mod splitter;
mod timestamps;

use hyper::Method;
use ottla_web::{Api, ApiError, RegistryAccess, Request, Response, Server, Service};

use backend::Backend;
pub use ottla_operations::records::Cursor;
pub use splitter::Splitter;

/// Starts to serve. Without `registry`, keys and values cannot use schemas.
/// With an `address`, it dials the registry there instead of at the host in its URL, which may exist
/// only outside of the container.
pub fn serve(
    api: Api,
    registry: Option<RegistryAccess>,
    address: Option<std::net::SocketAddr>,
) -> std::io::Result<Server> {
    let creates_topics = api.creates_topics();
    api.serve(move |_| Routes(Backend::new(registry.clone(), address, creates_topics)))
}

struct Routes(Backend);

impl Service for Routes {
    const NAME: &'static str = "ottla-http";
    const CONTENT_TYPE: &'static str = "application/json";

    async fn respond(&self, request: &Request) -> Result<Response, ApiError> {
        let (backend, path) = (&self.0, request.path());
        // Confluent Cloud serves v3 under this prefix.
        let path = match &path[..] {
            ["kafka", rest @ ..] if rest.first() == Some(&"v3") => rest,
            path => path,
        };
        match (&request.method, path) {
            (&Method::POST, ["topics", topic]) => {
                produce_v2::produce(backend, request, topic, None).await
            }
            (&Method::POST, ["topics", topic, "partitions", partition]) => {
                produce_v2::produce(backend, request, topic, Some(partition)).await
            }
            (&Method::POST, ["v3", "clusters", cluster, "topics", topic, "records"]) => {
                produce_v3::produce(backend, request, cluster, topic).await
            }
            (&Method::GET, ["topics", topic, "records"]) => {
                read::page(backend, request, topic).await
            }
            (&Method::GET, ["topics", topic, "events"]) => {
                read::events(backend, request, topic).await
            }
            (&Method::GET, ["v3", "clusters", _, "topics", _, "records"]) => {
                Err(request.method_not_allowed())
            }
            (&Method::GET, ["v3", "clusters", rest @ ..]) => listings::v3(request, rest).await,
            (&Method::POST, ["topics", _, "records"]) => {
                let why = "this path only reads: produce with POST /topics/TOPIC or POST \
                           /v3/clusters/CLUSTER/topics/TOPIC/records";
                Err(ApiError::new(405, why))
            }
            (
                _,
                [
                    "subjects" | "schemas" | "compatibility" | "config" | "mode",
                    ..,
                ],
            ) => {
                let why = "this is the HTTP API: send this request to the Schema Registry's port";
                Err(ApiError::new(404, why))
            }
            (&Method::GET, _) => listings::v2(request, path).await,
            (_, ["consumers", ..]) => {
                let why = "consumer instances are not supported: read /topics/TOPIC/records or \
                           /topics/TOPIC/events";
                Err(ApiError::new(404, why))
            }
            (_, [] | ["brokers"] | ["topics", ..] | ["v3", "clusters", ..]) => {
                Err(request.method_not_allowed())
            }
            _ => Err(request.not_found()),
        }
    }
}
