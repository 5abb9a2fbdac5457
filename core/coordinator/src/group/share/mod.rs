//! Share groups (KIP-932): membership, assignment, and the lifecycle of their partitions' state.
//!
//! The share coordinators (`crate::share`) store that state, and the partition leaders deliver the
//! records. This module only decides which state exists, and which members fetch from where.

mod admin;
mod assignor;
mod calls;
mod heartbeat;
mod lookup;
mod partitions;
mod results;

use std::ops::Bound;
use std::sync::Arc;

use ottla_machine::{Emit, Offset, Ticket};
use ottla_protocol::ErrorCode;

use self::calls::{Admin, StateCalls};
use super::classic::ClassicGroups;
use super::groups::Groups;
use super::limits;
use super::messages::{Response, ShareGroupDescription, ShareGroupRequest, ShareGroupResponse};
use super::modern::MetadataHashes;
use super::state::{ModernGroup, ShareGroup};
use super::turn::Turn;
use super::view::{ShareTimer, Timer};
use crate::share::StateCall;

/// The share groups' state that is not in the log.
#[derive(Clone, Debug, Default)]
pub(super) struct ShareGroups {
    hashes: MetadataHashes,
    calls: StateCalls,
    /// The last group that was checked for deleted topics.
    scanned: Arc<str>,
}

impl ShareGroups {
    /// Releases the calls to the share coordinators that have waited for `offset`.
    pub fn committed(&mut self, hard: &Groups, offset: Offset, calls: &mut Vec<StateCall>) {
        self.calls.committed(hard, offset, calls);
    }

    /// The requests that wait for the share coordinators.
    pub fn tickets(&self) -> impl Iterator<Item = Ticket> {
        self.calls.tickets()
    }
}

pub(super) fn on_request<E: Emit>(
    soft: &mut ShareGroups,
    classic: &ClassicGroups,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    request: ShareGroupRequest,
) {
    let group = Arc::clone(request.group());
    let calls = &mut soft.calls;
    let result = match request {
        ShareGroupRequest::Partitions(_) => {
            let state = lookup::stored(turn, &group).and_then(|it| it.partitions.clone());
            Ok(ShareGroupResponse::Partitions(state.unwrap_or_default()))
        }
        // A classic group has no record until its first generation.
        _ if classic.by_id.contains_key(&group) => Err(lookup::other_type(&group)),
        ShareGroupRequest::Heartbeat(request) => {
            heartbeat::heartbeat(&mut soft.hashes, calls, turn, &request)
                .map(ShareGroupResponse::Heartbeat)
        }
        ShareGroupRequest::Describe(_) => lookup::existing(turn, &group).map(describe),
        ShareGroupRequest::AlterOffsets(_, offsets) => {
            return admin::submit(calls, turn, ticket, &group, Admin::AlterOffsets(offsets));
        }
        ShareGroupRequest::DeleteOffsets(_, topics) => {
            return admin::submit(calls, turn, ticket, &group, Admin::DeleteOffsets(topics));
        }
    };
    turn.respond_when_committed(&group, ticket, lookup::response(result));
}

fn describe(stored: &ShareGroup) -> ShareGroupResponse {
    let membership = &stored.membership;
    let members = membership.members.iter().map(|(id, member)| {
        let current = membership.currents.get(id).cloned().unwrap_or_default();
        (Arc::clone(id), Arc::clone(member), current)
    });
    ShareGroupResponse::Described(Box::new(ShareGroupDescription {
        state: stored.state_name(),
        epoch: lookup::epoch(stored).epoch,
        assignment_epoch: membership.assignment_epoch().max(1),
        assignor: assignor::NAME,
        members: members.collect(),
    }))
}

/// DeleteGroups: deletes the state of the group's partitions, and then the group.
pub(super) fn delete<E: Emit>(
    soft: &mut ShareGroups,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    group: &Arc<str>,
) {
    admin::submit(&mut soft.calls, turn, ticket, group, Admin::DeleteGroup);
}

pub(super) fn on_returned<E: Emit>(
    soft: &mut ShareGroups,
    turn: &mut Turn<'_, E>,
    call: &StateCall,
) {
    results::on_returned(&mut soft.calls, turn, call);
}

pub(super) fn on_timer<E: Emit>(soft: &mut ShareGroups, turn: &mut Turn<'_, E>, timer: ShareTimer) {
    match timer {
        ShareTimer::Session(group, member) => {
            heartbeat::expire(&mut soft.hashes, &mut soft.calls, turn, &group, &member);
        }
        ShareTimer::State(group) => continue_work(soft, turn, &group),
        ShareTimer::DeletedTopics => scan_for_deleted_topics(soft, turn),
    }
}

/// Takes a group's next step with the share coordinators.
fn continue_work<E: Emit>(soft: &mut ShareGroups, turn: &mut Turn<'_, E>, group: &Arc<str>) {
    let calls = &mut soft.calls;
    calls.confirm_write(turn, group);
    let work = calls.work(group);
    if work.call.is_some() {
        return;
    }
    if let Some((ticket, request, deadline)) = work.queue.pop_front() {
        calls.wake(turn, group);
        if deadline <= turn.now.mono {
            let error = ErrorCode::CoordinatorNotAvailable;
            return turn.respond(ticket, Response::Refused(error));
        }
        return admin::start(calls, turn, ticket, group, request);
    }
    match lookup::stored(turn, group) {
        Some(_) if turn.now.mono < work.retry_at => {
            turn.schedule_at(calls::timer(group), work.retry_at);
        }
        Some(stored) => {
            if !partitions::synchronize(calls, turn, group, stored) {
                calls.finish(group);
            }
        }
        None => {
            soft.hashes.forget(group);
            calls.finish(group);
        }
    }
}

/// Handles the deletion of a topic.
pub(super) fn on_topic_deleted<E: Emit>(soft: &mut ShareGroups, turn: &mut Turn<'_, E>) {
    soft.hashes = MetadataHashes::default();
    soft.scanned = Arc::default();
    turn.continue_next_turn(Timer::Share(ShareTimer::DeletedTopics));
}

fn scan_for_deleted_topics<E: Emit>(soft: &mut ShareGroups, turn: &mut Turn<'_, E>) {
    let after = Arc::clone(&soft.scanned);
    let range = (Bound::Excluded(&*after), Bound::Unbounded);
    let mut groups = turn.hard.groups().range::<str, _>(range);
    let slice = limits::EXPIRY_GROUPS.of(turn.view.switch);
    for (group, stored) in groups.by_ref().take(slice) {
        let state = stored.share.as_ref().and_then(|it| it.partitions.as_ref());
        if state.is_some_and(|it| partitions::has_deleted_topic(&turn.view.image, it)) {
            soft.calls.wake(turn, group);
        }
        soft.scanned = Arc::clone(group);
    }
    if groups.next().is_some() {
        turn.continue_next_turn(Timer::Share(ShareTimer::DeletedTopics));
    }
}

/// Starts the sessions of a stored group when a leader term begins, and resumes its work.
pub(super) fn restore<E: Emit>(
    soft: &mut ShareGroups,
    turn: &mut Turn<'_, E>,
    group: &Arc<str>,
    stored: &ShareGroup,
) {
    for member in stored.membership.members.keys() {
        heartbeat::start_session(turn, group, member);
    }
    soft.calls.wake(turn, group);
}
