//! Removes members that leave or time out.
//!
//! Timers change even if an append is rejected, so none is cancelled together with a record. A timer
//! checks the hard state when it fires, and the session timer of an absent member cleans up.

use std::sync::Arc;

use ottla_machine::{Emit, Level, quoted};

use super::admission::{self, LEAVE_TEMPORARILY};
use super::groups::StreamsGroups;
use crate::group::limits::RETRY_MS;
use crate::group::messages::{StreamsError, StreamsHeartbeat, StreamsHeartbeatResult};
use crate::group::modern::remove_member;
use crate::group::record::{
    ModernRecord, Streams, StreamsAssignment, StreamsEpoch, TargetEpoch, TaskRoles,
};
use crate::group::state::StreamsGroup;
use crate::group::turn::Turn;
use crate::group::view::{StreamsTimer, Timer};

/// Handles a heartbeat with a negative epoch.
pub(super) fn leave<E: Emit>(
    soft: &mut StreamsGroups,
    turn: &mut Turn<'_, E>,
    stored: &StreamsGroup,
    request: &StreamsHeartbeat,
) -> Result<StreamsHeartbeatResult, StreamsError> {
    let (group, id) = (&request.group, &request.member);
    // As in Kafka, even a member that has been removed can request the shutdown.
    let shutdown = request.shutdown && !stored.membership.members.is_empty();
    if shutdown {
        let live = soft.get_or_restore(turn, group, stored);
        live.shutdown.get_or_insert_with(|| Arc::clone(id));
    }
    admission::check_member(stored, request)?;
    if request.epoch == LEAVE_TEMPORARILY {
        let current = stored.membership.currents.get(id).cloned();
        let mut current = StreamsAssignment {
            epoch: LEAVE_TEMPORARILY,
            revoking: TaskRoles::default(),
            ..Arc::unwrap_or_clone(current.unwrap_or_default())
        };
        // The successor counts its epochs from 0.
        let epochs = current.assigned.active.values_mut();
        epochs.flat_map(|it| it.values_mut()).for_each(|it| *it = 0);
        let record = ModernRecord::Current(Arc::clone(id), Some(Arc::new(current)));
        turn.write::<Streams>(group, record);
    } else {
        remove(soft, turn, group, stored, id);
    }
    Ok(StreamsHeartbeatResult {
        member: Arc::clone(id),
        epoch: request.epoch,
        ..StreamsHeartbeatResult::default()
    })
}

pub(in crate::group) fn on_timer<E: Emit>(
    soft: &mut StreamsGroups,
    turn: &mut Turn<'_, E>,
    timer: StreamsTimer,
) {
    let (StreamsTimer::Session(group, id) | StreamsTimer::Revocation(group, id)) = &timer;
    let stored = turn.stored(group).and_then(|it| it.streams.as_deref());
    let Some(stored) = stored.filter(|it| !it.membership.members.is_empty()) else {
        soft.forget(group);
        return clean_up(soft, turn, group, id);
    };
    if !stored.membership.members.contains_key(id) {
        return clean_up(soft, turn, group, id);
    }
    let current = stored.membership.currents.get(id);
    let reason = match timer {
        StreamsTimer::Session(..) => "its session has expired",
        _ if current.is_none_or(|it| it.revoking.is_empty()) => return,
        _ => "it has not revoked its tasks within the rebalance timeout",
    };
    let (member, name) = (quoted(id), quoted(group));
    let text = format!("removing member {member} from streams group {name}: {reason}");
    turn.fx.note(Level::Info, text);
    remove(soft, turn, group, stored, id);
    turn.schedule(Timer::Streams(timer), RETRY_MS);
}

fn clean_up<E>(soft: &mut StreamsGroups, turn: &mut Turn<'_, E>, group: &Arc<str>, id: &Arc<str>) {
    if let Some(live) = soft.by_id.get_mut(group) {
        live.take_report(id);
        live.receipts.forget(id);
    }
    let timer = StreamsTimer::Revocation(Arc::clone(group), Arc::clone(id));
    turn.cancel(Timer::Streams(timer));
}

/// Deletes a member and starts a group epoch. The next heartbeat computes its target assignment.
fn remove<E: Emit>(
    soft: &mut StreamsGroups,
    turn: &mut Turn<'_, E>,
    group: &Arc<str>,
    stored: &StreamsGroup,
    id: &Arc<str>,
) {
    let members = &stored.membership.members;
    let live = soft.get_or_restore(turn, group, stored);
    live.take_report(id);
    if members.get(id).is_some_and(|it| it.endpoint.is_some()) {
        live.on_endpoints_changed();
    }
    remove_member::<Streams, E>(turn, group, id);
    let epoch = stored.epoch().saturating_add(1);
    let next = StreamsEpoch {
        epoch,
        ..stored.membership.group.clone().unwrap_or_default()
    };
    turn.write::<Streams>(group, ModernRecord::Group(Some(next)));
    if members.len() == 1 {
        // An empty group has reached its target, and the retention of its offsets starts now.
        let timestamp = turn.wall();
        let target = Some(TargetEpoch { epoch, timestamp });
        turn.write::<Streams>(group, ModernRecord::TargetEpoch(target));
    }
}
