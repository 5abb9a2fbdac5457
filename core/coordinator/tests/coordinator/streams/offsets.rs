//! The fencing and retention of a streams group's offsets.

use ottla_coordinator::{CommitOffsets, NewCommit, Request, Response, Transactional};
use ottla_machine::ProducerId;
use ottla_protocol::ErrorCode;

use super::harness::*;
use crate::world::{World, errors, identity_of, topic_id};

fn request(member: &str, epoch: i32, partition: i32) -> CommitOffsets {
    CommitOffsets {
        identity: identity_of(member, epoch),
        knows_group_not_found: true,
        retention_ms: -1,
        commits: vec![NewCommit {
            topic: "t".into(),
            topic_id: topic_id("t"),
            partition,
            offset: 1,
            leader_epoch: -1,
            metadata: "".into(),
        }],
        transaction: None,
    }
}

fn commit(world: &mut World, request: CommitOffsets) -> ErrorCode {
    let ticket = world.send(Request::Commit(Box::new(request)));
    world.commit();
    match world.response(ticket) {
        Response::Committed(result) => result.err().unwrap_or(ErrorCode::None),
        other => panic!("{other:?}"),
    }
}

#[test]
fn partition_that_is_added_to_a_source_topic_starts_at_zero() {
    let mut world = world(&IMMEDIATE);
    settle(&mut world, &mut [&mut Thread::new("a")]);
    assert_eq!(world.offsets_of_t(1), [-1]);
    world.topics(&[("t", 5)]);
    assert_eq!(world.offsets_of_t(5), [-1, -1, -1, -1, 0]);
}

#[test]
fn older_epoch_commits_only_for_tasks_held_since_then() {
    let mut world = world(&IMMEDIATE);
    let (mut a, mut b) = (Thread::new("a"), Thread::new("b"));
    settle(&mut world, &mut [&mut a, &mut b]);
    for (member, epoch, partition, expected) in [
        ("a", 3, 0, ErrorCode::None),
        ("a", 2, 0, ErrorCode::None),
        ("a", 1, 0, ErrorCode::StaleMemberEpoch),
        ("a", 4, 0, ErrorCode::StaleMemberEpoch),
        ("a", 2, 3, ErrorCode::StaleMemberEpoch),
        ("b", 2, 3, ErrorCode::StaleMemberEpoch),
        ("c", 3, 0, ErrorCode::UnknownMemberId),
        ("", -1, 0, ErrorCode::UnknownMemberId),
    ] {
        let actual = commit(&mut world, request(member, epoch, partition));
        assert_eq!(actual, expected, "{member} {epoch} {partition}");
    }

    let mut old = request("a", 2, 3);
    old.knows_group_not_found = false;
    assert_eq!(
        commit(&mut world, old.clone()),
        ErrorCode::UnsupportedVersion
    );
    let transactional = Transactional {
        id: "x".into(),
        verify_only: false,
    };
    old.transaction = Some((transactional, (ProducerId(1), 0)));
    assert_eq!(commit(&mut world, old), ErrorCode::IllegalGeneration);
}

#[test]
fn member_fetches_offsets_only_in_its_epoch() {
    let mut world = world(&IMMEDIATE);
    Thread::new("a").beat(&mut world);
    for (member, epoch, expected) in [
        ("a", 2, Response::Offsets(Vec::new())),
        ("a", 1, Response::Refused(ErrorCode::StaleMemberEpoch)),
        ("b", 2, Response::Refused(ErrorCode::UnknownMemberId)),
    ] {
        let ticket = world.send(Request::FetchOffsets {
            group: "g".into(),
            member: Some((member.into(), epoch)),
            topics: None,
            require_stable: false,
        });
        assert_eq!(world.response(ticket), expected);
    }
}

#[test]
fn offsets_of_inputs_are_retained_until_the_group_has_long_been_empty() {
    let mut world = world(&[
        IMMEDIATE[0],
        ("offsets.retention.minutes", "1"),
        ("offsets.retention.absent.groups", "0"),
        ("offsets.retention.check.interval.ms", "10000"),
    ]);
    let mut a = Thread::new("a");
    a.beat(&mut world);
    for topic in ["t", "log"] {
        world.committed(identity_of("a", a.epoch), topic, 7);
    }
    let ticket = world.send(Request::DeleteOffsets {
        group: "g".into(),
        topics: vec![("t".into(), vec![0])],
    });
    assert_eq!(
        errors(world.response(ticket)),
        [ErrorCode::GroupSubscribedToTopic]
    );
    for _ in 0..3 {
        world.pass(30_000);
        a.beat(&mut world);
    }
    assert_eq!((world.offset("t"), world.offset("log")), (7, -1));
    call(&mut world, a.with_epoch(-1)).unwrap();
    world.pass(59_000);
    assert_eq!(
        world.offset("t"),
        7,
        "retention starts when the group empties"
    );
    world.pass(30_000);
    assert!(world.runtime.state().group("g").is_none());
}
