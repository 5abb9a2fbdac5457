//! Admin calls for groups and their committed offsets.

use ottla_machine::quoted;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::leave_group_request::MemberIdentity;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use ottla_protocol::messages::*;
use serde::{Deserialize, Serialize};

use super::batch::{Batched, Entries, batched_calls};
use super::destinations::Target;
use super::operation::{
    Next, Operation, Route, check, check_partition, for_broker, is_absent, only,
};
use super::partition_offsets::{PartitionOffset, check_offsets};
use super::share_offsets::ListShareOffsets;
use crate::cluster::{Body, Request, owned};
use crate::error::Error;
use crate::offsets::{TopicPartition, by_topic};

batched_calls! {
    ListBrokerGroups: i32 => Vec<GroupListing>,
}

/// A group in a list.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct GroupListing {
    /// The group id.
    pub group: String,
    /// Kafka's name for its state, such as `Stable` or `Empty`.
    pub state: String,
    /// `consumer` for consumer groups, or empty if it only has offsets.
    pub protocol_type: String,
    /// `classic`, `consumer`, `share` or `streams`.
    pub group_type: String,
}

/// Lists all groups, sorted by id.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListGroups {}

impl Operation for ListGroups {
    type Output = Vec<GroupListing>;

    fn describe(&self) -> String {
        "list the groups".into()
    }

    fn route(&self) -> Route {
        Route::All
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        Box::new(ListGroupsRequest::default())
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        let response = body.decode(ListGroupsResponse::decode)?;
        check(response.error_code, None)?;
        output.extend(response.groups.iter().map(|it| GroupListing {
            group: it.group_id.to_string(),
            state: it.group_state.to_string(),
            protocol_type: it.protocol_type.to_string(),
            group_type: match &*it.group_type {
                "" => "classic".into(),
                name => name.to_ascii_lowercase(),
            },
        }));
        output.sort();
        // Two brokers can list a group while its coordinator moves.
        output.dedup_by(|a, b| a.group == b.group);
        Ok(())
    }
}

/// Lists the groups that each of some brokers coordinates. Unlike [`ListGroups`], it
/// returns what it can while a broker is unreachable.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListBrokerGroups {
    /// The brokers.
    pub brokers: Vec<i32>,
}

impl Batched for ListBrokerGroups {
    type Key = i32;
    type Value = Vec<GroupListing>;

    fn describe(&self, node: &i32) -> String {
        format!("list the groups of broker {node}")
    }

    fn keys(&self) -> Vec<i32> {
        self.brokers.clone()
    }

    fn target(&self, node: &i32) -> Target {
        Target::Broker(*node)
    }

    fn request(&self, _: &[i32], timeout_ms: i32) -> Box<dyn Request> {
        ListGroups {}.request(&[], timeout_ms)
    }

    fn read(&self, body: &Body, _: &[i32]) -> Result<Entries<Self>, Error> {
        let mut all = Vec::new();
        ListGroups {}.read(body, &mut all)?;
        for_broker(body, all)
    }
}

/// Deletes a group without members, and its offsets.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeleteGroup {
    /// The group id.
    pub group: String,
}

impl Operation for DeleteGroup {
    type Output = ();
    const WRITES: bool = true;

    fn describe(&self) -> String {
        format!("delete group {}", quoted(&self.group))
    }

    fn route(&self) -> Route {
        Route::Group(self.group.clone())
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        Box::new(DeleteGroupsRequest {
            groups_names: vec![owned(&self.group)],
        })
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        check(
            only(body, &body.decode(DeleteGroupsResponse::decode)?.results)?.error_code,
            None,
        )
    }
}

/// Removes a static member without waiting for its session to expire.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RemoveMember {
    /// The group id.
    pub group: String,
    /// The member's `group.instance.id`.
    pub instance_id: String,
}

impl Operation for RemoveMember {
    type Output = ();
    const WRITES: bool = true;

    fn describe(&self) -> String {
        format!(
            "remove member {} from group {}",
            quoted(&self.instance_id),
            quoted(&self.group)
        )
    }

    fn route(&self) -> Route {
        Route::Group(self.group.clone())
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        let member = MemberIdentity {
            group_instance_id: Some(owned(&self.instance_id)),
            ..MemberIdentity::default()
        };
        Box::new(LeaveGroupRequest {
            group_id: owned(&self.group),
            members: vec![member],
            ..LeaveGroupRequest::default()
        })
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        let response = body.decode(LeaveGroupResponse::decode)?;
        check(response.error_code, None)?;
        check(only(body, &response.members)?.error_code, None)
    }
}

