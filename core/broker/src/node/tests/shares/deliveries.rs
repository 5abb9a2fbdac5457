//! Acquisition, acknowledgement, long polling and persistence.

use super::*;

#[test]
fn only_released_records_are_delivered_again() {
    let mut queue = Queue::new(1, &[]);
    let mut a = queue.join("a");
    queue.produce(0, 4);
    assert_eq!(queue.fetch(&mut a, &[]), [(0, 0, 3, 1)]);
    queue.produce(0, 1);
    let mixed = [(0, 0, 3, &[ACCEPT, RELEASE, REJECT, ACCEPT][..])];
    assert_eq!(queue.fetch(&mut a, &mixed), [(0, 1, 1, 2), (0, 4, 4, 1)]);
    queue.pass_ms(100);
    assert_eq!(queue.stored(), (1, 2));
    assert_eq!(
        queue.fetch(&mut a, &[(0, 1, 1, &[ACCEPT]), (0, 4, 4, &[ACCEPT])]),
        []
    );
    assert_eq!(queue.stored(), (5, 0));
}

#[test]
fn acknowledgement_is_confirmed_only_when_it_survives_power_loss() {
    let mut queue = Queue::new(1, &[]);
    let mut a = queue.join("a");
    queue.produce(0, 4);
    queue.fetch(&mut a, &[]);
    queue.world.held = Some(Vec::new());
    queue.start_acknowledge(&mut a, &[(0, 0, 2, &[ACCEPT, RELEASE, ACCEPT])]);
    let mut b = queue.join("b");
    queue.start_fetch(&mut b, &[]);
    assert!(!queue.has_response(a.conn) && !queue.has_response(b.conn));
    for (op, what) in queue.world.held.take().into_iter().flatten() {
        queue.world.underway.issue(op, what);
    }
    assert_eq!(queue.finish_acknowledge(&a), None);
    queue.lose_power();
    let mut c = queue.join("c");
    assert_eq!(queue.fetch(&mut c, &[]), [(0, 1, 1, 2), (0, 3, 3, 1)]);
}

#[test]
fn lock_expires_unless_renewed_and_deliveries_end_at_the_limit() {
    let mut queue = Queue::new(1, &[]);
    queue.configure("share.delivery.count.limit", "2");
    let (mut a, mut b) = (queue.join("a"), queue.join("b"));
    queue.produce(0, 2);
    queue.fetch(&mut a, &[]);
    queue.pass_ms(28_000);
    assert_eq!(queue.acknowledge(&mut a, &[(0, 1, 1, &[RENEW])]), None);
    assert_eq!(queue.fetch(&mut b, &[]), [(0, 0, 0, 2)]);
    let late = queue.acknowledge(&mut a, &[(0, 0, 1, &[ACCEPT])]);
    assert_eq!(late, Some(ErrorCode::InvalidRecordState));
    queue.configure("share.renew.acknowledge.enable", "false");
    let disabled = queue.acknowledge(&mut a, &[(0, 1, 1, &[RENEW])]);
    assert_eq!(disabled, Some(ErrorCode::InvalidRecordState));
    assert_eq!(queue.acknowledge(&mut a, &[(0, 1, 1, &[ACCEPT])]), None);
    queue.pass_ms(30_000);
    queue.pass_ms(100);
    assert_eq!(queue.stored(), (2, 0));
}

#[test]
fn waiting_fetches_are_served_in_order_of_arrival() {
    let mut queue = Queue::new(1, &[]);
    let mut members = ["c", "a", "b"].map(|id| queue.join(id));
    for member in &mut members {
        queue.start_fetch(member, &[]);
    }
    for offset in 0..6 {
        queue.produce(0, 1);
        let member = &mut members[offset as usize % 3];
        assert!(queue.has_response(member.conn));
        assert_eq!(
            queue.finish_fetch(member).acquired,
            [(0, offset, offset, 1)]
        );
        queue.start_fetch(member, &[(0, offset, offset, &[ACCEPT])]);
    }
}

#[test]
fn waiting_fetch_wakes_on_released_records_and_on_freed_capacity() {
    let mut queue = Queue::new(1, &[]);
    queue.configure("share.partition.max.record.locks", "100");
    let (mut a, mut b) = (queue.join("a"), queue.join("b"));
    queue.produce(0, 100);
    queue.produce(0, 10);
    assert_eq!(queue.fetch(&mut a, &[]), [(0, 0, 99, 1)]);
    for (batch, expected) in [
        ((0, 50, 50, &[RELEASE][..]), (0, 50, 50, 2)),
        ((0, 0, 4, &[ACCEPT]), (0, 100, 109, 1)),
    ] {
        queue.start_fetch(&mut b, &[]);
        assert!(!queue.has_response(b.conn));
        assert_eq!(queue.acknowledge(&mut a, &[batch]), None);
        assert!(queue.has_response(b.conn));
        assert_eq!(queue.finish_fetch(&b).acquired, [expected]);
    }
}

