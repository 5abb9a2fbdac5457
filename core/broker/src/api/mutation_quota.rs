//! Applies `controller_mutation_rate` to the requests that create or delete partitions. Not an API.

use std::sync::Arc;

use ottla_controller::NewTopic;
use ottla_machine::Ticket;
use ottla_metadata::Image;

use crate::network::quota::Mutations;
use crate::request::pending_request::ApiCall;
use crate::state::request_context::{PartResult, RequestContext};

/// Charges the topics, and removes the throttled ones. `size` returns a topic's name and the number
/// of partitions that would change. Returns `None` if the client has no quota.
pub(super) fn admit<T>(
    context: &mut RequestContext,
    call: &ApiCall,
    topics: &mut Vec<T>,
    size: impl Fn(&Image, &T) -> (String, usize),
) -> Option<Mutations> {
    if !context.has_quotas() {
        return None;
    }
    let image = Arc::clone(&context.image);
    let mut account = context.mutation_account(call)?;
    let mut mutations = Mutations::new(call.key, call.version);
    topics.retain(|topic| {
        let (name, partitions) = size(&image, topic);
        mutations.admit(&mut account, &name, partitions)
    });
    Some(mutations)
}

/// [`admit`] for new topics.
pub(super) fn admit_new(
    context: &mut RequestContext,
    call: &ApiCall,
    topics: &mut Vec<NewTopic>,
) -> Option<Mutations> {
    if !context.has_quotas() {
        return None;
    }
    let default = context.config.statics.integer("num.partitions");
    admit(context, call, topics, |image, topic| {
        let partitions = match topic.partitions {
            _ if image.topic_named(&topic.name).is_some() => 0,
            _ if !topic.assignments.is_empty() => topic.assignments.len() as i64,
            -1 => default,
            given => given.into(),
        };
        (topic.name.clone(), usize::try_from(partitions).unwrap_or(0))
    })
}

/// Stores the charges as the next result of a pending request.
pub(super) fn store(context: &mut RequestContext, pending: Ticket, mutations: Option<Mutations>) {
    if let Some(mutations) = mutations {
        let result = PartResult::Mutations(Box::new(mutations));
        context.pending.settle(pending, result);
    }
}

/// Removes the charges, if they are the last result.
pub(super) fn take(results: &mut Vec<Option<PartResult>>) -> Option<Mutations> {
    match results.pop_if(|it| matches!(it, Some(PartResult::Mutations(_))))? {
        Some(PartResult::Mutations(mutations)) => Some(*mutations),
        _ => None,
    }
}

/// Refunds all topics but the `changed` ones, and returns the response's `throttle_time_ms`.
pub(super) fn finish<'a>(
    context: &mut RequestContext,
    call: &ApiCall,
    mutations: Option<Mutations>,
    changed: impl Iterator<Item = &'a str>,
) -> i32 {
    let Some(mutations) = mutations else { return 0 };
    let account = context.mutation_account(call);
    account.map_or(0, |mut it| mutations.finish(&mut it, changed))
}
