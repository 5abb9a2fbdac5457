//! Describes groups of any type. Each type has its own API, so the call tries one after another.

use std::collections::BTreeMap;

use ottla_machine::{CollectBTree, quoted};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::streams_group_describe_response as streams;
use ottla_protocol::messages::*;
use serde::{Deserialize, Serialize};

use super::batch::{self, Batched, Entries};
use super::destinations::Target;
use super::operation::{Next, Operation, Route, check, is_absent};
use super::results::Results;
use super::running::{AdminCall, Options, Prepared};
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

    fn request(&self, partitions: &[TopicPartition], timeout_ms: i32) -> Box<dyn Request> {
        DescribeAs(self.clone(), Kind::Classic).request(partitions, timeout_ms)
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        DescribeAs(self.clone(), Kind::Classic).read(body, output)
    }

    fn next(&self, result: Result<GroupDescription, Error>) -> Next<GroupDescription> {
        DescribeAs(self.clone(), Kind::Classic).next(result)
    }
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
        self.1.request(std::slice::from_ref(&self.0.group))
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        *output = self
            .1
            .read(body)?
            .pop()
            .ok_or_else(|| body.incomplete())?
            .1?;
        Ok(())
    }

    fn next(&self, result: Result<GroupDescription, Error>) -> Next<GroupDescription> {
        match self.1.next() {
            _ if !result.as_ref().is_err_and(is_absent) => Next::done(result),
            Some(kind) => Next::run(DescribeAs(self.0.clone(), kind)),
            None => Next::done(Err(not_found())),
        }
    }
}

/// Describes many groups of any type.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DescribeGroups {
    /// The group ids.
    pub groups: Vec<String>,
}

impl AdminCall for DescribeGroups {
    type Output = Results<String, GroupDescription>;

    fn prepare(self, options: &Options) -> Result<Prepared, Error> {
        let kinds = self.groups.into_iter().map(|it| (it, Kind::Classic));
        batch::prepare(Attempts(kinds.collect_btree()), options)
    }
}

/// The type to try next for each group.
struct Attempts(BTreeMap<String, Kind>);

impl Batched for Attempts {
    type Key = String;
    type Value = GroupDescription;

    fn describe(&self, group: &String) -> String {
        format!("describe group {}", quoted(group))
    }

    fn keys(&self) -> Vec<String> {
        self.0.keys().cloned().collect()
    }

    fn target(&self, group: &String) -> Target {
        Target::Group(group.clone())
    }

    fn variant(&self, group: &String) -> u8 {
        self.0[group] as u8
    }

    fn request(&self, keys: &[String], _: i32) -> Box<dyn Request> {
        self.0[&keys[0]].request(keys)
    }

    fn read(&self, body: &Body, keys: &[String]) -> Result<Entries<Self>, Error> {
        self.0[&keys[0]].read(body)
    }

    fn falls_back(&mut self, group: &String, result: &mut Result<Self::Value, Error>) -> bool {
        if !result.as_ref().is_err_and(is_absent) {
            return false;
        }
        *result = Err(not_found());
        let next = self.0[group].next();
        self.0.extend(next.map(|kind| (group.clone(), kind)));
        next.is_some()
    }
}

#[derive(Clone, Copy)]
enum Kind {
    Classic,
    Consumer,
    Share,
    Streams,
}

impl Kind {
    fn next(self) -> Option<Kind> {
        match self {
            Kind::Classic => Some(Kind::Consumer),
            Kind::Consumer => Some(Kind::Share),
            Kind::Share => Some(Kind::Streams),
            Kind::Streams => None,
        }
    }

    fn request(self, groups: &[String]) -> Box<dyn Request> {
        let group_ids = groups.iter().map(|it| owned(it)).collect();
        match self {
            Kind::Classic => Box::new(DescribeGroupsRequest {
                groups: group_ids,
                include_authorized_operations: false,
            }),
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

    fn read(self, body: &Body) -> Result<Entries<Attempts>, Error> {
        let entry = |group: &str, kind: &str, found: Result<GroupDescription, Error>| {
            (group.into(), found.map(|it| it.complete(group, kind, body)))
        };
        Ok(match self {
            Kind::Classic => (body.decode(DescribeGroupsResponse::decode)?.groups.iter())
                .map(|it| entry(&it.group_id, "classic", classic(body, it)))
                .collect(),
            Kind::Consumer => (body
                .decode(ConsumerGroupDescribeResponse::decode)?
                .groups
                .iter())
            .map(|it| entry(&it.group_id, "consumer", consumer(it)))
            .collect(),
            Kind::Share => (body
                .decode(ShareGroupDescribeResponse::decode)?
                .groups
                .iter())
            .map(|it| entry(&it.group_id, "share", share(it)))
            .collect(),
            Kind::Streams => (body
                .decode(StreamsGroupDescribeResponse::decode)?
                .groups
                .iter())
            .map(|it| entry(&it.group_id, "streams", streams(it)))
            .collect(),
        })
    }
}

impl GroupDescription {
    fn complete(mut self, group: &str, group_type: &str, body: &Body) -> GroupDescription {
        self.members.iter_mut().for_each(|it| it.partitions.sort());
        self.members.sort();
        if group_type != "classic" {
            self.protocol_type = group_type.into();
        }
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

fn classic(
    body: &Body,
    group: &describe_groups_response::DescribedGroup<'_>,
) -> Result<GroupDescription, Error> {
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

fn consumer(
    group: &consumer_group_describe_response::DescribedGroup<'_>,
) -> Result<GroupDescription, Error> {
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

fn share(
    group: &share_group_describe_response::DescribedGroup<'_>,
) -> Result<GroupDescription, Error> {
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

fn streams(group: &streams::DescribedGroup<'_>) -> Result<GroupDescription, Error> {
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
