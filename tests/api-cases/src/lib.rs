//! A request of every API, with the permissions that Kafka requires for it. The requests name the
//! topic `t`, the group `g` and the transactional id `x`.
//!
//! The broker's authorization tests send each with one grant at a time, and fail if a served API has
//! no case. The simulator sends them while ACLs change and nodes fail.

/// A message with default values in the omitted fields.
#[macro_export]
macro_rules! message {
    ($($path:ident)::+ { $($field:ident: $value:expr),* $(,)? }) => {{
        #[allow(clippy::needless_update)]
        let message = $($path)::+ { $($field: $value,)* ..Default::default() };
        message
    }};
}

use bytes::Bytes;
use ottla_metadata::acl::Operation::{self, *};
use ottla_metadata::acl::ResourceType::{self, Cluster, Group, Topic, TransactionalId};
use ottla_metadata::resource_type;
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, Reader, Records, Uuid, data};
use ottla_record::{Builder, BuilderSettings};

/// TOPIC_AUTHORIZATION_FAILED.
pub const TOPIC_DENIED: i16 = 29;
/// GROUP_AUTHORIZATION_FAILED.
pub const GROUP_DENIED: i16 = 30;
/// CLUSTER_AUTHORIZATION_FAILED.
pub const CLUSTER_DENIED: i16 = 31;
/// TRANSACTIONAL_ID_AUTHORIZATION_FAILED.
pub const TRANSACTION_DENIED: i16 = 53;

/// The id that the broker's test harness derives from the name `t`.
pub const TOPIC_ID: Uuid = Uuid(*b"\x01t\0\0\0\0\0\0\0\0\0\0\0\0\0\0");

/// An operation on the resource of a type.
pub type Grant = (Operation, ResourceType);

/// One requirement: any of these grants, or else this error.
pub struct Need {
    /// The grants.
    pub any_of: Vec<Grant>,
    /// The error code.
    pub error: i16,
}

/// A request of one API version.
pub struct Case {
    /// Its encoding, without a header.
    pub body: Bytes,
    /// The requirements, in the order in which they are checked.
    pub needs: Vec<Need>,
    /// Whether the request names its topic by id. As in Kafka, an unknown id has its own error.
    pub by_id: bool,
    /// Whether it lists what the coordinators have, and filters that.
    pub is_listing: bool,
    /// Decodes a response body into its `Debug` form.
    pub show: fn(&[u8], i16) -> String,
}

impl Case {
    fn needs(self, operation: Operation, resource: ResourceType) -> Case {
        self.needs_any(&[(operation, resource)])
    }

    /// The first grant determines the error.
    fn needs_any(mut self, grants: &[Grant]) -> Case {
        let error = match grants[0].1 {
            Topic => TOPIC_DENIED,
            Group => GROUP_DENIED,
            TransactionalId => TRANSACTION_DENIED,
            _ => CLUSTER_DENIED,
        };
        let any_of = grants.to_vec();
        self.needs.push(Need { any_of, error });
        self
    }

    fn by_id(self, by_id: bool) -> Case {
        Case { by_id, ..self }
    }

    fn listing(self) -> Case {
        let is_listing = true;
        Case { is_listing, ..self }
    }
}

macro_rules! case {
    ($version:expr, $request:ident $fields:tt, $response:ident) => {
        Case {
            body: data(|w| message!($request $fields).encode(w, $version)).expect("a request"),
            needs: Vec::new(),
            by_id: false,
            is_listing: false,
            show: |body, version| {
                let response = $response::decode(&mut Reader::new(body), version);
                format!("{:?}", response.expect("a response"))
            },
        }
    };
}

mod groups;
mod share_groups;

/// The name that the requests use for a resource of this type.
pub fn resource_name(resource: ResourceType) -> &'static str {
    match resource {
        Topic => "t",
        Group => "g",
        TransactionalId => "x",
        _ => "kafka-cluster",
    }
}

