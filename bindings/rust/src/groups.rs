//! Describes and deletes groups, and expires their members.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_client::admin::{DeleteGroup, GroupListing, ListGroups};
use ottla_protocol::messages::describe_groups_response::DescribedGroupMember;
use ottla_protocol::messages::leave_group_request::MemberIdentity;
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_protocol::messages::{
    ConsumerProtocolAssignment, DescribeGroupsRequest, DescribeGroupsResponse, LeaveGroupRequest,
    LeaveGroupResponse, OffsetFetchRequest, OffsetFetchResponse,
};
use ottla_protocol::{ErrorCode, Reader};

use crate::broker::Broker;
use crate::error::Error;
use crate::error::malformed;
use crate::group::{Committed, DEAD, Group, Member, Protocol};
use crate::transport::{Target, Transport, retry_until, when_loaded};
use crate::{admin, modern_groups, topics};

/// Versions that Kafka 3.0 supports, for external clusters.
const OFFSETS_VERSION: i16 = 8;
const LIST_VERSION: i16 = 4;
const DESCRIBE_VERSION: i16 = 5;
const LEAVE_VERSION: i16 = 4;
const DELETE_VERSION: i16 = 2;

/// The interval between two attempts to delete a group.
const BACKOFF: Duration = Duration::from_millis(5);

impl Broker {
    /// Returns all groups with their members, offsets and lag, sorted by id.
    pub fn groups(&self) -> Result<Vec<Group>, Error> {
        all(self)
    }

    /// Returns one group. An unknown group has the state `Dead`, as in Kafka.
    pub fn group(&self, id: &str) -> Result<Group, Error> {
        one(self, id)
    }

    /// Removes the members with this `client.id` from a group, as if their sessions had timed out.
    /// They find out at their next heartbeat. A share consumer keeps its records until their locks
    /// expire; see [`Broker::advance`].
    pub fn expire_member(&self, group: &str, client_id: &str) -> Result<(), Error> {
        expire(self, group, client_id)
    }

    /// Removes one member, even if it has not finished joining. An unknown member is no error.
    #[doc(hidden)] // For `ottla chaos`.
    pub fn remove_member(&self, group: &str, member_id: &str) -> Result<(), Error> {
        let (protocol, _) = describe(self, group)?;
        let member = Member {
            id: member_id.to_owned(),
            client_id: String::new(),
            instance_id: None,
            partitions: Vec::new(),
        };
        let code = remove(self, group, protocol, &[member])?;
        match ErrorCode::from_code(code) {
            Some(ErrorCode::None | ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound) => {
                Ok(())
            }
            _ => {
                let what = format!("cannot remove {member_id} from group {group}");
                Err(Error::kafka(&what, code, None))
            }
        }
    }
}

/// The ids of all groups, in order.
pub(crate) fn ids(transport: &dyn Transport) -> Result<Vec<String>, Error> {
    let mut ids = Vec::new();
    for node in transport.nodes()? {
        let listed = list(transport, Target::Node(node))?;
        ids.extend(listed.into_iter().map(|it| it.group));
    }
    ids.sort_unstable();
    Ok(ids)
}

/// The groups that one node coordinates.
fn list(transport: &dyn Transport, node: Target<'_>) -> Result<Vec<GroupListing>, Error> {
    let what = "cannot list groups";
    admin::retry_while_loading(transport, || {
        admin::run(transport, node, LIST_VERSION, what, &ListGroups {})
    })
}

/// All groups.
pub(crate) fn all(transport: &dyn Transport) -> Result<Vec<Group>, Error> {
    ids(transport)?
        .iter()
        .map(|id| one(transport, id))
        .collect()
}

/// One group.
pub(crate) fn one(transport: &dyn Transport, id: &str) -> Result<Group, Error> {
    let (protocol, mut group) = describe(transport, id)?;
    group.offsets = match protocol {
        Protocol::Share => modern_groups::share_offsets(transport, id)?,
        _ => committed(transport, id)?,
    };
    group
        .offsets
        .sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    Ok(group)
}

