//! Decodes and validates consumer group responses.

use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::Reader;
use ottla_protocol::messages::{
    DeleteGroupsResponse, DescribeGroupsResponse, FindCoordinatorResponse, HeartbeatResponse,
    JoinGroupResponse, LeaveGroupResponse, ListGroupsResponse, OffsetCommitResponse,
    OffsetDeleteResponse, OffsetFetchResponse, SyncGroupResponse,
};

use super::{Decoded, Parts, invalid};
use crate::history::Named;
use crate::history::groups::{Commit, GroupRequest, GroupResponse, MemberDescription};

pub(super) fn response(
    reader: &mut Reader<'_>,
    version: i16,
    body: &GroupRequest,
) -> Decoded<GroupResponse> {
    Ok(match body {
        GroupRequest::FindCoordinator { group } => find_coordinator(reader, version, group)?,
        GroupRequest::Join { .. } => join(reader, version)?,
        GroupRequest::Sync { .. } => {
            let response = SyncGroupResponse::decode(reader, version)?;
            GroupResponse::Sync {
                error: response.error_code,
                assignment: Bytes::copy_from_slice(&response.assignment),
            }
        }
        GroupRequest::Heartbeat { .. } => GroupResponse::Heartbeat {
            error: HeartbeatResponse::decode(reader, version)?.error_code,
        },
        GroupRequest::Leave { who } => leave(reader, version, &who.member)?,
        GroupRequest::Commit { parts, .. } => commit(reader, version, Parts::of(parts))?,
        GroupRequest::Fetch { group, parts, .. } => {
            fetch(reader, version, group, parts.as_deref())?
        }
        GroupRequest::DeleteOffsets { parts, .. } => delete_offsets(reader, version, parts)?,
        GroupRequest::Describe { group } => describe(reader, version, group)?,
        GroupRequest::List => {
            let response = ListGroupsResponse::decode(reader, version)?;
            let groups = response.groups.iter();
            let groups =
                groups.map(|group| (Arc::from(&*group.group_id), Arc::from(&*group.group_state)));
            GroupResponse::List {
                error: response.error_code,
                groups: groups.collect(),
            }
        }
        GroupRequest::Delete { group } => {
            let response = DeleteGroupsResponse::decode(reader, version)?;
            match &response.results[..] {
                [entry] if entry.group_id == **group => GroupResponse::Delete {
                    error: entry.error_code,
                },
                entries => {
                    return invalid(format!("{} groups, expected only {group}", entries.len()));
                }
            }
        }
    })
}

fn find_coordinator(reader: &mut Reader<'_>, version: i16, group: &str) -> Decoded<GroupResponse> {
    let response = FindCoordinatorResponse::decode(reader, version)?;
    if version < 4 {
        return Ok(GroupResponse::FindCoordinator {
            error: response.error_code,
            node: response.node_id,
        });
    }
    match &response.coordinators[..] {
        [entry] if entry.key == group => Ok(GroupResponse::FindCoordinator {
            error: entry.error_code,
            node: entry.node_id,
        }),
        entry => invalid(format!(
            "{} coordinators, expected that of {group}",
            entry.len()
        )),
    }
}

fn join(reader: &mut Reader<'_>, version: i16) -> Decoded<GroupResponse> {
    let response = JoinGroupResponse::decode(reader, version)?;
    let members = response.members.iter().map(|member| MemberDescription {
        member: Arc::from(&*member.member_id),
        instance: member.group_instance_id.as_deref().map(Arc::from),
        bytes: Bytes::copy_from_slice(&member.metadata),
    });
    Ok(GroupResponse::Join {
        error: response.error_code,
        generation: response.generation_id,
        protocol: response.protocol_name.as_deref().map(Arc::from),
        leader: Arc::from(&*response.leader),
        member: Arc::from(&*response.member_id),
        skip_assignment: response.skip_assignment,
        members: members.collect(),
    })
}