/// The error codes in the `Debug` form of a response, except those about a new topic's configs.
pub fn error_codes(response: &str) -> impl Iterator<Item = i16> {
    let fields = response.split(", ").flat_map(|it| it.split(" }"));
    let codes = fields.filter(|it| !it.contains("topic_config_error_code"));
    codes.filter_map(|it| it.rsplit_once("error_code: ")?.1.parse().ok())
}

/// The case for an API version on a listener, if there is one.
pub fn case(key: ApiKey, version: i16, of_controller: bool) -> Option<Case> {
    let kinds = [
        of_nodes,
        of_cluster,
        of_users,
        of_topic_admin,
        of_partitions,
        groups::of_groups,
        groups::of_streams_groups,
        groups::of_offsets,
        share_groups::case,
        of_transactions,
        of_share_state,
        of_share_partitions,
        of_standby_topics,
        of_repairs,
    ];
    match (key, of_controller) {
        (ApiKey::Fetch, true) => Some(fetch(version).by_id(false).needs(ClusterAction, Cluster)),
        (ApiKey::DescribeCluster, true) => Some(
            case!(version, DescribeClusterRequest {}, DescribeClusterResponse)
                .needs_any(&[(Alter, Cluster), (ClusterAction, Cluster)]),
        ),
        _ => kinds.iter().find_map(|kind| kind(key, version)),
    }
}

fn of_nodes(key: ApiKey, v: i16) -> Option<Case> {
    let case = match key {
        ApiKey::Vote => case!(v, VoteRequest {}, VoteResponse),
        ApiKey::BeginQuorumEpoch => case!(v, BeginQuorumEpochRequest {}, BeginQuorumEpochResponse),
        ApiKey::EndQuorumEpoch => case!(v, EndQuorumEpochRequest {}, EndQuorumEpochResponse),
        ApiKey::FetchSnapshot => case!(v, FetchSnapshotRequest {}, FetchSnapshotResponse),
        ApiKey::UpdateRaftVoter => case!(v, UpdateRaftVoterRequest {}, UpdateRaftVoterResponse),
        ApiKey::AlterPartition => case!(v, AlterPartitionRequest {}, AlterPartitionResponse),
        ApiKey::Envelope => case!(v, EnvelopeRequest {}, EnvelopeResponse),
        ApiKey::BrokerHeartbeat => case!(v, BrokerHeartbeatRequest {}, BrokerHeartbeatResponse),
        ApiKey::BrokerRegistration => {
            case!(v, BrokerRegistrationRequest {}, BrokerRegistrationResponse)
        }
        ApiKey::AllocateProducerIds => case!(
            v,
            AllocateProducerIdsRequest {},
            AllocateProducerIdsResponse
        ),
        ApiKey::ControllerRegistration => case!(
            v,
            ControllerRegistrationRequest {},
            ControllerRegistrationResponse
        ),
        ApiKey::AssignReplicasToDirs => case!(
            v,
            AssignReplicasToDirsRequest {},
            AssignReplicasToDirsResponse
        ),
        ApiKey::AddPartitionsToTxn if v >= 4 => case!(
            v,
            AddPartitionsToTxnRequest {
                transactions: vec![message!(
                    add_partitions_to_txn_request::AddPartitionsToTxnTransaction {
                        transactional_id: "x".into(),
                    }
                )],
            },
            AddPartitionsToTxnResponse
        ),
        _ => return None,
    };
    Some(case.needs(ClusterAction, Cluster))
}

