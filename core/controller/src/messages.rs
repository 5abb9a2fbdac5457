//! Controller requests and responses. They own their data, because a response may wait for the high
//! watermark.

use std::ops::Range;

use bytes::Bytes;
use ottla_machine::{LeaderEpoch, NodeId, Offset};
use ottla_metadata::{ControllerNode, Endpoint, FeatureRange, Resource};
use ottla_protocol::{ErrorCode, Uuid};
use ottla_replicated::AppendRejection;

/// An error code and message.
pub type ApiError = (ErrorCode, String);

/// A request to the controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Starts the leader term, and must come first. Only a new cluster needs the records.
    Bootstrap {
        /// The record values (feature levels, and any users from formatting), or why they are
        /// unavailable.
        records: Result<Vec<Bytes>, String>,
    },
    /// This controller is here.
    RegisterController(ControllerNode),
    /// A broker is here.
    RegisterBroker(Registration),
    /// A broker is still here, and wants something.
    BrokerHeartbeat(Heartbeat),
    /// Create topics.
    CreateTopics {
        /// Each name once.
        topics: Vec<NewTopic>,
        /// Validate without applying.
        validate_only: bool,
    },
    /// Delete topics.
    DeleteTopics {
        /// Each topic by name, or by id if it has no name.
        topics: Vec<(Option<String>, Uuid)>,
    },
    /// Add partitions to topics.
    CreatePartitions {
        /// Each name once.
        topics: Vec<NewPartitions>,
        /// Validate without applying.
        validate_only: bool,
    },
    /// Changes configs.
    AlterConfigs {
        /// Each resource once.
        resources: Vec<ConfigAlteration>,
        /// Validate without applying.
        validate_only: bool,
    },
    /// Raise or lower the levels of features, all of them or none.
    UpdateFeatures {
        /// Each feature once.
        updates: Vec<FeatureUpdate>,
        /// The quorum's own level, which no record of the image has.
        kraft_version: i16,
        /// The nodes that replicate the metadata log.
        quorum: QuorumMembers,
        /// Validate without applying.
        validate_only: bool,
    },
    /// Other leaders for these partitions, or for all.
    ElectLeaders {
        /// Which ones.
        election: ElectionType,
        /// Topic and index of each.
        partitions: Option<Vec<(String, i32)>>,
    },
    /// Partitions are to move to other brokers, or back.
    AlterPartitionReassignments {
        /// Which.
        partitions: Vec<Reassignment>,
        /// Whether the replication factor may change.
        factor_may_change: bool,
    },
    /// Removes a broker permanently.
    UnregisterBroker(NodeId),
    /// These log directories of the broker cannot be used any more.
    FailDirectories {
        /// The broker.
        broker: NodeId,
        /// Its epoch.
        epoch: i64,
        /// Their ids.
        dirs: Vec<Uuid>,
    },
    /// Reports replicas whose log directory differs from the metadata.
    AssignReplicasToDirs {
        /// The broker.
        broker: NodeId,
        /// Its epoch.
        epoch: i64,
        /// Topics and partitions, each with its directory.
        partitions: Vec<(Uuid, i32, Uuid)>,
    },
    /// A leader proposes ISR changes.
    AlterPartition {
        /// The leader.
        broker: NodeId,
        /// Its epoch.
        epoch: i64,
        /// Each partition once.
        partitions: Vec<IsrChange>,
    },
    /// Lease producer ids to a broker.
    AllocateProducerIds {
        /// The broker.
        broker: NodeId,
        /// Its epoch.
        epoch: i64,
    },
}

impl Request {
    /// Whether it comes from an administrator, by way of a broker, and not from a node itself.
    pub(crate) fn is_admin(&self) -> bool {
        matches!(
            self,
            Request::CreateTopics { .. }
                | Request::DeleteTopics { .. }
                | Request::CreatePartitions { .. }
                | Request::AlterConfigs { .. }
                | Request::ElectLeaders { .. }
                | Request::AlterPartitionReassignments { .. }
                | Request::UnregisterBroker(_)
                | Request::UpdateFeatures { .. }
        )
    }

