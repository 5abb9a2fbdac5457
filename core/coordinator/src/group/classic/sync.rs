//! SyncGroup: the leader submits the assignment, and each member receives its part once it is
//! stored.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use ottla_machine::{CollectBTree, Emit, Ticket, sometimes};
use ottla_protocol::ErrorCode;

use super::groups::ClassicGroups;
use super::members::ClassicGroup;
use crate::group::limits::ASSIGNMENT_CHECK_MS;
use crate::group::messages::{ClassicGroupState, Response, SyncGroup, SyncGroupResult};
use crate::group::turn::Turn;
use crate::group::view::Timer;

pub(in crate::group) fn sync<E: Emit>(
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    sync: SyncGroup,
) {
    let group = Arc::clone(&sync.identity.group);
    if group.is_empty() {
        return turn.synced(ticket, Err(ErrorCode::InvalidGroupId));
    }
    let Some(live) = classic.get_or_restore(turn, &group) else {
        return turn.synced(ticket, Err(ErrorCode::UnknownMemberId));
    };
    if let Err(error) = live.sync(turn, ticket, &sync) {
        turn.synced(ticket, Err(error));
    }
    live.check();
    classic.drop_if_idle(turn, &group);
}

impl ClassicGroup {
    fn sync<E: Emit>(
        &mut self,
        turn: &mut Turn<'_, E>,
        ticket: Ticket,
        sync: &SyncGroup,
    ) -> Result<(), ErrorCode> {
        let stored = turn.metadata(&self.group);
        let state = self.state(stored);
        if state == ClassicGroupState::Empty {
            return Err(ErrorCode::UnknownMemberId);
        }
        let id = &sync.identity.member;
        self.validate(id, sync.identity.instance.as_deref())?;
        if sync.identity.generation != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        // Before a downgrade, JoinGroup has named each member's own first protocol.
        let is_restored = self.members.get(id).is_some_and(|it| !it.has_all_protocols);
        if is_restored && sync.protocol.is_some() && sync.protocol != self.protocol {
            self.rebalance(turn);
            return Err(ErrorCode::RebalanceInProgress);
        }
        self.validate_protocol(sync)?;
        match state {
            ClassicGroupState::Empty | ClassicGroupState::PreparingRebalance => {
                Err(ErrorCode::RebalanceInProgress)
            }
            ClassicGroupState::CompletingRebalance => {
                self.wait_for_assignment(turn, ticket, id);
                if self.is_leader(id) {
                    self.assign(turn, &sync.assignments);
                }
                Ok(())
            }
            ClassicGroupState::Stable => {
                self.mark_synced(turn, id);
                self.touch(turn, id);
                let own = stored.and_then(|it| it.member(id));
                // The append of the member's new id failed, so it must rejoin.
                let own = own.ok_or(ErrorCode::UnknownMemberId)?;
                let synced = self.synced(own.assignment.clone());
                let group = Arc::clone(&self.group);
                turn.respond_after_group(&group, ticket, Response::Synced(Ok(synced)));
                Ok(())
            }
        }
    }

    fn validate_protocol(&self, sync: &SyncGroup) -> Result<(), ErrorCode> {
        let other = |requested: Option<&Arc<str>>, own: Option<&Arc<str>>| {
            requested.is_some_and(|requested| own.is_some_and(|own| own != requested))
        };
        let other_type = other(sync.protocol_type.as_ref(), Some(&self.protocol_type));
        if other_type || other(sync.protocol.as_ref(), self.protocol.as_ref()) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        Ok(())
    }

    fn wait_for_assignment<E: Emit>(
        &mut self,
        turn: &mut Turn<'_, E>,
        ticket: Ticket,
        id: &Arc<str>,
    ) {
        if let Some(member) = self.members.get_mut(id)
            && let Some(before) = member.syncing.replace(ticket)
        {
            sometimes!(turn.fx, "a member repeated SyncGroup before its response");
            turn.synced(before, Err(ErrorCode::RebalanceInProgress));
        }
        self.mark_synced(turn, id);
    }

    fn mark_synced<E: Emit>(&mut self, turn: &mut Turn<'_, E>, id: &Arc<str>) {
        if let Some(member) = self.members.get_mut(id) {
            member.owes_sync = false;
        }
        if !self.members.values().any(|member| member.owes_sync) {
            turn.cancel(Timer::Sync(Arc::clone(&self.group)));
        }
    }

    /// Stores the leader's assignment, and responds to the parked SyncGroup requests.
    fn assign<E: Emit>(&mut self, turn: &mut Turn<'_, E>, assignments: &[(Arc<str>, Bytes)]) {
        let assignments: BTreeMap<&str, &Bytes> = assignments
            .iter()
            .map(|(id, it)| (&**id, it))
            .collect_btree();
        let assignment = |id: &str| assignments.get(id).copied().cloned().unwrap_or_default();
        let metadata = self.metadata(assignment);
        turn.store(&Arc::clone(&self.group), metadata);
        let check = Timer::Assignment(Arc::clone(&self.group), None);
        turn.schedule(check, ASSIGNMENT_CHECK_MS);
        let mut late = false;
        for id in self.members.keys().cloned().collect::<Vec<_>>() {
            let given = assignment(&id);
            let synced = self.synced(given);
            let Some(member) = self.members.get_mut(&id) else {
                continue;
            };
            match member.syncing.take() {
                Some(ticket) => {
                    turn.respond_with_records(ticket, Response::Synced(Ok(synced)));
                    self.touch(turn, &id);
                }
                None => late = true,
            }
        }
        sometimes!(turn.fx, "the leader assigned before all members had sent SyncGroup", if late);
    }

    fn synced(&self, assignment: Bytes) -> SyncGroupResult {
        SyncGroupResult {
            protocol_type: Some(Arc::clone(&self.protocol_type)),
            protocol: self.protocol.clone(),
            assignment,
        }
    }
}
