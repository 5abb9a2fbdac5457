//! The committed state of one group, and the facts about its past that several oracles need.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_coordinator::Groups;

use crate::history::SentRequest;
use crate::history::consumer_and_streams::log::{Change, Group, Id, Member};
use crate::history::consumer_and_streams::{Held, Protocol};
use crate::oracle::Scene;
use crate::script::{Fault, Nanos, Operation};

/// See the module documentation.
#[derive(Default)]
pub struct History {
    pub name: Arc<str>,
    pub group: Group,
    /// Every assignment that each member has had in each epoch. Classic generations have none.
    pub assignments: BTreeMap<(Id, i32), Vec<Held>>,
    /// The highest group epoch.
    pub highest_epoch: i32,
    /// When each member was last removed.
    pub removed_at: BTreeMap<Id, Nanos>,
    /// When the group last became empty.
    pub emptied_at: Nanos,
    /// The last classic generation since then. It has fenced all earlier epochs.
    pub generation: i32,
    changed_at: Nanos,
    /// The members after the last batch.
    members: BTreeMap<Id, Member>,
}

impl History {
    pub fn new(name: Arc<str>) -> History {
        History {
            name,
            // A new group starts in epoch 1, without a record for it.
            highest_epoch: 1,
            ..History::default()
        }
    }

    pub fn apply(
        &mut self,
        now: Nanos,
        protocol: Option<Protocol>,
        change: Change,
    ) -> Result<(), String> {
        self.changed_at = now;
        match &change {
            Change::Current(id, Some(current)) => {
                let known = self.assignments.entry((id.clone(), current.epoch));
                known.or_default().push(current.assigned.clone());
            }
            Change::Epoch(Some(epoch)) => self.highest_epoch = self.highest_epoch.max(*epoch),
            Change::Classic(Some(classic)) => {
                self.generation = classic.generation;
                for id in classic.members.keys() {
                    let epoch = (id.clone(), classic.generation);
                    self.assignments.entry(epoch).or_default();
                }
            }
            _ => {}
        }
        self.group.apply(protocol, change)
    }

    /// Returns the members that the batch has removed. A migration removes none.
    pub fn end_batch(&mut self, now: Nanos) -> BTreeMap<Id, Member> {
        let members = self.group.members();
        let members = members.map(|(id, it)| (id.clone(), it.clone()));
        let mut removed = std::mem::replace(&mut self.members, members.collect());
        removed.retain(|id, _| !self.members.contains_key(id));
        let ids = removed.keys().map(|id| (id.clone(), now));
        self.removed_at.extend(ids);
        if self.members.is_empty() {
            (self.emptied_at, self.generation) = (now, 0);
        }
        removed
    }

    /// Whether a replica of the group's log may have missed a tombstone after an accepted loss. As
    /// a coordinator, it would bring deleted records back.
    pub fn may_be_resurrected(&self, scene: &Scene<'_>) -> bool {
        let (script, mut faults) = (scene.script, scene.script.faults.iter());
        scene
            .group_partition(&self.name)
            .is_some_and(|it| scene.may_have_missed(it, 0))
            && (script.setting("log.cleaner.delete.retention.ms").is_some()
                || faults.any(|it| matches!(it.what, Fault::WallJump { .. })))
    }

    /// The node's groups, if it has been the coordinator since then and has committed all its log.
    pub fn coordinator<'a>(&self, scene: &Scene<'a>, since: Nanos) -> Option<&'a Groups> {
        let partition = scene.group_partition(&self.name)?;
        let mut loaded = scene.broker?.groups();
        let (_, groups, end) = loaded.find(|(id, ..)| id.index == partition.index)?;
        scene
            .has_committed(partition, end.0, since)
            .then_some(groups)
    }

    /// Whether the coordinator has certainly based this response on the current committed state.
    pub fn is_basis_of(&self, scene: &Scene<'_>, sent: &SentRequest) -> bool {
        self.changed_at < sent.at && self.coordinator(scene, sent.at).is_some()
    }
}

/// Whether the script ever deletes a topic, so that its name may stand for several ids.
pub fn is_ever_deleted(scene: &Scene<'_>, name: &str) -> bool {
    let number = name.strip_prefix('t').and_then(|it| it.parse().ok());
    let mut operations = scene.script.operations();
    scene.script.recreates(name)
        || operations
            .any(|it| matches!(it, Operation::DeleteTopic { topic, .. } if Some(*topic) == number))
}

/// Whether `group.consumer.migration.policy` allows this direction: "upgrade" or "downgrade".
pub fn may_migrate(scene: &Scene<'_>, direction: &str) -> bool {
    let policy = scene.script.settings.get("group.consumer.migration.policy");
    policy.is_none_or(|it| it == "bidirectional" || it == direction)
}

/// The value of the setting `group.consumer.<name>` or `group.streams.<name>`.
pub fn setting(scene: &Scene<'_>, protocol: Protocol, name: &str) -> Option<u64> {
    let protocol = format!("{protocol:?}").to_lowercase();
    scene.script.setting(&format!("group.{protocol}.{name}"))
}
