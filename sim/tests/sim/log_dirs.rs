//! Nodes with several log directories.

use ottla_machine::NodeId;
use ottla_sim::script::{Aim, DirFault, Fault, Operation, Place, SECOND, Script};
use ottla_sim::world::World;

use crate::cluster::{NODES, fault, push, reach, run_to, script, set, start};

const PARTITION: &str = "t1-0";

/// Every broker moves its replica to its second log directory at second 5.
fn with_moves(ms: u64) -> Script {
    let mut script = script(1, ms);
    set(&mut script, &[("log.dir.stall.timeout.ms", "1500")]);
    for id in NODES {
        script.topology.nodes[id.0 as usize - 1].extra_dirs = 1;
        let (place, broker, dir) = (Place::new(1, 0), id.0, 1);
        let moves = Operation::MoveReplica { place, broker, dir };
        push(&mut script.clients[0].ops, 5_000, moves);
    }
    script
}

fn leader(world: &World) -> NodeId {
    let mut partitions = world.observer().user_assignments();
    partitions.next().expect("the topic exists").2.leader
}

#[test]
fn replicas_move_while_they_are_written_to() {
    let mut world = start(with_moves(8_000));
    let dirs = |world: &World, id| Vec::from_iter(world.view(id).media.dirs_with(PARTITION));
    run_to(&mut world, 4_900);
    assert!(NODES.iter().all(|id| dirs(&world, *id) == [0]));
    reach(&mut world, 7_000, |world| {
        NODES.iter().all(|id| dirs(world, *id) == [1])
    });
    assert_eq!(world.run().failure, None);
}

#[test]
fn surviving_majority_elects_a_leader_after_all_nodes_lose_power() {
    let mut script = with_moves(20_000);
    let power_cut = |id, down| {
        fault(
            7_000,
            Aim::Node(id),
            Fault::PowerCut { effects: None },
            down,
        )
    };
    script.faults = vec![
        power_cut(1, 100),
        power_cut(2, 100),
        power_cut(3, 13_000),
        power_cut(4, 100),
    ];
    let mut world = start(script);
    run_to(&mut world, 7_050);
    let committed = |world: &World| {
        let mut partitions = world.observer().partitions.values();
        partitions
            .find(|it| it.log.dir == PARTITION)
            .map(|it| it.log.end())
    };
    let before = committed(&world);
    reach(&mut world, 19_000, |world| before < committed(world));
    assert_eq!(world.run().failure, None);
}

#[test]
fn leader_with_a_stalled_or_failed_disk_is_replaced_and_keeps_running() {
    for what in [DirFault::Stalls, DirFault::Fails] {
        let mut script = with_moves(14_000);
        let (dir, lasts) = (1, 6 * SECOND);
        let disk_fault = Fault::LogDir { dir, what, lasts };
        script.faults = vec![fault(7_000, Aim::Leader(0), disk_fault, 0)];
        let mut world = start(script);
        run_to(&mut world, 6_900);
        let first = leader(&world);
        reach(&mut world, 12_000, |world| leader(world) != first);
        assert_eq!(world.last_death(first), None, "{what:?}");
        assert_eq!(world.run().failure, None, "{what:?}");
    }
}
