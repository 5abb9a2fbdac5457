//! Heartbeat: keeps a member's session alive and tells it whether to rejoin. Never waits.

use ottla_machine::{Emit, Ticket};
use ottla_protocol::ErrorCode;

use super::groups::ClassicGroups;
use crate::group::messages::{ClassicGroupState, MemberIdentity, Response};
use crate::group::turn::Turn;

pub(in crate::group) fn heartbeat<E: Emit>(
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    identity: &MemberIdentity,
) {
    let result = on_heartbeat(classic, turn, identity);
    turn.respond(ticket, Response::Heartbeat(result));
    classic.drop_if_idle(turn, &identity.group);
}

fn on_heartbeat<E: Emit>(
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    identity: &MemberIdentity,
) -> Result<(), ErrorCode> {
    if identity.group.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    let live = classic
        .get_or_restore(turn, &identity.group)
        .ok_or(ErrorCode::UnknownMemberId)?;
    live.validate(&identity.member, identity.instance.as_deref())?;
    if identity.generation != live.generation {
        return Err(ErrorCode::IllegalGeneration);
    }
    let result = match live.state(turn.metadata(&identity.group)) {
        ClassicGroupState::Empty => Err(ErrorCode::UnknownMemberId),
        ClassicGroupState::PreparingRebalance => Err(ErrorCode::RebalanceInProgress),
        ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => Ok(()),
    };
    live.touch(turn, &identity.member);
    result
}
