//! Wraps the encoded response to a forwarded request in an `EnvelopeResponse` (KIP-590), or reports
//! that this node is not the controller.

use ottla_protocol::messages::EnvelopeResponse;
use ottla_protocol::{ApiKey, EncodeError, ErrorCode, Frame, Reader, ResponseHeader};

use crate::forwarding;
use crate::pending_request::ApiCall;

/// The size of a frame's length prefix.
const LENGTH: usize = 4;

/// Wraps a response in an envelope with this correlation id.
pub(crate) fn seal(
    call: &ApiCall,
    correlation_id: i32,
    answer: &[u8],
) -> Result<Frame, EncodeError> {
    let inside = &answer[LENGTH..];
    let mut reader = Reader::new(inside);
    let header = call.key.response_header_version(call.version);
    let read = ResponseHeader::decode(&mut reader, header);
    let body = read.map_or(inside, |_| &inside[reader.position()..]);
    let mut response = EnvelopeResponse::default();
    if forwarding::is_not_controller(call, body) {
        response.error_code = ErrorCode::NotController.code();
    } else {
        response.response_data = Some(inside.into());
    }
    ottla_protocol::response(ApiKey::Envelope, 0, correlation_id, |w| {
        response.encode(w, 0)
    })
}
