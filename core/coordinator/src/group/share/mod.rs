//! Share groups (KIP-932).

use std::sync::Arc;

use ottla_machine::{Emit, Ticket};

use super::messages::ShareGroupRequest;
use super::modern::MetadataHashes;
use super::state::ShareGroup;
use super::turn::Turn;
use super::view::ShareTimer;

/// The share groups' state that is not in the log.
#[derive(Clone, Debug, Default)]
pub(super) struct ShareGroups {
    hashes: MetadataHashes,
}

pub(super) fn on_request<E: Emit>(
    _: &mut ShareGroups,
    _: &mut Turn<'_, E>,
    _: Ticket,
    request: ShareGroupRequest,
) {
    match request {}
}

pub(super) fn on_timer<E: Emit>(_: &mut ShareGroups, _: &mut Turn<'_, E>, timer: ShareTimer) {
    match timer {}
}

/// Handles the deletion of a topic.
pub(super) fn on_topic_deleted<E: Emit>(soft: &mut ShareGroups, _: &mut Turn<'_, E>) {
    soft.hashes = MetadataHashes::default();
}

/// Starts the timers of a stored group when a leader term begins.
pub(super) fn restore<E: Emit>(
    _: &mut ShareGroups,
    _: &mut Turn<'_, E>,
    _: &Arc<str>,
    _: &ShareGroup,
) {
}
