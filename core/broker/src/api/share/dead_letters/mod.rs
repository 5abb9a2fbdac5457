//! Produces the dead letters of share partitions (KIP-1191). Not an API.
//!
//! A round validates the group's topic (`target`), reads the source records, builds one batch
//! (`batch`), and produces it with `acks=all` as this node. [`crate::state::calls::dead_letters`]
//! holds the state. Even dead letters without copies need the read, because an offset may have no
//! record.
//!
//! Delivery is at least once. Unlike Kafka, the leader retries every failure for as long as the
//! share partition waits and the group has a dead-letter topic. A record that is unreadable or
//! too large waits too, because a dead letter without it could not be run again.

mod batch;
mod target;

use std::sync::Arc;

use ottla_machine::{Inspect, Now, Offset, plant, quoted};
use ottla_protocol::messages::ProduceResponse;
use ottla_protocol::{ErrorCode, Reader};
use ottla_shard::{Extracted, Selection, ShardCommand};

use self::target::Target;
use crate::limits;
use crate::peers::partition_requests::PartitionRequest;
use crate::share::Handle;
use crate::state::calls::CallPurpose;
use crate::state::calls::dead_letters::Source;
use crate::state::request_context::RequestContext;

/// An offset beyond all dead letters.
const ALL: Offset = Offset(i64::MAX);

/// Starts the next round, and returns whether one was due.
pub(crate) fn send(context: &mut RequestContext, now: Now) -> bool {
    let queue = &mut context.calls.dead_letters;
    let Some(source) = queue.start_round(now.mono) else {
        return false;
    };
    queue.end_requests(&source, |id, offsets| {
        !(context.shares).awaits_dead_letters(Handle::from_id(id), offsets)
    });
    if queue.letters(&source).next().is_none() {
        queue.advance(source, ALL);
    } else {
        read(context, now, source);
    }
    true
}

/// Requests the source records of a round that has started.
pub(crate) fn read(context: &mut RequestContext, now: Now, source: Source) {
    let Some(target) = resolve(context, now, &source) else {
        return;
    };
    let queue = &mut context.calls.dead_letters;
    let selection = Selection {
        offsets: queue.ranges(&source, limits::DEAD_LETTERS.of(context.switch)),
        max_bytes: target.max_bytes,
    };
    let partition = source.1;
    let command = ShardCommand::Extract(queue.start_reading(source), partition, selection);
    context.shard_commands.push_back(command);
}

/// Handles the source records of a round.
pub(crate) fn on_extracted(
    context: &mut RequestContext,
    now: Now,
    number: u64,
    result: Result<Extracted, ErrorCode>,
) {
    let source = context.calls.dead_letters.end_reading(number);
    let Some(target) = resolve(context, now, &source) else {
        return;
    };
    let queue = &context.calls.dead_letters;
    let first = queue.letters(&source).next().map_or(ALL, |it| it.0);
    let result = result.and_then(|it| match first < it.next {
        true => Ok(it),
        false => Err(ErrorCode::CorruptMessage),
    });
    match result {
        Ok(read) => produce(context, now, source, &target, &read),
        Err(error) => {
            let why = format!("cannot read the records: {error}");
            retry(context, now, source, &why);
        }
    }
}

/// Handles the response to a round's batch, which ends before `next`, or the request's failure.
pub(in crate::api) fn on_response(
    context: &mut RequestContext,
    now: Now,
    (source, next): (Source, Offset),
    response: Option<(i16, &[u8])>,
) {
    let (error, message) = produce_result(response).unwrap_or((ErrorCode::NetworkException, None));
    plant!(context.switch, "dead-letter-not-retried" => let error = ErrorCode::None);
    match error {
        ErrorCode::None => return context.calls.dead_letters.on_produced(source, next),
        // This node's clock may be far from the leader's. A record without a timestamp is valid.
        ErrorCode::InvalidTimestamp => context.calls.dead_letters.omit_timestamps(&source),
        _ => {}
    }
    let why = match &message {
        Some(message) => format!("producing failed with {error}: {}", quoted(message)),
        None => format!("producing failed with {error}"),
    };
    retry(context, now, source, &why);
}

