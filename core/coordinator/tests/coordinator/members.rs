//! Classic group membership and rebalances.

use ottla_coordinator::{
    ClassicGroupState, JoinGroup, JoinGroupResult, Request, Response, partition_of,
};
use ottla_protocol::ErrorCode;
use ottla_replicated::AppendRejection;

use crate::world::{World, consumer, subscription};

#[test]
fn group_partition_matches_javas_hash() {
    // "polygenelubricants" hashes to `i32::MIN`, which has no absolute value.
    assert_eq!(partition_of("polygenelubricants", 50), 0);
    assert_eq!(partition_of("g", 50), 103 % 50);
    assert_eq!(partition_of("", 50), 0);
}

#[test]
fn new_member_must_rejoin_with_its_assigned_id() {
    let mut world = World::new(&[]);
    let ticket = world.join(consumer(""));
    assert!(world.waits(ticket), "the group is not stored yet");
    world.commit();
    let joined = world.joined(ticket);
    assert_eq!(joined.error, Some(ErrorCode::MemberIdRequired));
    assert!(joined.member.starts_with("c-") && joined.member.len() == 2 + 36);
    assert_eq!(world.state(), Some(ClassicGroupState::Empty));
    let ticket = world.join(consumer(&joined.member));
    world.pass(0);
    let answer = world.joined(ticket);
    assert_eq!((answer.error, answer.generation), (None, 1));
    assert_eq!(
        (&answer.leader, &answer.member),
        (&joined.member, &joined.member)
    );
    assert_eq!(answer.members.len(), 1);
    assert_eq!(answer.protocol.as_deref(), Some("range"));
    assert_eq!(world.state(), Some(ClassicGroupState::CompletingRebalance));
}

#[test]
fn session_starts_when_a_slow_assignment_is_committed() {
    for (idle_ms, result) in [(9_800, Ok(())), (10_001, Err(ErrorCode::UnknownMemberId))] {
        let mut world = World::new(&[]);
        let id = world.new_id();
        let ticket = world.join(consumer(&id));
        world.pass(0);
        let generation = world.joined(ticket).generation;
        let ticket = world.sync(&id, generation, &[(&id, "all")]);
        world.pass(4_000);
        world.commit();
        assert!(world.synced(ticket).is_ok());
        world.pass(idle_ms);
        assert_eq!(world.heartbeat(&id, generation), result);
    }
}

#[test]
fn pending_member_id_expires() {
    let mut world = World::new(&[]);
    let id = world.new_id();
    world.pass(10_001);
    let ticket = world.join(consumer(&id));
    assert_eq!(world.joined(ticket).error, Some(ErrorCode::UnknownMemberId));
}

#[test]
fn invalid_join_is_rejected_and_creates_no_group() {
    let mut world = World::new(&[]);
    let refused = [
        (
            JoinGroup {
                group: "".into(),
                ..consumer("")
            },
            ErrorCode::InvalidGroupId,
        ),
        (
            JoinGroup {
                session_timeout_ms: 5_999,
                ..consumer("")
            },
            ErrorCode::InvalidSessionTimeout,
        ),
        (
            JoinGroup {
                session_timeout_ms: 1_800_001,
                ..consumer("")
            },
            ErrorCode::InvalidSessionTimeout,
        ),
        (
            JoinGroup {
                protocols: Vec::new(),
                ..consumer("")
            },
            ErrorCode::InconsistentGroupProtocol,
        ),
        (
            JoinGroup {
                protocol_type: "".into(),
                ..consumer("")
            },
            ErrorCode::InconsistentGroupProtocol,
        ),
        (consumer("nobody"), ErrorCode::UnknownMemberId),
    ];
    for (join, error) in refused {
        let ticket = world.join(join);
        assert_eq!(world.joined(ticket).error, Some(error));
    }
    assert_eq!(world.state(), None);
    assert!(world.log.records.is_empty());
}