fn of_cluster(key: ApiKey, v: i16) -> Option<Case> {
    let (operation, case) = match key {
        ApiKey::ApiVersions => return Some(case!(v, ApiVersionsRequest {}, ApiVersionsResponse)),
        ApiKey::SaslHandshake => {
            return Some(case!(v, SaslHandshakeRequest {}, SaslHandshakeResponse));
        }
        ApiKey::SaslAuthenticate => {
            return Some(case!(
                v,
                SaslAuthenticateRequest {},
                SaslAuthenticateResponse
            ));
        }
        ApiKey::DescribeCluster => {
            return Some(case!(v, DescribeClusterRequest {}, DescribeClusterResponse));
        }
        ApiKey::DescribeAcls => (
            Describe,
            case!(v, DescribeAclsRequest {}, DescribeAclsResponse),
        ),
        ApiKey::CreateAcls => (
            Alter,
            case!(
                v,
                CreateAclsRequest {
                    creations: vec![Default::default()]
                },
                CreateAclsResponse
            ),
        ),
        ApiKey::DeleteAcls => (
            Alter,
            case!(
                v,
                DeleteAclsRequest {
                    filters: vec![Default::default()]
                },
                DeleteAclsResponse
            ),
        ),
        ApiKey::DescribeLogDirs => (
            Describe,
            case!(
                v,
                DescribeLogDirsRequest { topics: None },
                DescribeLogDirsResponse
            ),
        ),
        _ => return of_quorum(key, v),
    };
    Some(case.needs(operation, Cluster))
}

fn of_quorum(key: ApiKey, v: i16) -> Option<Case> {
    let (operation, case) = match key {
        ApiKey::DescribeQuorum => (
            Describe,
            case!(v, DescribeQuorumRequest {}, DescribeQuorumResponse),
        ),
        ApiKey::UpdateFeatures => (
            Alter,
            case!(v, UpdateFeaturesRequest {}, UpdateFeaturesResponse),
        ),
        ApiKey::UnregisterBroker => (
            Alter,
            case!(v, UnregisterBrokerRequest {}, UnregisterBrokerResponse),
        ),
        ApiKey::AddRaftVoter => (
            Alter,
            case!(v, AddRaftVoterRequest {}, AddRaftVoterResponse),
        ),
        ApiKey::RemoveRaftVoter => (
            Alter,
            case!(v, RemoveRaftVoterRequest {}, RemoveRaftVoterResponse),
        ),
        ApiKey::ListConfigResources => (
            DescribeConfigs,
            case!(
                v,
                ListConfigResourcesRequest {},
                ListConfigResourcesResponse
            ),
        ),
        _ => return of_replicas(key, v),
    };
    Some(case.needs(operation, Cluster))
}

fn of_replicas(key: ApiKey, v: i16) -> Option<Case> {
    let (operation, case) = match key {
        ApiKey::AlterPartitionReassignments => (
            Alter,
            case!(
                v,
                AlterPartitionReassignmentsRequest {},
                AlterPartitionReassignmentsResponse
            ),
        ),
        ApiKey::ListPartitionReassignments => (
            Describe,
            case!(
                v,
                ListPartitionReassignmentsRequest {},
                ListPartitionReassignmentsResponse
            ),
        ),
        ApiKey::ElectLeaders => (
            Alter,
            case!(
                v,
                ElectLeadersRequest {
                    topic_partitions: Some(vec![message!(
                        elect_leaders_request::TopicPartitions {
                            topic: "t".into(),
                            partitions: vec![0]
                        }
                    )]),
                },
                ElectLeadersResponse
            ),
        ),
        ApiKey::AlterReplicaLogDirs => (
            Alter,
            case!(
                v,
                AlterReplicaLogDirsRequest {
                    dirs: vec![message!(
                        alter_replica_log_dirs_request::AlterReplicaLogDir {
                            path: "/one".into(),
                            topics: vec![message!(
                                alter_replica_log_dirs_request::AlterReplicaLogDirTopic {
                                    name: "t".into(),
                                    partitions: vec![0]
                                }
                            )],
                        }
                    )],
                },
                AlterReplicaLogDirsResponse
            ),
        ),
        _ => return None,
    };
    Some(case.needs(operation, Cluster))
}

