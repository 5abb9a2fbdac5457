//! The state and subscriptions of a group of any type. Requests that apply to every group protocol
//! use these queries instead of inspecting the protocols themselves.

use super::classic::{ClassicGroup, ClassicGroups, SubscribedTopics};
use super::messages::ClassicGroupState;
use super::stored::StoredGroup;
use super::turn::Turn;

/// The state of a group, or `None` if it does not exist.
pub(super) fn state_of<E>(
    classic: &ClassicGroups,
    turn: &Turn<'_, E>,
    group: &str,
) -> Option<ClassicGroupState> {
    state(turn.stored(group), classic.by_id.get(group))
}

/// Combines a group's records with its live membership. A modern group counts as Stable if it has
/// members, and as Empty otherwise.
pub(super) fn state(
    stored: Option<&StoredGroup>,
    live: Option<&ClassicGroup>,
) -> Option<ClassicGroupState> {
    let metadata = stored.and_then(|it| it.metadata.as_deref());
    if let Some(live) = live {
        return Some(live.state(metadata));
    }
    let has_classic_members = metadata.is_some_and(|it| !it.members.is_empty());
    let has_modern_members = stored?.modern_members() > 0;
    Some(match has_classic_members || has_modern_members {
        true => ClassicGroupState::Stable,
        false => ClassicGroupState::Empty,
    })
}

/// The topics that a group subscribes to. They come from its record until the group is restored.
pub(super) fn subscribed_topics(
    live: Option<&ClassicGroup>,
    stored: Option<&StoredGroup>,
) -> SubscribedTopics {
    let consumers = stored.and_then(|it| it.consumer.as_deref());
    if consumers.is_some_and(|it| it.has_unresolved_regex()) {
        return SubscribedTopics::Anything;
    }
    live.map_or_else(
        || SubscribedTopics::stored(stored.and_then(|it| it.metadata.as_deref())),
        ClassicGroup::subscribed_topics,
    )
}
