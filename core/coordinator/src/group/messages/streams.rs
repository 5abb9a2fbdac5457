//! The requests and responses of streams groups (KIP-1071).

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_machine::Conn;
use ottla_protocol::ErrorCode;

use super::DescribeError;
use crate::group::record::{InternalTopic, StreamsMember, TaskId, TaskRoles, Tasks, Topology};

/// A request to a streams group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamsRequest {
    /// StreamsGroupHeartbeat.
    Heartbeat(Box<StreamsHeartbeat>),
    /// StreamsGroupDescribe, for one group.
    Describe(Arc<str>),
}

/// The response of a streams group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamsResponse {
    /// The result of `Heartbeat`.
    Heartbeat(Result<Box<StreamsHeartbeatResult>, StreamsError>),
    /// The result of `Describe`.
    Described(Result<Box<StreamsGroupDescription>, DescribeError>),
}

/// An error code with its message.
pub type StreamsError = (ErrorCode, String);

/// A sum of changelog offsets for each task.
pub type TaskOffsets = Vec<(TaskId, i64)>;

/// StreamsGroupHeartbeat. `None` means unchanged since the member's last heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamsHeartbeat {
    /// The group.
    pub group: Arc<str>,
    /// The member id, which the client has generated.
    pub member: Arc<str>,
    /// The member epoch: 0 joins, -1 leaves, and -2 leaves until the static member restarts.
    pub epoch: i32,
    /// The version of the endpoints that the member knows.
    pub endpoint_epoch: i32,
    /// The group instance id of a static member.
    pub instance: Option<Arc<str>>,
    /// The rack.
    pub rack: Option<Arc<str>>,
    /// The request's connection.
    pub connection: Option<Conn>,
    /// The client id.
    pub client_id: Arc<str>,
    /// The client's address.
    pub client_host: Arc<str>,
    /// The time that the member may take to revoke tasks, in milliseconds.
    pub rebalance_timeout_ms: Option<i32>,
    /// The application's topology, which only a joining member sends.
    pub topology: Option<Arc<Topology>>,
    /// The active tasks that the member runs.
    pub active: Option<Tasks>,
    /// The standby tasks that it runs.
    pub standby: Option<Tasks>,
    /// The warm-up tasks that it runs.
    pub warmup: Option<Tasks>,
    /// The process that the member is a thread of.
    pub process: Option<Arc<str>>,
    /// The host and port for interactive queries.
    pub endpoint: Option<(Arc<str>, u16)>,
    /// The client's tags.
    pub tags: Option<BTreeMap<Arc<str>, Arc<str>>>,
    /// The positions of the state that the member has on its disk.
    pub task_offsets: Option<TaskOffsets>,
    /// The ends of that state's changelogs.
    pub task_end_offsets: Option<TaskOffsets>,
    /// Whether every instance of the application should shut down.
    pub shutdown: bool,
    /// Whether the client supports the status for missing tags (from version 1).
    pub knows_missing_tags: bool,
}

/// The result of a heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamsHeartbeatResult {
    /// The member id.
    pub member: Arc<str>,
    /// The member epoch.
    pub epoch: i32,
    /// `streams.heartbeat.interval.ms`.
    pub heartbeat_interval_ms: i32,
    /// `streams.task.offset.interval.ms`.
    pub task_offset_interval_ms: i32,
    /// `streams.acceptable.recovery.lag`; `None` for a member that leaves.
    pub acceptable_recovery_lag: Option<i64>,
    /// The conditions that the member should know of, each with its details.
    pub statuses: Vec<(StreamsStatus, String)>,
    /// The member's tasks, unless it knows them.
    pub assignment: Option<TaskRoles<Tasks>>,
    /// The version of the endpoints.
    pub endpoint_epoch: i32,
    /// The endpoints for interactive queries, unless the member knows them.
    pub endpoints: Option<Vec<EndpointPartitions>>,
    /// The internal topics that the broker should create next, with their partition counts.
    pub missing_topics: Vec<InternalTopic>,
}

/// A condition that a successful heartbeat reports. The values are Kafka's codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamsStatus {
    /// The member runs an older topology than the group.
    StaleTopology = 0,
    /// A source topic does not exist.
    MissingSourceTopics = 1,
    /// A topic has another partition count than the topology needs.
    IncorrectlyPartitionedTopics = 2,
    /// A changelog or repartition topic does not exist yet.
    MissingInternalTopics = 3,
    /// A member has requested the shutdown of the application.
    ShutdownApplication = 4,
    /// The next target assignment has been postponed.
    AssignmentDelayed = 5,
    /// The member lacks a tag of `streams.rack.aware.assignment.tags`.
    MissingClientTags = 6,
}

/// The input partitions of one member that serves interactive queries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndpointPartitions {
    /// The host and port.
    pub endpoint: (Arc<str>, u16),
    /// The partitions of its active tasks, by topic.
    pub active: Vec<(Arc<str>, Vec<i32>)>,
    /// The partitions of its standby tasks, by topic.
    pub standby: Vec<(Arc<str>, Vec<i32>)>,
}

/// The state of a streams group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamsGroupState {
    /// It has no members.
    Empty,
    /// A topic of its topology is missing or has the wrong partition count.
    NotReady,
    /// Its target assignment is out of date.
    Assigning,
    /// A member has not reached its target.
    Reconciling,
    /// Every member has reached its target.
    Stable,
}

impl StreamsGroupState {
    /// Kafka's name for the state.
    pub fn name(self) -> &'static str {
        match self {
            StreamsGroupState::Empty => "Empty",
            StreamsGroupState::NotReady => "NotReady",
            StreamsGroupState::Assigning => "Assigning",
            StreamsGroupState::Reconciling => "Reconciling",
            StreamsGroupState::Stable => "Stable",
        }
    }
}

/// The description of a streams group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsGroupDescription {
    /// The state.
    pub state: StreamsGroupState,
    /// The group epoch.
    pub epoch: i32,
    /// The epoch of the target assignment.
    pub assignment_epoch: i32,
    /// The assignor's name.
    pub assignor: &'static str,
    /// The topology, sorted by name. It has the derived partition counts if its topics are correct.
    pub topology: Option<Topology>,
    /// The members.
    pub members: Vec<StreamsMemberDescription>,
}

/// The description of a streams group's member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsMemberDescription {
    /// The member id.
    pub id: Arc<str>,
    /// The member epoch.
    pub epoch: i32,
    /// The metadata.
    pub metadata: Arc<StreamsMember>,
    /// The positions of its state, as last reported to this coordinator.
    pub task_offsets: TaskOffsets,
    /// The ends of its changelogs, as last reported to this coordinator.
    pub task_end_offsets: TaskOffsets,
    /// The tasks that it may run.
    pub assigned: TaskRoles<Tasks>,
    /// Its target assignment.
    pub target: TaskRoles<Tasks>,
}