fn of_users(key: ApiKey, v: i16) -> Option<Case> {
    Some(match key {
        ApiKey::DescribeClientQuotas => case!(
            v,
            DescribeClientQuotasRequest {},
            DescribeClientQuotasResponse
        )
        .needs(DescribeConfigs, Cluster),
        ApiKey::AlterClientQuotas => case!(
            v,
            AlterClientQuotasRequest {
                entries: vec![Default::default()]
            },
            AlterClientQuotasResponse
        )
        .needs(AlterConfigs, Cluster),
        ApiKey::DescribeUserScramCredentials => case!(
            v,
            DescribeUserScramCredentialsRequest {},
            DescribeUserScramCredentialsResponse
        )
        .needs(Describe, Cluster),
        ApiKey::AlterUserScramCredentials => case!(
            v,
            AlterUserScramCredentialsRequest {
                deletions: vec![Default::default()]
            },
            AlterUserScramCredentialsResponse
        )
        .needs(Alter, Cluster),
        _ => return of_tokens(key, v),
    })
}

/// These APIs reject an anonymous client whatever its ACLs are.
fn of_tokens(key: ApiKey, v: i16) -> Option<Case> {
    Some(match key {
        ApiKey::CreateDelegationToken => case!(
            v,
            CreateDelegationTokenRequest {},
            CreateDelegationTokenResponse
        ),
        ApiKey::RenewDelegationToken => case!(
            v,
            RenewDelegationTokenRequest {},
            RenewDelegationTokenResponse
        ),
        ApiKey::ExpireDelegationToken => case!(
            v,
            ExpireDelegationTokenRequest {},
            ExpireDelegationTokenResponse
        ),
        ApiKey::DescribeDelegationToken => case!(
            v,
            DescribeDelegationTokenRequest {},
            DescribeDelegationTokenResponse
        ),
        _ => return None,
    })
}

fn of_topic_admin(key: ApiKey, v: i16) -> Option<Case> {
    Some(match key {
        ApiKey::CreateTopics => case!(
            v,
            CreateTopicsRequest {
                topics: vec![message!(create_topics_request::CreatableTopic {
                    name: "t".into()
                })],
            },
            CreateTopicsResponse
        )
        .needs_any(&[(Create, Topic), (Create, Cluster)]),
        ApiKey::DeleteTopics => case!(
            v,
            DeleteTopicsRequest {
                topic_names: vec!["t".into()],
                topics: from(
                    v,
                    6,
                    vec![message!(delete_topics_request::DeleteTopicState {
                        topic_id: TOPIC_ID
                    })]
                ),
            },
            DeleteTopicsResponse
        )
        .needs_any(&[(Delete, Topic), (Delete, Cluster)])
        .by_id(v >= 6),
        ApiKey::CreatePartitions => case!(
            v,
            CreatePartitionsRequest {
                topics: vec![message!(create_partitions_request::CreatePartitionsTopic {
                    name: "t".into()
                })],
            },
            CreatePartitionsResponse
        )
        .needs(Alter, Topic),
        _ => return of_configs(key, v),
    })
}

fn of_configs(key: ApiKey, v: i16) -> Option<Case> {
    Some(match key {
        ApiKey::DescribeConfigs => case!(
            v,
            DescribeConfigsRequest {
                resources: CONFIGS
                    .map(|(kind, name)| message!(
                        describe_configs_request::DescribeConfigsResource {
                            resource_type: kind,
                            resource_name: name.into(),
                            configuration_keys: Some(vec!["none".into()]),
                        }
                    ))
                    .into(),
            },
            DescribeConfigsResponse
        )
        .on_configs(DescribeConfigs),
        ApiKey::AlterConfigs => case!(
            v,
            AlterConfigsRequest {
                resources: CONFIGS
                    .map(
                        |(kind, name)| message!(alter_configs_request::AlterConfigsResource {
                            resource_type: kind,
                            resource_name: name.into(),
                        })
                    )
                    .into(),
            },
            AlterConfigsResponse
        )
        .on_configs(AlterConfigs),
        ApiKey::IncrementalAlterConfigs => case!(
            v,
            IncrementalAlterConfigsRequest {
                resources: CONFIGS
                    .map(|(kind, name)| message!(
                        incremental_alter_configs_request::AlterConfigsResource {
                            resource_type: kind,
                            resource_name: name.into(),
                        }
                    ))
                    .into(),
            },
            IncrementalAlterConfigsResponse
        )
        .on_configs(AlterConfigs),
        _ => return of_metadata(key, v),
    })
}

