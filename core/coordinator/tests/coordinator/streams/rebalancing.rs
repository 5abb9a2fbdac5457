//! Target assignments, and how members reach them.

use std::collections::BTreeSet;

use ottla_coordinator::{StreamsGroupState, StreamsHeartbeat, StreamsStatus, task_ids};
use ottla_machine::Rng;
use ottla_protocol::ErrorCode;

use super::harness::*;
use crate::world::World;

#[test]
fn first_assignment_waits_for_the_initial_delay_and_the_next_for_the_interval() {
    let mut world = world(&[]);
    let (mut a, mut b) = (Thread::new("a"), Thread::new("b"));
    let joined = a.beat(&mut world);
    assert_eq!(statuses(&joined), [StreamsStatus::AssignmentDelayed]);
    assert_eq!((joined.epoch, joined.heartbeat_interval_ms), (1, 5_000));
    world.pass(2_999);
    a.beat(&mut world);
    assert_eq!(describe(&mut world).state, StreamsGroupState::Assigning);
    world.pass(1);
    assert_eq!(statuses(&a.beat(&mut world)), []);
    assert_eq!((a.epoch, a.active()), (2, vec![0, 1, 2, 3]));

    world.pass(999);
    let joined = b.beat(&mut world);
    assert_eq!(statuses(&joined), [StreamsStatus::AssignmentDelayed]);
    world.pass(1);
    a.beat(&mut world);
    assert_eq!(a.active(), [0, 1]);
}

#[test]
fn task_moves_only_after_its_owner_has_reported_the_revocation() {
    let mut world = world(&IMMEDIATE);
    let (mut a, mut b) = (Thread::new("a"), Thread::new("b"));
    a.beat(&mut world);
    b.beat(&mut world);
    let still_running = a.request();
    a.beat(&mut world);
    assert_eq!((a.epoch, a.active()), (2, vec![0, 1]));
    for request in [a.keepalive(), still_running] {
        assert_eq!(call(&mut world, request).unwrap().epoch, 2);
        b.beat(&mut world);
        assert_eq!((b.epoch, b.active()), (3, vec![]));
    }
    assert_eq!(describe(&mut world).state, StreamsGroupState::Reconciling);
    a.beat(&mut world);
    b.beat(&mut world);
    assert_eq!((a.epoch, b.active()), (3, vec![2, 3]));
    assert_eq!(describe(&mut world).state, StreamsGroupState::Stable);

    let records = world.log.records.len();
    let steady = b.beat(&mut world);
    assert_eq!((steady.assignment, steady.endpoints), (None, None));
    assert_eq!(world.log.records.len(), records);
}

#[test]
fn task_changes_its_role_without_leaving_the_member() {
    let mut world = world(&STANDBY);
    let (mut a, mut b) = (Thread::new("a"), Thread::new("b"));
    a.beat(&mut world);
    b.beat(&mut world);
    a.beat(&mut world);
    assert_eq!((a.active(), a.standby()), (vec![0, 1], vec![2, 3]));
    settle(&mut world, &mut [&mut a, &mut b]);
    assert_eq!((b.active(), b.standby()), (vec![2, 3], vec![0, 1]));
    call(&mut world, a.with_epoch(-1)).unwrap();
    b.beat(&mut world);
    assert_eq!((b.active(), b.standby()), (vec![0, 1, 2, 3], vec![]));
}

#[test]
fn lost_response_is_repeated_and_other_epochs_are_fenced() {
    let mut world = world(&IMMEDIATE);
    let (mut a, mut b) = (Thread::new("a"), Thread::new("b"));
    settle(&mut world, &mut [&mut a, &mut b]);
    let mut zombie = a.clone();
    call(&mut world, b.with_epoch(-1)).unwrap();
    call(&mut world, a.request()).unwrap();
    assert_eq!(
        error(&mut world, a.keepalive()),
        ErrorCode::FencedMemberEpoch
    );
    a.beat(&mut world);
    assert_eq!((a.epoch, a.active()), (4, vec![0, 1, 2, 3]));
    for epoch in [2, 5] {
        zombie.epoch = epoch;
        assert_eq!(
            error(&mut world, zombie.request()),
            ErrorCode::FencedMemberEpoch
        );
    }
}

#[test]
fn response_waits_for_the_groups_last_record() {
    let mut world = world(&IMMEDIATE);
    let mut a = Thread::new("a");
    let join = send(&mut world, a.request());
    a.epoch = 2;
    let keepalive = send(&mut world, a.keepalive());
    assert!(world.waits(join) && world.waits(keepalive));
    world.commit();
    assert!(!world.waits(join) && !world.waits(keepalive));
}

