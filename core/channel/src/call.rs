//! What is asked of another node, and what becomes of it.

use std::ops::RangeInclusive;

use bytes::Bytes;
use ottla_protocol::{ApiKey, EncodeError, Reader, Writer};

/// A request, as its sender knows it. Its bytes are made when the version is known.
pub trait Call {
    /// Which API.
    fn key(&self) -> ApiKey;
    /// The versions in which it can be said, and its answer be read.
    fn versions(&self) -> RangeInclusive<i16>;
    /// Writes its body.
    fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError>;
    /// The timeout, counted from the call. On a channel that is not pipelined, it starts again when
    /// the request is sent.
    fn patience_ms(&self) -> i64;
}

/// A call that is over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ended<C> {
    /// The call.
    pub call: C,
    /// The answer's version and its body.
    pub result: Result<(i16, Bytes), Failure>,
}

/// Why there is no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// Nobody listens there: the node is not running.
    Refused,
    /// There is no connection, or it broke: the request may have been served.
    Lost,
    /// It took too long: the request may have been served.
    Late,
    /// No version that the node supports can carry the request. It was not sent.
    Unsupported {
        /// The node's lowest and highest version of the API, if it has the API.
        offered: Option<(i16, i16)>,
    },
    /// The node answers what was not asked, or nothing that can be read.
    Garbled,
    /// Too much waits already.
    Full,
}

/// Reads an answer to its last byte.
pub fn read_all<'a, T>(
    body: &'a [u8],
    decode: impl FnOnce(&mut Reader<'a>) -> Result<T, ottla_protocol::DecodeError>,
) -> Option<T> {
    let mut reader = Reader::new(body);
    let read = decode(&mut reader).ok()?;
    reader.end().ok()?;
    Some(read)
}
