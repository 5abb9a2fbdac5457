//! Searches for planted bugs, and measures how much CPU time each takes to find.
//!
//! A bug counts as found when a script fails that passes without the bug.

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use crate::commands::search::{self, VARIANTS};
use crate::faults::planted::{PLANTED, Planted};
use crate::script::Script;
use crate::swarm::Profile;
use crate::world::World;

/// The parameters of a search.
#[derive(Clone, Debug)]
pub struct Search {
    /// The first seeds. Each bug is searched for from each of them.
    pub starts: Vec<u64>,
    /// The bugs to search for, or all of the profile if this is empty.
    pub only: Vec<String>,
    /// The most seeds per search.
    pub within: u64,
    /// The most CPU time per search.
    pub budget: Duration,
    /// The number of threads.
    pub jobs: usize,
    /// The kind of seeds, or `None` for each bug's own.
    pub profile: Option<Profile>,
}

/// The result of searching for one bug from one seed.
#[derive(Clone, Debug)]
pub struct Found {
    /// The bug.
    pub id: &'static str,
    /// The first seed.
    pub start: u64,
    /// The seed and the oracle that found it, perhaps in a variant, unless the search was given up.
    pub by: Option<(u64, &'static str)>,
    /// The CPU time of the search.
    pub cost: Duration,
    /// The scripts that also fail without the bug.
    pub real: Vec<Arc<Script>>,
}

/// Runs all searches, and calls `progress` after each.
pub fn search(search: &Search, progress: impl Fn(&Found) + Sync) -> Vec<Found> {
    let is_wanted = |bug: &&Planted| match search.only.is_empty() {
        true => search.profile.is_none_or(|it| it == bug.profile),
        false => search.only.contains(&bug.id),
    };
    let bugs = PLANTED.iter().filter(is_wanted);
    let all: Vec<(&Planted, u64)> = bugs
        .flat_map(|bug| search.starts.iter().map(move |start| (bug, *start)))
        .collect();
    let next = AtomicUsize::new(0);
    let found = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..search.jobs.max(1) {
            scope.spawn(|| {
                while let Some((bug, start)) = all.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let one = look(search, bug, *start);
                    progress(&one);
                    found
                        .lock()
                        .expect("no thread panics with the lock")
                        .push(one);
                }
            });
        }
    });
    let mut found = found.into_inner().expect("no thread panics with the lock");
    found.sort_by_key(|one| (one.id, one.start));
    found
}

fn look(search: &Search, bug: &'static Planted, start: u64) -> Found {
    let mut found = Found {
        id: &bug.id,
        start,
        by: None,
        cost: Duration::ZERO,
        real: Vec::new(),
    };
    let parameters = search::Search {
        seeds: start..=start.saturating_add(search.within.saturating_sub(1)),
        profile: search.profile.unwrap_or(bug.profile),
        variants: VARIANTS,
        jobs: 1,
        planted: Some(bug.id.clone()),
    };
    search::run(&parameters, |run| {
        found.cost += run.cost;
        let oracle = run.report.failure.as_ref().map(|it| it.violation.oracle);
        if let Some(oracle) = oracle {
            let script = without_bug(&run.script);
            if World::new(Arc::clone(&script), false)
                .run()
                .failure
                .is_none()
            {
                found.by = Some((run.origin.seed, oracle));
                return ControlFlow::Break(());
            }
            found.real.push(script);
        }
        match found.cost > search.budget {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    });
    found
}

pub(super) fn without_bug(script: &Script) -> Arc<Script> {
    Arc::new(Script {
        planted: None,
        ..script.clone()
    })
}

/// The median and the 95th percentile of the cost of these searches, including failed ones.
pub fn costs(found: &[Found]) -> (Duration, Duration) {
    let mut costs: Vec<Duration> = found.iter().map(|one| one.cost).collect();
    costs.sort();
    let at = |hundredths: usize| {
        let place = (costs.len() * hundredths / 100).min(costs.len().saturating_sub(1));
        costs.get(place).copied().unwrap_or_default()
    };
    (at(50), at(95))
}
