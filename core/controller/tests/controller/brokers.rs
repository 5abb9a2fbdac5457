//! Broker registration, fencing and shutdown, and the elections that they cause.

use ottla_controller::{NewTopic, Registration, Request, Response, feature_values};
use ottla_machine::{NodeId, Offset};
use ottla_metadata::{ControllerNode, Partition, RecoveryState};
use ottla_protocol::messages::MetadataRecord;
use ottla_protocol::{ErrorCode, Uuid};

use crate::world::{DIR, DIR2, ONE, TWO, World, alive, code, leaving, registration};

#[test]
fn a_broker_is_fenced_until_it_has_seen_its_own_registration() {
    let mut world = World::fresh(&[]);
    let epoch = world.register(ONE, 1, -1).unwrap();
    assert_eq!(epoch, 12, "nine records after a control batch of three");
    let early = world.beat(alive(ONE, epoch, Offset(11))).unwrap();
    assert!(!early.caught_up && early.fenced);
    let now = world.beat(alive(ONE, epoch, Offset(12))).unwrap();
    assert!(now.caught_up && !now.fenced);
    assert_eq!(world.log.batches, [9, 1, 2]);
    let quiet = world.beat(alive(ONE, epoch, Offset(12))).unwrap();
    assert!(!quiet.fenced);
    assert_eq!(
        world.log.batches,
        [9, 1, 2],
        "a plain heartbeat writes no record"
    );
}

#[test]
fn stale_and_unknown_brokers_are_rejected() {
    let mut world = World::one_broker(&[]);
    let epoch = world.image().broker(ONE).map(|it| it.epoch).unwrap();
    for beat in [
        alive(ONE, epoch + 1, Offset(99)),
        alive(TWO, epoch, Offset(99)),
    ] {
        assert_eq!(code(&world.beat(beat)), ErrorCode::StaleBrokerEpoch);
    }
}

