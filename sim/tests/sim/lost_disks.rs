//! Nodes that start on empty, outdated or corrupt disks. All scripts set `cluster.id`, so the id
//! cannot tell two histories apart.

use ottla_machine::NodeId;
use ottla_sim::history::Death;
use ottla_sim::readers::observer::{Guarantee, LogCursor, Requirement, snapshot_end};
use ottla_sim::readers::on_disk::{METADATA_DIR, segments};
use ottla_sim::script::{Aim, Fault, MS, Operation, SECOND, Script};
use ottla_sim::world::World;

use crate::cluster::{NODES, brokers, fault, hold, kill, push, reach, run_to, script, set, start};

const BROKER: NodeId = NodeId(4);
const FREQUENT_SNAPSHOTS: [(&str, &str); 2] = [
    ("internal.metadata.log.segment.bytes", "500"),
    ("metadata.log.max.record.bytes.between.snapshots", "1"),
];

/// Checks that a node's disk has all committed records of the topic `t1`.
#[track_caller]
fn assert_has_records(world: &World, id: NodeId) {
    let mut partitions = world.observer().partitions.values();
    let log = &partitions
        .find(|it| &*it.topic == "t1")
        .expect("the topic exists")
        .log;
    assert!(!log.is_empty());
    let required = Requirement::exact(log.end());
    assert_eq!(
        log.compare(world.view(id).media, &mut LogCursor::default(), required),
        Ok(())
    );
}

/// Voter 3 is down from second 5 until `back_ms`, and misses the creation of the topic `t2`.
fn with_stale_voter(back_ms: u64) -> Script {
    let mut script = script(1, 35_000);
    let create = Operation::CreateTopic {
        topic: 2,
        partitions: 1,
        replicas: 3,
        settings: Vec::new(),
    };
    push(&mut script.clients[0].ops, 8_000, create);
    script.faults = vec![kill(5_000, Aim::Node(3), back_ms - 5_000)];
    script
}

fn has_no_controller(world: &World) -> bool {
    brokers(world)
        .filter_map(|it| it.metadata_log())
        .all(|log| !log.leads)
        && NODES[..3].iter().all(|id| !world.view(*id).ready)
}

/// Whether all nodes are ready and know of both topics.
fn has_recovered(world: &World) -> bool {
    NODES.iter().all(|id| world.view(*id).ready)
        && brokers(world).all(|it| it.image().topics().any(|topic| &*topic.name == "t2"))
}

#[test]
fn wiped_voter_does_not_elect_a_stale_one() {
    let mut script = with_stale_voter(11_000);
    script.faults.extend([
        fault(10_000, Aim::Node(2), Fault::Wipe, 100),
        kill(10_001, Aim::Node(1), 14_000),
        fault(17_000, Aim::Node(2), Fault::PowerCut { effects: None }, 10),
    ]);
    let mut world = start(script);
    run_to(&mut world, 10_500);
    assert!(
        world.observer().losses[1].is_some(),
        "the fault was skipped"
    );
    hold(&mut world, 23_500, has_no_controller);
    reach(&mut world, 35_000, has_recovered);
    assert_eq!(world.observer().guarantee, Guarantee::Full);
    assert_eq!(world.run().failure, None);
}

#[test]
fn empty_majority_waits_for_its_volumes() {
    let mut script = with_stale_voter(16_000);
    script.topology.exceeds_tolerance = true;
    let lasts = 13 * SECOND;
    let unmount = |id| fault(10_000, Aim::Node(id), Fault::Unmount { lasts }, 100);
    script.faults.extend([1, 2].map(unmount));
    let mut world = start(script);
    run_to(&mut world, 10_500);
    hold(&mut world, 22_500, has_no_controller);
    reach(&mut world, 35_000, has_recovered);
    run_to(&mut world, 35_000);
    NODES
        .into_iter()
        .for_each(|id| assert_has_records(&world, id));
}

