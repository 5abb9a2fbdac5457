//! Owned records of `__consumer_offsets`, converted from and to Kafka's keys and values. This file
//! has types 0 to 2: offset commits and classic group metadata.

mod consumer;
mod known_partitions;
mod modern;
mod share;
mod streams;
mod tasks;

use std::sync::Arc;

use bytes::Bytes;
use ottla_machine::Offset;
use ottla_protocol::messages::group_metadata_value::{GroupMetadataValue, MemberMetadata};
use ottla_protocol::messages::{GroupMetadataKey, GroupRecord, OffsetCommitKey, OffsetCommitValue};
use ottla_protocol::{DecodeError, EncodeError, Uuid};

pub use self::consumer::*;
pub use self::modern::{GroupEpoch, MemberState, ModernRecord, Partitions, Protocol, TargetEpoch};
pub use self::share::*;
pub use self::streams::*;
pub use self::tasks::*;

/// The protocol of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupType {
    /// A group that uses JoinGroup and SyncGroup, or only commits offsets.
    Classic,
    /// KIP-848.
    Consumer,
    /// KIP-932.
    Share,
    /// KIP-1071.
    Streams,
}

impl GroupType {
    /// Kafka's name for the group type.
    pub fn name(self) -> &'static str {
        match self {
            GroupType::Classic => "classic",
            GroupType::Consumer => "consumer",
            GroupType::Share => "share",
            GroupType::Streams => "streams",
        }
    }
}

/// A record of `__consumer_offsets`.
#[derive(Clone, Debug, PartialEq)]
pub enum Record {
    /// Types 0 and 1: a committed offset, or its tombstone.
    Commit {
        /// The group.
        group: Arc<str>,
        /// The topic.
        topic: Arc<str>,
        /// The partition.
        partition: i32,
        /// The committed offset.
        commit: Option<CommittedOffset>,
    },
    /// Type 2: a classic group's metadata, or its tombstone.
    Group {
        /// The group.
        group: Arc<str>,
        /// The group metadata.
        metadata: Option<Arc<ClassicGroupMetadata>>,
    },
    /// A record of this consumer group.
    Consumer(Arc<str>, ConsumerRecord),
    /// A record of this share group.
    Share(Arc<str>, ShareGroupRecord),
    /// A record of this streams group.
    Streams(Arc<str>, StreamsRecord),
    /// A record of an unknown type.
    Unknown,
}

/// A protocol whose records are a variant of [`Record`].
pub trait Logged: Protocol {
    /// Wraps a record of `group`.
    fn record(group: Arc<str>, record: ModernRecord<Self>) -> Record;
}

impl Logged for Consumer {
    fn record(group: Arc<str>, record: ModernRecord<Consumer>) -> Record {
        Record::Consumer(group, record)
    }
}

impl Logged for Share {
    fn record(group: Arc<str>, record: ModernRecord<Share>) -> Record {
        Record::Share(group, record)
    }
}

impl Logged for Streams {
    fn record(group: Arc<str>, record: ModernRecord<Streams>) -> Record {
        Record::Streams(group, record)
    }
}

/// A committed offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The offset of the next record to consume.
    pub offset: i64,
    /// The leader epoch of the last consumed record, or -1.
    pub leader_epoch: i32,
    /// The client's metadata string.
    pub metadata: Box<str>,
    /// The wall time of the commit, in milliseconds.
    pub commit_timestamp: i64,
    /// The expiration time; -1 uses the broker's retention.
    pub expire_timestamp: i64,
    /// The topic id; zero if unknown.
    pub topic_id: Uuid,
    /// How many partitions of the topic the group knows. Kafka does not store this.
    pub known_partitions: Option<i32>,
    /// The offset of the record. It is set on replay and not stored.
    pub at: Offset,
}

impl CommittedOffset {
    /// A record that only stores the known partitions. Its offset -1 means "none", also to Kafka.
    pub(super) fn placeholder(topic_id: Uuid, known_partitions: i32, now: i64) -> CommittedOffset {
        CommittedOffset {
            offset: -1,
            leader_epoch: -1,
            metadata: "".into(),
            commit_timestamp: now,
            expire_timestamp: -1,
            topic_id,
            known_partitions: Some(known_partitions),
            at: Offset(-1),
        }
    }

    pub(super) fn is_placeholder(&self) -> bool {
        self.offset < 0 && self.known_partitions.is_some()
    }

