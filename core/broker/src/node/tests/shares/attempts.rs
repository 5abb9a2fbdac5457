//! A record is exhausted only if nothing else explains the failure of its last attempt.

use super::*;

const LIMIT: &str = "share.delivery.count.limit";

/// A queue whose member holds the last attempt of offset 0. Offset 1 has got this acknowledgement.
fn on_last_attempt(other: i8) -> (Queue, Consumer) {
    let mut queue = Queue::new(1, &[]);
    queue.configure(LIMIT, "2");
    let mut a = queue.join("a");
    queue.produce(0, 2);
    queue.fetch(&mut a, &[]);
    assert_eq!(
        queue.acknowledge(&mut a, &[(0, 0, 1, &[RELEASE, other])]),
        None
    );
    assert_eq!(queue.fetch(&mut a, &[]), [(0, 0, 0, 2)]);
    (queue, a)
}

#[track_caller]
fn assert_repeated(mut queue: Queue) {
    let mut b = queue.join("b");
    assert_eq!(queue.fetch(&mut b, &[]), [(0, 0, 0, 2)]);
}

#[test]
fn poison_record_is_the_only_one_exhausted_in_all_partitions() {
    for limit in [2, 3, 5] {
        let mut queue = Queue::new(3, &[]);
        queue.configure(LIMIT, &limit.to_string());
        let mut a = queue.join("a");
        queue.fetch(&mut a, &[]);
        (0..3).for_each(|index| queue.produce(index, 4));
        let (mut accepted, mut crashes) = (0, 0);
        while let acquired @ [_, ..] = &queue.fetch(&mut a, &[])[..] {
            if acquired.iter().any(|it| (it.0, it.1) == (1, 0)) {
                queue.disconnect(&a);
                (a, crashes) = (queue.join("a"), crashes + 1);
                continue;
            }
            for &(index, first, last, _) in acquired {
                assert_eq!(
                    queue.acknowledge(&mut a, &[(index, first, last, &[ACCEPT])]),
                    None
                );
                accepted += last - first + 1;
            }
        }
        assert_eq!((accepted, crashes), (11, limit));
    }
}

#[test]
fn member_acquires_nothing_while_it_holds_a_last_attempt() {
    let (mut queue, mut a) = on_last_attempt(ACCEPT);
    queue.produce(0, 1);
    assert_eq!(queue.fetch(&mut a, &[]), []);
    assert_eq!(
        queue.fetch(&mut a, &[(0, 0, 0, &[RELEASE])]),
        [(0, 2, 2, 1)]
    );
}

#[test]
fn last_attempt_is_repeated_if_its_member_crashes_with_other_records() {
    let (mut queue, a) = on_last_attempt(RENEW);
    queue.disconnect(&a);
    assert_repeated(queue);
}

#[test]
fn last_attempt_is_repeated_if_its_member_hangs_with_other_records() {
    let (mut queue, _) = on_last_attempt(RENEW);
    queue.pass_ms(30_000);
    assert_repeated(queue);
}

#[test]
fn last_attempt_is_repeated_after_a_clean_shutdown() {
    let (mut queue, _) = on_last_attempt(ACCEPT);
    assert_eq!(queue.world.stop(), stopped(true));
    queue.lose_power();
    assert_repeated(queue);
}

#[test]
fn last_attempt_is_repeated_if_the_broker_closes_the_connection() {
    let (mut queue, a) = on_last_attempt(ACCEPT);
    queue.world.send(a.conn, &(-1_i32).to_be_bytes());
    queue.world.quiet();
    assert_repeated(queue);
}

#[test]
fn last_attempt_is_repeated_if_its_response_may_have_been_lost() {
    let (mut queue, _) = on_last_attempt(ACCEPT);
    let mut reconnected = queue.join("a");
    queue.fetch(&mut reconnected, &[]);
    queue.pass_ms(30_000);
    assert_repeated(queue);
}

#[test]
fn last_attempt_is_repeated_if_it_expires_while_its_member_is_throttled() {
    let mut queue = Queue::new(1, &[]);
    queue.configure(LIMIT, "2");
    let mut a = queue.join("a");
    queue.produce(0, 50);
    queue.fetch(&mut a, &[]);
    queue.limit_bytes_per_second(10.0);
    let batches = [(0, 0, 0, &[RELEASE][..]), (0, 1, 49, &[ACCEPT])];
    assert_eq!(queue.fetch(&mut a, &batches), [(0, 0, 0, 2)]);
    assert!(0 < queue.try_fetch(&mut a, &[]).throttle_time_ms);
    queue
        .world
        .step(Event::Command(BrokerCommand::ExpireRecordLocks {
            within_ms: 30_000,
        }));
    queue.world.quiet();
    assert_eq!(queue.stored(), (0, 49));
}

#[test]
fn lowering_the_limit_does_not_exhaust_a_delivery_in_progress() {
    let mut queue = Queue::new(1, &[]);
    let mut a = queue.join("a");
    queue.produce(0, 3);
    queue.fetch(&mut a, &[]);
    assert_eq!(
        queue.fetch(&mut a, &[(0, 0, 2, &[RELEASE])]),
        [(0, 0, 2, 2)]
    );
    queue.configure(LIMIT, "2");
    queue.disconnect(&a);
    assert_repeated(queue);
}

#[test]
fn last_attempt_is_repeated_once_if_its_member_closes_its_session() {
    let (mut queue, mut member) = on_last_attempt(ACCEPT);
    for (next, expected) in [("b", &[(0, 0, 0, 2)][..]), ("c", &[])] {
        member.epoch = -1;
        assert_eq!(queue.acknowledge(&mut member, &[]), None);
        member = queue.join(next);
        assert_eq!(queue.fetch(&mut member, &[]), expected);
    }
}
