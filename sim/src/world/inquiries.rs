//! Admin requests with arbitrary arguments that must change nothing: dry runs, queries and invalid
//! changes. They meet the controller in the states that the other faults cause. Their responses are
//! ignored: an assertion fails if a decision is inconsistent, and the oracles notice a change.

use std::borrow::Cow;

use bytes::Bytes;
use ottla_api_cases::message;
use ottla_machine::NodeId;
use ottla_metadata::resource_type::{BROKER, CLIENT_METRICS, GROUP, TOPIC};
use ottla_protocol::Uuid;
use ottla_protocol::messages::add_raft_voter_request::Listener;
use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use ottla_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use ottla_protocol::messages::delete_topics_request::DeleteTopicState;
use ottla_protocol::messages::update_features_request::FeatureUpdateKey;
use ottla_protocol::messages::{
    AddRaftVoterRequest, AlterConfigsRequest, AlterPartitionReassignmentsRequest,
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, DescribeTransactionsRequest,
    IncrementalAlterConfigsRequest, ListTransactionsRequest, RemoveRaftVoterRequest,
    UnregisterBrokerRequest, UpdateFeaturesRequest, alter_configs_request,
    incremental_alter_configs_request,
};

use crate::draw::Stream;
use crate::environment::net::CONTROLLER_PORT;
use crate::script::topology::{Topology, host};

/// Encodes a request, given its API, version and body.
macro_rules! frame {
    ($key:ident, $version:literal, $body:expr) => {{
        let (key, body) = (ottla_protocol::ApiKey::$key, $body);
        let frame = ottla_protocol::request(key, $version, 1, None, |it| body.encode(it, $version));
        frame.expect("the request is well-formed").bytes
    }};
}
pub(super) use frame;

/// Names that exist in some runs, are free, or are invalid.
#[rustfmt::skip]
const TOPICS: [&str; 12] = [
    "t1", "t1", "t1", "t2", "new", "new", "new", "__consumer_offsets", "__consumer.offsets",
    "__cluster_metadata", "..", "a b",
];
/// Names that are free, or that the controller protects.
#[rustfmt::skip]
const UNDELETABLE: [&str; 4] = [
    "new", "__consumer_offsets", "__transaction_state", "__share_group_state",
];
#[rustfmt::skip]
const CONFIGS: [(&str, &str); 9] = [
    ("min.insync.replicas", "1"), ("min.insync.replicas", "3"), ("min.insync.replicas", "0"),
    ("log.roll.ms", "5"), ("unknown", "1"), ("cleanup.policy", "compact"),
    ("cleanup.policy", "delete"), ("remote.storage.enable", "true"),
    ("unclean.leader.election.enable", "true"),
];
#[rustfmt::skip]
const FEATURES: [&str; 7] = [
    "metadata.version", "metadata.version", "kraft.version", "eligible.leader.replicas.version",
    "transaction.version", "share.version", "unknown",
];
/// The types of config resources. The last is invalid.
const RESOURCE_TYPES: [i8; 8] = [
    TOPIC,
    TOPIC,
    TOPIC,
    BROKER,
    BROKER,
    GROUP,
    CLIENT_METRICS,
    3,
];
/// The id of a broker that never exists.
const NO_BROKER: i32 = 99;

/// Generates one request.
pub(super) fn inquiry(s: &mut Stream, topology: &Topology) -> Bytes {
    let node = NodeId(s.within(1, topology.nodes.len() as u64) as i32);
    let unknown_id = Uuid([s.below(2) as u8 * 0x55; 16]);
    match s.below(16) {
        0..=2 => create_topics(s),
        3 | 4 => create_partitions(s),
        5..=7 => alter_configs(s),
        8 | 9 => update_features(s),
        10 => reassign(s),
        11 => {
            let topics = list(s, |s| DeleteTopicState {
                name: s.coin().then(|| (*s.pick(&UNDELETABLE)).into()),
                topic_id: unknown_id,
            });
            let request = message!(DeleteTopicsRequest { topics: topics });
            frame!(DeleteTopics, 6, request)
        }
        12 if s.coin() => add_voter(node, unknown_id),
        12 => remove_voter(node, unknown_id),
        13 if s.one_in(4) => {
            let broker_id = NO_BROKER;
            frame!(UnregisterBroker, 0, UnregisterBrokerRequest { broker_id })
        }
        13 | 14 => {
            let transactional_ids = list(s, |s| format!("x{}", s.below(4)).into());
            let request = DescribeTransactionsRequest { transactional_ids };
            frame!(DescribeTransactions, 0, request)
        }
        _ => {
            let request = message!(ListTransactionsRequest {
                state_filters: list(s, |s| (*s.pick(&["Ongoing", "Empty"])).into()),
                producer_id_filters: list(s, |s| s.below(3) as i64),
                duration_filter: *s.pick(&[-1, 0, 1_000]),
            });
            frame!(ListTransactions, 1, request)
        }
    }
}

/// Up to three items, and most often one.
fn list<T>(s: &mut Stream, item: impl Fn(&mut Stream) -> T) -> Vec<T> {
    let count = *s.pick(&[0, 1, 1, 1, 2, 3]);
    (0..count).map(|_| item(s)).collect()
}

fn list_if<T>(condition: bool, s: &mut Stream, item: impl Fn(&mut Stream) -> T) -> Vec<T> {
    if condition { list(s, item) } else { Vec::new() }
}

