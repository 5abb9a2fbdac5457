//! Responses, and the headers that restrict what a browser may do with them.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::{Frame, SizeHint};
use hyper::header::{self, HeaderName, HeaderValue};
use maud::Markup;
use tokio::sync::{OwnedSemaphorePermit, mpsc};

pub type Response = hyper::Response<Body>;

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; form-action 'self'; frame-ancestors 'none'; \
                      base-uri 'none'";

/// The body of a response.
pub enum Body {
    Complete(Option<Bytes>),
    /// Server-sent events. The producer stops when the browser disconnects.
    Events(mpsc::Receiver<Bytes>),
}

impl Body {
    /// Keeps a permit until the connection has written or dropped the body.
    pub fn holding(self, permit: OwnedSemaphorePermit) -> Body {
        match self {
            Body::Complete(Some(bytes)) => Body::Complete(Some(Bytes::from_owner(Held {
                bytes,
                _permit: permit,
            }))),
            other => other,
        }
    }
}

struct Held {
    bytes: Bytes,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl hyper::body::Body for Body {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Body>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let next = match self.get_mut() {
            Body::Complete(bytes) => Poll::Ready(bytes.take()),
            Body::Events(events) => events.poll_recv(context),
        };
        next.map(|bytes| bytes.map(|bytes| Ok(Frame::data(bytes))))
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Body::Complete(bytes) => {
                SizeHint::with_exact(bytes.as_ref().map_or(0, Bytes::len) as u64)
            }
            Body::Events(_) => SizeHint::default(),
        }
    }
}

/// Every response is built here, so none lacks the security headers.
fn build(status: StatusCode, content_type: &'static str, body: Body) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    for (name, value) in [
        ("content-type", content_type),
        ("content-security-policy", POLICY),
        ("x-content-type-options", "nosniff"),
        // With `no-referrer`, browsers would send `Origin: null` with the console's own forms.
        ("referrer-policy", "same-origin"),
        ("cross-origin-opener-policy", "same-origin"),
        ("cross-origin-resource-policy", "same-origin"),
        ("cache-control", "no-store"),
    ] {
        let headers = response.headers_mut();
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}

pub fn complete(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<Bytes>,
) -> Response {
    build(status, content_type, Body::Complete(Some(body.into())))
}

pub fn html(status: StatusCode, page: Markup) -> Response {
    complete(status, "text/html; charset=utf-8", page.into_string())
}

pub fn text(status: StatusCode, message: &str) -> Response {
    complete(status, "text/plain; charset=utf-8", format!("{message}\n"))
}

/// Sends the browser to a page of the console.
pub fn redirect(path: &str) -> Response {
    with_header(text(StatusCode::SEE_OTHER, path), header::LOCATION, path)
}

/// A file that the browser saves and never displays.
pub fn download(name: &str, content: Vec<u8>) -> Response {
    let is_safe = |c: &char| c.is_ascii_alphanumeric() || "._-".contains(*c);
    let name: String = name.chars().filter(is_safe).collect();
    let response = complete(StatusCode::OK, "application/octet-stream", content);
    let disposition = format!("attachment; filename=\"{name}\"");
    with_header(response, header::CONTENT_DISPOSITION, &disposition)
}

/// Sets a header. The value must be printable ASCII.
pub fn with_header(mut response: Response, name: HeaderName, value: &str) -> Response {
    match HeaderValue::from_str(value) {
        Ok(value) => _ = response.headers_mut().insert(name, value),
        Err(_) => {
            return text(
                StatusCode::BAD_REQUEST,
                "The link contains invalid characters.",
            );
        }
    }
    response
}

/// The sending half of a stream of server-sent events.
pub struct Events(mpsc::Sender<Bytes>);

impl Events {
    pub fn open() -> (Events, Response) {
        let (sender, receiver) = mpsc::channel(2);
        let response = build(StatusCode::OK, "text/event-stream", Body::Events(receiver));
        // Without this header, nginx holds the events back.
        let buffering = HeaderName::from_static("x-accel-buffering");
        (Events(sender), with_header(response, buffering, "no"))
    }

    /// Sends markup as a JSON string, so that no line break in a record can end the event.
    pub async fn send(&self, event: &str, markup: Markup) {
        let data = serde_json::Value::String(markup.into_string());
        // If the browser has left, `closed` ends the scan.
        let _ = self
            .0
            .send(format!("event: {event}\ndata: {data}\n\n").into())
            .await;
    }

    /// Completes when the browser has disconnected.
    pub async fn closed(&self) {
        self.0.closed().await;
    }
}
