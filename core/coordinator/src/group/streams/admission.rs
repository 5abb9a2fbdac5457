//! The checks of a heartbeat, in Kafka's order. They change nothing.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_machine::quoted;
use ottla_protocol::ErrorCode;

use super::layout::Layout;
use super::{limits, topology};
use crate::group::messages::{StreamsError, StreamsHeartbeat};
use crate::group::record::{
    MemberState, StreamsAssignment, TaskId, TaskRoles, Tasks, Topology, has_task,
};
use crate::group::state::StreamsGroup;

/// The member epoch of a joining member.
pub(super) const JOIN: i32 = 0;

/// The member epoch of a leaving member.
pub(super) const LEAVE: i32 = -1;

/// The member epoch of a static member that keeps its tasks until it restarts.
pub(super) const LEAVE_TEMPORARILY: i32 = -2;

fn invalid<T>(why: impl Into<String>) -> Result<T, StreamsError> {
    Err((ErrorCode::InvalidRequest, why.into()))
}

/// Checks the request by itself.
pub(super) fn validate(request: &StreamsHeartbeat) -> Result<(), StreamsError> {
    let mut subtopologies = request.topology.iter().flat_map(|it| &it.subtopologies);
    if subtopologies.any(|it| !it.source_regexes.is_empty()) {
        return invalid("Streams groups do not support source topic patterns. List the topics.");
    }
    let names = [
        ("MemberId", Some(&request.member)),
        ("GroupId", Some(&request.group)),
        ("InstanceId", request.instance.as_ref()),
        ("RackId", request.rack.as_ref()),
    ];
    for (field, name) in names {
        if name.is_some_and(|it| it.trim_matches(|c| c <= ' ').is_empty()) {
            return invalid(format!("{field} must not be empty."));
        }
    }
    match request.epoch {
        JOIN => validate_join(request)?,
        LEAVE_TEMPORARILY if request.instance.is_none() => {
            return invalid("MemberEpoch -2 requires an InstanceId.");
        }
        ..LEAVE_TEMPORARILY => {
            return invalid(format!("MemberEpoch {} is below -2.", request.epoch));
        }
        _ => {}
    }
    let lists = [&request.active, &request.standby, &request.warmup];
    if lists.iter().any(|it| it.is_some() != lists[0].is_some()) {
        return invalid("ActiveTasks, StandbyTasks and WarmupTasks must be set together.");
    }
    if request.epoch != JOIN && request.topology.is_some() {
        return invalid("Only a joining member may send a topology.");
    }
    for offsets in request.task_offsets.iter().chain(&request.task_end_offsets) {
        let limit = limits::SUBTOPOLOGY_ID_BYTES;
        if offsets.iter().any(|((id, _), _)| limit < id.len()) {
            return invalid(format!("A subtopology id has more than {limit} bytes."));
        }
        let mut seen = BTreeSet::new();
        if let Some(((id, partition), _)) = offsets.iter().find(|(task, _)| !seen.insert(task)) {
            let id = quoted(id);
            return invalid(format!(
                "Task {partition} of subtopology {id} has two offsets."
            ));
        }
    }
    Ok(())
}

fn validate_join(request: &StreamsHeartbeat) -> Result<(), StreamsError> {
    if request.rebalance_timeout_ms.is_none() {
        return invalid("A joining member must set RebalanceTimeoutMs.");
    }
    let lists = [&request.active, &request.standby, &request.warmup];
    if !lists
        .iter()
        .all(|it| it.as_ref().is_some_and(Tasks::is_empty))
    {
        return invalid("A joining member must send empty lists of tasks.");
    }
    let Some(topology) = &request.topology else {
        return invalid("A joining member must send its topology.");
    };
    topology::validate(topology).map_err(|why| (ErrorCode::StreamsInvalidTopology, why))
}

/// The id of the static member with this instance id.
fn holder<'a>(group: &'a StreamsGroup, instance: &str) -> Option<&'a Arc<str>> {
    group.instances.members(instance).next()
}

/// Checks that the sender is a member.
pub(super) fn check_member(
    group: &StreamsGroup,
    request: &StreamsHeartbeat,
) -> Result<(), StreamsError> {
    let unknown = |what: &str, name: &str| {
        let (name, group) = (quoted(name), quoted(&request.group));
        let why = format!("Group {group} has no member with {what} {name}.");
        Err((ErrorCode::UnknownMemberId, why))
    };
    let Some(instance) = &request.instance else {
        return match group.membership.members.contains_key(&request.member) {
            true => Ok(()),
            false => unknown("id", &request.member),
        };
    };
    match holder(group, instance) {
        None => unknown("instance id", instance),
        Some(holder) if *holder == request.member => Ok(()),
        Some(holder) => {
            let (instance, holder) = (quoted(instance), quoted(holder));
            let why = format!("Member {holder} has taken over instance id {instance}.");
            Err((ErrorCode::FencedInstanceId, why))
        }
    }
}

