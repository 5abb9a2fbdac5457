//! Moves one member's current assignment towards its target.
//!
//! | state | condition | next |
//! |---|---|---|
//! | Stable in an older epoch, Unreleased | it runs tasks outside its target | Unrevoked, same epoch |
//! | Stable in an older epoch, Unreleased | a task of its target is not free | Unreleased, target epoch |
//! | Stable in an older epoch, Unreleased | otherwise | Stable, target epoch |
//! | Unrevoked | a heartbeat omits the revoked tasks | as above, from the next epoch |
//!
//! A task that changes its role on one member is never withdrawn in between, so the member keeps
//! its state stores open.

use std::sync::Arc;

use crate::group::record::{
    AssignedTasks, MemberState, StreamsAssignment, TaskId, TaskRoles, Tasks, has_task, task_ids,
    task_set,
};
use crate::group::state::StreamsGroup;

/// The tasks that the other members hold, as one member sees them.
pub(super) struct Others<'a> {
    pub group: &'a StreamsGroup,
    /// The id under which the log has this member's tasks.
    pub member: &'a Arc<str>,
    pub process: &'a str,
}

impl Others<'_> {
    fn own(&self, task: &TaskId) -> bool {
        self.group.owners.members(task).any(|it| it != self.member)
    }

    /// Threads of one process share a state directory, so only one of them can open a task.
    fn hold_in_process(&self, task: &TaskId) -> bool {
        let holders = self.group.owners.members(task);
        let holders = holders.chain(self.group.replicas.members(task));
        let holders = holders.filter(|it| *it != self.member);
        let mut holders = holders.filter_map(|it| self.group.membership.members.get(it));
        holders.any(|it| *it.process == *self.process)
    }

    /// Drops the tasks that a member cannot bring into the process in which it has restarted.
    pub fn without_conflicts(&self, current: &StreamsAssignment) -> StreamsAssignment {
        let mut assigned = TaskRoles::<AssignedTasks>::default();
        for (task, epoch) in current.assigned.active_epochs() {
            if !self.hold_in_process(&task) {
                assigned.add_active(task, epoch);
            }
        }
        let standby = task_ids(&current.assigned.standby);
        assigned.standby = task_set(standby.filter(|it| !self.hold_in_process(it)));
        StreamsAssignment {
            state: MemberState::Unreleased,
            assigned,
            revoking: TaskRoles::default(),
            ..*current
        }
    }
}

/// Returns the member's next assignment, or `None` if it stays. `owned` are the tasks that the
/// heartbeat reports; without them, it acknowledges nothing.
pub(super) fn reconcile(
    current: &StreamsAssignment,
    (target_epoch, target): (i32, &TaskRoles<Tasks>),
    owned: Option<&TaskRoles<Tasks>>,
    others: &Others<'_>,
) -> Option<StreamsAssignment> {
    let has_released = |tasks: &TaskRoles<AssignedTasks>| {
        tasks.is_empty() || owned.is_some_and(|it| it.is_disjoint(&tasks.without_epochs()))
    };
    let epoch = match current.state {
        MemberState::Stable if current.epoch == target_epoch => return None,
        MemberState::Unrevoked if !has_released(&current.revoking) => return None,
        MemberState::Unrevoked => current.epoch.saturating_add(1),
        _ => current.epoch,
    };
    let (mut assigned, revoking) = split(&current.assigned, target, others);
    let mut next = StreamsAssignment {
        previous_epoch: current.epoch,
        ..StreamsAssignment::default()
    };
    if has_released(&revoking) {
        next.epoch = target_epoch;
        next.state = grant(&mut assigned, (target_epoch, target), others);
    } else {
        next.epoch = epoch;
        next.state = MemberState::Unrevoked;
        next.revoking = revoking;
    }
    next.assigned = assigned;
    Some(next).filter(|next| next != current)
}

/// Splits a member's tasks into those that it retains and those that it must revoke.
fn split(
    held: &TaskRoles<AssignedTasks>,
    target: &TaskRoles<Tasks>,
    others: &Others<'_>,
) -> (TaskRoles<AssignedTasks>, TaskRoles<AssignedTasks>) {
    let mut retained = TaskRoles::<AssignedTasks>::default();
    let mut revoking = TaskRoles::<AssignedTasks>::default();
    for (task, epoch) in held.active_epochs() {
        if has_task(&target.active, &task) {
            retained.add_active(task, epoch);
            continue;
        }
        if has_task(&target.standby, &task) && !others.hold_in_process(&task) {
            retained.add_standby(task.clone());
        }
        revoking.add_active(task, epoch);
    }
    for task in task_ids(&held.standby) {
        match has_task(&target.standby, &task) || has_task(&target.active, &task) {
            true => retained.add_standby(task),
            false => revoking.add_standby(task),
        }
    }
    revoking.warmup.clone_from(&held.warmup);
    (retained, revoking)
}

/// Adds the free tasks of the target, and returns the member's state.
fn grant(
    assigned: &mut TaskRoles<AssignedTasks>,
    (target_epoch, target): (i32, &TaskRoles<Tasks>),
    others: &Others<'_>,
) -> MemberState {
    let mut state = MemberState::Stable;
    for task in task_ids(&target.active) {
        if assigned.active_epoch(&task).is_some() {
            continue;
        }
        match others.own(&task) || others.hold_in_process(&task) {
            true => state = MemberState::Unreleased,
            false => assigned.add_active(task, target_epoch),
        }
    }
    for task in task_ids(&target.standby) {
        if has_task(&assigned.standby, &task) {
            continue;
        }
        match others.hold_in_process(&task) {
            true => state = MemberState::Unreleased,
            false => assigned.add_standby(task),
        }
    }
    let unpromoted = task_ids(&assigned.standby).filter(|it| assigned.active_epoch(it).is_none());
    assigned.standby = task_set(unpromoted);
    state
}
