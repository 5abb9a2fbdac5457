//! Rejects the requests of a group protocol that is switched off, and says how to switch it on.

use ottla_coordinator::GroupType;
use ottla_machine::Now;
use ottla_metadata::levels::{GROUP_VERSION, SHARE_VERSION, STREAMS_VERSION};
use ottla_protocol::ApiKey;

use crate::request::pending_request::ApiCall;
use crate::state::request_context::RequestContext;

/// Returns the message for UNSUPPORTED_VERSION if groups of this type are switched off. It is also
/// logged, because some clients do not show it.
pub(in crate::api) fn require(
    context: &mut RequestContext,
    now: Now,
    call: &ApiCall,
    kind: GroupType,
) -> Result<(), String> {
    let feature = match kind {
        GroupType::Classic => return Ok(()),
        GroupType::Consumer => GROUP_VERSION,
        GroupType::Share => SHARE_VERSION,
        GroupType::Streams => STREAMS_VERSION,
    };
    let name = kind.name();
    let protocols = "group.coordinator.rebalance.protocols";
    let message = if context.image.feature(feature) < 1 {
        format!(
            "The {name} group protocol is not enabled in this cluster. Upgrade every node, then run: \
             ottla cluster feature upgrade {feature}=1"
        )
    } else if kind != GroupType::Share
        && !context
            .config
            .statics
            .list(protocols)
            .iter()
            .any(|it| it.eq_ignore_ascii_case(name))
    {
        format!("The {name} group protocol is not enabled on this broker. Add it to {protocols}.")
    } else {
        return Ok(());
    };
    // Admin clients try the newer API first, and then fall back.
    if matches!(
        call.key,
        ApiKey::ConsumerGroupHeartbeat
            | ApiKey::ShareGroupHeartbeat
            | ApiKey::StreamsGroupHeartbeat
    ) {
        let text = format!(
            "rejected {} from {}: {message}",
            call.key,
            context.client(call)
        );
        context.warn_throttled(now, feature, text);
    }
    Err(message)
}
