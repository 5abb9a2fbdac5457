//! Describes consumer, share and streams groups, which each have their own requests, and removes
//! their members. Only a broker that lists such a group gets these requests.

use ottla_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use ottla_protocol::messages::streams_group_describe_response::{Subtopology, TaskIds};
use ottla_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, StreamsGroupDescribeRequest,
    StreamsGroupDescribeResponse, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};
use ottla_protocol::{ErrorCode, Reader};

use crate::error::{Error, malformed};
use crate::group::{Committed, Group, Member, Protocol};
use crate::transport::{Target, Transport, when_loaded};

/// The member epoch of a heartbeat that leaves the group.
const LEAVE: i32 = -1;

/// Sends a request to a group's coordinator until it is loaded. `$read` turns the response into an
/// error code and a result.
macro_rules! ask {
    ($transport:expr, $group:expr, $request:ident: $Request:ident => $Response:ident, $version:expr, $read:expr) => {
        when_loaded($transport, || {
            let to = Target::Coordinator($group);
            let body = $transport.send(to, $Request::KEY, $version, &|w| {
                $request.encode(w, $version)
            })?;
            let response = $Response::decode(&mut Reader::new(&body), $version);
            response.map_err(malformed).and_then($read)
        })
    };
}

/// An error code, and a group's state and members.
type Described = (i16, (String, Vec<Member>));

/// A group's state and members. It is dead if it has been deleted or converted since it was listed.
pub(crate) fn describe(
    transport: &dyn Transport,
    id: &str,
    protocol: Protocol,
) -> Result<Group, Error> {
    let (code, (state, members)) = match protocol {
        Protocol::Share => describe_share(transport, id)?,
        Protocol::Streams => describe_streams(transport, id)?,
        Protocol::Classic | Protocol::Consumer => describe_consumer(transport, id)?,
    };
    match ErrorCode::from_code(code) {
        Some(ErrorCode::None) => Ok(Group {
            state,
            members,
            ..Group::dead(id)
        }),
        Some(ErrorCode::GroupIdNotFound) => Ok(Group::dead(id)),
        _ => Err(Error::kafka(
            &format!("cannot describe group {id}"),
            code,
            None,
        )),
    }
}

fn describe_consumer(transport: &dyn Transport, id: &str) -> Result<Described, Error> {
    let request = ConsumerGroupDescribeRequest {
        group_ids: vec![id.into()],
        include_authorized_operations: false,
    };
    ask!(transport, id, request: ConsumerGroupDescribeRequest => ConsumerGroupDescribeResponse, 0, |response| {
        let group = only(response.groups)?;
        let members = group.members.iter().map(|member| {
            let topics = member.assignment.topic_partitions.iter();
            Member {
                id: member.member_id.to_string(),
                client_id: member.client_id.to_string(),
                instance_id: member.instance_id.as_deref().map(str::to_owned),
                partitions: topics.flat_map(|it| named(&it.topic_name, &it.partitions)).collect(),
            }
        });
        Ok((group.error_code, (group.group_state.to_string(), members.collect())))
    })
}

fn describe_share(transport: &dyn Transport, id: &str) -> Result<Described, Error> {
    let request = ShareGroupDescribeRequest {
        group_ids: vec![id.into()],
        include_authorized_operations: false,
    };
    ask!(transport, id, request: ShareGroupDescribeRequest => ShareGroupDescribeResponse, 1, |response| {
        let group = only(response.groups)?;
        let members = group.members.iter().map(|member| {
            let topics = member.assignment.topic_partitions.iter();
            Member {
                id: member.member_id.to_string(),
                client_id: member.client_id.to_string(),
                instance_id: None,
                partitions: topics.flat_map(|it| named(&it.topic_name, &it.partitions)).collect(),
            }
        });
        Ok((group.error_code, (group.group_state.to_string(), members.collect())))
    })
}

fn describe_streams(transport: &dyn Transport, id: &str) -> Result<Described, Error> {
    let request = StreamsGroupDescribeRequest {
        group_ids: vec![id.into()],
        ..StreamsGroupDescribeRequest::default()
    };
    ask!(transport, id, request: StreamsGroupDescribeRequest => StreamsGroupDescribeResponse, 0, |response| {
        let group = only(response.groups)?;
        let topology = group.topology.and_then(|it| it.subtopologies).unwrap_or_default();
        let mut members = Vec::new();
        for member in &group.members {
            members.push(Member {
                id: member.member_id.to_string(),
                client_id: member.client_id.to_string(),
                instance_id: member.instance_id.as_deref().map(str::to_owned),
                partitions: inputs(transport, &topology, &member.assignment.active_tasks)?,
            });
        }
        Ok((group.error_code, (group.group_state.to_string(), members)))
    })
}

