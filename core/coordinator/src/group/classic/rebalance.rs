//! The steps of a rebalance: prepare, wait for the members, and start the next generation.

use std::sync::Arc;

use ottla_machine::{Emit, Level, quoted, sometimes};
use ottla_protocol::ErrorCode;

use super::members::{ClassicGroup, InitialDelay, JoinPhase};
use crate::group::limits;
use crate::group::messages::{JoinGroupResult, Response};
use crate::group::record::ClassicGroupMetadata;
use crate::group::turn::Turn;
use crate::group::view::Timer;

impl ClassicGroup {
    /// Starts a rebalance, or completes the one in progress if all members have joined.
    pub(super) fn rebalance<E: Emit>(&mut self, turn: &mut Turn<'_, E>) {
        match self.phase {
            JoinPhase::Preparing { .. } => self.complete_if_all_joined(turn),
            JoinPhase::Empty | JoinPhase::Joined => self.prepare(turn),
        }
    }

    /// Starts a rebalance: all members must rejoin.
    pub(super) fn prepare<E: Emit>(&mut self, turn: &mut Turn<'_, E>) {
        let mut released = Vec::new();
        for (id, member) in &mut self.members {
            member.owes_sync = false;
            if let Some(ticket) = member.syncing.take() {
                sometimes!(
                    turn.fx,
                    "a rebalance started while members waited for their assignment"
                );
                turn.synced(ticket, Err(ErrorCode::RebalanceInProgress));
                released.push(Arc::clone(id));
            }
        }
        for id in &released {
            // A session that expired while the request was parked must start again.
            self.touch(turn, id);
        }
        turn.cancel(Timer::Sync(Arc::clone(&self.group)));
        let delay = turn.view.settings.initial_rebalance_delay_ms;
        let initial = (self.phase == JoinPhase::Empty).then(|| InitialDelay {
            delay,
            remaining: (self.rebalance_timeout_ms() - delay).max(0),
            added: false,
        });
        self.phase = JoinPhase::Preparing { initial };
        self.since = turn.wall();
        if initial.is_some() {
            turn.schedule(Timer::Join(Arc::clone(&self.group)), delay);
        } else if self.has_all_joined() {
            self.complete(turn);
        } else {
            self.wait_for_joins(turn);
        }
    }

    /// Completes the join phase if all members have joined, except during the initial delay.
    pub(super) fn complete_if_all_joined<E: Emit>(&mut self, turn: &mut Turn<'_, E>) {
        if self.phase == (JoinPhase::Preparing { initial: None }) && self.has_all_joined() {
            self.complete(turn);
        }
    }

    /// Ends the initial delay, or extends it if a member joined meanwhile.
    pub(super) fn end_initial_delay<E: Emit>(
        &mut self,
        turn: &mut Turn<'_, E>,
        initial: InitialDelay,
    ) {
        if !initial.added || initial.remaining == 0 {
            return self.complete(turn);
        }
        sometimes!(turn.fx, "the initial rebalance delay was extended");
        let max = turn.view.settings.initial_rebalance_delay_ms;
        let next = InitialDelay {
            delay: max.min(initial.remaining),
            remaining: (initial.remaining - initial.delay).max(0),
            added: false,
        };
        self.phase = JoinPhase::Preparing {
            initial: Some(next),
        };
        turn.schedule(Timer::Join(Arc::clone(&self.group)), next.delay);
    }

    fn wait_for_joins<E: Emit>(&self, turn: &mut Turn<'_, E>) {
        sometimes!(turn.fx, "a rebalance waited for members to rejoin");
        let timeout = self.rebalance_timeout_ms();
        turn.schedule(Timer::Join(Arc::clone(&self.group)), timeout);
    }

    /// Ends the join phase. The members that have rejoined form the next generation.
    pub(super) fn complete<E: Emit>(&mut self, turn: &mut Turn<'_, E>) {
        turn.cancel(Timer::Join(Arc::clone(&self.group)));
        self.remove_unjoined_members(turn);
        if self.members.is_empty() {
            return self.become_empty(turn);
        }
        if !self.elect_joined_leader() {
            // Only static members remain and none has rejoined, so wait for their sessions.
            sometimes!(turn.fx, "a rebalance continued with no member joined");
            self.phase = JoinPhase::Preparing { initial: None };
            return self.wait_for_joins(turn);
        }
        self.begin_generation(turn);
    }

    /// Removes dynamic members that did not rejoin. Static members stay until their sessions
    /// expire.
    fn remove_unjoined_members<E: Emit>(&mut self, turn: &mut Turn<'_, E>) {
        let absent = self
            .members
            .iter()
            .filter(|(_, member)| member.joining.is_none() && member.instance.is_none());
        for id in absent.map(|(id, _)| Arc::clone(id)).collect::<Vec<_>>() {
            sometimes!(turn.fx, "a member did not join the next generation in time");
            self.log_member(
                turn,
                &id,
                "was removed: it did not rejoin within the rebalance timeout",
            );
            self.remove(turn, &id);
        }
    }

