//! A node that cannot do its work hands it over, and releases its clients.

use ottla_broker::Broker;
use ottla_machine::NodeId;
use ottla_sim::readers::observer::Assignment;
use ottla_sim::script::{Aim, DirFault, Direction, Fault, Operation, SECOND, Script};
use ottla_sim::world::World;

use crate::cluster::{NODES, brokers, fault, hold, kill, reach, run_to, script, set, start};

/// Every fault starts at this time, in milliseconds.
const START: u64 = 5_000;

fn partition(world: &World) -> &Assignment {
    let mut partitions = world.observer().user_assignments();
    partitions.next().expect("the topic exists").2
}

fn broker(world: &World, id: NodeId) -> &Broker {
    world.view(id).broker.expect("the node runs")
}

/// The partition's leader and the active controller just before the faults.
fn roles(script: &Script) -> (NodeId, NodeId) {
    let mut world = start(script.clone());
    run_to(&mut world, START - 1);
    let controller = NODES.into_iter().find(|id| world.view(*id).is_controller());
    (partition(&world).leader, controller.expect("a controller"))
}

/// A script whose partition is not led by the active controller, with those two nodes.
fn with_separate_roles(ms: u64) -> (Script, NodeId, NodeId) {
    let mut candidates = (1..).map(|seed| script(seed, ms));
    let found = candidates.find_map(|script| {
        let (leader, controller) = roles(&script);
        (leader != controller).then_some((script, leader, controller))
    });
    found.expect("the seeds do not end")
}

fn inject(script: &mut Script, id: NodeId, what: Fault) {
    script.faults.push(fault(START, Aim::Node(id.0), what, 0));
}

fn cut(peers: u8, direction: Direction, seconds: u64) -> Fault {
    Fault::isolate(peers, direction, seconds * SECOND)
}

fn bit(id: NodeId) -> u8 {
    1 << (id.0 - 1)
}

#[test]
fn node_with_a_full_disk_leaves_the_isr_and_returns_with_space() {
    let (mut base, leader, controller) = with_separate_roles(18_000);
    // A large segment would have preallocated space for all the records.
    if let Operation::CreateTopic { settings, .. } = &mut base.clients[0].ops[0].what {
        settings.push(("internal.segment.bytes".into(), "400".into()));
    }
    let lasts = 7 * SECOND;
    let of_dir = Fault::LogDir {
        dir: 0,
        what: DirFault::Fills,
        lasts,
    };
    for full in [leader, controller] {
        for what in [Fault::DiskFull { lasts }, of_dir.clone()] {
            let mut script = base.clone();
            set(&mut script, &[("broker.session.timeout.ms", "60000")]);
            inject(&mut script, full, what);
            let mut world = start(script);
            let is_out = |world: &World| !partition(world).isr.contains(&full);
            run_to(&mut world, START);
            reach(&mut world, 10_000, is_out);
            hold(&mut world, 12_000, is_out);
            reach(&mut world, 18_000, |world| !is_out(world));
            assert_eq!(world.run().failure, None);
        }
    }
}

#[test]
fn isolated_leader_releases_its_clients_until_it_has_caught_up() {
    let (base, leader, controller) = with_separate_roles(16_000);
    for what in [
        cut(u8::MAX, Direction::Both, 7),
        cut(u8::MAX, Direction::In, 7),
        cut(u8::MAX, Direction::Out, 7),
        cut(bit(controller), Direction::Both, 7),
    ] {
        let mut script = base.clone();
        inject(&mut script, leader, what.clone());
        let mut world = start(script);
        let rejects = |world: &World| broker(world, leader).rejects_clients();
        run_to(&mut world, START);
        reach(&mut world, 9_000, rejects);
        hold(&mut world, 12_000, rejects);
        reach(&mut world, 16_000, |world| !rejects(world));
        // Clients get their metadata from this image.
        let node = broker(&world, leader);
        for log in node.logs() {
            let known = node.image().partition(log.id.topic_id, log.id.index);
            let known = known.expect("the partition exists");
            assert_ne!(known.leader, leader, "{what:?} at {} ns", world.now());
        }
    }
}

#[test]
fn brokers_keep_serving_while_only_the_quorum_is_down() {
    let (base, leader, _) = with_separate_roles(14_000);
    let mut voters_killed = base.clone();
    for id in NODES.into_iter().filter(|id| id.0 < 4 && *id != leader) {
        voters_killed
            .faults
            .push(kill(START, Aim::Node(id.0), 9_000));
    }
    // Node 4 is no voter. Each broker still reaches two of the other three.
    let mut voters_split = base;
    inject(&mut voters_split, NodeId(1), cut(0b010, Direction::Both, 9));
    voters_split.faults.push(kill(START, Aim::Node(3), 9_000));
    for script in [voters_killed, voters_split] {
        let mut world = start(script);
        hold(&mut world, 13_900, |world| {
            brokers(world).all(|it| !it.rejects_clients())
        });
    }
}

#[test]
fn unreachable_leader_is_replaced_and_not_elected_again() {
    let (base, leader, _) = with_separate_roles(24_000);
    // With the short limit, the leader removes its followers before they give up on it.
    for lag_ms in ["30000", "2000"] {
        let mut script = base.clone();
        let settings = [
            ("replica.lag.time.max.ms", lag_ms),
            ("leader.imbalance.check.interval.seconds", "1"),
        ];
        set(&mut script, &settings);
        inject(&mut script, leader, Fault::Firewall { lasts: 19 * SECOND });
        let mut world = start(script);
        run_to(&mut world, START);
        reach(&mut world, 16_000, |world| {
            partition(world).leader != leader && partition(world).isr.len() == 4
        });
        let epoch = partition(&world).leader_epoch;
        hold(&mut world, 24_000, |it| partition(it).leader_epoch == epoch);
        assert_eq!(world.run().failure, None);
    }
}

#[test]
fn follower_that_cannot_reach_its_leader_leaves_the_isr() {
    let (mut script, leader, controller) = with_separate_roles(16_000);
    let mut others = NODES
        .into_iter()
        .filter(|id| ![leader, controller].contains(id));
    let follower = others.next().expect("there are four nodes");
    inject(&mut script, leader, cut(bit(follower), Direction::Both, 11));
    let mut world = start(script);
    run_to(&mut world, START);
    reach(&mut world, 14_000, |world| partition(world).isr.len() == 3);
    assert_eq!(partition(&world).leader, leader);
    assert!(!partition(&world).isr.contains(&follower));
}
