//! Offset fencing, deletion and expiration in consumer groups, and their administration.

use ottla_coordinator::{CommitOffsets, NewCommit, Request, Response, Transactional};
use ottla_machine::ProducerId;
use ottla_protocol::ErrorCode;
use ottla_replicated::AppendRejection;

use super::driver::{beat, joining, owning};
use crate::world::{World, errors, identity_of, topic_id};

fn commit(member: &str, epoch: i32, partition: i32) -> CommitOffsets {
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

fn error_of(world: &mut World, commit: CommitOffsets) -> ErrorCode {
    match world.round_trip(Request::Commit(Box::new(commit))) {
        Response::Committed(Err(error)) => error,
        response => errors(response)[0],
    }
}

#[test]
fn older_epoch_commits_only_partitions_that_the_member_has_held_since() {
    use ErrorCode::{None, StaleMemberEpoch, UnknownMemberId};
    let mut world = World::revoking(&[]);
    assert_eq!(
        error_of(&mut world, commit("a", 2, 3)),
        None,
        "it is revoking"
    );
    world.expect(owning("a", 2, &[0, 1]), 3, Option::None);
    world.expect(beat("b", 3), 3, Some(&[2, 3]));
    let cases = [
        ("a", 3, 0, None),
        ("a", 2, 0, None),
        ("a", 1, 0, StaleMemberEpoch),
        ("a", 4, 0, StaleMemberEpoch),
        ("a", 2, 3, StaleMemberEpoch),
        ("b", 2, 3, StaleMemberEpoch),
        ("c", 3, 0, UnknownMemberId),
        ("", -1, 0, UnknownMemberId),
    ];
    for mut world in [world.crash(&[]), world] {
        for case @ (member, epoch, partition, error) in cases {
            assert_eq!(
                error_of(&mut world, commit(member, epoch, partition)),
                error,
                "{case:?}"
            );
        }
    }
}

#[test]
fn commit_errors_depend_on_the_api_version() {
    let mut world = World::revoking(&[]);
    // The test log does not retain producer ids.
    world.checks_replay = false;
    let cases = [
        ("a", 2, false, false, ErrorCode::UnsupportedVersion),
        ("a", 2, true, false, ErrorCode::None),
        ("a", 9, true, false, ErrorCode::IllegalGeneration),
        ("a", 9, true, true, ErrorCode::StaleMemberEpoch),
        ("", -1, true, false, ErrorCode::None),
    ];
    for case @ (member, epoch, is_transactional, is_recent, error) in cases {
        let transactional = Transactional {
            id: "x".into(),
            verify_only: false,
        };
        let commit = CommitOffsets {
            knows_group_not_found: is_recent,
            transaction: is_transactional.then_some((transactional, (ProducerId(1), 0))),
            ..commit(member, epoch, 0)
        };
        assert_eq!(error_of(&mut world, commit), error, "{case:?}");
    }
}

#[test]
fn fetch_that_names_a_member_needs_its_exact_epoch() {
    let mut world = World::revoking(&[]);
    let cases = [
        (None, Response::Offsets(Vec::new())),
        (Some(("b", 3)), Response::Offsets(Vec::new())),
        (
            Some(("b", 2)),
            Response::Refused(ErrorCode::StaleMemberEpoch),
        ),
        (
            Some(("c", 3)),
            Response::Refused(ErrorCode::UnknownMemberId),
        ),
    ];
    for (member, response) in cases {
        let fetch = Request::FetchOffsets {
            group: "g".into(),
            member: member.map(|(id, epoch)| (id.into(), epoch)),
            topics: None,
            require_stable: false,
        };
        assert_eq!(world.round_trip(fetch), response);
    }
}

/// A group whose member a subscribes to t, with offsets for t and u.
fn with_offsets() -> World {
    let mut world = World::new(&[
        ("offsets.retention.minutes", "1"),
        ("offsets.retention.absent.groups", "0"),
        ("offsets.retention.check.interval.ms", "1000"),
    ]);
    assert_eq!(
        world.committed(identity_of("", -1), "u", 7),
        ErrorCode::None
    );
    world.try_beat(joining("a")).unwrap();
    assert_eq!(
        world.committed(identity_of("a", 2), "t", 5),
        ErrorCode::None
    );
    world
}

#[test]
fn offsets_expire_unless_subscribed_and_then_the_empty_group_does() {
    let mut world = with_offsets();
    for _ in 0..2 {
        world.pass(31_000);
        world.expect(beat("a", 2), 2, None);
    }
    assert_eq!((world.offset("t"), world.offset("u")), (5, -1));
    world.expect(beat("a", -1), -1, None);
    world.pass(59_000);
    assert_eq!(
        world.offset("t"),
        5,
        "retention starts when the group empties"
    );
    world.pass(2_000);
    assert!(world.runtime.state().groups().is_empty());
    super::kafka_replay::check(&world.log);
}

#[test]
fn offsets_do_not_expire_while_a_regex_is_unresolved() {
    let mut world = with_offsets();
    world.pass(31_000);
    world.expect(beat("a", 2), 2, None);
    let mut switch = owning("a", 2, &[]);
    (switch.topics, switch.regex) = (Some([].into()), Some("t".into()));
    world.try_beat(switch).unwrap();
    // The result of the search is lost, and only the next heartbeat repeats it.
    world.log.refuse = Some(AppendRejection::Full);
    world.pass(1);
    world.log.refuse = None;
    world.pass(31_000);
    assert!(world.consumer_group().unwrap().has_unresolved_regex());
    assert_eq!(world.offset("t"), 5);
}

#[test]
fn member_of_an_emptied_group_does_not_wait_for_the_assignment_interval() {
    let mut world = with_offsets();
    world.expect(beat("a", -1), -1, None);
    world.expect(joining("b"), 4, Some(&[0, 1, 2, 3]));
}

#[test]
fn subscribed_offsets_and_groups_with_members_cannot_be_deleted() {
    let mut world = with_offsets();
    let deleted = world.round_trip(Request::DeleteOffsets {
        group: "g".into(),
        topics: vec![("t".into(), vec![0]), ("u".into(), vec![0])],
    });
    assert_eq!(
        errors(deleted),
        [ErrorCode::GroupSubscribedToTopic, ErrorCode::None]
    );
    assert_eq!((world.offset("t"), world.offset("u")), (5, -1));
    let Response::Listed(listed) = world.round_trip(Request::List {
        states: vec!["stable".into()],
        kinds: vec!["consumer".into()],
    }) else {
        panic!("no listing")
    };
    assert_eq!((listed.len(), &*listed[0].protocol_type), (1, "consumer"));
    let delete = |world: &mut World| world.round_trip(Request::Delete("g".into()));
    assert_eq!(
        delete(&mut world),
        Response::Deleted(Err(ErrorCode::NonEmptyGroup))
    );
    world.expect(beat("a", -1), -1, None);
    assert_eq!(delete(&mut world), Response::Deleted(Ok(())));
    assert!(world.runtime.state().groups().is_empty());
    world.expect(joining("a"), 2, Some(&[0, 1, 2, 3]));
    super::kafka_replay::check(&world.log);
}
