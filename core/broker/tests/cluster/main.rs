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

/// Runs a scenario of `world::empty_disks` for a few seeds.
fn scenario(seeds: usize, snapshots: bool, run: impl Fn(&mut World) -> Result<(), String>) {
    let first = seed("empty disks");
    for nth in sample(100, seeds) {
        let seed = first * 1_000 + nth as u64;
        let mut world = World::with_fixed_id(seed, snapshots);
        if let Err(why) = run(&mut world) {
            panic!("seed {seed}: {why}\n{}", world.story(100));
        }
    }
}

#[test]
fn broker_serves_only_once_its_metadata_lists_it() {
    scenario(6, false, World::start_serving);
}

#[test]
fn founding_survives_power_cuts() {
    scenario(4, false, World::interrupt_founding);
}

#[test]
fn wiped_voter_does_not_elect_a_stale_one() {
    scenario(1, false, World::wipe_one_of_two_current_voters);
}

#[test]
fn empty_majority_waits_for_its_volumes() {
    scenario(1, false, World::unmount_a_majority);
}

#[test]
fn broker_keeps_its_data_when_all_voters_are_wiped() {
    for (snapshots, restarts) in [(false, false), (false, true), (true, false), (true, true)] {
        scenario(1, snapshots, |world| {
            let why = world.replace_history(false, restarts)?;
            assert_eq!(
                why.contains("snapshot does not continue"),
                snapshots,
                "{why}"
            );
            Ok(())
        });
    }
}

#[test]
fn broker_keeps_its_data_when_all_voters_are_rolled_back() {
    for restarts in [false, true] {
        scenario(1, false, |world| {
            world.replace_history(true, restarts).map(drop)
        });
    }
}

#[test]
fn every_node_snapshots_and_trims_its_metadata_log() {
    scenario(1, true, World::trim_metadata_logs);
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
