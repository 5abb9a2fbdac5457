//! Fast failover for lost and frozen machines, with default timeouts.

use ottla_machine::NodeId;
use ottla_sim::script::{Aim, Fault, MS, Operation, Role, SECOND, Script};
use ottla_sim::world::World;

use crate::cluster::{fault, hold, push, reach, run_to, script, set, start};

fn with_defaults(seed: u64, ms: u64) -> Script {
    let mut script = script(seed, ms);
    script.settings.remove("broker.session.timeout.ms");
    script.settings.remove("broker.heartbeat.interval.ms");
    script
}

fn pause(ms: u64) -> Fault {
    Fault::Pause { lasts: ms * MS }
}

fn has_fenced(world: &World) -> bool {
    world.observer().image().brokers().any(|it| it.fenced)
}

#[test]
fn lost_or_frozen_machine_is_replaced_in_about_two_seconds() {
    let unplug = Fault::unplug(true, 4 * SECOND);
    let aims = [Aim::Controller, Aim::Standby(0), Aim::Node(4)];
    for seed in 0..24 {
        let mut script = with_defaults(seed, 11_000);
        let what = [unplug.clone(), pause(4_000)][seed as usize % 2].clone();
        let mut aim = aims[seed as usize % 3];
        if 12 <= seed {
            aim = Aim::Controller;
        }
        if 18 <= seed {
            script.topology.nodes[3].role = Role::default();
            script.topology.nodes.push(Default::default());
        }
        let at = 6_000 + 37 * seed;
        script.faults = vec![fault(at, aim, what, 0)];
        let mut world = start(script);
        run_to(&mut world, at);
        assert!(!has_fenced(&world));
        reach(&mut world, at + 2_250, has_fenced);
    }
}

#[test]
fn false_alarm_loses_nothing_and_does_not_repeat() {
    let mut script = with_defaults(1, 24_000);
    let (patience, power) = (5 * SECOND, false);
    let stop = Fault::Stop { patience, power };
    // The second and third pauses meet the same controller and its successor.
    script.faults = vec![
        fault(6_000, Aim::Node(4), pause(3_000), 0),
        fault(11_000, Aim::Node(4), pause(3_000), 0),
        fault(15_000, Aim::Controller, stop, 100),
        fault(20_000, Aim::Node(4), pause(3_000), 0),
    ];
    let is_fenced = |world: &World| {
        let broker = world.observer().image().broker(NodeId(4));
        broker.is_some_and(|it| it.fenced)
    };
    let mut world = start(script);
    run_to(&mut world, 6_000);
    reach(&mut world, 8_000, is_fenced);
    reach(&mut world, 9_200, |world| !is_fenced(world));
    hold(&mut world, 24_000, |world| !is_fenced(world));
    assert_eq!(world.run().failure, None);
}

#[test]
fn slow_disks_and_pauses_of_all_nodes_fence_no_broker() {
    let stall = Fault::DiskStall { lasts: 5 * SECOND };
    for (aim, what) in [
        (Aim::Controller, stall.clone()),
        (Aim::Node(4), stall),
        (Aim::All, pause(2_500)),
    ] {
        let mut script = with_defaults(2, 14_000);
        script.faults = vec![fault(6_000, aim, what, 0)];
        // A new topic makes every node sync its metadata log before it fetches again.
        let ops = &mut script.clients[0].ops;
        let mut create = ops[0].what.clone();
        if let Operation::CreateTopic { topic, .. } = &mut create {
            *topic = 2;
        }
        push(ops, 6_001, create);
        let mut world = start(script);
        run_to(&mut world, 6_000);
        hold(&mut world, 14_000, |world| !has_fenced(world));
    }
}

#[test]
fn explicit_settings_keep_the_session() {
    for setting in [
        ("broker.session.timeout.ms", "9000"),
        ("broker.fast.failover.enable", "false"),
    ] {
        let mut script = with_defaults(3, 13_000);
        set(&mut script, &[setting]);
        script.faults = vec![fault(6_000, Aim::Node(4), pause(6_000), 0)];
        let mut world = start(script);
        run_to(&mut world, 6_000);
        hold(&mut world, 13_000, |world| !has_fenced(world));
    }
}
