//! Describes and deletes consumer groups, and expires their members.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_protocol::messages::describe_groups_response::DescribedGroupMember;
use ottla_protocol::messages::leave_group_request::MemberIdentity;
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_protocol::messages::{
    ConsumerProtocolAssignment, DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest,
    DescribeGroupsResponse, LeaveGroupRequest, LeaveGroupResponse, ListGroupsRequest,
    ListGroupsResponse, OffsetFetchRequest, OffsetFetchResponse,
};
use ottla_protocol::{ErrorCode, Reader};

use crate::broker::Broker;
use crate::error::Error;
use crate::error::garbled;
use crate::topics;
use crate::wire::{To, Wire, until, when_loaded};

/// Those of Kafka 3.0, which clusters elsewhere may be of.
const OFFSETS_VERSION: i16 = 8;
const LIST_VERSION: i16 = 4;
const DESCRIBE_VERSION: i16 = 5;
const LEAVE_VERSION: i16 = 4;
const DELETE_VERSION: i16 = 2;

/// The interval between two attempts to delete a group.
const BACKOFF: Duration = Duration::from_millis(5);

/// The state of a group that nobody knows.
const DEAD: &str = "Dead";

/// A group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// Its id.
    pub id: String,
    /// Its state, such as `Stable`, `Empty` or `PreparingRebalance`.
    pub state: String,
    /// Its members.
    pub members: Vec<Member>,
    /// Its committed offsets.
    pub offsets: Vec<Committed>,
}

impl Group {
    pub(crate) fn exists(&self) -> bool {
        self.state != DEAD
    }

    /// The topics of which a member has a partition.
    pub(crate) fn assigned_topics(&self) -> BTreeSet<&str> {
        let assigned = self.members.iter().flat_map(|member| &member.partitions);
        assigned.map(|(topic, _)| &**topic).collect()
    }

    /// The topics that are assigned or have committed offsets.
    pub(crate) fn topics(&self) -> BTreeSet<&str> {
        let mut topics = self.assigned_topics();
        topics.extend(self.offsets.iter().map(|committed| &*committed.topic));
        topics
    }
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The id that the broker gave it.
    pub id: String,
    /// Its `client.id`.
    pub client_id: String,
    /// Its `group.instance.id`.
    pub instance_id: Option<String>,
    /// Its assigned topics and partitions.
    pub partitions: Vec<(String, i32)>,
}

/// A committed offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The offset of the next record to read.
    pub offset: i64,
    /// The log end offset minus `offset`. Transaction markers count.
    pub lag: i64,
    /// The metadata of the commit.
    pub metadata: String,
}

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
    /// They find out at their next heartbeat.
    pub fn expire_member(&self, group: &str, client_id: &str) -> Result<(), Error> {
        expire(self, group, client_id)
    }
}

/// The ids of all groups, in order.
pub(crate) fn ids(wire: &dyn Wire) -> Result<Vec<String>, Error> {
    let request = ListGroupsRequest::default();
    let mut ids = Vec::new();
    for node in wire.nodes()? {
        let (code, listed) = when_loaded(wire, || {
            let body = wire.ask(To::Node(node), ListGroupsRequest::KEY, LIST_VERSION, &|w| {
                request.encode(w, LIST_VERSION)
            })?;
            let answer = ListGroupsResponse::decode(&mut Reader::new(&body), LIST_VERSION);
            let answer = answer.map_err(garbled)?;
            let listed = answer.groups.iter().map(|group| group.group_id.to_string());
            Ok((answer.error_code, listed.collect::<Vec<_>>()))
        })?;
        if code != 0 {
            return Err(Error::kafka("cannot list groups", code, None));
        }
        ids.extend(listed);
    }
    ids.sort_unstable();
    Ok(ids)
}

/// All groups.
pub(crate) fn all(wire: &dyn Wire) -> Result<Vec<Group>, Error> {
    ids(wire)?.iter().map(|id| one(wire, id)).collect()
}

/// One group.
pub(crate) fn one(wire: &dyn Wire, id: &str) -> Result<Group, Error> {
    let mut group = describe(wire, id)?;
    group.offsets = committed(wire, id)?;
    Ok(group)
}