fn of_metadata(key: ApiKey, v: i16) -> Option<Case> {
    Some(match key {
        ApiKey::Metadata => case!(
            v,
            MetadataRequest {
                topics: Some(vec![message!(metadata_request::MetadataRequestTopic {
                    name: Some("t".into())
                })]),
            },
            MetadataResponse
        )
        .needs(Describe, Topic),
        ApiKey::DescribeTopicPartitions => case!(
            v,
            DescribeTopicPartitionsRequest {
                topics: vec![message!(describe_topic_partitions_request::TopicRequest {
                    name: "t".into()
                })],
            },
            DescribeTopicPartitionsResponse
        )
        .needs(Describe, Topic),
        _ => return None,
    })
}

const CONFIGS: [(i8, &str); 4] = [
    (resource_type::TOPIC, "t"),
    (resource_type::GROUP, "g"),
    (resource_type::BROKER, "1"),
    (resource_type::CLIENT_METRICS, "m"),
];

impl Case {
    fn on_configs(self, operation: Operation) -> Case {
        let kinds = [Topic, Group, Cluster].into_iter();
        kinds.fold(self, |case, kind| case.needs(operation, kind))
    }
}

/// The value of a field that exists from version `first` on.
fn from<T: Default>(version: i16, first: i16, value: T) -> T {
    if version >= first {
        value
    } else {
        T::default()
    }
}

/// The value of a field that exists below version `end`.
fn below<T: Default>(version: i16, end: i16, value: T) -> T {
    if version < end { value } else { T::default() }
}

fn fetch(v: i16) -> Case {
    case!(
        v,
        FetchRequest {
            topics: vec![message!(fetch_request::FetchTopic {
                topic: "t".into(),
                topic_id: TOPIC_ID,
                partitions: [Default::default()].into(),
            })],
        },
        FetchResponse
    )
    .by_id(v >= 13)
}

fn of_standby_topics(key: ApiKey, v: i16) -> Option<Case> {
    if key != ApiKey::AppendStandby {
        return None;
    }
    let mut builder = Builder::new(BuilderSettings::default());
    builder.append(1_700_000_000_000, None, Some(b"value"), &[]);
    let records = builder.finish();
    let case = case!(
        v,
        AppendStandbyRequest {
            timeout_ms: 1000,
            topics: vec![message!(append_standby_request::AppendStandbyTopic {
                name: "t".into(),
                partitions: vec![message!(append_standby_request::AppendStandbyPartition {
                    records: Some(Records::Bytes(&records))
                })],
            })],
        },
        AppendStandbyResponse
    );
    Some(case.needs(Write, Cluster).needs(Write, Topic))
}

fn of_repairs(key: ApiKey, v: i16) -> Option<Case> {
    Some(match key {
        ApiKey::DescribeHoles => case!(
            v,
            DescribeHolesRequest {
                topics: vec![describe_holes_request::DescribeHolesTopic {
                    name: "t".into(),
                    partitions: vec![Default::default()]
                }],
            },
            DescribeHolesResponse
        )
        .needs(Describe, Topic),
        ApiKey::AcceptLoss => case!(
            v,
            AcceptLossRequest {
                topics: vec![accept_loss_request::AcceptLossTopic {
                    name: "t".into(),
                    partitions: vec![Default::default()]
                }],
            },
            AcceptLossResponse
        )
        .needs(Delete, Topic),
        ApiKey::DescribeCorruption => {
            case!(v, DescribeCorruptionRequest {}, DescribeCorruptionResponse)
                .needs(DescribeConfigs, Cluster)
        }
        ApiKey::DescribeLogEnds => case!(
            v,
            DescribeLogEndsRequest {
                replica_id: -1,
                topics: vec![describe_log_ends_request::DescribeLogEndsTopic {
                    topic_id: TOPIC_ID,
                    partitions: vec![Default::default()]
                }],
            },
            DescribeLogEndsResponse
        )
        .by_id(true)
        .needs(ClusterAction, Cluster),
        _ => return None,
    })
}

