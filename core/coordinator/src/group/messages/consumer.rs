//! The requests and responses of consumer groups (KIP-848).

use std::sync::Arc;

use ottla_protocol::Uuid;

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
    /// The assignor that most members prefer, if any has a preference.
    pub assignor: Option<Arc<str>>,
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
    /// The current assignment, by topic.
    pub assigned: Vec<(Uuid, Vec<i32>)>,
    /// The target assignment, by topic.
    pub target: Vec<(Uuid, Vec<i32>)>,
}
