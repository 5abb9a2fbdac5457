//! LeaveGroup: members leave, or an operator removes them by group instance id.

use std::sync::Arc;

use ottla_machine::{Emit, Ticket};
use ottla_protocol::ErrorCode;

use super::groups::ClassicGroups;
use super::members::{ClassicGroup, JoinPhase};
use crate::group::messages::Response;
use crate::group::turn::Turn;

pub(in crate::group) fn leave<E: Emit>(
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    group: &Arc<str>,
    members: &[(Arc<str>, Option<Arc<str>>)],
) {
    if group.is_empty() {
        return turn.respond(ticket, Response::Refused(ErrorCode::InvalidGroupId));
    }
    let Some(live) = classic.get_or_restore(turn, group) else {
        let unknown = vec![ErrorCode::UnknownMemberId; members.len()];
        return turn.respond(ticket, Response::Left(unknown));
    };
    let results: Vec<ErrorCode> = members
        .iter()
        .map(|(id, instance)| {
            let left = live.leave(turn, id, instance.as_ref());
            left.err().unwrap_or(ErrorCode::None)
        })
        .collect();
    let has_left = results.contains(&ErrorCode::None);
    if has_left {
        match live.phase {
            JoinPhase::Joined => live.prepare(turn),
            JoinPhase::Preparing { .. } => live.complete_if_all_joined(turn),
            JoinPhase::Empty => {}
        }
    }
    live.check();
    turn.respond_with_own_records(ticket, Response::Left(results));
    classic.drop_if_idle(turn, group);
}

impl ClassicGroup {
    fn leave<E: Emit>(
        &mut self,
        turn: &mut Turn<'_, E>,
        id: &Arc<str>,
        instance: Option<&Arc<str>>,
    ) -> Result<(), ErrorCode> {
        let id = match instance {
            Some(instance) if id.is_empty() => self.instances.get(instance).cloned(),
            _ if id.is_empty() => None,
            _ if self.pending.contains(id) => Some(Arc::clone(id)),
            _ => {
                self.validate(id, instance.map(|it| &**it))?;
                Some(Arc::clone(id))
            }
        };
        let id = id.ok_or(ErrorCode::UnknownMemberId)?;
        self.log_member(turn, &id, "left");
        self.remove(turn, &id);
        Ok(())
    }
}