fn produce_result(response: Option<(i16, &[u8])>) -> Option<(ErrorCode, Option<String>)> {
    let (version, body) = response?;
    let response = ProduceResponse::decode(&mut Reader::new(body), version).ok()?;
    let result = response.responses.first()?.partition_responses.first()?;
    let error = ErrorCode::from_code(result.error_code).unwrap_or(ErrorCode::UnknownServerError);
    Some((error, result.error_message.as_deref().map(str::to_owned)))
}

/// Resolves a round's target. Without one, this ends the round.
fn resolve(context: &mut RequestContext, now: Now, source: &Source) -> Option<Target> {
    match target::resolve(context, now, source) {
        Ok(Some(target)) => return Some(target),
        Ok(None) => context.calls.dead_letters.advance(source.clone(), ALL),
        Err(why) => retry(context, now, source.clone(), &why),
    }
    None
}

fn produce(
    context: &mut RequestContext,
    now: Now,
    source: Source,
    target: &Target,
    read: &Extracted,
) {
    let topic = topic_name(context, &source);
    let origin = batch::Origin {
        group: &source.0,
        topic: &topic,
        partition: source.1.index,
    };
    let letters = context.calls.dead_letters.letters(&source);
    let letters = letters.take(limits::DEAD_LETTERS.of(context.switch));
    let timestamp = context.calls.dead_letters.timestamp(now.wall, &source);
    let batch = match batch::build(timestamp, &origin, letters, read, target) {
        Ok(batch) => batch,
        Err(offset) => {
            let why = format!(
                "the record at offset {offset} is unreadable, or larger than max.message.bytes of \
                 topic {} ({})",
                target.topic, target.max_bytes,
            );
            return retry(context, now, source, &why);
        }
    };
    if let Some(offset) = batch.first_without_record {
        let text = format!(
            "share group {} produces no dead letter for offset {offset} of {topic}-{}: the log has \
             no record there",
            quoted(&source.0),
            source.1.index,
        );
        context.warn_throttled(now, "dead letter without a record", text);
    }
    let next = batch.next;
    let Some(bytes) = batch.bytes else {
        return context.calls.dead_letters.advance(source, next);
    };
    context
        .calls
        .dead_letters
        .start_producing(&source, batch.count);
    let purpose = CallPurpose::DeadLetters(source, next);
    let request = PartitionRequest::Produce(target.topic.clone(), target.partition, bytes);
    match target.leader == context.config.node_id {
        true => context.calls.submit(now.mono, purpose, &request),
        false => context.calls.send(target.leader, purpose, request),
    }
}

fn retry(context: &mut RequestContext, now: Now, source: Source, why: &str) {
    let since = (context.calls.dead_letters).back_off(now.mono, source.clone());
    if since.after_ms(limits::DEAD_LETTER_WARNING_MS) <= now.mono {
        let text = format!(
            "share group {} cannot produce the dead letters of {}-{}: {why}; the records wait and \
             hold up the partition until that is fixed, or the group's \
             errors.deadletterqueue.topic.name names another topic or is empty",
            quoted(&source.0),
            topic_name(context, &source),
            source.1.index,
        );
        context.warn_throttled(now, "dead letters", text);
    }
}

/// Reports metrics.
pub(crate) fn inspect(context: &RequestContext, out: &mut dyn Inspect) {
    let produced = context.calls.dead_letters.produced;
    out.counter("ottla_dead_letters_total", &[], produced);
    let waiting = context.shares.archiving_count();
    out.gauge("ottla_dead_letters_waiting", &[], waiting);
    let failing = context.calls.dead_letters.failing_count();
    out.gauge("ottla_dead_letter_failing_partitions", &[], failing as i64);
}

fn topic_name(context: &RequestContext, (_, id): &Source) -> Arc<str> {
    let topic = context.image.topic(id.topic_id);
    topic.map_or_else(|| id.topic_id.to_string().into(), |it| it.name.clone())
}
