//! The records of streams groups (KIP-1071): types 17 and 19 to 23.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_machine::CollectBTree;
use ottla_protocol::messages::{
    self as wire, GroupRecord, streams_group_current_member_assignment_value as current,
    streams_group_member_metadata_value as member, streams_group_metadata_value as metadata,
    streams_group_target_assignment_member_value as target,
    streams_group_topology_value as topology,
};

use super::modern::{MemberState, ModernRecord, Protocol, TargetEpoch, borrowed, owned};
use super::tasks::{AssignedTasks, TaskRoles, Tasks};

/// The streams group protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Streams;

impl Protocol for Streams {
    type Group = StreamsEpoch;
    type Member = StreamsMember;
    type Target = TaskRoles<Tasks>;
    type Current = StreamsAssignment;
    type Extra = Option<Arc<Topology>>;
}

/// A record of a streams group.
pub type StreamsRecord = ModernRecord<Streams>;

/// The epoch of a streams group, and what it was derived from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsEpoch {
    /// Increases whenever the assignor's input changes.
    pub epoch: i32,
    /// The hash of the required topics' metadata in this epoch.
    pub metadata_hash: i64,
    /// The last topology epoch whose topics were all correct, or -1.
    pub validated_topology_epoch: i32,
    /// The group configs that the assignor uses in this epoch.
    pub assignment_configs: Option<BTreeMap<Arc<str>, Arc<str>>>,
    /// The topology epoch whose description Kafka's plugin has stored, or -1.
    pub stored_description_epoch: i32,
    /// The topology epoch whose description Kafka's plugin has rejected, or -1.
    pub failed_description_epoch: i32,
}

impl Default for StreamsEpoch {
    fn default() -> StreamsEpoch {
        StreamsEpoch {
            epoch: 0,
            metadata_hash: 0,
            validated_topology_epoch: -1,
            assignment_configs: None,
            stored_description_epoch: -1,
            failed_description_epoch: -1,
        }
    }
}

/// The metadata of a streams group's member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamsMember {
    /// The group instance id of a static member.
    pub instance: Option<Arc<str>>,
    /// The rack.
    pub rack: Option<Arc<str>>,
    /// The client id.
    pub client_id: Arc<str>,
    /// The client's address.
    pub client_host: Arc<str>,
    /// The time that it may take to revoke tasks, in milliseconds.
    pub rebalance_timeout_ms: i32,
    /// The epoch of the topology that it runs.
    pub topology_epoch: i32,
    /// The process that it is a thread of.
    pub process: Arc<str>,
    /// The host and port for interactive queries.
    pub endpoint: Option<(Arc<str>, u16)>,
    /// The client's tags.
    pub tags: BTreeMap<Arc<str>, Arc<str>>,
}

/// The current assignment of a streams group's member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamsAssignment {
    /// The member epoch.
    pub epoch: i32,
    /// The member's epoch before that.
    pub previous_epoch: i32,
    /// The progress towards the target.
    pub state: MemberState,
    /// The tasks that it may run.
    pub assigned: TaskRoles<AssignedTasks>,
    /// The tasks that it has been told to give up.
    pub revoking: TaskRoles<AssignedTasks>,
}

/// The topology of a streams application.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topology {
    /// The epoch that the application has given it.
    pub epoch: i32,
    /// Its independent parts.
    pub subtopologies: Vec<Subtopology>,
}

/// A part of a topology that has one task per input partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subtopology {
    /// The id.
    pub id: Arc<str>,
    /// The application's topics that it reads.
    pub source_topics: Vec<Arc<str>>,
    /// The patterns of further topics that it reads.
    pub source_regexes: Vec<Arc<str>>,
    /// The changelogs of its state stores.
    pub changelogs: Vec<InternalTopic>,
    /// The repartition topics that it writes.
    pub repartition_sinks: Vec<Arc<str>>,
    /// The repartition topics that it reads.
    pub repartition_sources: Vec<InternalTopic>,
    /// Sets of its inputs that need equal partition counts.
    pub copartition_groups: Vec<CopartitionGroup>,
}

impl Subtopology {
    /// The source and repartition topics that it reads.
    pub fn inputs(&self) -> impl Iterator<Item = &Arc<str>> {
        let repartitions = self.repartition_sources.iter().map(|it| &it.name);
        self.source_topics.iter().chain(repartitions)
    }

    /// The topics that the coordinator has the broker create for it.
    pub fn internal_topics(&self) -> impl Iterator<Item = &InternalTopic> {
        self.repartition_sources.iter().chain(&self.changelogs)
    }

    /// Every topic that it names.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<str>> {
        let names = self.source_topics.iter().chain(&self.repartition_sinks);
        names.chain(self.internal_topics().map(|it| &it.name))
    }
}

