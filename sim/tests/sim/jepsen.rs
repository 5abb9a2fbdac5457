//! `jepsen/check`, whose checkers are independent of the oracles, reads exported histories.

use std::path::Path;
use std::process::Command;

use ottla_sim::script::{Aim, Fault, SECOND, Script};
use ottla_sim::swarm::{self, Profile};

use crate::cluster::{fault, script, start};

/// Checks that `jepsen/check` exits with this code for the history of a script.
#[track_caller]
fn assert_verdict(name: &str, script: Script, code: i32) {
    let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}.jsonl"));
    let history = start(script).exporting().run().history;
    std::fs::write(&file, history.join("\n")).expect("the directory is writable");
    let check = concat!(env!("CARGO_MANIFEST_DIR"), "/../jepsen/check");
    let output = Command::new(check)
        .arg(&file)
        .output()
        .expect("Python is installed");
    assert_eq!(output.status.code(), Some(code), "{name}: {output:?}");
}

/// The leader is cut off from the other nodes, but not from the producer.
fn with_isolated_leader() -> Script {
    let mut script = script(1, 15_000);
    let isolate = Fault::unplug(false, 8 * SECOND);
    script.faults = vec![fault(5_100, Aim::Leader(0), isolate, 0)];
    script
}

#[test]
fn histories_of_correct_runs_are_accepted() {
    assert_verdict("isolated-leader", with_isolated_leader(), 0);
    let scripts = (1..).map(|seed| swarm::script(seed, Profile::Cluster));
    let is_safe = |it: &Script| !it.is_lossy() && !it.topology.exceeds_tolerance;
    for script in scripts.filter(is_safe).take(4) {
        assert_verdict(&format!("seed-{}", script.seed), script, 0);
    }
}

#[cfg(feature = "planted")]
#[test]
fn history_with_lost_writes_is_rejected() {
    let mut script = with_isolated_leader();
    script.planted = Some("ack-before-flush".to_owned());
    assert_verdict("lost-writes", script, 1);
}