/// The voters lose their history, and build a longer one while the broker is down or paused. The
/// broker must stop each time it meets them, and keep its replica. Returns its first error.
fn replace_history(loss: Fault, restarts: bool, settings: &[(&str, &str)]) -> String {
    let mut script = script(1, 5_000);
    set(&mut script, settings);
    (script.horizon, script.topology.exceeds_tolerance) = (70 * SECOND, true);
    let (away, down_ms) = match restarts {
        true => (Fault::PowerCut { effects: None }, 30_000),
        false => (Fault::Pause { lasts: 30 * SECOND }, 0),
    };
    let faults = &mut script.faults;
    faults.push(fault(2_900, Aim::All, Fault::Backup, 0));
    faults.extend((1..=3).map(|id| fault(6_000, Aim::Node(id), loss.clone(), 100)));
    faults.push(fault(6_001, Aim::Node(BROKER.0), away, down_ms));
    // Every start adds registrations to the log.
    for ms in (10_000..=30_000).step_by(4_000) {
        faults.extend((1..=3).map(|id| kill(ms, Aim::Node(id), 10)));
    }
    let mut world = start(script);
    run_to(&mut world, 35_500);
    let old_end = world.observer().image().offset;
    assert!(brokers(&world).any(|it| it.image().offset > old_end.plus(20)));
    let errors = [50_000, 65_000].map(|ms| {
        reach(&mut world, ms, |world| world.view(BROKER).broker.is_some());
        reach(&mut world, ms, |world| world.view(BROKER).broker.is_none());
        assert_has_records(&world, BROKER);
        match world.last_death(BROKER) {
            Some(Death::Offline(why) | Death::Refused(why))
                if why.contains("does not continue") =>
            {
                why
            }
            other => panic!("the broker ended with {other:?}"),
        }
    });
    errors[0].clone()
}

#[test]
fn broker_keeps_its_data_when_all_voters_are_wiped() {
    for restarts in [false, true] {
        for settings in [&[][..], &FREQUENT_SNAPSHOTS] {
            let why = replace_history(Fault::Wipe, restarts, settings);
            assert_eq!(
                why.contains("snapshot does not continue"),
                !settings.is_empty(),
                "{why}"
            );
        }
    }
}

#[test]
fn broker_keeps_its_data_when_all_voters_are_rolled_back() {
    for restarts in [false, true] {
        replace_history(Fault::Restore, restarts, &[]);
    }
}

#[test]
fn every_node_snapshots_and_trims_its_metadata_log() {
    let mut script = script(1, 10_000);
    set(&mut script, &FREQUENT_SNAPSHOTS);
    let mut world = start(script);
    reach(&mut world, 10_000, |world| {
        let mut disks = NODES.into_iter().map(|id| world.view(id).media);
        disks.all(|disk| snapshot_end(disk) > 0 && !segments(disk, METADATA_DIR).contains_key(&0))
    });
    assert_eq!(world.run().failure, None);
}

#[test]
fn corrupt_or_lost_replica_is_fetched_again() {
    let lose = |corrupt| Fault::LoseReplica { place: 0, corrupt };
    for loss in [lose(true), lose(false), Fault::Wipe, Fault::Restore] {
        for aim in [Aim::Leader(0), Aim::Follower(0)] {
            let mut script = script(1, 8_000);
            // A crash cannot explain corruption below the recovery point.
            script.set("log.flush.offset.checkpoint.interval.ms", 50);
            script.faults = vec![
                fault(4_500, Aim::All, Fault::Backup, 0),
                fault(6_100, aim, loss.clone(), 500),
            ];
            let mut world = start(script);
            reach(&mut world, 6_200, |world| {
                world.observer().losses.iter().any(Option::is_some)
            });
            reach(&mut world, 30_000, |world| {
                world.now() > 9_000 * MS && world.is_whole()
            });
            assert_eq!(
                world.observer().guarantee,
                Guarantee::Full,
                "{loss:?} {aim:?}"
            );
            assert_eq!(world.run().failure, None, "{loss:?} {aim:?}");
        }
    }
}