/// A changelog or repartition topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InternalTopic {
    /// The name.
    pub name: Arc<str>,
    /// The partition count; 0 lets the coordinator derive it.
    pub partitions: i32,
    /// The replication factor; 0 means the cluster's default.
    pub replication_factor: i16,
    /// The topic configs.
    pub configs: Vec<(Arc<str>, Arc<str>)>,
}

/// Inputs of a subtopology that need equal partition counts, as indexes into its lists.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CopartitionGroup {
    /// Indexes into `source_topics`.
    pub source_topics: Vec<i16>,
    /// Indexes into `source_regexes`.
    pub source_regexes: Vec<i16>,
    /// Indexes into `repartition_sources`.
    pub repartition_sources: Vec<i16>,
}

/// The code of [`MemberState::Stable`].
const STABLE: i8 = 1;

/// Returns the group id and the record, if it belongs to a streams group.
pub(super) fn decode(record: GroupRecord<'_>) -> Option<(Arc<str>, StreamsRecord)> {
    let (group, record) = match record {
        GroupRecord::StreamsGroupMetadata(key, value) => {
            (key.group_id, ModernRecord::Group(value.map(decode_epoch)))
        }
        GroupRecord::StreamsGroupMemberMetadata(key, value) => {
            let value = value.map(|it| Arc::new(decode_member(it)));
            (
                key.group_id,
                ModernRecord::Member(owned(key.member_id), value),
            )
        }
        GroupRecord::StreamsGroupTargetAssignmentMetadata(key, value) => {
            let value = value.map(|it| TargetEpoch {
                epoch: it.assignment_epoch,
                timestamp: it.assignment_timestamp,
            });
            (key.group_id, ModernRecord::TargetEpoch(value))
        }
        GroupRecord::StreamsGroupTargetAssignmentMember(key, value) => {
            let value = value.map(|it| Arc::new(decode_target(it)));
            (
                key.group_id,
                ModernRecord::Target(owned(key.member_id), value),
            )
        }
        GroupRecord::StreamsGroupCurrentMemberAssignment(key, value) => {
            let value = value.map(|it| Arc::new(decode_current(it)));
            (
                key.group_id,
                ModernRecord::Current(owned(key.member_id), value),
            )
        }
        GroupRecord::StreamsGroupTopology(key, value) => {
            let value = value.map(|it| {
                Arc::new(Topology {
                    epoch: it.epoch,
                    subtopologies: it
                        .subtopologies
                        .into_iter()
                        .map(decode_subtopology)
                        .collect(),
                })
            });
            (key.group_id, ModernRecord::Extra(value))
        }
        _ => return None,
    };
    Some((owned(group), record))
}

fn decode_epoch(value: wire::StreamsGroupMetadataValue<'_>) -> StreamsEpoch {
    let configs = value.last_assignment_configs.map(|configs| {
        configs
            .into_iter()
            .map(|it| (owned(it.key), owned(it.value)))
            .collect_btree()
    });
    StreamsEpoch {
        epoch: value.epoch,
        metadata_hash: value.metadata_hash,
        validated_topology_epoch: value.validated_topology_epoch,
        assignment_configs: configs,
        stored_description_epoch: value.stored_description_topology_epoch,
        failed_description_epoch: value.failed_description_topology_epoch,
    }
}

fn decode_member(value: wire::StreamsGroupMemberMetadataValue<'_>) -> StreamsMember {
    let tags = value.client_tags.into_iter();
    StreamsMember {
        instance: value.instance_id.map(owned),
        rack: value.rack_id.map(owned),
        client_id: owned(value.client_id),
        client_host: owned(value.client_host),
        rebalance_timeout_ms: value.rebalance_timeout_ms,
        topology_epoch: value.topology_epoch,
        process: owned(value.process_id),
        endpoint: value.user_endpoint.map(|it| (owned(it.host), it.port)),
        tags: tags
            .map(|it| (owned(it.key), owned(it.value)))
            .collect_btree(),
    }
}

fn decode_target(value: wire::StreamsGroupTargetAssignmentMemberValue<'_>) -> TaskRoles<Tasks> {
    let tasks = |ids: Vec<target::TaskIds<'_>>| {
        let ids = ids.into_iter().filter(|it| !it.partitions.is_empty());
        ids.map(|it| {
            (
                owned(it.subtopology_id),
                it.partitions.into_iter().collect_btree(),
            )
        })
        .collect_btree()
    };
    TaskRoles {
        active: tasks(value.active_tasks),
        standby: tasks(value.standby_tasks),
        warmup: tasks(value.warmup_tasks),
    }
}

