//! The live classic groups of a leader term. A group is restored from the log when it is first
//! needed, and its stored members count as alive until their sessions expire.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_machine::{Emit, Offset, Rng, Ticket, sometimes};
use ottla_protocol::Uuid;

use super::members::ClassicGroup;
use crate::group::turn::Turn;

/// The soft state of the classic protocol.
#[derive(Clone, Debug)]
pub(in crate::group) struct ClassicGroups {
    /// The groups that have members, pending members, or a generation that the log lacks.
    pub(in crate::group) by_id: BTreeMap<Arc<str>, ClassicGroup>,
    /// Generates member ids.
    rng: Rng,
    /// The group whose protocol the previous decision has tried to change.
    pub(super) converting: Option<Arc<str>>,
    /// The offset of the last committed record.
    pub(in crate::group) committed: Offset,
}

impl ClassicGroups {
    pub(in crate::group) fn new(rng: Rng) -> ClassicGroups {
        ClassicGroups {
            by_id: BTreeMap::new(),
            rng,
            converting: None,
            committed: Offset(-1),
        }
    }

    /// The random part of a member id.
    pub(in crate::group) fn random_id(&mut self) -> Uuid {
        Uuid::from_random(self.rng.next_16())
    }

    /// The live group, restored from the log if necessary. `None` if the group does not exist or
    /// has another type.
    pub(in crate::group) fn get_or_restore<E: Emit>(
        &mut self,
        turn: &mut Turn<'_, E>,
        group: &Arc<str>,
    ) -> Option<&mut ClassicGroup> {
        if !self.by_id.contains_key(group) {
            let stored = turn.stored(group)?;
            if stored.is_modern() {
                return None;
            }
            let mut live = ClassicGroup::stored(group, stored.metadata.as_deref());
            for id in live.members.keys().cloned().collect::<Vec<_>>() {
                live.touch(turn, &id);
            }
            let unassigned = stored
                .metadata
                .as_ref()
                .is_some_and(|it| it.is_unassigned());
            sometimes!(turn.fx, "a generation without an assignment was loaded", if unassigned);
            let too_large = live.members.len() > turn.view.settings.max_size;
            if too_large || unassigned {
                live.prepare(turn);
            }
            self.by_id.insert(Arc::clone(group), live);
        }
        self.by_id.get_mut(group)
    }

    /// Drops a live group whose state equals its record.
    pub(in crate::group) fn drop_if_idle<E>(&mut self, turn: &Turn<'_, E>, group: &str) {
        let stored = turn.metadata(group);
        if self.by_id.get(group).is_some_and(|it| it.is_idle(stored)) {
            self.by_id.remove(group);
        }
    }

    /// The parked JoinGroup and SyncGroup requests.
    pub(in crate::group) fn tickets(&self) -> impl Iterator<Item = Ticket> + '_ {
        self.by_id.values().flat_map(ClassicGroup::tickets)
    }
}
