//! Encodes consumer group requests, in any version.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::Uuid;
use ottla_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_protocol::messages::leave_group_request::MemberIdentity;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use ottla_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use ottla_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use ottla_protocol::messages::{
    DeleteGroupsRequest, DescribeGroupsRequest, FindCoordinatorRequest, HeartbeatRequest,
    JoinGroupRequest, LeaveGroupRequest, ListGroupsRequest, OffsetCommitRequest,
    OffsetDeleteRequest, OffsetFetchRequest, SyncGroupRequest,
};

use super::{Frame, by_topic};
use crate::history::Named;
use crate::history::groups::{Commit, Who};

/// The protocol type.
const CONSUMER: &str = "consumer";

impl Frame {
    /// `transactional` makes `key` a transactional id rather than a group id.
    pub fn find_coordinator(self, key: &str, transactional: bool) -> Bytes {
        let many = self.version >= 4;
        let request = FindCoordinatorRequest {
            key: Cow::Borrowed(if many { "" } else { key }),
            key_type: transactional.into(),
            coordinator_keys: Vec::from_iter(many.then_some(Cow::Borrowed(key))),
        };
        self.of(|w| request.encode(w, self.version))
    }

    pub fn join_group(
        self,
        who: &Who,
        session_timeout_ms: i32,
        rebalance_timeout_ms: i32,
        protocols: &[(Arc<str>, Bytes)],
    ) -> Bytes {
        let protocols = protocols.iter();
        let request = JoinGroupRequest {
            group_id: Cow::Borrowed(&who.group),
            session_timeout_ms,
            rebalance_timeout_ms,
            member_id: Cow::Borrowed(&who.member),
            group_instance_id: who.instance.as_deref().map(Cow::Borrowed),
            protocol_type: Cow::Borrowed(CONSUMER),
            protocols: protocols
                .map(|(name, metadata)| JoinGroupRequestProtocol {
                    name: Cow::Borrowed(name),
                    metadata: Cow::Borrowed(metadata),
                })
                .collect(),
            reason: None,
        };
        self.of(|w| request.encode(w, self.version))
    }

    pub fn sync_group(
        self,
        who: &Who,
        protocol: Option<&str>,
        assignments: &[(Arc<str>, Bytes)],
    ) -> Bytes {
        let assignments = assignments.iter();
        let request = SyncGroupRequest {
            group_id: Cow::Borrowed(&who.group),
            generation_id: who.generation,
            member_id: Cow::Borrowed(&who.member),
            group_instance_id: who.instance.as_deref().map(Cow::Borrowed),
            protocol_type: Some(Cow::Borrowed(CONSUMER)),
            protocol_name: protocol.map(Cow::Borrowed),
            assignments: assignments
                .map(|(member, assignment)| SyncGroupRequestAssignment {
                    member_id: Cow::Borrowed(member),
                    assignment: Cow::Borrowed(assignment),
                })
                .collect(),
        };
        self.of(|w| request.encode(w, self.version))
    }

    pub fn heartbeat(self, who: &Who) -> Bytes {
        let request = HeartbeatRequest {
            group_id: Cow::Borrowed(&who.group),
            generation_id: who.generation,
            member_id: Cow::Borrowed(&who.member),
            group_instance_id: who.instance.as_deref().map(Cow::Borrowed),
        };
        self.of(|w| request.encode(w, self.version))
    }

    pub fn leave_group(self, who: &Who) -> Bytes {
        let many = self.version >= 3;
        let member = MemberIdentity {
            member_id: Cow::Borrowed(&who.member),
            group_instance_id: who.instance.as_deref().map(Cow::Borrowed),
            reason: None,
        };
        let request = LeaveGroupRequest {
            group_id: Cow::Borrowed(&who.group),
            member_id: Cow::Borrowed(if many { "" } else { &who.member }),
            members: if many { vec![member] } else { Vec::new() },
        };
        self.of(|w| request.encode(w, self.version))
    }

