//! The HTTP endpoints of `--metrics`: `/metrics`, `/healthz` and `/readyz`.
//!
//! `/healthz` reports whether the broker thread responds, even if it is not ready. `/readyz`
//! reports whether clients should use the node, and why not. Both are open to everyone, so their
//! bodies name nothing. On a secured node, `/metrics` needs a login, and the port speaks both HTTP
//! and HTTPS: probes have no CA, and passwords need encryption.
//!
//! At most [`CONNECTIONS`] connections are open, each for at most [`CONNECTION_TIMEOUT`].

use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{ALLOW, AUTHORIZATION, CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use ottla_runtime::metrics_access::LoginError;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;

use crate::health::{Check, Health, Unresponsive};
use crate::metrics::Snapshot;
use crate::metrics_guard::{Denial, MetricsGuard, Peer, may_see};
use crate::node_control::NodeControl;

/// The most concurrent connections: enough for a few scrapers and probes.
pub const CONNECTIONS: usize = 16;
/// How long a connection may stay open.
pub const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);
/// The first byte of a TLS connection. No HTTP method starts with it.
const TLS_HANDSHAKE: u8 = 22;

type Page = Response<Full<Bytes>>;

struct Endpoint {
    node: Arc<dyn NodeControl>,
    health: Health,
    guard: Option<MetricsGuard>,
}

/// Serves the endpoints until the listener's task is dropped.
pub async fn serve(listener: TcpListener, node: Arc<dyn NodeControl>, guard: Option<MetricsGuard>) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS));
    let endpoint = Rc::new(Endpoint {
        health: Health::new(node.clone()),
        node,
        guard,
    });
    loop {
        let Ok(permit) = permits.clone().acquire_owned().await else {
            return;
        };
        match listener.accept().await {
            Ok((stream, peer)) => {
                let endpoint = endpoint.clone();
                tokio::task::spawn_local(async move {
                    let served = endpoint.serve_connection(stream, peer.ip());
                    if let Ok(Err(why)) = tokio::time::timeout(CONNECTION_TIMEOUT, served).await {
                        tracing::debug!("metrics: connection failed: {why}");
                    }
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

impl Endpoint {
    async fn serve_connection(&self, stream: TcpStream, address: IpAddr) -> io::Result<()> {
        let mut first = [0];
        stream.peek(&mut first).await?;
        let keys = match &self.guard {
            Some(guard) if first == [TLS_HANDSHAKE] => guard.server_config(),
            _ => None,
        };
        let uses_tls = keys.is_some();
        let peer = Peer { address, uses_tls };
        match keys {
            Some(keys) => {
                let stream = TlsAcceptor::from(keys).accept(stream).await?;
                self.serve_requests(stream, peer).await
            }
            None => self.serve_requests(stream, peer).await,
        }
    }

    async fn serve_requests<S>(&self, stream: S, peer: Peer) -> io::Result<()>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let pages =
            service_fn(
                |request| async move { Ok::<_, Infallible>(self.respond(&request, peer).await) },
            );
        let http = hyper::server::conn::http1::Builder::new();
        let served = http.serve_connection(TokioIo::new(stream), pages).await;
        served.map_err(io::Error::other)
    }

    async fn respond(&self, request: &Request<Incoming>, peer: Peer) -> Page {
        if request.method() != Method::GET && request.method() != Method::HEAD {
            let why = "method not allowed; use GET or HEAD";
            let mut rejection = error(StatusCode::METHOD_NOT_ALLOWED, why);
            let allowed = HeaderValue::from_static("GET, HEAD");
            rejection.headers_mut().insert(ALLOW, allowed);
            return rejection;
        }
        match request.uri().path() {
            "/metrics" => self.metrics(request, peer).await,
            "/healthz" => {
                let reason = self.health.unready(Check::default()).await;
                probe("alive", reason.map(|_| None))
            }
            "/readyz" => match Check::parse(request.uri().query().unwrap_or_default()) {
                Some(check) => probe("ready", self.health.unready(check).await),
                None => error(
                    StatusCode::BAD_REQUEST,
                    "unknown condition; use ignore=full-disk or require=in-sync",
                ),
            },
            _ => error(
                StatusCode::NOT_FOUND,
                "not found; use /metrics, /healthz or /readyz",
            ),
        }
    }

    async fn metrics(&self, request: &Request<Incoming>, peer: Peer) -> Page {
        let header = request.headers().get(AUTHORIZATION);
        let header = header.and_then(|it| it.to_str().ok()).unwrap_or_default();
        let permissions = match &self.guard {
            None => None,
            Some(guard) => match guard.admit(peer, header).await {
                Ok(permissions) => Some(permissions),
                Err(denial) => return denied(denial),
            },
        };
        let Some(mut snapshot) = scrape(self.node.clone()).await else {
            return error(StatusCode::SERVICE_UNAVAILABLE, "the node has stopped");
        };
        if let Some(permissions) = permissions {
            snapshot.retain(|label, value| may_see(&permissions, label, value));
        }
        let content_type = content_type_for(request);
        page(StatusCode::OK, content_type, snapshot.into_text())
    }
}

fn denied(denial: Denial) -> Page {
    let (status, why) = match denial {
        // This is not 401, which would make a client send its password.
        Denial::Unencrypted => (
            StatusCode::FORBIDDEN,
            "the metrics need a login, and a password would cross the network unencrypted; use \
             https:// on this port, which needs a TLS listener, or set http-plaintext=true",
        ),
        Denial::NoCredentials => (
            StatusCode::UNAUTHORIZED,
            "the metrics need a login; send the name and the password of a SCRAM or PLAIN user \
             with Basic authentication",
        ),
        Denial::Login(LoginError::Rejected) => (
            StatusCode::UNAUTHORIZED,
            "the user name or the password is wrong",
        ),
        Denial::Login(LoginError::UsersUnknown) => (
            StatusCode::SERVICE_UNAVAILABLE,
            "the login failed, but a starting node does not know all users yet; see /readyz",
        ),
        Denial::Throttled => (
            StatusCode::TOO_MANY_REQUESTS,
            "too many logins have failed; wait a minute and try again",
        ),
    };
    let mut rejection = error(status, why);
    if status == StatusCode::UNAUTHORIZED {
        let challenge = HeaderValue::from_static("Basic realm=\"Ottla\", charset=\"UTF-8\"");
        rejection.headers_mut().insert(WWW_AUTHENTICATE, challenge);
    }
    rejection
}

fn error(status: StatusCode, why: &str) -> Page {
    page(status, PLAIN, format!("{why}\n"))
}

/// The response to a probe for `state`, given the reason why the node is not in that state.
fn probe(state: &str, reason: Result<Option<String>, Unresponsive>) -> Page {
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

fn page(status: StatusCode, kind: &'static str, text: String) -> Page {
    let mut page = Response::new(Full::new(Bytes::from(text)));
    *page.status_mut() = status;
    page.headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    page
}
