//! Reads the bodies of requests in parts, and limits the bytes that all requests buffer.

use std::cell::Cell;
use std::rc::Rc;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::time::timeout;

use crate::error::ApiError;
use crate::limits;

/// One request's part of [`limits::BUFFERED_BYTES`].
pub(crate) struct Share {
    all: Rc<Cell<usize>>,
    own: Cell<usize>,
}

impl Share {
    pub fn of(all: Rc<Cell<usize>>) -> Share {
        let own = Cell::new(0);
        Share { all, own }
    }

    pub fn another(&self) -> Share {
        Share::of(self.all.clone())
    }

    pub fn grow(&self, bytes: usize) -> Result<(), ApiError> {
        self.resize(self.own.get().saturating_add(bytes))
    }

    pub fn resize(&self, bytes: usize) -> Result<(), ApiError> {
        let all = self.all.get() - self.own.get() + bytes;
        if limits::BUFFERED_BYTES < all {
            let why = "the server is busy with other large requests: try again";
            return Err(ApiError::new(503, why));
        }
        self.all.set(all);
        self.own.set(bytes);
        Ok(())
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.all.set(self.all.get() - self.own.get());
    }
}

/// The body of a request, which may outlast the start of the response.
pub struct Upload {
    body: Incoming,
    share: Share,
}

impl Upload {
    pub(crate) fn new(body: Incoming, share: Share) -> Upload {
        Upload { body, share }
    }

    /// Waits for the next part. `buffered` counts the bytes that the service keeps of earlier ones.
    pub async fn next(&mut self, buffered: usize) -> Result<Option<Bytes>, ApiError> {
        self.share.resize(buffered)?;
        next_part(&mut self.body).await
    }

    /// Skips the rest, so that the peer can read the end of the response.
    pub async fn discard(self) {
        drop(self.share);
        discard(self.body).await;
    }
}

/// Closing a socket with unread bytes resets it, and the peer would lose the response.
pub(crate) async fn discard(mut body: Incoming) {
    let all = async { while let Some(Ok(_)) = body.frame().await {} };
    let _late = timeout(limits::READ_TIMEOUT, all).await;
}

pub(crate) async fn next_part(body: &mut Incoming) -> Result<Option<Bytes>, ApiError> {
    let frame = body.frame().await.transpose();
    let frame = frame.map_err(|why| ApiError::new(400, format!("cannot read the body: {why}")))?;
    Ok(frame.map(|it| it.into_data().unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_share_one_budget() {
        let first = Share::of(Rc::default());
        let second = first.another();
        first.resize(limits::BUFFERED_BYTES - 1).unwrap();
        second.resize(1).unwrap();
        assert_eq!(second.resize(2).unwrap_err().code, 503);
        drop(first);
        second.resize(limits::BUFFERED_BYTES).unwrap();
    }
}