/// The partitions that these tasks read.
fn inputs(
    transport: &dyn Transport,
    topology: &[Subtopology<'_>],
    tasks: &[TaskIds<'_>],
) -> Result<Vec<(String, i32)>, Error> {
    let mut partitions = Vec::new();
    for tasks in tasks {
        let parts = topology
            .iter()
            .filter(|it| it.subtopology_id == tasks.subtopology_id);
        let topics = parts.flat_map(|part| {
            let repartitioned = part.repartition_source_topics.iter().map(|it| &it.name);
            part.source_topics.iter().chain(repartitioned)
        });
        for topic in topics {
            // A subtopology has as many tasks as its widest topic has partitions.
            let count = transport.count(topic)?.unwrap_or(0);
            partitions.extend(named(topic, &tasks.partitions).filter(|it| (it.1 as usize) < count));
        }
    }
    Ok(partitions)
}

/// A share group's start offsets, with the number of unfinished records as the lag.
pub(crate) fn share_offsets(transport: &dyn Transport, id: &str) -> Result<Vec<Committed>, Error> {
    let request = DescribeShareGroupOffsetsRequest {
        groups: vec![DescribeShareGroupOffsetsRequestGroup {
            group_id: id.into(),
            topics: None,
        }],
    };
    let (code, offsets) = ask!(transport, id, request: DescribeShareGroupOffsetsRequest => DescribeShareGroupOffsetsResponse, 1, |response| {
        let group = only(response.groups)?;
        let mut offsets = Vec::new();
        for topic in &group.topics {
            // A partition has no start offset before its first fetch, and no lag without a leader.
            for partition in topic.partitions.iter().filter(|it| it.error_code == 0 && it.lag >= 0) {
                offsets.push(Committed {
                    topic: topic.topic_name.to_string(),
                    partition: partition.partition_index,
                    offset: partition.start_offset,
                    lag: partition.lag,
                    metadata: String::new(),
                });
            }
        }
        Ok((group.error_code, offsets))
    })?;
    match ErrorCode::from_code(code) {
        Some(ErrorCode::None | ErrorCode::GroupIdNotFound) => Ok(offsets),
        _ => Err(Error::kafka(
            &format!("cannot read the offsets of group {id}"),
            code,
            None,
        )),
    }
}

/// Leaves a share group on behalf of a member, and returns the error code.
pub(crate) fn leave_share(
    transport: &dyn Transport,
    group: &str,
    member: &Member,
) -> Result<i16, Error> {
    let request = ShareGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: (&*member.id).into(),
        member_epoch: LEAVE,
        ..ShareGroupHeartbeatRequest::default()
    };
    let (code, ()) = ask!(transport, group, request: ShareGroupHeartbeatRequest => ShareGroupHeartbeatResponse, 1, |it| Ok((it.error_code, ())))?;
    Ok(code)
}

/// Leaves a streams group on behalf of a member, and returns the error code.
pub(crate) fn leave_streams(
    transport: &dyn Transport,
    group: &str,
    member: &Member,
) -> Result<i16, Error> {
    let request = StreamsGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: (&*member.id).into(),
        member_epoch: LEAVE,
        instance_id: member.instance_id.as_deref().map(Into::into),
        ..StreamsGroupHeartbeatRequest::default()
    };
    let (code, ()) = ask!(transport, group, request: StreamsGroupHeartbeatRequest => StreamsGroupHeartbeatResponse, 0, |it| Ok((it.error_code, ())))?;
    Ok(code)
}

fn only<T>(groups: Vec<T>) -> Result<T, Error> {
    let group = groups.into_iter().next();
    group.ok_or_else(|| {
        Error::kafka(
            "the response has no group",
            ErrorCode::UnknownServerError.code(),
            None,
        )
    })
}

fn named<'a>(topic: &'a str, partitions: &'a [i32]) -> impl Iterator<Item = (String, i32)> + 'a {
    partitions.iter().map(|index| (topic.to_owned(), *index))
}