    pub fn offset_commit(self, who: &Who, parts: &[(Named, Commit)]) -> Bytes {
        let parts = parts.iter().map(|(named, commit)| {
            let partition = OffsetCommitRequestPartition {
                partition_index: named.index,
                committed_offset: commit.offset,
                committed_leader_epoch: -1,
                committed_metadata: Some(Cow::Borrowed(&commit.metadata)),
            };
            (named, partition)
        });
        let topics = by_topic(parts).map(|(named, partitions)| OffsetCommitRequestTopic {
            name: Cow::Borrowed(&named.topic),
            topic_id: Uuid(named.id),
            partitions,
        });
        let request = OffsetCommitRequest {
            group_id: Cow::Borrowed(&who.group),
            generation_id_or_member_epoch: who.generation,
            member_id: Cow::Borrowed(&who.member),
            group_instance_id: who.instance.as_deref().map(Cow::Borrowed),
            retention_time_ms: -1,
            topics: topics.collect(),
        };
        self.of(|w| request.encode(w, self.version))
    }

    pub fn offset_fetch<'a>(
        self,
        group: &str,
        parts: Option<&'a [Named]>,
        member: Option<&Who>,
        stable: bool,
    ) -> Bytes {
        let topics = parts.map(|parts| grouped(parts).into_iter());
        let mut request = OffsetFetchRequest {
            topics: Some(Vec::new()),
            require_stable: stable && self.version >= 7,
            ..OffsetFetchRequest::default()
        };
        if self.version < 8 {
            let topic = |(named, partition_indexes): (&'a Named, _)| OffsetFetchRequestTopic {
                name: Cow::Borrowed(&named.topic),
                partition_indexes,
            };
            request.group_id = Cow::Borrowed(group);
            request.topics = topics.map(|all| all.map(topic).collect());
        } else {
            let topic = |(named, partition_indexes): (&'a Named, _)| OffsetFetchRequestTopics {
                name: Cow::Borrowed(&named.topic),
                topic_id: Uuid(named.id),
                partition_indexes,
            };
            request.groups = vec![OffsetFetchRequestGroup {
                group_id: Cow::Borrowed(group),
                topics: topics.map(|all| all.map(topic).collect()),
                member_id: member.map(|it| Cow::Borrowed(&*it.member)),
                member_epoch: member.map_or(-1, |it| it.generation),
            }];
        }
        self.of(|w| request.encode(w, self.version))
    }

    pub fn offset_delete(self, group: &str, parts: &[Named]) -> Bytes {
        let partition = |partition_index| OffsetDeleteRequestPartition { partition_index };
        let parts = parts.iter().map(|named| (named, partition(named.index)));
        let topics = by_topic(parts).map(|(named, partitions)| OffsetDeleteRequestTopic {
            name: Cow::Borrowed(&*named.topic),
            partitions,
        });
        let request = OffsetDeleteRequest {
            group_id: Cow::Borrowed(group),
            topics: topics.collect(),
        };
        self.of(|w| request.encode(w, self.version))
    }

    pub fn describe_group(self, group: &str) -> Bytes {
        let request = DescribeGroupsRequest {
            groups: vec![Cow::Borrowed(group)],
            include_authorized_operations: false,
        };
        self.of(|w| request.encode(w, self.version))
    }

    pub fn list_groups(self) -> Bytes {
        let request = ListGroupsRequest::default();
        self.of(|w| request.encode(w, self.version))
    }

    pub fn delete_group(self, group: &str) -> Bytes {
        let request = DeleteGroupsRequest {
            groups_names: vec![Cow::Borrowed(group)],
        };
        self.of(|w| request.encode(w, self.version))
    }
}

/// Groups adjacent partitions by topic.
pub(super) fn grouped(parts: &[Named]) -> Vec<(&Named, Vec<i32>)> {
    by_topic(parts.iter().map(|named| (named, named.index))).collect()
}