#[test]
fn initial_delay_extends_up_to_the_rebalance_timeout() {
    let mut world = World::new(&[("group.initial.rebalance.delay.ms", "3000")]);
    let first = world.new_id();
    let first_join = world.join(consumer(&first));
    world.pass(2_000);
    let second = world.new_id();
    let second_join = world.join(consumer(&second));
    world.pass(1_500);
    assert!(world.waits(first_join), "a new member extends the delay");
    world.pass(2_600);
    let (one, two) = (world.joined(first_join), world.joined(second_join));
    assert_eq!((one.generation, two.generation), (1, 1));
    assert_eq!((one.members.len(), two.members.len()), (2, 0));
    assert_eq!(one.leader, two.leader);
}

#[test]
fn assignment_is_returned_once_stored_and_again_on_retry() {
    let mut world = World::new(&[]);
    let (ids, generation) = world.stable(2);
    assert_eq!(generation, 1);
    assert_eq!(world.state(), Some(ClassicGroupState::Stable));
    let again = world.sync(&ids[1], 1, &[]);
    assert_eq!(world.synced(again).unwrap().assignment, ids[1].as_bytes());
    let old = world.sync(&ids[1], 0, &[]);
    assert_eq!(world.synced(old).err(), Some(ErrorCode::IllegalGeneration));
    let nobody = world.sync("nobody", 1, &[]);
    assert_eq!(world.synced(nobody).err(), Some(ErrorCode::UnknownMemberId));
    assert_eq!(world.heartbeat(&ids[0], 1), Ok(()));
    assert_eq!(
        world.heartbeat(&ids[0], 2),
        Err(ErrorCode::IllegalGeneration)
    );
    assert_eq!(
        world.heartbeat("nobody", 1),
        Err(ErrorCode::UnknownMemberId)
    );
}

#[test]
fn new_member_triggers_a_rebalance() {
    let mut world = World::new(&[]);
    let (mut ids, _) = world.stable(2);
    let third = world.new_id();
    assert_eq!(
        world.heartbeat(&ids[0], 1),
        Ok(()),
        "a pending id is not a member"
    );
    let mut tickets = vec![world.join(consumer(&third))];
    assert_eq!(
        world.heartbeat(&ids[0], 1),
        Err(ErrorCode::RebalanceInProgress)
    );
    assert_eq!(world.state(), Some(ClassicGroupState::PreparingRebalance));
    for id in &ids {
        tickets.push(world.join(consumer(id)));
    }
    ids.insert(0, third);
    let (_, generation) = world.assign(&ids, &tickets);
    assert_eq!(generation, 2);
}

#[test]
fn member_that_does_not_rejoin_in_time_is_removed() {
    let mut world = World::new(&[]);
    let (ids, _) = world.stable(3);
    let ticket = world.join(JoinGroup {
        protocols: vec![("range".into(), subscription(&["u"]))],
        ..consumer(&ids[0])
    });
    // One member keeps sending heartbeats but never rejoins.
    for _ in 0..12 {
        assert_eq!(
            world.heartbeat(&ids[1], 1),
            Err(ErrorCode::RebalanceInProgress)
        );
        world.pass(5_000);
    }
    world.pass(1);
    let joined = world.joined(ticket);
    assert_eq!((joined.generation, joined.members.len()), (2, 1));
    assert_eq!(world.heartbeat(&ids[1], 1), Err(ErrorCode::UnknownMemberId));
}

#[test]
fn member_is_removed_and_fenced_after_its_session_expires() {
    let mut world = World::new(&[]);
    let (ids, _) = world.stable(2);
    for _ in 0..3 {
        world.pass(4_000);
        let _ = world.heartbeat(&ids[0], 1);
    }
    assert_eq!(world.state(), Some(ClassicGroupState::PreparingRebalance));
    assert_eq!(world.heartbeat(&ids[1], 1), Err(ErrorCode::UnknownMemberId));
    let ticket = world.join(consumer(&ids[0]));
    let joined = world.joined(ticket);
    assert_eq!((joined.generation, joined.members.len()), (2, 1));
}

