//! Moves a member's current assignment towards its target.
//!
//! | State | Condition | Next state | Epoch |
//! |---|---|---|---|
//! | Stable, Unreleased | owns partitions outside its target | Unrevoked | stays |
//! | Unrevoked | has not yet reported a list without the revoked partitions | Unrevoked | stays |
//! | any | has nothing to revoke; others hold a part of its target | Unreleased | the target's |
//! | any | has nothing to revoke; the rest of its target is free | Stable | the target's |

use std::sync::Arc;

use ottla_machine::{Emit, plant};
use ottla_protocol::Uuid;

use super::draft::Draft;
use super::members::Sender;
use super::soft::ConsumerGroups;
use super::targets;
use super::timeouts::MemberTimers;
use crate::group::record::{
    AssignedPartitions, Consumer, ConsumerAssignment, ConsumerMember, MemberState, ModernRecord,
    Partitions,
};
use crate::group::turn::Turn;
use crate::group::view::MemberTimeout;

/// Updates the target assignment if that is due, and then stores and returns the sender's next
/// assignment. `owned` is what the sender reports; `None` acknowledges no revocation.
pub(super) fn reconcile<E: Emit>(
    soft: &mut ConsumerGroups,
    turn: &mut Turn<'_, E>,
    draft: &mut Draft<'_>,
    sender: &Sender,
    member: &ConsumerMember,
    owned: Option<&Partitions>,
) -> Arc<ConsumerAssignment> {
    let target = targets::update(soft, turn, draft, &sender.id);
    let nothing = Partitions::new();
    plant!(turn.fx, "null-owned-list-acknowledges-revocation" => let owned = owned.or(Some(&nothing)));
    let step = Step {
        turn,
        draft,
        sender,
        member,
        target: target.as_deref().unwrap_or(&nothing),
        owned,
    };
    let next = step.next().filter(|next| *next != *sender.current);
    let next = next.map_or_else(|| Arc::clone(&sender.current), Arc::new);
    let stored = draft.stored.membership.currents.get(&sender.id);
    if !stored.is_some_and(|stored| Arc::ptr_eq(stored, &next)) {
        let record = ModernRecord::Current(Arc::clone(&sender.id), Some(Arc::clone(&next)));
        turn.write::<Consumer>(draft.id, record);
        if next.state == MemberState::Unrevoked && member.classic.is_none() {
            let timeout_ms = member.rebalance_timeout_ms.into();
            let timers = MemberTimers::of(draft.id, &sender.id);
            timers.start(turn, MemberTimeout::Revocation, timeout_ms);
        }
    }
    next
}

/// The inputs of one transition.
struct Step<'a, E> {
    turn: &'a Turn<'a, E>,
    draft: &'a Draft<'a>,
    sender: &'a Sender,
    member: &'a ConsumerMember,
    target: &'a Partitions,
    owned: Option<&'a Partitions>,
}

impl<E: Emit> Step<'_, E> {
    /// The next assignment, or `None` if the member stays as it is.
    fn next(&self) -> Option<ConsumerAssignment> {
        let current = &self.sender.current;
        let can_advance = match current.state {
            MemberState::Stable => current.epoch != self.draft.assignment_epoch,
            MemberState::Unrevoked => !self.may_own_any(&current.revoking),
            MemberState::Unreleased | MemberState::Unknown => true,
        };
        if can_advance {
            Some(self.towards_target())
        } else if self.draft.has_new_subscription {
            self.without_unsubscribed_topics()
        } else {
            None
        }
    }

    fn may_own_any(&self, partitions: &AssignedPartitions) -> bool {
        self.owned.is_none_or(|owned| {
            let mut all = partitions
                .iter()
                .filter_map(|(id, it)| Some((owned.get(id)?, it)));
            all.any(|(owned, epochs)| epochs.keys().any(|it| owned.contains(it)))
        })
    }

    fn is_subscribed(&self, topic: Uuid) -> bool {
        let matches = self.draft.matches(self.member.regex.as_ref());
        self.turn.view.image.topic(topic).is_some_and(|topic| {
            self.member.topics.contains(&topic.name)
                || matches.is_some_and(|it| it.contains(&topic.name))
        })
    }

    /// Splits the assigned partitions into those that the member keeps and the others.
    fn split(&self, keeps: impl Fn(Uuid, i32) -> bool) -> [AssignedPartitions; 2] {
        let mut halves = [AssignedPartitions::new(), AssignedPartitions::new()];
        for (topic, epochs) in &self.sender.current.assigned {
            let is_subscribed = self.is_subscribed(*topic);
            for (partition, epoch) in epochs {
                let half = usize::from(!(is_subscribed && keeps(*topic, *partition)));
                halves[half]
                    .entry(*topic)
                    .or_default()
                    .insert(*partition, *epoch);
            }
        }
        halves
    }

    fn in_same_epoch(
        &self,
        state: MemberState,
        [assigned, revoking]: [AssignedPartitions; 2],
    ) -> ConsumerAssignment {
        let epoch = self.sender.current.epoch;
        ConsumerAssignment {
            epoch,
            previous_epoch: epoch,
            state,
            assigned,
            revoking,
        }
    }

    /// Applies a new subscription immediately, although the target may not reflect it yet.
    fn without_unsubscribed_topics(&self) -> Option<ConsumerAssignment> {
        let current = &self.sender.current;
        let [assigned, mut revoking] = self.split(|_, _| true);
        if revoking.is_empty() {
            return None;
        }
        for (topic, epochs) in &current.revoking {
            revoking.entry(*topic).or_default().extend(epochs);
        }
        Some(match self.may_own_any(&revoking) {
            true => self.in_same_epoch(MemberState::Unrevoked, [assigned, revoking]),
            false => self.in_same_epoch(current.state, [assigned, AssignedPartitions::new()]),
        })
    }

    fn towards_target(&self) -> ConsumerAssignment {
        let in_target = |topic, partition| {
            let partitions = self.target.get(&topic);
            partitions.is_some_and(|it| it.contains(&partition))
        };
        let [mut assigned, revoking] = self.split(in_target);
        if !revoking.is_empty() && self.may_own_any(&revoking) {
            return self.in_same_epoch(MemberState::Unrevoked, [assigned, revoking]);
        }
        let (epoch, mut state) = (self.draft.assignment_epoch, MemberState::Stable);
        for (topic, partitions) in self.target.iter().filter(|it| self.is_subscribed(*it.0)) {
            for partition in partitions {
                let mut owners = self.draft.stored.owners.members(&(*topic, *partition));
                let is_free = owners.all(|owner| owner == self.sender.stored_id());
                plant!(self.turn.fx, "partition-assigned-before-its-release" => let is_free = true);
                if is_free {
                    let epochs = assigned.entry(*topic).or_default();
                    epochs.entry(*partition).or_insert(epoch);
                } else {
                    state = MemberState::Unreleased;
                }
            }
        }
        ConsumerAssignment {
            epoch,
            previous_epoch: self.sender.current.epoch,
            state,
            assigned,
            revoking: AssignedPartitions::new(),
        }
    }
}
