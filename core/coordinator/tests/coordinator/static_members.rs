//! Static members (KIP-345, KIP-814).

use ottla_coordinator::{
    ClassicGroupState, ConsumerHeartbeat, JoinGroup, MemberIdentity, Request, Response,
};
use ottla_protocol::ErrorCode;

use crate::consumers::driver::{NO_INTERVAL, beat, classic, joining, with_instance};
use crate::world::{World, identity_of, static_consumer, subscription, topic_id};

/// Creates a stable group of two static members. Returns their ids, the leader's first.
fn two(world: &mut World) -> [String; 2] {
    let tickets = [
        world.join(static_consumer("i")),
        world.join(static_consumer("j")),
    ];
    world.pass(0);
    world.commit();
    let answers = tickets.map(|it| world.joined(it));
    let ids = answers.clone().map(|it| it.member.to_string());
    let leader = answers[0].leader.to_string();
    let assignments = [(&*ids[0], "a"), (&*ids[1], "b")];
    let sync = world.sync(&leader, 1, &assignments);
    world.commit();
    assert!(world.synced(sync).is_ok());
    if leader == ids[0] {
        ids
    } else {
        let [i, j] = ids;
        [j, i]
    }
}

fn instance_of(id: &str) -> &str {
    &id[..1]
}

fn named(id: &str, generation: i32) -> MemberIdentity {
    MemberIdentity {
        instance: Some(instance_of(id).into()),
        ..identity_of(id, generation)
    }
}

#[test]
fn returning_static_member_keeps_its_assignment_and_fences_its_old_id() {
    let mut world = World::new(&[]);
    let [_, follower] = two(&mut world);
    let ticket = world.join(static_consumer(instance_of(&follower)));
    assert!(world.waits(ticket), "its new id is not stored yet");
    world.commit();
    let joined = world.joined(ticket);
    assert_eq!((joined.error, joined.generation), (None, 1), "no rebalance");
    assert_ne!(*joined.member, *follower);
    assert!(!joined.skip_assignment && joined.members.is_empty());
    assert_eq!(world.state(), Some(ClassicGroupState::Stable));
    let old = world.send(Request::Heartbeat(named(&follower, 1)));
    let fenced = Response::Heartbeat(Err(ErrorCode::FencedInstanceId));
    assert_eq!(world.response(old), fenced);
    let sync = world.sync(&joined.member, 1, &[]);
    assert!(!world.synced(sync).unwrap().assignment.is_empty());
    // The new id survives a crash (KAFKA-10284).
    let mut world = world.crash(&[]);
    assert_eq!(world.heartbeat(&joined.member, 1), Ok(()));
    assert_eq!(
        world.heartbeat(&follower, 1),
        Err(ErrorCode::UnknownMemberId)
    );
}

#[test]
fn returning_static_leader_skips_assignment() {
    let mut world = World::new(&[]);
    let [leader, _] = two(&mut world);
    let ticket = world.join(static_consumer(instance_of(&leader)));
    world.commit();
    let joined = world.joined(ticket);
    assert_eq!(joined.leader, joined.member);
    assert!(joined.skip_assignment && joined.members.len() == 2);
    // A client without SkipAssignment must not learn that it is the leader.
    let ticket = world.join(JoinGroup {
        can_skip_assignment: false,
        ..static_consumer(instance_of(&leader))
    });
    world.commit();
    let joined = world.joined(ticket);
    assert_ne!(joined.leader, joined.member);
    assert!(joined.members.is_empty());
}

#[test]
fn static_member_with_another_protocol_triggers_a_rebalance() {
    let mut world = World::new(&[]);
    let [_, follower] = two(&mut world);
    let _ = world.join(JoinGroup {
        protocols: vec![("other".into(), subscription(&["t"]))],
        ..static_consumer(instance_of(&follower))
    });
    // No other member supports that protocol.
    assert_eq!(world.state(), Some(ClassicGroupState::Stable));
    let ticket = world.join(JoinGroup {
        protocols: vec![
            ("other".into(), subscription(&["t"])),
            ("range".into(), subscription(&["t"])),
        ],
        ..static_consumer(instance_of(&follower))
    });
    world.commit();
    assert_eq!(
        world.joined(ticket).error,
        None,
        "the protocol stays the same"
    );
}