fn topic(s: &mut Stream) -> Cow<'static, str> {
    (*s.pick(&TOPICS)).into()
}

fn replicas(s: &mut Stream) -> Vec<i32> {
    list(s, |s| s.within(1, 4) as i32)
}

fn create_topics(s: &mut Stream) -> Bytes {
    let config = |s: &mut Stream| {
        let (name, value) = *s.pick(&CONFIGS);
        let (name, value) = (name.into(), Some(value.into()));
        CreatableTopicConfig { name, value }
    };
    let assignment = |s: &mut Stream| CreatableReplicaAssignment {
        partition_index: *s.pick(&[0, 0, 1]),
        broker_ids: replicas(s),
    };
    let topics = list(s, |s| CreatableTopic {
        name: topic(s),
        num_partitions: *s.pick(&[-1, -1, -1, 0, 7, i32::MAX]),
        replication_factor: *s.pick(&[-1, -1, -1, 0, 2, 6]),
        assignments: list_if(s.coin(), s, assignment),
        configs: list_if(s.one_in(3), s, config),
    });
    let request = message!(CreateTopicsRequest {
        topics: topics,
        validate_only: true
    });
    frame!(CreateTopics, 7, request)
}

fn create_partitions(s: &mut Stream) -> Bytes {
    let assignment = |s: &mut Stream| CreatePartitionsAssignment {
        broker_ids: replicas(s),
    };
    let topics = list(s, |s| CreatePartitionsTopic {
        name: topic(s),
        count: *s.pick(&[0, 1, 2, 2, 4, 60, i32::MAX]),
        assignments: s.coin().then(|| list(s, assignment)),
    });
    let request = message!(CreatePartitionsRequest {
        topics: topics,
        validate_only: true
    });
    frame!(CreatePartitions, 3, request)
}

fn alter_configs(s: &mut Stream) -> Bytes {
    let resource_type = *s.pick(&RESOURCE_TYPES);
    let resource_name = match resource_type {
        TOPIC if !s.one_in(8) => topic(s),
        _ => (*s.pick(&["", "1"])).into(),
    };
    // The network's tap takes every forwarded broker config but an integer for an invalid one.
    let choices = if resource_type == BROKER {
        5
    } else {
        CONFIGS.len()
    };
    let configs = list(s, |s| {
        let (name, value) = *s.pick(&CONFIGS[..choices]);
        incremental_alter_configs_request::AlterableConfig {
            name: name.into(),
            config_operation: *s.pick(&[0, 0, 1, 2, 3]),
            value: Some(value.into()),
        }
    });
    let validate_only = true;
    if s.one_in(4) {
        use alter_configs_request::{AlterConfigsResource, AlterableConfig};
        let configs = configs.into_iter().map(|it| AlterableConfig {
            name: it.name,
            value: it.value,
        });
        let resources = vec![AlterConfigsResource {
            resource_type,
            resource_name,
            configs: configs.collect(),
        }];
        let request = AlterConfigsRequest {
            resources,
            validate_only,
        };
        return frame!(AlterConfigs, 2, request);
    }
    let resources = vec![incremental_alter_configs_request::AlterConfigsResource {
        resource_type,
        resource_name,
        configs,
    }];
    let request = IncrementalAlterConfigsRequest {
        resources,
        validate_only,
    };
    frame!(IncrementalAlterConfigs, 1, request)
}

fn update_features(s: &mut Stream) -> Bytes {
    let updates = list(s, |s| {
        let feature = *s.pick(&FEATURES);
        let lowest = if feature == "metadata.version" { 27 } else { 0 };
        message!(FeatureUpdateKey {
            feature: feature.into(),
            max_version_level: lowest + *s.pick(&[-1, 0, 0, 1, 1, 2, 4, 6]),
            upgrade_type: s.within(1, 3) as i8,
        })
    });
    let request = message!(UpdateFeaturesRequest {
        feature_updates: updates,
        validate_only: true
    });
    frame!(UpdateFeatures, 1, request)
}

/// This API has no dry run, so every assignment names an unknown broker.
fn reassign(s: &mut Stream) -> Bytes {
    let partition = |s: &mut Stream| ReassignablePartition {
        partition_index: *s.pick(&[0, 0, 1_000]),
        replicas: Some([replicas(s), vec![NO_BROKER]].concat()),
    };
    let topics = list(s, |s| ReassignableTopic {
        name: topic(s),
        partitions: list(s, partition),
    });
    let request = message!(AlterPartitionReassignmentsRequest { topics: topics });
    frame!(AlterPartitionReassignments, 0, request)
}

pub(super) fn remove_voter(id: NodeId, voter_directory_id: Uuid) -> Bytes {
    let request = RemoveRaftVoterRequest {
        cluster_id: None,
        voter_id: id.0,
        voter_directory_id,
    };
    frame!(RemoveRaftVoter, 0, request)
}

pub(super) fn add_voter(id: NodeId, directory: Uuid) -> Bytes {
    let listener = Listener {
        name: "CONTROLLER".into(),
        host: host(id).into(),
        port: CONTROLLER_PORT,
    };
    let request = message!(AddRaftVoterRequest {
        cluster_id: None,
        timeout_ms: 2_000,
        voter_id: id.0,
        voter_directory_id: directory,
        listeners: vec![listener],
    });
    frame!(AddRaftVoter, 0, request)
}
