//! How the front translates a coordinator's responses.

use std::collections::VecDeque;

use ottla_coordinator::{FetchedOffset, Response};
use ottla_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use ottla_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use ottla_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribeGroupsRequest,
    DescribeGroupsResponse, MetadataRecord, OffsetFetchRequest, OffsetFetchResponse,
    RemoveTopicRecord, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse, SyncGroupRequest,
    SyncGroupResponse, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use ottla_protocol::{ApiKey, ErrorCode};
use ottla_shard::{Answer, ShardReply};

use super::harness::{Harness, opened, request};

#[test]
fn topic_deleted_during_a_request_does_not_affect_other_offsets() {
    let mut harness = Harness::new();
    harness.topic("__consumer_offsets", 1);
    let topics = ["gone", "there"].map(|name| (name, harness.topic(name, 1)));
    let group = OffsetFetchRequestGroup {
        group_id: "g".into(),
        topics: Some(
            topics
                .map(|(_, topic_id)| OffsetFetchRequestTopics {
                    topic_id,
                    partition_indexes: vec![0],
                    ..Default::default()
                })
                .into(),
        ),
        ..Default::default()
    };
    let asked = OffsetFetchRequest {
        groups: vec![group],
        ..Default::default()
    };
    let conn = harness.connect();
    harness.held = Some(VecDeque::new());
    let frame = request(ApiKey::OffsetFetch, 10, 42, |w, v| asked.encode(w, v));
    harness.send(conn, &frame);

    let committed = [("gone", 5), ("there", 7)].map(|(name, offset)| {
        let fetched = FetchedOffset {
            offset,
            ..FetchedOffset::none()
        };
        (name.into(), vec![(0, Ok(fetched))])
    });
    for tell in harness.held.iter_mut().flatten() {
        if let ShardReply::Answer(_, answer) = tell {
            *answer = Answer::Group(Response::Offsets(committed.clone().into()));
        }
    }
    let topic_id = topics[0].1;
    harness.apply(MetadataRecord::RemoveTopic(RemoveTopicRecord { topic_id }));
    harness.release(false);
    answered!(
        harness,
        conn,
        OffsetFetch,
        10,
        OffsetFetchResponse,
        |answer| {
            let partitions = answer.groups[0].topics.iter().map(|topic| {
                let partition = &topic.partitions[0];
                (
                    topic.topic_id,
                    partition.error_code,
                    partition.committed_offset,
                )
            });
            let unknown = ErrorCode::UnknownTopicId.code();
            let wanted = [(topic_id, unknown, -1), (topics[1].1, 0, 7)];
            assert_eq!(partitions.collect::<Vec<_>>(), wanted);
        }
    );
}

#[test]
fn marker_for_a_loading_group_partition_gets_a_retriable_error() {
    let mut harness = Harness::new();
    harness.topic("__consumer_offsets", 1);
    let conn = harness.connect();
    harness.held = Some(VecDeque::new());
    let marked = WriteTxnMarkersRequest {
        markers: vec![WritableTxnMarker {
            topics: vec![WritableTxnMarkerTopic {
                name: "__consumer_offsets".into(),
                partition_indexes: vec![0],
            }],
            ..Default::default()
        }],
    };
    let frame = request(ApiKey::WriteTxnMarkers, 1, 42, |w, v| marked.encode(w, v));
    harness.send(conn, &frame);
    for tell in harness.held.iter_mut().flatten() {
        if let ShardReply::Answer(_, Answer::Refused(refused)) = tell {
            refused.error = ErrorCode::CoordinatorLoadInProgress;
        }
    }
    harness.release(false);
    answered!(
        harness,
        conn,
        WriteTxnMarkers,
        1,
        WriteTxnMarkersResponse,
        |answer| {
            let told = answer.markers[0].topics[0].partitions[0].error_code;
            assert_eq!(told, ErrorCode::NotLeaderOrFollower.code());
        }
    );
}

#[test]
fn repeated_group_is_described_once() {
    let mut harness = Harness::new();
    harness.feature("group.version", 1);
    harness.feature("streams.version", 1);
    let conn = harness.connect();
    let ids = || vec!["g".into(), "g".into(), "h".into(), "g".into()];
    let classic = DescribeGroupsRequest {
        groups: ids(),
        ..Default::default()
    };
    ask!(
        harness,
        conn,
        DescribeGroups,
        5,
        classic,
        DescribeGroupsResponse,
        |it| assert!(it.groups.iter().map(|it| &*it.group_id).eq(["g", "h"]))
    );
    let consumers = ConsumerGroupDescribeRequest {
        group_ids: ids(),
        ..Default::default()
    };
    ask!(
        harness,
        conn,
        ConsumerGroupDescribe,
        1,
        consumers,
        ConsumerGroupDescribeResponse,
        |it| assert!(it.groups.iter().map(|it| &*it.group_id).eq(["g", "h"]))
    );
    let streams = StreamsGroupDescribeRequest {
        group_ids: ids(),
        ..Default::default()
    };
    ask!(
        harness,
        conn,
        StreamsGroupDescribe,
        0,
        streams,
        StreamsGroupDescribeResponse,
        |it| assert!(it.groups.iter().map(|it| &*it.group_id).eq(["g", "h"]))
    );
}

#[test]
fn repeated_groups_and_partitions_are_fetched_once() {
    let mut harness = Harness::new();
    harness.topic("__consumer_offsets", 1);
    let group = |partitions: Option<&[i32]>| OffsetFetchRequestGroup {
        group_id: "g".into(),
        topics: partitions.map(|it| {
            vec![OffsetFetchRequestTopics {
                name: "t".into(),
                partition_indexes: it.to_vec(),
                ..Default::default()
            }]
        }),
        ..Default::default()
    };
    let fetch = OffsetFetchRequest {
        groups: [None, Some(&[0, 0][..]), None, Some(&[1, 0])]
            .map(group)
            .into(),
        ..Default::default()
    };
    let conn = harness.connect();
    harness.held = Some(VecDeque::new());
    harness.send(
        conn,
        &request(ApiKey::OffsetFetch, 8, 42, |w, v| fetch.encode(w, v)),
    );
    for reply in harness.held.iter_mut().flatten() {
        if let ShardReply::Answer(_, answer) = reply {
            *answer = Answer::Group(Response::Offsets(Vec::new()));
        }
    }
    harness.release(false);
    answered!(harness, conn, OffsetFetch, 8, OffsetFetchResponse, |it| {
        assert_eq!(it.groups.len(), 3);
        let topics = it.groups.iter().flat_map(|it| &it.topics);
        let partitions = topics.flat_map(|it| &it.partitions);
        assert!(partitions.map(|it| it.partition_index).eq([0, 1]));
    });
}

#[test]
fn sync_group_tells_a_member_of_a_loading_group_to_rejoin() {
    let mut harness = Harness::new();
    harness.topic("__consumer_offsets", 1);
    let conn = harness.connect();
    harness.held = Some(VecDeque::new());
    let sync = SyncGroupRequest {
        group_id: "g".into(),
        ..Default::default()
    };
    let frame = request(ApiKey::SyncGroup, 3, 42, |w, v| sync.encode(w, v));
    harness.send(conn, &frame);
    for reply in harness.held.iter_mut().flatten() {
        if let ShardReply::Answer(_, answer) = reply {
            *answer = Answer::Group(Response::Refused(ErrorCode::CoordinatorLoadInProgress));
        }
    }
    harness.release(false);
    answered!(harness, conn, SyncGroup, 3, SyncGroupResponse, |it| {
        assert_eq!(it.error_code, ErrorCode::RebalanceInProgress.code());
    });
}
