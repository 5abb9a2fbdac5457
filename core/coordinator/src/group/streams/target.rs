//! Computes a group's target assignment: translates members and tasks for the assignor and back.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_machine::CollectBTree;

use super::groups::LiveGroup;
use super::layout::Layout;
use super::sticky::{self, Candidate, Placement, Task};
use crate::group::record::{StreamsMember, TaskId, TaskRoles, Tasks, task_ids, task_set};

/// The name of the only assignor.
pub(super) const ASSIGNOR: &str = "sticky";

/// Target assignments by member id.
pub(super) type Targets = BTreeMap<Arc<str>, Arc<TaskRoles<Tasks>>>;

/// A member with its id and its previous target.
pub(super) type Assignee<'a> = (
    &'a Arc<str>,
    &'a StreamsMember,
    Option<&'a TaskRoles<Tasks>>,
);

/// Returns a target for each member. The targets are empty unless the layout is ready.
pub(super) fn compute(
    layout: &Layout,
    live: &LiveGroup,
    members: &[Assignee<'_>],
    standbys: usize,
) -> Targets {
    let (mut ids, mut tasks) = (Vec::<TaskId>::new(), Vec::new());
    for (id, shape) in &layout.subtopologies {
        for partition in 0..shape.tasks {
            ids.push((Arc::clone(id), partition));
            tasks.push(Task {
                partition,
                is_stateful: shape.is_stateful,
            });
        }
    }
    let index = |task: &TaskId| ids.binary_search(task).ok();
    let indexes = |tasks: &Tasks| task_ids(tasks).filter_map(|it| index(&it)).collect();
    let candidates = members.iter().map(|(id, member, previous)| {
        let previous = previous.map(|it| Placement {
            active: indexes(&it.active),
            standby: indexes(&it.standby),
        });
        let offsets = live.reports.get(*id).into_iter().flat_map(|it| &it.offsets);
        let offsets = offsets.filter_map(|(task, offset)| Some((index(task)?, *offset)));
        Candidate {
            process: &member.process,
            previous: previous.unwrap_or_default(),
            offsets: offsets.collect_btree(),
        }
    });
    let candidates: Vec<Candidate<'_>> = candidates.collect();
    let placements = sticky::assign(&tasks, &candidates, standbys);
    let named = |indexes: Vec<usize>| task_set(indexes.into_iter().map(|it| ids[it].clone()));
    let targets = members.iter().zip(placements).map(|((id, ..), placement)| {
        let target = TaskRoles {
            active: named(placement.active),
            standby: named(placement.standby),
            warmup: Tasks::new(),
        };
        (Arc::clone(id), Arc::new(target))
    });
    targets.collect_btree()
}
