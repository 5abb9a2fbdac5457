//! Holds back an AlterConfigs or IncrementalAlterConfigs request that changes this node's keystores
//! or truststores, until the owner has loaded them. Not an API.

use ottla_controller::ConfigChange;
use ottla_machine::Now;
use ottla_metadata::Resource;
use ottla_metadata::config::{Layers, StaticConfig, broker_key, check_broker};
use ottla_protocol::{ApiKey, ErrorCode};

use super::config_changes::ResourceChanges;
use super::{alter_configs, forwarded, incremental_alter_configs};
use crate::request::forwarding::Rejected;
use crate::request::pending_request::{ApiCall, ReplyTarget};
use crate::security::authorization::{self, Operation};
use crate::state::request_context::RequestContext;

/// Returns the request, unless it now waits for the owner.
pub(in crate::api) fn hold(context: &mut RequestContext, call: ApiCall) -> Option<ApiCall> {
    let checks = &mut context.store_checks;
    // The broker that has forwarded a request has checked it.
    let is_direct = matches!(call.reply_to, ReplyTarget::Slot(..));
    if !checks.is_enabled || !is_direct || checks.accepted.take() == Some(call.reply_to) {
        return Some(call);
    }
    let Some((listeners, settings)) = proposal(context, &call) else {
        return Some(call);
    };
    context.store_checks.add(call, listeners, settings);
    None
}

/// Rejects every resource of a request whose stores are unusable.
pub(crate) fn reject(context: &mut RequestContext, now: Now, call: ApiCall, why: &str) {
    let resources = read(&call).into_iter().flatten().enumerate();
    let rejected = resources.map(|(index, it)| Rejected {
        index,
        resource: it.resource,
        refusal: (
            ErrorCode::InvalidRequest,
            format!("Nothing was changed, because the broker cannot use the new stores: {why}"),
        ),
    });
    let rejected = rejected.collect();
    context.counters.error(call.key, ErrorCode::InvalidRequest);
    forwarded::reject_configs(context, now, call, rejected);
}

fn read(call: &ApiCall) -> Option<Vec<ResourceChanges>> {
    let request = match call.key {
        ApiKey::AlterConfigs => alter_configs::read(call),
        ApiKey::IncrementalAlterConfigs => incremental_alter_configs::read(call),
        _ => return None,
    };
    request.ok().map(|(resources, _)| resources)
}

/// The listeners whose stores a request changes, and the resulting settings. `None` if there are
/// none, or if the request will be rejected for another reason.
fn proposal(context: &RequestContext, call: &ApiCall) -> Option<(Vec<String>, StaticConfig)> {
    let resources = read(call)?;
    let (node, statics) = (context.config.node_id, &context.config.statics);
    let own = Resource::broker(node);
    let is_own = |it: &Resource| it.kind == own.kind && it.name.parse() == Ok(node.0);
    let wanted = resources.into_iter().find(|it| is_own(&it.resource))?;
    if !(context.guard(call)).allows(Operation::AlterConfigs, authorization::Resource::Cluster) {
        return None;
    }
    let mut configs = context.image.config(&own).cloned().unwrap_or_default();
    let mut keys = Vec::new();
    if wanted.replaces {
        keys.extend(std::mem::take(&mut configs).into_keys());
    }
    for (key, change) in wanted.changes {
        match change.ok()? {
            ConfigChange::Set(value) => {
                check_broker(&key, &value, false).ok()?;
                configs.insert(key.clone(), value);
            }
            ConfigChange::Delete => _ = configs.remove(&key),
            // No setting of a store is a list.
            ConfigChange::Append(_) | ConfigChange::Subtract(_) => continue,
        }
        keys.push(key);
    }
    let listeners = keys.iter().filter_map(|key| {
        broker_key(key).filter(|it| it.security)?;
        let (listener, _) = key.strip_prefix("listener.name.")?.split_once('.')?;
        Some(listener.to_owned())
    });
    let listeners: Vec<String> = listeners.collect();
    let layers = Layers {
        broker: Some(&configs),
        ..context.image.layers(None, node, statics)
    };
    (!listeners.is_empty()).then(|| (listeners, statics.running(&layers)))
}
