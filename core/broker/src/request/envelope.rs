//! The wire format of forwarding (KIP-590). A broker wraps a client's request in an
//! `EnvelopeRequest` with the client's principal and address. The controller wraps its response in
//! an `EnvelopeResponse`, or reports that it is not the controller.

use core::net::{IpAddr, Ipv4Addr};

use bytes::Bytes;
use ottla_protocol::messages::{DefaultPrincipalData, EnvelopeRequest, EnvelopeResponse};
use ottla_protocol::{ApiKey, EncodeError, ErrorCode, Frame, Reader, ResponseHeader, Writer, data};

use super::caller::{Caller, Principal, Proof};
use super::forwarding::{self, Forwarded};
use super::pending_request::ApiCall;

/// The size of a frame's length prefix.
pub(crate) const LENGTH: usize = 4;

/// The only version of Envelope.
pub(crate) const VERSION: i16 = 0;

/// The only version of `DefaultPrincipalData`, which precedes it on the wire.
const PRINCIPAL_VERSION: i16 = 0;

/// Encodes the envelope of a forwarded request.
pub(crate) fn write_request(forwarded: &Forwarded, w: &mut Writer) -> Result<(), EncodeError> {
    let caller = &forwarded.call.caller;
    let (kind, name) = caller.principal.parts();
    let principal = DefaultPrincipalData {
        r#type: kind.into(),
        name: name.into(),
        token_authenticated: caller.proof == Proof::Token,
    };
    let principal = data(|w| {
        w.i16(PRINCIPAL_VERSION);
        principal.encode(w, PRINCIPAL_VERSION)
    })?;
    let address = match caller.address.unwrap_or(Ipv4Addr::UNSPECIFIED.into()) {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    let request = EnvelopeRequest {
        request_data: [&*forwarded.call.head, &*forwarded.body].concat().into(),
        request_principal: Some((&*principal).into()),
        client_host_address: address.into(),
    };
    request.encode(w, VERSION)
}

/// Decodes the client on whose behalf an envelope was sent.
pub(crate) fn read_caller(request: &EnvelopeRequest<'_>) -> Result<Caller, ErrorCode> {
    let principal = request.request_principal.as_deref().and_then(|bytes| {
        let mut reader = Reader::of_request(bytes);
        let version = reader.i16().ok().filter(|it| *it == PRINCIPAL_VERSION)?;
        DefaultPrincipalData::decode(&mut reader, version).ok()
    });
    // With a colon in its type, a principal would read like another one.
    let decoded = principal.filter(|it| !it.r#type.contains(':'));
    let decoded = decoded.ok_or(ErrorCode::PrincipalDeserializationFailure)?;
    let bytes = &*request.client_host_address;
    let address = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    let address = address.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
    let address = address.map_err(|_| ErrorCode::InvalidRequest)?;
    let principal = Principal::new(&decoded.r#type, &decoded.name);
    let proof = match decoded.token_authenticated {
        true => Proof::Token,
        false if principal == Principal::anonymous() => Proof::None,
        false => Proof::Credential,
    };
    Ok(Caller {
        principal,
        address: Some(address.to_canonical()),
        proof,
    })
}

/// Wraps a response in an envelope with this correlation id.
pub(crate) fn seal(
    call: &ApiCall,
    correlation_id: i32,
    answer: &[u8],
) -> Result<Frame, EncodeError> {
    let inside = &answer[LENGTH..];
    let mut response = EnvelopeResponse::default();
    if forwarding::is_not_controller(call, body_of(call, inside).unwrap_or(inside)) {
        response.error_code = ErrorCode::NotController.code();
    } else {
        response.response_data = Some(inside.into());
    }
    ottla_protocol::response(ApiKey::Envelope, VERSION, correlation_id, |w| {
        response.encode(w, VERSION)
    })
}

/// The body of the response inside an envelope, or the envelope's error. `None` if the envelope is
/// malformed.
pub(crate) fn unseal(call: &ApiCall, envelope: &[u8]) -> Option<Result<Bytes, ErrorCode>> {
    let response = EnvelopeResponse::decode(&mut Reader::new(envelope), VERSION).ok()?;
    if response.error_code != 0 {
        let error = ErrorCode::from_code(response.error_code);
        return Some(Err(error.unwrap_or(ErrorCode::UnknownServerError)));
    }
    let body = body_of(call, response.response_data.as_deref()?)?;
    Some(Ok(Bytes::copy_from_slice(body)))
}

/// A response to `call` without its header.
fn body_of<'a>(call: &ApiCall, response: &'a [u8]) -> Option<&'a [u8]> {
    let mut reader = Reader::new(response);
    let version = call.key.response_header_version(call.version);
    let header = ResponseHeader::decode(&mut reader, version).ok()?;
    (header.correlation_id == call.correlation_id).then(|| &response[reader.position()..])
}
