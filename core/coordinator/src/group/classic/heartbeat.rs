//! Heartbeat: keeps a member's session alive and tells it whether to rejoin. Never waits.

use ottla_machine::{Emit, Ticket};
use ottla_protocol::ErrorCode;

use super::groups::ClassicGroups;
use super::members::ClassicGroup;
use super::subscriptions::has_unassigned;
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
    if live.is_leader(&identity.member) && live.members[&identity.member].instance.is_some() {
        watch_partitions(live, turn, &identity.member);
    }
    let result = match live.state(turn.metadata(&identity.group)) {
        ClassicGroupState::Empty => Err(ErrorCode::UnknownMemberId),
        ClassicGroupState::PreparingRebalance => Err(ErrorCode::RebalanceInProgress),
        ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => Ok(()),
    };
    live.touch(turn, &identity.member);
    result
}

/// Starts a rebalance if a topic has grown under a static leader. Before KIP-814, such a leader takes
/// itself for a follower after a restart, so no member watches the partitions.
fn watch_partitions<E: Emit>(live: &mut ClassicGroup, turn: &mut Turn<'_, E>, leader: &str) {
    let stored = turn.metadata(&live.group);
    if live.state(stored) != ClassicGroupState::Stable || !turn.view.rebalances_static_members() {
        return;
    }
    if !stored.is_some_and(|it| has_unassigned(it, &turn.view.image)) {
        live.complete_generation = Some(live.generation);
    } else if live.complete_generation == Some(live.generation) {
        // An assignor that leaves partitions out on purpose gets here only once per failover.
        live.log_member(
            turn,
            leader,
            "missed new partitions, which starts a rebalance",
        );
        live.prepare(turn);
    }
}
