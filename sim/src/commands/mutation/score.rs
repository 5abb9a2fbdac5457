//! Runs mutants with the scripts that reach them.

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use super::list::Mutant;
use super::reach::Reach;
use super::trial;

/// What has become of a mutant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fate {
    /// No script has reached it.
    Unreached,
    /// It has passed every trial within its budget.
    Passed {
        /// The number of trials.
        trials: usize,
        /// The number of scripts that reach it.
        scripts: usize,
    },
    /// It has failed a trial in this way.
    Killed(String),
}

impl fmt::Display for Fate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fate::Unreached => write!(f, "unreached"),
            Fate::Passed { trials, scripts } => write!(f, "passed {trials} of {scripts}"),
            Fate::Killed(oracle) => write!(f, "killed by {oracle}"),
        }
    }
}

/// Tries each mutant for `budget`, and passes it to `on_fate`.
pub fn try_all(
    mutants: &[Mutant],
    reach: &Reach,
    budget: Duration,
    jobs: usize,
    mut on_fate: impl FnMut(&Mutant, Fate),
) -> Result<(), String> {
    let next = &AtomicUsize::new(0);
    thread::scope(|scope| {
        let (send, receive) = mpsc::channel();
        for _ in 0..jobs.max(1) {
            let send = send.clone();
            scope.spawn(move || {
                while let Some(mutant) = mutants.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let fate = try_one(mutant, reach, budget);
                    if send.send((mutant, fate)).is_err() {
                        // Another trial could not run, and its error is being reported.
                        return;
                    }
                }
            });
        }
        drop(send);
        for (mutant, fate) in receive {
            on_fate(mutant, fate?);
        }
        Ok(())
    })
}

fn try_one(mutant: &Mutant, reach: &Reach, budget: Duration) -> Result<Fate, String> {
    let scripts = reach.of(mutant.id).count();
    if scripts == 0 {
        return Ok(Fate::Unreached);
    }
    let runs = reach.choose(mutant.id, budget);
    for run in &runs {
        let script = reach.directory.join(&run.file);
        if let Some(oracle) = trial::start(mutant.id, &script, run.cost)? {
            return Ok(Fate::Killed(oracle));
        }
    }
    let trials = runs.len();
    Ok(Fate::Passed { trials, scripts })
}
