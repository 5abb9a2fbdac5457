//! Consumer groups that are loaded from the records that Kafka wrote.

use ottla_coordinator::{
    ClassicGroupState, ConsumerGroupDescription, ConsumerGroupMember, ConsumerGroupState,
    DescribeError, Request, Response,
};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::consumer_group_current_member_assignment_value::TopicPartitions;
use ottla_protocol::messages::consumer_group_member_metadata_value::ClassicMemberMetadata;
use ottla_protocol::messages::consumer_group_target_assignment_member_value::TopicPartition;
use ottla_protocol::messages::*;

use crate::world::{Log, World, consumer, identity_of, topic_id};

fn group(epoch: i32, assignment_epoch: i32) -> Vec<GroupRecord<'static>> {
    let group_id = || "g".into();
    let group = ConsumerGroupMetadataValue {
        epoch,
        ..Default::default()
    };
    let target = ConsumerGroupTargetAssignmentMetadataValue {
        assignment_epoch,
        ..Default::default()
    };
    vec![
        GroupRecord::ConsumerGroupMetadata(
            ConsumerGroupMetadataKey {
                group_id: group_id(),
            },
            Some(group),
        ),
        GroupRecord::ConsumerGroupTargetAssignmentMetadata(
            ConsumerGroupTargetAssignmentMetadataKey {
                group_id: group_id(),
            },
            Some(target),
        ),
    ]
}

