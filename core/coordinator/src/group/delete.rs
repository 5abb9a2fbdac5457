//! DeleteGroups: deletes an empty group and its committed offsets.

use std::sync::Arc;

use ottla_machine::{Emit, Ticket};
use ottla_protocol::ErrorCode;

use super::classic::ClassicGroups;
use super::messages::{ClassicGroupState, Response};
use super::modern;
use super::record::Record;
use super::status::state_of;
use super::stored::StoredGroup;
use super::turn::Turn;

pub(super) fn delete<E: Emit>(
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    group: &Arc<str>,
) {
    let deleted = match state_of(classic, turn, group) {
        None => Err(ErrorCode::GroupIdNotFound),
        Some(ClassicGroupState::Empty) => Ok(()),
        Some(_) => Err(ErrorCode::NonEmptyGroup),
    };
    if deleted.is_ok() {
        classic.by_id.remove(group);
        if let Some(stored) = turn.stored(group) {
            write_tombstones(turn, group, stored);
        }
    }
    turn.respond_when_committed(group, ticket, Response::Deleted(deleted));
}

fn write_tombstones<E: Emit>(turn: &mut Turn<'_, E>, group: &Arc<str>, stored: &StoredGroup) {
    for (topic, partition) in turn.hard.committed_partitions(group) {
        turn.append(Record::Commit {
            group: Arc::clone(group),
            topic,
            partition,
            commit: None,
        });
    }
    modern::write_tombstones(turn, group, stored);
    // Kafka creates a simple group for standalone commits, and only this tombstone removes it.
    if stored.metadata.is_some() || !stored.is_modern() {
        turn.append(Record::Group {
            group: Arc::clone(group),
            metadata: None,
        });
    }
}