/// A group's state and members, without its offsets.
pub(crate) fn describe(wire: &dyn Wire, id: &str) -> Result<Group, Error> {
    let request = DescribeGroupsRequest {
        groups: vec![id.into()],
        ..DescribeGroupsRequest::default()
    };
    let (key, version) = (DescribeGroupsRequest::KEY, DESCRIBE_VERSION);
    let (_, body) = when_loaded(wire, || {
        let body = wire.ask(To::Coordinator(id), key, version, &|w| {
            request.encode(w, version)
        })?;
        let answer = DescribeGroupsResponse::decode(&mut Reader::new(&body), version);
        let answer = answer.map_err(garbled)?;
        let code = answer.groups.first().map_or(0, |group| group.error_code);
        Ok((code, body))
    })?;
    let answer = DescribeGroupsResponse::decode(&mut Reader::new(&body), version);
    let answer = answer.map_err(garbled)?;
    let mut group = Group {
        id: id.to_owned(),
        state: DEAD.to_owned(),
        members: Vec::new(),
        offsets: Vec::new(),
    };
    for said in &answer.groups {
        // Nobody keeps groups before the first one comes.
        let unknown = [ErrorCode::GroupIdNotFound, ErrorCode::NotCoordinator];
        if unknown.iter().any(|code| code.code() == said.error_code) {
            continue;
        }
        if said.error_code != 0 {
            let what = format!("cannot describe group {id}");
            let why = said.error_message.as_deref();
            return Err(Error::kafka(&what, said.error_code, why));
        }
        group.state = said.group_state.to_string();
        group.members = said.members.iter().map(member).collect();
    }
    Ok(group)
}

/// Ends the session of a group's members with this client id.
pub(crate) fn expire(wire: &dyn Wire, group: &str, client_id: &str) -> Result<(), Error> {
    let found = describe(wire, group)?;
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
    let code = remove(wire, group, &members.collect::<Vec<_>>())?;
    match code {
        0 => Ok(()),
        code => {
            let what = format!("cannot remove {client_id} from group {group}");
            Err(Error::kafka(&what, code, None))
        }
    }
}

/// Removes a group's members and deletes the group with its offsets.
pub(crate) fn delete(wire: &dyn Wire, id: &str) -> Result<(), Error> {
    let (key, version) = (DeleteGroupsRequest::KEY, DELETE_VERSION);
    let request = DeleteGroupsRequest {
        groups_names: vec![id.into()],
    };
    until(&format!("group {id}"), BACKOFF, || {
        let members = describe(wire, id)?.members;
        if !members.is_empty() {
            // A member may have left meanwhile. DeleteGroups reports whether any remain.
            remove(wire, id, &members)?;
        }
        let body = wire.ask(To::Coordinator(id), key, version, &|w| {
            request.encode(w, version)
        })?;
        let response = DeleteGroupsResponse::decode(&mut Reader::new(&body), version);
        let results = response.map_err(garbled)?.results;
        let code = results.first().map_or(0, |result| result.error_code);
        match ErrorCode::from_code(code) {
            Some(ErrorCode::None | ErrorCode::GroupIdNotFound) => Ok(Some(())),
            Some(ErrorCode::NonEmptyGroup) => Ok(None),
            _ => Err(Error::kafka(
                &format!("cannot delete group {id}"),
                code,
                None,
            )),
        }
    })
}

/// Removes members from their group and returns the first error code, or 0.
fn remove(wire: &dyn Wire, group: &str, members: &[Member]) -> Result<i16, Error> {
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
    let body = wire.ask(To::Coordinator(group), key, version, &|w| {
        request.encode(w, version)
    })?;
    let answer = LeaveGroupResponse::decode(&mut Reader::new(&body), version);
    let answer = answer.map_err(garbled)?;
    let codes = answer.members.iter().map(|member| member.error_code);
    let code = codes.chain([answer.error_code]).find(|code| *code != 0);
    Ok(code.unwrap_or(0))
}

fn committed(wire: &dyn Wire, group: &str) -> Result<Vec<Committed>, Error> {
    let request = OffsetFetchRequest {
        groups: vec![OffsetFetchRequestGroup {
            group_id: group.into(),
            topics: None,
            ..OffsetFetchRequestGroup::default()
        }],
        ..OffsetFetchRequest::default()
    };
    let (key, version) = (OffsetFetchRequest::KEY, OFFSETS_VERSION);
    let (_, body) = when_loaded(wire, || {
        let body = wire.ask(To::Coordinator(group), key, version, &|w| {
            request.encode(w, version)
        })?;
        let answer = OffsetFetchResponse::decode(&mut Reader::new(&body), version);
        let answer = answer.map_err(garbled)?;
        let code = answer.groups.first().map_or(0, |group| group.error_code);
        Ok((code, body))
    })?;
    let answer = OffsetFetchResponse::decode(&mut Reader::new(&body), version);
    let answer = answer.map_err(garbled)?;
    let topics = answer.groups.iter().flat_map(|group| &group.topics);
    let mut ends: BTreeMap<String, Vec<i64>> = BTreeMap::new();
    let mut committed = Vec::new();
    for topic in topics {
        let name = topic.name.to_string();
        if !ends.contains_key(&name) {
            // Offsets may outlive their topic.
            let partitions = match topics::one(wire, &name) {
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
    committed.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    Ok(committed)
}

fn member(said: &DescribedGroupMember<'_>) -> Member {
    Member {
        id: said.member_id.to_string(),
        client_id: said.client_id.to_string(),
        instance_id: said.group_instance_id.as_deref().map(str::to_owned),
        partitions: partitions(&said.member_assignment).unwrap_or_default(),
    }
}

/// Of members of another kind than consumers nobody here knows what they do.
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
