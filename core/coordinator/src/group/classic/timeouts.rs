//! Handles session, join and sync timeouts.

use std::sync::Arc;

use ottla_machine::{Emit, plant, sometimes};

use super::groups::ClassicGroups;
use super::members::{Membership, Phase};
use crate::group::turn::Turn;

/// A member has been silent for its session, or has not come again with its id.
pub(in crate::group) fn member_expired<E: Emit>(
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    group: &Arc<str>,
    id: &Arc<str>,
) {
    let Some(membership) = classic.by_id.get_mut(group) else {
        return;
    };
    membership.expire(turn, id);
    membership.check();
    classic.drop_if_idle(turn, group);
}

/// The members of a group have had time enough to join.
pub(in crate::group) fn join_expired<E: Emit>(
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    group: &Arc<str>,
) {
    let Some(membership) = classic.by_id.get_mut(group) else {
        return;
    };
    match membership.phase {
        Phase::Preparing {
            initial: Some(initial),
        } => membership.end_initial_delay(turn, initial),
        Phase::Preparing { initial: None } => membership.complete(turn),
        Phase::Empty | Phase::Joined => {}
    }
    membership.check();
    classic.drop_if_idle(turn, group);
}

/// The members of a generation have had time enough to ask for their assignments.
pub(in crate::group) fn sync_expired<E: Emit>(
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    group: &Arc<str>,
) {
    let Some(membership) = classic.by_id.get_mut(group) else {
        return;
    };
    let late = membership.members.iter().filter(|(_, it)| it.owes_sync);
    let late: Vec<Arc<str>> = late.map(|(id, _)| Arc::clone(id)).collect();
    plant!(turn.fx, "missing-sync-waited-for-forever" => return);
    if membership.phase == Phase::Joined && !late.is_empty() {
        sometimes!(turn.fx, "a member never asked for its assignment");
        for id in &late {
            membership.note_member(turn, id, "was removed: it never asked for its assignment");
            membership.remove(turn, id);
        }
        membership.prepare(turn);
    }
    membership.check();
    classic.drop_if_idle(turn, group);
}

impl Membership {
    fn expire<E: Emit>(&mut self, turn: &mut Turn<'_, E>, id: &Arc<str>) {
        if self.pending.contains(id) {
            return self.expire_pending(turn, id);
        }
        let Some(member) = self.members.get(id) else {
            return;
        };
        // Who waits here cannot send heartbeats. A new member may be gone without anybody knowing.
        let waits = member.joining.is_some() || member.syncing.is_some();
        if waits && !member.is_new {
            return;
        }
        sometimes!(turn.fx, "a member was silent for too long");
        let silent = match member.is_new {
            true => "was removed: it did not wait for the others to join".to_owned(),
            false => format!(
                "was removed: no heartbeat within session.timeout.ms={}",
                member.session_timeout_ms
            ),
        };
        self.note_member(turn, id, &silent);
        self.remove(turn, id);
        self.rebalance(turn);
    }

    fn expire_pending<E: Emit>(&mut self, turn: &mut Turn<'_, E>, id: &Arc<str>) {
        sometimes!(turn.fx, "a member did not come again with its id");
        self.remove(turn, id);
        self.complete_if_all_joined(turn);
    }
}
