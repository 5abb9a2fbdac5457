//! Sets of a streams group's tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A task: the id of a subtopology, and a partition of its inputs.
pub type TaskId = (Arc<str>, i32);

/// Task partitions by subtopology id. A subtopology without tasks has no entry.
pub type Tasks = BTreeMap<Arc<str>, BTreeSet<i32>>;

/// The epoch in which each task was assigned, by subtopology id and partition.
pub type AssignedTasks = BTreeMap<Arc<str>, BTreeMap<i32, i32>>;

/// A member's tasks in each role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TaskRoles<A> {
    /// The tasks that it processes.
    pub active: A,
    /// The tasks whose state it replicates.
    pub standby: Tasks,
    /// The tasks whose state it restores in order to take them over.
    pub warmup: Tasks,
}

/// Lists the tasks of a set in order.
pub fn task_ids(tasks: &Tasks) -> impl Iterator<Item = TaskId> {
    let tasks = tasks.iter();
    tasks.flat_map(|(id, partitions)| partitions.iter().map(|it| (Arc::clone(id), *it)))
}

/// Collects tasks into a set.
pub fn task_set(ids: impl IntoIterator<Item = TaskId>) -> Tasks {
    let mut tasks = Tasks::new();
    for (id, partition) in ids {
        tasks.entry(id).or_default().insert(partition);
    }
    tasks
}

pub(in crate::group) fn has_task(tasks: &Tasks, (id, partition): &TaskId) -> bool {
    tasks.get(id).is_some_and(|it| it.contains(partition))
}

impl TaskRoles<Tasks> {
    /// Each task, with whether `other` has it in the same role.
    fn compare<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = bool> {
        let roles = [
            (&self.active, &other.active),
            (&self.standby, &other.standby),
            (&self.warmup, &other.warmup),
        ];
        let roles = roles.into_iter();
        roles.flat_map(|(own, other)| task_ids(own).map(|it| has_task(other, &it)))
    }

    pub(in crate::group) fn is_subset(&self, other: &Self) -> bool {
        self.compare(other).all(|is_shared| is_shared)
    }

    pub(in crate::group) fn is_disjoint(&self, other: &Self) -> bool {
        self.compare(other).all(|is_shared| !is_shared)
    }
}

impl TaskRoles<AssignedTasks> {
    /// Whether there is no task in any role.
    pub fn is_empty(&self) -> bool {
        self.active.is_empty() && self.standby.is_empty() && self.warmup.is_empty()
    }

    /// Each active task with the epoch in which it was assigned.
    pub fn active_epochs(&self) -> impl Iterator<Item = (TaskId, i32)> {
        self.active.iter().flat_map(|(id, epochs)| {
            let epochs = epochs.iter();
            epochs.map(|(partition, epoch)| ((Arc::clone(id), *partition), *epoch))
        })
    }

    /// The epoch in which an active task was assigned.
    pub fn active_epoch(&self, (id, partition): &TaskId) -> Option<i32> {
        self.active.get(id)?.get(partition).copied()
    }

    /// The same tasks without their epochs.
    pub fn without_epochs(&self) -> TaskRoles<Tasks> {
        TaskRoles {
            active: task_set(self.active_epochs().map(|(task, _)| task)),
            standby: self.standby.clone(),
            warmup: self.warmup.clone(),
        }
    }

    pub(in crate::group) fn add_active(&mut self, (id, partition): TaskId, epoch: i32) {
        self.active.entry(id).or_default().insert(partition, epoch);
    }

    pub(in crate::group) fn add_standby(&mut self, (id, partition): TaskId) {
        self.standby.entry(id).or_default().insert(partition);
    }
}
