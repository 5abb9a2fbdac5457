//! Several voters under faults: see `world`.

mod rules;
mod world;

use ottla_machine::Effects;
use ottla_testdisk::{sample, seed};
use world::{Shape, World};

fn run(seed: u64, shape: Shape) {
    match World::new(seed, shape, Effects::new()).run() {
        Ok(world) => assert!(!world.values.is_empty(), "something was appended"),
        Err(world) => {
            let from = world.trace.len().saturating_sub(200);
            let trace = world.trace[from..].join("\n");
            panic!("seed {seed}, {shape:?}\n{trace}");
        }
    }
}

#[test]
fn whatever_fails_what_was_committed_stays_and_a_majority_goes_on() {
    let first = seed("cluster");
    for nth in sample(10_000, 200) {
        let seed = first * 10_000 + nth as u64;
        run(seed, Shape::drawn(seed));
    }
}

#[test]
fn static_voter_that_loses_its_disk_costs_no_committed_record() {
    let first = seed("wiping");
    for nth in sample(1_000, 20) {
        let shape = Shape {
            voters: [3, 3, 5, 2, 4][nth % 7 % 5],
            observers: 0,
            dynamic: false,
            changing: false,
            upgrading: false,
            wiping: true,
            faults_ms: 40_000,
        };
        run(first * 10_000 + nth as u64, shape);
    }
}
