//! Several whole brokers under faults: see `world`. A thousand other seeds: `OTTLA_TEST_ALL=1 OTTLA_TEST_SEED=n`, of which the release build tries a few a
//! second. What happened in one of them: `OTTLA_TEST_STORY=1 OTTLA_TEST_SEED=seed cargo test -p ottla-broker --test cluster story -- --nocapture`.

mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};

use ottla_machine::Effects;
use ottla_testdisk::{sample, seed};
use world::World;

/// Why a run of this seed went wrong, and what had happened before.
fn fails(seed: u64, run: fn(&mut World) -> Result<(), String>) -> Option<String> {
    let mut world = World::new(seed, Effects::new());
    let run = catch_unwind(AssertUnwindSafe(|| run(&mut world)));
    let why = run.unwrap_or_else(|_| Err("a broker panicked".to_owned()));
    let (why, oracle) = (why.err()?, world.oracle);
    Some(format!(
        "seed {seed}: {oracle}: {why}\n{}",
        world.story(200)
    ))
}

#[test]
fn what_was_acknowledged_to_all_outlives_every_fault() {
    none_fails(sample(1_000, 6), World::run);
}

#[test]
fn a_copy_that_is_damaged_or_lost_is_fetched_anew() {
    none_fails(sample(1_000, 4), World::replace_disks);
}

#[test]
fn a_cluster_that_is_stopped_as_a_whole_waits_for_nobody() {
    none_fails(sample(1_000, 6), World::stop_together);
}

#[test]
fn metrics_of_all_nodes_add_up() {
    monitor(World::check_metrics);
}

#[test]
fn readiness_survives_an_election_and_follows_the_quorum() {
    monitor(World::check_readiness);
}

/// Runs `check` on the first clusters whose shape suits it.
fn monitor(check: fn(&mut World) -> Result<(), String>) {
    let suitable = (0..).filter(|seed| World::new(*seed, Effects::new()).suits_monitoring());
    for seed in suitable.take(2) {
        if let Some(why) = fails(seed, check) {
            panic!("{why}");
        }
    }
}

#[test]
fn killed_broker_is_fenced_without_waiting_for_its_session() {
    none_fails(sample(1_000, 6), World::fail_over);
}

fn none_fails(seeds: Vec<usize>, run: fn(&mut World) -> Result<(), String>) {
    let first = seed("brokers");
    let seeds = seeds.into_iter();
    let mut failed: Vec<String> = seeds
        .filter_map(|nth| fails(first * 1_000 + nth as u64, run))
        .collect();
    for other in failed.iter().skip(1) {
        println!("{}", other.lines().next().unwrap_or_default());
    }
    assert!(failed.is_empty(), "{}", failed.swap_remove(0));
}

#[test]
fn story_of_a_seed() {
    if std::env::var_os("OTTLA_TEST_STORY").is_none() {
        return; // nobody wants to read one
    }
    let seed = seed("story");
    let mut world = World::new(seed, Effects::new());
    let ended = world.run();
    println!("{}\nseed {seed}: {ended:?}", world.story(usize::MAX));
}