fn leave(reader: &mut Reader<'_>, version: i16, member: &str) -> Decoded<GroupResponse> {
    let response = LeaveGroupResponse::decode(reader, version)?;
    if version < 3 || response.error_code != 0 {
        let error = response.error_code;
        return Ok(GroupResponse::Leave { error });
    }
    match &response.members[..] {
        [entry] if entry.member_id == member => Ok(GroupResponse::Leave {
            error: entry.error_code,
        }),
        entries => invalid(format!("{} members, expected only {member}", entries.len())),
    }
}

fn commit(
    reader: &mut Reader<'_>,
    version: i16,
    mut requested: Parts<'_>,
) -> Decoded<GroupResponse> {
    let response = OffsetCommitResponse::decode(reader, version)?;
    let mut parts = Vec::new();
    for topic in &response.topics {
        for entry in &topic.partitions {
            let named = requested.take(&topic.name, topic.topic_id.0, entry.partition_index)?;
            parts.push((named.clone(), entry.error_code));
        }
    }
    requested.all()?;
    Ok(GroupResponse::Commit { parts })
}

fn fetch(
    reader: &mut Reader<'_>,
    version: i16,
    group: &str,
    requested: Option<&[Named]>,
) -> Decoded<GroupResponse> {
    let response = OffsetFetchResponse::decode(reader, version)?;
    let mut error = response.error_code;
    let mut parts = Vec::new();
    let mut expected = requested.map(|requested| Parts::new(requested.iter()));
    let mut name = |topic: &str, id, index| match &mut expected {
        Some(expected) => expected.take(topic, id, index).cloned(),
        None => Ok(Named {
            topic: Arc::from(topic),
            id,
            by_id: false,
            index,
        }),
    };
    if version < 8 {
        for topic in &response.topics {
            for it in &topic.partitions {
                let named = name(&topic.name, [0; 16], it.partition_index)?;
                let commit = Commit::new(it.committed_offset, it.metadata.as_deref());
                parts.push((named, commit, it.error_code));
            }
        }
    } else {
        let [of] = &response.groups[..] else {
            return invalid(format!("{} groups, expected 1", response.groups.len()));
        };
        if of.group_id != group {
            return invalid(format!("group {}, expected {group}", of.group_id));
        }
        error = of.error_code;
        for topic in &of.topics {
            for it in &topic.partitions {
                let named = name(&topic.name, topic.topic_id.0, it.partition_index)?;
                let commit = Commit::new(it.committed_offset, it.metadata.as_deref());
                parts.push((named, commit, it.error_code));
            }
        }
    }
    if let Some(expected) = expected.filter(|_| error == 0) {
        expected.all()?;
    }
    Ok(GroupResponse::Fetch { error, parts })
}

fn delete_offsets(
    reader: &mut Reader<'_>,
    version: i16,
    requested: &[Named],
) -> Decoded<GroupResponse> {
    let response = OffsetDeleteResponse::decode(reader, version)?;
    let mut expected = Parts::new(requested.iter());
    let mut parts = Vec::new();
    for topic in &response.topics {
        for entry in &topic.partitions {
            let named = expected.take(&topic.name, [0; 16], entry.partition_index)?;
            parts.push((named.clone(), entry.error_code));
        }
    }
    if response.error_code == 0 {
        expected.all()?;
    }
    Ok(GroupResponse::DeleteOffsets {
        error: response.error_code,
        parts,
    })
}

fn describe(reader: &mut Reader<'_>, version: i16, group: &str) -> Decoded<GroupResponse> {
    let response = DescribeGroupsResponse::decode(reader, version)?;
    let entry = match &response.groups[..] {
        [entry] if entry.group_id == group => entry,
        entries => return invalid(format!("{} groups, expected only {group}", entries.len())),
    };
    let members = entry.members.iter().map(|member| MemberDescription {
        member: Arc::from(&*member.member_id),
        instance: member.group_instance_id.as_deref().map(Arc::from),
        bytes: Bytes::copy_from_slice(&member.member_assignment),
    });
    Ok(GroupResponse::Describe {
        error: entry.error_code,
        state: Arc::from(&*entry.group_state),
        members: members.collect(),
    })
}
