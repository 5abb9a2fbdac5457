//! Joins, departures, timeouts and static members.

use std::sync::Arc;

use ottla_coordinator::{
    Request, Response, StreamsGroupState, StreamsHeartbeat, StreamsStatus, task_set,
};
use ottla_machine::Conn;
use ottla_protocol::ErrorCode;
use ottla_replicated::AppendRejection;

use super::harness::*;
use crate::world::{World, consumer, identity_of};

fn members(world: &mut World) -> Vec<String> {
    let members = describe(world).members;
    members.iter().map(|it| it.id.to_string()).collect()
}

fn static_thread(id: &str) -> Thread {
    let mut thread = Thread::new(id);
    thread.join.instance = Some("i".into());
    thread
}

#[test]
fn malformed_heartbeats_are_rejected_without_a_record() {
    let mut world = world(&IMMEDIATE);
    let changes: [fn(&mut StreamsHeartbeat); 11] = [
        |it| it.member = " ".into(),
        |it| it.group = "".into(),
        |it| it.instance = Some("".into()),
        |it| it.rebalance_timeout_ms = None,
        |it| it.topology = None,
        |it| it.active = Some(task_set([("0".into(), 0)])),
        |it| it.epoch = 1,
        |it| it.task_offsets = Some(vec![(("0".repeat(256).into(), 0), 1)]),
        |it| (it.epoch, it.topology) = (-2, None),
        |it| (it.epoch, it.topology, it.standby) = (1, None, None),
        |it| it.task_offsets = Some(vec![(("0".into(), 0), 1); 2]),
    ];
    for change in changes {
        let mut request = Thread::new("a").request();
        change(&mut request);
        assert_eq!(
            error(&mut world, request.clone()),
            ErrorCode::InvalidRequest,
            "{request:?}"
        );
    }
    let mut a = Thread::new("a");
    assert_eq!(
        error(&mut world, a.with_epoch(1)),
        ErrorCode::GroupIdNotFound
    );
    assert!(world.log.records.is_empty());

    a.beat(&mut world);
    let stranger = Thread::new("b").with_epoch(2);
    assert_eq!(error(&mut world, stranger), ErrorCode::UnknownMemberId);
    for task in [("0".into(), 4), ("0".into(), -1), ("1".into(), 0)] {
        a.tasks.active = task_set([task]);
        assert_eq!(error(&mut world, a.request()), ErrorCode::InvalidRequest);
    }
}

#[test]
fn full_group_admits_only_rejoins_and_replacements() {
    let mut world = world(&[IMMEDIATE[0], ("group.streams.max.size", "1")]);
    let mut a = static_thread("a1");
    let rejoin = a.request();
    a.beat(&mut world);
    let newcomer = Thread::new("b").request();
    assert_eq!(error(&mut world, newcomer), ErrorCode::GroupMaxSizeReached);
    assert_eq!(error(&mut world, rejoin), ErrorCode::None);
    call(&mut world, a.with_epoch(-2)).unwrap();
    assert_eq!(static_thread("a2").beat(&mut world).epoch, 2);
}

#[test]
fn silent_member_is_removed_after_a_failover() {
    let mut world = world(&IMMEDIATE);
    let (mut a, mut b) = (Thread::new("a"), Thread::new("b"));
    settle(&mut world, &mut [&mut a, &mut b]);
    let mut world = failover(&world, &IMMEDIATE);
    world.pass(SESSION_MS - 1);
    b.beat(&mut world);
    assert_eq!(members(&mut world), ["a", "b"]);
    world.pass(1);
    b.beat(&mut world);
    assert_eq!(b.active(), [0, 1, 2, 3]);
    assert_eq!(error(&mut world, a.request()), ErrorCode::UnknownMemberId);
}

#[test]
fn rebalance_timeout_removes_only_a_member_that_has_not_revoked() {
    for (fails_over, revokes) in [(false, false), (true, false), (false, true)] {
        let mut world = world(&IMMEDIATE);
        let (mut a, mut b) = (Thread::new("a"), Thread::new("b"));
        a.beat(&mut world);
        b.beat(&mut world);
        a.beat(&mut world);
        if fails_over {
            world = failover(&world, &IMMEDIATE);
        }
        world.pass(i64::from(REBALANCE_MS) - 1);
        let request = if revokes { a.request() } else { a.keepalive() };
        call(&mut world, request).unwrap();
        world.pass(1);
        assert_eq!(members(&mut world).len(), 1 + usize::from(revokes));
    }
}

#[test]
fn rejected_removal_is_retried() {
    let mut world = world(&IMMEDIATE);
    Thread::new("a").beat(&mut world);
    world.log.refuse = Some(AppendRejection::Full);
    world.pass(SESSION_MS);
    world.log.refuse = None;
    world.pass(1_000);
    assert_eq!(describe(&mut world).state, StreamsGroupState::Empty);
}

