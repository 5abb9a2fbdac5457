//! Decoded consumer group requests and responses, for [`crate::history`], and the subscriptions and
//! assignments that members exchange through the coordinator.

use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, consumer_protocol_assignment,
    consumer_protocol_subscription,
};
use ottla_protocol::{DecodeError, ErrorCode, Reader, data};

use crate::ids::Named;

/// The codes with which a transactional commit may be rejected if it names a member.
pub(crate) const FENCED_MEMBER: &[ErrorCode] = &[
    ErrorCode::IllegalGeneration,
    ErrorCode::UnknownMemberId,
    ErrorCode::FencedInstanceId,
    ErrorCode::StaleMemberEpoch,
    ErrorCode::GroupIdNotFound,
];

/// The version of the consumer protocol.
const VERSION: i16 = 1;

/// The generation in a non-member's request.
pub const NO_GENERATION: i32 = -1;

/// The member identity in a request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Who {
    /// The group.
    pub group: Arc<str>,
    /// The generation, or -1.
    pub generation: i32,
    /// The member id, or an empty string.
    pub member: Arc<str>,
    /// The `group.instance.id` of a static member.
    pub instance: Option<Arc<str>>,
}

/// An offset commit.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Commit {
    /// The offset.
    pub offset: i64,
    /// The commit metadata. Only a model client's is unique to the request.
    pub metadata: Arc<str>,
}

impl Commit {
    /// A commit from the wire, where null metadata means empty.
    pub fn new(offset: i64, metadata: Option<&str>) -> Commit {
        let metadata = metadata.unwrap_or("").into();
        Commit { offset, metadata }
    }
}

/// A partition of a topic, by name.
pub type Owned = (Arc<str>, i32);

/// The body of a consumer group request.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "the fields are those of the requests")]
pub enum GroupRequest {
    FindCoordinator {
        group: Arc<str>,
    },
    Join {
        who: Who,
        session_ms: i32,
        rebalance_ms: i32,
        topics: Vec<Arc<str>>,
        protocols: Vec<(Arc<str>, Bytes)>,
    },
    Sync {
        who: Who,
        assignments: Vec<(Arc<str>, Bytes)>,
    },
    Heartbeat {
        who: Who,
    },
    Leave {
        who: Who,
    },
    Commit {
        who: Who,
        parts: Vec<(Named, Commit)>,
    },
    /// OffsetFetch. `parts` is `None` to fetch all the group's offsets.
    Fetch {
        group: Arc<str>,
        parts: Option<Vec<Named>>,
        /// The member that sent it. This is not on the wire.
        who: Option<Who>,
        /// Whether to require offsets that no open transaction can change.
        stable: bool,
    },
    DeleteOffsets {
        group: Arc<str>,
        parts: Vec<Named>,
    },
    Describe {
        group: Arc<str>,
    },
    List,
    Delete {
        group: Arc<str>,
    },
}

impl GroupRequest {
    /// The group that the request addresses.
    pub fn group(&self) -> Option<&Arc<str>> {
        match self {
            GroupRequest::FindCoordinator { group }
            | GroupRequest::Fetch { group, .. }
            | GroupRequest::DeleteOffsets { group, .. }
            | GroupRequest::Describe { group }
            | GroupRequest::Delete { group } => Some(group),
            _ => self.who().map(|who| &who.group),
        }
    }

    /// The member identity that the request carries.
    pub fn who(&self) -> Option<&Who> {
        match self {
            GroupRequest::Join { who, .. }
            | GroupRequest::Sync { who, .. }
            | GroupRequest::Heartbeat { who }
            | GroupRequest::Leave { who }
            | GroupRequest::Commit { who, .. } => Some(who),
            _ => None,
        }
    }
}

/// A member in a JoinGroup or DescribeGroups response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberDescription {
    /// Its id.
    pub member: Arc<str>,
    /// Its `group.instance.id`.
    pub instance: Option<Arc<str>>,
    /// Its subscription (JoinGroup) or its assignment (DescribeGroups).
    pub bytes: Bytes,
}

/// The body of a consumer group response. Errors are Kafka's error codes.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "the fields are those of the responses")]
pub enum GroupResponse {
    FindCoordinator {
        error: i16,
        node: i32,
    },
    Join {
        error: i16,
        generation: i32,
        protocol: Option<Arc<str>>,
        leader: Arc<str>,
        member: Arc<str>,
        skip_assignment: bool,
        members: Vec<MemberDescription>,
    },
    Sync {
        error: i16,
        assignment: Bytes,
    },
    Heartbeat {
        error: i16,
    },
    Leave {
        /// The top-level error, or else that of the only member.
        error: i16,
    },
    Commit {
        parts: Vec<(Named, i16)>,
    },
    Fetch {
        error: i16,
        /// The offset is -1 if none is committed.
        parts: Vec<(Named, Commit, i16)>,
    },
    DeleteOffsets {
        error: i16,
        parts: Vec<(Named, i16)>,
    },
    Describe {
        error: i16,
        state: Arc<str>,
        members: Vec<MemberDescription>,
    },
    List {
        error: i16,
        groups: Vec<(Arc<str>, Arc<str>)>,
    },
    Delete {
        error: i16,
    },
}

