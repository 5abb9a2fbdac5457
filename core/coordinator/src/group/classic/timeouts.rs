//! Handles session, join and sync timeouts.

use std::sync::Arc;

use ottla_machine::{Emit, Offset, sometimes};

use super::groups::ClassicGroups;
use super::members::{ClassicGroup, JoinPhase};
use crate::group::limits::ASSIGNMENT_CHECK_MS;
use crate::group::turn::Turn;
use crate::group::view::Timer;

/// Handles the expiration of a member's session, or of a pending member id.
pub(in crate::group) fn member_expired<E: Emit>(
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    group: &Arc<str>,
    id: &Arc<str>,
) {
    let Some(live) = classic.by_id.get_mut(group) else {
        return;
    };
    live.expire(turn, id);
    live.check();
    classic.drop_if_idle(turn, group);
}

/// Handles the end of the initial delay or of the rebalance timeout. In an empty group, retries a
/// record that the log has rejected.
pub(in crate::group) fn join_expired<E: Emit>(
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    group: &Arc<str>,
) {
    let Some(live) = classic.by_id.get_mut(group) else {
        return;
    };
    let stored = turn.metadata(group).map_or(0, |it| it.generation);
    match live.phase {
        JoinPhase::Preparing {
            initial: Some(initial),
        } => live.end_initial_delay(turn, initial),
        JoinPhase::Preparing { initial: None } => live.complete(turn),
        JoinPhase::Empty if live.generation != stored => live.store_empty(turn),
        JoinPhase::Empty | JoinPhase::Joined => {}
    }
    live.check();
    classic.drop_if_idle(turn, group);
}

/// Removes the members that sent no SyncGroup within the rebalance timeout.
pub(in crate::group) fn sync_expired<E: Emit>(
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    group: &Arc<str>,
) {
    let Some(live) = classic.by_id.get_mut(group) else {
        return;
    };
    let late = live.members.iter().filter(|(_, it)| it.owes_sync);
    let late: Vec<Arc<str>> = late.map(|(id, _)| Arc::clone(id)).collect();
    if live.phase == JoinPhase::Joined && !late.is_empty() {
        sometimes!(turn.fx, "a member sent no SyncGroup in time");
        for id in &late {
            live.log_member(
                turn,
                id,
                "was removed: it sent no SyncGroup within the rebalance timeout",
            );
            live.remove(turn, id);
        }
        live.prepare(turn);
    }
    live.check();
    classic.drop_if_idle(turn, group);
}

/// Restarts the sessions of the members that wait for the commit of their assignment. They cannot
/// send heartbeats, so a slow commit would remove them in every generation.
pub(in crate::group) fn assignment_due<E: Emit>(
    classic: &ClassicGroups,
    turn: &mut Turn<'_, E>,
    group: Arc<str>,
    at: Option<Offset>,
) {
    let at = at.or_else(|| Some(turn.stored(&group)?.changed));
    let is_committed = at.is_none_or(|it| it <= classic.committed);
    let live = classic.by_id.get(&group);
    let Some(live) = live.filter(|it| !is_committed && it.phase != JoinPhase::Empty) else {
        return;
    };
    // They keep waiting if another rebalance has begun.
    let synced = live.members.iter().filter(|(_, it)| !it.owes_sync);
    // A member from the log that has not rejoined is absent, and waits for nothing.
    for (id, _) in synced.filter(|(_, it)| it.joining.is_none() && it.has_all_protocols) {
        live.touch(turn, id);
    }
    turn.schedule(Timer::Assignment(group, at), ASSIGNMENT_CHECK_MS);
}

impl ClassicGroup {
    fn expire<E: Emit>(&mut self, turn: &mut Turn<'_, E>, id: &Arc<str>) {
        if self.pending.contains(id) {
            return self.expire_pending(turn, id);
        }
        let Some(member) = self.members.get(id) else {
            return;
        };
        // A member with a parked request cannot send heartbeats. A new member expires anyway,
        // because its failure would otherwise go unnoticed.
        let waits = member.joining.is_some() || member.syncing.is_some();
        if waits && !member.is_new {
            return;
        }
        sometimes!(turn.fx, "a member's session expired");
        let reason = match member.is_new {
            true => "was removed: its first JoinGroup timed out".to_owned(),
            false => format!(
                "was removed: no heartbeat within session.timeout.ms={}",
                member.session_timeout_ms
            ),
        };
        self.log_member(turn, id, &reason);
        self.remove(turn, id);
        self.rebalance(turn);
    }

    fn expire_pending<E: Emit>(&mut self, turn: &mut Turn<'_, E>, id: &Arc<str>) {
        sometimes!(turn.fx, "a pending member id expired");
        self.remove(turn, id);
        self.complete_if_all_joined(turn);
    }
}
