//! Starts the session timers of stored members when a leader term begins. The groups are visited in
//! bounded slices, and each is handed to its protocol.

use std::ops::Bound;
use std::sync::Arc;

use ottla_machine::Emit;

use super::classic::ClassicGroups;
use super::turn::Turn;
use super::view::Timer;
use super::{consumer, limits};

/// Restores the next groups after `cursor`, and advances it.
pub(super) fn restore_slice<E: Emit>(
    classic: &mut ClassicGroups,
    cursor: &mut Option<Arc<str>>,
    turn: &mut Turn<'_, E>,
) {
    let Some(after) = cursor.take() else {
        return;
    };
    let max = limits::RESTORED.of(turn.view.switch);
    let after: (Bound<&str>, Bound<&str>) = (Bound::Excluded(&after), Bound::Unbounded);
    for (group, stored) in turn.hard.groups().range::<str, _>(after).take(max) {
        if stored
            .metadata
            .as_ref()
            .is_some_and(|it| !it.members.is_empty())
        {
            classic.get_or_restore(turn, group);
        }
        if stored.modern.as_ref().is_some_and(|it| it.has_members()) {
            consumer::start_sessions(turn, group);
        }
        *cursor = Some(Arc::clone(group));
    }
    if cursor.is_some() {
        turn.continue_next_turn(Timer::Restore);
    }
}
