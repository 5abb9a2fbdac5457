//! Queries on the hard state of share groups, and the group epoch.

use std::sync::Arc;

use ottla_machine::CollectBTree;
use ottla_metadata::{Image, Topic};
use ottla_protocol::ErrorCode;

use super::assignor::Topics;
use crate::group::messages::{Response, ShareGroupError, ShareGroupResponse};
use crate::group::record::{GroupEpoch, ModernRecord, Share, StatePartitions, TargetEpoch};
use crate::group::state::ShareGroup;
use crate::group::turn::Turn;

/// The epoch of a group without records, as in Kafka. Its first member gets epoch 2.
const NEW: GroupEpoch = GroupEpoch {
    epoch: 1,
    metadata_hash: 0,
};

/// The share group with this id, if there is one.
pub(super) fn stored<'a, E>(turn: &Turn<'a, E>, group: &str) -> Option<&'a ShareGroup> {
    turn.stored(group)?.share.as_deref()
}

/// Like `stored`, but fails if a group of another type has the id.
pub(super) fn find<'a, E>(
    turn: &Turn<'a, E>,
    group: &str,
) -> Result<Option<&'a ShareGroup>, ShareGroupError> {
    match (turn.stored(group), stored(turn, group)) {
        (Some(_), None) => Err(other_type(group)),
        (_, found) => Ok(found),
    }
}

/// Like `find`, but the group must exist.
pub(super) fn existing<'a, E>(
    turn: &Turn<'a, E>,
    group: &str,
) -> Result<&'a ShareGroup, ShareGroupError> {
    let missing = || {
        error(
            ErrorCode::GroupIdNotFound,
            format!("Group {group} not found."),
        )
    };
    find(turn, group)?.ok_or_else(missing)
}

pub(super) fn other_type(group: &str) -> ShareGroupError {
    let message = format!("Group {group} is not a share group.");
    error(ErrorCode::GroupIdNotFound, message)
}

pub(super) fn error(code: ErrorCode, message: impl Into<String>) -> ShareGroupError {
    (code, Some(message.into()))
}

pub(super) fn response(result: Result<ShareGroupResponse, ShareGroupError>) -> Response {
    Response::Share(result.unwrap_or_else(ShareGroupResponse::Failed))
}

pub(super) fn epoch(stored: &ShareGroup) -> GroupEpoch {
    stored.membership.group.unwrap_or(NEW)
}

/// Writes the group epoch. A group without members needs no assignor, so its assignment epoch
/// follows immediately, and its next member does not wait for the assignment interval.
pub(super) fn write_epoch<E>(
    turn: &mut Turn<'_, E>,
    group: &Arc<str>,
    epoch: GroupEpoch,
    has_members: bool,
) {
    turn.write::<Share>(group, ModernRecord::Group(Some(epoch)));
    if !has_members {
        let target = TargetEpoch {
            epoch: epoch.epoch,
            timestamp: 0,
        };
        turn.write::<Share>(group, ModernRecord::TargetEpoch(Some(target)));
    }
}

/// Advances the epoch of a group whose members do not change in this decision, and returns it.
pub(super) fn advance_epoch<E>(
    turn: &mut Turn<'_, E>,
    group: &Arc<str>,
    stored: &ShareGroup,
    step: i32,
) -> i32 {
    let mut next = epoch(stored);
    next.epoch = next.epoch.saturating_add(step);
    write_epoch(turn, group, next, !stored.membership.members.is_empty());
    next.epoch
}

/// The partition indexes of a topic.
pub(super) fn indexes(topic: &Topic) -> std::ops::Range<i32> {
    0..i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX)
}

/// The partitions of these topics that may be assigned: a leader cannot serve the others yet.
pub(super) fn assignable<'n>(
    image: &Image,
    state: &StatePartitions,
    names: impl Iterator<Item = &'n str>,
) -> Topics<'n> {
    let topics = names.filter_map(|name| {
        let topic = image.topic_named(name)?;
        let (_, initialized) = state.initialized.get(&topic.id)?;
        let initialized = initialized.range(indexes(topic)).copied();
        Some((name, (topic.id, initialized.collect())))
    });
    topics.collect_btree()
}
