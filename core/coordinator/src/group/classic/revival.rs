//! Restores membership from the log. Stored members count as alive until their sessions expire.
//! Groups are restored in bounded slices, or immediately when a request needs one.

use std::ops::Bound;
use std::sync::Arc;

use ottla_machine::{Emit, plant, sometimes};

use super::members::Membership;
use crate::group::groups::is_foreign;
use crate::group::limits;
use crate::group::record::ClassicGroupMetadata;
use crate::group::soft::GroupSoftState;
use crate::group::turn::Turn;
use crate::group::view::Timer;

/// The membership of a group that is known, here or in the log; of none of another kind.
pub(in crate::group) fn take_up<'s, E: Emit>(
    soft: &'s mut GroupSoftState,
    turn: &mut Turn<'_, E>,
    group: &Arc<str>,
) -> Option<&'s mut Membership> {
    if !soft.memberships.contains_key(group) {
        let stored = turn.stored(group)?;
        if is_foreign(Some(stored)) {
            return None;
        }
        let mut membership = Membership::stored(group, stored.metadata.as_deref());
        for id in membership.members.keys().cloned().collect::<Vec<_>>() {
            plant!(turn.fx, "loaded-members-have-no-session" => break);
            membership.touch(turn, &id);
        }
        let unassigned = stored
            .metadata
            .as_ref()
            .is_some_and(|it| it.is_unassigned());
        sometimes!(turn.fx, "a generation that nobody had assigned was loaded", if unassigned);
        let too_large = membership.members.len() > turn.view.settings.max_size;
        if too_large || unassigned {
            membership.prepare(turn);
        }
        soft.memberships.insert(Arc::clone(group), membership);
    }
    soft.memberships.get_mut(group)
}

/// Takes up the next groups that have members.
pub(in crate::group) fn revive<E: Emit>(soft: &mut GroupSoftState, turn: &mut Turn<'_, E>) {
    let Some(after) = soft.reviving.take() else {
        return;
    };
    let most = limits::REVIVED.of(turn.view.switch);
    let after: (Bound<&str>, Bound<&str>) = (Bound::Excluded(&after), Bound::Unbounded);
    let mut last = None;
    for (group, stored) in turn.hard.groups().range::<str, _>(after).take(most) {
        let has_members = |it: &Arc<ClassicGroupMetadata>| !it.members.is_empty();
        if stored.metadata.as_ref().is_some_and(has_members) {
            take_up(soft, turn, group);
        }
        if stored.kept.as_ref().is_some_and(|it| it.has_members()) {
            let session = turn.view.settings.consumer_session_timeout_ms;
            turn.set(Timer::Absent(Arc::clone(group)), session);
        }
        last = Some(Arc::clone(group));
    }
    if last.is_some() {
        turn.go_on(Timer::Revival);
    }
    soft.reviving = last;
}