#[test]
fn member_that_never_syncs_is_removed() {
    let mut world = World::new(&[]);
    let ids = [world.new_id(), world.new_id()];
    let tickets: Vec<u32> = ids.iter().map(|id| world.join(consumer(id))).collect();
    world.pass(0);
    let leader = world.joined(tickets[0]).leader.to_string();
    let other = ids.iter().find(|id| **id != leader).unwrap().clone();
    let waiting = world.sync(&other, 1, &[]);
    // The leader is alive, but never sends an assignment (KAFKA-12890).
    for _ in 0..12 {
        assert_eq!(world.heartbeat(&leader, 1), Ok(()));
        world.pass(5_000);
    }
    assert_eq!(
        world.synced(waiting).err(),
        Some(ErrorCode::RebalanceInProgress)
    );
    assert_eq!(world.heartbeat(&leader, 1), Err(ErrorCode::UnknownMemberId));
}

#[test]
fn last_leave_empties_the_group_in_the_next_generation() {
    let mut world = World::new(&[]);
    let (ids, _) = world.stable(1);
    let ticket = world.leave(&ids[0]);
    assert!(world.waits(ticket));
    world.commit();
    assert_eq!(
        world.response(ticket),
        Response::Left(vec![ErrorCode::None])
    );
    assert_eq!(world.state(), Some(ClassicGroupState::Empty));
    let again = world.leave(&ids[0]);
    assert_eq!(
        world.response(again),
        Response::Left(vec![ErrorCode::UnknownMemberId])
    );
    let (_, generation) = world.stable(1);
    assert_eq!(generation, 3);
}

#[test]
fn unchanged_rejoin_rebalances_only_for_the_leader() {
    let mut world = World::new(&[]);
    let (ids, _) = world.stable(2);
    let metadata = world
        .runtime
        .state()
        .group("g")
        .unwrap()
        .metadata
        .clone()
        .unwrap();
    let leader = metadata.leader.clone().unwrap().to_string();
    let follower = ids.iter().find(|id| **id != leader).unwrap().clone();
    let ticket = world.join(consumer(&follower));
    assert_eq!(world.joined(ticket).generation, 1);
    assert_eq!(world.state(), Some(ClassicGroupState::Stable));
    let _ = world.join(consumer(&leader));
    assert_eq!(world.state(), Some(ClassicGroupState::PreparingRebalance));
}

#[test]
fn repeated_join_extends_the_session() {
    let mut world = World::new(&[]);
    let (ids, _) = world.stable(2);
    let stored = world.runtime.state().group("g").unwrap();
    let leader = stored.metadata.as_ref().unwrap().leader.clone().unwrap();
    let follower = ids.iter().find(|id| **id != *leader).unwrap().clone();
    for _ in 0..4 {
        world.pass(4_000);
        let _ = world.heartbeat(&leader, 1);
        let ticket = world.join(consumer(&follower));
        assert_eq!(world.joined(ticket).generation, 1);
    }
    for _ in 0..4 {
        world.pass(4_000);
        let _ = world.heartbeat(&leader, 1);
        let _ = world.sync(&follower, 1, &[]);
    }
    assert_eq!(world.state(), Some(ClassicGroupState::Stable));
}

#[test]
fn group_max_size_is_enforced() {
    let mut world = World::new(&[("group.max.size", "2")]);
    let (ids, _) = world.stable(2);
    let ticket = world.join(consumer(""));
    assert_eq!(
        world.joined(ticket).error,
        Some(ErrorCode::GroupMaxSizeReached)
    );
    assert_eq!(world.heartbeat(&ids[0], 1), Ok(()));
}

#[test]
fn pending_members_cannot_exceed_group_max_size() {
    let mut world = World::new(&[("group.max.size", "2")]);
    let ids: Vec<String> = (0..4).map(|_| world.new_id()).collect();
    let tickets: Vec<u32> = ids.iter().map(|id| world.join(consumer(id))).collect();
    world.pass(0);
    let answers = tickets.iter().map(|it| world.joined(*it).error);
    let answers: Vec<_> = answers.collect();
    let full = Some(ErrorCode::GroupMaxSizeReached);
    assert_eq!(answers, [None, None, full, full]);
}

