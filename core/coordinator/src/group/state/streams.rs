//! The hard state of a streams group.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::index::MemberIndex;
use super::membership::{Membership, ModernGroup};
use crate::group::messages::StreamsGroupState;
use crate::group::record::{
    MemberState, ModernRecord, Streams, StreamsAssignment, StreamsRecord, TaskId, Topology,
    task_ids,
};

/// A streams group.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StreamsGroup {
    /// Its members, epochs and assignments.
    pub membership: Membership<Streams>,
    /// The application's topology.
    pub topology: Option<Arc<Topology>>,
    /// The id of the subtopology that reads each source or repartition topic.
    pub readers: BTreeMap<Arc<str>, Arc<str>>,
    /// Static members by their group instance id.
    pub instances: MemberIndex<Arc<str>>,
    /// Members by the active tasks that they hold or are still revoking.
    pub owners: MemberIndex<TaskId>,
    /// Members by the standby and warm-up tasks that they hold or are still revoking.
    pub replicas: MemberIndex<TaskId>,
}

/// Both epochs of a group that has no record of them. Member epoch 0 is reserved for joining.
const FIRST_EPOCH: i32 = 1;

impl StreamsGroup {
    /// The group epoch.
    pub fn epoch(&self) -> i32 {
        let group = self.membership.group.as_ref();
        group.map_or(FIRST_EPOCH, |it| it.epoch)
    }

    /// The epoch of the target assignment.
    pub fn assignment_epoch(&self) -> i32 {
        self.membership.assignment_epoch().max(FIRST_EPOCH)
    }

    /// The group's progress towards its target assignment.
    pub fn state(&self) -> StreamsGroupState {
        let membership = &self.membership;
        let target = self.assignment_epoch();
        let is_reconciled = |id| {
            let current = membership.currents.get(id);
            current.is_some_and(|it| it.state == MemberState::Stable && it.epoch == target)
        };
        let epochs = self.topology.as_ref().zip(membership.group.as_ref());
        let is_ready =
            epochs.is_some_and(|(topology, it)| topology.epoch == it.validated_topology_epoch);
        if membership.members.is_empty() {
            StreamsGroupState::Empty
        } else if !is_ready {
            StreamsGroupState::NotReady
        } else if target < self.epoch() {
            StreamsGroupState::Assigning
        } else if membership.members.keys().all(is_reconciled) {
            StreamsGroupState::Stable
        } else {
            StreamsGroupState::Reconciling
        }
    }

    fn set_topology(&mut self, topology: Option<&Arc<Topology>>) {
        self.topology = topology.cloned();
        self.readers.clear();
        for subtopology in topology.iter().flat_map(|it| &it.subtopologies) {
            let inputs = subtopology.inputs().cloned();
            let readers = inputs.map(|topic| (topic, Arc::clone(&subtopology.id)));
            self.readers.extend(readers);
        }
    }
}

impl ModernGroup for StreamsGroup {
    type Protocol = Streams;

    fn apply(&mut self, record: &StreamsRecord) {
        match record {
            ModernRecord::Member(id, new) => {
                let members = [self.membership.members.get(id), new.as_ref()];
                let [old, new] = members.map(|it| it?.instance.clone());
                self.instances.replace(id, old, new);
            }
            ModernRecord::Current(id, new) => {
                let (old, new) = (self.membership.currents.get(id), new.as_ref());
                self.owners.replace(id, owned(old), owned(new));
                self.replicas.replace(id, replicated(old), replicated(new));
            }
            ModernRecord::Extra(topology) => self.set_topology(topology.as_ref()),
            _ => {}
        }
        self.membership.apply(record);
    }

    fn has_no_records(&self) -> bool {
        self.membership.is_empty() && self.topology.is_none()
    }

    fn tombstones(&self) -> Vec<StreamsRecord> {
        let mut records = self.membership.member_tombstones();
        records.extend([ModernRecord::Group(None), ModernRecord::Extra(None)]);
        records
    }

    fn state_name(&self) -> &'static str {
        self.state().name()
    }

    fn is_subscribed(&self, topic: &str) -> bool {
        // The topology outlives the members, but must not keep their offsets from expiring.
        !self.membership.members.is_empty() && self.readers.contains_key(topic)
    }
}

fn owned(current: Option<&Arc<StreamsAssignment>>) -> impl Iterator<Item = TaskId> {
    let held = current.into_iter();
    let held = held.flat_map(|it| [&it.assigned, &it.revoking]);
    held.flat_map(|it| it.active_epochs().map(|(task, _)| task))
}

fn replicated(current: Option<&Arc<StreamsAssignment>>) -> impl Iterator<Item = TaskId> {
    let held = current.into_iter();
    let held = held.flat_map(|it| [&it.assigned, &it.revoking]);
    held.flat_map(|it| task_ids(&it.standby).chain(task_ids(&it.warmup)))
}
