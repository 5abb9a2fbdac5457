//! OffsetCommit: accepts offsets from a member of the current generation, or from any client while
//! the group is empty.

use ottla_machine::{Emit, Offset, Ticket, plant};
use ottla_protocol::ErrorCode;

use crate::group::classic::ClassicGroups;
use crate::group::messages::{ClassicGroupState, CommitOffsets, OffsetResult, Response};
use crate::group::record::{CommittedOffset, Record};
use crate::group::status::state_of;
use crate::group::stored::StoredGroup;
use crate::group::turn::Turn;

pub(in crate::group) fn commit<E: Emit>(
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    commit: CommitOffsets,
) {
    if let Err(error) = judge(classic, turn, &commit) {
        return turn.answer(ticket, Response::Committed(Err(error)));
    }
    let now = turn.wall();
    let expire_timestamp = match commit.retention_ms {
        -1 => -1,
        retention => now.saturating_add(retention),
    };
    let transaction = commit.transaction.as_ref();
    plant!(turn.fx, "offset-counts-before-its-transaction" => let transaction = None);
    turn.decision.producer = transaction.map(|(_, producer)| *producer);
    let most = turn.view.settings.offset_metadata_max_bytes;
    let mut said = Vec::with_capacity(commit.commits.len());
    for new in commit.commits {
        // Java counts UTF-16.
        let too_large = new.metadata.encode_utf16().count() > most;
        said.push(OffsetResult {
            topic: new.topic.clone(),
            topic_id: new.topic_id,
            partition: new.partition,
            error: match too_large {
                true => ErrorCode::OffsetMetadataTooLarge,
                false => ErrorCode::None,
            },
        });
        if too_large {
            continue;
        }
        turn.append(Record::Commit {
            group: commit.identity.group.clone(),
            topic: new.topic,
            partition: new.partition,
            commit: Some(CommittedOffset {
                offset: new.offset,
                leader_epoch: new.leader_epoch,
                metadata: new.metadata,
                commit_timestamp: now,
                expire_timestamp,
                topic_id: new.topic_id,
                at: Offset(-1),
            }),
        });
    }
    plant!(turn.fx, "commit-answered-before-durable" => return turn.answer(ticket, Response::Committed(Ok(said))));
    turn.answer_with_own_records(ticket, Response::Committed(Ok(said)));
}

fn judge<E: Emit>(
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    commit: &CommitOffsets,
) -> Result<(), ErrorCode> {
    let who = &commit.identity;
    let by_nobody = who.generation < 0;
    let Some(state) = state_of(classic, turn, &who.group) else {
        return match by_nobody {
            true => Ok(()),
            false if commit.knows_group_not_found => Err(ErrorCode::GroupIdNotFound),
            false => Err(ErrorCode::IllegalGeneration),
        };
    };
    if by_nobody && state == ClassicGroupState::Empty {
        return Ok(());
    }
    let transactional = commit.transaction.is_some();
    let unnamed = who.member.is_empty() && who.instance.is_none();
    if transactional && by_nobody && unnamed {
        // Whoever commits with a transaction was fenced by its producer's epoch before there were members in this request (KIP-447).
        return Ok(());
    }
    if turn.stored(&who.group).is_some_and(StoredGroup::is_modern) {
        return Err(ErrorCode::UnknownMemberId);
    }
    let membership = classic
        .get_or_restore(turn, &who.group)
        .ok_or(ErrorCode::UnknownMemberId)?;
    membership.validate(&who.member, who.instance.as_deref())?;
    let generation = who.generation;
    plant!(turn.fx, "commit-of-an-old-generation-taken" => let generation = membership.generation);
    if generation != membership.generation {
        return Err(ErrorCode::IllegalGeneration);
    }
    if state == ClassicGroupState::CompletingRebalance && !transactional {
        return Err(ErrorCode::RebalanceInProgress);
    }
    membership.touch(turn, &who.member);
    Ok(())
}
