//! Checks determinism: runs each seed in two processes and compares the trace hashes.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use crate::commands::search::script;
use crate::script::{Fault, Script, Trigger};
use crate::swarm::Profile;
use crate::world::{Report, World};

/// One line with the hash of each seed. `shipped` forces the production limits and removes the
/// strikes, for comparison with a build that has neither other limits nor sites.
pub fn hashes(
    seeds: impl Iterator<Item = u64>,
    profile: Profile,
    shipped: bool,
) -> impl Iterator<Item = String> {
    seeds.map(move |seed| {
        let mut script = Script::clone(&script(seed, profile, None));
        if shipped {
            (script.limits, script.aged) = (None, false);
            script.faults.retain(|fault| {
                let needs_sites = matches!(
                    fault.after,
                    Some((Trigger::Site(_) | Trigger::SomeSite(_), _))
                );
                fault.what != Fault::Age && !needs_sites
            });
        }
        line(seed, &World::new(Arc::new(script), false).run())
    })
}

/// The seed, the step count and the trace hash of a run.
pub(super) fn line(seed: u64, report: &Report) -> String {
    format!("{seed} {} {}", report.counts.steps, report.hash)
}

/// Runs the seeds in this program and in `other`, or twice in this one. Returns the differences.
pub fn compare(
    first: u64,
    last: u64,
    profile: &str,
    other: Option<&Path>,
) -> Result<Vec<String>, String> {
    let shipped = other.is_some();
    let me = env::current_exe().map_err(|why| why.to_string())?;
    let other = other.map_or_else(|| me.clone(), PathBuf::from);
    let run = |program: &Path, number: &str| {
        Command::new(program)
            .args(["hashes", "--seeds", &format!("{first}..{last}")])
            .args(["--profile", profile])
            .args(shipped.then_some("--shipped"))
            // The size of the environment moves the stack, which must not matter.
            .env("SURROUNDINGS", "x".repeat(number.len() * 997))
            .output()
            .map_err(|why| format!("cannot run {}: {why}", program.display()))
    };
    let (one, two) = (run(&me, "1")?, run(&other, "seven")?);
    let lines = |output: &std::process::Output| -> Vec<String> {
        let text = String::from_utf8_lossy(&output.stdout);
        text.lines().map(str::to_owned).collect()
    };
    let (one, two) = (lines(&one), lines(&two));
    let (ran, all) = (one.len() as u64, last - first + 1);
    if ran != all {
        return Err(format!("the child process ran only {ran} of {all} seeds"));
    }
    let pairs = one.iter().enumerate().map(|(at, one)| (one, two.get(at)));
    let differing = pairs.filter(|(one, two)| Some(*one) != *two);
    let describe = |(one, two): (&String, Option<&String>)| {
        format!("{one} and {}", two.map_or("nothing", |two| two))
    };
    Ok(differing.map(describe).collect())
}
