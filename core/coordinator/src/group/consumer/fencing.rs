//! Checks the member epoch of offset commits and fetches.

use ottla_machine::{Emit, plant};
use ottla_protocol::ErrorCode;

use crate::group::messages::{CommitOffsets, MemberIdentity, NewCommit};
use crate::group::state::ConsumerGroup;
use crate::group::turn::Turn;

/// Accepts the member's epoch. An older one is valid for the partitions that the member has held
/// since then (KIP-1251), because a heartbeat can raise the epoch while a commit is in flight.
pub(in crate::group) fn validate_commit<E: Emit>(
    turn: &Turn<'_, E>,
    group: &ConsumerGroup,
    commit: &CommitOffsets,
) -> Result<(), ErrorCode> {
    let (id, epoch) = (&commit.identity.member, commit.identity.generation);
    let member = group.membership.members.get(id);
    let is_classic = member.ok_or(ErrorCode::UnknownMemberId)?.classic.is_some();
    if !is_classic && !commit.knows_group_not_found && commit.transaction.is_none() {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let current = group.membership.currents.get(id);
    let current_epoch = current.map_or(0, |it| it.epoch);
    let was_held = |new: &NewCommit| {
        let held = current
            .into_iter()
            .flat_map(|it| [&it.assigned, &it.revoking]);
        let mut since = held.filter_map(|it| it.get(&new.topic_id)?.get(&new.partition));
        since.any(|since| *since <= epoch)
    };
    let holds_all = || commit.commits.iter().all(was_held);
    let is_valid = epoch == current_epoch || (epoch < current_epoch && holds_all());
    plant!(turn.fx, "commit-of-a-former-owner-taken" => let is_valid = epoch <= current_epoch);
    match is_valid {
        true => Ok(()),
        false if is_classic || !commit.knows_group_not_found => Err(ErrorCode::IllegalGeneration),
        false => Err(ErrorCode::StaleMemberEpoch),
    }
}

/// Whether a member commits its position in a deleted topic, whose name a new topic has taken. It
/// then still holds that partition of a deleted topic, and not of the one that it names.
pub(in crate::group) fn is_for_deleted_topic<E>(
    turn: &Turn<'_, E>,
    identity: &MemberIdentity,
    new: &NewCommit,
) -> bool {
    let group = turn.consumer_group(&identity.group);
    let Some(current) = group.and_then(|it| it.membership.currents.get(&identity.member)) else {
        return false;
    };
    let held = [&current.assigned, &current.revoking];
    let mut of_named = held.iter().filter_map(|it| it.get(&new.topic_id));
    if of_named.any(|it| it.contains_key(&new.partition)) {
        return false;
    }
    let mut topics = held.into_iter().flatten();
    let is_deleted = |id| turn.view.image.topic(id).is_none();
    topics.any(|(id, partitions)| partitions.contains_key(&new.partition) && is_deleted(*id))
        && turn.view.reads_new_partitions(&identity.group)
}

/// Accepts only the member's current epoch.
pub(in crate::group) fn validate_fetch(
    group: &ConsumerGroup,
    id: &str,
    epoch: i32,
) -> Result<(), ErrorCode> {
    let member = group.membership.members.get(id);
    let member = member.ok_or(ErrorCode::UnknownMemberId)?;
    let current = group.membership.currents.get(id);
    match epoch == current.map_or(0, |it| it.epoch) {
        true => Ok(()),
        false if member.classic.is_some() => Err(ErrorCode::IllegalGeneration),
        false => Err(ErrorCode::StaleMemberEpoch),
    }
}