    /// Whether a client's commit can store the known partitions. A negative one would pass for a
    /// placeholder, and the version of an expiring one has no tagged fields.
    pub(super) fn can_store_count(&self) -> bool {
        0 <= self.offset && self.expire_timestamp < 0
    }

    /// Whether it may belong to the topic with this id.
    pub(super) fn is_of(&self, topic_id: Uuid) -> bool {
        self.topic_id.is_zero() || self.topic_id == topic_id
    }
}

/// The stored metadata of a classic group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClassicGroupMetadata {
    /// The protocol type; empty if the group has never had a member.
    pub protocol_type: Arc<str>,
    /// The generation.
    pub generation: i32,
    /// The selected protocol.
    pub protocol: Option<Arc<str>>,
    /// The leader that computed the assignment.
    pub leader: Option<Arc<str>>,
    /// The wall time of the last state change in milliseconds, or -1.
    pub since: i64,
    /// The members.
    pub members: Vec<StoredMember>,
}

/// A member as stored in the group's record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredMember {
    /// The member id.
    pub id: Arc<str>,
    /// The group instance id of a static member.
    pub instance: Option<Arc<str>>,
    /// The client id.
    pub client_id: Arc<str>,
    /// The client's address.
    pub client_host: Arc<str>,
    /// The rebalance timeout, in milliseconds.
    pub rebalance_timeout_ms: i32,
    /// The session timeout, in milliseconds.
    pub session_timeout_ms: i32,
    /// The member's metadata for the group's protocol.
    pub subscription: Bytes,
    /// The member's assignment.
    pub assignment: Bytes,
}

impl ClassicGroupMetadata {
    /// Whether this generation was announced but superseded before it got an assignment.
    pub fn is_unassigned(&self) -> bool {
        self.leader.is_none() && !self.members.is_empty()
    }

    /// A member by its id.
    pub fn member(&self, id: &str) -> Option<&StoredMember> {
        self.members.iter().find(|member| &*member.id == id)
    }
}

/// The protocol type of consumers.
pub(super) const CONSUMER: &str = "consumer";

/// The version in which Kafka 4.3.1 writes a classic group.
const GROUP_VERSION: i16 = 3;
/// The version in which it writes a committed offset.
const COMMIT_VERSION: i16 = 4;
/// The version in which it writes a committed offset with an expiration time.
const EXPIRING_COMMIT_VERSION: i16 = 1;

