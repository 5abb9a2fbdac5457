//! The records of share groups (KIP-932): types 10 to 15.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_machine::CollectBTree;
use ottla_protocol::Uuid;
use ottla_protocol::messages::{
    self as wire, GroupRecord, share_group_current_member_assignment_value as current,
    share_group_state_partition_metadata_value as state,
    share_group_target_assignment_member_value as target,
};

use super::modern::{
    GroupEpoch, ModernRecord, Partitions, Protocol, TargetEpoch, borrowed, owned, partitions,
};

/// The share group protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share;

impl Protocol for Share {
    type Group = GroupEpoch;
    type Member = ShareMember;
    type Target = Partitions;
    type Current = ShareAssignment;
    type Extra = Option<Arc<StatePartitions>>;
}

/// A record of a share group.
pub type ShareGroupRecord = ModernRecord<Share>;

/// The metadata of a share group's member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareMember {
    /// The rack.
    pub rack: Option<Arc<str>>,
    /// The client id.
    pub client_id: Arc<str>,
    /// The client's address.
    pub client_host: Arc<str>,
    /// The topics that it subscribes to.
    pub topics: BTreeSet<Arc<str>>,
}

/// The current assignment of a share group's member. It never waits for a revocation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareAssignment {
    /// The member epoch.
    pub epoch: i32,
    /// The member's epoch before that.
    pub previous_epoch: i32,
    /// The partitions that it may fetch from.
    pub assigned: Partitions,
}

/// The name and some partitions of each topic, by topic id.
pub type NamedPartitions = BTreeMap<Uuid, (Arc<str>, BTreeSet<i32>)>;

/// The partitions for which a share group has state in the share coordinators.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StatePartitions {
    /// Partitions whose state is being created.
    pub initializing: NamedPartitions,
    /// Partitions whose state exists.
    pub initialized: NamedPartitions,
    /// Topics whose state is being deleted.
    pub deleting: BTreeMap<Uuid, Arc<str>>,
}

/// Returns the group id and the record, if it belongs to a share group.
pub(super) fn decode(record: GroupRecord<'_>) -> Option<(Arc<str>, ShareGroupRecord)> {
    let (group, record) = match record {
        GroupRecord::ShareGroupMetadata(key, value) => {
            let value = value.map(|it| GroupEpoch {
                epoch: it.epoch,
                metadata_hash: it.metadata_hash,
            });
            (key.group_id, ModernRecord::Group(value))
        }
        GroupRecord::ShareGroupMemberMetadata(key, value) => {
            let value = value.map(|it| {
                Arc::new(ShareMember {
                    rack: it.rack_id.map(owned),
                    client_id: owned(it.client_id),
                    client_host: owned(it.client_host),
                    topics: it
                        .subscribed_topic_names
                        .into_iter()
                        .map(owned)
                        .collect_btree(),
                })
            });
            (
                key.group_id,
                ModernRecord::Member(owned(key.member_id), value),
            )
        }
        GroupRecord::ShareGroupTargetAssignmentMetadata(key, value) => {
            let value = value.map(|it| TargetEpoch {
                epoch: it.assignment_epoch,
                timestamp: it.assignment_timestamp,
            });
            (key.group_id, ModernRecord::TargetEpoch(value))
        }
        GroupRecord::ShareGroupTargetAssignmentMember(key, value) => {
            let value = value.map(|it| {
                let topics = it.topic_partitions.into_iter();
                Arc::new(partitions(topics.map(|it| (it.topic_id, it.partitions))))
            });
            (
                key.group_id,
                ModernRecord::Target(owned(key.member_id), value),
            )
        }
        GroupRecord::ShareGroupCurrentMemberAssignment(key, value) => {
            let value = value.map(|it| Arc::new(decode_current(it)));
            (
                key.group_id,
                ModernRecord::Current(owned(key.member_id), value),
            )
        }
        GroupRecord::ShareGroupStatePartitionMetadata(key, value) => {
            let value = value.map(|it| Arc::new(decode_state(it)));
            (key.group_id, ModernRecord::Extra(value))
        }
        _ => return None,
    };
    Some((owned(group), record))
}

fn decode_current(value: wire::ShareGroupCurrentMemberAssignmentValue) -> ShareAssignment {
    let topics = value.assigned_partitions.into_iter();
    ShareAssignment {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        assigned: partitions(topics.map(|it| (it.topic_id, it.partitions))),
    }
}

