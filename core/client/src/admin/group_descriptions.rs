//! Describes a group of any type. Each type has its own API, so the call tries one after another.

use ottla_machine::quoted;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::streams_group_describe_response as streams;
use ottla_protocol::messages::*;
use serde::{Deserialize, Serialize};

use super::operation::{Next, Operation, Route, check, is_absent, only};
use crate::cluster::{Body, Request, owned};
use crate::consumer::decode_share;
use crate::error::Error;
use crate::offsets::TopicPartition;

/// A group and its members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct GroupDescription {
    /// The group id.
    pub group: String,
    /// Kafka's name for its state, such as `Stable` or `Empty`.
    pub state: String,
    /// `consumer` for groups of consumers in either protocol, `share`, `streams`, or another
    /// application's name for its classic protocol.
    pub protocol_type: String,
    /// The assignor in use.
    pub protocol: String,
    /// The coordinator's node id.
    pub coordinator: i32,
    /// The members, sorted by id.
    pub members: Vec<MemberDescription>,
    /// `classic`, `consumer`, `share` or `streams`.
    pub group_type: String,
}

/// A member of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct MemberDescription {
    /// The member id.
    pub member_id: String,
    /// The `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// Its `client.id`.
    pub client_id: String,
    /// Its address.
    pub host: String,
    /// Its partitions, if it is a consumer. In a streams group, those that its active tasks read.
    pub partitions: Vec<TopicPartition>,
}

/// Describes a classic, consumer, share or streams group.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DescribeGroup {
    /// The group id.
    pub group: String,
}

impl Operation for DescribeGroup {
    type Output = GroupDescription;

    fn describe(&self) -> String {
        format!("describe group {}", quoted(&self.group))
    }

    fn route(&self) -> Route {
        Route::Group(self.group.clone())
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        Box::new(DescribeGroupsRequest {
            groups: vec![owned(&self.group)],
            include_authorized_operations: false,
        })
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        *output = classic(body)?.complete(&self.group, "classic", body);
        Ok(())
    }

    fn next(&self, result: Result<GroupDescription, Error>) -> Next<GroupDescription> {
        match result {
            Err(error) if is_absent(&error) => Next::run(DescribeAs(self.clone(), Kind::Consumer)),
            result => Next::done(result),
        }
    }
}

#[derive(Clone, Copy)]
enum Kind {
    Consumer,
    Share,
    Streams,
}

struct DescribeAs(DescribeGroup, Kind);

impl Operation for DescribeAs {
    type Output = GroupDescription;

    fn describe(&self) -> String {
        self.0.describe()
    }

    fn route(&self) -> Route {
        self.0.route()
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        let group_ids = vec![owned(&self.0.group)];
        match self.1 {
            Kind::Consumer => Box::new(ConsumerGroupDescribeRequest {
                group_ids,
                ..Default::default()
            }),
            Kind::Share => Box::new(ShareGroupDescribeRequest {
                group_ids,
                ..Default::default()
            }),
            Kind::Streams => Box::new(StreamsGroupDescribeRequest {
                group_ids,
                ..Default::default()
            }),
        }
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        let (description, kind) = match self.1 {
            Kind::Consumer => (consumer(body)?, "consumer"),
            Kind::Share => (share(body)?, "share"),
            Kind::Streams => (streams(body)?, "streams"),
        };
        *output = GroupDescription {
            protocol_type: kind.into(),
            ..description.complete(&self.0.group, kind, body)
        };
        Ok(())
    }

    fn next(&self, result: Result<GroupDescription, Error>) -> Next<GroupDescription> {
        match self.1 {
            _ if !result.as_ref().is_err_and(is_absent) => Next::done(result),
            Kind::Consumer => Next::run(DescribeAs(self.0.clone(), Kind::Share)),
            Kind::Share => Next::run(DescribeAs(self.0.clone(), Kind::Streams)),
            Kind::Streams => Next::done(Err(not_found())),
        }
    }
}

impl GroupDescription {
    fn complete(mut self, group: &str, group_type: &str, body: &Body) -> GroupDescription {
        self.members.iter_mut().for_each(|it| it.partitions.sort());
        self.members.sort();
        GroupDescription {
            group: group.into(),
            group_type: group_type.into(),
            coordinator: body.node,
            ..self
        }
    }
}

fn not_found() -> Error {
    let code = ErrorCode::GroupIdNotFound.code();
    Error::kafka("", code, Some("there is no group with this id"))
}

