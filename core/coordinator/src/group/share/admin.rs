//! Starts AlterShareGroupOffsets, DeleteShareGroupOffsets and DeleteGroups. Each needs a group
//! without members, and waits for the group's earlier calls to the share coordinators.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_machine::{CollectBTree, Emit, Offset, Ticket};
use ottla_protocol::{ErrorCode, Uuid};

use super::calls::{Admin, Purpose, StateCalls};
use super::lookup::{self, error};
use super::partitions;
use crate::group::messages::{Response, ShareGroupError, ShareGroupResponse};
use crate::group::record::StatePartitions;
use crate::group::state::ShareGroup;
use crate::group::turn::Turn;
use crate::group::{limits, modern};

/// Starts a request, or queues it behind the group's call.
pub(super) fn submit<E: Emit>(
    calls: &mut StateCalls,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    group: &Arc<str>,
    request: Admin,
) {
    if let Err(error) = empty_group(turn, group, &request) {
        return fail(turn, ticket, group, &request, error);
    }
    calls.wake(turn, group);
    let work = calls.work(group);
    if work.call.is_none() && work.queue.is_empty() {
        start(calls, turn, ticket, group, request);
    } else if work.queue.len() < limits::SHARE_ADMIN_QUEUE {
        // The broker stops waiting then, and the request must not take effect long after that.
        let statics = &turn.view.settings.statics;
        let timeout_ms = statics.integer("offsets.commit.timeout.ms");
        let deadline = turn.now.mono.after_ms(timeout_ms);
        work.queue.push_back((ticket, request, deadline));
    } else {
        let error = ErrorCode::CoordinatorLoadInProgress;
        turn.respond(ticket, Response::Refused(error));
    }
}

/// Starts a request of a group that has no call.
pub(super) fn start<E: Emit>(
    calls: &mut StateCalls,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    group: &Arc<str>,
    request: Admin,
) {
    let new = ShareGroup::default();
    let stored = match empty_group(turn, group, &request) {
        Ok(stored) => stored.unwrap_or(&new),
        Err(error) => return fail(turn, ticket, group, &request, error),
    };
    let state = stored.partitions.clone().unwrap_or_default();
    let change = Change {
        calls,
        ticket,
        group,
        stored,
        state: partitions::existing(&turn.view.image, &state),
    };
    match request {
        Admin::AlterOffsets(offsets) => change.alter_offsets(turn, offsets),
        Admin::DeleteOffsets(topics) => change.delete_offsets(turn, topics),
        Admin::DeleteGroup => change.delete_group(turn),
    }
}

/// The group of a request. Only altering offsets creates a group.
fn empty_group<'a, E: Emit>(
    turn: &mut Turn<'a, E>,
    group: &str,
    request: &Admin,
) -> Result<Option<&'a ShareGroup>, ShareGroupError> {
    let stored = match request {
        Admin::AlterOffsets(_) => lookup::find(turn, group)?,
        _ => Some(lookup::existing(turn, group)?),
    };
    if stored.is_some_and(|it| !it.membership.members.is_empty()) {
        let message = format!("Share group {group} has members. Stop its consumers first.");
        return Err(error(ErrorCode::NonEmptyGroup, message));
    }
    Ok(stored)
}

fn fail<E>(
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    group: &str,
    request: &Admin,
    error: ShareGroupError,
) {
    let response = match request {
        Admin::DeleteGroup => Response::Deleted(Err(error.0)),
        _ => lookup::response(Err(error)),
    };
    turn.respond_when_committed(group, ticket, response);
}

/// An admin request that is starting, with the group's partitions as it changes them.
struct Change<'a> {
    calls: &'a mut StateCalls,
    ticket: Ticket,
    group: &'a Arc<str>,
    stored: &'a ShareGroup,
    state: StatePartitions,
}

impl Change<'_> {
    fn alter_offsets<E: Emit>(
        mut self,
        turn: &mut Turn<'_, E>,
        mut offsets: BTreeMap<(Uuid, i32), Offset>,
    ) {
        let (group, image) = (self.group, &turn.view.image);
        if offsets.is_empty() {
            let response = Response::Share(ShareGroupResponse::OffsetsAltered(BTreeMap::new()));
            return turn.respond_when_committed(group, self.ticket, response);
        }
        let mut new_topics: BTreeSet<Uuid> = offsets.keys().map(|it| it.0).collect_btree();
        new_topics.retain(|id| !self.state.initialized.contains_key(id));
        for topic in new_topics.into_iter().filter_map(|id| image.topic(id)) {
            for index in lookup::indexes(topic) {
                offsets
                    .entry((topic.id, index))
                    .or_insert(partitions::UNDECIDED);
            }
        }
        // The new state epoch fences leaders that still have the old state.
        let epoch = partitions::next_state_epoch(self.calls, turn, group, self.stored);
        let mut requests = Vec::with_capacity(offsets.len());
        for ((id, index), offset) in offsets {
            if let Some(topic) = image.topic(id) {
                partitions::mark_initializing(&mut self.state, topic, [index]);
            }
            requests.push(partitions::initialization(
                group,
                (id, index),
                epoch,
                offset,
            ));
        }
        self.calls.write(turn, group, self.state);
        let purpose = Purpose::AlterOffsets(self.ticket);
        self.calls.stage(group, requests, purpose);
    }

    fn delete_offsets<E>(mut self, turn: &mut Turn<'_, E>, mut topics: BTreeSet<Uuid>) {
        let mut failed = BTreeMap::new();
        topics.retain(|topic| {
            let has_state = partitions::mark_deleting(&mut self.state, *topic);
            if !has_state {
                let message = "The group has no offsets for this topic.";
                failed.insert(*topic, error(ErrorCode::UnknownTopicOrPartition, message));
            }
            has_state
        });
        let requests = partitions::deletions(&turn.view.image, self.group, topics.iter());
        if requests.is_empty() {
            let response = Response::Share(ShareGroupResponse::OffsetsDeleted(failed));
            return turn.respond_when_committed(self.group, self.ticket, response);
        }
        self.calls.write(turn, self.group, self.state);
        let purpose = Purpose::DeleteOffsets(self.ticket, failed);
        self.calls.stage(self.group, requests, purpose);
    }

    fn delete_group<E: Emit>(mut self, turn: &mut Turn<'_, E>) {
        let topics = self.state.initializing.keys();
        let topics: Vec<Uuid> = topics
            .chain(self.state.initialized.keys())
            .copied()
            .collect();
        for topic in topics {
            partitions::mark_deleting(&mut self.state, topic);
        }
        let topics = self.state.deleting.keys();
        let requests = partitions::deletions(&turn.view.image, self.group, topics);
        if requests.is_empty() {
            return remove_group(self.calls, turn, self.ticket, self.group);
        }
        self.calls.write(turn, self.group, self.state);
        let purpose = Purpose::DeleteGroup(self.ticket);
        self.calls.stage(self.group, requests, purpose);
    }
}

/// Deletes the records of a group that has no members and no state.
pub(super) fn remove_group<E>(
    calls: &mut StateCalls,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    group: &Arc<str>,
) {
    // The tombstones must not look like the rejection of an earlier record.
    calls.work(group).written = None;
    if let Some(stored) = turn.stored(group) {
        modern::write_tombstones(turn, group, stored);
    }
    calls.wake(turn, group);
    turn.respond_when_committed(group, ticket, Response::Deleted(Ok(())));
}
