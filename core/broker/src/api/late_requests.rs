//! Recognizes a request of another broker that its sender has given up on. Not an API.
//!
//! The sender has repeated such a request and moved on, so a late copy could end a producer's next
//! transaction, or delete share state that was created since. Giving up shows in two ways: the
//! sender has closed the connection, or has sent the same kind of request on a newer one.

use ottla_machine::{NodeId, Now, plant};
use ottla_protocol::ApiKey;

use crate::request::pending_request::ApiCall;
use crate::state::calls::Traffic;
use crate::state::request_context::RequestContext;

/// Whether a frame is a request that must not start after its sender has closed the connection.
pub(crate) fn is_unsafe_late(frame: &[u8]) -> bool {
    let key = frame.first_chunk().map(|key| i16::from_be_bytes(*key));
    matches!(
        key.and_then(ApiKey::from_i16),
        Some(
            ApiKey::WriteTxnMarkers
                | ApiKey::InitializeShareGroupState
                | ApiKey::DeleteShareGroupState
        )
    )
}

/// Whether the broker that sent this request has used a newer connection for such traffic. If so,
/// this logs that the request is dropped.
pub(super) fn is_superseded(
    context: &mut RequestContext,
    now: Now,
    call: &ApiCall,
    traffic: Traffic,
) -> bool {
    plant!(context.switch, "late-marker-applied" => return false);
    let Some(conn) = call.reply_to.conn() else {
        return false;
    };
    let Some(sender) = sender(context, call) else {
        return false;
    };
    // The driver numbers accepted connections in ascending order.
    let newest = context.calls.senders.entry((sender, traffic));
    let newest = newest.or_insert(conn);
    *newest = conn.max(*newest);
    let is_superseded = conn < *newest;
    if is_superseded {
        let text = format!(
            "dropped a late {} request from {}: that broker has since sent such requests on a \
             newer connection",
            call.key,
            context.client(call)
        );
        context.warn_throttled(now, "late requests", text);
    }
    is_superseded
}

/// The broker that has sent a request over the network, if its client id names one.
pub(super) fn sender(context: &RequestContext, call: &ApiCall) -> Option<NodeId> {
    let connection = context.connections.get(call.reply_to.conn()?)?;
    broker_of(connection.peer().client_id()).filter(|id| context.image.broker(*id).is_some())
}

/// The broker that uses this client id, in Ottla's or Kafka's spelling.
fn broker_of(client_id: &str) -> Option<NodeId> {
    let id = match client_id.strip_prefix("broker-") {
        Some(id) => id.strip_suffix("-txn-marker-sender").unwrap_or(id),
        None => client_id.strip_prefix("Persister-client-")?,
    };
    id.parse().ok().map(NodeId)
}
