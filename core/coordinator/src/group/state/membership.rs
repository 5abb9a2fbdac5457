//! The members, epochs and assignments of a modern group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_machine::CollectBTree;

use crate::group::record::{ModernRecord, Protocol, TargetEpoch};

/// The last value of each record that all modern groups have. The maps are keyed by member id.
#[derive(Clone, Debug, PartialEq)]
pub struct Membership<P: Protocol> {
    /// The group epoch.
    pub group: Option<P::Group>,
    /// The members.
    pub members: BTreeMap<Arc<str>, Arc<P::Member>>,
    /// The group epoch for which `targets` were computed.
    pub target_epoch: Option<TargetEpoch>,
    /// The target assignments.
    pub targets: BTreeMap<Arc<str>, Arc<P::Target>>,
    /// The current assignments.
    pub currents: BTreeMap<Arc<str>, Arc<P::Current>>,
}

impl<P: Protocol> Default for Membership<P> {
    fn default() -> Membership<P> {
        Membership {
            group: None,
            members: BTreeMap::new(),
            target_epoch: None,
            targets: BTreeMap::new(),
            currents: BTreeMap::new(),
        }
    }
}

impl<P: Protocol> Membership<P> {
    /// The epoch of the target assignment, or 0 if there is none.
    pub fn assignment_epoch(&self) -> i32 {
        self.target_epoch.map_or(0, |it| it.epoch)
    }

    /// Applies a record. An `Extra` record is left to the protocol.
    pub(super) fn apply(&mut self, record: &ModernRecord<P>) {
        match record {
            ModernRecord::Group(group) => self.group.clone_from(group),
            ModernRecord::Member(id, member) => set(&mut self.members, id, member),
            ModernRecord::TargetEpoch(epoch) => self.target_epoch = *epoch,
            ModernRecord::Target(id, target) => set(&mut self.targets, id, target),
            ModernRecord::Current(id, current) => set(&mut self.currents, id, current),
            ModernRecord::Extra(_) => {}
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.group.is_none()
            && self.target_epoch.is_none()
            && self.members.is_empty()
            && self.targets.is_empty()
            && self.currents.is_empty()
    }

    /// The tombstones of all members and assignments. Kafka does not load a log that has them in
    /// another order, or that has the group's tombstone before them.
    pub(super) fn member_tombstones(&self) -> Vec<ModernRecord<P>> {
        let ids = self.members.keys().chain(self.targets.keys());
        let ids: BTreeSet<&Arc<str>> = ids.chain(self.currents.keys()).collect_btree();
        let ids = || ids.iter().map(|id| Arc::clone(id));
        let currents = ids().map(|id| ModernRecord::Current(id, None));
        let targets = ids().map(|id| ModernRecord::Target(id, None));
        let members = ids().map(|id| ModernRecord::Member(id, None));
        let epoch = [ModernRecord::TargetEpoch(None)];
        currents
            .chain(targets)
            .chain(epoch)
            .chain(members)
            .collect()
    }
}

pub(super) fn set<V>(map: &mut BTreeMap<Arc<str>, Arc<V>>, key: &Arc<str>, value: &Option<Arc<V>>) {
    match value {
        Some(value) => map.insert(Arc::clone(key), Arc::clone(value)),
        None => map.remove(key),
    };
}

/// The hard state of one modern group.
pub trait ModernGroup: Default {
    /// Its protocol.
    type Protocol: Protocol;

    /// Applies a record.
    fn apply(&mut self, record: &ModernRecord<Self::Protocol>);

    /// Whether no record of the group remains.
    fn has_no_records(&self) -> bool;

    /// The records that delete the group, in the order that Kafka's replay requires.
    fn tombstones(&self) -> Vec<ModernRecord<Self::Protocol>>;

    /// Kafka's name for the group's state.
    fn state_name(&self) -> &'static str;

    /// Whether the group's members may consume `topic`, so that its offsets must be kept.
    fn is_subscribed(&self, topic: &str) -> bool;
}
