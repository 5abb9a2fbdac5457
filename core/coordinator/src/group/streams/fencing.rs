//! Decides whether a member of a streams group may commit or fetch offsets.

use std::sync::Arc;

use ottla_protocol::ErrorCode;

use crate::group::messages::{CommitOffsets, NewCommit};
use crate::group::state::StreamsGroup;

/// Accepts the member's epoch. An older epoch is valid for the partitions of the active tasks that
/// the member has held since then, so a rebalance does not abort its transaction (KIP-1251).
pub(in crate::group) fn validate_commit(
    group: &StreamsGroup,
    commit: &CommitOffsets,
) -> Result<(), ErrorCode> {
    let (id, epoch) = (&commit.identity.member, commit.identity.generation);
    if !group.membership.members.contains_key(id) {
        return Err(ErrorCode::UnknownMemberId);
    }
    let stale = match (commit.knows_group_not_found, &commit.transaction) {
        (true, _) => ErrorCode::StaleMemberEpoch,
        (false, Some(_)) => ErrorCode::IllegalGeneration,
        (false, None) => return Err(ErrorCode::UnsupportedVersion),
    };
    let current = group.membership.currents.get(id).ok_or(stale)?;
    let has_held = |offset: &NewCommit| {
        let reader = group.readers.get(&offset.topic);
        let task = reader.map(|it| (Arc::clone(it), offset.partition));
        let held = [&current.assigned, &current.revoking];
        let since = task.and_then(|task| held.iter().find_map(|it| it.active_epoch(&task)));
        since.is_some_and(|since| since <= epoch)
    };
    let is_valid =
        epoch == current.epoch || (epoch < current.epoch && commit.commits.iter().all(has_held));
    is_valid.then_some(()).ok_or(stale)
}

/// Accepts only the member's current epoch.
pub(in crate::group) fn validate_fetch(
    group: &StreamsGroup,
    id: &str,
    epoch: i32,
) -> Result<(), ErrorCode> {
    if !group.membership.members.contains_key(id) {
        return Err(ErrorCode::UnknownMemberId);
    }
    let current = group.membership.currents.get(id);
    let is_valid = current.is_some_and(|it| it.epoch == epoch);
    is_valid.then_some(()).ok_or(ErrorCode::StaleMemberEpoch)
}
