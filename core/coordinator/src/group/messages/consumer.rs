//! The requests and responses of consumer groups (KIP-848).

use core::net::IpAddr;
use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_machine::Conn;
use ottla_protocol::Uuid;

use super::MemberIdentity;
use crate::group::record::Partitions;

/// ConsumerGroupHeartbeat. `None` means that a field has not changed since the last heartbeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerHeartbeat {
    /// The sender. Its generation is the member epoch: 0 joins, -1 leaves, and -2 leaves but keeps
    /// a static member's partitions. A joining member without an id is given one.
    pub identity: MemberIdentity,
    /// The request's connection.
    pub connection: Option<Conn>,
    /// The client id.
    pub client_id: Arc<str>,
    /// The client's address.
    pub client_host: Arc<str>,
    /// The member's rack.
    pub rack: Option<Arc<str>>,
    /// The time that the member may take to revoke partitions, in milliseconds.
    pub rebalance_timeout_ms: Option<i32>,
    /// The subscribed topic names.
    pub topics: Option<BTreeSet<Arc<str>>>,
    /// The subscribed regular expression; an empty one unsubscribes.
    pub regex: Option<Arc<str>>,
    /// The assignor that the member prefers.
    pub assignor: Option<Arc<str>>,
    /// The partitions that the member owns.
    pub owned: Option<Partitions>,
    /// The caller, if ACLs limit the topics that its regular expression may match.
    pub caller: Option<RestrictedCaller>,
}

/// A caller that is subject to ACLs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestrictedCaller {
    /// The principal, as `TYPE:NAME`.
    pub principal: Box<str>,
    /// The caller's address, if it is known.
    pub address: Option<IpAddr>,
    /// `allow.everyone.if.no.acl.found`.
    pub allow_everyone: bool,
}

/// The ConsumerGroupHeartbeat response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerHeartbeatResult {
    /// The member id.
    pub member: Arc<str>,
    /// The member epoch.
    pub epoch: i32,
    /// The time until the next heartbeat, in milliseconds.
    pub heartbeat_interval_ms: i32,
    /// The partitions that the member may consume, unless it already knows them.
    pub assignment: Option<Partitions>,
}

/// The state of a consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConsumerGroupState {
    /// The group has no members.
    Empty,
    /// The target assignment is older than the group epoch.
    Assigning,
    /// Some members have not reached their target assignment.
    Reconciling,
    /// All members have reached their target assignment.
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

/// The description of a consumer group (KIP-848).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerGroupDescription {
    /// The group's state.
    pub state: ConsumerGroupState,
    /// The group epoch.
    pub epoch: i32,
    /// The group epoch from which the target assignment was computed.
    pub assignment_epoch: i32,
    /// The assignor that most members prefer, or the default one.
    pub assignor: &'static str,
    /// The members.
    pub members: Vec<ConsumerGroupMember>,
}

/// The description of a member of a consumer group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsumerGroupMember {
    /// The member id.
    pub id: Arc<str>,
    /// The group instance id of a static member.
    pub instance: Option<Arc<str>>,
    /// The member's rack.
    pub rack: Option<Arc<str>>,
    /// The member epoch.
    pub epoch: i32,
    /// The client id.
    pub client_id: Arc<str>,
    /// The client's address.
    pub client_host: Arc<str>,
    /// The subscribed topic names.
    pub topics: Vec<Arc<str>>,
    /// The subscribed topic regex.
    pub pattern: Option<Arc<str>>,
    /// Whether the member uses the classic protocol.
    pub is_classic: bool,
    /// The partitions that it consumes or is revoking, by topic.
    pub assigned: Vec<(Uuid, Vec<i32>)>,
    /// The target assignment, by topic.
    pub target: Vec<(Uuid, Vec<i32>)>,
}