/// A member that subscribes to topic t, owns partition 0, and has partitions 0 and 1 as its target.
fn member(id: &'static str, epoch: i32, state: i8) -> Vec<GroupRecord<'static>> {
    let member = ConsumerGroupMemberMetadataValue {
        client_id: "c".into(),
        client_host: "/127.0.0.1".into(),
        subscribed_topic_names: vec!["t".into()],
        server_assignor: Some("range".into()),
        rebalance_timeout_ms: 60_000,
        instance_id: None,
        rack_id: None,
        subscribed_topic_regex: None,
        classic_member_metadata: None,
    };
    let current = ConsumerGroupCurrentMemberAssignmentValue {
        member_epoch: epoch,
        state,
        assigned_partitions: vec![TopicPartitions {
            topic_id: topic_id("t"),
            partitions: vec![0],
            ..Default::default()
        }],
        ..Default::default()
    };
    let target = ConsumerGroupTargetAssignmentMemberValue {
        topic_partitions: vec![TopicPartition {
            topic_id: topic_id("t"),
            partitions: vec![0, 1],
        }],
    };
    vec![
        GroupRecord::ConsumerGroupMemberMetadata(named(id), Some(member)),
        GroupRecord::ConsumerGroupCurrentMemberAssignment(
            ConsumerGroupCurrentMemberAssignmentKey {
                group_id: "g".into(),
                member_id: id.into(),
            },
            Some(current),
        ),
        GroupRecord::ConsumerGroupTargetAssignmentMember(
            ConsumerGroupTargetAssignmentMemberKey {
                group_id: "g".into(),
                member_id: id.into(),
            },
            Some(target),
        ),
    ]
}

fn named(id: &'static str) -> ConsumerGroupMemberMetadataKey<'static> {
    ConsumerGroupMemberMetadataKey {
        group_id: "g".into(),
        member_id: id.into(),
    }
}

fn over(records: impl IntoIterator<Item = GroupRecord<'static>>) -> World {
    let mut log = Log::default();
    for record in records {
        log.records.push(record.encode(0).unwrap());
    }
    World::over(log, &[])
}

fn described(world: &mut World, group: &str) -> Result<ConsumerGroupDescription, DescribeError> {
    let ticket = world.send(Request::DescribeConsumers(group.into()));
    match world.response(ticket) {
        Response::ConsumersDescribed(described) => described.map(|it| *it),
        other => panic!("{other:?}"),
    }
}

#[test]
fn member_is_described_with_the_partitions_that_it_is_revoking() {
    let group = described(&mut World::revoking(&[]), "g").unwrap();
    let member = &group.members[0];
    assert_eq!(member.assigned, [(topic_id("t"), vec![0, 1, 2, 3])]);
    assert_eq!(member.target, [(topic_id("t"), vec![0, 1])]);
}

#[test]
fn consumer_group_is_described_from_its_records() {
    let mut records = group(5, 4);
    records.extend(member("m", 3, 1));
    let response = described(&mut over(records), "g").unwrap();
    let expected = ConsumerGroupDescription {
        state: ConsumerGroupState::Assigning,
        epoch: 5,
        assignment_epoch: 4,
        assignor: "range",
        members: vec![ConsumerGroupMember {
            id: "m".into(),
            epoch: 3,
            client_id: "c".into(),
            client_host: "/127.0.0.1".into(),
            topics: vec!["t".into()],
            assigned: vec![(topic_id("t"), vec![0])],
            target: vec![(topic_id("t"), vec![0, 1])],
            ..ConsumerGroupMember::default()
        }],
    };
    assert_eq!(response, expected);
}

#[test]
fn consumer_group_state_follows_its_members() {
    let progress = |assigned, members: [Vec<GroupRecord<'static>>; 2]| {
        let records = group(5, assigned).into_iter();
        let mut world = over(records.chain(members.into_iter().flatten()));
        described(&mut world, "g").unwrap().state
    };
    assert_eq!(progress(5, [vec![], vec![]]), ConsumerGroupState::Empty);
    let all = || [member("m", 5, 0), member("n", 5, 0)];
    assert_eq!(progress(5, all()), ConsumerGroupState::Stable);
    assert_eq!(progress(4, all()), ConsumerGroupState::Assigning);
    let behind = [member("m", 5, 0), member("n", 4, 0)];
    assert_eq!(progress(5, behind), ConsumerGroupState::Reconciling);
    let gives_up = [member("m", 5, 0), member("n", 5, 1)];
    assert_eq!(progress(5, gives_up), ConsumerGroupState::Reconciling);
}

#[test]
fn classic_members_are_described_and_newer_record_versions_skipped() {
    let classic = ConsumerGroupMemberMetadataValue {
        instance_id: Some("one".into()),
        subscribed_topic_regex: Some("t.*".into()),
        classic_member_metadata: Some(ClassicMemberMetadata {
            session_timeout_ms: 10_000,
            ..Default::default()
        }),
        ..Default::default()
    };
    let mut log = Log::default();
    let record = GroupRecord::ConsumerGroupMemberMetadata(named("m"), Some(classic));
    log.records.push(record.encode(0).unwrap());
    let later = GroupRecord::ConsumerGroupMemberMetadata(named("n"), None);
    let (key, _) = later.encode(0).unwrap();
    log.records.push((key, Some(vec![0, 99].into())));
    let response = described(&mut World::over(log, &[]), "g").unwrap();
    let [m] = &response.members[..] else {
        panic!("{response:?}")
    };
    assert!(m.is_classic && m.instance.as_deref() == Some("one"));
    assert_eq!(m.pattern.as_deref(), Some("t.*"));
}

#[test]
fn deleted_groups_and_other_group_types_are_not_described() {
    let mut records = group(5, 5);
    records.extend(member("m", 5, 0));
    let without = records.clone();
    records.push(GroupRecord::ConsumerGroupMemberMetadata(named("m"), None));
    let response = described(&mut over(records), "g").unwrap();
    assert_eq!(
        (response.state, response.members),
        (ConsumerGroupState::Empty, vec![])
    );

    let mut world = over(without);
    assert_eq!(described(&mut world, "h"), Err(DescribeError::NotFound));
    let mut classic = World::new(&[]);
    classic.stable(1);
    assert_eq!(described(&mut classic, "g"), Err(DescribeError::OtherKind));
    let ticket = world.join(consumer(""));
    world.joined(ticket);
    let ticket = world.send(Request::Describe("g".into()));
    let response = world.response(ticket);
    assert_eq!(response, Response::Described(Err(DescribeError::OtherKind)));
}

#[test]
fn classic_member_takes_over_an_empty_consumer_group_and_its_offsets() {
    let mut world = over(group(5, 5));
    let anybody = || identity_of("", -1);
    assert_eq!(world.committed(anybody(), "t", 12), ErrorCode::None);
    let ticket = world.join(consumer("zombie"));
    let error = world.joined(ticket).error;
    assert_eq!(error, Some(ErrorCode::UnknownMemberId));
    assert_eq!(described(&mut world, "g").unwrap().epoch, 5, "it is there");
    let ticket = world.join(consumer(""));
    world.commit();
    let error = world.joined(ticket).error;
    assert_eq!(error, Some(ErrorCode::MemberIdRequired));
    for mut world in [world.crash(&[]), world] {
        assert_eq!(described(&mut world, "g"), Err(DescribeError::OtherKind));
        assert_eq!(world.state(), Some(ClassicGroupState::Empty));
        assert_eq!(world.offset("t"), 12);
    }
}

#[test]
fn inherited_members_expire_and_a_classic_member_takes_over() {
    let mut records = group(5, 5);
    records.extend(member("m", 5, 0));
    let mut world = over(records);
    world.pass(44_000);
    let before = world.log.records.len();
    world.pass(1_000);
    world.commit();
    // Kafka requires tombstones in this order: current assignment, target assignment, member.
    let kinds = |from: usize| -> Vec<(u8, bool)> {
        let records = world.log.records[from..].iter();
        records
            .map(|(key, value)| (key[1], value.is_none()))
            .collect()
    };
    assert_eq!(
        kinds(before),
        [(8, true), (7, true), (5, true), (3, false), (6, false)]
    );
    let before = world.log.records.len();
    let ticket = world.join(consumer(""));
    world.commit();
    let error = world.joined(ticket).error;
    assert_eq!(error, Some(ErrorCode::MemberIdRequired));
    let records = world.log.records[before..].iter();
    let kinds: Vec<(u8, bool)> = records
        .map(|(key, value)| (key[1], value.is_none()))
        .collect();
    assert_eq!(kinds, [(6, true), (4, true), (3, true), (2, false)]);
}
