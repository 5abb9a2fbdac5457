//! ConsumerGroupHeartbeat: key 68, versions 0 and 1.
//!
//! `group.protocol=consumer` (KIP-848) is not supported yet. Every member gets UNSUPPORTED_VERSION,
//! as in Kafka with that protocol disabled, so clients fail immediately. librdkafka waits forever
//! if this API is not advertised.

use ottla_machine::Now;
use ottla_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::group_requests::code;
use super::{Access, Api, ApiOutcome, never};
use crate::pending_request::ApiCall;
use crate::request_context::RequestContext;

pub(super) const API: Api = Api {
    key: ApiKey::ConsumerGroupHeartbeat,
    advertised: 0,
    first: 0,
    last: 1,
    access: Access::Open,
    start,
    finish: never,
};

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request =
        ConsumerGroupHeartbeatRequest::decode(&mut Reader::of_request(&body), call.version)?;
    context.no_consumer_protocol(now, &call, &request.group_id);
    let response = ConsumerGroupHeartbeatResponse {
        error_code: code(context, call.key, ErrorCode::UnsupportedVersion),
        error_message: Some(
            "This broker does not support group.protocol=consumer yet; set group.protocol=classic."
                .into(),
        ),
        ..ConsumerGroupHeartbeatResponse::default()
    };
    Ok(ApiOutcome::Now(
        context.encode(&call, |w, version| response.encode(w, version)),
    ))
}
