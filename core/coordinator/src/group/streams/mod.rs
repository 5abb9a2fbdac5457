//! Streams groups (KIP-1071).

use std::sync::Arc;

use ottla_machine::{Emit, Ticket};

use super::messages::StreamsRequest;
use super::modern::MetadataHashes;
use super::state::StreamsGroup;
use super::turn::Turn;
use super::view::StreamsTimer;

/// The streams groups' state that is not in the log.
#[derive(Clone, Debug, Default)]
pub(super) struct StreamsGroups {
    hashes: MetadataHashes,
}

pub(super) fn on_request<E: Emit>(
    _: &mut StreamsGroups,
    _: &mut Turn<'_, E>,
    _: Ticket,
    request: StreamsRequest,
) {
    match request {}
}

pub(super) fn on_timer<E: Emit>(_: &mut StreamsGroups, _: &mut Turn<'_, E>, timer: StreamsTimer) {
    match timer {}
}

/// Handles the deletion of a topic.
pub(super) fn on_topic_deleted<E: Emit>(soft: &mut StreamsGroups, _: &mut Turn<'_, E>) {
    soft.hashes = MetadataHashes::default();
}

/// Starts the timers of a stored group when a leader term begins.
pub(super) fn restore<E: Emit>(
    _: &mut StreamsGroups,
    _: &mut Turn<'_, E>,
    _: &Arc<str>,
    _: &StreamsGroup,
) {
}
