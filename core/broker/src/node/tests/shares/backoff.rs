//! The retry backoff.

use super::*;

const BACKOFF: &str = "share.retry.backoff.ms";

/// A queue whose member has acquired one record.
fn with_backoff(ms: &str) -> (Queue, Consumer) {
    let mut queue = Queue::new(1, &[]);
    queue.configure(BACKOFF, ms);
    let mut a = queue.join("a");
    a.request.max_wait_ms = 20_000;
    queue.produce(0, 1);
    assert_eq!(queue.fetch(&mut a, &[]), [(0, 0, 0, 1)]);
    (queue, a)
}

/// Checks that a waiting fetch gets offset 0 after `ms`, and no sooner.
#[track_caller]
fn expect_retry(queue: &mut Queue, member: &Consumer, ms: i64, count: i16) {
    queue.pass_ms(ms - 50);
    assert!(!queue.has_response(member.conn), "it is early");
    queue.pass_ms(100);
    assert!(queue.has_response(member.conn), "it is late");
    assert_eq!(queue.finish_fetch(member).acquired, [(0, 0, 0, count)]);
}

#[test]
fn backoff_doubles_up_to_its_maximum() {
    let (mut queue, mut a) = with_backoff("1000");
    queue.configure("share.retry.backoff.max.ms", "5000");
    for (count, ms) in (2..).zip([1_000, 2_000, 4_000, 5_000]) {
        queue.start_fetch(&mut a, &[(0, 0, 0, &[RELEASE])]);
        expect_retry(&mut queue, &a, ms, count);
    }
    assert_eq!(queue.acknowledge(&mut a, &[(0, 0, 0, &[RELEASE])]), None);
    queue.pass_ms(100);
    assert_eq!(queue.stored(), (1, 0), "the last failure does not wait");
}

#[test]
fn other_records_pass_a_waiting_one() {
    let (mut queue, mut a) = with_backoff("1000");
    queue.produce(0, 1);
    let release = [(0, 0, 0, &[RELEASE][..])];
    assert_eq!(queue.fetch(&mut a, &release), [(0, 1, 1, 1)]);
    queue.start_fetch(&mut a, &[(0, 1, 1, &[ACCEPT])]);
    expect_retry(&mut queue, &a, 1_000, 2);
}

#[test]
fn record_of_a_crashed_worker_waits_too() {
    let (mut queue, a) = with_backoff("1000");
    queue.disconnect(&a);
    let mut b = queue.join("b");
    queue.start_fetch(&mut b, &[]);
    expect_retry(&mut queue, &b, 1_000, 2);
}

#[test]
fn next_leader_derives_the_backoff_from_the_delivery_count() {
    let (mut queue, mut a) = with_backoff("1000");
    let release = [(0, 0, 0, &[RELEASE][..])];
    assert_eq!(queue.fetch(&mut a, &release), [(0, 0, 0, 2)]);
    assert_eq!(queue.acknowledge(&mut a, &release), None);
    queue.lose_power();
    queue.pass_ms(100);
    let mut b = queue.join("b");
    queue.start_fetch(&mut b, &[]);
    expect_retry(&mut queue, &b, 2_000, 3);
}

#[test]
fn changed_backoff_applies_to_waiting_records() {
    let (mut queue, mut a) = with_backoff("3600000");
    queue.start_fetch(&mut a, &[(0, 0, 0, &[RELEASE])]);
    queue.pass_ms(1_000);
    assert!(!queue.has_response(a.conn));
    queue.configure(BACKOFF, "0");
    assert_eq!(queue.finish_fetch(&a).acquired, [(0, 0, 0, 2)]);
}

#[test]
fn backoff_does_not_restart_for_a_worker_that_returns_much_later() {
    let (mut queue, a) = with_backoff("10000");
    queue.disconnect(&a);
    for _ in 0..10 {
        queue.pass_ms(30_000);
    }
    let mut b = queue.join("b");
    assert_eq!(queue.fetch(&mut b, &[]), [(0, 0, 0, 2)]);
}
