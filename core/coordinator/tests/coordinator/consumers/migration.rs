//! Online migration, and classic members inside a consumer group.

use ottla_coordinator::{ClassicGroupState, JoinGroup, Request, Response, SyncGroup};
use ottla_protocol::ErrorCode;
use ottla_replicated::AppendRejection;

use super::driver::{
    NO_INTERVAL, beat, classic, classic_assignment, decode_assignment, joining, owning,
    with_instance,
};
use super::kafka_replay;
use crate::world::{World, identity_of};

const ALL: &[i32] = &[0, 1, 2, 3];
const POLICY: &str = "group.consumer.migration.policy";
const REBALANCE: Result<(), ErrorCode> = Err(ErrorCode::RebalanceInProgress);

/// A stable classic group whose only member has all of t in generation 1.
fn classic_group(settings: &[(&str, &str)], first: JoinGroup, user_data: &[u8]) -> (World, String) {
    let mut world = World::new(&[settings, &[NO_INTERVAL]].concat());
    let ticket = world.join(JoinGroup {
        requires_member_id: false,
        ..first
    });
    world.pass(3_000);
    world.commit();
    let id = world.joined(ticket).member;
    world.round_trip(Request::Sync(Box::new(SyncGroup {
        identity: identity_of(&id, 1),
        protocol_type: None,
        protocol: None,
        assignments: vec![(id.clone(), classic_assignment(ALL, user_data))],
    })));
    (world, id.to_string())
}

/// A group that a has upgraded. The classic member still has all of t.
fn upgraded(settings: &[(&str, &str)]) -> (World, String) {
    let (mut world, id) = classic_group(settings, classic("", &[]), b"");
    world.expect(joining("a"), 2, Some(&[]));
    (world, id)
}

/// Sends JoinGroup and SyncGroup. Returns the member id, the generation and the assignment.
fn rejoin(world: &mut World, join: JoinGroup) -> Result<(String, i32, Vec<i32>), ErrorCode> {
    let Response::Joined(joined) = world.round_trip(Request::Join(Box::new(join))) else {
        panic!("no JoinGroup response")
    };
    joined.error.map_or(Ok(()), Err)?;
    let ticket = world.sync(&joined.member, joined.generation, &[]);
    world.commit();
    let assignment = decode_assignment(&world.synced(ticket)?.assignment);
    Ok((joined.member.to_string(), joined.generation, assignment))
}

#[test]
fn cooperative_member_hands_partitions_over_and_the_group_converts_back() {
    let (mut world, id) = upgraded(&[]);
    assert_eq!(world.heartbeat(&id, 1), REBALANCE);
    assert_eq!(
        world.committed(identity_of(&id, 1), "t", 9),
        ErrorCode::None
    );
    assert_eq!(
        rejoin(&mut world, classic(&id, ALL)),
        Ok((id.clone(), 1, vec![0, 1]))
    );
    world.expect(beat("a", 2), 2, None);
    assert_eq!(
        rejoin(&mut world, classic(&id, &[0, 1])),
        Ok((id.clone(), 2, vec![0, 1]))
    );
    world.expect(beat("a", 2), 2, Some(&[2, 3]));
    assert_eq!(world.heartbeat(&id, 2), Ok(()));
    assert_eq!(world.heartbeat(&id, 1), Err(ErrorCode::IllegalGeneration));
    assert_eq!(world.heartbeat("a", 2), Err(ErrorCode::UnknownMemberId));
    world.expect(beat("a", -1), -1, None);
    kafka_replay::check(&world.log);
    for mut world in [world.crash(&[]), world] {
        assert_eq!(world.heartbeat(&id, 2), REBALANCE);
        assert_eq!(world.offset("t"), 9);
        world.pass(10_000);
        assert_eq!(world.state(), Some(ClassicGroupState::Empty));
    }
}

#[test]
fn downgrade_that_a_rejected_append_has_postponed_follows_later() {
    let (mut world, _) = upgraded(&[]);
    world.log.refuse = Some(AppendRejection::Full);
    world.expect_error(beat("a", -1), ErrorCode::CoordinatorNotAvailable);
    world.log.refuse = None;
    world.expect(beat("a", -1), -1, None);
    assert_eq!(world.consumer_ids().len(), 1);
    for mut world in [world.crash(&[]), world] {
        world.pass(2_000);
        assert_eq!(world.state(), Some(ClassicGroupState::PreparingRebalance));
    }
}