/// Lists the committed offsets of a group, or the start offsets of a share group, sorted
/// by partition.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListGroupOffsets {
    /// The group id.
    pub group: String,
    /// Whether to wait for transactions that replace one of the offsets. Kafka does not wait for
    /// one that has a partition's first offset.
    #[serde(default)]
    pub require_stable: bool,
}

impl Operation for ListGroupOffsets {
    type Output = Vec<PartitionOffset>;

    fn describe(&self) -> String {
        format!("list the offsets of group {}", quoted(&self.group))
    }

    fn route(&self) -> Route {
        Route::Group(self.group.clone())
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        Box::new(OffsetFetchRequest {
            group_id: owned(&self.group),
            topics: None,
            groups: Vec::new(),
            require_stable: self.require_stable,
        })
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        let response = body.decode(OffsetFetchResponse::decode)?;
        check(response.error_code, None)?;
        for topic in &response.topics {
            for it in &topic.partitions {
                check_partition(&topic.name, it.partition_index, it.error_code, None)?;
                output.push(PartitionOffset::new(
                    &topic.name,
                    it.partition_index,
                    it.committed_offset,
                ));
            }
        }
        output.retain(|it| 0 <= it.offset);
        output.sort();
        Ok(())
    }

    fn next(&self, result: Result<Self::Output, Error>) -> Next<Self::Output> {
        match result.as_ref().map_or_else(is_absent, Vec::is_empty) {
            true => Next::run(ListShareOffsets {
                group: self.group.clone(),
                convert: |it| PartitionOffset::new(&it.topic, it.partition, it.offset),
            }),
            false => Next::done(result),
        }
    }
}

/// Sets offsets of a group without members.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AlterGroupOffsets {
    /// The group id.
    pub group: String,
    /// The offsets of the next records to read.
    pub offsets: Vec<PartitionOffset>,
}

impl Operation for AlterGroupOffsets {
    type Output = ();
    const WRITES: bool = true;

    fn describe(&self) -> String {
        format!("alter the offsets of group {}", quoted(&self.group))
    }

    fn validate(&self) -> Result<(), Error> {
        check_offsets(&self.offsets)
    }

    fn route(&self) -> Route {
        Route::Group(self.group.clone())
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        let ids: Vec<_> = self.offsets.iter().map(PartitionOffset::id).collect();
        let entries = self.offsets.iter().map(|it| OffsetCommitRequestPartition {
            partition_index: it.partition,
            committed_offset: it.offset,
            ..OffsetCommitRequestPartition::default()
        });
        let topics = by_topic(ids.iter().zip(entries), |name, partitions| {
            OffsetCommitRequestTopic {
                name: name.into(),
                partitions,
                ..OffsetCommitRequestTopic::default()
            }
        });
        Box::new(OffsetCommitRequest {
            group_id: owned(&self.group),
            topics,
            ..OffsetCommitRequest::default()
        })
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        let response = body.decode(OffsetCommitResponse::decode)?;
        let mut entries = response
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
        let is_partial = entries.clone().any(|(_, it)| it.error_code == 0);
        entries.try_for_each(|(topic, it)| {
            let has_members = it.error_code == ErrorCode::UnknownMemberId.code();
            let advice = has_members.then_some("stop the group's consumers first");
            check_partition(&topic.name, it.partition_index, it.error_code, advice)
                .map_err(|it| it.unknown_if(is_partial))
        })
    }
}

/// Deletes offsets of topics to which the group does not subscribe.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeleteGroupOffsets {
    /// The group id.
    pub group: String,
    /// The partitions.
    pub partitions: Vec<TopicPartition>,
}

impl Operation for DeleteGroupOffsets {
    type Output = ();
    const WRITES: bool = true;

    fn describe(&self) -> String {
        format!("delete offsets of group {}", quoted(&self.group))
    }

    fn route(&self) -> Route {
        Route::Group(self.group.clone())
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        let entries = self.partitions.iter().map(|id| {
            (
                id,
                OffsetDeleteRequestPartition {
                    partition_index: id.partition,
                },
            )
        });
        let topics = by_topic(entries, |name, partitions| OffsetDeleteRequestTopic {
            name: name.into(),
            partitions,
        });
        Box::new(OffsetDeleteRequest {
            group_id: owned(&self.group),
            topics,
        })
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        let response = body.decode(OffsetDeleteResponse::decode)?;
        check(response.error_code, None)?;
        let mut entries = response
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
        let is_partial = entries.clone().any(|(_, it)| it.error_code == 0);
        entries.try_for_each(|(topic, it)| {
            check_partition(&topic.name, it.partition_index, it.error_code, None)
                .map_err(|it| it.unknown_if(is_partial))
        })
    }
}
