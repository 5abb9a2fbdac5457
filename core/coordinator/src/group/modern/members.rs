//! Writes the records that every modern protocol writes in the same way.

use std::sync::Arc;

use crate::group::record::{Logged, ModernRecord, TargetEpoch};
use crate::group::state::Membership;
use crate::group::stored::StoredGroup;
use crate::group::turn::Turn;

/// Deletes a modern group's records. Its committed offsets remain.
pub(in crate::group) fn write_tombstones<E>(
    turn: &mut Turn<'_, E>,
    group: &Arc<str>,
    stored: &StoredGroup,
) {
    turn.decision
        .records
        .extend(stored.modern_tombstones(group));
}

/// Deletes a member's records, in the order that Kafka's replay requires.
pub(in crate::group) fn remove_member<P: Logged, E>(
    turn: &mut Turn<'_, E>,
    group: &Arc<str>,
    member: &Arc<str>,
) {
    turn.write::<P>(group, ModernRecord::Current(Arc::clone(member), None));
    turn.write::<P>(group, ModernRecord::Target(Arc::clone(member), None));
    turn.write::<P>(group, ModernRecord::Member(Arc::clone(member), None));
}

/// Whether `interval_ms` have passed since the last target assignment. A clock that was set back
/// does not delay the next one, and a group without targets does not wait.
pub(in crate::group) fn may_assign<P: Logged>(
    membership: &Membership<P>,
    wall: i64,
    interval_ms: i64,
) -> bool {
    let last = membership.target_epoch.map_or(0, |it| it.timestamp);
    let is_recent = last != 0 && (0..interval_ms).contains(&wall.saturating_sub(last));
    !is_recent || membership.targets.is_empty()
}

/// Writes the targets that differ from the stored ones, and then their epoch.
pub(in crate::group) fn write_targets<'t, P: Logged<Target: 't>, E>(
    turn: &mut Turn<'_, E>,
    group: &Arc<str>,
    membership: &Membership<P>,
    epoch: i32,
    targets: impl IntoIterator<Item = (&'t Arc<str>, &'t Arc<P::Target>)>,
) {
    for (member, target) in targets {
        if membership.targets.get(member) != Some(target) {
            let target = Some(Arc::clone(target));
            turn.write::<P>(group, ModernRecord::Target(Arc::clone(member), target));
        }
    }
    let timestamp = turn.wall();
    let epoch = Some(TargetEpoch { epoch, timestamp });
    turn.write::<P>(group, ModernRecord::TargetEpoch(epoch));
}