#[test]
fn upgrade_releases_parked_joins_only_if_the_log_accepts_it() {
    let (mut world, id) = classic_group(&[], classic("", &[]), b"");
    let second = world.new_id();
    let parked = world.join(classic(&second, &[]));
    world.log.refuse = Some(AppendRejection::Full);
    world.expect_error(joining("a"), ErrorCode::CoordinatorNotAvailable);
    world.pass(1);
    assert!(world.waits(parked));
    assert_eq!(world.state(), Some(ClassicGroupState::PreparingRebalance));
    world.log.refuse = None;
    world.expect(joining("a"), 2, Some(&[]));
    world.pass(0);
    assert_eq!(
        world.joined(parked).error,
        Some(ErrorCode::RebalanceInProgress)
    );
    assert_eq!(world.consumer_ids().len(), 3);
    assert_eq!(world.heartbeat(&id, 1), REBALANCE);
    world.pass(10_000);
    assert_eq!(
        world.consumer_ids(),
        ["a"],
        "classic members have their own session timeout"
    );
}

#[test]
fn upgrade_waits_for_partitions_that_a_cooperative_member_is_still_revoking() {
    let (mut world, id) = classic_group(&[], classic("", &[]), b"");
    // The leader assigns nothing, so the member has yet to revoke everything.
    assert_eq!(
        rejoin(&mut world, classic(&id, ALL)),
        Ok((id.clone(), 2, vec![]))
    );
    world.expect(joining("a"), 3, Some(&[]));
    assert_eq!(rejoin(&mut world, classic(&id, &[])).unwrap().2.len(), 2);
    assert_eq!(
        world
            .try_beat(beat("a", 3))
            .unwrap()
            .assignment
            .unwrap()
            .len(),
        1
    );
}

#[test]
fn group_before_its_first_generation_is_upgraded() {
    let mut world = World::new(&[]);
    let id = world.new_id();
    world.join(classic(&id, &[]));
    world.expect(joining("a"), 1, Some(&[0, 2]));
    assert_eq!(
        rejoin(&mut world, classic(&id, &[])),
        Ok((id, 1, vec![1, 3]))
    );
}

#[test]
fn user_data_that_librdkafka_echoes_does_not_prevent_an_upgrade() {
    let (mut world, _) = classic_group(&[], classic("", &[]), b"own");
    world.expect(joining("a"), 2, Some(&[]));
}

#[test]
fn upgrade_is_refused_without_changing_the_group() {
    let connect = JoinGroup {
        protocol_type: "connect".into(),
        ..classic("", &[])
    };
    let malformed = JoinGroup {
        protocols: vec![("range".into(), vec![0, 1, 9].into())],
        ..classic("", &[])
    };
    let groups = [
        classic_group(&[(POLICY, "disabled")], classic("", &[]), b""),
        classic_group(&[(POLICY, "DOWNGRADE")], classic("", &[]), b""),
        classic_group(&[], classic("", &[]), b"custom"),
        classic_group(&[], connect, b""),
        classic_group(&[], malformed, b""),
    ];
    for (mut world, id) in groups {
        world.expect_error(joining("a"), ErrorCode::GroupIdNotFound);
        assert_eq!(world.heartbeat(&id, 1), Ok(()));
        world.leave(&id);
        world.expect(joining("a"), 2, Some(ALL));
    }
    let (mut world, id) = classic_group(&[("group.consumer.max.size", "1")], classic("", &[]), b"");
    world.expect_error(joining("a"), ErrorCode::GroupMaxSizeReached);
    assert_eq!(world.heartbeat(&id, 1), Ok(()));
}

#[test]
fn classic_member_needs_migration_and_a_common_protocol() {
    let inconsistent = Err(ErrorCode::InconsistentGroupProtocol);
    let mut world = World::revoking(&[(POLICY, "disabled")]);
    assert_eq!(rejoin(&mut world, classic("x", &[])), inconsistent);
    let (mut world, _) = upgraded(&[]);
    let mut other = classic("x", &[]);
    other.protocols[0].0 = "sticky".into();
    assert_eq!(rejoin(&mut world, other), inconsistent);
    assert_eq!(
        rejoin(&mut world, classic("", &[])),
        Err(ErrorCode::MemberIdRequired)
    );
}

#[test]
fn classic_member_that_does_not_join_or_sync_is_removed() {
    for joins in [false, true] {
        let (mut world, id) = upgraded(&[]);
        if joins {
            world.join(classic(&id, &[]));
        }
        for _ in 0..12 {
            assert_eq!(world.heartbeat(&id, 1 + i32::from(joins)).is_ok(), joins);
            world.try_beat(beat("a", 2)).unwrap();
            world.pass(5_000);
        }
        assert_eq!(world.consumer_ids(), ["a"]);
    }
}

