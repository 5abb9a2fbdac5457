//! The resource type BROKER_LOGGER of DescribeConfigs and IncrementalAlterConfigs (KIP-412). Not an
//! API.
//!
//! The node that receives a request serves it, also while the cluster has no controller. A request
//! that changes loggers must therefore have no other type of resource, as in Java's admin client.

use ottla_controller::{ApiError, ConfigAlteration, ConfigChange};
use ottla_machine::{Level, quoted};
use ottla_metadata::resource_type::BROKER_LOGGER;
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use ottla_protocol::{ApiKey, ErrorCode};

use super::{config_changes, incremental_alter_configs};
use crate::network::connection::Reply;
use crate::request::pending_request::ApiCall;
use crate::security::authorization::{Operation, Resource};
use crate::state::loggers::{LEVELS, ROOT_LOGGER};
use crate::state::request_context::RequestContext;

/// Kafka's config source DYNAMIC_BROKER_LOGGER_CONFIG.
const SOURCE: i8 = 6;

/// The loggers of the node `name`, as configs.
pub(super) fn describe(
    context: &RequestContext,
    name: &str,
) -> Result<Vec<DescribeConfigsResourceResult<'static>>, ApiError> {
    config_changes::check_broker(name, Some(context.config.node_id))?;
    let loggers = context.loggers.effective();
    let configs = loggers.map(|(name, level)| DescribeConfigsResourceResult {
        name: name.clone().into(),
        value: level.cloned().map(Into::into),
        config_source: SOURCE,
        ..DescribeConfigsResourceResult::default()
    });
    Ok(configs.collect())
}

/// Serves a request that changes only loggers. Returns `None` for any other request.
pub(in crate::api) fn alter(context: &mut RequestContext, call: &ApiCall) -> Option<Reply> {
    if call.key != ApiKey::IncrementalAlterConfigs {
        return None;
    }
    let (wanted, validate_only) = incremental_alter_configs::read(call).ok()?;
    if wanted.is_empty() || wanted.iter().any(|it| it.resource.kind != BROKER_LOGGER) {
        return None;
    }
    let resources: Vec<_> = wanted.iter().map(|it| it.resource.clone()).collect();
    let (guard, node) = (context.guard(call), Some(context.config.node_id));
    let validated = config_changes::validate_request(wanted, node, |it| {
        config_changes::authorize(&guard, &mut context.audit, it)
    });
    let results = validated.into_iter().map(|alteration| {
        let levels = alteration.and_then(|it| new_levels(context, it));
        match levels.inspect_err(|(code, _)| context.counters.error(call.key, *code))? {
            _ if validate_only => {}
            levels => (levels.into_iter()).for_each(|(name, it)| set(context, call, name, it)),
        }
        Ok(())
    });
    let results = resources.into_iter().zip(results).collect();
    Some(incremental_alter_configs::respond(context, call, results))
}

fn new_levels(
    context: &RequestContext,
    alteration: ConfigAlteration,
) -> Result<Vec<(String, Option<String>)>, ApiError> {
    config_changes::check_broker(&alteration.resource.name, Some(context.config.node_id))?;
    let known = &context.loggers.levels;
    let level = |(name, change): (String, ConfigChange)| match change {
        _ if known.is_empty() => {
            let why = "This node is embedded in a program, which controls its log levels.";
            Err((ErrorCode::InvalidConfig, why.to_owned()))
        }
        _ if !known.contains_key(&name) => {
            let known: Vec<_> = known.keys().collect();
            let why = format!(
                "Logger {} does not exist. Loggers: {known:?}",
                quoted(&name)
            );
            Err((ErrorCode::InvalidConfig, why))
        }
        ConfigChange::Set(level) if LEVELS.contains(&&*level) => Ok((name, Some(level))),
        ConfigChange::Set(level) => {
            let (level, all) = (quoted(&level), LEVELS.join(", "));
            let why = format!("{level} is not a log level. Use one of {all}.");
            Err((ErrorCode::InvalidConfig, why))
        }
        ConfigChange::Delete if name != ROOT_LOGGER => Ok((name, None)),
        _ => {
            let why = format!("This operation is not allowed for logger {name}. Set a level.");
            Err((ErrorCode::InvalidRequest, why))
        }
    };
    alteration.changes.into_iter().map(level).collect()
}

fn set(context: &mut RequestContext, call: &ApiCall, name: String, level: Option<String>) {
    let shown = level.as_deref().unwrap_or("that of root");
    let change = format!("level of logger {name} set to {shown}");
    context.audit_change(call, Operation::AlterConfigs, Resource::Cluster, &change);
    let text = format!("{change} by {}", context.client(call));
    context.note(Level::Warn, text);
    context.loggers.levels.insert(name, level);
    context.loggers.is_changed = true;
}
