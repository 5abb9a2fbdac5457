//! The requests and responses of share groups (KIP-932).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_machine::Offset;
use ottla_protocol::{ErrorCode, Uuid};

use crate::group::record::{Partitions, ShareAssignment, ShareMember, StatePartitions};

/// A request to a share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareGroupRequest {
    /// ShareGroupHeartbeat.
    Heartbeat(Box<ShareHeartbeat>),
    /// ShareGroupDescribe, for one group.
    Describe(Arc<str>),
    /// Lists the partitions for which the group has state.
    Partitions(Arc<str>),
    /// AlterShareGroupOffsets: the new start offsets by topic id and partition.
    AlterOffsets(Arc<str>, BTreeMap<(Uuid, i32), Offset>),
    /// DeleteShareGroupOffsets, for these topics.
    DeleteOffsets(Arc<str>, BTreeSet<Uuid>),
}

impl ShareGroupRequest {
    /// The group id.
    pub fn group(&self) -> &Arc<str> {
        match self {
            ShareGroupRequest::Heartbeat(heartbeat) => &heartbeat.group,
            ShareGroupRequest::Describe(group)
            | ShareGroupRequest::Partitions(group)
            | ShareGroupRequest::AlterOffsets(group, _)
            | ShareGroupRequest::DeleteOffsets(group, _) => group,
        }
    }
}

/// The response of a share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareGroupResponse {
    /// The result of `Heartbeat`.
    Heartbeat(ShareHeartbeatResult),
    /// The result of `Describe`.
    Described(Box<ShareGroupDescription>),
    /// The result of `Partitions`. It is empty if there is no such share group.
    Partitions(Arc<StatePartitions>),
    /// The result of `AlterOffsets`: the partitions that failed.
    OffsetsAltered(BTreeMap<(Uuid, i32), ShareGroupError>),
    /// The result of `DeleteOffsets`: the topics that failed.
    OffsetsDeleted(BTreeMap<Uuid, ShareGroupError>),
    /// The entire request failed.
    Failed(ShareGroupError),
}

/// An error code, and a message for the client.
pub type ShareGroupError = (ErrorCode, Option<String>);

/// A member's heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareHeartbeat {
    /// The group id.
    pub group: Arc<str>,
    /// The member id, which the client has generated.
    pub member: Arc<str>,
    /// The member epoch: 0 to join, and -1 to leave.
    pub epoch: i32,
    /// The rack, or `None` if it is unchanged.
    pub rack: Option<Arc<str>>,
    /// The subscription, or `None` if it is unchanged.
    pub topics: Option<BTreeSet<Arc<str>>>,
    /// The client id.
    pub client_id: Arc<str>,
    /// The client's address.
    pub client_host: Arc<str>,
}

/// The response to an accepted heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareHeartbeatResult {
    /// The member epoch.
    pub epoch: i32,
    /// When the next heartbeat is due.
    pub interval_ms: i32,
    /// The member's partitions, or `None` if it already knows them.
    pub assignment: Option<Partitions>,
}

/// The description of a share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareGroupDescription {
    /// Kafka's name for the group's state.
    pub state: &'static str,
    /// The group epoch.
    pub epoch: i32,
    /// The epoch of the target assignment.
    pub assignment_epoch: i32,
    /// The name of the assignor.
    pub assignor: &'static str,
    /// Each member's id, metadata and current assignment.
    pub members: Vec<(Arc<str>, Arc<ShareMember>, Arc<ShareAssignment>)>,
}
