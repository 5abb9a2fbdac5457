//! Stores the scripts of a search, each with its cost and the mutants that it has reached.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::commands::search::Run;
use crate::script::text;

const INDEX: &str = "reach.json";
/// The CPU time that a trial needs besides its run, to start a process and parse the script.
const STARTUP: Duration = Duration::from_millis(20);

/// A run that has passed without mutants.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct StoredRun {
    /// The name of its script's file.
    pub file: PathBuf,
    /// Its CPU time.
    pub cost: Duration,
    /// The mutants that would have changed it, and how often.
    pub mutants: BTreeMap<u64, u64>,
}

/// The runs in one directory, in the order of the search.
#[derive(Clone, Debug)]
pub struct Reach {
    /// The directory.
    pub directory: PathBuf,
    /// The runs.
    pub runs: Vec<StoredRun>,
}

impl Reach {
    /// Stores the runs that have passed. A failing script would seem to detect every mutant.
    pub fn store(directory: &Path, runs: &[Run]) -> Result<Reach, String> {
        let write = |file: &Path, text: &str| {
            fs::create_dir_all(directory)
                .and_then(|()| fs::write(directory.join(file), text))
                .map_err(|why| format!("cannot write to {}: {why}", directory.display()))
        };
        let mut stored = Vec::new();
        for run in runs.iter().filter(|run| run.report.failure.is_none()) {
            let file = PathBuf::from(format!("{}.ron", stored.len()));
            write(&file, &text::print(&run.script, &run.origin.to_string()))?;
            stored.push(StoredRun {
                file,
                cost: run.cost,
                mutants: run.mutants.iter().copied().collect(),
            });
        }
        let index = serde_json::to_string(&stored).expect("runs can be serialized");
        write(Path::new(INDEX), &index)?;
        Ok(Reach {
            directory: directory.to_owned(),
            runs: stored,
        })
    }

    /// Loads what [`Reach::store`] has written.
    pub fn load(directory: &Path) -> Result<Reach, String> {
        let index = directory.join(INDEX);
        let failed =
            |why: String| format!("cannot load {}: {why}; run `reach` first", index.display());
        let text = fs::read_to_string(&index).map_err(|why| failed(why.to_string()))?;
        Ok(Reach {
            directory: directory.to_owned(),
            runs: serde_json::from_str(&text).map_err(|why| failed(why.to_string()))?,
        })
    }

    /// The runs that have reached a mutant.
    pub fn of(&self, id: u64) -> impl Iterator<Item = &StoredRun> {
        self.runs
            .iter()
            .filter(move |it| it.mutants.contains_key(&id))
    }

    /// The runs that reach a mutant most often per CPU-second, up to and including the one that
    /// uses up the budget.
    pub fn choose(&self, id: u64, budget: Duration) -> Vec<&StoredRun> {
        let cost = |run: &StoredRun| run.cost + STARTUP;
        // Within one run, most repetitions meet the same state.
        let value = |run: &StoredRun| (run.mutants[&id] as f64).ln_1p() / cost(run).as_secs_f64();
        let mut runs: Vec<&StoredRun> = self.of(id).collect();
        runs.sort_by(|one, other| value(other).total_cmp(&value(one)));
        let mut spent = Duration::ZERO;
        runs.retain(|run| {
            let has_budget = spent < budget;
            spent += cost(run);
            has_budget
        });
        runs
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mutant_gets_its_most_promising_runs_until_one_exceeds_the_budget() {
        // The CPU-seconds of each run, a mutant that it reaches, and how often.
        let runs = [(9, 1, 1), (1, 1, 2), (20, 1, 1), (2, 1, 90), (1, 2, 500)];
        let runs = runs.map(|(seconds, id, count)| StoredRun {
            file: PathBuf::new(),
            cost: Duration::from_secs(seconds),
            mutants: [(id, count)].into(),
        });
        let reach = Reach {
            directory: PathBuf::new(),
            runs: runs.to_vec(),
        };
        let chosen = reach.choose(1, Duration::from_secs(4));
        assert_eq!(chosen, [&runs[3], &runs[1], &runs[0]]);
        assert!(reach.choose(1, Duration::ZERO).is_empty());
    }
}
