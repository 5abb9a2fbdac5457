//! OffsetDelete: deletes committed offsets of topics that the group does not subscribe to.

use std::sync::Arc;

use ottla_machine::{Emit, Ticket};
use ottla_protocol::{ErrorCode, Uuid};

use crate::group::classic::ClassicGroups;
use crate::group::messages::{ClassicGroupState, OffsetResult, Response};
use crate::group::record::{CONSUMER, Record};
use crate::group::status::{state_of, subscribed_topics};
use crate::group::turn::Turn;

pub(in crate::group) fn delete<E: Emit>(
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    group: &Arc<str>,
    topics: &[(Arc<str>, Vec<i32>)],
) {
    if let Err(error) = validate_group(classic, turn, group) {
        return turn.respond_when_committed(group, ticket, Response::OffsetsDeleted(Err(error)));
    }
    let mut results = Vec::new();
    let subscribed_topics = subscribed_topics(classic.by_id.get(group), turn.stored(group));
    for (topic, partitions) in topics {
        let is_subscribed = subscribed_topics.contains(topic)
            || turn
                .stored(group)
                .is_some_and(|it| it.is_modern_subscriber(topic));
        for partition in partitions {
            results.push(OffsetResult {
                topic: Arc::clone(topic),
                topic_id: Uuid::ZERO,
                partition: *partition,
                error: match is_subscribed {
                    true => ErrorCode::GroupSubscribedToTopic,
                    false => ErrorCode::None,
                },
            });
            if is_subscribed {
                continue;
            }
            let stored = turn.stored(group);
            let committed = stored.is_some_and(|it| it.commit(topic, *partition).is_some());
            if committed || turn.hard.has_pending(group, topic, *partition) {
                turn.append(Record::Commit {
                    group: Arc::clone(group),
                    topic: Arc::clone(topic),
                    partition: *partition,
                    commit: None,
                });
            }
        }
    }
    turn.respond_when_committed(group, ticket, Response::OffsetsDeleted(Ok(results)));
}

fn validate_group<E>(
    classic: &ClassicGroups,
    turn: &Turn<'_, E>,
    group: &str,
) -> Result<(), ErrorCode> {
    if group.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    let state = state_of(classic, turn, group).ok_or(ErrorCode::GroupIdNotFound)?;
    let stored = turn.stored(group);
    if stored.is_some_and(|it| it.share.is_some()) {
        return Err(ErrorCode::GroupIdNotFound);
    }
    let consumes = match classic.by_id.get(group) {
        Some(live) => &*live.protocol_type == CONSUMER,
        None => {
            let metadata = stored.and_then(|it| it.metadata.as_ref());
            metadata.is_some_and(|it| &*it.protocol_type == CONSUMER)
        }
    };
    if state != ClassicGroupState::Empty && !consumes && !stored.is_some_and(|it| it.is_modern()) {
        return Err(ErrorCode::NonEmptyGroup);
    }
    Ok(())
}
