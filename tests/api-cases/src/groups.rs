//! The requests of classic, consumer and streams groups, and of their offsets.

use super::*;

pub(super) fn of_groups(key: ApiKey, v: i16) -> Option<Case> {
    let (operation, case) = match key {
        ApiKey::ConsumerGroupHeartbeat => {
            let case = case!(
                v,
                ConsumerGroupHeartbeatRequest {
                    group_id: "g".into(),
                    subscribed_topic_names: Some(vec!["t".into()]),
                },
                ConsumerGroupHeartbeatResponse
            );
            return Some(case.needs(Read, Group).needs(Describe, Topic));
        }
        ApiKey::FindCoordinator => (
            Describe,
            case!(
                v,
                FindCoordinatorRequest {
                    key: below(v, 4, "g".into()),
                    coordinator_keys: from(v, 4, vec!["g".into()]),
                },
                FindCoordinatorResponse
            ),
        ),
        ApiKey::JoinGroup => (
            Read,
            case!(
                v,
                JoinGroupRequest {
                    group_id: "g".into()
                },
                JoinGroupResponse
            ),
        ),
        ApiKey::Heartbeat => (
            Read,
            case!(
                v,
                HeartbeatRequest {
                    group_id: "g".into()
                },
                HeartbeatResponse
            ),
        ),
        ApiKey::LeaveGroup => (
            Read,
            case!(
                v,
                LeaveGroupRequest {
                    group_id: "g".into()
                },
                LeaveGroupResponse
            ),
        ),
        ApiKey::SyncGroup => (
            Read,
            case!(
                v,
                SyncGroupRequest {
                    group_id: "g".into(),
                    protocol_type: Some("consumer".into()),
                    protocol_name: Some("range".into()),
                },
                SyncGroupResponse
            ),
        ),
        _ => return of_group_admin(key, v),
    };
    Some(case.needs(operation, Group))
}

fn of_group_admin(key: ApiKey, v: i16) -> Option<Case> {
    let (operation, case) = match key {
        ApiKey::ListGroups => {
            return Some(case!(v, ListGroupsRequest {}, ListGroupsResponse).listing());
        }
        ApiKey::DescribeGroups => (
            Describe,
            case!(
                v,
                DescribeGroupsRequest {
                    groups: vec!["g".into()]
                },
                DescribeGroupsResponse
            ),
        ),
        ApiKey::ConsumerGroupDescribe => (
            Describe,
            case!(
                v,
                ConsumerGroupDescribeRequest {
                    group_ids: vec!["g".into()]
                },
                ConsumerGroupDescribeResponse
            ),
        ),
        ApiKey::DeleteGroups => (
            Delete,
            case!(
                v,
                DeleteGroupsRequest {
                    groups_names: vec!["g".into()]
                },
                DeleteGroupsResponse
            ),
        ),
        _ => return None,
    };
    Some(case.needs(operation, Group))
}

pub(super) fn of_streams_groups(key: ApiKey, v: i16) -> Option<Case> {
    use streams_group_heartbeat_request::{Subtopology, Topology};
    Some(match key {
        ApiKey::StreamsGroupHeartbeat => {
            let subtopology = Subtopology {
                source_topics: vec!["t".into()],
                ..Subtopology::default()
            };
            let topology = Topology {
                epoch: 0,
                subtopologies: vec![subtopology],
            };
            let case = case!(
                v,
                StreamsGroupHeartbeatRequest {
                    group_id: "g".into(),
                    topology: Some(topology)
                },
                StreamsGroupHeartbeatResponse
            );
            case.needs(Read, Group).needs(Describe, Topic)
        }
        ApiKey::StreamsGroupDescribe => {
            let case = case!(
                v,
                StreamsGroupDescribeRequest {
                    group_ids: vec!["g".into()]
                },
                StreamsGroupDescribeResponse
            );
            case.needs(Describe, Group)
        }
        _ => return None,
    })
}

pub(super) fn of_offsets(key: ApiKey, v: i16) -> Option<Case> {
    Some(match key {
        ApiKey::OffsetCommit => case!(
            v,
            OffsetCommitRequest {
                group_id: "g".into(),
                topics: vec![message!(offset_commit_request::OffsetCommitRequestTopic {
                    name: "t".into(),
                    topic_id: TOPIC_ID,
                    partitions: vec![Default::default()],
                })],
            },
            OffsetCommitResponse
        )
        .needs(Read, Group)
        .needs(Read, Topic),
        ApiKey::TxnOffsetCommit => case!(
            v,
            TxnOffsetCommitRequest {
                transactional_id: "x".into(),
                group_id: "g".into(),
                topics: vec![message!(
                    txn_offset_commit_request::TxnOffsetCommitRequestTopic {
                        name: "t".into(),
                        topic_id: TOPIC_ID,
                        partitions: vec![Default::default()],
                    }
                )],
            },
            TxnOffsetCommitResponse
        )
        .needs(Write, TransactionalId)
        .needs(Read, Group)
        .needs(Read, Topic),
        ApiKey::OffsetDelete => case!(
            v,
            OffsetDeleteRequest {
                group_id: "g".into(),
                topics: vec![message!(offset_delete_request::OffsetDeleteRequestTopic {
                    name: "t".into(),
                    partitions: vec![Default::default()]
                })],
            },
            OffsetDeleteResponse
        )
        .needs(Delete, Group)
        .needs(Read, Topic),
        _ => return of_offset_fetch(key, v),
    })
}

fn of_offset_fetch(key: ApiKey, v: i16) -> Option<Case> {
    Some(match key {
        ApiKey::OffsetFetch => case!(
            v,
            OffsetFetchRequest {
                group_id: below(v, 8, "g".into()),
                topics: Some(below(
                    v,
                    8,
                    vec![message!(offset_fetch_request::OffsetFetchRequestTopic {
                        name: "t".into(),
                        partition_indexes: vec![0]
                    })]
                )),
                groups: from(
                    v,
                    8,
                    vec![message!(offset_fetch_request::OffsetFetchRequestGroup {
                        group_id: "g".into(),
                        topics: Some(vec![message!(
                            offset_fetch_request::OffsetFetchRequestTopics {
                                name: "t".into(),
                                topic_id: TOPIC_ID,
                                partition_indexes: vec![0],
                            }
                        )]),
                    })]
                ),
            },
            OffsetFetchResponse
        )
        .needs(Describe, Group)
        .needs(Describe, Topic),
        _ => return None,
    })
}
