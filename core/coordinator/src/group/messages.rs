//! Group requests and responses. They own their data, because a request may wait for other
//! requests, and a response for the high watermark.

use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::{ErrorCode, Uuid};

use super::record::GroupType;
use crate::transaction::Producer;

/// The sender of a request: a member of a generation, or a non-member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberIdentity {
    /// The group.
    pub group: Arc<str>,
    /// The generation that the member believes in; -1 for none.
    pub generation: i32,
    /// Its id; empty for none.
    pub member: Arc<str>,
    /// Its static id.
    pub instance: Option<Arc<str>>,
}

/// A request to the group coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Be a member of the next generation.
    Join(Box<JoinGroup>),
    /// Hand in or fetch the assignment of this generation.
    Sync(Box<SyncGroup>),
    /// Still here.
    Heartbeat(MemberIdentity),
    /// Members go.
    Leave {
        /// The group.
        group: Arc<str>,
        /// Member id, perhaps empty, and static id of each.
        members: Vec<(Arc<str>, Option<Arc<str>>)>,
    },
    /// Commit offsets.
    Commit(Box<CommitOffsets>),
    /// Read committed offsets.
    FetchOffsets {
        /// The group.
        group: Arc<str>,
        /// The partitions to fetch; `None` means all.
        topics: Option<Vec<(Arc<str>, Vec<i32>)>>,
        /// Whether a pending transactional commit is an error.
        require_stable: bool,
    },
    /// Forget committed offsets.
    DeleteOffsets {
        /// The group.
        group: Arc<str>,
        /// Of which partitions.
        topics: Vec<(Arc<str>, Vec<i32>)>,
    },
    /// Describe a classic group.
    Describe(Arc<str>),
    /// Describe a group of consumers (KIP-848).
    DescribeConsumers(Arc<str>),
    /// List the groups.
    List {
        /// Only in these states; empty is all. Lower case.
        states: Vec<String>,
        /// Only of these types; empty is all. Lower case.
        kinds: Vec<String>,
    },
    /// Delete an empty group with its offsets.
    Delete(Arc<str>),
}

/// JoinGroup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinGroup {
    /// The group.
    pub group: Arc<str>,
    /// Its id; empty for a new member.
    pub member: Arc<str>,
    /// Its static id.
    pub instance: Option<Arc<str>>,
    /// Its client's id.
    pub client_id: Arc<str>,
    /// Where it is.
    pub client_host: Arc<str>,
    /// How long it may be silent, milliseconds.
    pub session_timeout_ms: i32,
    /// How long a rebalance waits for it, milliseconds.
    pub rebalance_timeout_ms: i32,
    /// `consumer`, `connect`, ..
    pub protocol_type: Arc<str>,
    /// The supported protocols with their metadata, in order of preference.
    pub protocols: Vec<(Arc<str>, Bytes)>,
    /// Whether a new member must come again with the id it is given (version 4).
    pub requires_member_id: bool,
    /// Whether it understands that the leader need not assign (version 9).
    pub can_skip_assignment: bool,
}

/// SyncGroup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncGroup {
    /// The sender.
    pub identity: MemberIdentity,
    /// The protocol type that it believes in.
    pub protocol_type: Option<Arc<str>>,
    /// The protocol that it believes in.
    pub protocol: Option<Arc<str>>,
    /// The leader's decision: an assignment per member id.
    pub assignments: Vec<(Arc<str>, Bytes)>,
}

/// OffsetCommit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommitOffsets {
    /// The sender.
    pub identity: MemberIdentity,
    /// Whether the client knows GROUP_ID_NOT_FOUND (version 9).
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
    /// Its id.
    pub topic_id: Uuid,
    /// The partition.
    pub partition: i32,
    /// The next record to be read.
    pub offset: i64,
    /// The epoch of the one before; -1 unknown.
    pub leader_epoch: i32,
    /// The client's note.
    pub metadata: Box<str>,
}

/// A group coordinator response: the variant named after the request, or `Refused`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// Of `Join`.
    Joined(Box<JoinGroupResult>),
    /// Of `Sync`.
    Synced(Result<SyncGroupResult, ErrorCode>),
    /// Of `Heartbeat`.
    Heartbeat(Result<(), ErrorCode>),
    /// Of `Leave`: per member, in order.
    Left(Vec<ErrorCode>),
    /// Of `Commit`: per offset, in order.
    Committed(Result<Vec<OffsetResult>, ErrorCode>),
    /// Of `FetchOffsets`.
    Offsets(Vec<FetchedTopic>),
    /// Of `DeleteOffsets`: per partition, in order.
    OffsetsDeleted(Result<Vec<OffsetResult>, ErrorCode>),
    /// Of `Describe`.
    Described(Result<Box<ClassicGroupDescription>, DescribeError>),
    /// Of `DescribeConsumers`.
    ConsumersDescribed(Result<Box<ConsumerGroupDescription>, DescribeError>),
    /// Of `List`.
    Listed(Vec<GroupListing>),
    /// Of `Delete`.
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
    /// NONE, or why not.
    pub error: ErrorCode,
}