fn decode_current(value: wire::StreamsGroupCurrentMemberAssignmentValue<'_>) -> StreamsAssignment {
    let default_epoch = value.member_epoch.max(0);
    let tasks = |ids: Vec<current::TaskIds<'_>>| {
        let ids = ids.into_iter().filter(|it| !it.partitions.is_empty());
        ids.map(|it| {
            (
                owned(it.subtopology_id),
                it.partitions.into_iter().collect_btree(),
            )
        })
        .collect_btree()
    };
    let with_epochs = |ids: Vec<current::TaskIds<'_>>| {
        let ids = ids.into_iter().filter(|it| !it.partitions.is_empty());
        let ids = ids.map(|ids| {
            let epochs = ids.assignment_epochs;
            let epochs = epochs.filter(|it| it.len() == ids.partitions.len());
            let epochs = epochs.into_iter().flatten();
            let epochs = epochs.chain(std::iter::repeat(default_epoch));
            (
                owned(ids.subtopology_id),
                ids.partitions.into_iter().zip(epochs).collect_btree(),
            )
        });
        ids.collect_btree()
    };
    StreamsAssignment {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        state: MemberState::decode(value.state, STABLE),
        assigned: TaskRoles {
            active: with_epochs(value.active_tasks),
            standby: tasks(value.standby_tasks),
            warmup: tasks(value.warmup_tasks),
        },
        revoking: TaskRoles {
            active: with_epochs(value.active_tasks_pending_revocation),
            standby: tasks(value.standby_tasks_pending_revocation),
            warmup: tasks(value.warmup_tasks_pending_revocation),
        },
    }
}

fn decode_subtopology(value: topology::Subtopology<'_>) -> Subtopology {
    let topic = |topic: topology::TopicInfo<'_>| {
        let configs = topic.topic_configs.into_iter();
        InternalTopic {
            name: owned(topic.name),
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            configs: configs.map(|it| (owned(it.key), owned(it.value))).collect(),
        }
    };
    let groups = value
        .copartition_groups
        .into_iter()
        .map(|it| CopartitionGroup {
            source_topics: it.source_topics,
            source_regexes: it.source_topic_regex,
            repartition_sources: it.repartition_source_topics,
        });
    Subtopology {
        id: owned(value.subtopology_id),
        source_topics: value.source_topics.into_iter().map(owned).collect(),
        source_regexes: value.source_topic_regex.into_iter().map(owned).collect(),
        changelogs: value
            .state_changelog_topics
            .into_iter()
            .map(topic)
            .collect(),
        repartition_sinks: value
            .repartition_sink_topics
            .into_iter()
            .map(owned)
            .collect(),
        repartition_sources: value
            .repartition_source_topics
            .into_iter()
            .map(topic)
            .collect(),
        copartition_groups: groups.collect(),
    }
}

pub(super) fn encode<'a>(group: &'a str, record: &'a StreamsRecord) -> GroupRecord<'a> {
    let group_id = group.into();
    match record {
        ModernRecord::Group(value) => GroupRecord::StreamsGroupMetadata(
            wire::StreamsGroupMetadataKey { group_id },
            value.as_ref().map(encode_epoch),
        ),
        ModernRecord::Member(id, value) => GroupRecord::StreamsGroupMemberMetadata(
            wire::StreamsGroupMemberMetadataKey {
                group_id,
                member_id: borrowed(id),
            },
            value.as_deref().map(encode_member),
        ),
        ModernRecord::TargetEpoch(value) => GroupRecord::StreamsGroupTargetAssignmentMetadata(
            wire::StreamsGroupTargetAssignmentMetadataKey { group_id },
            value.map(|it| wire::StreamsGroupTargetAssignmentMetadataValue {
                assignment_epoch: it.epoch,
                assignment_timestamp: it.timestamp,
            }),
        ),
        ModernRecord::Target(id, value) => GroupRecord::StreamsGroupTargetAssignmentMember(
            wire::StreamsGroupTargetAssignmentMemberKey {
                group_id,
                member_id: borrowed(id),
            },
            value
                .as_deref()
                .map(|it| wire::StreamsGroupTargetAssignmentMemberValue {
                    active_tasks: encode_target_tasks(&it.active),
                    standby_tasks: encode_target_tasks(&it.standby),
                    warmup_tasks: encode_target_tasks(&it.warmup),
                }),
        ),
        ModernRecord::Current(id, value) => GroupRecord::StreamsGroupCurrentMemberAssignment(
            wire::StreamsGroupCurrentMemberAssignmentKey {
                group_id,
                member_id: borrowed(id),
            },
            value.as_deref().map(encode_current),
        ),
        ModernRecord::Extra(value) => GroupRecord::StreamsGroupTopology(
            wire::StreamsGroupTopologyKey { group_id },
            value.as_deref().map(|it| wire::StreamsGroupTopologyValue {
                epoch: it.epoch,
                subtopologies: it.subtopologies.iter().map(encode_subtopology).collect(),
            }),
        ),
    }
}