#[test]
fn most_preferred_common_protocol_is_selected() {
    let mut world = World::new(&[]);
    let with = |names: &[&str]| {
        let names = names.iter();
        names
            .map(|name| ((*name).into(), subscription(&["t"])))
            .collect::<Vec<_>>()
    };
    let ids: Vec<String> = (0..3).map(|_| world.new_id()).collect();
    let said = [with(&["a", "b"]), with(&["c", "b", "a"]), with(&["b", "a"])];
    let mut tickets = Vec::new();
    for (id, protocols) in ids.iter().zip(said) {
        tickets.push(world.join(JoinGroup {
            protocols,
            ..consumer(id)
        }));
    }
    world.pass(0);
    assert_eq!(world.joined(tickets[0]).protocol.as_deref(), Some("b"));
    let ticket = world.join(JoinGroup {
        protocols: with(&["d"]),
        ..consumer("")
    });
    let error = world.joined(ticket).error;
    assert_eq!(error, Some(ErrorCode::InconsistentGroupProtocol));
}

#[test]
fn members_survive_a_crash_until_their_sessions_expire() {
    let mut world = World::new(&[]);
    let (ids, _) = world.stable(2);
    let mut world = world.crash(&[]);
    assert_eq!(world.state(), Some(ClassicGroupState::Stable));
    assert_eq!(world.heartbeat(&ids[0], 1), Ok(()));
    let again = world.sync(&ids[0], 1, &[]);
    assert_eq!(world.synced(again).unwrap().assignment, ids[0].as_bytes());
    world.pass(10_001);
    assert_eq!(world.state(), Some(ClassicGroupState::Empty));
}

#[test]
fn generation_never_decreases_after_a_crash() {
    let mut world = World::new(&[]);
    let (ids, _) = world.stable(1);
    // Two generations are announced but never stored: the leader keeps rejoining without assigning.
    let mut response = 1;
    for _ in 0..3 {
        let ticket = world.join(JoinGroup {
            protocols: vec![("range".into(), vec![response as u8].into())],
            ..consumer(&ids[0])
        });
        world.commit();
        response = world.joined(ticket).generation;
    }
    assert_eq!(response, 4, "as Apache Kafka counts");
    let mut world = world.crash(&[]);
    // A loaded generation without an assignment starts a rebalance by itself.
    assert_eq!(world.state(), Some(ClassicGroupState::PreparingRebalance));
    assert_eq!(
        world.heartbeat(&ids[0], 1),
        Err(ErrorCode::IllegalGeneration)
    );
    let ticket = world.join(consumer(&ids[0]));
    world.commit();
    let joined = world.joined(ticket);
    assert!(
        joined.generation >= response,
        "{} after {response}",
        joined.generation
    );
}

#[test]
fn generation_stays_hidden_if_the_log_rejects_its_predecessor() {
    let mut world = World::new(&[]);
    let (ids, _) = world.stable(1);
    let join = |metadata: u8| JoinGroup {
        protocols: vec![("range".into(), vec![metadata].into())],
        ..consumer(&ids[0])
    };
    let ticket = world.join(join(1));
    world.commit();
    assert_eq!(world.joined(ticket).generation, 2);
    // Generation 2 must be stored before a member sees generation 3, even on a retry.
    world.log.refuse = Some(AppendRejection::Full);
    for _ in 0..2 {
        let ticket = world.join(join(2));
        world.commit();
        let rejected = Response::Refused(ErrorCode::CoordinatorNotAvailable);
        assert_eq!(world.response(ticket), rejected);
    }
    world.log.refuse = None;
    let ticket = world.join(join(2));
    world.commit();
    let seen = world.joined(ticket).generation;

    let mut world = world.crash(&[]);
    let ticket = world.join(join(2));
    world.commit();
    assert!(world.joined(ticket).generation >= seen);
}

