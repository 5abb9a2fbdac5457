//! Hands a group over between the classic protocol and the others.
//!
//! The log may reject the records of a conversion, so the decision that writes them leaves the live
//! group alone. The next decision sees the outcome in the hard state, and settles the soft state.

use std::sync::Arc;

use bytes::Bytes;
use ottla_machine::{CollectBTree, Emit};
use ottla_protocol::ErrorCode;

use super::groups::ClassicGroups;
use super::members::{ClassicGroup, JoinPhase, Member};
use crate::group::messages::JoinGroupResult;
use crate::group::record::{CONSUMER, Record, StoredMember};
use crate::group::turn::Turn;
use crate::group::view::Timer;

/// A classic member on its way into or out of a consumer group.
pub(in crate::group) struct MigratingMember {
    pub stored: StoredMember,
    /// The supported protocols with their metadata, in order of preference.
    pub protocols: Vec<(Arc<str>, Bytes)>,
}

impl ClassicGroups {
    /// Whether the group is neither a modern group nor a classic group with members.
    pub(in crate::group) fn is_vacant<E>(&self, turn: &Turn<'_, E>, group: &str) -> bool {
        match self.by_id.get(group) {
            Some(live) => live.phase == JoinPhase::Empty,
            None => turn.stored(group).is_none_or(|stored| {
                let metadata = stored.metadata.as_ref();
                !stored.is_modern() && metadata.is_none_or(|it| it.members.is_empty())
            }),
        }
    }

    /// Deletes the classic group, if there is one, but not its offsets. The caller writes the
    /// records of a modern group next.
    pub(in crate::group) fn hand_over<E>(&mut self, turn: &mut Turn<'_, E>, group: &Arc<str>) {
        if turn.stored(group).is_some() {
            turn.append(Record::Group {
                group: Arc::clone(group),
                metadata: None,
            });
        }
        self.expect_conversion(turn, group);
    }

    /// Stores a classic group in place of a consumer group whose tombstones the caller has written.
    pub(in crate::group) fn take_over<E>(
        &mut self,
        turn: &mut Turn<'_, E>,
        group: &Arc<str>,
        generation: i32,
        members: Vec<MigratingMember>,
        needs_rebalance: bool,
    ) {
        let mut live = ClassicGroup::stored(group, None);
        let mut assignments = std::collections::BTreeMap::new();
        for MigratingMember { stored, protocols } in members {
            let member = Member {
                protocols,
                has_all_protocols: true,
                ..Member::stored(&stored, None)
            };
            live.members.insert(Arc::clone(&stored.id), member);
            assignments.insert(stored.id, stored.assignment);
        }
        live.generation = generation;
        live.protocol_type = CONSUMER.into();
        live.protocol = live.select_protocol();
        live.since = turn.wall();
        // A group without a leader rebalances when it is restored, also after a failover.
        let leader = live.members.keys().next();
        live.leader = leader.filter(|_| !needs_rebalance).cloned();
        turn.store(group, live.metadata(|id| assignments[id].clone()));
        self.expect_conversion(turn, group);
    }

    pub(super) fn expect_conversion<E>(&mut self, turn: &mut Turn<'_, E>, group: &Arc<str>) {
        self.converting = Some(Arc::clone(group));
        turn.schedule(Timer::Conversion, 0);
    }

    /// Makes the soft state follow the last conversion. Every decision starts with this.
    pub(in crate::group) fn settle_conversion<E: Emit>(&mut self, turn: &mut Turn<'_, E>) {
        let Some(group) = self.converting.take() else {
            return;
        };
        if !turn.stored(&group).is_some_and(|it| it.is_modern()) {
            self.get_or_restore(turn, &group);
            self.drop_if_idle(turn, &group);
        } else if let Some(live) = self.by_id.remove(&group) {
            live.dissolve(turn);
        }
    }
}

impl ClassicGroup {
    /// The members, each with the last assignment that was stored for it.
    pub(in crate::group) fn migrating_members<E>(
        &self,
        turn: &Turn<'_, E>,
    ) -> Vec<MigratingMember> {
        let stored = turn.metadata(&self.group).into_iter();
        // A static member may have a newer id than the log.
        let assignments = stored.flat_map(|it| &it.members).filter_map(|member| {
            let id = match &member.instance {
                Some(instance) => self.instances.get(instance)?,
                None => &member.id,
            };
            Some((&**id, &member.assignment))
        });
        let assignments: std::collections::BTreeMap<&str, &Bytes> = assignments.collect_btree();
        let metadata =
            self.metadata(|id| assignments.get(id).copied().cloned().unwrap_or_default());
        let members = metadata.members.into_iter().zip(self.members.values());
        let members = members.map(|(mut stored, member)| {
            // No protocol is selected before the first generation.
            if stored.subscription.is_empty()
                && let Some((_, subscription)) = member.protocols.first()
            {
                stored.subscription = subscription.clone();
            }
            let protocols = member.protocols.clone();
            MigratingMember { stored, protocols }
        });
        members.collect()
    }

    /// Cancels the timers, and tells the members with parked requests to join again.
    fn dissolve<E>(self, turn: &mut Turn<'_, E>) {
        turn.cancel(Timer::Join(Arc::clone(&self.group)));
        turn.cancel(Timer::Sync(Arc::clone(&self.group)));
        for id in self.members.keys().chain(&self.pending) {
            turn.cancel(Timer::Member(Arc::clone(&self.group), Arc::clone(id)));
        }
        let error = ErrorCode::RebalanceInProgress;
        for (id, member) in &self.members {
            if let Some(ticket) = member.joining {
                turn.joined(ticket, JoinGroupResult::error_result(error, id));
            }
            if let Some(ticket) = member.syncing {
                turn.synced(ticket, Err(error));
            }
        }
    }
}
