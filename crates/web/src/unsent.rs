//! Limits the bytes of the responses that peers have not read yet.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

use crate::body::{Body, Response};
use crate::error::ApiError;
use crate::limits;

/// Smaller responses are not counted. The limit on connections bounds them.
const SMALL_BYTES: usize = 64 << 10;

/// The size of one API's large responses.
#[derive(Default)]
pub(crate) struct Unsent(Arc<AtomicUsize>);

impl Unsent {
    /// Fails if the limit is reached.
    pub fn check(&self) -> Result<(), ApiError> {
        if self.0.load(Ordering::Relaxed) < limits::UNSENT_BYTES {
            return Ok(());
        }
        let why = "the server is busy with other large responses: try again";
        Err(ApiError::new(503, why))
    }

    /// Counts a response until the connection has written or dropped it. Only the response to a
    /// read can be rejected: that of a change says what was written.
    pub fn add(&self, mut response: Response, is_read: bool) -> Result<Response, ApiError> {
        if let Body::Complete(Some(bytes)) = response.body_mut()
            && SMALL_BYTES < bytes.len()
        {
            if is_read {
                self.check()?;
            }
            self.0.fetch_add(bytes.len(), Ordering::Relaxed);
            *bytes = Bytes::from_owner(Counted(std::mem::take(bytes), self.0.clone()));
        }
        Ok(response)
    }
}

struct Counted(Bytes, Arc<AtomicUsize>);

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.1.fetch_sub(self.0.len(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unread_responses_block_only_large_reads() {
        let unsent = Unsent::default();
        let add = |bytes, is_read| unsent.add(Response::new(vec![0u8; bytes].into()), is_read);
        let unread = add(limits::UNSENT_BYTES, true);
        assert!(unread.is_ok() && unsent.check().is_err());
        assert!(add(SMALL_BYTES + 1, true).is_err());
        assert!(add(SMALL_BYTES, true).is_ok() && add(SMALL_BYTES + 1, false).is_ok());
        drop(unread);
        assert!(add(SMALL_BYTES + 1, true).is_ok());
    }
}