#[test]
fn changed_standby_count_starts_a_rebalance_and_a_failover_does_not() {
    let mut world = world(&IMMEDIATE);
    let (mut a, mut b) = (Thread::new("a"), Thread::new("b"));
    settle(&mut world, &mut [&mut a, &mut b]);
    let mut world = failover(&world, &IMMEDIATE);
    assert_eq!(a.beat(&mut world).epoch, 3);
    let mut world = failover(&world, &STANDBY);
    a.beat(&mut world);
    assert_eq!((a.epoch, a.standby()), (4, vec![2, 3]));
}

#[test]
fn reported_state_attracts_its_task_and_is_described() {
    let mut world = world(&[]);
    let mut threads = ["a", "b", "c", "d"].map(Thread::new);
    let offsets = vec![(("0".into(), 0), 7)];
    threads[3].join.task_offsets = Some(offsets.clone());
    settle(&mut world, &mut threads.each_mut());
    world.pass(3_000);
    settle(&mut world, &mut threads.each_mut());
    assert_eq!(threads[3].active(), [0]);
    assert_eq!(describe(&mut world).members[3].task_offsets, offsets);
}

#[test]
fn endpoints_follow_tasks_departures_and_failovers() {
    let mut world = world(&STANDBY);
    let mut threads = ["a", "b"].map(Thread::new);
    for thread in &mut threads {
        thread.join.endpoint = Some((thread.join.member.clone(), 80));
    }
    settle(&mut world, &mut threads.each_mut());
    let [a, b] = &mut threads;
    assert_eq!(a.beat(&mut world).endpoints, None);

    let mut world = failover(&world, &STANDBY);
    let endpoints = a.beat(&mut world).endpoints.unwrap();
    assert_eq!(endpoints.len(), 2);
    assert_eq!(endpoints[0].endpoint, ("b".into(), 80));
    assert_eq!(endpoints[0].active, [("t".into(), vec![2, 3])]);
    assert_eq!(endpoints[0].standby, [("t".into(), vec![0, 1])]);

    // Without a new assignment, only the departure can change the endpoints.
    let mut world = failover(&world, &[STANDBY[2]]);
    a.beat(&mut world);
    call(&mut world, b.with_epoch(-1)).unwrap();
    let result = a.beat(&mut world);
    assert_eq!(
        (result.assignment, result.endpoints.unwrap().len()),
        (None, 1)
    );
}

/// Checks what the threads run, which lags behind what the coordinator has granted.
fn check_exclusive(threads: &[Thread]) {
    let (mut active, mut held) = (BTreeSet::new(), BTreeSet::new());
    for thread in threads {
        for task in task_ids(&thread.tasks.active) {
            assert!(active.insert(task), "two owners: {threads:#?}");
        }
        for task in task_ids(&thread.tasks.active).chain(task_ids(&thread.tasks.standby)) {
            let is_first = held.insert((thread.join.process.clone(), task));
            assert!(is_first, "a process holds a task twice: {threads:#?}");
        }
    }
}

fn beat_or_rejoin(
    world: &mut World,
    thread: &mut Thread,
    request: StreamsHeartbeat,
    is_lost: bool,
) {
    match call(world, request) {
        Ok(_) if is_lost => {}
        Ok(result) => thread.follow(&result),
        Err((ErrorCode::FencedMemberEpoch, _)) => (thread.epoch, thread.tasks) = Default::default(),
        Err(error) => panic!("{error:?}"),
    }
}

#[test]
fn random_histories_keep_tasks_exclusive_and_converge() {
    for seed in 0..12 {
        let mut rng = Rng::new([seed; 32]);
        let mut world = world(&STANDBY);
        let mut threads = ["a1", "a2", "b1", "b2", "c1"].map(Thread::new);
        for _ in 0..60 {
            let thread = &mut threads[rng.below(5) as usize];
            match rng.below(12) {
                0 => world = failover(&world, &STANDBY),
                1 | 2 if thread.epoch > 0 => {
                    call(&mut world, thread.with_epoch(-1)).unwrap();
                    (thread.epoch, thread.tasks) = Default::default();
                }
                choice => beat_or_rejoin(&mut world, thread, thread.request(), choice == 3),
            }
            check_exclusive(&threads);
        }
        for at in (0..5).cycle().take(30) {
            let thread = &mut threads[at];
            beat_or_rejoin(&mut world, thread, thread.request(), false);
            check_exclusive(&threads);
        }
        let group = describe(&mut world);
        assert_eq!(group.state, StreamsGroupState::Stable, "seed {seed}");
        for (member, thread) in group.members.iter().zip(&threads) {
            assert_eq!(member.target, thread.tasks, "seed {seed}");
        }
    }
}
