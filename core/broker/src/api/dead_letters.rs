//! Produces the dead letters of share partitions (KIP-1191). Not an API.
//!
//! A round validates the group's topic (`target`), reads the source records if the group asks for
//! copies, builds one batch (`batch`), and produces it with `acks=all` as this node.
//! [`crate::calls::dead_letters`] holds the state.
//!
//! Delivery is at least once while the topic is available. As in Kafka, dead letters are dropped if
//! its configuration is invalid or producing keeps failing, so that the queue does not stop. Each
//! such loss is logged.

mod batch;
mod target;

use std::sync::Arc;

use ottla_machine::{Now, Offset, plant, quoted};
use ottla_protocol::messages::ProduceResponse;
use ottla_protocol::{ErrorCode, Reader};
use ottla_shard::{Extracted, Selection, ShardCommand};

use self::target::{NoTarget, Target};
use crate::calls::CallPurpose;
use crate::calls::dead_letters::Source;
use crate::limits;
use crate::peers::partition_requests::PartitionRequest;
use crate::request_context::RequestContext;

/// An offset beyond all dead letters.
const ALL: Offset = Offset(i64::MAX);

/// Starts the next round, and returns whether one was due.
pub(crate) fn send(context: &mut RequestContext, now: Now) -> bool {
    let source = context.calls.dead_letters.start_round(now.mono);
    source.map(|it| start_round(context, now, it)).is_some()
}

fn start_round(context: &mut RequestContext, now: Now, source: Source) {
    let Some(target) = resolve(context, now, &source) else {
        return;
    };
    if !target.copies_records {
        return produce(context, now, source, &target, None);
    }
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
    let since = queue.waiting_since(&source).unwrap_or(now.mono);
    let is_late = since.after_ms(limits::DEAD_LETTER_READ_RETRY_MS) <= now.mono;
    let copies = match result {
        Ok(copies) => copies,
        // The headers still identify the records.
        Err(_) if is_late && leads(context, &source) => Extracted {
            records: Vec::new(),
            next: ALL,
        },
        Err(error) => {
            let why = format!("cannot read the records: {error}");
            return retry(context, now, source, &why);
        }
    };
    produce(context, now, source, &target, Some(&copies));
}

/// Handles the response to a round's batch, which ends before `next`, or the request's failure.
pub(super) fn on_response(
    context: &mut RequestContext,
    now: Now,
    (source, next): (Source, Offset),
    response: Option<(i16, &[u8])>,
) {
    let (error, message) = produce_result(response).unwrap_or((ErrorCode::NetworkException, None));
    let why = || match &message {
        Some(message) => format!("producing failed with {error}: {}", quoted(message)),
        None => format!("producing failed with {error}"),
    };
    // This node's clock may be far from the leader's. A record without a timestamp is always valid.
    let is_retriable = error.is_retriable()
        || error == ErrorCode::InvalidTimestamp
            && context.calls.dead_letters.omit_timestamps(&source);
    plant!(context.switch, "dead-letter-not-retried" => let is_retriable = false);
    if is_retriable {
        return retry(context, now, source, &why());
    }
    if error != ErrorCode::None {
        warn_of_loss(context, now, &source, &why());
    }
    context.calls.dead_letters.advance(now.mono, source, next);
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
    if context.image.topic(source.1.topic_id).is_some() {
        match target::resolve(context, now, source) {
            Ok(target) => return Some(target),
            Err(NoTarget::Invalid(why)) => warn_of_loss(context, now, source, &why),
            Err(NoTarget::Unavailable(why)) => {
                retry(context, now, source.clone(), why);
                return None;
            }
        }
    }
    let queue = &mut context.calls.dead_letters;
    queue.advance(now.mono, source.clone(), ALL);
    None
}

fn produce(
    context: &mut RequestContext,
    now: Now,
    source: Source,
    target: &Target,
    copies: Option<&Extracted>,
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
    let batch = batch::build(timestamp, &origin, letters, copies, target.max_bytes);
    if let Some(offset) = batch.first_without_copy {
        let text = format!(
            "the dead letter of share group {} for offset {offset} of {topic}-{} has no key and \
             value: the record is deleted, unreadable, or larger than max.message.bytes of {}",
            quoted(&source.0),
            source.1.index,
            target.topic,
        );
        context.warn_throttled(now, "dead letter without a copy", text);
    }
    let next = batch.next;
    plant!(context.switch, "dead-letters-end-after-first-batch" => let next = ALL);
    let purpose = CallPurpose::DeadLetters(source, next);
    let request = PartitionRequest::Produce(target.topic.clone(), target.partition, batch.bytes);
    match target.leader == context.config.node_id {
        true => context.calls.submit(now.mono, purpose, &request),
        false => context.calls.send(target.leader, purpose, request),
    }
}

fn retry(context: &mut RequestContext, now: Now, source: Source, why: &str) {
    let has_dropped = context
        .calls
        .dead_letters
        .back_off(now.mono, source.clone());
    // After a leader change, the new leader produces them.
    if has_dropped && leads(context, &source) {
        let seconds = limits::DEAD_LETTER_RETRY_MS / 1_000;
        let why = format!("{why}, after {seconds} s of retries");
        warn_of_loss(context, now, &source, &why);
    }
}

fn warn_of_loss(context: &mut RequestContext, now: Now, source: &Source, why: &str) {
    let text = format!(
        "share group {} archives records of {}-{} without dead letters: {why}",
        quoted(&source.0),
        topic_name(context, source),
        source.1.index,
    );
    context.warn_throttled(now, "dead letters", text);
}

fn leads(context: &RequestContext, (_, id): &Source) -> bool {
    let partition = context.image.partition(id.topic_id, id.index);
    partition.is_some_and(|it| it.leader == context.config.node_id)
}

fn topic_name(context: &RequestContext, (_, id): &Source) -> Arc<str> {
    let topic = context.image.topic(id.topic_id);
    topic.map_or_else(|| id.topic_id.to_string().into(), |it| it.name.clone())
}