/// A group's protocol, state and members, without its offsets.
pub(crate) fn describe(transport: &dyn Transport, id: &str) -> Result<(Protocol, Group), Error> {
    retry_until(&format!("group {id}"), BACKOFF, || {
        let group = describe_classic(transport, id)?;
        if group.exists() {
            return Ok(Some((Protocol::Classic, group)));
        }
        let listed = list(transport, Target::Coordinator(id))?;
        let listing = listed.iter().find(|it| it.group == id);
        let protocol = match listing.map(|it| &*it.protocol_type) {
            Some("consumer") => Protocol::Consumer,
            Some("share") => Protocol::Share,
            Some("streams") => Protocol::Streams,
            _ => return Ok(Some((Protocol::Classic, group))),
        };
        // A classic group may have appeared meanwhile, on a broker that lacks the newer requests.
        if describe_classic(transport, id)?.exists() {
            return Ok(None);
        }
        let group = modern_groups::describe(transport, id, protocol)?;
        Ok(group.exists().then_some((protocol, group)))
    })
}

/// A classic group. Groups of other protocols are reported as dead.
fn describe_classic(transport: &dyn Transport, id: &str) -> Result<Group, Error> {
    let request = DescribeGroupsRequest {
        groups: vec![id.into()],
        ..DescribeGroupsRequest::default()
    };
    let (key, version) = (DescribeGroupsRequest::KEY, DESCRIBE_VERSION);
    let (_, body) = when_loaded(transport, || {
        let body = transport.send(Target::Coordinator(id), key, version, &|w| {
            request.encode(w, version)
        })?;
        let response = DescribeGroupsResponse::decode(&mut Reader::new(&body), version);
        let response = response.map_err(malformed)?;
        let code = response.groups.first().map_or(0, |group| group.error_code);
        Ok((code, body))
    })?;
    let response = DescribeGroupsResponse::decode(&mut Reader::new(&body), version);
    let response = response.map_err(malformed)?;
    let mut group = Group::dead(id);
    for described in &response.groups {
        // There is no coordinator until the first group creates `__consumer_offsets`.
        let unknown = [ErrorCode::GroupIdNotFound, ErrorCode::NotCoordinator];
        if unknown
            .iter()
            .any(|code| code.code() == described.error_code)
        {
            continue;
        }
        if described.error_code != 0 {
            let what = format!("cannot describe group {id}");
            let why = described.error_message.as_deref();
            return Err(Error::kafka(&what, described.error_code, why));
        }
        group.state = described.group_state.to_string();
        group.members = described.members.iter().map(member).collect();
    }
    Ok(group)
}

/// Removes the members with this client id from a group.
pub(crate) fn expire(transport: &dyn Transport, group: &str, client_id: &str) -> Result<(), Error> {
    let (protocol, found) = describe(transport, group)?;
    let ids: BTreeSet<&str> = found.members.iter().map(|it| &*it.client_id).collect();
    if !ids.contains(client_id) {
        let ids = ids.into_iter().collect::<Vec<_>>().join(", ");
        return Err(Error::invalid(match (&*found.state, &*ids) {
            (DEAD, _) => format!("there is no group {group}"),
            (_, "") => format!("group {group} has no members"),
            _ => format!(
                "group {group} has no member with client id {client_id}; its client ids are {ids}"
            ),
        }));
    }
    let members = found.members.into_iter();
    let members = members.filter(|member| member.client_id == client_id);
    let code = remove(transport, group, protocol, &members.collect::<Vec<_>>())?;
    match code {
        0 => Ok(()),
        code => {
            let what = format!("cannot remove {client_id} from group {group}");
            Err(Error::kafka(&what, code, None))
        }
    }
}

/// Removes a group's members and deletes the group with its offsets.
pub(crate) fn delete(transport: &dyn Transport, id: &str) -> Result<(), Error> {
    let what = format!("cannot delete group {id}");
    let delete = DeleteGroup { group: id.into() };
    retry_until(&format!("group {id}"), BACKOFF, || {
        let (protocol, Group { members, .. }) = describe(transport, id)?;
        if !members.is_empty() {
            // A member may have left meanwhile. DeleteGroups reports whether any remain.
            remove(transport, id, protocol, &members)?;
        }
        let coordinator = Target::Coordinator(id);
        match admin::run(transport, coordinator, DELETE_VERSION, &what, &delete) {
            Err(error) if error.is(ErrorCode::GroupIdNotFound) => Ok(Some(())),
            Err(error) if error.is(ErrorCode::NonEmptyGroup) => Ok(None),
            deleted => deleted.map(Some),
        }
    })
}

