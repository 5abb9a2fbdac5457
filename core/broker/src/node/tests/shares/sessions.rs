//! Share sessions, invalid requests, quotas and shutdown.

use ErrorCode::{
    InvalidRecordState, InvalidRequest, InvalidShareSessionEpoch, ShareSessionNotFound,
};

use super::*;

#[test]
fn session_epochs_are_validated() {
    let mut queue = Queue::new(1, &[]);
    let mut a = queue.join("a");
    a.request.max_wait_ms = 0;
    for (epoch, expected) in [
        (1, Some(ShareSessionNotFound)),
        (-1, Some(ShareSessionNotFound)),
        (0, None),
        (2, Some(InvalidShareSessionEpoch)),
        (-2, Some(InvalidShareSessionEpoch)),
        (1, None),
        (-1, None),
        (2, Some(ShareSessionNotFound)),
    ] {
        a.epoch = epoch;
        assert_eq!(
            queue.try_fetch(&mut a, &[]).errors.pop(),
            expected,
            "{epoch}"
        );
    }
    a.epoch = 0;
    assert_eq!(
        queue.acknowledge(&mut a, &[]),
        Some(InvalidShareSessionEpoch)
    );
    a.epoch = 0;
    assert_eq!(
        queue.try_fetch(&mut a, &[(0, 0, 0, &[ACCEPT])]).errors,
        [InvalidRequest]
    );
}

#[test]
fn closing_or_disconnecting_releases_only_that_members_records() {
    let mut queue = Queue::new(1, &[]);
    let [mut a, mut b, mut c] = ["a", "b", "c"].map(|id| queue.join(id));
    for member in [&mut a, &mut b, &mut c] {
        queue.produce(0, 2);
        queue.fetch(member, &[]);
    }
    c.epoch = -1;
    assert_eq!(queue.acknowledge(&mut c, &[(0, 4, 4, &[ACCEPT])]), None);
    assert_eq!(queue.fetch(&mut a, &[]), [(0, 5, 5, 2)]);
    queue.start_fetch(&mut b, &[]);
    queue.disconnect(&b);
    assert_eq!(queue.fetch(&mut a, &[]), [(0, 2, 3, 2)]);
}

#[test]
fn member_that_reconnects_keeps_its_new_session_and_its_locks() {
    let mut queue = Queue::new(1, &[]);
    let (mut old, mut new) = (queue.join("a"), queue.join("a"));
    queue.produce(0, 1);
    queue.fetch(&mut old, &[]);
    queue.start_fetch(&mut old, &[]);
    queue.start_fetch(&mut new, &[]);
    queue.produce(0, 1);
    assert_eq!(queue.finish_fetch(&old), Fetched::default());
    assert_eq!(queue.finish_fetch(&new).acquired, [(0, 1, 1, 1)]);
    queue.disconnect(&old);
    assert_eq!(queue.acknowledge(&mut new, &[(0, 0, 1, &[ACCEPT])]), None);
}

#[test]
fn forgotten_partition_is_not_fetched_but_can_be_acknowledged() {
    let mut queue = Queue::new(1, &[]);
    let mut a = queue.join("a");
    queue.produce(0, 1);
    queue.fetch(&mut a, &[]);
    queue.produce(0, 1);
    let (topic_id, partitions) = (queue.topic_id, vec![0]);
    a.request.forgotten_topics_data = vec![share_fetch_request::ForgottenTopic {
        topic_id,
        partitions,
    }];
    assert_eq!(queue.fetch(&mut a, &[(0, 0, 0, &[ACCEPT])]), []);
    assert_eq!(queue.stored(), (1, 0));
}

#[test]
fn session_limits_are_reported_after_the_wait() {
    let mut queue = Queue::new(
        1,
        &[
            ("group.share.max.share.sessions", "1"),
            ("group.share.max.size", "1"),
        ],
    );
    let (mut a, mut b) = (queue.join("a"), queue.join("b"));
    queue.fetch(&mut a, &[]);
    queue.start_fetch(&mut b, &[]);
    assert!(!queue.has_response(b.conn));
    assert_eq!(
        queue.finish_fetch(&b).errors,
        [ErrorCode::ShareSessionLimitReached]
    );
    queue.disconnect(&a);
    (b.epoch, queue.partitions) = (0, crate::limits::SHARE_SESSION_PARTITIONS as i32 + 1);
    assert_eq!(
        queue.try_fetch(&mut b, &[]).errors,
        [ErrorCode::ShareSessionLimitReached]
    );
    (b.epoch, queue.partitions) = (0, 1);
    assert_eq!(queue.fetch(&mut b, &[]), []);
}