fn expand<'a>(topic: &'a str, indexes: &'a [i32]) -> impl Iterator<Item = TopicPartition> + 'a {
    (indexes.iter()).map(move |index| TopicPartition::new(topic, *index))
}

fn classic(body: &Body) -> Result<GroupDescription, Error> {
    let response = body.decode(DescribeGroupsResponse::decode)?;
    let group = only(body, &response.groups)?;
    check(group.error_code, None)?;
    if group.group_state == "Dead" {
        return Err(not_found());
    }
    let mut members = Vec::new();
    for it in &group.members {
        let assignment = match &*group.protocol_type {
            "consumer" => &*it.member_assignment,
            _ => &[],
        };
        let share = decode_share(assignment).map_err(|why| body.malformed(&why.to_string()))?;
        members.push(MemberDescription {
            member_id: it.member_id.to_string(),
            instance_id: it.group_instance_id.as_deref().map(String::from),
            client_id: it.client_id.to_string(),
            host: it.client_host.to_string(),
            partitions: share.partitions,
        });
    }
    Ok(GroupDescription {
        state: group.group_state.to_string(),
        protocol_type: group.protocol_type.to_string(),
        protocol: group.protocol_data.to_string(),
        members,
        ..GroupDescription::default()
    })
}

fn consumer(body: &Body) -> Result<GroupDescription, Error> {
    let response = body.decode(ConsumerGroupDescribeResponse::decode)?;
    let group = only(body, &response.groups)?;
    check(group.error_code, group.error_message.as_deref())?;
    let members = group.members.iter().map(|it| MemberDescription {
        member_id: it.member_id.to_string(),
        instance_id: it.instance_id.as_deref().map(String::from),
        client_id: it.client_id.to_string(),
        host: it.client_host.to_string(),
        partitions: (it.assignment.topic_partitions.iter())
            .flat_map(|it| expand(&it.topic_name, &it.partitions))
            .collect(),
    });
    Ok(GroupDescription {
        state: group.group_state.to_string(),
        protocol: group.assignor_name.to_string(),
        members: members.collect(),
        ..GroupDescription::default()
    })
}

fn share(body: &Body) -> Result<GroupDescription, Error> {
    let response = body.decode(ShareGroupDescribeResponse::decode)?;
    let group = only(body, &response.groups)?;
    check(group.error_code, group.error_message.as_deref())?;
    let members = group.members.iter().map(|it| MemberDescription {
        member_id: it.member_id.to_string(),
        instance_id: None,
        client_id: it.client_id.to_string(),
        host: it.client_host.to_string(),
        partitions: (it.assignment.topic_partitions.iter())
            .flat_map(|it| expand(&it.topic_name, &it.partitions))
            .collect(),
    });
    Ok(GroupDescription {
        state: group.group_state.to_string(),
        protocol: group.assignor_name.to_string(),
        members: members.collect(),
        ..GroupDescription::default()
    })
}

fn streams(body: &Body) -> Result<GroupDescription, Error> {
    let response = body.decode(StreamsGroupDescribeResponse::decode)?;
    let group = only(body, &response.groups)?;
    check(group.error_code, group.error_message.as_deref())?;
    let members = group.members.iter().map(|it| MemberDescription {
        member_id: it.member_id.to_string(),
        instance_id: it.instance_id.as_deref().map(String::from),
        client_id: it.client_id.to_string(),
        host: it.client_host.to_string(),
        partitions: (it.assignment.active_tasks.iter())
            .flat_map(|tasks| inputs(group, tasks))
            .collect(),
    });
    Ok(GroupDescription {
        state: group.group_state.to_string(),
        members: members.collect(),
        ..GroupDescription::default()
    })
}

/// The partitions that the tasks of a subtopology read.
fn inputs(
    group: &streams::DescribedGroup<'_>,
    tasks: &streams::TaskIds<'_>,
) -> Vec<TopicPartition> {
    let all = group.topology.iter().flat_map(|it| &it.subtopologies);
    let subtopology = (all.flatten()).filter(|it| it.subtopology_id == tasks.subtopology_id);
    let topics = subtopology.flat_map(|it| {
        let repartition = it.repartition_source_topics.iter().map(|it| &it.name);
        it.source_topics.iter().chain(repartition)
    });
    topics
        .flat_map(|it| expand(it, &tasks.partitions))
        .collect()
}
