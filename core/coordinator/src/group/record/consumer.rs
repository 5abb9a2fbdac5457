//! The records of consumer groups (KIP-848): types 3 to 8 and 16.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use ottla_machine::CollectBTree;
use ottla_protocol::Uuid;
use ottla_protocol::messages::{
    self as wire, GroupRecord, consumer_group_current_member_assignment_value as current,
    consumer_group_member_metadata_value as member,
    consumer_group_target_assignment_member_value as target,
};

use super::modern::{
    GroupEpoch, MemberState, ModernRecord, Partitions, Protocol, TargetEpoch, borrowed, owned,
    partitions,
};

/// The consumer group protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Consumer;

impl Protocol for Consumer {
    type Group = GroupEpoch;
    type Member = ConsumerMember;
    type Target = Partitions;
    type Current = ConsumerAssignment;
    type Extra = ConsumerExtra;
}

/// A record of a consumer group.
pub type ConsumerRecord = ModernRecord<Consumer>;

/// The epoch in which each partition was assigned, by topic id and partition.
pub type AssignedPartitions = BTreeMap<Uuid, BTreeMap<i32, i32>>;

/// The metadata of a consumer group's member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsumerMember {
    /// The group instance id of a static member.
    pub instance: Option<Arc<str>>,
    /// The rack.
    pub rack: Option<Arc<str>>,
    /// The client id.
    pub client_id: Arc<str>,
    /// The client's address.
    pub client_host: Arc<str>,
    /// The topics that it subscribes to by name.
    pub topics: BTreeSet<Arc<str>>,
    /// The regular expression that it subscribes to. Kafka stores an empty one for none.
    pub regex: Option<Arc<str>>,
    /// The time that it may take to revoke partitions, in milliseconds.
    pub rebalance_timeout_ms: i32,
    /// The assignor that it prefers.
    pub assignor: Option<Arc<str>>,
    /// Present if the member uses the classic protocol.
    pub classic: Option<ClassicMember>,
}

/// What a consumer group stores about a member that uses the classic protocol.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClassicMember {
    /// The session timeout, in milliseconds.
    pub session_timeout_ms: i32,
    /// The supported protocols with their metadata, in order of preference.
    pub protocols: Vec<(Arc<str>, Bytes)>,
}

/// The current assignment of a consumer group's member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsumerAssignment {
    /// The member epoch.
    pub epoch: i32,
    /// The member's epoch before that.
    pub previous_epoch: i32,
    /// The progress towards the target.
    pub state: MemberState,
    /// The partitions that it may consume.
    pub assigned: AssignedPartitions,
    /// The partitions that it has been told to give up.
    pub revoking: AssignedPartitions,
}

impl ConsumerAssignment {
    /// The partitions that the member may consume or is still revoking.
    pub fn held(&self) -> Partitions {
        let mut held = without_epochs(&self.assigned);
        for (topic, epochs) in &self.revoking {
            held.entry(*topic).or_default().extend(epochs.keys());
        }
        held
    }
}

/// Drops the epochs in which partitions were assigned.
pub(in crate::group) fn without_epochs(assigned: &AssignedPartitions) -> Partitions {
    let topics = assigned.iter();
    let topics = topics.map(|(topic, epochs)| (*topic, epochs.keys().copied().collect_btree()));
    topics.collect_btree()
}

/// The records that only consumer groups have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConsumerExtra {
    /// The topics that match a regular expression.
    Regex(Arc<str>, Option<Arc<ResolvedRegex>>),
    /// Whether the topic metadata of Kafka 4.0 is present. It is only ever deleted.
    TopicMetadata(bool),
}

/// The topics that match a regular expression.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResolvedRegex {
    /// The topic names.
    pub topics: BTreeSet<Arc<str>>,
    /// The offset of the metadata that was searched.
    pub version: i64,
    /// The wall time of the search, in milliseconds.
    pub timestamp: i64,
}

/// The code of [`MemberState::Stable`].
const STABLE: i8 = 0;

