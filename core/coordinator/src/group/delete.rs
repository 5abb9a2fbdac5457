//! DeleteGroups: deletes an empty group and its committed offsets.

use std::sync::Arc;

use ottla_machine::{Emit, Ticket, plant};
use ottla_protocol::ErrorCode;

use super::messages::{ClassicGroupState, Response};
use super::record::{About, GroupType, Record};
use super::soft::{GroupSoftState, state_of};
use super::stored::StoredGroup;
use super::turn::Turn;

pub(super) fn delete<E: Emit>(
    soft: &mut GroupSoftState,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    group: &Arc<str>,
) {
    let deleted = match state_of(soft, turn, group) {
        None => Err(ErrorCode::GroupIdNotFound),
        Some(ClassicGroupState::Empty) => Ok(()),
        Some(_) => Err(ErrorCode::NonEmptyGroup),
    };
    if deleted.is_ok() {
        soft.memberships.remove(group);
        if let Some(stored) = turn.stored(group) {
            forget(turn, group, stored);
        }
    }
    turn.answer_gone(group, ticket, Response::Deleted(deleted));
}

fn forget<E: Emit>(turn: &mut Turn<'_, E>, group: &Arc<str>, stored: &StoredGroup) {
    for (topic, partition) in turn.hard.committed_of(group) {
        plant!(turn.fx, "deleted-group-keeps-its-offsets" => break);
        turn.append(Record::Commit {
            group: Arc::clone(group),
            topic,
            partition,
            commit: None,
        });
    }
    forget_kept(turn, group, stored, |_| true);
    // Also of a group that had commits alone: Apache Kafka has made a group of them, which it forgets by this record.
    if stored.metadata.is_some() || stored.kept.is_none() {
        turn.append(Record::Group {
            group: Arc::clone(group),
            metadata: None,
        });
    }
}

/// Records of a group of another kind go; its commits stay.
pub(super) fn forget_kept<E: Emit>(
    turn: &mut Turn<'_, E>,
    group: &Arc<str>,
    stored: &StoredGroup,
    goes: impl Fn(About) -> bool,
) {
    let kept = stored.kept.iter().flat_map(|it| it.records.keys().rev());
    for (about, key) in kept.filter(|(about, _)| goes(*about)) {
        turn.append(Record::Kept {
            group: Arc::clone(group),
            kind: stored.kind(),
            about: *about,
            key: key.clone(),
            value: None,
        });
    }
}

/// The members that another broker has left in a group of consumers were not heard of for a session: here they never will be, for nobody serves
/// their heartbeats. Then whoever speaks the classic protocol may take the group over.
pub(super) fn forget_members<E: Emit>(turn: &mut Turn<'_, E>, group: &Arc<str>) {
    let stored = turn.stored(group);
    if let Some(stored) = stored.filter(|it| it.kind() == GroupType::Consumer) {
        forget_kept(turn, group, stored, |about| {
            matches!(about, About::Member | About::Assignment)
        });
    }
}
