//! Turns a connection's frame into an [`ApiCall`], and counts the request.

use std::sync::Arc;

use bytes::Bytes;
use ottla_machine::Conn;
use ottla_protocol::{ApiKey, Reader, RequestHeader};

use crate::api;
use crate::network::admission::Admission;
use crate::request::pending_request::{ApiCall, ReplyTarget};
use crate::state::request_context::RequestContext;

/// Reads the header. An error says why the connection must close.
pub(crate) fn read(
    context: &mut RequestContext,
    conn: Conn,
    slot: u64,
    frame: &Bytes,
) -> Result<ApiCall, String> {
    let found = context.connections.get(conn);
    let connection = found.expect("a frame comes from an open connection");
    let peer = connection.peer();
    let listener = peer.listener();
    let pins = connection.input().pins();
    let caller = Arc::clone(peer.caller());
    let is_authenticated = peer.admission() != Admission::Unauthenticated;
    let of_controller = context.config.is_controller_listener(listener);
    let mut reader = Reader::new(frame);
    let header = RequestHeader::read(&mut reader)
        .map_err(|error| format!("its request header is malformed: {error}"))?;
    let key = ApiKey::from_i16(header.request_api_key)
        .filter(|key| api::serves(*key, header.request_api_version, of_controller));
    let Some(key) = key else {
        return Err(format!(
            "API key {} version {} is not supported on this listener",
            header.request_api_key, header.request_api_version
        ));
    };
    let client_id = header.client_id.as_deref();
    if peer.client().is_none() {
        let name = client_id.unwrap_or("");
        context.connections.identify(conn, name);
        if is_authenticated {
            context.name(ReplyTarget::Slot(conn, slot), name);
        }
    }
    match is_authenticated {
        true => context.counters.request(key, client_id, frame.len()),
        false => context.counters.unattributed_request(key, frame.len()),
    }
    Ok(ApiCall {
        reply_to: ReplyTarget::Slot(conn, slot),
        caller,
        key,
        version: header.request_api_version,
        since: context.counters.now,
        correlation_id: header.correlation_id,
        listener,
        head: frame.slice(..reader.position()),
        body: frame.slice(reader.position()..),
        pins,
    })
}
