//! Group requests and responses. They own their data, because a request may wait for other
//! requests, and a response for the high watermark.

mod consumer;
mod share;
mod streams;

use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::{ErrorCode, Uuid};

pub use self::consumer::*;
pub use self::share::*;
pub use self::streams::*;
use super::record::GroupType;
use crate::transaction::Producer;

/// The sender of a request: a member of a generation, or a non-member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberIdentity {
    /// The group.
    pub group: Arc<str>,
    /// The generation id, or -1.
    pub generation: i32,
    /// The member id, or an empty string.
    pub member: Arc<str>,
    /// The group instance id of a static member.
    pub instance: Option<Arc<str>>,
}

/// A request to the group coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Joins the next generation.
    Join(Box<JoinGroup>),
    /// Submits or fetches the assignment of this generation.
    Sync(Box<SyncGroup>),
    /// Extends a member's session.
    Heartbeat(MemberIdentity),
    /// Removes members.
    Leave {
        /// The group.
        group: Arc<str>,
        /// The member id, which may be empty, and the group instance id of each member.
        members: Vec<(Arc<str>, Option<Arc<str>>)>,
    },
    /// Commits offsets.
    Commit(Box<CommitOffsets>),
    /// Reads committed offsets.
    FetchOffsets {
        /// The group.
        group: Arc<str>,
        /// The id and the epoch of the sender, if it claims to be a member (from version 9).
        member: Option<(Arc<str>, i32)>,
        /// The partitions to fetch; `None` means all.
        topics: Option<Vec<(Arc<str>, Vec<i32>)>>,
        /// Whether a pending transactional commit is an error.
        require_stable: bool,
    },
    /// Deletes committed offsets.
    DeleteOffsets {
        /// The group.
        group: Arc<str>,
        /// The partitions, by topic.
        topics: Vec<(Arc<str>, Vec<i32>)>,
    },
    /// Describes a classic group.
    Describe(Arc<str>),
    /// Joins, stays in or leaves a consumer group (KIP-848).
    ConsumerHeartbeat(Box<ConsumerHeartbeat>),
    /// Describes a consumer group (KIP-848).
    DescribeConsumers(Arc<str>),
    /// A request to a share group.
    Share(ShareGroupRequest),
    /// A request to a streams group.
    Streams(StreamsRequest),
    /// Lists the groups.
    List {
        /// The states to include, in lower case. Empty means all.
        states: Vec<String>,
        /// The group types to include, in lower case. Empty means all.
        kinds: Vec<String>,
    },
    /// Deletes an empty group and its offsets.
    Delete(Arc<str>),
}

/// JoinGroup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinGroup {
    /// The group.
    pub group: Arc<str>,
    /// The member id; empty for a new member.
    pub member: Arc<str>,
    /// The group instance id of a static member.
    pub instance: Option<Arc<str>>,
    /// The client id.
    pub client_id: Arc<str>,
    /// The client's address.
    pub client_host: Arc<str>,
    /// The session timeout, in milliseconds.
    pub session_timeout_ms: i32,
    /// The rebalance timeout, in milliseconds.
    pub rebalance_timeout_ms: i32,
    /// The protocol type, such as `consumer` or `connect`.
    pub protocol_type: Arc<str>,
    /// The supported protocols with their metadata, in order of preference.
    pub protocols: Vec<(Arc<str>, Bytes)>,
    /// Whether a new member must rejoin with its assigned id (from version 4).
    pub requires_member_id: bool,
    /// Whether the client supports SkipAssignment (from version 9).
    pub can_skip_assignment: bool,
}

/// SyncGroup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncGroup {
    /// The sender.
    pub identity: MemberIdentity,
    /// The protocol type that the member expects.
    pub protocol_type: Option<Arc<str>>,
    /// The protocol that the member expects.
    pub protocol: Option<Arc<str>>,
    /// The assignment of each member id. Only the leader sends it.
    pub assignments: Vec<(Arc<str>, Bytes)>,
}

/// OffsetCommit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommitOffsets {
    /// The sender.
    pub identity: MemberIdentity,
    /// Whether the client supports GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH (from OffsetCommit
    /// version 9 and TxnOffsetCommit version 6).
    pub knows_group_not_found: bool,
    /// The retention in milliseconds; -1 uses the broker's setting.
    pub retention_ms: i64,
    /// The offsets to commit.
    pub commits: Vec<NewCommit>,
    /// The transaction that the commit belongs to, and its producer.
    pub transaction: Option<(Transactional, Producer)>,
}

/// A producer's description of its transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transactional {
    /// The transactional id.
    pub id: Arc<str>,
    /// Whether the client has added the partition itself (before `transaction.version` 2).
    pub verify_only: bool,
}

/// One offset to commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewCommit {
    /// The topic.
    pub topic: Arc<str>,
    /// The topic id.
    pub topic_id: Uuid,
    /// The partition.
    pub partition: i32,
    /// The offset of the next record to consume.
    pub offset: i64,
    /// The leader epoch of the last consumed record, or -1.
    pub leader_epoch: i32,
    /// The client's metadata string.
    pub metadata: Box<str>,
}

