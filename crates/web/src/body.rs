//! The bodies of responses: complete, or streamed with back-pressure.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::{Frame, SizeHint};
use hyper::header::HeaderValue;
use tokio::sync::{OwnedSemaphorePermit, mpsc};

/// A response.
pub type Response = hyper::Response<Body>;

/// The body of a response.
pub enum Body {
    /// All bytes, until the connection takes them.
    Complete(Option<Bytes>),
    /// Parts that a task sends. The channel closes when the peer disconnects.
    Streamed(mpsc::Receiver<Bytes>),
}

/// A response with all its bytes.
pub fn complete(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<Bytes>,
) -> Response {
    build(status, content_type, Body::from(body.into()))
}

/// A response that lasts until the sender is dropped. Sending waits while the peer is not reading.
pub fn streamed(content_type: &'static str) -> (mpsc::Sender<Bytes>, Response) {
    let (sender, receiver) = mpsc::channel(2);
    let mut response = build(StatusCode::OK, content_type, Body::Streamed(receiver));
    // Without this header, nginx holds the parts back.
    let no = HeaderValue::from_static("no");
    response.headers_mut().insert("x-accel-buffering", no);
    (sender, response)
}

fn build(status: StatusCode, content_type: &'static str, body: Body) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    for (name, value) in [
        ("content-type", content_type),
        ("x-content-type-options", "nosniff"),
        ("cache-control", "no-store"),
    ] {
        let headers = response.headers_mut();
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}

impl<T: Into<Bytes>> From<T> for Body {
    fn from(bytes: T) -> Body {
        Body::Complete(Some(bytes.into()))
    }
}

impl Body {
    /// Keeps a permit until the connection has written or dropped the body.
    pub fn holding(self, permit: OwnedSemaphorePermit) -> Body {
        match self {
            Body::Complete(Some(bytes)) => Body::from(Bytes::from_owner(Held {
                bytes,
                _permit: permit,
            })),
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
            Body::Streamed(parts) => parts.poll_recv(context),
        };
        next.map(|bytes| bytes.map(|bytes| Ok(Frame::data(bytes))))
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Body::Complete(bytes) => {
                SizeHint::with_exact(bytes.as_ref().map_or(0, Bytes::len) as u64)
            }
            Body::Streamed(_) => SizeHint::default(),
        }
    }
}