#[test]
fn invalid_acknowledgements_change_nothing() {
    let mut queue = Queue::new(1, &[]);
    let mut a = queue.join("a");
    queue.produce(0, 3);
    queue.fetch(&mut a, &[]);
    let valid: Batch<'_> = (0, 0, 0, &[ACCEPT]);
    let invalid: [(Batch<'_>, ErrorCode); 10] = [
        ((0, 2, 1, &[ACCEPT]), InvalidRequest),
        ((0, -1, 1, &[ACCEPT]), InvalidRequest),
        ((0, i64::MIN, i64::MAX, &[ACCEPT, ACCEPT]), InvalidRequest),
        ((0, 1, i64::MAX, &[ACCEPT]), InvalidRequest),
        ((0, 1, 3, &[ACCEPT]), InvalidRequest),
        ((0, 1, 1, &[]), InvalidRequest),
        ((0, 1, 1, &[ACCEPT, ACCEPT]), InvalidRequest),
        ((0, 1, 2, &[ACCEPT, 5]), InvalidRequest),
        ((0, 1, 1, &[RENEW]), InvalidRequest),
        ((0, 0, 1, &[REJECT]), InvalidRecordState),
    ];
    a.request.max_wait_ms = 0;
    for (batch, expected) in invalid {
        let fetched = queue.try_fetch(&mut a, &[valid, batch]);
        assert_eq!(
            (fetched.acknowledge_errors, fetched.errors),
            (vec![expected], vec![]),
            "{batch:?}"
        );
    }
    assert_eq!(queue.stored().0, 0);
    assert_eq!(queue.acknowledge(&mut a, &[(0, 0, 2, &[ACCEPT])]), None);
}

#[test]
fn invalid_fetches_get_kafkas_errors() {
    let mut queue = Queue::new(1, &[]);
    for id in ["", "a member id of thirty-seven characters"] {
        let mut member = queue.join(id);
        assert_eq!(queue.try_fetch(&mut member, &[]).errors, [InvalidRequest]);
    }
    let (mut renewing, mut unknown_mode, mut a) =
        (queue.join("a"), queue.join("a"), queue.join("a"));
    renewing.request.is_renew_ack = true;
    unknown_mode.request.share_acquire_mode = 2;
    for member in [&mut renewing, &mut unknown_mode] {
        assert_eq!(queue.try_fetch(member, &[]).errors, [InvalidRequest]);
    }
    queue.produce(0, 1);
    queue.partitions = 2;
    let fetched = queue.try_fetch(&mut a, &[]);
    assert_eq!(fetched.errors, [ErrorCode::UnknownTopicOrPartition]);
    assert_eq!(fetched.acquired, [(0, 0, 0, 1)]);
    (a.epoch, queue.topic_id, queue.partitions) = (0, Uuid([5; 16]), 1);
    assert_eq!(
        queue.try_fetch(&mut a, &[]).errors,
        [ErrorCode::UnknownTopicId]
    );
}

#[test]
fn fetch_fails_until_the_state_is_initialized() {
    let mut queue = Queue::uninitialized(1, &[]);
    let mut a = queue.join("a");
    queue.produce(0, 1);
    assert_eq!(
        queue.try_fetch(&mut a, &[]).errors,
        [ErrorCode::UnknownServerError]
    );
    queue.initialize(1, 0);
    assert_eq!(queue.fetch(&mut a, &[]), [(0, 0, 0, 1)]);
}

#[test]
fn deleting_the_topic_ends_a_waiting_fetch() {
    let mut queue = Queue::new(1, &[]);
    let mut a = queue.join("a");
    queue.start_fetch(&mut a, &[]);
    let topic = delete_topics_request::DeleteTopicState {
        name: None,
        topic_id: queue.topic_id,
    };
    let request = DeleteTopicsRequest {
        topics: vec![topic],
        timeout_ms: WAIT_MS,
        ..DeleteTopicsRequest::default()
    };
    queue.call(ApiKey::DeleteTopics, |w, v| request.encode(w, v));
    assert!(queue.has_response(a.conn));
    assert_eq!(
        queue.finish_fetch(&a).errors,
        [ErrorCode::UnknownTopicOrPartition]
    );
}

#[test]
fn throttled_member_acknowledges_but_acquires_nothing() {
    let mut queue = Queue::new(1, &[]);
    queue.limit_bytes_per_second(100.0);
    let mut a = queue.join("a");
    (0..2).for_each(|_| queue.produce(0, 50));
    assert_eq!(queue.fetch(&mut a, &[]), [(0, 0, 49, 1)]);
    let fetched = queue.try_fetch(&mut a, &[(0, 0, 49, &[ACCEPT])]);
    assert!(
        fetched.acquired.is_empty() && 0 < fetched.throttle_time_ms,
        "{fetched:?}"
    );
    assert_eq!(queue.stored(), (50, 0));
}

#[test]
fn shutdown_delivers_the_acknowledgement_results_of_a_waiting_fetch() {
    let mut queue = Queue::new(1, &[]);
    let mut a = queue.join("a");
    queue.produce(0, 1);
    queue.fetch(&mut a, &[]);
    a.request.max_wait_ms = i32::MAX;
    queue.start_fetch(&mut a, &[(0, 0, 0, &[ACCEPT])]);
    assert_eq!(queue.world.stop(), stopped(true));
    assert_eq!(queue.finish_fetch(&a), Fetched::default());
}