/// Removes members from their group and returns the first error code, or 0.
fn remove(
    transport: &dyn Transport,
    group: &str,
    protocol: Protocol,
    members: &[Member],
) -> Result<i16, Error> {
    let leave = match protocol {
        Protocol::Classic | Protocol::Consumer => return leave_group(transport, group, members),
        Protocol::Share => modern_groups::leave_share,
        Protocol::Streams => modern_groups::leave_streams,
    };
    let codes = members.iter().map(|member| leave(transport, group, member));
    let codes = codes.collect::<Result<Vec<_>, _>>()?;
    Ok(codes.into_iter().find(|code| *code != 0).unwrap_or(0))
}

fn leave_group(transport: &dyn Transport, group: &str, members: &[Member]) -> Result<i16, Error> {
    let members = members.iter().map(|member| MemberIdentity {
        member_id: (&*member.id).into(),
        group_instance_id: member.instance_id.as_deref().map(Into::into),
        ..MemberIdentity::default()
    });
    let request = LeaveGroupRequest {
        group_id: group.into(),
        members: members.collect(),
        ..LeaveGroupRequest::default()
    };
    let (key, version) = (LeaveGroupRequest::KEY, LEAVE_VERSION);
    let body = transport.send(Target::Coordinator(group), key, version, &|w| {
        request.encode(w, version)
    })?;
    let response = LeaveGroupResponse::decode(&mut Reader::new(&body), version);
    let response = response.map_err(malformed)?;
    let codes = response.members.iter().map(|member| member.error_code);
    let code = codes.chain([response.error_code]).find(|code| *code != 0);
    Ok(code.unwrap_or(0))
}

fn committed(transport: &dyn Transport, group: &str) -> Result<Vec<Committed>, Error> {
    let request = OffsetFetchRequest {
        groups: vec![OffsetFetchRequestGroup {
            group_id: group.into(),
            topics: None,
            ..OffsetFetchRequestGroup::default()
        }],
        ..OffsetFetchRequest::default()
    };
    let (key, version) = (OffsetFetchRequest::KEY, OFFSETS_VERSION);
    let (_, body) = when_loaded(transport, || {
        let body = transport.send(Target::Coordinator(group), key, version, &|w| {
            request.encode(w, version)
        })?;
        let response = OffsetFetchResponse::decode(&mut Reader::new(&body), version);
        let response = response.map_err(malformed)?;
        let code = response.groups.first().map_or(0, |group| group.error_code);
        Ok((code, body))
    })?;
    let response = OffsetFetchResponse::decode(&mut Reader::new(&body), version);
    let response = response.map_err(malformed)?;
    let topics = response.groups.iter().flat_map(|group| &group.topics);
    let mut ends: BTreeMap<String, Vec<i64>> = BTreeMap::new();
    let mut committed = Vec::new();
    for topic in topics {
        let name = topic.name.to_string();
        if !ends.contains_key(&name) {
            // Offsets may outlive their topic.
            let partitions = match topics::one(transport, &name) {
                Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) => Vec::new(),
                topic => topic?.partitions,
            };
            ends.insert(name.clone(), partitions.iter().map(|at| at.end).collect());
        }
        for partition in &topic.partitions {
            let index = partition.partition_index;
            let end = ends[&name].get(index as usize).copied();
            let offset = partition.committed_offset;
            committed.push(Committed {
                topic: name.clone(),
                partition: index,
                offset,
                lag: end.map_or(0, |end| end.saturating_sub(offset).max(0)),
                metadata: partition.metadata.as_deref().unwrap_or_default().to_owned(),
            });
        }
    }
    Ok(committed)
}

fn member(described: &DescribedGroupMember<'_>) -> Member {
    Member {
        id: described.member_id.to_string(),
        client_id: described.client_id.to_string(),
        instance_id: described.group_instance_id.as_deref().map(str::to_owned),
        partitions: partitions(&described.member_assignment).unwrap_or_default(),
    }
}

/// Decodes a consumer's assignment. Returns `None` for other protocol types.
fn partitions(assignment: &[u8]) -> Option<Vec<(String, i32)>> {
    let mut reader = Reader::new(assignment);
    let version = reader
        .i16()
        .ok()?
        .min(ConsumerProtocolAssignment::MAX_VERSION);
    let assignment = ConsumerProtocolAssignment::decode(&mut reader, version).ok()?;
    let topics = assignment.assigned_partitions.iter();
    let partitions = topics.flat_map(|topic| {
        let all = topic.partitions.iter();
        all.map(|partition| (topic.topic.to_string(), *partition))
    });
    Some(partitions.collect())
}