    /// Whether a node may send this request on its own behalf, which includes topic auto-creation.
    pub fn is_node_request(&self) -> bool {
        match self {
            Request::CreateTopics { validate_only, .. } => !validate_only,
            Request::Bootstrap { .. } => false,
            other => !other.is_admin(),
        }
    }

    /// Whether it only asks what would happen.
    pub(crate) fn validate_only(&self) -> bool {
        match self {
            Request::CreateTopics { validate_only, .. }
            | Request::CreatePartitions { validate_only, .. }
            | Request::AlterConfigs { validate_only, .. }
            | Request::UpdateFeatures { validate_only, .. } => *validate_only,
            _ => false,
        }
    }
}

/// The nodes that replicate the metadata log, and so must understand its records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumMembers {
    /// The voters, running or not.
    pub voters: Vec<NodeId>,
    /// The observers that are running.
    pub observers: Vec<NodeId>,
}

/// Which leader an administrator wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ElectionType {
    /// The first of the replicas, when it is in sync.
    Preferred,
    /// Elects any replica of a leaderless partition. It may be missing records.
    Unclean,
}

/// The topic, index and result of one partition's election.
pub type ElectionResult = (String, i32, Result<(), ApiError>);

/// A controller response: the variant named after the request, or `Refused`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// Whether the cluster was fresh.
    Bootstrap(Result<bool, ApiError>),
    /// Written.
    RegisterController(Result<(), ApiError>),
    /// The broker's epoch.
    RegisterBroker(Result<i64, ApiError>),
    /// The broker's current state.
    BrokerHeartbeat(Result<HeartbeatReply, ApiError>),
    /// Each name once.
    CreateTopics(Vec<(String, Result<CreatedTopic, ApiError>)>),
    /// Results in request order.
    DeleteTopics(Vec<DeletedTopic>),
    /// Each name once.
    CreatePartitions(Vec<(String, Result<(), ApiError>)>),
    /// Results in request order.
    AlterConfigs(Vec<Result<(), ApiError>>),
    /// Each partition.
    ElectLeaders(Vec<ElectionResult>),
    /// Results in request order.
    AlterPartitionReassignments(Vec<Result<(), ApiError>>),
    /// The result of the removal.
    UnregisterBroker(Result<(), ApiError>),
    /// All of them, or none.
    UpdateFeatures(Result<(), ApiError>),
    /// Written.
    FailDirectories(Result<(), ApiError>),
    /// Written.
    AssignReplicasToDirs(Result<(), ApiError>),
    /// Results in request order.
    AlterPartition(Result<Vec<IsrState>, ApiError>),
    /// The ids that were leased.
    AllocateProducerIds(Result<Range<i64>, ApiError>),
    /// The entire request was rejected.
    Refused(ApiError),
}

/// The ISR that a partition's leader wants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrChange {
    /// The topic.
    pub topic_id: Uuid,
    /// The partition's index in it.
    pub index: i32,
    /// In which epoch it leads.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the leader knows.
    pub partition_epoch: i32,
    /// The members, each with the broker epoch that the leader knows; -1 when it knows none.
    pub isr: Vec<(NodeId, i64)>,
}

/// The ISR as it is then.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrState {
    /// The topic.
    pub topic_id: Uuid,
    /// The partition's index in it.
    pub index: i32,
    /// The error, if any. The other fields are then unknown.
    pub error: Option<ErrorCode>,
    /// The leader.
    pub leader: NodeId,
    /// In which epoch.
    pub leader_epoch: LeaderEpoch,
    /// The members.
    pub isr: Vec<NodeId>,
    /// The count of changes.
    pub partition_epoch: i32,
}

/// A broker as it registers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registration {
    /// The node.
    pub id: NodeId,
    /// The incarnation id of the process.
    pub incarnation: Uuid,
    /// Where clients and brokers find it; no controller's listeners.
    pub endpoints: Vec<Endpoint>,
    /// The supported features.
    pub features: Vec<FeatureRange>,
    /// Where it stands.
    pub rack: Option<String>,
    /// Its log directories.
    pub dirs: Vec<Uuid>,
    /// The epoch under which it was stopped cleanly; -1 when it was not, or is new.
    pub previous_epoch: i64,
}