#[test]
fn duplicate_instance_id_fences_the_waiting_member() {
    let mut world = World::new(&[("group.initial.rebalance.delay.ms", "3000")]);
    let first = world.join(static_consumer("i"));
    world.commit();
    let second = world.join(static_consumer("i"));
    let fenced = world.joined(first);
    assert_eq!(fenced.error, Some(ErrorCode::FencedInstanceId));
    world.pass(6_000);
    assert_eq!(world.joined(second).members.len(), 1);
}

#[test]
fn absent_static_member_stays_until_timeout_or_removal_by_instance_id() {
    let mut world = World::new(&[]);
    let [leader, follower] = two(&mut world);
    world.pass(9_000);
    assert_eq!(world.state(), Some(ClassicGroupState::Stable));
    let by_name = |instance: &str| Request::Leave {
        group: "g".into(),
        members: vec![("".into(), Some(instance.into()))],
    };
    let ticket = world.send(by_name("nobody"));
    let unknown = Response::Left(vec![ErrorCode::UnknownMemberId]);
    assert_eq!(world.response(ticket), unknown);
    let ticket = world.send(by_name(instance_of(&follower)));
    world.commit();
    assert_eq!(
        world.response(ticket),
        Response::Left(vec![ErrorCode::None])
    );
    assert_eq!(world.state(), Some(ClassicGroupState::PreparingRebalance));
    assert_eq!(
        world.heartbeat(&leader, 1),
        Err(ErrorCode::RebalanceInProgress)
    );
}

#[test]
fn returning_static_member_inherits_no_pending_sync() {
    let mut world = World::new(&[]);
    let [leader, other] = two(&mut world);
    // The other member is alive but has sent no SyncGroup. It rejoins just before the sync timeout.
    for _ in 0..11 {
        world.pass(5_000);
        assert_eq!(world.heartbeat(&leader, 1), Ok(()));
        assert_eq!(world.heartbeat(&other, 1), Ok(()));
    }
    let ticket = world.join(static_consumer(instance_of(&other)));
    world.commit();
    let again = world.joined(ticket);
    assert_eq!((again.error, again.generation), (None, 1));
    world.pass(9_000);
    assert_eq!(world.heartbeat(&again.member, 1), Ok(()));
}

#[test]
fn static_member_that_returned_in_a_rebalance_survives_a_crash() {
    let mut world = World::new(&[]);
    let [leader, follower] = two(&mut world);
    // A new member starts a rebalance, and the follower rejoins under a new member id.
    let new = world.join(static_consumer("k"));
    let again = world.join(static_consumer(instance_of(&follower)));
    let leads = world.join(JoinGroup {
        member: leader.as_str().into(),
        ..static_consumer(instance_of(&leader))
    });
    assert!(world.waits(again), "its new id is not stored yet");
    world.commit();
    let joined = world.joined(again);
    assert_eq!((joined.error, joined.generation), (None, 2));
    assert_eq!(world.joined(leads).error, None);
    assert_eq!(world.joined(new).error, None);
    // The generation has no assignment when the node crashes.
    let mut world = world.crash(&[]);
    let beat = world.send(Request::Heartbeat(named(&joined.member, 2)));
    let response = world.response(beat);
    let older = Response::Heartbeat(Err(ErrorCode::IllegalGeneration));
    assert_eq!(response, older, "it joins again, and is not fenced");
}

fn subscribing(instance: &str, topics: &[&str]) -> JoinGroup {
    JoinGroup {
        protocols: vec![("range".into(), subscription(topics))],
        ..static_consumer(instance)
    }
}