/// A member's subscription.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subscription {
    /// Topics.
    pub topics: Vec<Arc<str>>,
    /// The partitions that it still owns.
    pub owned: Vec<Owned>,
}

/// A member's assignment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Assignment {
    /// Partitions.
    pub owned: Vec<Owned>,
    /// Identifies the leader and its SyncGroup request, so that each assignment is unique.
    pub mark: Bytes,
}

impl Subscription {
    /// Encodes the subscription.
    pub fn bytes(&self) -> Bytes {
        self.padded(0)
    }

    /// Encodes the subscription with `padding` bytes of user data.
    pub fn padded(&self, padding: usize) -> Bytes {
        let topics = self.owned.chunk_by(|a, b| a.0 == b.0);
        let owned = topics.map(|parts| consumer_protocol_subscription::TopicPartition {
            topic: (*parts[0].0).into(),
            partitions: parts.iter().map(|it| it.1).collect(),
        });
        let subscription = ConsumerProtocolSubscription {
            topics: self.topics.iter().map(|topic| (**topic).into()).collect(),
            owned_partitions: owned.collect(),
            user_data: (padding > 0).then(|| vec![b'.'; padding].into()),
            ..ConsumerProtocolSubscription::default()
        };
        let bytes = data(|w| {
            w.i16(VERSION);
            subscription.encode(w, VERSION)
        });
        bytes.expect("the subscription is encodable")
    }

    /// Decodes a subscription.
    pub fn read(bytes: &[u8]) -> Result<Subscription, DecodeError> {
        let mut reader = Reader::new(bytes);
        let version = reader.i16()?;
        let decoded = ConsumerProtocolSubscription::decode(&mut reader, version)?;
        let mut owned = Vec::new();
        for of in &decoded.owned_partitions {
            let topic: Arc<str> = Arc::from(&*of.topic);
            owned.extend(of.partitions.iter().map(|at| (Arc::clone(&topic), *at)));
        }
        let topics = decoded.topics.into_iter().map(Arc::from).collect();
        Ok(Subscription { topics, owned })
    }
}

impl Assignment {
    /// Encodes the assignment.
    pub fn bytes(&self) -> Bytes {
        let topics = self.owned.chunk_by(|a, b| a.0 == b.0);
        let owned = topics.map(|parts| consumer_protocol_assignment::TopicPartition {
            topic: (*parts[0].0).into(),
            partitions: parts.iter().map(|it| it.1).collect(),
        });
        let assignment = ConsumerProtocolAssignment {
            assigned_partitions: owned.collect(),
            user_data: Some((&self.mark[..]).into()),
        };
        let bytes = data(|w| {
            w.i16(VERSION);
            assignment.encode(w, VERSION)
        });
        bytes.expect("the assignment is encodable")
    }

    /// Decodes an assignment. Empty input is an empty assignment.
    pub fn read(bytes: &[u8]) -> Result<Assignment, DecodeError> {
        if bytes.is_empty() {
            return Ok(Assignment::default());
        }
        let mut reader = Reader::new(bytes);
        let version = reader.i16()?;
        let decoded = ConsumerProtocolAssignment::decode(&mut reader, version)?;
        let mut owned = Vec::new();
        for of in &decoded.assigned_partitions {
            let topic: Arc<str> = Arc::from(&*of.topic);
            owned.extend(of.partitions.iter().map(|at| (Arc::clone(&topic), *at)));
        }
        let mark = decoded.user_data.as_deref().unwrap_or_default();
        Ok(Assignment {
            owned,
            mark: Bytes::copy_from_slice(mark),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subscription_and_assignment_round_trip() {
        let owned: Vec<Owned> = [("t1", 0), ("t1", 2), ("t2", 1)]
            .map(|(topic, index)| (Arc::from(topic), index))
            .into();
        let subscription = Subscription {
            topics: vec![Arc::from("t1"), Arc::from("t2")],
            owned: owned.clone(),
        };
        assert_eq!(Subscription::read(&subscription.bytes()), Ok(subscription));
        let assignment = Assignment {
            owned,
            mark: Bytes::from_static(b"3 by 4"),
        };
        assert_eq!(Assignment::read(&assignment.bytes()), Ok(assignment));
        assert_eq!(Assignment::read(b""), Ok(Assignment::default()));
        assert!(Assignment::read(b"\0").is_err());
    }
}
