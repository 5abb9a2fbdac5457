//! OffsetCommit: accepts offsets from a member of the current generation, or from any client while
//! the group is empty.

use std::collections::BTreeMap;

use ottla_machine::{Emit, Offset, Ticket, plant};
use ottla_protocol::ErrorCode;

use super::new_partitions::{Origin, count_for_commit, origin};
use crate::group::classic::ClassicGroups;
use crate::group::messages::{ClassicGroupState, CommitOffsets, OffsetResult, Response};
use crate::group::record::{CommittedOffset, Record};
use crate::group::status::state_of;
use crate::group::turn::Turn;
use crate::group::{consumer, streams};

pub(in crate::group) fn commit<E: Emit>(
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    commit: CommitOffsets,
) {
    if let Err(error) = validate_commit(classic, turn, &commit) {
        return turn.respond(ticket, Response::Committed(Err(error)));
    }
    let now = turn.wall();
    let expire_timestamp = match commit.retention_ms {
        -1 => -1,
        retention => now.saturating_add(retention),
    };
    let transaction = commit.transaction.as_ref();
    turn.decision.producer = transaction.map(|(_, producer)| *producer);
    let max = turn.view.settings.offset_metadata_max_bytes;
    let mut results = Vec::with_capacity(commit.commits.len());
    let group = &commit.identity.group;
    let mut counts = BTreeMap::new();
    for new in commit.commits {
        let origin = origin(turn, group, &new);
        // Kafka measures the length in UTF-16 code units.
        let error = if new.metadata.encode_utf16().count() > max {
            ErrorCode::OffsetMetadataTooLarge
        } else if origin == Origin::Unknown
            && consumer::is_for_deleted_topic(turn, &commit.identity, &new)
        {
            ErrorCode::UnknownTopicOrPartition
        } else {
            ErrorCode::None
        };
        results.push(OffsetResult {
            topic: new.topic.clone(),
            topic_id: new.topic_id,
            partition: new.partition,
            error,
        });
        // After an error, clients would repeat a commit for the deleted topic instead of rejoining.
        if error != ErrorCode::None || origin == Origin::Predecessor {
            continue;
        }
        let mut offset = CommittedOffset {
            offset: new.offset,
            leader_epoch: new.leader_epoch,
            metadata: new.metadata,
            commit_timestamp: now,
            expire_timestamp,
            topic_id: new.topic_id,
            known_partitions: None,
            at: Offset(-1),
        };
        if offset.can_store_count() {
            let count = counts.entry(new.topic.clone());
            offset.known_partitions =
                *count.or_insert_with(|| count_for_commit(turn, group, &new.topic));
        }
        turn.append(Record::Commit {
            group: group.clone(),
            topic: new.topic,
            partition: new.partition,
            commit: Some(offset),
        });
    }
    turn.respond_with_own_records(ticket, Response::Committed(Ok(results)));
}

fn validate_commit<E: Emit>(
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    commit: &CommitOffsets,
) -> Result<(), ErrorCode> {
    let identity = &commit.identity;
    let has_no_generation = identity.generation < 0;
    let Some(state) = state_of(classic, turn, &identity.group) else {
        return match has_no_generation {
            true => Ok(()),
            false if commit.knows_group_not_found => Err(ErrorCode::GroupIdNotFound),
            false => Err(ErrorCode::IllegalGeneration),
        };
    };
    if turn
        .stored(&identity.group)
        .is_some_and(|it| it.share.is_some())
    {
        return Err(ErrorCode::GroupIdNotFound);
    }
    if has_no_generation && state == ClassicGroupState::Empty {
        return Ok(());
    }
    let transactional = commit.transaction.is_some();
    let has_no_member_id = identity.member.is_empty() && identity.instance.is_none();
    let consumers = turn.consumer_group(&identity.group);
    if transactional && has_no_generation && has_no_member_id {
        // Clients before KIP-447 send no member id. Only their producer epoch fences them.
        return Ok(());
    }
    if let Some(group) = consumers {
        return consumer::validate_commit(turn, group, commit);
    }
    let stored = turn.stored(&identity.group);
    if let Some(group) = stored.and_then(|it| it.streams.as_deref()) {
        return streams::validate_commit(group, commit);
    }
    let live = classic
        .get_or_restore(turn, &identity.group)
        .ok_or(ErrorCode::UnknownMemberId)?;
    live.validate(&identity.member, identity.instance.as_deref())?;
    let generation = identity.generation;
    plant!(turn.fx, "commit-of-an-old-generation-taken" => let generation = live.generation);
    if generation != live.generation {
        return Err(ErrorCode::IllegalGeneration);
    }
    if state == ClassicGroupState::CompletingRebalance && !transactional {
        return Err(ErrorCode::RebalanceInProgress);
    }
    live.touch(turn, &identity.member);
    Ok(())
}