fn of_partitions(key: ApiKey, v: i16) -> Option<Case> {
    let mut builder = Builder::new(BuilderSettings::default());
    builder.append(1_700_000_000_000, None, Some(b"value"), &[]);
    let records = builder.finish();
    Some(match key {
        ApiKey::Fetch => fetch(v).needs(Read, Topic),
        ApiKey::Produce => case!(
            v,
            ProduceRequest {
                acks: 1,
                topic_data: vec![message!(produce_request::TopicProduceData {
                    name: "t".into(),
                    topic_id: TOPIC_ID,
                    partition_data: [message!(produce_request::PartitionProduceData {
                        records: Some(Records::Bytes(&records))
                    })]
                    .into(),
                })],
            },
            ProduceResponse
        )
        .needs(Write, Topic)
        .by_id(v >= 13),
        ApiKey::ListOffsets => case!(
            v,
            ListOffsetsRequest {
                // The replica id makes no difference.
                replica_id: i32::from(v % 3) - 1,
                topics: vec![message!(list_offsets_request::ListOffsetsTopic {
                    name: "t".into(),
                    partitions: vec![Default::default()]
                })],
            },
            ListOffsetsResponse
        )
        .needs(Describe, Topic),
        ApiKey::OffsetForLeaderEpoch => case!(
            v,
            OffsetForLeaderEpochRequest {
                replica_id: if v == 4 { 2 } else { -2 },
                topics: vec![message!(
                    offset_for_leader_epoch_request::OffsetForLeaderTopic {
                        topic: "t".into(),
                        partitions: vec![Default::default()]
                    }
                )],
            },
            OffsetForLeaderEpochResponse
        )
        .needs_any(&[(Describe, Topic), (ClusterAction, Cluster)]),
        _ => return of_partition_admin(key, v),
    })
}

fn of_partition_admin(key: ApiKey, v: i16) -> Option<Case> {
    Some(match key {
        ApiKey::DeleteRecords => case!(
            v,
            DeleteRecordsRequest {
                topics: vec![message!(delete_records_request::DeleteRecordsTopic {
                    name: "t".into(),
                    partitions: vec![Default::default()]
                })],
            },
            DeleteRecordsResponse
        )
        .needs(Delete, Topic),
        ApiKey::DescribeProducers => case!(
            v,
            DescribeProducersRequest {
                topics: vec![message!(describe_producers_request::TopicRequest {
                    name: "t".into(),
                    partition_indexes: vec![0]
                })],
            },
            DescribeProducersResponse
        )
        .needs(Read, Topic),
        ApiKey::WriteTxnMarkers => case!(
            v,
            WriteTxnMarkersRequest {
                markers: vec![message!(write_txn_markers_request::WritableTxnMarker {
                    topics: vec![message!(
                        write_txn_markers_request::WritableTxnMarkerTopic {
                            name: "t".into(),
                            partition_indexes: vec![0]
                        }
                    )],
                })],
            },
            WriteTxnMarkersResponse
        )
        .needs_any(&[(ClusterAction, Cluster), (Alter, Cluster)]),
        _ => return None,
    })
}