/// The JoinGroup response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JoinGroupResult {
    /// NONE, or why not.
    pub error: Option<ErrorCode>,
    /// The new generation; -1 with an error.
    pub generation: i32,
    /// The type of all members.
    pub protocol_type: Option<Arc<str>>,
    /// The protocol that all have.
    pub protocol: Option<Arc<str>>,
    /// The group leader; empty on error.
    pub leader: Arc<str>,
    /// The leader need not assign: the assignment stands.
    pub skip_assignment: bool,
    /// The member's id.
    pub member: Arc<str>,
    /// For the leader: each member with its group instance id and metadata.
    pub members: Vec<(Arc<str>, Option<Arc<str>>, Bytes)>,
}

/// The SyncGroup response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncGroupResult {
    /// The type of all members.
    pub protocol_type: Option<Arc<str>>,
    /// The protocol that all have.
    pub protocol: Option<Arc<str>>,
    /// The member's assignment.
    pub assignment: Bytes,
}

/// One topic of an OffsetFetch response.
pub type FetchedTopic = (Arc<str>, Vec<(i32, Result<FetchedOffset, ErrorCode>)>);

/// A committed offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedOffset {
    /// The next record to be read; -1 when nothing was committed.
    pub offset: i64,
    /// The epoch of the one before; -1 unknown.
    pub leader_epoch: i32,
    /// The client's note.
    pub metadata: Box<str>,
}

impl FetchedOffset {
    /// Nothing was committed.
    pub fn none() -> FetchedOffset {
        FetchedOffset {
            offset: -1,
            leader_epoch: -1,
            metadata: "".into(),
        }
    }
}

/// Where a group is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClassicGroupState {
    /// The group has no members.
    Empty,
    /// Members must rejoin.
    PreparingRebalance,
    /// All have joined; the leader's assignment is not stored yet.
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

/// Why a group is not described.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DescribeError {
    /// The group does not exist.
    NotFound,
    /// It is of another kind.
    OtherKind,
}

/// A classic group, described.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassicGroupDescription {
    /// Where it is.
    pub state: ClassicGroupState,
    /// `consumer`, ..; empty when no member was ever here.
    pub protocol_type: Arc<str>,
    /// The protocol of a stable group.
    pub protocol: Arc<str>,
    /// The members.
    pub members: Vec<DescribedMember>,
}

/// A member, described.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedMember {
    /// Its id.
    pub id: Arc<str>,
    /// Its static id.
    pub instance: Option<Arc<str>>,
    /// Its client's id.
    pub client_id: Arc<str>,
    /// Where it is.
    pub client_host: Arc<str>,
    /// The member's metadata; set only in a stable group.
    pub metadata: Bytes,
    /// The member's assignment; set only in a stable group.
    pub assignment: Bytes,
}

/// A group in a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupListing {
    /// Its name.
    pub group: Arc<str>,
    /// `consumer`, ..
    pub protocol_type: Arc<str>,
    /// Where it is, as Kafka calls it.
    pub state: &'static str,
    /// Which protocol it speaks.
    pub kind: GroupType,
}

/// Where a group of consumers is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConsumerGroupState {
    /// The group has no members.
    Empty,
    /// It has changed since it was last assigned.
    Assigning,
    /// Some members have not reached their target assignment.
    Reconciling,
    /// All have.
    Stable,
}

impl ConsumerGroupState {
    /// Kafka's name for the state.
    pub fn name(self) -> &'static str {
        match self {
            ConsumerGroupState::Empty => "Empty",
            ConsumerGroupState::Assigning => "Assigning",
            ConsumerGroupState::Reconciling => "Reconciling",
            ConsumerGroupState::Stable => "Stable",
        }
    }
}

/// A group of consumers (KIP-848), described.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerGroupDescription {
    /// Where it is.
    pub state: ConsumerGroupState,
    /// How often it has changed.
    pub epoch: i32,
    /// Of which epoch its assignment is.
    pub assignment_epoch: i32,
    /// The assignor that most members prefer, if any has a preference.
    pub assignor: Option<Arc<str>>,
    /// The members.
    pub members: Vec<ConsumerGroupMember>,
}

/// A member of a group of consumers, described.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsumerGroupMember {
    /// Its id.
    pub id: Arc<str>,
    /// Its static id.
    pub instance: Option<Arc<str>>,
    /// The member's rack.
    pub rack: Option<Arc<str>>,
    /// Which assignment it has taken up.
    pub epoch: i32,
    /// Its client's id.
    pub client_id: Arc<str>,
    /// Where it is.
    pub client_host: Arc<str>,
    /// The topics that it wants by name.
    pub topics: Vec<Arc<str>>,
    /// .. and by a pattern.
    pub pattern: Option<Arc<str>>,
    /// Whether it speaks the classic protocol.
    pub is_classic: bool,
    /// The partitions that it has taken up, by topic.
    pub assigned: Vec<(Uuid, Vec<i32>)>,
    /// The partitions that it is to have.
    pub target: Vec<(Uuid, Vec<i32>)>,
}
