//! Joining, reconciliation, timeouts, static members and rejected appends.

use ottla_coordinator::{ConsumerGroupState, ConsumerHeartbeat, Request, Response};
use ottla_machine::Conn;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{ConfigRecord, MetadataRecord};
use ottla_replicated::AppendRejection;

use super::driver::{NO_INTERVAL, beat, joining, owning, with_instance};
use crate::world::{World, topic_id};

const ALL: &[i32] = &[0, 1, 2, 3];

#[test]
fn partitions_move_only_after_their_revocation_is_acknowledged() {
    let mut world = World::revoking(&[]);
    for not_acknowledged in [beat("a", 2), owning("a", 2, &[0, 1, 3])] {
        world.expect(not_acknowledged, 2, None);
        world.expect(beat("b", 3), 3, None);
    }
    let Response::ConsumersDescribed(Ok(group)) =
        world.round_trip(Request::DescribeConsumers("g".into()))
    else {
        panic!("no description")
    };
    assert_eq!(
        (group.state, group.assignor),
        (ConsumerGroupState::Reconciling, "uniform")
    );
    assert_eq!(group.members[0].assigned, [(topic_id("t"), ALL.to_vec())]);
    world.expect(owning("a", 2, &[0, 1]), 3, None);
    world.expect(beat("b", 3), 3, Some(&[2, 3]));
    world.expect(beat("a", -1), -1, None);
    world.expect(beat("b", 3), 4, Some(ALL));
    world.expect_error(beat("a", 3), ErrorCode::UnknownMemberId);
}

#[test]
fn responses_wait_for_the_commit_and_steady_heartbeats_write_nothing() {
    let mut world = World::new(&[]);
    let send = |world: &mut World, it| world.send(Request::ConsumerHeartbeat(Box::new(it)));
    let join = send(&mut world, joining("a"));
    let written = world.log.records.len();
    let repeated = send(&mut world, joining("a"));
    assert!(world.waits(join) && world.waits(repeated));
    world.expect(beat("a", 2), 2, None);
    assert_eq!(world.response(join), world.response(repeated));
    let mut world = world.crash(&[]);
    world.expect(beat("a", 2), 2, None);
    assert_eq!(world.log.records.len(), written);
}

#[test]
fn previous_epoch_is_accepted_only_with_partitions_that_are_still_assigned() {
    let mut world = World::revoking(&[]);
    world.expect(owning("a", 2, &[0, 1]), 3, None);
    for fenced in [
        beat("a", 2),
        owning("a", 2, ALL),
        owning("a", 1, &[]),
        beat("a", 4),
    ] {
        world.expect_error(fenced, ErrorCode::FencedMemberEpoch);
    }
    let mut full = joining("a");
    full.identity.generation = 2;
    world.expect(full, 3, Some(&[0, 1]));
}

#[test]
fn assignment_that_went_to_an_abandoned_connection_is_repeated() {
    let mut world = World::revoking(&[]);
    world.expect(owning("a", 2, &[0, 1]), 3, None);
    let late = ConsumerHeartbeat {
        connection: Some(Conn(1)),
        ..beat("b", 3)
    };
    world.expect(late, 3, Some(&[2, 3]));
    world.expect(beat("b", 3), 3, Some(&[2, 3]));
    world.expect(beat("b", 3), 3, None);
}

#[test]
fn only_a_join_creates_a_group_and_version_0_gets_a_member_id() {
    let mut world = World::new(&[]);
    world.expect_error(beat("a", 1), ErrorCode::GroupIdNotFound);
    world.expect_error(beat("a", -1), ErrorCode::GroupIdNotFound);
    let joined = world.try_beat(joining("")).unwrap();
    assert_eq!(
        (joined.member.len(), joined.heartbeat_interval_ms),
        (22, 5_000)
    );
}

#[test]
fn assignment_waits_for_the_interval_but_an_unsubscription_does_not() {
    let mut world = World::new(&[]);
    world.expect(joining("a"), 2, Some(ALL));
    world.pass(999);
    world.expect(joining("b"), 2, Some(&[]));
    let mut unsubscribed = beat("a", 2);
    unsubscribed.topics = Some([].into());
    world.expect(unsubscribed, 2, Some(&[]));
    world.pass(1);
    world.expect(owning("a", 2, &[]), 4, None);
    world.expect(beat("b", 2), 4, Some(ALL));
}

#[test]
fn assignment_follows_created_grown_and_deleted_topics() {
    let mut world = World::new(&[NO_INTERVAL]);
    world.topics(&[]);
    world.expect(joining("a"), 2, Some(&[]));
    world.topics(&[("t", 1)]);
    world.expect(beat("a", 2), 3, Some(&[0]));
    world.topics(&[("t", 2), ("u", 1)]);
    world.expect(beat("a", 3), 4, Some(&[0, 1]));
    world.topics(&[("t", 2)]);
    world.expect(beat("a", 4), 4, None);
    world.topics(&[]);
    world.expect(beat("a", 4), 4, Some(&[]));
    world.expect(owning("a", 4, &[]), 5, None);
}

#[test]
fn members_time_out_also_after_a_failover() {
    for fails_over in [false, true] {
        let mut world = World::revoking(&[]);
        if fails_over {
            world = world.crash(&[]);
        }
        world.pass(19_999);
        world.expect(owning("a", 2, ALL), 2, None);
        world.pass(1);
        assert_eq!(world.consumer_ids(), ["b"], "the rebalance timeout");
        world.pass(24_999);
        assert_eq!(world.consumer_ids(), ["b"]);
        world.pass(1);
        assert!(world.consumer_ids().is_empty(), "the session timeout");
    }
}