/// Checks a join. Returns the id under which the log has the member's records, which is that of its
/// predecessor if a static member restarts.
pub(super) fn check_join(
    group: &StreamsGroup,
    request: &StreamsHeartbeat,
    max_size: i64,
) -> Result<Arc<str>, StreamsError> {
    let members = &group.membership.members;
    let is_known = members.contains_key(&request.member);
    let holder = request.instance.as_ref().and_then(|it| holder(group, it));
    let Some(holder) = holder.filter(|it| **it != request.member) else {
        if !is_known && max_size <= members.len() as i64 {
            let why = format!(
                "Group {} has reached the limit of {max_size} members (group.streams.max.size).",
                quoted(&request.group)
            );
            return Err((ErrorCode::GroupMaxSizeReached, why));
        }
        return Ok(Arc::clone(&request.member));
    };
    let current = group.membership.currents.get(holder);
    if current.is_none_or(|it| it.epoch != LEAVE_TEMPORARILY) {
        let why = format!(
            "Member {} still uses this instance id. Stop it, or wait for its session to expire.",
            quoted(holder)
        );
        return Err((ErrorCode::UnreleasedInstanceId, why));
    }
    match is_known {
        true => invalid("The member id is in use with another instance id."),
        false => Ok(Arc::clone(holder)),
    }
}

/// Checks the epoch of a member that is not joining. The previous epoch is valid if only the
/// response was lost, in which case the member runs no task that it has been relieved of.
pub(super) fn check_epoch(
    current: &StreamsAssignment,
    epoch: i32,
    owned: Option<&TaskRoles<Tasks>>,
) -> Result<(), StreamsError> {
    let has_missed_response = || {
        epoch < current.epoch
            && epoch == current.previous_epoch
            && owned.is_some_and(|it| it.is_subset(&current.assigned.without_epochs()))
    };
    if current.state != MemberState::Unknown && (epoch == current.epoch || has_missed_response()) {
        return Ok(());
    }
    let why = format!(
        "Member epoch {epoch} is fenced: the coordinator has epoch {}. Close all tasks and rejoin.",
        current.epoch
    );
    Err((ErrorCode::FencedMemberEpoch, why))
}

/// Returns the group's topology, which is the first one that a member has sent.
pub(super) fn check_topology<'a>(
    group: &'a StreamsGroup,
    request: &'a StreamsHeartbeat,
) -> Result<&'a Arc<Topology>, StreamsError> {
    match (&group.topology, &request.topology) {
        (Some(stored), Some(sent))
            if stored.epoch <= sent.epoch && !topology::are_equal(stored, sent) =>
        {
            invalid(format!(
                "Group {} has another topology, and topologies cannot be updated. Use a new \
                 application id, or stop the application and delete the group.",
                quoted(&request.group)
            ))
        }
        (Some(topology), _) | (None, Some(topology)) => Ok(topology),
        (None, None) => {
            let why = "The group has no topology. Close all tasks and rejoin.";
            Err((ErrorCode::FencedMemberEpoch, why.to_owned()))
        }
    }
}

/// Checks that the reported tasks exist. That is unknown while the group is not ready. A task
/// that the member was given stays valid even if its topic is recreated with fewer partitions.
pub(super) fn check_tasks(
    layout: &Layout,
    owned: &TaskRoles<Tasks>,
    current: Option<&StreamsAssignment>,
) -> Result<(), StreamsError> {
    let was_given = |task: TaskId| {
        let mut given = current.iter().flat_map(|it| [&it.assigned, &it.revoking]);
        given.any(|it| {
            it.active_epoch(&task).is_some()
                || has_task(&it.standby, &task)
                || has_task(&it.warmup, &task)
        })
    };
    let lists = [&owned.active, &owned.standby, &owned.warmup];
    for (id, partitions) in lists.into_iter().flatten().filter(|_| layout.is_ready()) {
        let Some(shape) = layout.subtopologies.get(id) else {
            return invalid(format!("The topology has no subtopology {}.", quoted(id)));
        };
        let mut unknown = partitions
            .iter()
            .filter(|it| !(0..shape.tasks).contains(it));
        if let Some(task) = unknown.find(|it| !was_given((Arc::clone(id), **it))) {
            let (id, tasks) = (quoted(id), shape.tasks);
            return invalid(format!(
                "Subtopology {id} has {tasks} tasks, so task {task} is invalid."
            ));
        }
    }
    Ok(())
}