#[test]
fn limited_fetches_rotate_through_the_partitions() {
    let mut queue = Queue::new(3, &[]);
    let mut a = queue.join("a");
    assert_eq!(queue.fetch(&mut a, &[]), []);
    (0..3).for_each(|index| queue.produce(index, 10));
    (a.request.max_records, a.request.share_acquire_mode) = (4, 1);
    for expected in [(0, 0, 3, 1), (1, 0, 3, 1), (2, 0, 3, 1), (0, 4, 7, 1)] {
        assert_eq!(queue.fetch(&mut a, &[]), [expected]);
    }
    (a.request.max_records, a.request.share_acquire_mode) = (7, 0);
    assert_eq!(queue.fetch(&mut a, &[]), [(1, 4, 9, 1), (2, 4, 9, 1)]);
    queue.produce(1, 10);
    for max_bytes in [1, 1_500] {
        (a.request.max_records, a.request.max_bytes) = (500, max_bytes);
        queue.produce(2, 10);
        assert_eq!(
            queue.fetch(&mut a, &[]).len(),
            1,
            "one batch of {max_bytes} bytes"
        );
    }
}

#[test]
fn fetch_waits_for_min_bytes_without_locking_records() {
    let mut queue = Queue::new(2, &[]);
    let (mut a, mut b) = (queue.join("a"), queue.join("b"));
    a.request.min_bytes = 1_000;
    queue.produce(0, 1);
    queue.start_fetch(&mut a, &[]);
    assert_eq!(queue.fetch(&mut b, &[]), [(0, 0, 0, 1)]);
    queue.produce(0, 5);
    assert!(!queue.has_response(a.conn));
    queue.produce(1, 5);
    assert!(queue.has_response(a.conn));
    assert_eq!(
        queue.finish_fetch(&a).acquired,
        [(0, 1, 5, 1), (1, 0, 4, 1)]
    );
    queue.produce(1, 1);
    assert_eq!(queue.fetch(&mut a, &[]), [(1, 5, 5, 1)]);
}

#[test]
fn offset_reset_is_applied_once_and_stored_before_any_delivery() {
    let strategies = [
        ("latest", 2),
        ("earliest", 0),
        ("by_duration:PT30S", 1),
        ("by_duration:PT0.1S", 2),
    ];
    for (strategy, start) in strategies {
        let mut queue = Queue::uninitialized(1, &[]);
        queue.configure("share.auto.offset.reset", strategy);
        queue.produce(0, 1);
        queue.pass_ms(60_000);
        queue.produce(0, 1);
        queue.pass_ms(1_000);
        queue.initialize(1, -1);
        let mut a = queue.join("a");
        queue.fetch(&mut a, &[]);
        queue.produce(0, 1);
        queue.lose_power();
        let mut b = queue.join("b");
        assert_eq!(queue.fetch(&mut b, &[]), [(0, start, 2, 1)], "{strategy}");
    }
}

#[test]
fn new_group_starts_at_the_first_record_by_default() {
    let mut queue = Queue::uninitialized(1, &[]);
    queue.produce(0, 2);
    queue.initialize(1, -1);
    let mut a = queue.join("a");
    assert_eq!(queue.fetch(&mut a, &[]), [(0, 0, 1, 1)]);
}

#[test]
fn deleted_records_do_not_block_the_start_offset() {
    let mut queue = Queue::new(1, &[]);
    let mut a = queue.join("a");
    queue.produce(0, 2);
    queue.fetch(&mut a, &[]);
    queue.produce(0, 8);
    queue.delete_records(7);
    assert_eq!(
        queue.fetch(&mut a, &[(0, 0, 1, &[RELEASE, ACCEPT])]),
        [(0, 7, 9, 1)]
    );
    assert_eq!(queue.acknowledge(&mut a, &[(0, 8, 8, &[ACCEPT])]), None);
    assert_eq!(queue.stored(), (7, 1));
}

#[test]
fn deleting_locked_records_frees_a_full_window() {
    let mut queue = Queue::new(1, &[]);
    queue.configure("share.partition.max.record.locks", "100");
    let (mut a, mut b) = (queue.join("a"), queue.join("b"));
    (0..3).for_each(|_| queue.produce(0, 100));
    assert_eq!(queue.fetch(&mut a, &[]), [(0, 0, 99, 1)]);
    queue.start_fetch(&mut b, &[]);
    queue.delete_records(290);
    assert_eq!(queue.finish_fetch(&b).acquired, [(0, 290, 299, 1)]);
    assert_eq!(queue.stored(), (290, 0));
    assert_eq!(queue.acknowledge(&mut a, &[(0, 0, 99, &[ACCEPT])]), None);
}