/// Returns the group id and the record, if it belongs to a consumer group.
pub(super) fn decode(record: GroupRecord<'_>) -> Option<(Arc<str>, ConsumerRecord)> {
    let (group, record) = match record {
        GroupRecord::ConsumerGroupMetadata(key, value) => {
            let value = value.map(|it| GroupEpoch {
                epoch: it.epoch,
                metadata_hash: it.metadata_hash,
            });
            (key.group_id, ModernRecord::Group(value))
        }
        GroupRecord::ConsumerGroupMemberMetadata(key, value) => {
            let value = value.map(|it| Arc::new(decode_member(it)));
            (
                key.group_id,
                ModernRecord::Member(owned(key.member_id), value),
            )
        }
        GroupRecord::ConsumerGroupTargetAssignmentMetadata(key, value) => {
            let value = value.map(|it| TargetEpoch {
                epoch: it.assignment_epoch,
                timestamp: it.assignment_timestamp,
            });
            (key.group_id, ModernRecord::TargetEpoch(value))
        }
        GroupRecord::ConsumerGroupTargetAssignmentMember(key, value) => {
            let value = value.map(|it| {
                let topics = it.topic_partitions.into_iter();
                Arc::new(partitions(topics.map(|it| (it.topic_id, it.partitions))))
            });
            (
                key.group_id,
                ModernRecord::Target(owned(key.member_id), value),
            )
        }
        GroupRecord::ConsumerGroupCurrentMemberAssignment(key, value) => {
            let value = value.map(|it| Arc::new(decode_current(it)));
            (
                key.group_id,
                ModernRecord::Current(owned(key.member_id), value),
            )
        }
        GroupRecord::ConsumerGroupRegularExpression(key, value) => {
            let value = value.map(|it| {
                Arc::new(ResolvedRegex {
                    topics: it.topics.into_iter().map(owned).collect_btree(),
                    version: it.version,
                    timestamp: it.timestamp,
                })
            });
            let extra = ConsumerExtra::Regex(owned(key.regular_expression), value);
            (key.group_id, ModernRecord::Extra(extra))
        }
        GroupRecord::ConsumerGroupPartitionMetadata(key, value) => {
            let extra = ConsumerExtra::TopicMetadata(value.is_some());
            (key.group_id, ModernRecord::Extra(extra))
        }
        _ => return None,
    };
    Some((owned(group), record))
}

fn decode_member(value: wire::ConsumerGroupMemberMetadataValue<'_>) -> ConsumerMember {
    let classic = value.classic_member_metadata.map(|classic| {
        let protocols = classic.supported_protocols.into_iter();
        let protocols = protocols.map(|it| (owned(it.name), Bytes::copy_from_slice(&it.metadata)));
        ClassicMember {
            session_timeout_ms: classic.session_timeout_ms,
            protocols: protocols.collect(),
        }
    });
    let regex = value.subscribed_topic_regex.filter(|it| !it.is_empty());
    ConsumerMember {
        instance: value.instance_id.map(owned),
        rack: value.rack_id.map(owned),
        client_id: owned(value.client_id),
        client_host: owned(value.client_host),
        topics: value
            .subscribed_topic_names
            .into_iter()
            .map(owned)
            .collect_btree(),
        regex: regex.map(owned),
        rebalance_timeout_ms: value.rebalance_timeout_ms,
        assignor: value.server_assignor.map(owned),
        classic,
    }
}

fn decode_current(value: wire::ConsumerGroupCurrentMemberAssignmentValue) -> ConsumerAssignment {
    // Records of Kafka 4.2 and earlier have no epoch per partition.
    let default_epoch = value.member_epoch.max(0);
    let with_epochs = |topics: Vec<current::TopicPartitions>| {
        let topics = topics.into_iter().filter(|it| !it.partitions.is_empty());
        let topics = topics.map(|topic| {
            let epochs = topic.assignment_epochs;
            let epochs = epochs.filter(|it| it.len() == topic.partitions.len());
            let epochs = epochs.into_iter().flatten();
            let epochs = epochs.chain(std::iter::repeat(default_epoch));
            (
                topic.topic_id,
                topic.partitions.into_iter().zip(epochs).collect_btree(),
            )
        });
        topics.collect_btree()
    };
    ConsumerAssignment {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        state: MemberState::decode(value.state, STABLE),
        assigned: with_epochs(value.assigned_partitions),
        revoking: with_epochs(value.partitions_pending_revocation),
    }
}