fn decode_state(value: wire::ShareGroupStatePartitionMetadataValue<'_>) -> StatePartitions {
    let named = |topics: Vec<state::TopicPartitionsInfo<'_>>| {
        let topics = topics.into_iter().map(|it| {
            let partitions = it.partitions.into_iter().collect_btree();
            (it.topic_id, (owned(it.topic_name), partitions))
        });
        topics.collect_btree()
    };
    let deleting = value.deleting_topics.into_iter();
    StatePartitions {
        initializing: named(value.initializing_topics),
        initialized: named(value.initialized_topics),
        deleting: deleting
            .map(|it| (it.topic_id, owned(it.topic_name)))
            .collect_btree(),
    }
}

pub(super) fn encode<'a>(group: &'a str, record: &'a ShareGroupRecord) -> GroupRecord<'a> {
    let group_id = group.into();
    match record {
        ModernRecord::Group(value) => GroupRecord::ShareGroupMetadata(
            wire::ShareGroupMetadataKey { group_id },
            value.map(|it| wire::ShareGroupMetadataValue {
                epoch: it.epoch,
                metadata_hash: it.metadata_hash,
            }),
        ),
        ModernRecord::Member(id, value) => GroupRecord::ShareGroupMemberMetadata(
            wire::ShareGroupMemberMetadataKey {
                group_id,
                member_id: borrowed(id),
            },
            value
                .as_deref()
                .map(|it| wire::ShareGroupMemberMetadataValue {
                    rack_id: it.rack.as_ref().map(borrowed),
                    client_id: borrowed(&it.client_id),
                    client_host: borrowed(&it.client_host),
                    subscribed_topic_names: it.topics.iter().map(borrowed).collect(),
                }),
        ),
        ModernRecord::TargetEpoch(value) => GroupRecord::ShareGroupTargetAssignmentMetadata(
            wire::ShareGroupTargetAssignmentMetadataKey { group_id },
            value.map(|it| wire::ShareGroupTargetAssignmentMetadataValue {
                assignment_epoch: it.epoch,
                assignment_timestamp: it.timestamp,
            }),
        ),
        ModernRecord::Target(id, value) => GroupRecord::ShareGroupTargetAssignmentMember(
            wire::ShareGroupTargetAssignmentMemberKey {
                group_id,
                member_id: borrowed(id),
            },
            value.as_deref().map(encode_target),
        ),
        ModernRecord::Current(id, value) => GroupRecord::ShareGroupCurrentMemberAssignment(
            wire::ShareGroupCurrentMemberAssignmentKey {
                group_id,
                member_id: borrowed(id),
            },
            value.as_deref().map(encode_current),
        ),
        ModernRecord::Extra(value) => GroupRecord::ShareGroupStatePartitionMetadata(
            wire::ShareGroupStatePartitionMetadataKey { group_id },
            value.as_deref().map(encode_state),
        ),
    }
}

fn encode_target(topics: &Partitions) -> wire::ShareGroupTargetAssignmentMemberValue {
    let topics = topics
        .iter()
        .map(|(topic, partitions)| target::TopicPartition {
            topic_id: *topic,
            partitions: partitions.iter().copied().collect(),
        });
    wire::ShareGroupTargetAssignmentMemberValue {
        topic_partitions: topics.collect(),
    }
}

fn encode_current(value: &ShareAssignment) -> wire::ShareGroupCurrentMemberAssignmentValue {
    let topics = value
        .assigned
        .iter()
        .map(|(topic, partitions)| current::TopicPartitions {
            topic_id: *topic,
            partitions: partitions.iter().copied().collect(),
        });
    wire::ShareGroupCurrentMemberAssignmentValue {
        member_epoch: value.epoch,
        previous_member_epoch: value.previous_epoch,
        state: 0, // stable
        assigned_partitions: topics.collect(),
    }
}

fn encode_state(value: &StatePartitions) -> wire::ShareGroupStatePartitionMetadataValue<'_> {
    let deleting = value.deleting.iter().map(|(topic, name)| state::TopicInfo {
        topic_id: *topic,
        topic_name: borrowed(name),
    });
    wire::ShareGroupStatePartitionMetadataValue {
        initializing_topics: encode_named(&value.initializing),
        initialized_topics: encode_named(&value.initialized),
        deleting_topics: deleting.collect(),
    }
}

fn encode_named(topics: &NamedPartitions) -> Vec<state::TopicPartitionsInfo<'_>> {
    let topics = topics
        .iter()
        .map(|(topic, (name, partitions))| state::TopicPartitionsInfo {
            topic_id: *topic,
            topic_name: borrowed(name),
            partitions: partitions.iter().copied().collect(),
        });
    topics.collect()
}
