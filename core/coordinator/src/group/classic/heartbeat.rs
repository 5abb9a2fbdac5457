//! Heartbeat: keeps a member's session alive and tells it whether to rejoin. Never waits.

use ottla_machine::{Emit, Ticket, plant};
use ottla_protocol::ErrorCode;

use super::groups::ClassicGroups;
use crate::group::messages::{ClassicGroupState, MemberIdentity, Response};
use crate::group::turn::Turn;

pub(in crate::group) fn heartbeat<E: Emit>(
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    who: &MemberIdentity,
) {
    let heard = hear(classic, turn, who);
    turn.answer(ticket, Response::Heartbeat(heard));
    classic.drop_if_idle(turn, &who.group);
}

fn hear<E: Emit>(
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    who: &MemberIdentity,
) -> Result<(), ErrorCode> {
    if who.group.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    let membership = classic
        .get_or_restore(turn, &who.group)
        .ok_or(ErrorCode::UnknownMemberId)?;
    membership.validate(&who.member, who.instance.as_deref())?;
    if who.generation != membership.generation {
        return Err(ErrorCode::IllegalGeneration);
    }
    let result = match membership.state(turn.metadata(&who.group)) {
        ClassicGroupState::Empty => Err(ErrorCode::UnknownMemberId),
        ClassicGroupState::PreparingRebalance => Err(ErrorCode::RebalanceInProgress),
        ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => Ok(()),
    };
    plant!(turn.fx, "heartbeat-does-not-prolong-the-session" => return result);
    membership.touch(turn, &who.member);
    result
}
