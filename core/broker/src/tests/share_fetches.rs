//! Share requests for partitions that another broker leads, and with share groups switched off.
//! `node/tests/shares` has the tests that need a log and a share coordinator.

use ottla_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic,
};
use ottla_protocol::messages::{
    FeatureLevelRecord, MetadataRecord, PartitionChangeRecord, ShareFetchRequest,
    ShareFetchResponse,
};
use ottla_protocol::{ApiKey, ErrorCode, Uuid};

use super::harness::{Harness, opened, request};

/// A fetch of partition 0. After the first of a session, it also accepts offset 0.
pub fn share_fetch(topic_id: Uuid, share_session_epoch: i32) -> ShareFetchRequest<'static> {
    let accept = AcknowledgementBatch {
        first_offset: 0,
        last_offset: 0,
        acknowledge_types: vec![1],
    };
    let partitions = vec![FetchPartition {
        partition_index: 0,
        acknowledgement_batches: Vec::from_iter((share_session_epoch != 0).then_some(accept)),
    }];
    ShareFetchRequest {
        group_id: Some("g".into()),
        member_id: Some("m".into()),
        share_session_epoch,
        max_wait_ms: 500,
        max_bytes: 1 << 20,
        max_records: 10,
        topics: vec![FetchTopic {
            topic_id,
            partitions,
        }],
        ..ShareFetchRequest::default()
    }
}

pub fn set_share_version(harness: &mut Harness, feature_level: i16) {
    let name = "share.version".into();
    harness.apply(MetadataRecord::FeatureLevel(FeatureLevelRecord {
        name,
        feature_level,
    }));
}

#[test]
fn leader_change_ends_a_waiting_fetch_and_names_the_new_leader() {
    let mut harness = Harness::new();
    set_share_version(&mut harness, 1);
    let topic_id = harness.topic_on(&[1, 2], "t", 1);
    let conn = harness.connect();
    harness.send(
        conn,
        &request(ApiKey::ShareFetch, 1, 42, |w, v| {
            share_fetch(topic_id, 0).encode(w, v)
        }),
    );
    assert!(harness.frames(conn).is_empty());
    harness.apply(MetadataRecord::PartitionChange(PartitionChangeRecord {
        topic_id,
        partition_id: 0,
        leader: 2,
        ..PartitionChangeRecord::default()
    }));
    harness.turn();
    let moved = ErrorCode::NotLeaderOrFollower.code();
    answered!(
        harness,
        conn,
        ShareFetch,
        1,
        ShareFetchResponse,
        |response| {
            let partition = &response.responses[0].partitions[0];
            assert_eq!(
                (partition.error_code, partition.current_leader.leader_id),
                (moved, 2)
            );
        }
    );
    ask!(
        harness,
        conn,
        ShareFetch,
        1,
        share_fetch(topic_id, 1),
        ShareFetchResponse,
        |response| {
            let partition = &response.responses[0].partitions[0];
            assert_eq!(
                (partition.error_code, partition.acknowledge_error_code),
                (moved, moved)
            );
        }
    );
}

#[test]
fn share_fetch_names_the_command_that_enables_share_groups() {
    let mut harness = Harness::new();
    set_share_version(&mut harness, 0);
    let (topic_id, conn) = (harness.topic("t", 1), harness.connect());
    ask!(
        harness,
        conn,
        ShareFetch,
        2,
        share_fetch(topic_id, 0),
        ShareFetchResponse,
        |response| {
            assert_eq!(response.error_code, ErrorCode::UnsupportedVersion.code());
            assert!(
                response
                    .error_message
                    .is_some_and(|it| it.contains("share.version=1"))
            );
        }
    );
}