/// A broker heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    /// The broker.
    pub broker: NodeId,
    /// Its epoch.
    pub epoch: i64,
    /// The last offset of the metadata log that it has applied.
    pub metadata_offset: Offset,
    /// It wants to be fenced.
    pub want_fence: bool,
    /// It wants to stop.
    pub want_shutdown: bool,
}

/// The response to a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeartbeatReply {
    /// It has applied its own registration.
    pub caught_up: bool,
    /// It is fenced.
    pub fenced: bool,
    /// Whether the broker may shut down: it leads nothing, and the other brokers know it.
    pub should_shut_down: bool,
}

/// A topic to create.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewTopic {
    /// Its name.
    pub name: String,
    /// How many partitions; -1 is the default, or as many as are assigned.
    pub partitions: i32,
    /// How many replicas of each; -1 is the default, or as many as are assigned.
    pub replication_factor: i16,
    /// The replicas of each partition, when the client places them itself.
    pub assignments: Vec<(i32, Vec<i32>)>,
    /// Its settings.
    pub configs: Vec<(String, Option<String>)>,
}

impl NewTopic {
    /// A topic with default settings.
    pub fn with_defaults(name: &str) -> NewTopic {
        NewTopic {
            name: name.to_owned(),
            partitions: -1,
            replication_factor: -1,
            ..NewTopic::default()
        }
    }
}

/// A topic that is to have more partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewPartitions {
    /// Its name.
    pub name: String,
    /// How many it is to have in all.
    pub count: i32,
    /// The replicas of each new one, when the client places them itself.
    pub assignments: Option<Vec<Vec<i32>>>,
}

/// Where a partition is to be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassignment {
    /// The topic's name.
    pub topic: String,
    /// The partition's index in it.
    pub index: i32,
    /// The target replicas, preferred leader first. `None` cancels the reassignment.
    pub replicas: Option<Vec<i32>>,
}

/// The config changes for one resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigAlteration {
    /// Which.
    pub resource: Resource,
    /// Whether unlisted configs revert to their defaults.
    pub replaces: bool,
    /// By key, each once.
    pub changes: Vec<(String, ConfigChange)>,
}

/// A change to one config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigChange {
    /// It has this value.
    Set(String),
    /// Resets it to its default.
    Delete,
    /// Its list has these entries, too.
    Append(String),
    /// Its list has these entries no more.
    Subtract(String),
}

/// A feature that is to have another level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeatureUpdate {
    /// Which.
    pub name: String,
    /// The level; 0: off.
    pub level: i16,
    /// Which way it may go.
    pub change: FeatureChange,
}

/// Which way a feature's level may go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FeatureChange {
    /// Up.
    Upgrade,
    /// Down, if nothing is lost.
    SafeDowngrade,
    /// Down, whatever is lost.
    UnsafeDowngrade,
}

/// A topic that was created, or would have been.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CreatedTopic {
    /// Its id; zero when it was only validated.
    pub id: Uuid,
    /// How many partitions.
    pub partitions: i32,
    /// How many replicas of each.
    pub replication_factor: i16,
}

/// The result of a topic deletion, with the name and id if known.
pub type DeletedTopic = (Option<String>, Uuid, Result<(), ApiError>);

/// The client error for a rejected append to the metadata log.
pub fn refusal(rejection: AppendRejection) -> ApiError {
    match rejection {
        AppendRejection::NotLeader => (
            ErrorCode::NotController,
            "This node is no longer the active controller.".to_owned(),
        ),
        AppendRejection::TooLarge => (
            ErrorCode::PolicyViolation,
            "The metadata records of this request do not fit in one batch. Split the request."
                .to_owned(),
        ),
        AppendRejection::Full => (
            ErrorCode::KafkaStorageError,
            "Cannot append to the metadata log: its disk or its queue is full.".to_owned(),
        ),
    }
}