#[test]
fn classic_members_continue_in_the_consumer_group_if_it_cannot_be_downgraded() {
    for (policy, max_records) in [("upgrade", None), ("bidirectional", Some(5))] {
        let (mut world, id) = upgraded(&[(POLICY, policy)]);
        assert_eq!(rejoin(&mut world, classic(&id, &[])).unwrap().1, 2);
        world.log.max_records = max_records;
        for _ in 0..9 {
            assert_eq!(world.heartbeat(&id, 2), Ok(()));
            world.pass(5_000);
        }
        world.pass(2_000);
        assert_eq!(world.consumer_ids(), [&id]);
        assert_eq!(world.heartbeat(&id, 2), REBALANCE);
        assert_eq!(
            rejoin(&mut world, classic(&id, &[])),
            Ok((id, 3, ALL.to_vec()))
        );
    }
}

#[test]
fn static_member_changes_its_protocol_in_both_directions() {
    let one = |topics: &[&str]| JoinGroup {
        instance: Some("one".into()),
        protocols: vec![("range".into(), crate::world::subscription(topics))],
        ..classic("", &[])
    };
    for topics in [&["t"][..], &["t", "u"]] {
        let (mut world, _) = classic_group(&[], one(&["t"]), b"");
        world.expect(with_instance("one", joining("a")), 2, Some(ALL));
        assert_eq!(world.consumer_ids(), ["a"]);
        let rejoined = rejoin(&mut world, one(topics)).map(|it| (it.1, it.2));
        match topics.len() {
            1 => assert_eq!(rejoined, Ok((2, ALL.to_vec()))),
            _ => assert_eq!(rejoined, Err(ErrorCode::RebalanceInProgress)),
        }
        world.expect_error(owning("a", 2, ALL), ErrorCode::GroupIdNotFound);
        kafka_replay::check(&world.log);
    }
}

#[test]
fn operator_removes_a_static_consumer_with_leave_group() {
    let mut world = World::new(&[]);
    world.expect(with_instance("one", joining("a")), 2, Some(ALL));
    let members = [("", "two"), ("b", "one"), ("", "one")];
    let left = world.round_trip(Request::Leave {
        group: "g".into(),
        members: members.map(|(id, it)| (id.into(), Some(it.into()))).into(),
    });
    let errors = [
        ErrorCode::UnknownMemberId,
        ErrorCode::FencedInstanceId,
        ErrorCode::None,
    ];
    assert_eq!(left, Response::Left(errors.into()));
    assert!(world.consumer_ids().is_empty());
}

#[test]
fn rejected_conversion_of_an_empty_consumer_group_leaves_no_classic_group() {
    let mut world = World::new(&[]);
    world.expect(joining("a"), 2, Some(ALL));
    world.expect(beat("a", -1), -1, None);
    world.log.refuse = Some(AppendRejection::Full);
    world.join(JoinGroup {
        requires_member_id: false,
        ..classic("", &[])
    });
    world.log.refuse = None;
    world.pass(0);
    assert!(world.runtime.waiting().is_empty());
    world.expect(joining("a"), 4, Some(ALL));
}

#[test]
fn conversion_between_join_and_sync_is_no_fatal_error() {
    let subscription = crate::world::subscription(&["t"]);
    let both = |id: &str| JoinGroup {
        protocols: ["range", "sticky"]
            .map(|it| (it.into(), subscription.clone()))
            .to_vec(),
        ..classic(id, &[])
    };
    let (mut world, id) = classic_group(&[], both(""), b"");
    let sync = |world: &mut World, protocol: &str| {
        let ticket = world.send(Request::Sync(Box::new(SyncGroup {
            identity: identity_of(&id, 2),
            protocol_type: None,
            protocol: Some(protocol.into()),
            assignments: Vec::new(),
        })));
        world.commit();
        world.synced(ticket).map(drop)
    };
    world.expect(joining("a"), 2, Some(&[]));
    assert_eq!(rejoin(&mut world, both(&id)).unwrap().1, 2);
    assert_eq!(sync(&mut world, "sticky"), REBALANCE);
    assert_eq!(
        sync(&mut world, "other"),
        Err(ErrorCode::InconsistentGroupProtocol)
    );

    world.expect(beat("a", -1), -1, None);
    assert_eq!(sync(&mut world, "sticky"), REBALANCE);
}
