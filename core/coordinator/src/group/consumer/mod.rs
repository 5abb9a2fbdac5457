//! Consumer groups (KIP-848).

mod describe;

use std::sync::Arc;

use ottla_machine::Emit;

pub(super) use self::describe::describe;
use super::modern::MetadataHashes;
use super::state::ConsumerGroup;
use super::turn::Turn;
use super::view::ConsumerTimer;

/// The consumer groups' state that is not in the log.
#[derive(Clone, Debug, Default)]
pub(super) struct ConsumerGroups {
    hashes: MetadataHashes,
}

pub(super) fn on_timer<E: Emit>(_: &mut ConsumerGroups, _: &mut Turn<'_, E>, timer: ConsumerTimer) {
    match timer {}
}

/// Handles the deletion of a topic.
pub(super) fn on_topic_deleted<E: Emit>(soft: &mut ConsumerGroups, _: &mut Turn<'_, E>) {
    soft.hashes = MetadataHashes::default();
}

/// Starts the timers of a stored group when a leader term begins.
pub(super) fn restore<E: Emit>(
    _: &mut ConsumerGroups,
    _: &mut Turn<'_, E>,
    _: &Arc<str>,
    _: &ConsumerGroup,
) {
}