impl Record {
    /// Decodes a record.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Record, DecodeError> {
        let record = match GroupRecord::decode(key, value) {
            // Kafka skips a record that a newer release wrote.
            Err(DecodeError::Version { .. }) if record_type(key) > 2 => return Ok(Record::Unknown),
            record => record?,
        };
        let known_partitions = match (&record, value) {
            (GroupRecord::OffsetCommit(..), Some(value)) => known_partitions::decode(value)?,
            _ => None,
        };
        Ok(match record {
            GroupRecord::LegacyOffsetCommit(key, value) => Record::Commit {
                group: (*key.group).into(),
                topic: (*key.topic).into(),
                partition: key.partition,
                commit: value.map(|value| CommittedOffset {
                    offset: value.offset,
                    leader_epoch: -1,
                    metadata: (*value.metadata).into(),
                    commit_timestamp: value.commit_timestamp,
                    expire_timestamp: -1,
                    topic_id: Uuid::ZERO,
                    known_partitions,
                    at: Offset(-1),
                }),
            },
            GroupRecord::OffsetCommit(key, value) => Record::Commit {
                group: (*key.group).into(),
                topic: (*key.topic).into(),
                partition: key.partition,
                commit: value.map(|value| CommittedOffset {
                    offset: value.offset,
                    leader_epoch: value.leader_epoch,
                    metadata: (*value.metadata).into(),
                    commit_timestamp: value.commit_timestamp,
                    expire_timestamp: value.expire_timestamp,
                    topic_id: value.topic_id,
                    known_partitions,
                    at: Offset(-1),
                }),
            },
            GroupRecord::GroupMetadata(key, value) => Record::Group {
                group: (*key.group).into(),
                metadata: value.map(|value| Arc::new(metadata(value))),
            },
            record => match record_type(key) {
                10..=15 => modern(share::decode(record)),
                17.. => modern(streams::decode(record)),
                _ => modern(consumer::decode(record)),
            },
        })
    }

    /// Encodes the key and the value.
    pub fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        match self {
            Record::Commit {
                group,
                topic,
                partition,
                commit,
            } => {
                let key = OffsetCommitKey {
                    group: (&**group).into(),
                    topic: (&**topic).into(),
                    partition: *partition,
                };
                let value = commit.as_ref().map(|commit| OffsetCommitValue {
                    offset: commit.offset,
                    leader_epoch: commit.leader_epoch,
                    metadata: (&*commit.metadata).into(),
                    commit_timestamp: commit.commit_timestamp,
                    expire_timestamp: commit.expire_timestamp,
                    topic_id: commit.topic_id,
                });
                let expires = commit.as_ref().is_some_and(|it| it.expire_timestamp >= 0);
                if expires {
                    // This version lacks the newer fields.
                    let value = value.map(|value| OffsetCommitValue {
                        leader_epoch: -1,
                        topic_id: Uuid::ZERO,
                        ..value
                    });
                    return GroupRecord::OffsetCommit(key, value).encode(EXPIRING_COMMIT_VERSION);
                }
                let (key, value) = GroupRecord::OffsetCommit(key, value).encode(COMMIT_VERSION)?;
                match (value, commit.as_ref().and_then(|it| it.known_partitions)) {
                    (Some(value), Some(count)) => {
                        Ok((key, Some(known_partitions::append(&value, count)?)))
                    }
                    (value, _) => Ok((key, value)),
                }
            }
            Record::Group { group, metadata } => {
                let key = GroupMetadataKey {
                    group: (&**group).into(),
                };
                let value = metadata.as_deref().map(group_value);
                GroupRecord::GroupMetadata(key, value).encode(GROUP_VERSION)
            }
            Record::Consumer(group, record) => consumer::encode(group, record).encode(0),
            Record::Share(group, record) => share::encode(group, record).encode(0),
            Record::Streams(group, record) => streams::encode(group, record).encode(0),
            Record::Unknown => Ok((Bytes::new(), None)),
        }
    }

    /// The group that the record belongs to.
    pub fn group(&self) -> Option<&Arc<str>> {
        match self {
            Record::Commit { group, .. }
            | Record::Group { group, .. }
            | Record::Consumer(group, _)
            | Record::Share(group, _)
            | Record::Streams(group, _) => Some(group),
            Record::Unknown => None,
        }
    }
}

fn modern<P: Logged>(decoded: Option<(Arc<str>, ModernRecord<P>)>) -> Record {
    decoded.map_or(Record::Unknown, |(group, record)| P::record(group, record))
}

fn record_type(key: &[u8]) -> i16 {
    key.first_chunk().map_or(-1, |it| i16::from_be_bytes(*it))
}

fn metadata(value: GroupMetadataValue<'_>) -> ClassicGroupMetadata {
    let members = value.members.iter().map(|member| StoredMember {
        id: (*member.member_id).into(),
        instance: member.group_instance_id.as_deref().map(Into::into),
        client_id: (*member.client_id).into(),
        client_host: (*member.client_host).into(),
        rebalance_timeout_ms: match member.rebalance_timeout {
            // Version 0 has no rebalance timeout.
            -1 => member.session_timeout,
            timeout => timeout,
        },
        session_timeout_ms: member.session_timeout,
        subscription: Bytes::copy_from_slice(&member.subscription),
        assignment: Bytes::copy_from_slice(&member.assignment),
    });
    ClassicGroupMetadata {
        members: members.collect(),
        protocol_type: (*value.protocol_type).into(),
        generation: value.generation,
        protocol: value.protocol.as_deref().map(Into::into),
        leader: value.leader.as_deref().map(Into::into),
        since: value.current_state_timestamp,
    }
}

fn group_value(metadata: &ClassicGroupMetadata) -> GroupMetadataValue<'_> {
    let members = metadata.members.iter().map(|member| MemberMetadata {
        member_id: (&*member.id).into(),
        group_instance_id: member.instance.as_deref().map(Into::into),
        client_id: (&*member.client_id).into(),
        client_host: (&*member.client_host).into(),
        rebalance_timeout: member.rebalance_timeout_ms,
        session_timeout: member.session_timeout_ms,
        subscription: (&*member.subscription).into(),
        assignment: (&*member.assignment).into(),
    });
    GroupMetadataValue {
        members: members.collect(),
        protocol_type: (&*metadata.protocol_type).into(),
        generation: metadata.generation,
        protocol: metadata.protocol.as_deref().map(Into::into),
        leader: metadata.leader.as_deref().map(Into::into),
        current_state_timestamp: metadata.since,
    }
}
