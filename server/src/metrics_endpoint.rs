//! The HTTP endpoints of `--metrics`: `/metrics`, `/healthz` and `/readyz`.
//!
//! `/healthz` reports whether the broker thread responds, even if it is not ready. `/readyz`
//! reports whether clients should use the node, and why not. At most [`CONNECTIONS`] connections
//! are open, each for at most [`CONNECTION_TIMEOUT`].

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

use crate::health::{Health, Unresponsive};
use crate::metrics::Snapshot;
use crate::node_control::NodeControl;

/// The most concurrent connections: enough for a few scrapers and probes.
pub const CONNECTIONS: usize = 16;
/// How long a connection may stay open.
pub const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);

/// Serves the endpoints until the listener's task is dropped.
pub async fn serve(listener: TcpListener, node: Arc<dyn NodeControl>) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS));
    let health = Health::new(node.clone());
    loop {
        let Ok(permit) = permits.clone().acquire_owned().await else {
            return;
        };
        match listener.accept().await {
            Ok((stream, _)) => {
                let (node, health) = (node.clone(), health.clone());
                tokio::task::spawn_local(async move {
                    serve_connection(stream, node, health).await;
                    drop(permit);
                });
            }
            Err(why) => {
                // Usually the process is out of file descriptors; an immediate retry would spin.
                tracing::warn!("metrics: cannot accept a connection: {why}");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

async fn serve_connection(stream: TcpStream, node: Arc<dyn NodeControl>, health: Health) {
    let pages = service_fn(move |request| respond(request, node.clone(), health.clone()));
    let connection =
        hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), pages);
    if let Ok(Err(why)) = tokio::time::timeout(CONNECTION_TIMEOUT, connection).await {
        tracing::debug!("metrics: connection failed: {why}");
    }
}

async fn respond(
    request: Request<Incoming>,
    node: Arc<dyn NodeControl>,
    health: Health,
) -> Result<Response<Full<Bytes>>, Infallible> {
    if request.method() != Method::GET && request.method() != Method::HEAD {
        let mut rejection = page(
            StatusCode::METHOD_NOT_ALLOWED,
            PLAIN,
            "method not allowed; use GET or HEAD\n".to_owned(),
        );
        rejection
            .headers_mut()
            .insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
        return Ok(rejection);
    }
    Ok(match request.uri().path() {
        "/metrics" => match scrape(node).await {
            Some(snapshot) => page(
                StatusCode::OK,
                content_type_for(&request),
                snapshot.into_text(),
            ),
            None => page(
                StatusCode::SERVICE_UNAVAILABLE,
                PLAIN,
                "the node has stopped\n".to_owned(),
            ),
        },
        "/healthz" => probe("alive", health.unready().await.map(|_| None)),
        "/readyz" if request.uri().query() == Some("ignore=full-disk") => {
            probe("ready", health.unready_for_reads().await)
        }
        "/readyz" => probe("ready", health.unready().await),
        _ => page(
            StatusCode::NOT_FOUND,
            PLAIN,
            "not found; use /metrics, /healthz or /readyz\n".to_owned(),
        ),
    })
}

/// The response to a probe for `state`, given the reason why the node is not in that state.
fn probe(state: &str, reason: Result<Option<String>, Unresponsive>) -> Response<Full<Bytes>> {
    let hung = "the broker thread does not respond; restart the node if this persists";
    match reason.unwrap_or_else(|_| Some(hung.to_owned())) {
        None => page(StatusCode::OK, PLAIN, format!("{state}\n")),
        Some(why) => page(
            StatusCode::SERVICE_UNAVAILABLE,
            PLAIN,
            format!("not {state}: {why}\n"),
        ),
    }
}

/// Collects the metrics on another thread: that blocks, and this thread also handles signals.
async fn scrape(node: Arc<dyn NodeControl>) -> Option<Snapshot> {
    let mut snapshot = tokio::task::spawn_blocking(move || node.snapshot())
        .await
        .ok()??;
    snapshot.add_process();
    Some(snapshot)
}

const PLAIN: &str = "text/plain; charset=utf-8";
const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The body is valid in both formats, so only the content type depends on the `Accept` header.
fn content_type_for(request: &Request<Incoming>) -> &'static str {
    let accept = request
        .headers()
        .get(hyper::header::ACCEPT)
        .and_then(|value| value.to_str().ok());
    if accept.is_some_and(|accept| accept.contains("application/openmetrics-text")) {
        OPEN_METRICS
    } else {
        PROMETHEUS
    }
}

fn page(status: StatusCode, kind: &'static str, text: String) -> Response<Full<Bytes>> {
    let mut page = Response::new(Full::new(Bytes::from(text)));
    *page.status_mut() = status;
    page.headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    page
}
