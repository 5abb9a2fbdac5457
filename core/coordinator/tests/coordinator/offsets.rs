//! Offset commits: validation, durability, recovery and expiration.

use ottla_coordinator::{
    ClassicGroupState, Groups, JoinGroup, MemberIdentity, Record, Request, Response,
};
use ottla_machine::{Entry, Offset, ProducerId};
use ottla_protocol::ErrorCode;
use ottla_replicated::Runtime;

use crate::world::{World, consumer, errors, identity_of, pending, subscription};

const ANYBODY: i32 = -1;
const HOUR_MS: i64 = 60 * 60 * 1000;
const KEEP_NONE: (&str, &str) = ("offsets.retention.absent.groups", "0");
const AN_HOUR: &[(&str, &str)] = &[("offsets.retention.minutes", "60"), KEEP_NONE];
const WEEK_MS: i64 = 7 * 24 * 60 * 60 * 1000;

#[test]
fn commit_is_acknowledged_when_durable_and_survives_a_crash() {
    let mut world = World::new(&[]);
    let (ids, _) = world.stable(1);
    let ticket = world.commit_offset(identity_of(&ids[0], 1), "t", 5);
    assert!(world.waits(ticket));
    world.commit();
    assert_eq!(errors(world.response(ticket)), [ErrorCode::None]);
    assert_eq!(world.offset("t"), 5);
    assert_eq!(world.offset("u"), -1);
    assert_eq!(world.crash(&[]).offset("t"), 5);
}

#[test]
fn offset_fetch_waits_until_the_offset_is_durable() {
    let mut world = World::new(&[]);
    assert_eq!(
        world.committed(identity_of("", ANYBODY), "t", 1),
        ErrorCode::None
    );
    let _ = world.commit_offset(identity_of("", ANYBODY), "t", 2);
    let fetch = Request::FetchOffsets {
        group: "g".into(),
        member: None,
        topics: None,
        require_stable: false,
    };
    let ticket = world.send(fetch);
    assert!(world.waits(ticket));
    world.commit();
    let Response::Offsets(topics) = world.response(ticket) else {
        panic!("a response")
    };
    assert_eq!(topics[0].1[0].1.as_ref().unwrap().offset, 2);
}

#[test]
fn non_empty_group_accepts_commits_only_from_current_members() {
    let mut world = World::new(&[]);
    let unknown = world.committed(identity_of("m", 1), "t", 1);
    assert_eq!(unknown, ErrorCode::GroupIdNotFound);
    let (ids, _) = world.stable(2);
    let mut said = |identity_of: MemberIdentity| world.committed(identity_of, "t", 1);
    assert_eq!(said(identity_of("", ANYBODY)), ErrorCode::UnknownMemberId);
    assert_eq!(said(identity_of("nobody", 1)), ErrorCode::UnknownMemberId);
    assert_eq!(said(identity_of(&ids[0], 0)), ErrorCode::IllegalGeneration);
    assert_eq!(said(identity_of(&ids[0], 2)), ErrorCode::IllegalGeneration);
    assert_eq!(said(identity_of(&ids[0], 1)), ErrorCode::None);
    // Members may still commit during the join phase of a rebalance.
    let change = JoinGroup {
        protocols: vec![("range".into(), subscription(&["u"]))],
        ..consumer(&ids[1])
    };
    let _ = world.join(change);
    assert_eq!(world.state(), Some(ClassicGroupState::PreparingRebalance));
    assert_eq!(
        world.committed(identity_of(&ids[0], 1), "t", 2),
        ErrorCode::None
    );
    let _ = world.join(consumer(&ids[0]));
    assert_eq!(world.state(), Some(ClassicGroupState::CompletingRebalance));
    let late = world.committed(identity_of(&ids[0], 2), "t", 3);
    assert_eq!(late, ErrorCode::RebalanceInProgress);
    assert_eq!(
        world.committed(identity_of(&ids[0], 1), "t", 3),
        ErrorCode::IllegalGeneration
    );
    assert_eq!(world.offset("t"), 2);
}

