//! Adds up the runs of a search.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::commands::determinism;
use crate::commands::search::Run;
use crate::history::pairs::Pairs;
use crate::history::tally::Tally;

/// The results of a search.
#[derive(Clone, Debug, Default)]
pub struct Summary {
    /// Seeds that were run.
    pub seeds: u64,
    /// Variants that were run.
    pub variants: u64,
    /// Calls of the broker's `step`.
    pub events: u64,
    /// Virtual time, nanoseconds.
    pub virtual_time: u128,
    /// The CPU time of the runs.
    pub busy: Duration,
    /// The runs that failed.
    pub failures: Vec<Run>,
    /// The runs whose rules ended early, by the action that ended them.
    pub rules_ended: BTreeMap<&'static str, u64>,
    /// The number of runs that reached each `sometimes!` site.
    pub sites: BTreeMap<&'static str, u64>,
    /// The responses by API.
    pub tally: Tally,
    /// The features that have met on one partition.
    pub pairs: Pairs,
    /// The line of each seed for a determinism check.
    pub hashes: BTreeMap<u64, String>,
}

impl Summary {
    /// Events per CPU-second.
    pub fn speed(&self) -> u64 {
        (self.events as f64 / self.busy.as_secs_f64().max(1e-9)) as u64
    }

    /// Virtual seconds per CPU-second.
    pub fn pace(&self) -> u64 {
        (self.virtual_time as f64 / 1e9 / self.busy.as_secs_f64().max(1e-9)) as u64
    }

    /// Counts a run.
    pub fn add(&mut self, run: &Run) {
        let report = &run.report;
        if run.origin.variant.is_some() {
            self.variants += 1;
        } else {
            self.seeds += 1;
            let seed = run.origin.seed;
            self.hashes.insert(seed, determinism::line(seed, report));
        }
        self.events += report.counts.steps;
        self.virtual_time += u128::from(report.ended);
        self.busy += run.cost;
        self.tally.add(&report.tally);
        self.pairs.add(&report.pairs);
        for site in report.sites.keys() {
            *self.sites.entry(site).or_default() += 1;
        }
        if let Some(action) = report.rules_ended_by {
            *self.rules_ended.entry(action).or_default() += 1;
        }
        if report.failure.is_some() {
            self.failures.push(run.clone());
        }
    }
}
