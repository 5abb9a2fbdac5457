//! The share group APIs that the front validates or assembles from several sources.

use std::collections::VecDeque;
use std::sync::Arc;

use ottla_coordinator::{Response, ShareGroupResponse, StatePartitions, share};
use ottla_machine::{LeaderEpoch, Offset};
use ottla_protocol::messages::alter_share_group_offsets_request::*;
use ottla_protocol::messages::describe_share_group_offsets_request::*;
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, ErrorCode};
use ottla_shard::{Answer, PartitionId, ShardReply};

use super::harness::{Harness, opened, request};

fn enabled() -> Harness {
    let mut harness = Harness::new();
    harness.feature("share.version", 1);
    harness
}

/// Replaces the shard's held results, and delivers them. Later results are held again.
fn respond(harness: &mut Harness, mut answer: impl FnMut() -> Answer) {
    let mut held = harness.held.replace(VecDeque::new()).unwrap_or_default();
    for reply in &mut held {
        if let ShardReply::Answer(_, it) = reply {
            *it = answer();
        }
    }
    harness.tell(held.into());
    harness.turn();
}

#[test]
fn invalid_heartbeats_do_not_reach_the_coordinator() {
    let mut harness = enabled();
    harness.topic("__consumer_offsets", 1);
    let conn = harness.connect();
    let valid = ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".repeat(36).into(),
        subscribed_topic_names: Some(vec!["t".into()]),
        ..Default::default()
    };
    let error = |harness: &mut Harness, change: fn(&mut ShareGroupHeartbeatRequest<'_>)| {
        let mut heartbeat = valid.clone();
        change(&mut heartbeat);
        let code = ask!(
            harness,
            conn,
            ShareGroupHeartbeat,
            1,
            heartbeat,
            ShareGroupHeartbeatResponse,
            |it| it.error_code
        );
        ErrorCode::from_code(code).unwrap()
    };
    assert_eq!(error(&mut harness, |_| ()), ErrorCode::NotCoordinator);
    let invalid: [fn(&mut ShareGroupHeartbeatRequest<'_>); 6] = [
        |it| it.group_id = " ".into(),
        |it| it.member_id = "".into(),
        |it| it.member_id.to_mut().push('m'),
        |it| it.rack_id = Some("".into()),
        |it| it.member_epoch = -2,
        |it| it.subscribed_topic_names = Some(Vec::new()),
    ];
    for change in invalid {
        assert_eq!(error(&mut harness, change), ErrorCode::InvalidRequest);
    }
    harness.feature("share.version", 0);
    assert_eq!(error(&mut harness, |_| ()), ErrorCode::UnsupportedVersion);
}

#[test]
fn altering_offsets_reports_each_partition() {
    let mut harness = enabled();
    harness.topic("__consumer_offsets", 1);
    let id = harness.topic("t", 3);
    let partitions =
        [(0, 5), (1, 5), (2, -2), (3, 5), (-1, 5)].map(|(partition_index, start_offset)| {
            AlterShareGroupOffsetsRequestPartition {
                partition_index,
                start_offset,
            }
        });
    let topics =
        [("t", 5), ("missing", 1)].map(|(name, count)| AlterShareGroupOffsetsRequestTopic {
            topic_name: name.into(),
            partitions: partitions[..count].to_vec(),
        });
    let alter = AlterShareGroupOffsetsRequest {
        group_id: "g".into(),
        topics: topics.into(),
    };
    let conn = harness.connect();
    harness.held = Some(VecDeque::new());
    let key = ApiKey::AlterShareGroupOffsets;
    harness.send(conn, &request(key, 0, 42, |w, v| alter.encode(w, v)));
    let failures = [((id, 1), (ErrorCode::CoordinatorNotAvailable, None))];
    let altered = Response::Share(ShareGroupResponse::OffsetsAltered(failures.into()));
    respond(&mut harness, || Answer::Group(altered.clone()));
    answered!(
        harness,
        conn,
        AlterShareGroupOffsets,
        0,
        AlterShareGroupOffsetsResponse,
        |it| {
            let partitions = it.responses.iter().flat_map(|it| &it.partitions);
            assert_eq!(
                partitions.map(|it| it.error_code).collect::<Vec<_>>(),
                [0, 15, 42, 3, 42, 3]
            );
        }
    );
}