#[test]
fn a_commit_keeps_a_session_alive() {
    let mut world = World::new(&[]);
    let (ids, _) = world.stable(1);
    for at in 0..4 {
        world.pass(9_000);
        assert_eq!(
            world.committed(identity_of(&ids[0], 1), "t", at),
            ErrorCode::None
        );
    }
}

#[test]
fn oversized_offset_metadata_fails_only_its_partition() {
    let mut world = World::new(&[("offset.metadata.max.bytes", "3")]);
    let request = |metadata: &str| {
        let commit = |partition: i32, metadata: &str| ottla_coordinator::NewCommit {
            topic: "t".into(),
            topic_id: crate::world::topic_id("t"),
            partition,
            offset: 1,
            leader_epoch: 4,
            metadata: metadata.into(),
        };
        Request::Commit(Box::new(ottla_coordinator::CommitOffsets {
            identity: identity_of("", ANYBODY),
            knows_group_not_found: true,
            retention_ms: -1,
            commits: vec![commit(0, metadata), commit(1, "")],
            transaction: None,
        }))
    };
    let ticket = world.send(request("long"));
    world.commit();
    let said = vec![ErrorCode::OffsetMetadataTooLarge, ErrorCode::None];
    assert_eq!(errors(world.response(ticket)), said);
    assert_eq!(world.offset("t"), -1);
}

#[test]
fn offsets_of_unsubscribed_topics_can_be_deleted() {
    let mut world = World::new(&[]);
    let (ids, _) = world.stable(1);
    for topic in ["t", "u"] {
        assert_eq!(
            world.committed(identity_of(&ids[0], 1), topic, 9),
            ErrorCode::None
        );
    }
    let ticket = world.send(Request::DeleteOffsets {
        group: "g".into(),
        topics: vec![("t".into(), vec![0]), ("u".into(), vec![0, 1])],
    });
    world.commit();
    let said = vec![
        ErrorCode::GroupSubscribedToTopic,
        ErrorCode::None,
        ErrorCode::None,
    ];
    assert_eq!(errors(world.response(ticket)), said);
    assert_eq!((world.offset("t"), world.offset("u")), (9, -1));
}

#[test]
fn deletion_is_acknowledged_only_once_its_tombstones_are_durable() {
    let mut world = World::new(&[]);
    assert_eq!(
        world.committed(identity_of("", ANYBODY), "t", 1),
        ErrorCode::None
    );
    let delete = |world: &mut World| {
        world.send(Request::DeleteOffsets {
            group: "g".into(),
            topics: vec![("t".into(), vec![0])],
        })
    };
    let first = delete(&mut world);
    // The offset is already deleted, but a crash would restore it.
    let second = delete(&mut world);
    assert!(world.waits(first) && world.waits(second));
    world.commit();
    assert_eq!(errors(world.response(second)), [ErrorCode::None]);

    let first = world.send(Request::Delete("g".into()));
    let second = world.send(Request::Delete("g".into()));
    let third = delete(&mut world);
    assert!(world.waits(first) && world.waits(second) && world.waits(third));
    world.commit();
    let unknown = Err(ErrorCode::GroupIdNotFound);
    assert_eq!(world.response(second), Response::Deleted(unknown));
}