#[test]
fn locks_survive_a_reassignment_that_keeps_the_leader() {
    use alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
    let mut queue = Queue::new(1, &[]);
    queue.world = controlled_shutdown::Two::join(queue.world).world;
    let (mut a, mut b) = (queue.join("a"), queue.join("b"));
    queue.produce(0, 2);
    queue.fetch(&mut a, &[]);
    for replicas in [Some(vec![1, 2]), None] {
        let partitions = vec![ReassignablePartition {
            partition_index: 0,
            replicas,
        }];
        let request = AlterPartitionReassignmentsRequest {
            topics: vec![ReassignableTopic {
                name: "t".into(),
                partitions,
            }],
            ..AlterPartitionReassignmentsRequest::default()
        };
        queue.call(ApiKey::AlterPartitionReassignments, |w, v| {
            request.encode(w, v)
        });
    }
    let partition = queue.world.broker.image().partition(queue.topic_id, 0);
    assert_eq!(partition.expect("it exists").leader_epoch.0, 1);
    queue.produce(0, 1);
    assert_eq!(queue.fetch(&mut b, &[]), [(0, 2, 2, 1)]);
    assert_eq!(queue.acknowledge(&mut a, &[(0, 0, 1, &[ACCEPT])]), None);
}

#[test]
fn new_member_sees_reset_offsets_and_stale_acknowledgements_are_fenced() {
    let mut queue = Queue::new(1, &[]);
    let (mut a, mut b) = (queue.join("a"), queue.join("b"));
    queue.produce(0, 4);
    queue.fetch(&mut a, &[]);
    queue.acknowledge(&mut a, &[(0, 0, 3, &[ACCEPT])]);
    queue.initialize(2, 1);
    assert_eq!(queue.fetch(&mut b, &[]), [(0, 1, 3, 1)]);
    queue.initialize(3, 2);
    let fenced = queue.acknowledge(&mut b, &[(0, 1, 3, &[ACCEPT])]);
    assert_eq!(fenced, Some(ErrorCode::NotLeaderOrFollower));
    assert_eq!(queue.fetch(&mut b, &[]), [(0, 2, 3, 1)]);
}

#[test]
fn existing_session_sees_a_reset_that_repeats_the_state_epoch() {
    let mut queue = Queue::new(1, &[]);
    let mut a = queue.join("a");
    queue.produce(0, 4);
    queue.fetch(&mut a, &[]);
    queue.acknowledge(&mut a, &[(0, 0, 3, &[ACCEPT])]);
    queue.initialize(1, 2);
    queue.pass_ms(crate::limits::SHARE_REVALIDATION_MS);
    assert_eq!(queue.fetch(&mut a, &[]), [(0, 2, 3, 1)]);
}

#[test]
fn idle_share_partition_is_evicted_and_loaded_again() {
    let mut queue = Queue::new(1, &[]);
    let mut a = queue.join("a");
    queue.produce(0, 2);
    queue.fetch(&mut a, &[]);
    queue.acknowledge(&mut a, &[(0, 0, 1, &[RELEASE, ACCEPT])]);
    for _ in 0..3 {
        queue.pass_ms(crate::limits::SHARE_IDLE_MS / 2);
    }
    let front = queue.world.broker.front.as_ref().expect("it serves");
    assert_eq!(front.context.shares.deadline(), None);
    assert_eq!(queue.fetch(&mut a, &[]), [(0, 0, 0, 2)]);
}

#[test]
fn backlog_on_disk_is_shared_without_duplicates() {
    let mut queue = Queue::new(1, &[]);
    (0..30).for_each(|_| queue.produce(0, 100));
    queue.lose_power();
    let mut members = ["a", "b"].map(|id| queue.join(id));
    for round in 0..6 {
        let (member, first) = (&mut members[round as usize % 2], round * 500);
        let previous = [(0, first - 1_000, first - 501, &[ACCEPT][..])];
        let previous = if round < 2 { &[] } else { &previous[..] };
        assert_eq!(queue.fetch(member, previous), [(0, first, first + 499, 1)]);
    }
}

#[test]
fn fetch_responds_while_its_read_waits_for_the_disk_and_the_next_fetch_gets_the_records() {
    let mut queue = Queue::new(1, &[]);
    let mut a = queue.join("a");
    queue.produce(0, 1);
    queue.fetch(&mut a, &[]);
    queue.produce(0, 1);
    queue.world.held = Some(Vec::new());
    queue.produce_with_acks(0, 1, 1);
    assert_eq!(queue.fetch(&mut a, &[]), []);
    queue.start_fetch(&mut a, &[]);
    for (op, what) in queue.world.held.take().into_iter().flatten() {
        queue.world.underway.issue(op, what);
    }
    assert_eq!(queue.finish_fetch(&a).acquired, [(0, 1, 2, 1)]);
}

#[test]
fn read_that_waits_for_response_memory_resumes() {
    // Each response fills the pool until it is sent.
    let mut queue = Queue::new(1, &[("queued.max.response.bytes", "1")]);
    let mut a = queue.join("a");
    queue.fetch(&mut a, &[]);
    queue.start_fetch(&mut a, &[]);
    queue.produce(0, 1);
    assert_eq!(queue.finish_fetch(&a).acquired, [(0, 0, 0, 1)]);
}