#[test]
fn empty_group_is_stored_after_the_log_rejected_it() {
    let mut world = World::new(&[]);
    world.stable(1);
    world.log.refuse = Some(AppendRejection::Full);
    world.pass(120_000);
    world.log.refuse = None;
    world.pass(1_000);
    world.commit();
    assert_eq!(world.crash(&[]).state(), Some(ClassicGroupState::Empty));
}

#[test]
fn oversized_group_rebalances_after_loading() {
    let mut world = World::new(&[]);
    let (ids, _) = world.stable(3);
    let mut world = world.crash(&[("group.max.size", "2")]);
    assert_eq!(world.state(), Some(ClassicGroupState::PreparingRebalance));
    let tickets: Vec<u32> = ids.iter().map(|id| world.join(consumer(id))).collect();
    let answers = tickets.iter().map(|it| world.joined(*it).error);
    let answers: Vec<_> = answers.collect();
    let full = Some(ErrorCode::GroupMaxSizeReached);
    assert_eq!(answers, [None, None, full]);
}

#[test]
fn assignment_is_not_returned_if_its_append_fails() {
    let mut world = World::new(&[]);
    let id = world.new_id();
    let ticket = world.join(consumer(&id));
    world.pass(0);
    assert_eq!(world.joined(ticket).generation, 1);
    world.log.refuse = Some(AppendRejection::Full);
    let ticket = world.sync(&id, 1, &[(&id, "all")]);
    assert_eq!(
        world.response(ticket),
        Response::Refused(ErrorCode::CoordinatorNotAvailable)
    );
    assert_eq!(world.state(), Some(ClassicGroupState::CompletingRebalance));
    world.log.refuse = None;
    let ticket = world.sync(&id, 1, &[(&id, "all")]);
    world.commit();
    assert_eq!(world.synced(ticket).unwrap().assignment, "all");
}

#[test]
fn waiting_requests_are_returned_when_the_term_ends() {
    let mut world = World::new(&[("group.initial.rebalance.delay.ms", "3000")]);
    let id = world.new_id();
    let ticket = world.join(consumer(&id));
    let waiting: Vec<u32> = world.runtime.end().iter().map(|it| it.slot).collect();
    assert_eq!(waiting, [ticket]);
}

#[test]
fn a_group_is_deleted_when_it_is_empty() {
    let mut world = World::new(&[]);
    let (ids, _) = world.stable(1);
    let delete = |world: &mut World| {
        let ticket = world.send(Request::Delete("g".into()));
        world.commit();
        world.response(ticket)
    };
    assert_eq!(
        delete(&mut world),
        Response::Deleted(Err(ErrorCode::NonEmptyGroup))
    );
    let _ = world.leave(&ids[0]);
    assert_eq!(delete(&mut world), Response::Deleted(Ok(())));
    assert_eq!(
        delete(&mut world),
        Response::Deleted(Err(ErrorCode::GroupIdNotFound))
    );
    assert_eq!(world.state(), None);
    assert_eq!(world.crash(&[]).state(), None);
}

#[test]
fn session_restarts_when_a_long_sync_wait_is_aborted() {
    let mut world = World::new(&[]);
    let ids: Vec<String> = (0..2).map(|_| world.new_id()).collect();
    let tickets: Vec<u32> = ids.iter().map(|id| world.join(consumer(id))).collect();
    world.pass(0);
    let answers: Vec<JoinGroupResult> = tickets.iter().map(|it| world.joined(*it)).collect();
    let leader = answers[0].leader.to_string();
    let other = ids.iter().find(|id| **id != leader).expect("two members");
    let ticket = world.sync(other, 1, &[]);
    for _ in 0..2 {
        world.pass(9_000);
        assert_eq!(world.heartbeat(&leader, 1), Ok(()));
    }
    // The leader expires. The other member has waited 28 s with a session timeout of 10 s.
    world.pass(10_000);
    assert_eq!(world.synced(ticket), Err(ErrorCode::RebalanceInProgress));
    world.pass(9_999);
    assert_eq!(world.state(), Some(ClassicGroupState::PreparingRebalance));
    world.pass(1);
    assert_eq!(world.state(), Some(ClassicGroupState::Empty));
}
