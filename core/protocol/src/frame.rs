//! Encodes complete frames (a four-byte length, a header and a body), and bare bodies for storage.

use crate::ApiKey;
use crate::messages::{RequestHeader, ResponseHeader};
use crate::wire::{EncodeError, Hole, Writer};
use bytes::Bytes;
use std::borrow::Cow;

/// The initial buffer size, which fits most requests and responses without reallocation.
const USUAL_FRAME: usize = 256;

/// An encoded frame, which may have holes for data that the caller sends from elsewhere.
#[derive(Clone, Debug)]
pub struct Frame {
    /// The encoded bytes, without the holes.
    pub bytes: Bytes,
    /// The holes, ordered by position. The length prefix includes them.
    pub holes: Vec<Hole>,
}

/// Encodes a request with its length prefix and header.
pub fn request(
    key: ApiKey,
    version: i16,
    correlation_id: i32,
    client_id: Option<&str>,
    body: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
) -> Result<Frame, EncodeError> {
    let mut w = Writer::with_capacity(USUAL_FRAME);
    let start = w.start_frame();
    let client_id = client_id.map(Cow::Borrowed);
    let header = RequestHeader {
        request_api_key: key.code(),
        request_api_version: version,
        correlation_id,
        client_id,
    };
    header.encode(&mut w, key.request_header_version(version))?;
    body(&mut w)?;
    finish(w, start)
}

/// Encodes a response with its length prefix and header.
pub fn response(
    key: ApiKey,
    version: i16,
    correlation_id: i32,
    body: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
) -> Result<Frame, EncodeError> {
    let mut w = Writer::with_capacity(USUAL_FRAME);
    let start = w.start_frame();
    ResponseHeader { correlation_id }.encode(&mut w, key.response_header_version(version))?;
    body(&mut w)?;
    finish(w, start)
}

/// Encodes a body without framing, for storing in a record. The body must not have holes.
pub fn data(
    body: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
) -> Result<Bytes, EncodeError> {
    let mut w = Writer::with_capacity(USUAL_FRAME);
    body(&mut w)?;
    let (bytes, holes) = w.finish();
    assert!(holes.is_empty(), "a stored message must not contain holes");
    Ok(bytes)
}

fn finish(mut w: Writer, start: usize) -> Result<Frame, EncodeError> {
    w.end_frame(start)?;
    let (bytes, holes) = w.finish();
    Ok(Frame { bytes, holes })
}