#[test]
fn static_member_restarts_without_a_rebalance() {
    let mut world = world(&IMMEDIATE);
    let (mut old, mut new, mut b) = (static_thread("a1"), static_thread("a2"), Thread::new("b"));
    settle(&mut world, &mut [&mut old, &mut b]);
    assert_eq!(
        error(&mut world, new.request()),
        ErrorCode::UnreleasedInstanceId
    );
    assert_eq!(call(&mut world, old.with_epoch(-2)).unwrap().epoch, -2);
    let mut world = failover(&world, &IMMEDIATE);
    assert_eq!(b.beat(&mut world).assignment, None);
    new.join.client_host = "/elsewhere".into();
    new.beat(&mut world);
    assert_eq!((new.epoch, &new.tasks), (old.epoch, &old.tasks));
    assert_eq!(members(&mut world), ["a2", "b"]);
    assert_eq!(describe(&mut world).state, StreamsGroupState::Stable);
    for epoch in [old.epoch, -1] {
        assert_eq!(
            error(&mut world, old.with_epoch(epoch)),
            ErrorCode::FencedInstanceId
        );
    }
    call(&mut world, new.with_epoch(-2)).unwrap();
    world.pass(SESSION_MS - 1);
    b.beat(&mut world);
    world.pass(1);
    assert_eq!(members(&mut world), ["b"]);
}

#[test]
fn static_member_brings_no_duplicate_task_into_another_process() {
    let mut world = world(&STANDBY);
    let (mut old, mut new, mut b) = (static_thread("a1"), static_thread("b1"), Thread::new("b2"));
    settle(&mut world, &mut [&mut old, &mut b]);
    call(&mut world, old.with_epoch(-2)).unwrap();
    new.beat(&mut world);
    assert_eq!((new.active(), new.standby()), (vec![], vec![]));
    settle(&mut world, &mut [&mut new, &mut b]);
    assert_eq!((new.active(), b.standby()), (vec![0, 1], vec![]));
}

#[test]
fn shutdown_request_lasts_until_the_group_is_empty() {
    for epoch in [3, -1] {
        let mut world = world(&IMMEDIATE);
        let (mut a, mut b) = (Thread::new("a"), Thread::new("b"));
        settle(&mut world, &mut [&mut a, &mut b]);
        let mut request = a.with_epoch(epoch);
        request.shutdown = true;
        call(&mut world, request).unwrap();
        assert_eq!(
            statuses(&b.beat(&mut world)),
            [StreamsStatus::ShutdownApplication]
        );
        error(&mut world, a.with_epoch(-1));
        error(&mut world, b.with_epoch(-1));
        assert_eq!(statuses(&Thread::new("c").beat(&mut world)), []);
    }
}

#[test]
fn missing_tags_are_reported_to_clients_that_know_the_status() {
    let mut world = world(&[
        IMMEDIATE[0],
        IMMEDIATE[1],
        ("group.streams.rack.aware.assignment.tags", "zone"),
    ]);
    let mut a = Thread::new("a");
    assert_eq!(statuses(&a.clone().beat(&mut world)), []);
    a.join.knows_missing_tags = true;
    assert_eq!(
        statuses(&a.clone().beat(&mut world)),
        [StreamsStatus::MissingClientTags]
    );
    a.join.tags = Some([("zone".into(), "1".into())].into());
    assert_eq!(statuses(&a.beat(&mut world)), []);
}

#[test]
fn only_empty_groups_change_between_classic_and_streams() {
    let mut world = world(&IMMEDIATE);
    let (ids, generation) = world.stable(1);
    world.committed(identity_of(&ids[0], generation), "t", 7);
    let mut a = Thread::new("a");
    assert_eq!(error(&mut world, a.request()), ErrorCode::GroupIdNotFound);
    world.leave(&ids[0]);
    a.beat(&mut world);
    assert_eq!((a.active().len(), world.offset("t")), (4, 7));

    let join = world.join(consumer(""));
    world.commit();
    assert_eq!(
        world.joined(join).error,
        Some(ErrorCode::InconsistentGroupProtocol)
    );
    call(&mut world, a.with_epoch(-1)).unwrap();
    world.stable(1);
    assert_eq!(world.offset("t"), 7);
}

#[test]
fn group_is_listed_by_state_and_deleted_when_empty() {
    let mut world = World::new(&IMMEDIATE);
    let mut a = Thread::new("a");
    a.beat(&mut world);
    for state in ["not_ready", "notready"] {
        let (states, kinds) = (vec![state.into()], vec!["streams".into()]);
        let ticket = world.send(Request::List { states, kinds });
        let Response::Listed(listed) = world.response(ticket) else {
            panic!("not a listing");
        };
        assert_eq!(
            (listed[0].state, &*listed[0].protocol_type),
            ("NotReady", "streams")
        );
    }
    for expected in [Err(ErrorCode::NonEmptyGroup), Ok(())] {
        let ticket = world.send(Request::Delete("g".into()));
        world.commit();
        assert_eq!(world.response(ticket), Response::Deleted(expected));
        error(&mut world, a.with_epoch(-1));
    }
    assert!(world.runtime.state().group("g").is_none());

    // A new group of the same name can have another topology.
    let mut b = Thread::new("b");
    b.join.topology = Some(Arc::new(topology(vec![subtopology("0", &["u"], &[], &[])])));
    b.beat(&mut world);
    assert_eq!(b.active(), [0, 1]);
}

#[test]
fn tasks_that_went_to_an_abandoned_connection_are_repeated() {
    let mut world = world(&IMMEDIATE);
    let mut a = Thread::new("a");
    a.join.connection = Some(Conn(1));
    a.beat(&mut world);
    let mut next = || {
        call(&mut world, a.keepalive())
            .expect("it is valid")
            .assignment
    };
    assert_eq!(next().as_ref(), Some(&a.tasks));
    assert_eq!(next(), None);
}
