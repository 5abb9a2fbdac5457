//! The mistakes that only several brokers can show, each found in a world of three to five, and the rare situations that it meets.
#![cfg(feature = "planted")]

use std::path::Path;
use std::process::Command;

use ottla_sim::planted_cluster::PLANTED_IN_CLUSTERS;
use ottla_sim::{several, sites};

/// Finding all of them takes minutes: `ottla-sim mutants` does it.
#[test]
fn two_planted_mistakes_are_found() {
    for bug in &PLANTED_IN_CLUSTERS[..2] {
        let fails = |seed: &u64| several::brokers(*seed, Some(bug.id)).failure.is_some();
        let found = (1..=150).find(fails);
        println!("{}: seed {found:?}", bug.id);
        assert!(found.is_some(), "{}", bug.id);
    }
}

/// What the checkers of runs with real processes say of a seed.
fn checked(seed: u64, bug: Option<&str>) -> String {
    let name = format!("history-{}.jsonl", bug.unwrap_or("sound"));
    let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    std::fs::write(&file, several::history(seed, bug).0.join("\n")).expect("a file");
    let check = concat!(env!("CARGO_MANIFEST_DIR"), "/../jepsen/check");
    let said = Command::new(check).arg(&file).output().expect("Python");
    String::from_utf8_lossy(&[said.stdout, said.stderr].concat()).into_owned()
}

#[test]
fn the_checkers_of_real_runs_pass_sound_seeds() {
    let mut whole = 0;
    for seed in 1..=8 {
        let said = checked(seed, None);
        assert!(
            said.contains("every promise was kept"),
            "seed {seed}: {said}"
        );
        whole += usize::from(!said.contains("not judged"));
    }
    assert!(whole > 0, "no history had records");
}

#[test]
fn the_checkers_of_real_runs_find_a_planted_mistake() {
    let broken = |seed| checked(seed, Some("members-behind-not-waited-for")).contains("BROKEN");
    assert!((1..=150).any(broken));
}

#[test]
fn every_rare_situation_is_met() {
    let mut never = sites::of_clusters();
    for seed in 1..=100 {
        let ended = several::brokers(seed, None);
        assert_eq!(ended.failure, None, "seed {seed}\n{}", ended.story);
        never.retain(|name| !ended.sites.contains_key(name.as_str()));
        if never.is_empty() {
            return;
        }
    }
    panic!("{never:?}");
}