pub(super) fn encode<'a>(group: &'a str, record: &'a ConsumerRecord) -> GroupRecord<'a> {
    let group_id = group.into();
    match record {
        ModernRecord::Group(value) => GroupRecord::ConsumerGroupMetadata(
            wire::ConsumerGroupMetadataKey { group_id },
            value.map(|it| wire::ConsumerGroupMetadataValue {
                epoch: it.epoch,
                metadata_hash: it.metadata_hash,
            }),
        ),
        ModernRecord::Member(id, value) => GroupRecord::ConsumerGroupMemberMetadata(
            wire::ConsumerGroupMemberMetadataKey {
                group_id,
                member_id: borrowed(id),
            },
            value.as_deref().map(encode_member),
        ),
        ModernRecord::TargetEpoch(value) => GroupRecord::ConsumerGroupTargetAssignmentMetadata(
            wire::ConsumerGroupTargetAssignmentMetadataKey { group_id },
            value.map(|it| wire::ConsumerGroupTargetAssignmentMetadataValue {
                assignment_epoch: it.epoch,
                assignment_timestamp: it.timestamp,
            }),
        ),
        ModernRecord::Target(id, value) => GroupRecord::ConsumerGroupTargetAssignmentMember(
            wire::ConsumerGroupTargetAssignmentMemberKey {
                group_id,
                member_id: borrowed(id),
            },
            value.as_deref().map(encode_target),
        ),
        ModernRecord::Current(id, value) => GroupRecord::ConsumerGroupCurrentMemberAssignment(
            wire::ConsumerGroupCurrentMemberAssignmentKey {
                group_id,
                member_id: borrowed(id),
            },
            value.as_deref().map(encode_current),
        ),
        ModernRecord::Extra(ConsumerExtra::Regex(regex, value)) => {
            let key = wire::ConsumerGroupRegularExpressionKey {
                group_id,
                regular_expression: borrowed(regex),
            };
            let value = value
                .as_deref()
                .map(|it| wire::ConsumerGroupRegularExpressionValue {
                    topics: it.topics.iter().map(borrowed).collect(),
                    version: it.version,
                    timestamp: it.timestamp,
                });
            GroupRecord::ConsumerGroupRegularExpression(key, value)
        }
        ModernRecord::Extra(ConsumerExtra::TopicMetadata(is_present)) => {
            let key = wire::ConsumerGroupPartitionMetadataKey { group_id };
            GroupRecord::ConsumerGroupPartitionMetadata(key, is_present.then(Default::default))
        }
    }
}

fn encode_member(member: &ConsumerMember) -> wire::ConsumerGroupMemberMetadataValue<'_> {
    let classic = member.classic.as_ref().map(|classic| {
        let protocols = classic.protocols.iter();
        let protocols = protocols.map(|(name, metadata)| member::ClassicProtocol {
            name: borrowed(name),
            metadata: (&**metadata).into(),
        });
        member::ClassicMemberMetadata {
            session_timeout_ms: classic.session_timeout_ms,
            supported_protocols: protocols.collect(),
        }
    });
    wire::ConsumerGroupMemberMetadataValue {
        instance_id: member.instance.as_ref().map(borrowed),
        rack_id: member.rack.as_ref().map(borrowed),
        client_id: borrowed(&member.client_id),
        client_host: borrowed(&member.client_host),
        subscribed_topic_names: member.topics.iter().map(borrowed).collect(),
        subscribed_topic_regex: Some(member.regex.as_deref().unwrap_or_default().into()),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        server_assignor: member.assignor.as_ref().map(borrowed),
        classic_member_metadata: classic,
    }
}

fn encode_target(topics: &Partitions) -> wire::ConsumerGroupTargetAssignmentMemberValue {
    let topics = topics
        .iter()
        .map(|(topic, partitions)| target::TopicPartition {
            topic_id: *topic,
            partitions: partitions.iter().copied().collect(),
        });
    wire::ConsumerGroupTargetAssignmentMemberValue {
        topic_partitions: topics.collect(),
    }
}

fn encode_current(value: &ConsumerAssignment) -> wire::ConsumerGroupCurrentMemberAssignmentValue {
    let with_epochs = |topics: &AssignedPartitions| {
        let topics = topics
            .iter()
            .map(|(topic, epochs)| current::TopicPartitions {
                topic_id: *topic,
                partitions: epochs.keys().copied().collect(),
                assignment_epochs: Some(epochs.values().copied().collect()),
            });
        topics.collect()
    };
    wire::ConsumerGroupCurrentMemberAssignmentValue {
        member_epoch: value.epoch,
        previous_member_epoch: value.previous_epoch,
        state: value.state.code(STABLE),
        assigned_partitions: with_epochs(&value.assigned),
        partitions_pending_revocation: with_epochs(&value.revoking),
    }
}