#[test]
fn offsets_and_group_expire_after_the_group_is_empty() {
    let mut world = World::new(AN_HOUR);
    let (ids, _) = world.stable(1);
    assert_eq!(
        world.committed(identity_of(&ids[0], 1), "t", 9),
        ErrorCode::None
    );
    // Offsets of a subscribed topic never expire.
    for _ in 0..2 * HOUR_MS / 9_000 {
        world.pass(9_000);
        assert_eq!(world.heartbeat(&ids[0], 1), Ok(()));
    }
    assert_eq!(world.offset("t"), 9);
    let _ = world.leave(&ids[0]);
    world.pass(HOUR_MS - 1_000_000);
    assert_eq!(world.offset("t"), 9);
    // The same applies after a crash, because the record has the state timestamp.
    let mut again = world.crash(AN_HOUR);
    again.now = world.now;
    again.pass(2_000_000);
    assert_eq!(again.offset("t"), -1);
    again.pass(600_000);
    assert_eq!(again.state(), None);
    assert_eq!(again.crash(AN_HOUR).state(), None);
}

#[test]
fn standalone_offsets_expire_individually() {
    let mut world = World::new(&[KEEP_NONE]);
    assert_eq!(
        world.committed(identity_of("", ANYBODY), "t", 1),
        ErrorCode::None
    );
    world.pass(WEEK_MS / 2);
    assert_eq!(
        world.committed(identity_of("", ANYBODY), "u", 2),
        ErrorCode::None
    );
    world.pass(WEEK_MS / 2 + 1_000_000);
    assert_eq!((world.offset("t"), world.offset("u")), (-1, 2));
}

#[test]
fn retention_of_a_commit_to_an_empty_group_starts_at_the_commit() {
    let mut world = World::new(AN_HOUR);
    let (ids, _) = world.stable(1);
    assert_eq!(
        world.committed(identity_of(&ids[0], 1), "t", 9),
        ErrorCode::None
    );
    let _ = world.leave(&ids[0]);
    world.pass(HOUR_MS - 1_000);
    assert_eq!(
        world.committed(identity_of("", ANYBODY), "u", 2),
        ErrorCode::None
    );
    world.pass(1_000_000);
    assert_eq!((world.offset("t"), world.offset("u")), (-1, 2));
}

/// Whether the last record is the tombstone of group `g`.
fn ends_with_the_group(world: &World) -> bool {
    let gone = Record::Group {
        group: "g".into(),
        metadata: None,
    };
    world.log.records.last() == Some(&gone.encode().expect("it fits"))
}

#[test]
fn simple_group_is_removed_with_a_group_tombstone() {
    let mut world = World::new(&[KEEP_NONE]);
    assert_eq!(
        world.committed(identity_of("", ANYBODY), "t", 1),
        ErrorCode::None
    );
    let ticket = world.send(Request::Delete("g".into()));
    world.commit();
    assert_eq!(world.response(ticket), Response::Deleted(Ok(())));
    assert!(ends_with_the_group(&world));

    let mut world = World::new(&[KEEP_NONE]);
    assert_eq!(
        world.committed(identity_of("", ANYBODY), "t", 1),
        ErrorCode::None
    );
    world.pass(WEEK_MS + 1_000_000);
    assert_eq!(world.state(), None);
    assert!(ends_with_the_group(&world));
}

#[test]
fn offsets_of_a_deleted_topic_are_hidden_and_removed() {
    let mut world = World::new(&[]);
    assert_eq!(
        world.committed(identity_of("", ANYBODY), "t", 1),
        ErrorCode::None
    );
    assert_eq!(
        world.committed(identity_of("", ANYBODY), "u", 2),
        ErrorCode::None
    );
    world.topics(&[("u", 2)]);
    assert_eq!((world.offset("t"), world.offset("u")), (-1, 2));
    world.pass(600_000);
    let stored = world.runtime.state().group("g").unwrap();
    assert_eq!(stored.topics.len(), 1);
}

