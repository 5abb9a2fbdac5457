//! An operator's requests: reassignments, moves between log directories, leader elections,
//! upgrades, config changes and DescribeProducers.

use std::borrow::Cow;

use bytes::Bytes;
use ottla_protocol::ApiKey;
use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_protocol::messages::describe_producers_request::TopicRequest;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::update_features_request::FeatureUpdateKey;
use ottla_protocol::messages::{
    AlterPartitionReassignmentsRequest, CreatePartitionsRequest, DescribeProducersRequest,
    ElectLeadersRequest, IncrementalAlterConfigsRequest, UpdateFeaturesRequest,
};

use super::Client;
use super::encode::Frame;
use super::sending::{Attempt, wait_unless};
use super::task::Task;
use crate::environment::net::NodeId;
use crate::environment::storage::DIR_NAMES;
use crate::history::Request;
use crate::script::share::share_group_name;
use crate::script::{ConfigResource, Operation, Place};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const GROUP: i8 = 32;
const SET: i8 = 0;
const DELETE: i8 = 1;

impl Client {
    pub(super) fn admin_request(&mut self, task: &mut Task, operation: &Operation) -> Attempt {
        let (key, broker) = match *operation {
            Operation::Reassign { .. } => (ApiKey::AlterPartitionReassignments, None),
            Operation::CreatePartitions { .. } => (ApiKey::CreatePartitions, None),
            Operation::Upgrade { .. } => (ApiKey::UpdateFeatures, None),
            Operation::DescribeProducers { broker, .. } => {
                (ApiKey::DescribeProducers, Some(broker))
            }
            Operation::MoveReplica { broker, .. } => (ApiKey::AlterReplicaLogDirs, Some(broker)),
            Operation::ElectLeaders => (ApiKey::ElectLeaders, None),
            Operation::AlterConfig {
                resource: ConfigResource::Broker(id),
                ..
            } => (ApiKey::IncrementalAlterConfigs, Some(id)),
            _ => (ApiKey::IncrementalAlterConfigs, None),
        };
        wait_unless(match broker {
            Some(id) => self.select(NodeId(id)),
            None => self.select_any(),
        })?;
        let frame = self.frame_since(key, 0, task);
        let timeout_ms = self.timeout_ms(&mut task.stream);
        let bytes = encode(frame, operation, timeout_ms);
        Ok(frame.with(Request::Admin(operation.clone()), bytes))
    }
}

fn encode_upgrade(frame: Frame, level: i16, timeout_ms: i32) -> Bytes {
    let update = FeatureUpdateKey {
        feature: "metadata.version".into(),
        max_version_level: level,
        ..Default::default()
    };
    let request = UpdateFeaturesRequest {
        timeout_ms,
        feature_updates: vec![update],
        validate_only: false,
    };
    frame.of(|writer| request.encode(writer, frame.version))
}

fn encode_growth(frame: Frame, topic: u32, count: i32, timeout_ms: i32) -> Bytes {
    let topic = CreatePartitionsTopic {
        name: Place::topic_name(topic),
        count,
        assignments: None,
    };
    let request = CreatePartitionsRequest {
        topics: vec![topic],
        timeout_ms,
        validate_only: false,
    };
    frame.of(|writer| request.encode(writer, frame.version))
}

fn encode_producers(frame: Frame, place: Place) -> Bytes {
    let topic = TopicRequest {
        name: Place::topic_name(place.topic),
        partition_indexes: vec![place.partition],
    };
    let request = DescribeProducersRequest {
        topics: vec![topic],
    };
    frame.of(|writer| request.encode(writer, frame.version))
}

fn encode_move(frame: Frame, place: Place, dir: usize) -> Bytes {
    let topic = AlterReplicaLogDirTopic {
        name: Place::topic_name(place.topic),
        partitions: vec![place.partition],
    };
    let dirs = vec![AlterReplicaLogDir {
        path: DIR_NAMES[dir].into(),
        topics: vec![topic],
    }];
    frame.of(|writer| AlterReplicaLogDirsRequest { dirs }.encode(writer, frame.version))
}

fn encode(frame: Frame, operation: &Operation, timeout_ms: i32) -> Bytes {
    let version = frame.version;
    match operation {
        Operation::Reassign { place, replicas } => {
            let partition = ReassignablePartition {
                partition_index: place.partition,
                replicas: (!replicas.is_empty()).then(|| replicas.clone()),
            };
            let topic = ReassignableTopic {
                name: Place::topic_name(place.topic),
                partitions: vec![partition],
            };
            let request = AlterPartitionReassignmentsRequest {
                timeout_ms,
                topics: vec![topic],
                ..Default::default()
            };
            frame.of(|writer| request.encode(writer, version))
        }
        Operation::AlterConfig {
            resource,
            name,
            value,
        } => {
            let (resource_type, resource_name) = match resource {
                ConfigResource::Topic(number) => (TOPIC, format!("t{number}")),
                ConfigResource::Broker(id) => (BROKER, id.to_string()),
                ConfigResource::ShareGroup(number) => {
                    (GROUP, share_group_name(*number).to_string())
                }
                ConfigResource::Cluster => (BROKER, String::new()),
            };
            let config = AlterableConfig {
                name: Cow::Borrowed(name),
                config_operation: if value.is_some() { SET } else { DELETE },
                value: value.as_deref().map(Cow::Borrowed),
            };
            let resource = AlterConfigsResource {
                resource_type,
                resource_name: resource_name.into(),
                configs: vec![config],
            };
            let request = IncrementalAlterConfigsRequest {
                resources: vec![resource],
                validate_only: false,
            };
            frame.of(|writer| request.encode(writer, version))
        }
        Operation::CreatePartitions { topic, count } => {
            encode_growth(frame, *topic, *count, timeout_ms)
        }
        Operation::Upgrade { level } => encode_upgrade(frame, *level, timeout_ms),
        Operation::DescribeProducers { place, .. } => encode_producers(frame, *place),
        Operation::MoveReplica { place, dir, .. } => encode_move(frame, *place, *dir),
        _ => {
            let request = ElectLeadersRequest {
                timeout_ms,
                topic_partitions: None,
                ..Default::default()
            };
            frame.of(|writer| request.encode(writer, version))
        }
    }
}