/// A group coordinator response: the variant named after the request, or `Refused`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// The response of a share group.
    Share(ShareGroupResponse),
    /// The response of a streams group.
    Streams(StreamsResponse),
    /// The result of `Join`.
    Joined(Box<JoinGroupResult>),
    /// The result of `Sync`.
    Synced(Result<SyncGroupResult, ErrorCode>),
    /// The result of `Heartbeat`.
    Heartbeat(Result<(), ErrorCode>),
    /// The result of `Leave` for each member, in request order.
    Left(Vec<ErrorCode>),
    /// The result of `Commit` for each offset, in request order.
    Committed(Result<Vec<OffsetResult>, ErrorCode>),
    /// The result of `FetchOffsets`.
    Offsets(Vec<FetchedTopic>),
    /// The result of `DeleteOffsets` for each partition, in request order.
    OffsetsDeleted(Result<Vec<OffsetResult>, ErrorCode>),
    /// The result of `Describe`.
    Described(Result<Box<ClassicGroupDescription>, DescribeError>),
    /// The result of `ConsumerHeartbeat`. An error comes with its message.
    ConsumerHeartbeat(Result<ConsumerHeartbeatResult, (ErrorCode, String)>),
    /// The result of `DescribeConsumers`.
    ConsumersDescribed(Result<Box<ConsumerGroupDescription>, DescribeError>),
    /// The result of `List`.
    Listed(Vec<GroupListing>),
    /// The result of `Delete`.
    Deleted(Result<(), ErrorCode>),
    /// The entire request was rejected.
    Refused(ErrorCode),
}

/// The result for one partition. It includes the topic name, because the caller's metadata may have
/// changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetResult {
    /// The topic.
    pub topic: Arc<str>,
    /// The topic id, if the request had one.
    pub topic_id: Uuid,
    /// The partition.
    pub partition: i32,
    /// The error, if any.
    pub error: ErrorCode,
}

/// The JoinGroup response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JoinGroupResult {
    /// The error, if any.
    pub error: Option<ErrorCode>,
    /// The new generation; -1 with an error.
    pub generation: i32,
    /// The group's protocol type.
    pub protocol_type: Option<Arc<str>>,
    /// The selected protocol.
    pub protocol: Option<Arc<str>>,
    /// The group leader; empty on error.
    pub leader: Arc<str>,
    /// Whether the leader must skip the assignment, because the stored one still applies.
    pub skip_assignment: bool,
    /// The member's id.
    pub member: Arc<str>,
    /// For the leader: each member with its group instance id and metadata.
    pub members: Vec<(Arc<str>, Option<Arc<str>>, Bytes)>,
}

/// The SyncGroup response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncGroupResult {
    /// The group's protocol type.
    pub protocol_type: Option<Arc<str>>,
    /// The selected protocol.
    pub protocol: Option<Arc<str>>,
    /// The member's assignment.
    pub assignment: Bytes,
}

/// One topic of an OffsetFetch response.
pub type FetchedTopic = (Arc<str>, Vec<(i32, Result<FetchedOffset, ErrorCode>)>);

/// A committed offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedOffset {
    /// The offset of the next record to consume; -1 if none was committed.
    pub offset: i64,
    /// The leader epoch of the last consumed record, or -1.
    pub leader_epoch: i32,
    /// The client's metadata string.
    pub metadata: Box<str>,
}

impl FetchedOffset {
    /// The result for a partition without a committed offset.
    pub fn none() -> FetchedOffset {
        FetchedOffset {
            offset: -1,
            leader_epoch: -1,
            metadata: "".into(),
        }
    }
}

/// The state of a classic group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClassicGroupState {
    /// The group has no members.
    Empty,
    /// Members must rejoin.
    PreparingRebalance,
    /// All members have joined, but the leader's assignment is not stored yet.
    CompletingRebalance,
    /// The assignment is stored.
    Stable,
}

impl ClassicGroupState {
    /// Kafka's name for the state.
    pub fn name(self) -> &'static str {
        match self {
            ClassicGroupState::Empty => "Empty",
            ClassicGroupState::PreparingRebalance => "PreparingRebalance",
            ClassicGroupState::CompletingRebalance => "CompletingRebalance",
            ClassicGroupState::Stable => "Stable",
        }
    }
}

/// The reason that a group cannot be described.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DescribeError {
    /// The group does not exist.
    NotFound,
    /// The group has another type.
    OtherKind,
}

/// The description of a classic group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassicGroupDescription {
    /// The group's state.
    pub state: ClassicGroupState,
    /// The protocol type; empty if the group has never had a member.
    pub protocol_type: Arc<str>,
    /// The protocol of a stable group.
    pub protocol: Arc<str>,
    /// The members.
    pub members: Vec<DescribedMember>,
}

/// The description of a member of a classic group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedMember {
    /// The member id.
    pub id: Arc<str>,
    /// The group instance id of a static member.
    pub instance: Option<Arc<str>>,
    /// The client id.
    pub client_id: Arc<str>,
    /// The client's address.
    pub client_host: Arc<str>,
    /// The member's metadata; set only in a stable group.
    pub metadata: Bytes,
    /// The member's assignment; set only in a stable group.
    pub assignment: Bytes,
}

/// One group of a ListGroups response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupListing {
    /// The group id.
    pub group: Arc<str>,
    /// The protocol type, such as `consumer`.
    pub protocol_type: Arc<str>,
    /// Kafka's name for the group's state.
    pub state: &'static str,
    /// The group type.
    pub kind: GroupType,
}