#[test]
fn simple_group_outlives_its_offsets_until_it_expires() {
    let mut world = World::new(&[]);
    assert_eq!(
        world.committed(identity_of("", ANYBODY), "t", 1),
        ErrorCode::None
    );
    let ticket = world.send(Request::DeleteOffsets {
        group: "g".into(),
        topics: vec![("t".into(), vec![0])],
    });
    world.commit();
    assert_eq!(errors(world.response(ticket)), [ErrorCode::None]);
    assert_eq!(world.state(), Some(ClassicGroupState::Empty));
    assert_eq!(world.crash(&[]).state(), Some(ClassicGroupState::Empty));
    let unknown = world.committed(identity_of("m", 1), "t", 1);
    assert_eq!(unknown, ErrorCode::UnknownMemberId);
    world.pass(600_000);
    assert_eq!(world.state(), None);
    assert!(ends_with_the_group(&world));
    assert_eq!(world.crash(&[]).state(), None);
}

#[test]
fn expiration_interrupted_by_a_crash_is_completed() {
    let mut world = World::new(&[KEEP_NONE]);
    for topic in ["t", "u"] {
        assert_eq!(
            world.committed(identity_of("", ANYBODY), topic, 1),
            ErrorCode::None
        );
    }
    let before = world.log.records.len();
    world.pass(WEEK_MS + 600_000);
    let end = world.log.records.len();
    assert_eq!(end - before, 3, "two commits and the group");
    for cut in before..=end {
        let mut log = world.log.clone();
        log.records.truncate(cut);
        let mut again = World::over(log, &[KEEP_NONE]);
        again.now = world.now;
        again.pass(600_000);
        assert_eq!(again.state(), None, "{cut}");
        assert!(ends_with_the_group(&again), "{cut}");
    }
}

#[test]
fn resumed_expiration_scan_sees_commits_behind_its_cursor() {
    let most = 1024;
    let mut world = World::new(&[KEEP_NONE]);
    world.topics(&[("t", most + 1), ("u", 2)]);
    let commit = |partitions: std::ops::Range<i32>| {
        Request::Commit(Box::new(ottla_coordinator::CommitOffsets {
            identity: identity_of("", ANYBODY),
            knows_group_not_found: true,
            retention_ms: -1,
            commits: partitions
                .map(|partition| ottla_coordinator::NewCommit {
                    topic: "t".into(),
                    topic_id: crate::world::topic_id("t"),
                    partition,
                    offset: 1,
                    leader_epoch: -1,
                    metadata: "".into(),
                })
                .collect(),
            transaction: None,
        }))
    };
    let ticket = world.send(commit(0..most + 1));
    world.commit();
    world.response(ticket);
    // All offsets have expired when the scan starts, and its first slice deletes all but one.
    world.now.wall.0 += WEEK_MS;
    world.now.mono = world.runtime.deadline().expect("the next scan");
    world.on_time();
    let left = |world: &World| {
        let stored = world.runtime.state().group("g");
        stored
            .and_then(|it| it.topics.get("t"))
            .map_or(0, |it| it.len())
    };
    assert_eq!(left(&world), 1, "a step is bounded");
    world.send(commit(0..1));
    world.commit();
    world.pass(1);
    assert_eq!(left(&world), 1);
    assert_eq!(world.offset("t"), 1);
    assert!(!ends_with_the_group(&world));
}

#[test]
fn topic_deletion_removes_only_that_topics_offsets() {
    let mut world = World::new(AN_HOUR);
    let (ids, _) = world.stable(2);
    assert_eq!(
        world.committed(identity_of(&ids[0], 1), "t", 1),
        ErrorCode::None
    );
    assert_eq!(
        world.committed(identity_of(&ids[0], 1), "u", 2),
        ErrorCode::None
    );
    // The offset of u is old enough to expire, but a deletion scan must ignore that. The group is
    // also rebalancing.
    world.now.wall.0 += 2 * HOUR_MS;
    let _ = world.join(consumer(""));
    let before = world.log.records.len();
    world.topics(&[("u", 2)]);
    world.view_changed();
    world.pass(0);
    assert_eq!(world.log.records.len(), before, "it is not its turn yet");
    world.pass(1);
    let found = world.log.records[before..].to_vec();
    assert_eq!(found.len(), 1);
    let stored = world.runtime.state().group("g").unwrap();
    // The members still subscribe to t, so it keeps a placeholder.
    let has_offset = |topic| stored.commit(topic, 0).is_some_and(|it| 0 <= it.offset);
    assert_eq!(["t", "u"].map(has_offset), [false, true]);
}