fn encode_epoch(value: &StreamsEpoch) -> wire::StreamsGroupMetadataValue<'_> {
    let configs = value.assignment_configs.as_ref().map(|configs| {
        let configs = configs
            .iter()
            .map(|(key, value)| metadata::LastAssignmentConfig {
                key: borrowed(key),
                value: borrowed(value),
            });
        configs.collect()
    });
    wire::StreamsGroupMetadataValue {
        epoch: value.epoch,
        metadata_hash: value.metadata_hash,
        validated_topology_epoch: value.validated_topology_epoch,
        last_assignment_configs: configs,
        stored_description_topology_epoch: value.stored_description_epoch,
        failed_description_topology_epoch: value.failed_description_epoch,
    }
}

fn encode_member(value: &StreamsMember) -> wire::StreamsGroupMemberMetadataValue<'_> {
    let tags = value.tags.iter().map(|(key, value)| member::KeyValue {
        key: borrowed(key),
        value: borrowed(value),
    });
    let endpoint = value
        .endpoint
        .as_ref()
        .map(|(host, port)| member::Endpoint {
            host: borrowed(host),
            port: *port,
        });
    wire::StreamsGroupMemberMetadataValue {
        instance_id: value.instance.as_ref().map(borrowed),
        rack_id: value.rack.as_ref().map(borrowed),
        client_id: borrowed(&value.client_id),
        client_host: borrowed(&value.client_host),
        rebalance_timeout_ms: value.rebalance_timeout_ms,
        topology_epoch: value.topology_epoch,
        process_id: borrowed(&value.process),
        user_endpoint: endpoint,
        client_tags: tags.collect(),
    }
}

fn encode_target_tasks(tasks: &Tasks) -> Vec<target::TaskIds<'_>> {
    let ids = tasks.iter().map(|(id, partitions)| target::TaskIds {
        subtopology_id: borrowed(id),
        partitions: partitions.iter().copied().collect(),
    });
    ids.collect()
}

fn encode_current(value: &StreamsAssignment) -> wire::StreamsGroupCurrentMemberAssignmentValue<'_> {
    wire::StreamsGroupCurrentMemberAssignmentValue {
        member_epoch: value.epoch,
        previous_member_epoch: value.previous_epoch,
        state: value.state.code(STABLE),
        active_tasks: encode_active_tasks(&value.assigned.active),
        standby_tasks: encode_passive_tasks(&value.assigned.standby),
        warmup_tasks: encode_passive_tasks(&value.assigned.warmup),
        active_tasks_pending_revocation: encode_active_tasks(&value.revoking.active),
        standby_tasks_pending_revocation: encode_passive_tasks(&value.revoking.standby),
        warmup_tasks_pending_revocation: encode_passive_tasks(&value.revoking.warmup),
    }
}

fn encode_active_tasks(tasks: &AssignedTasks) -> Vec<current::TaskIds<'_>> {
    let ids = tasks.iter().map(|(id, epochs)| current::TaskIds {
        subtopology_id: borrowed(id),
        partitions: epochs.keys().copied().collect(),
        assignment_epochs: Some(epochs.values().copied().collect()),
    });
    ids.collect()
}

fn encode_passive_tasks(tasks: &Tasks) -> Vec<current::TaskIds<'_>> {
    let ids = tasks.iter().map(|(id, partitions)| current::TaskIds {
        subtopology_id: borrowed(id),
        partitions: partitions.iter().copied().collect(),
        assignment_epochs: Some(Vec::new()),
    });
    ids.collect()
}

fn encode_subtopology(value: &Subtopology) -> topology::Subtopology<'_> {
    let groups = value
        .copartition_groups
        .iter()
        .map(|it| topology::CopartitionGroup {
            source_topics: it.source_topics.clone(),
            source_topic_regex: it.source_regexes.clone(),
            repartition_source_topics: it.repartition_sources.clone(),
        });
    topology::Subtopology {
        subtopology_id: borrowed(&value.id),
        source_topics: value.source_topics.iter().map(borrowed).collect(),
        source_topic_regex: value.source_regexes.iter().map(borrowed).collect(),
        state_changelog_topics: value.changelogs.iter().map(encode_topic).collect(),
        repartition_sink_topics: value.repartition_sinks.iter().map(borrowed).collect(),
        repartition_source_topics: value.repartition_sources.iter().map(encode_topic).collect(),
        copartition_groups: groups.collect(),
    }
}

fn encode_topic(topic: &InternalTopic) -> topology::TopicInfo<'_> {
    let configs = topic
        .configs
        .iter()
        .map(|(key, value)| topology::TopicConfig {
            key: borrowed(key),
            value: borrowed(value),
        });
    topology::TopicInfo {
        name: borrowed(&topic.name),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        topic_configs: configs.collect(),
    }
}