#[test]
fn invalid_registration_is_rejected() {
    let mut world = World::one_broker(&[]);
    let mut validate = |change: &dyn Fn(&mut Registration)| {
        let mut request = registration(TWO, 9, -1);
        change(&mut request);
        match world.send(Request::RegisterBroker(request)) {
            Response::RegisterBroker(result) => code(&result),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(
        validate(&|it| it.dirs.clear()),
        ErrorCode::InvalidRegistration
    );
    assert_eq!(
        validate(&|it| it.dirs = vec![Uuid::ZERO]),
        ErrorCode::InvalidRegistration
    );
    assert_eq!(
        validate(&|it| it.dirs = vec![DIR2, DIR2]),
        ErrorCode::InvalidRegistration
    );
    assert_eq!(
        validate(&|it| it.dirs = vec![DIR]),
        ErrorCode::DuplicateBrokerRegistration
    );
    assert_eq!(validate(&|_| {}), ErrorCode::None);
}

#[test]
fn repeated_registration_of_an_incarnation_is_idempotent() {
    let mut world = World::one_broker(&[]);
    let epoch = world.image().broker(ONE).map(|it| it.epoch).unwrap();
    let count = world.log.values.len();
    assert_eq!(world.register(ONE, 1, -1), Ok(epoch));
    assert_eq!(world.log.values.len(), count, "no bump, nothing written");
}

#[test]
fn duplicate_broker_id_waits_for_the_session_to_expire() {
    let mut world = World::one_broker(&[]);
    world.join(TWO, 1, -1);
    let elsewhere = Registration {
        dirs: vec![Uuid([7; 16])],
        ..registration(TWO, 2, -1)
    };
    let register = |world: &mut World| match world.send(Request::RegisterBroker(elsewhere.clone()))
    {
        Response::RegisterBroker(epoch) => code(&epoch),
        other => panic!("{other:?}"),
    };
    assert_eq!(register(&mut world), ErrorCode::DuplicateBrokerRegistration);
    world.wait(8_999);
    assert_eq!(register(&mut world), ErrorCode::DuplicateBrokerRegistration);
    world.wait(1);
    assert_eq!(world.image().broker(TWO).map(|it| it.fenced), Some(true));
    assert_eq!(register(&mut world), ErrorCode::None);
    // The controller's own broker has no session, so it never expires.
    world.wait(1_000_000);
    assert_eq!(world.image().broker(ONE).map(|it| it.fenced), Some(false));
}

#[test]
fn new_incarnation_with_the_same_directory_and_the_last_epoch_registers_immediately() {
    let mut world = World::one_broker(&[]);
    let epoch = world.join(TWO, 1, -1);
    let id = world.topic("t", &[&[2, 1]]);
    assert_eq!(
        code(&world.try_register(registration(TWO, 2, epoch))),
        ErrorCode::None
    );
    assert_eq!(world.partition(id, 0).leader, ONE);
    assert_eq!(world.image().broker(TWO).map(|it| it.fenced), Some(true));
}

#[test]
fn unclean_restart_registers_with_its_first_retry() {
    let mut world = World::one_broker(&[]);
    world.join(TWO, 1, -1);
    let id = world.topic("t", &[&[2, 1]]);
    assert!(world.try_register(registration(TWO, 2, -1)).is_err());
    world.wait(200);
    assert!(world.try_register(registration(TWO, 2, -1)).is_ok());
    assert_eq!(world.partition(id, 0).leader, ONE);
}

#[test]
fn delayed_registration_does_not_replace_a_running_broker() {
    let mut world = World::one_broker(&[]);
    let first = world.join(TWO, 1, -1);
    let epoch = world.join(TWO, 3, first);
    let id = world.topic("t", &[&[2, 1]]);
    for late in [registration(TWO, 2, first), registration(TWO, 1, -1)] {
        for _ in 0..2 {
            // Two copies arrive together, and the running broker renews its session afterwards.
            for copy in [late.clone(), late.clone()] {
                let result = world.try_register(copy);
                assert_eq!(code(&result), ErrorCode::DuplicateBrokerRegistration);
            }
            world.wait(1_000);
            assert_eq!(world.join(TWO, 3, first), epoch);
        }
    }
    assert_eq!(world.partition(id, 0).leader, TWO);
}

#[test]
fn delayed_registration_does_not_replace_a_fenced_broker() {
    let mut world = World::one_broker(&[]);
    let first = world.join(TWO, 1, -1);
    let id = world.topic("t", &[&[2]]);
    let epoch = world.register(TWO, 3, first).unwrap();
    assert!(world.try_register(registration(TWO, 2, first)).is_err());
    // The session expires.
    world.wait(9_000);
    assert!(world.try_register(registration(TWO, 1, -1)).is_err());
    assert_eq!(world.image().broker(TWO).map(|it| it.epoch), Some(epoch));
    assert_eq!(world.partition(id, 0).elr, [TWO]);
}

#[test]
fn new_controller_starts_sessions_for_unfenced_brokers() {
    let mut world = World::one_broker(&[]);
    world.join(TWO, 1, -1);
    let id = world.topic("t", &[&[2, 1]]);
    world.runtime.end();
    world.wait(5_000);
    world.begin();
    world.wait(8_999);
    assert_eq!(world.partition(id, 0).leader, TWO);
    world.wait(1);
    assert_eq!(world.partition(id, 0).leader, ONE);
    assert_eq!(world.partition(id, 0).isr, [ONE]);
}

#[test]
fn controlled_shutdown_waits_for_all_brokers_to_apply_it() {
    let mut world = World::one_broker(&[]);
    let epoch = world.join(TWO, 1, -1);
    let own = world.image().broker(ONE).map(|it| it.epoch).unwrap();
    let id = world.topic("t", &[&[2, 1], &[1, 2]]);
    let first = world.beat(leaving(TWO, epoch, Offset(30))).unwrap();
    assert!(!first.should_shut_down && !first.fenced);
    assert_eq!(world.partition(id, 0).leader, ONE);
    assert_eq!(world.partition(id, 0).isr, [ONE]);
    assert_eq!(
        world.partition(id, 1).leader_epoch.0,
        0,
        "its leader stayed"
    );
    let seen = world.runtime.end_offset().plus(-1);
    assert!(
        !world
            .beat(leaving(TWO, epoch, seen))
            .unwrap()
            .should_shut_down
    );
    world.beat(alive(ONE, own, seen.plus(-1))).unwrap();
    assert!(
        !world
            .beat(leaving(TWO, epoch, seen))
            .unwrap()
            .should_shut_down
    );
    world.beat(alive(ONE, own, seen)).unwrap();
    let last = world.beat(leaving(TWO, epoch, seen)).unwrap();
    assert!(last.should_shut_down && last.fenced);
    let again = world.beat(leaving(TWO, epoch, seen)).unwrap();
    assert!(again.should_shut_down, "a retry gets the same response");
}

#[test]
fn broker_is_fenced_and_unfenced_on_request() {
    let mut world = World::one_broker(&[]);
    let id = world.topic("t", &[&[1]]);
    let epoch = world.image().broker(ONE).map(|it| it.epoch).unwrap();
    let mut heartbeat_request = alive(ONE, epoch, Offset(99));
    heartbeat_request.want_fence = true;
    assert!(world.beat(heartbeat_request).unwrap().fenced);
    let partition = world.partition(id, 0);
    assert!(!partition.has_leader());
    assert_eq!((partition.isr, partition.elr), (vec![], vec![ONE]));
    assert!(!world.beat(alive(ONE, epoch, Offset(99))).unwrap().fenced);
    let partition = world.partition(id, 0);
    assert_eq!((partition.leader, partition.leader_epoch.0), (ONE, 2));
    assert_eq!((partition.isr, partition.elr), (vec![ONE], vec![]));
    assert_eq!(partition.recovery_state, RecoveryState::Recovered);
}

/// With min.insync.replicas=2, a replica that leaves a small ISR stays eligible unless it shut down
/// uncleanly.
#[test]
fn elr_contains_replicas_with_all_committed_records() {
    let mut world = World::one_broker(&[("min.insync.replicas", "2")]);
    world.join(TWO, 1, -1);
    let id = world.topic("t", &[&[1, 2]]);
    let lists = |it: &Partition| (it.isr.clone(), it.elr.clone(), it.last_known_elr.clone());
    world.wait(9_000);
    assert_eq!(
        lists(&world.partition(id, 0)),
        (vec![ONE], vec![TWO], vec![])
    );
    assert_eq!(world.partition(id, 0).leader, ONE);
    // Node 1 restarts after a kill and is not eligible. Node 2 is, and is elected when it returns.
    world.join(ONE, 2, -1);
    let partition = world.partition(id, 0);
    assert_eq!(lists(&partition), (vec![], vec![TWO], vec![ONE]));
    assert!(
        !partition.has_leader(),
        "only the other replica has all committed records"
    );
    let epoch = world.image().broker(TWO).map(|it| it.epoch).unwrap();
    world.join(TWO, 2, epoch);
    let partition = world.partition(id, 0);
    assert_eq!(lists(&partition), (vec![TWO], vec![], vec![]));
    assert_eq!(
        (partition.leader, partition.recovery_state),
        (TWO, RecoveryState::Recovered)
    );
}

/// The broker registered, but was killed before it stored its new epoch.
#[test]
fn broker_killed_before_unfencing_stays_eligible() {
    let mut world = World::one_broker(&[("min.insync.replicas", "2")]);
    let served = world.join(TWO, 1, -1);
    let id = world.topic("t", &[&[1, 2]]);
    world.wait(9_000);
    for incarnation in 2..5 {
        world.register(TWO, incarnation, served).unwrap();
        assert_eq!(world.partition(id, 0).elr, [TWO]);
    }
    let served_again = world.join(TWO, 5, served);
    world.wait(9_000);
    assert_eq!(world.partition(id, 0).elr, [TWO]);
    world.register(TWO, 6, served).unwrap();
    assert_eq!(
        world.partition(id, 0).elr,
        [],
        "it has what it had before {served_again}"
    );
}

#[test]
fn oversized_decision_becomes_a_metadata_transaction() {
    let mut world = World::one_broker(&[]);
    for topic in 0..10 {
        let topic = NewTopic {
            partitions: 10_000,
            ..NewTopic::with_defaults(&format!("t{topic}"))
        };
        assert!(world.create(vec![topic])[0].1.is_ok());
    }
    let before = world.log.values.len();
    // The broker was killed, so every partition loses its leader.
    world.join(ONE, 2, -1);
    let written = &world.log.values[before..];
    assert!(written.len() > 100_000);
    let begins = MetadataRecord::decode(&written[0]);
    assert!(matches!(begins, Ok(MetadataRecord::BeginTransaction(_))));
    let partitions = world.image().topics().flat_map(|topic| &topic.partitions);
    assert_eq!(partitions.filter(|it| it.leader == ONE).count(), 100_000);
}

#[test]
fn only_last_leader_is_elected_after_unclean_shutdown_of_all_replicas() {
    let mut world = World::one_broker(&[("min.insync.replicas", "2")]);
    world.join(TWO, 1, -1);
    let id = world.topic("t", &[&[1, 2]]);
    world.wait(9_000);
    let epoch = world.register(ONE, 2, -1).unwrap();
    world.join(TWO, 2, -1);
    let partition = world.partition(id, 0);
    assert_eq!((partition.isr.len(), partition.elr.len()), (0, 0));
    assert!(!partition.has_leader(), "the other one was not in sync");
    assert_eq!(partition.last_known_elr, [ONE]);
    let end = world.runtime.end_offset();
    world.beat(alive(ONE, epoch, end)).unwrap();
    let partition = world.partition(id, 0);
    assert_eq!((partition.leader, partition.isr), (ONE, vec![ONE]));
    assert_eq!(partition.recovery_state, RecoveryState::Recovering);
}

#[test]
fn unclean_election_only_where_it_is_allowed() {
    let mut world = World::one_broker(&[("min.insync.replicas", "1")]);
    world.join(TWO, 1, -1);
    let careful = world.topic("careful", &[&[2, 1]]);
    let configs = vec![(
        "unclean.leader.election.enable".to_owned(),
        Some("true".to_owned()),
    )];
    let assignments = vec![(0, vec![2, 1])];
    let topic = NewTopic {
        configs,
        assignments,
        ..NewTopic::with_defaults("careless")
    };
    let careless = world.create(vec![topic])[0].1.clone().unwrap().id;
    // Node 1 shuts down and leaves the ISR. Node 2 leads alone, and then fails too.
    let mut heartbeat_request = alive(ONE, 12, Offset(99));
    heartbeat_request.want_fence = true;
    world.beat(heartbeat_request).unwrap();
    world.wait(9_000);
    for id in [careful, careless] {
        assert!(!world.partition(id, 0).has_leader());
        assert_eq!(world.partition(id, 0).elr, [TWO]);
    }
    world.beat(alive(ONE, 12, Offset(99))).unwrap();
    assert!(!world.partition(careful, 0).has_leader());
    let partition = world.partition(careless, 0);
    assert_eq!((partition.leader, partition.isr), (ONE, vec![ONE]));
    assert_eq!(partition.recovery_state, RecoveryState::Recovering);
    assert_eq!(partition.elr, [], "the replica may lack records");
}

#[test]
fn without_elr_the_last_replica_stays_in_sync() {
    let mut world = World::over(ottla_controller::Controller::new(), 3, &[]);
    let records = Ok(feature_values(&[("metadata.version", 30)]));
    assert_eq!(
        world.send(Request::Bootstrap { records }),
        Response::Bootstrap(Ok(true))
    );
    assert_eq!(
        world.log.values.len(),
        3,
        "no default of min.insync.replicas"
    );
    let epoch = world.join(ONE, 1, -1);
    let id = world.topic("t", &[&[1]]);
    world.beat(leaving(ONE, epoch, Offset(99))).unwrap();
    let partition = world.partition(id, 0);
    assert!(!partition.has_leader());
    assert_eq!((partition.isr, partition.elr), (vec![ONE], vec![]));
    world.beat(leaving(ONE, epoch, Offset(99))).unwrap();
    world.join(ONE, 2, epoch);
    assert_eq!(world.partition(id, 0).leader, ONE);
}

#[test]
fn replica_keeps_its_assigned_directory() {
    let mut world = World::one_broker(&[]);
    let id = world.topic("t", &[&[1]]);
    let epoch = world.image().broker(ONE).map(|it| it.epoch).unwrap();
    world.beat(leaving(ONE, epoch, Offset(99))).unwrap();
    world.beat(leaving(ONE, epoch, Offset(99))).unwrap();
    let mut request = registration(ONE, 2, epoch);
    request.dirs = vec![DIR2];
    let Response::RegisterBroker(Ok(epoch)) = world.send(Request::RegisterBroker(request)) else {
        panic!("refused");
    };
    world.clear_written();
    world.beat(alive(ONE, epoch, Offset(99))).unwrap();
    assert_eq!(world.partition(id, 0).directories, [DIR]);
    assert!(!world.partition(id, 0).has_leader(), "no replica is online");
    // The replica stays offline until the broker reports its directory.
    let found = |epoch| Request::AssignReplicasToDirs {
        broker: ONE,
        epoch,
        partitions: vec![(id, 0, DIR2), (id, 7, DIR2), (DIR, 0, DIR2)],
    };
    let refused = world.send(found(epoch - 1));
    assert!(matches!(refused, Response::AssignReplicasToDirs(Err(_))));
    let placed = world.send(found(epoch));
    assert_eq!(placed, Response::AssignReplicasToDirs(Ok(())));
    assert_eq!(world.partition(id, 0).directories, [DIR2]);
    assert_eq!(world.partition(id, 0).leader, ONE);
}

#[test]
fn failed_directory_affects_only_its_partitions() {
    let mut world = World::fresh(&[]);
    let both = |incarnation, epoch| ottla_controller::Registration {
        dirs: vec![DIR, DIR2],
        ..registration(ONE, incarnation, epoch)
    };
    let join = |world: &mut World, incarnation, epoch| {
        let Response::RegisterBroker(Ok(epoch)) =
            world.send(Request::RegisterBroker(both(incarnation, epoch)))
        else {
            panic!("refused");
        };
        world.beat(alive(ONE, epoch, Offset(999))).unwrap();
        epoch
    };
    let epoch = join(&mut world, 1, -1);
    let id = world.topic("t", &[&[1], &[1], &[1]]);
    assert_eq!(
        world.partition(id, 0).directories,
        [Uuid::ONE],
        "the broker chooses"
    );
    let placed = Request::AssignReplicasToDirs {
        broker: ONE,
        epoch,
        partitions: vec![(id, 0, DIR), (id, 1, DIR2)],
    };
    assert_eq!(world.send(placed), Response::AssignReplicasToDirs(Ok(())));
    assert_eq!(world.partition(id, 1).directories, [DIR2]);
    assert_eq!(world.partition(id, 2).directories, [Uuid::ONE]);
    let failed = Request::FailDirectories {
        broker: ONE,
        epoch,
        dirs: vec![DIR2],
    };
    assert_eq!(world.send(failed), Response::FailDirectories(Ok(())));
    let leads = |world: &World| [0, 1, 2].map(|index| world.partition(id, index).has_leader());
    assert_eq!(leads(&world), [true, false, true]);
    // A report that arrives after the failure takes its partition offline too.
    let late = Request::AssignReplicasToDirs {
        broker: ONE,
        epoch,
        partitions: vec![(id, 2, DIR2)],
    };
    assert_eq!(world.send(late), Response::AssignReplicasToDirs(Ok(())));
    assert_eq!(leads(&world), [true, false, false]);
    // The directory is still missing after one restart, and returns after the next.
    let Response::RegisterBroker(Ok(epoch)) =
        world.send(Request::RegisterBroker(registration(ONE, 2, -1)))
    else {
        panic!("refused");
    };
    world.beat(alive(ONE, epoch, Offset(999))).unwrap();
    assert_eq!(leads(&world), [true, false, false]);
    join(&mut world, 3, -1);
    assert_eq!(leads(&world), [true, true, true]);
}

#[test]
fn unassigned_replica_is_offline_while_a_disk_is_missing() {
    let mut world = World::fresh(&[]);
    let join = |world: &mut World, incarnation, previous_epoch, dirs| {
        let request = ottla_controller::Registration {
            dirs,
            ..registration(ONE, incarnation, previous_epoch)
        };
        let Response::RegisterBroker(Ok(epoch)) = world.send(Request::RegisterBroker(request))
        else {
            panic!("rejected");
        };
        world.beat(alive(ONE, epoch, Offset(999))).unwrap();
        epoch
    };
    let epoch = join(&mut world, 1, -1, vec![DIR, DIR2]);
    let id = world.topic("t", &[&[1]]);
    let epoch = join(&mut world, 2, epoch, vec![DIR, DIR2]);
    assert_eq!(world.partition(id, 0).directories, [Uuid::ONE]);
    let epoch = join(&mut world, 3, epoch, vec![DIR]);
    assert_eq!(world.partition(id, 0).directories, [DIR2]);
    assert!(!world.partition(id, 0).has_leader());
    join(&mut world, 4, epoch, vec![DIR, DIR2]);
    assert_eq!(world.partition(id, 0).leader, ONE);
}

#[test]
fn controller_registers_once_per_incarnation() {
    let mut world = World::fresh(&[]);
    world.clear_written();
    let node = ControllerNode {
        id: NodeId(1),
        incarnation: Uuid([1; 16]),
        endpoints: Vec::new(),
        features: Vec::new(),
    };
    for _ in 0..2 {
        let answer = world.send(Request::RegisterController(node.clone()));
        assert_eq!(answer, Response::RegisterController(Ok(())));
    }
    assert!(matches!(
        world.written()[..],
        [MetadataRecord::RegisterController(_)]
    ));
}

#[test]
fn last_leader_whose_move_is_reported_after_its_old_disk_has_failed_leads_again() {
    const OLD: Uuid = Uuid([9; 16]);
    let mut world = World::fresh(&[("min.insync.replicas", "1")]);
    let join = |world: &mut World, incarnation| {
        let mut request = registration(ONE, incarnation, -1);
        request.dirs = vec![DIR, OLD];
        let Response::RegisterBroker(Ok(epoch)) = world.send(Request::RegisterBroker(request))
        else {
            panic!("rejected");
        };
        world.beat(alive(ONE, epoch, Offset(999))).unwrap();
        epoch
    };
    let fence = |world: &mut World, node, epoch| {
        let mut heartbeat = alive(node, epoch, Offset(999));
        heartbeat.want_fence = true;
        world.beat(heartbeat).unwrap();
    };
    let epoch = join(&mut world, 1);
    let other = world.join(TWO, 2, -1);
    let id = world.topic("t", &[&[1, 2]]);
    let report = |dir| Request::AssignReplicasToDirs {
        broker: ONE,
        epoch,
        partitions: vec![(id, 0, dir)],
    };
    world.send(report(OLD));
    fence(&mut world, TWO, other);
    world.send(Request::FailDirectories {
        broker: ONE,
        epoch,
        dirs: vec![OLD],
    });
    fence(&mut world, ONE, epoch);
    world.send(report(DIR));
    assert_eq!(world.partition(id, 0).elr, [ONE]);
    join(&mut world, 3);
    assert_eq!(world.partition(id, 0).leader, ONE);
}

#[test]
fn last_known_leader_is_not_elected_with_another_disk() {
    const LOST: Uuid = ottla_metadata::Partition::LOST;
    const EMPTY: Uuid = Uuid([8; 16]);
    const OLD: Uuid = Uuid([9; 16]);
    let cases: [(&[Uuid], NodeId); 4] = [
        (&[DIR], ONE),
        (&[OLD], NodeId(-1)),
        (&[EMPTY, DIR], ONE),
        (&[EMPTY, OLD], NodeId(-1)),
    ];
    for (disks, leader) in cases {
        let mut world = World::one_broker(&[("min.insync.replicas", "1")]);
        let other = world.join(TWO, 2, -1);
        let id = world.topic("t", &[&[1, 2]]);
        let epoch = world.image().broker(ONE).unwrap().epoch;
        for (node, epoch) in [(TWO, other), (ONE, epoch)] {
            let fence = ottla_controller::Heartbeat {
                want_fence: true,
                ..alive(node, epoch, Offset(999))
            };
            world.beat(fence).unwrap();
        }
        for (incarnation, disk) in (3..).zip(disks) {
            let mut request = registration(ONE, incarnation, -1);
            request.dirs = vec![*disk];
            let Response::RegisterBroker(Ok(epoch)) = world.send(Request::RegisterBroker(request))
            else {
                panic!("rejected");
            };
            let beat = alive(ONE, epoch, Offset(999));
            world.beat(beat).unwrap();
            let dir = if *disk == EMPTY { LOST } else { *disk };
            world.send(Request::AssignReplicasToDirs {
                broker: ONE,
                epoch,
                partitions: vec![(id, 0, dir)],
            });
            if *disk == EMPTY {
                let fence = ottla_controller::Heartbeat {
                    want_fence: true,
                    ..alive(ONE, epoch, Offset(999))
                };
                world.beat(fence).unwrap();
            }
        }
        // Another election must not choose it either.
        world.beat(alive(TWO, other, Offset(999))).unwrap();
        assert_eq!(world.partition(id, 0).leader, leader);
    }
}