/// Producers, and whether each commits.
type Ends<'a> = &'a [(i64, bool)];

/// A log in which two transactions commit for one partition, and a plain commit comes between.
fn transactions(ends: Ends<'_>) -> Runtime<Groups> {
    let mut runtime = Runtime::new(Groups::new(), Offset(0));
    let mut at = 0;
    let mut load = |record: &Record, producer| {
        runtime.load(Offset(at), Entry::Record { producer, record });
        at += 1;
    };
    let (first, producer) = pending(1, 10);
    load(&first, producer);
    let (plain, _) = pending(0, 20);
    load(&plain, None);
    let (second, producer) = pending(2, 30);
    load(&second, producer);
    for (producer, commit) in ends {
        let entry = Entry::Marker {
            producer: (ProducerId(*producer), 0),
            commit: *commit,
        };
        runtime.load(Offset(at), entry);
        at += 1;
    }
    runtime
}

#[test]
fn transactional_commit_applies_at_its_marker_and_the_later_commit_wins() {
    let cases: [(Ends<'_>, i64, bool); 5] = [
        (&[], 20, true),
        (&[(1, true)], 20, true),
        (&[(1, true), (2, true)], 30, false),
        (&[(2, true), (1, true)], 30, false),
        (&[(1, false), (2, false)], 20, false),
    ];
    for (ends, offset, open) in cases {
        let runtime = transactions(ends);
        let groups = runtime.state();
        let stored = groups.group("g").unwrap();
        assert_eq!(stored.commit("t", 0).unwrap().offset, offset, "{ends:?}");
        assert_eq!(groups.has_pending("g", "t", 0), open, "{ends:?}");
    }
}

#[test]
fn group_deletion_removes_pending_transactional_offsets() {
    let mut world = World::new(&[]);
    assert_eq!(
        world.committed(identity_of("", ANYBODY), "u", 1),
        ErrorCode::None
    );
    let (open, producer) = pending(1, 10);
    let entry = Entry::Record {
        producer,
        record: &open,
    };
    world
        .runtime
        .load(Offset(world.log.records.len() as i64), entry);
    world.log.records.push(open.encode().expect("it fits"));
    let ticket = world.send(Request::Delete("g".into()));
    world.commit();
    assert_eq!(world.response(ticket), Response::Deleted(Ok(())));
    assert!(!world.runtime.state().has_pending("g", "t", 0));
}

#[test]
fn absent_group_keeps_its_offsets_by_default() {
    let mut world = World::new(&[]);
    let (ids, _) = world.stable(1);
    for topic in ["t", "u"] {
        let committed = world.committed(identity_of(&ids[0], 1), topic, 9);
        assert_eq!(committed, ErrorCode::None);
    }
    let _ = world.leave(&ids[0]);
    world.pass(3 * WEEK_MS);
    assert_eq!((world.offset("t"), world.offset("u")), (9, 9));
}

#[test]
fn longest_absent_groups_expire_beyond_the_limit() {
    let mut world = World::new(&[
        ("offsets.retention.minutes", "60"),
        ("offsets.retention.absent.groups", "2"),
    ]);
    let names = ["c", "a", "d", "b"];
    let mut kept = Vec::new();
    for name in names {
        let mut identity = identity_of("", ANYBODY);
        identity.group = name.into();
        assert_eq!(world.committed(identity, "t", 1), ErrorCode::None);
        world.pass(2 * HOUR_MS);
        let groups = world.runtime.state().groups().keys();
        kept.push(groups.map(|it| &**it).collect::<String>());
    }
    assert_eq!(kept, ["c", "ac", "ad", "bd"]);
}
