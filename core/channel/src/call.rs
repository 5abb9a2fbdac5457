//! A request to another node, and its outcome.

use std::ops::RangeInclusive;

use bytes::Bytes;
use ottla_machine::TlsFailure;
use ottla_protocol::{ApiKey, EncodeError, Reader, Writer};

/// An outgoing request. It is encoded once the API version has been negotiated.
pub trait OutboundRequest {
    /// The API key.
    fn key(&self) -> ApiKey;
    /// The versions in which the request can be encoded and its response decoded.
    fn versions(&self) -> RangeInclusive<i16>;
    /// Encodes the request body.
    fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError>;
    /// The timeout, counted from the call. On a channel that is not pipelined, it starts again when
    /// the request is sent.
    fn timeout_ms(&self) -> i64;
    /// The data for the holes that `encode` leaves, in order. It is sent without being copied.
    fn payloads(&self) -> &[Bytes] {
        &[]
    }
}

/// A completed call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Completed<C> {
    /// The call.
    pub call: C,
    /// The version and body of the response.
    pub result: Result<(i16, Bytes), Failure>,
    /// Whether the request was handed to a connection. If not, the node has not processed it.
    pub was_sent: bool,
}

impl<C> Completed<C> {
    pub(crate) fn unsent(call: C, failure: Failure) -> Completed<C> {
        Completed {
            call,
            result: Err(failure),
            was_sent: false,
        }
    }
}

/// The reason a call got no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The connection was refused: the node is not running.
    Refused,
    /// The connection failed or broke. The request may have been processed.
    Disconnected,
    /// The call timed out. The request may have been processed.
    TimedOut,
    /// No version that the node supports can carry the request. It was not sent.
    Unsupported {
        /// The node's lowest and highest version of the API, if it has the API.
        offered: Option<(i16, i16)>,
    },
    /// The response was unexpected or could not be decoded.
    Malformed,
    /// Too many calls are pending.
    QueueFull,
    /// The node rejected the credentials, or failed to prove that it knows them.
    /// [`crate::Channel::login_error`] has the details.
    LoginRejected,
    /// The listener does not offer the SASL mechanism. [`crate::Channel::login_error`] has the
    /// details.
    UnsupportedMechanism,
    /// The TLS handshake or session failed. The request may have been processed.
    Tls(TlsFailure),
}

/// Decodes a response, and rejects trailing bytes.
pub fn read_all<'a, T>(
    body: &'a [u8],
    decode: impl FnOnce(&mut Reader<'a>) -> Result<T, ottla_protocol::DecodeError>,
) -> Option<T> {
    let mut reader = Reader::new(body);
    let read = decode(&mut reader).ok()?;
    reader.end().ok()?;
    Some(read)
}