#[test]
fn static_member_with_other_topics_starts_a_rebalance() {
    for topics in [&["t", "u"][..], &["u"], &[]] {
        for (member, fails_over) in [(0, false), (1, false), (1, true)] {
            let mut world = World::new(&[]);
            let ids = two(&mut world);
            if fails_over {
                world = world.crash(&[]);
            }
            world.join(subscribing(instance_of(&ids[member]), topics));
            assert_eq!(world.state(), Some(ClassicGroupState::PreparingRebalance));
        }
    }
}

#[test]
fn static_member_with_other_user_data_and_owned_partitions_starts_no_rebalance() {
    let mut world = World::new(&[]);
    let [_, follower] = two(&mut world);
    world.join(JoinGroup {
        instance: Some(instance_of(&follower).into()),
        ..classic("", &[1])
    });
    assert_eq!(world.state(), Some(ClassicGroupState::Stable));
}

#[test]
fn setting_keeps_the_assignment_of_a_static_member_with_other_topics() {
    let mut world = World::new(&[("group.static.rejoin.rebalance.enable", "false")]);
    two(&mut world);
    world.join(subscribing("i", &["t", "u"]));
    assert_eq!(world.state(), Some(ClassicGroupState::Stable));
}

#[test]
fn static_leader_that_missed_new_partitions_gets_a_new_generation() {
    let mut world = World::new(&[]);
    let join = world.assign_to_static_leader(&[0, 1, 2, 3]);
    for (partitions, generation) in [(4, 1), (5, 2)] {
        world.topics(&[("t", partitions)]);
        let ticket = world.join(join.clone());
        world.commit();
        assert_eq!(world.joined(ticket).generation, generation);
    }
}

#[test]
fn topic_that_grows_after_the_restart_of_a_static_leader_starts_a_rebalance() {
    let mut world = World::new(&[]);
    let join = world.assign_to_static_leader(&[0, 1, 2, 3]);
    let ticket = world.join(join);
    world.commit();
    let leader = world.joined(ticket).member;
    assert_eq!(world.heartbeat(&leader, 1), Ok(()));
    world.topics(&[("t", 5)]);
    assert_eq!(
        world.heartbeat(&leader, 1),
        Err(ErrorCode::RebalanceInProgress)
    );
}

#[test]
fn topic_that_grows_during_a_failover_starts_a_rebalance_under_a_static_leader() {
    let mut world = World::new(&[]);
    world.assign_to_static_leader(&[0, 1, 2, 3]);
    let mut world = world.crash(&[]);
    world.topics(&[("t", 5)]);
    let group = world.runtime.state().group("g").unwrap();
    let leader = group.metadata.as_ref().unwrap().members[0].id.clone();
    let response = world.heartbeat(&leader, 1);
    assert_eq!(response, Err(ErrorCode::RebalanceInProgress));
}

#[test]
fn static_leader_may_leave_partitions_unassigned() {
    let mut world = World::new(&[]);
    world.assign_to_static_leader(&[0]);
    let group = world.runtime.state().group("g").unwrap();
    let leader = group.metadata.as_ref().unwrap().members[0].id.clone();
    for _ in 0..2 {
        assert_eq!(world.heartbeat(&leader, 1), Ok(()));
    }
}

#[test]
fn static_member_of_a_consumer_group_does_not_inherit_a_subscription() {
    let by_regex = ConsumerHeartbeat {
        topics: None,
        regex: Some("u".into()),
        ..joining("a")
    };
    for (first, second) in [(by_regex.clone(), joining("a")), (joining("a"), by_regex)] {
        let mut world = World::new(&[NO_INTERVAL]);
        world.try_beat(with_instance("i", first)).unwrap();
        world.try_beat(with_instance("i", beat("a", -2))).unwrap();
        let mut second = with_instance("i", second);
        second.identity.member = "b".into();
        world.try_beat(second.clone()).unwrap();
        let member = &world.consumer_group().unwrap().membership.members["b"];
        assert_eq!(member.regex, second.regex);
        assert_eq!(member.topics, second.topics.unwrap_or_default());
    }
}

