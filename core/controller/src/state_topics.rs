//! No request removes state that a coordinator or the Schema Registry needs. Such a loss shows only
//! at the next load, long after the request has succeeded.
//!
//! A state topic is not deleted, and no change of its configs or of their defaults exposes it to
//! cleanup. A topic that Kafka has left exposed accepts every change that adds no further danger,
//! so that it can be corrected. `state.topic.protection.enable=false` turns all of this off.

use std::collections::BTreeMap;

use ottla_metadata::config::Layers;
use ottla_metadata::config::state_topics::{
    PROTECTION, is_state_topic, required_configs, unsafe_configs,
};
use ottla_metadata::{Image, resource_type};
use ottla_protocol::ErrorCode;

use crate::config_proposal::Proposal;
use crate::view::DecisionContext;
use crate::{ApiError, NewTopic};

fn is_protected(image: &Image, ctx: &DecisionContext<'_>, topic: &str) -> bool {
    let layers = || image.layers(None, ctx.view.node, &ctx.view.statics);
    is_state_topic(topic) && layers().protects_state_topics()
}

fn rejection(why: &str) -> Result<(), ApiError> {
    let why = format!("{why} To allow it anyway, set the cluster config {PROTECTION}=false.");
    Err((ErrorCode::PolicyViolation, why))
}

fn config_rejection(topic: &str, change: &str) -> Result<(), ApiError> {
    let required = required_configs(topic).iter();
    let required: Vec<_> = required.map(|(name, it)| format!("{name}={it}")).collect();
    rejection(&format!(
        "Topic {topic} could lose the state that it stores {change}. It must have the topic \
         configs {}; note that AlterConfigs removes every config that it omits.",
        required.join(", ")
    ))
}

/// Checks an action that makes all of a topic's state unavailable. It completes "Cannot .. topic".
pub(crate) fn check_removal(
    image: &Image,
    ctx: &DecisionContext<'_>,
    action: &str,
    topic: &str,
) -> Result<(), ApiError> {
    if !is_protected(image, ctx, topic) {
        return Ok(());
    }
    rejection(&format!(
        "Cannot {action} topic {topic}: a coordinator or the Schema Registry would lose its state."
    ))
}

/// Adds the required configs that a new topic omits, so that it inherits none of them.
pub(crate) fn complete(image: &Image, ctx: &DecisionContext<'_>, topic: &mut NewTopic) {
    if is_protected(image, ctx, &topic.name) {
        topic.add_missing_configs(required_configs(&topic.name));
    }
}

/// Checks the configs of a new topic.
pub(crate) fn check_new(
    image: &Image,
    ctx: &DecisionContext<'_>,
    topic: &str,
    layers: &Layers<'_>,
) -> Result<(), ApiError> {
    if !is_protected(image, ctx, topic) {
        return Ok(());
    }
    check_no_new_danger(topic, &[], layers)
}

/// Checks a change of a topic's configs, or of the defaults.
pub(crate) fn check_change(
    proposal: &Proposal<'_>,
    ctx: &DecisionContext<'_>,
) -> Result<(), ApiError> {
    let (image, resource) = (proposal.image, proposal.resource);
    let is_topic = resource.kind == resource_type::TOPIC;
    let affected = match is_topic {
        true => vec![&*resource.name],
        false => image.topics().map(|it| &*it.name).collect(),
    };
    for topic in affected {
        if !is_protected(image, ctx, topic) {
            continue;
        }
        for (before, after) in proposal.layers(Some(topic)) {
            let known = unsafe_configs(topic, |name| before.text(name));
            check_no_new_danger(topic, &known, &after)?;
        }
        if is_topic && let Some(before) = image.config(resource) {
            check_none_removed(topic, before, proposal.values)?;
        }
    }
    Ok(())
}

fn check_no_new_danger(
    topic: &str,
    known: &[(&str, String)],
    layers: &Layers<'_>,
) -> Result<(), ApiError> {
    let found = unsafe_configs(topic, |name| layers.text(name));
    match found.iter().find(|it| !known.contains(it)) {
        Some((name, value)) => config_rejection(topic, &format!("with {name}={value}")),
        None => Ok(()),
    }
}

/// The default may be safe on this node, but another broker's static one may differ.
fn check_none_removed(
    topic: &str,
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
) -> Result<(), ApiError> {
    for (name, value) in required_configs(topic) {
        if before.get(*name).is_some_and(|it| it == value) && !after.contains_key(*name) {
            return config_rejection(topic, &format!("without its own {name}"));
        }
    }
    Ok(())
}
