//! The cluster of the directed tests: nodes 1 to 3 are voters and brokers, node 4 is only a broker.

use ottla_broker::Broker;
use ottla_machine::NodeId;
use ottla_sim::script::text;
use ottla_sim::script::{Aim, Fault, MS, Operation, Script, TimedFault, TimedOp};
use ottla_sim::world::World;

pub const NODES: [NodeId; 4] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4)];

/// A script without faults that lasts `ms`. From second 3, client 1 writes to a topic on all nodes.
pub fn script(seed: u64, ms: u64) -> Script {
    let mut script = text::parse(include_str!("cluster.ron")).expect("the script is valid");
    (script.seed, script.horizon) = (seed, ms * MS);
    let ops = &mut script.clients[0].ops;
    let produce = ops.pop().expect("the last operation is a Produce").what;
    for at in (3_500..ms).step_by(250) {
        push(ops, at, produce.clone());
    }
    script
}

/// Adds an operation that starts at `ms`.
pub fn push(ops: &mut Vec<TimedOp>, ms: u64, what: Operation) {
    let (at, number) = (ms * MS, ops.len() as u32 + 1);
    let position = ops.partition_point(|op| op.at <= at);
    ops.insert(position, TimedOp { at, number, what });
}

/// Overrides settings on all nodes.
pub fn set(script: &mut Script, settings: &[(&str, &str)]) {
    for (name, value) in settings {
        script.set(name, value);
    }
}

/// A fault at `ms`. If it ends a process, the node stays down for `down_ms`.
pub fn fault(ms: u64, aim: Aim, what: Fault, down_ms: u64) -> TimedFault {
    TimedFault {
        down: down_ms * MS,
        ..TimedFault::aimed(ms * MS, aim, what)
    }
}

pub fn kill(ms: u64, aim: Aim, down_ms: u64) -> TimedFault {
    fault(ms, aim, Fault::Kill { effects: None }, down_ms)
}

pub fn start(script: Script) -> World {
    World::new(script.into(), false)
}

/// The processes that are running.
pub fn brokers(world: &World) -> impl Iterator<Item = &Broker> {
    NODES.into_iter().filter_map(|id| world.view(id).broker)
}

/// Runs until the condition holds, which must happen before `ms`.
#[track_caller]
pub fn reach(world: &mut World, ms: u64, condition: impl Fn(&World) -> bool) {
    world.run_until(|world| world.now() >= ms * MS || condition(world));
    assert_eq!(world.failure(), None);
    let now = world.now() / MS;
    assert!(condition(world), "the condition is still false at {now} ms");
}

/// Runs until `ms`. The condition must hold after every event.
#[track_caller]
pub fn hold(world: &mut World, ms: u64, condition: impl Fn(&World) -> bool) {
    world.run_until(|world| world.now() >= ms * MS || !condition(world));
    assert_eq!(world.failure(), None);
    let now = world.now() / MS;
    assert!(now >= ms, "the condition is false at {now} ms");
}

#[track_caller]
pub fn run_to(world: &mut World, ms: u64) {
    hold(world, ms, |_| true);
}