#[test]
fn static_members_of_a_consumer_group_get_their_new_topics() {
    let has_u = |world: &World| {
        let owners = &world.consumer_group().unwrap().owners;
        owners.contains(&(topic_id("u"), 0))
    };
    let mut world = World::new(&[NO_INTERVAL]);
    world.try_beat(with_instance("i", joining("a"))).unwrap();
    world.try_beat(with_instance("i", beat("a", -2))).unwrap();
    let request = ConsumerHeartbeat {
        topics: Some(["t".into(), "u".into()].into()),
        ..joining("b")
    };
    world.try_beat(with_instance("i", request)).unwrap();
    assert!(has_u(&world));
    // A classic member of a converted group.
    let mut world = World::new(&[NO_INTERVAL]);
    world.assign_to_static_leader(&[0, 1, 2, 3]);
    world.try_beat(joining("a")).unwrap();
    world.join(subscribing("i", &["u"]));
    assert!(has_u(&world));
}

fn with_assignors(join: JoinGroup, names: &[&str]) -> JoinGroup {
    let protocols = names.iter().map(|it| ((*it).into(), subscription(&["t"])));
    JoinGroup {
        protocols: protocols.collect(),
        ..join
    }
}

/// Lets a member of a reloaded group rejoin with both assignors.
fn rejoin_with_both(world: &mut World, id: &str) -> u32 {
    let join = JoinGroup {
        member: id.into(),
        rebalance_timeout_ms: 1_000,
        ..static_consumer(instance_of(id))
    };
    world.join(with_assignors(join, &["range", "sticky"]))
}

#[test]
fn static_member_returns_to_a_reloaded_group_with_another_assignor() {
    let mut world = World::new(&[]);
    let [leader, follower] = two(&mut world);
    let mut world = world.crash(&[]);
    let returning = with_assignors(static_consumer(instance_of(&follower)), &["sticky"]);
    let early = world.join(returning.clone());
    let retriable = Some(ErrorCode::CoordinatorLoadInProgress);
    assert_eq!(world.joined(early).error, retriable);
    rejoin_with_both(&mut world, &leader);
    let ticket = world.join(returning);
    world.commit();
    assert_eq!(world.joined(ticket).protocol.as_deref(), Some("sticky"));
}

#[test]
fn retries_of_a_joiner_do_not_keep_an_absent_static_member_alive() {
    let mut world = World::new(&[]);
    let joins = ["i", "j"].map(|instance| JoinGroup {
        rebalance_timeout_ms: 1_000,
        ..static_consumer(instance)
    });
    let tickets = joins.map(|it| world.join(it));
    world.pass(0);
    world.commit();
    let [present, _] = tickets.map(|it| world.joined(it));
    world.sync(&present.leader, 1, &[(&present.member, "a")]);
    world.commit();
    let mut world = world.crash(&[]);
    // Each round is a rebalance, and the session of the absent member lasts for ten.
    let rejections = (0..20).take_while(|_| {
        let ticket = world.join(with_assignors(static_consumer("k"), &["sticky"]));
        let is_rejected = !world.waits(ticket);
        rejoin_with_both(&mut world, &present.member);
        world.pass(1_001);
        is_rejected
    });
    assert_eq!(rejections.count(), 10);
}

#[test]
fn joiner_that_a_rejoined_member_rules_out_is_rejected_for_good() {
    let mut world = World::new(&[]);
    let [leader, _] = two(&mut world);
    let mut world = world.crash(&[]);
    rejoin_with_both(&mut world, &leader);
    let ticket = world.join(with_assignors(static_consumer("k"), &["roundrobin"]));
    let fatal = Some(ErrorCode::InconsistentGroupProtocol);
    assert_eq!(world.joined(ticket).error, fatal);
}