#[test]
fn lag_combines_the_share_state_with_local_and_remote_end_offsets() {
    let mut harness = enabled();
    harness.topic("__consumer_offsets", 1);
    harness.topic("__share_group_state", 1);
    let (local, remote) = (harness.topic("a", 1), harness.topic_on(&[2], "b", 2));
    let groups = vec![DescribeShareGroupOffsetsRequestGroup {
        group_id: "g".into(),
        topics: None,
    }];
    let describe = DescribeShareGroupOffsetsRequest { groups };
    let conn = harness.connect();
    harness.held = Some(VecDeque::new());
    let key = ApiKey::DescribeShareGroupOffsets;
    harness.send(conn, &request(key, 1, 42, |w, v| describe.encode(w, v)));
    let initialized = [
        (local, ("a".into(), [0].into())),
        (remote, ("b".into(), [0, 1].into())),
    ];
    let state = Arc::new(StatePartitions {
        initialized: initialized.into(),
        ..Default::default()
    });
    let listed = Response::Share(ShareGroupResponse::Partitions(state));
    respond(&mut harness, || Answer::Group(listed.clone()));
    respond(&mut harness, || {
        Answer::ShareState(share::Response::Summary {
            state_epoch: 2,
            leader_epoch: LeaderEpoch(0),
            start_offset: Offset(10),
            delivery_complete_count: 3,
        })
    });
    respond(&mut harness, || Answer::Offset {
        timestamp: -1,
        offset: Offset(20),
        leader_epoch: LeaderEpoch(0),
    });
    let query = harness
        .front
        .context
        .end_offset_requests
        .pop_front()
        .unwrap();
    let (topic_id, index) = (remote, 1);
    let offsets = [(PartitionId { topic_id, index }, Offset(50))];
    harness.front.on_end_offsets(harness.now, &query, &offsets);
    harness.turn();
    answered!(
        harness,
        conn,
        DescribeShareGroupOffsets,
        1,
        DescribeShareGroupOffsetsResponse,
        |it| {
            let partitions = it.groups[0].topics.iter().flat_map(|it| &it.partitions);
            let found: Vec<_> = partitions.map(|it| (it.start_offset, it.lag)).collect();
            assert_eq!(found, [(10, 7), (10, -1), (10, 37)]);
        }
    );
}

#[test]
fn duplicate_partitions_are_queried_once() {
    let mut harness = enabled();
    harness.topic("__share_group_state", 1);
    harness.topic("t", 2);
    let groups = ["g", "", "g"].map(|id| DescribeShareGroupOffsetsRequestGroup {
        group_id: id.into(),
        topics: Some(vec![DescribeShareGroupOffsetsRequestTopic {
            topic_name: "t".into(),
            partitions: vec![0, 0, 2, 1, 0],
        }]),
    });
    let groups = groups.into();
    let describe = DescribeShareGroupOffsetsRequest { groups };
    let conn = harness.connect();
    harness.held = Some(VecDeque::new());
    let key = ApiKey::DescribeShareGroupOffsets;
    harness.send(conn, &request(key, 0, 42, |w, v| describe.encode(w, v)));
    let mut start = 0;
    respond(&mut harness, || {
        start += 10;
        Answer::ShareState(share::Response::Summary {
            state_epoch: 2,
            leader_epoch: LeaderEpoch(0),
            start_offset: Offset(start),
            delivery_complete_count: 0,
        })
    });
    answered!(
        harness,
        conn,
        DescribeShareGroupOffsets,
        0,
        DescribeShareGroupOffsetsResponse,
        |it| {
            assert_eq!(it.groups[1].error_code, ErrorCode::InvalidGroupId.code());
            for group in [&it.groups[0], &it.groups[2]] {
                let partitions = group.topics[0].partitions.iter();
                let starts: Vec<_> = partitions.map(|it| it.start_offset).collect();
                assert_eq!(starts, [10, 10, -1, 20, 10]);
            }
        }
    );
}

#[test]
fn describing_offsets_is_limited_per_request() {
    let mut harness = enabled();
    let group = |count| DescribeShareGroupOffsetsRequestGroup {
        group_id: "g".into(),
        topics: Some(vec![DescribeShareGroupOffsetsRequestTopic {
            topic_name: "missing".into(),
            partitions: vec![0; count],
        }]),
    };
    let groups = vec![group(1), group(crate::limits::SHARE_OFFSETS_DESCRIBED)];
    let describe = DescribeShareGroupOffsetsRequest { groups };
    let conn = harness.connect();
    ask!(
        harness,
        conn,
        DescribeShareGroupOffsets,
        0,
        describe,
        DescribeShareGroupOffsetsResponse,
        |it| {
            assert_eq!(it.groups[0].topics[0].partitions[0].start_offset, -1);
            assert_eq!(it.groups[1].error_code, ErrorCode::InvalidRequest.code());
        }
    );
}
