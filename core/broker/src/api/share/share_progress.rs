//! Connects the share partitions to the shard, the share coordinator and the clients. Not an API.

use ottla_machine::Now;
use ottla_protocol::ApiKey;

use super::{share_acknowledge, share_fetch, share_state};
use crate::share::Handle;
use crate::state::calls::share_state::Origin;
use crate::state::request_context::RequestContext;

/// Delivers results to the share partitions, lets them work within `budget`, and passes their
/// output on. Returns whether they have made calls, which the caller must then serve.
pub(crate) fn work(context: &mut RequestContext, now: Now, budget: &mut usize) -> bool {
    while let Some((id, response)) = context.calls.share_results.pop_front() {
        (context.shares).on_state(now.mono, Handle::from_id(id), response);
    }
    while let Some((id, offsets)) = context.calls.dead_letters.ended.pop_front() {
        (context.shares).on_dead_lettered(Handle::from_id(id), offsets);
    }
    if context.connections.are_responses_full() {
        context.shares.defer_reads();
    }
    context.shares.work(now.mono, &context.image, budget);
    let outbox = &mut context.shares.outbox;
    let has_calls = !outbox.state_calls.is_empty() || !outbox.dead_letters.is_empty();
    context.shard_commands.extend(outbox.commands.drain(..));
    while let Some((handle, request)) = context.shares.outbox.state_calls.pop_front() {
        share_state::submit(context, now, Origin::SharePartition(handle.id()), request);
    }
    while let Some((handle, group, id, letter)) = context.shares.outbox.dead_letters.pop_front() {
        (context.calls.dead_letters).add(handle.id(), (group, id), letter);
    }
    while let Some(text) = context.shares.outbox.warnings.pop() {
        context.warn_throttled(now, "share partition state", text);
    }
    while let Some(request) = context.shares.completed.pop_front() {
        let reply_to = request.call.reply_to;
        let reply = match request.call.key {
            ApiKey::ShareFetch => share_fetch::respond(context, request),
            _ => share_acknowledge::respond(context, request),
        };
        context.reply(reply_to, reply);
    }
    has_calls
}
