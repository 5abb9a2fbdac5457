//! Expires the members of a consumer group. They cannot send heartbeats to this coordinator, so all
//! of them time out together. Classic members can then take the group over.

use std::sync::Arc;

use crate::group::record::{GroupType, RecordSubject};
use crate::group::turn::Turn;
use crate::group::view::Timer;
use crate::group::{limits, modern};

/// Starts one session timer for all members of a group.
pub(in crate::group) fn start_sessions<E>(turn: &mut Turn<'_, E>, group: &Arc<str>) {
    let timeout_ms = turn.view.settings.consumer_session_timeout_ms;
    turn.schedule(Timer::ConsumerSession(Arc::clone(group)), timeout_ms);
}

/// Deletes the members and their assignments. Share and streams groups are left unchanged.
pub(in crate::group) fn remove_members<E>(turn: &mut Turn<'_, E>, group: &Arc<str>) {
    let stored = turn.stored(group);
    if let Some(stored) = stored.filter(|it| it.kind() == GroupType::Consumer) {
        modern::write_tombstones(turn, group, stored, |subject| {
            matches!(subject, RecordSubject::Member | RecordSubject::Assignment)
        });
        if stored.modern.as_ref().is_some_and(|it| it.has_members()) {
            // Tries again if the append is rejected.
            turn.schedule(Timer::ConsumerSession(Arc::clone(group)), limits::RETRY_MS);
        }
    }
}