fn of_share_partitions(key: ApiKey, v: i16) -> Option<Case> {
    let (group_id, member_id) = (Some("g".into()), Some("m".into()));
    Some(match key {
        ApiKey::ShareFetch => case!(
            v,
            ShareFetchRequest {
                group_id: group_id,
                member_id: member_id,
                topics: vec![share_fetch_request::FetchTopic {
                    topic_id: TOPIC_ID,
                    partitions: vec![Default::default()],
                }],
            },
            ShareFetchResponse
        )
        .needs(Read, Group)
        .needs(Read, Topic)
        .by_id(true),
        // Topics are checked only within a session; `share_sessions` covers them.
        ApiKey::ShareAcknowledge => case!(
            v,
            ShareAcknowledgeRequest {
                group_id: group_id,
                member_id: member_id,
            },
            ShareAcknowledgeResponse
        )
        .needs(Read, Group),
        _ => return None,
    })
}

fn of_share_state(key: ApiKey, v: i16) -> Option<Case> {
    macro_rules! state_case {
        ($module:ident::$request:ident, $topic:ident, $response:ident) => {
            case!(
                v,
                $request {
                    group_id: "g".into(),
                    topics: vec![$module::$topic {
                        topic_id: TOPIC_ID,
                        partitions: vec![Default::default()],
                    }],
                },
                $response
            )
        };
    }
    let case = match key {
        ApiKey::InitializeShareGroupState => state_case!(
            initialize_share_group_state_request::InitializeShareGroupStateRequest,
            InitializeStateData,
            InitializeShareGroupStateResponse
        ),
        ApiKey::ReadShareGroupState => state_case!(
            read_share_group_state_request::ReadShareGroupStateRequest,
            ReadStateData,
            ReadShareGroupStateResponse
        ),
        ApiKey::WriteShareGroupState => state_case!(
            write_share_group_state_request::WriteShareGroupStateRequest,
            WriteStateData,
            WriteShareGroupStateResponse
        ),
        ApiKey::DeleteShareGroupState => state_case!(
            delete_share_group_state_request::DeleteShareGroupStateRequest,
            DeleteStateData,
            DeleteShareGroupStateResponse
        ),
        ApiKey::ReadShareGroupStateSummary => state_case!(
            read_share_group_state_summary_request::ReadShareGroupStateSummaryRequest,
            ReadStateSummaryData,
            ReadShareGroupStateSummaryResponse
        ),
        _ => return None,
    };
    Some(case.needs(ClusterAction, Cluster))
}

fn of_transactions(key: ApiKey, v: i16) -> Option<Case> {
    Some(match key {
        ApiKey::InitProducerId => case!(
            v,
            InitProducerIdRequest {
                transactional_id: Some("x".into())
            },
            InitProducerIdResponse
        )
        .needs(Write, TransactionalId),
        ApiKey::EndTxn => case!(
            v,
            EndTxnRequest {
                transactional_id: "x".into(),
                producer_epoch: i16::MAX
            },
            EndTxnResponse
        )
        .needs(Write, TransactionalId),
        ApiKey::AddOffsetsToTxn => case!(
            v,
            AddOffsetsToTxnRequest {
                transactional_id: "x".into(),
                group_id: "g".into()
            },
            AddOffsetsToTxnResponse
        )
        .needs(Write, TransactionalId)
        .needs(Read, Group),
        ApiKey::AddPartitionsToTxn => case!(
            v,
            AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: "x".into(),
                v3_and_below_topics: vec![message!(
                    add_partitions_to_txn_request::AddPartitionsToTxnTopic {
                        name: "t".into(),
                        partitions: vec![0]
                    }
                )],
            },
            AddPartitionsToTxnResponse
        )
        .needs(Write, TransactionalId)
        .needs(Write, Topic),
        ApiKey::DescribeTransactions => case!(
            v,
            DescribeTransactionsRequest {
                transactional_ids: vec!["x".into()]
            },
            DescribeTransactionsResponse
        )
        .needs(Describe, TransactionalId),
        ApiKey::ListTransactions => {
            case!(v, ListTransactionsRequest {}, ListTransactionsResponse).listing()
        }
        _ => return None,
    })
}