#[test]
fn acknowledged_revocation_does_not_time_out() {
    let mut world = World::revoking(&[]);
    world.expect(owning("a", 2, &[0, 1]), 3, None);
    world.pass(44_000);
    assert_eq!(world.consumer_ids(), ["a", "b"]);
}

#[test]
fn group_configs_override_the_broker_settings() {
    let mut world = World::new(&[]);
    let configs = [
        ("consumer.session.timeout.ms", "60000"),
        ("consumer.heartbeat.interval.ms", "7000"),
        ("consumer.assignment.interval.ms", "0"),
    ];
    let configs = configs.map(|(name, value)| {
        MetadataRecord::Config(ConfigRecord {
            resource_type: 32,
            resource_name: "g".into(),
            name: name.into(),
            value: Some(value.into()),
        })
    });
    world.metadata(&[("t", 4)], configs.into());
    assert_eq!(
        world.try_beat(joining("a")).unwrap().heartbeat_interval_ms,
        7_000
    );
    world.expect(joining("b"), 3, Some(&[]));
    world.pass(59_999);
    assert_eq!(world.consumer_ids(), ["a", "b"]);
    world.pass(1);
    assert!(world.consumer_ids().is_empty());
}

#[test]
fn static_member_is_replaced_without_a_rebalance_even_in_a_full_group() {
    let mut world = World::new(&[NO_INTERVAL, ("group.consumer.max.size", "1")]);
    let one = |request| with_instance("one", request);
    world.expect(one(joining("a")), 2, Some(ALL));
    world.expect(one(joining("a")), 2, Some(ALL));
    world.expect_error(joining("x"), ErrorCode::GroupMaxSizeReached);
    world.expect_error(one(joining("b")), ErrorCode::UnreleasedInstanceId);
    world.expect_error(one(beat("b", -2)), ErrorCode::FencedInstanceId);
    world.expect_error(
        with_instance("two", beat("a", 2)),
        ErrorCode::UnknownMemberId,
    );
    world.expect(one(beat("a", -2)), -2, None);
    world.expect_error(one(owning("a", 2, &[])), ErrorCode::FencedMemberEpoch);
    world.expect(one(joining("b")), 2, Some(ALL));
    world.expect_error(one(beat("a", 2)), ErrorCode::FencedInstanceId);
    world.expect(one(beat("b", -2)), -2, None);
    let mut with_range = one(joining("c"));
    with_range.assignor = Some("range".into());
    world.expect(with_range, 3, Some(ALL));
    world.expect(one(beat("c", -2)), -2, None);
    world.pass(45_000);
    assert!(world.consumer_ids().is_empty());
}

#[test]
fn range_assignor_orders_static_members_by_instance_id() {
    let mut world = World::new(&[NO_INTERVAL, ("group.consumer.assignors", "range")]);
    world.expect(joining("a"), 2, Some(ALL));
    world.expect(with_instance("2", joining("b")), 3, Some(&[]));
    world.expect(with_instance("1", joining("c")), 4, Some(&[]));
    world.expect(owning("a", 2, &[3]), 4, Some(&[3]));
    world.expect(beat("b", 3), 4, Some(&[2]));
    world.expect(beat("c", 4), 4, Some(&[0, 1]));
}

#[test]
fn rejected_appends_leave_no_member_without_a_timer() {
    let mut world = World::revoking(&[]);
    world.log.refuse = Some(AppendRejection::Full);
    for rejected in [owning("a", 2, &[0, 1]), beat("b", -1), joining("c")] {
        world.expect_error(rejected, ErrorCode::CoordinatorNotAvailable);
    }
    world.pass(30_000);
    world.log.refuse = None;
    world.pass(1_000);
    assert_eq!(world.consumer_ids(), ["b"]);
    world.log.refuse = Some(AppendRejection::Full);
    world.pass(30_000);
    world.log.refuse = None;
    world.pass(1_000);
    assert!(world.consumer_ids().is_empty());
}

#[test]
fn members_keep_their_partitions_while_the_assignment_exceeds_the_batch_limit() {
    let mut world = World::revoking(&[]);
    world.topics(&[("t", 8)]);
    world.log.max_records = Some(2);
    world.expect_error(beat("b", 3), ErrorCode::CoordinatorNotAvailable);
    world.expect(owning("a", 2, &[0, 1]), 3, None);
    world.expect(beat("b", 3), 3, Some(&[2, 3]));
    world.log.max_records = None;
    world.pass(2_000);
    world.expect(beat("b", 3), 4, Some(&[2, 3, 5, 7]));
}

#[test]
fn thousand_members_fit_one_batch_and_one_more_moves_little() {
    let names: Vec<String> = (0..100).map(|it| format!("topic-{it}")).collect();
    let topics: Vec<(&str, i32)> = names.iter().map(|it| (&**it, 100)).collect();
    let mut world = World::new(&[]);
    world.checks_replay = false;
    world.topics(&topics);
    let member = |index: usize| ConsumerHeartbeat {
        topics: Some(names.iter().map(|it| (**it).into()).collect()),
        ..joining(&format!("{index:022}"))
    };
    for index in 0..999 {
        world.try_beat(member(index)).unwrap();
    }
    let mut written = |index| {
        world.pass(1_000);
        let before = world.log.records.len();
        world.try_beat(member(index)).unwrap();
        let records = world.log.records[before..].iter();
        let sizes = records.map(|(key, value)| 32 + key.len() + value.as_ref().unwrap().len());
        sizes.collect::<Vec<usize>>()
    };
    let everything = written(999);
    assert!(everything.len() > 1_000 && everything.iter().sum::<usize>() < 1 << 19);
    assert!(written(1_000).len() < 20);
}