    fn become_empty<E: Emit>(&mut self, turn: &mut Turn<'_, E>) {
        let text = format!("group {} is now empty", quoted(&self.group));
        turn.fx.note(Level::Info, text);
        // Negative generations mean "not a member", so the counter restarts at 1.
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.protocol = None;
        self.leader = None;
        self.phase = JoinPhase::Empty;
        self.since = turn.wall();
        self.store_empty(turn);
    }

    /// Stores the empty group, and checks later that the log has accepted the record. Otherwise the
    /// log would keep the former members, and offset retention would count from their generation.
    pub(super) fn store_empty<E: Emit>(&self, turn: &mut Turn<'_, E>) {
        turn.store(&self.group, self.metadata(|_| Default::default()));
        turn.schedule(Timer::Join(Arc::clone(&self.group)), limits::RETRY_MS);
    }

    fn begin_generation<E: Emit>(&mut self, turn: &mut Turn<'_, E>) {
        sometimes!(turn.fx, "a generation began");
        let raised = self.raise_generation(turn);
        self.protocol = self.select_protocol();
        self.phase = JoinPhase::Joined;
        self.since = turn.wall();
        let (group, count) = (quoted(&self.group), self.members.len());
        let text = format!(
            "group {group}: generation {} has {count} members",
            self.generation
        );
        turn.fx.note(Level::Info, text);
        let ids: Vec<Arc<str>> = self.members.keys().cloned().collect();
        for id in &ids {
            let result = self.current(id, self.is_leader(id));
            let Some(member) = self.members.get_mut(id) else {
                continue;
            };
            member.owes_sync = true;
            member.is_new = false;
            if !member.has_all_protocols {
                // A joiner may start rebalances until this absent static member has expired.
                continue;
            }
            if let Some(ticket) = member.joining.take() {
                let response = Response::Joined(Box::new(result));
                if raised {
                    turn.respond_with_records(ticket, response);
                } else {
                    // The previous generation's record may not be committed yet.
                    turn.respond_after_group(&Arc::clone(&self.group), ticket, response);
                }
            }
            self.touch(turn, id);
        }
        let timeout = self.rebalance_timeout_ms();
        turn.schedule(Timer::Sync(Arc::clone(&self.group)), timeout);
    }

    /// Increments the generation, and returns whether that required a record. A generation that
    /// clients saw but that was never stored is written first, with the stored members and no
    /// assignments or leader; a coordinator that loads it starts a rebalance. The new ids of
    /// returning static members are written too, because after a crash the stored ids would fence
    /// the only live instance.
    fn raise_generation<E: Emit>(&mut self, turn: &mut Turn<'_, E>) -> bool {
        let stored = turn.metadata(&self.group);
        let known = stored.map_or(0, |it| it.generation);
        let raised = self.generation > known;
        let mut metadata = stored.cloned().unwrap_or_default();
        let renamed = self.update_static_member_ids(&mut metadata);
        if raised {
            sometimes!(turn.fx, "a generation was superseded before it was stored");
            metadata.generation = self.generation;
            metadata.leader = None;
            for member in &mut metadata.members {
                member.assignment = Default::default();
            }
        }
        if raised || renamed {
            turn.store(&Arc::clone(&self.group), metadata);
        }
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        raised || renamed
    }

    /// Updates the ids of static members in `metadata`. Returns whether any changed.
    fn update_static_member_ids(&self, metadata: &mut ClassicGroupMetadata) -> bool {
        let mut renamed = false;
        for member in &mut metadata.members {
            let instance = member.instance.as_ref();
            let Some(id) = instance.and_then(|it| self.instances.get(it)) else {
                continue;
            };
            if member.id != *id {
                if metadata.leader.as_ref() == Some(&member.id) {
                    metadata.leader = Some(Arc::clone(id));
                }
                member.id = Arc::clone(id);
                renamed = true;
            }
        }
        renamed
    }

    /// Ensures that the leader is a member that has rejoined. Returns `false` if there is none.
    fn elect_joined_leader(&mut self) -> bool {
        let has_joined =
            |id: &Arc<str>| self.members.get(id).is_some_and(|it| it.joining.is_some());
        if !self.leader.as_ref().is_some_and(has_joined) {
            let joined = self.members.iter().find(|(_, it)| it.joining.is_some());
            let Some((id, _)) = joined else { return false };
            self.leader = Some(Arc::clone(id));
        }
        true
    }

    /// The JoinGroup response for the current generation.
    pub(super) fn current(&self, id: &Arc<str>, with_members: bool) -> JoinGroupResult {
        let protocol = self.protocol.as_deref();
        let members = self.members.iter().map(|(id, member)| {
            let metadata = member.metadata(protocol);
            (Arc::clone(id), member.instance.clone(), metadata)
        });
        JoinGroupResult {
            error: None,
            generation: self.generation,
            protocol_type: Some(Arc::clone(&self.protocol_type)),
            protocol: self.protocol.clone(),
            leader: self.leader.clone().unwrap_or_default(),
            skip_assignment: false,
            member: Arc::clone(id),
            members: if with_members {
                members.collect()
            } else {
                Vec::new()
            },
        }
    }
}
