//! Searches for planted bugs, and measures how much CPU time each takes to find.
//!
//! A bug counts as found when an oracle fails a seed that passes without the bug. Panics do not
//! count, because the broker's own assertions say nothing about the oracles.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use cpu_time::ThreadTime;

use crate::commands::hunt::script;
use crate::faults::planted::{PLANTED, Planted};
use crate::swarm::Profile;
use crate::world::World;

/// The parameters of a search.
#[derive(Clone, Debug)]
pub struct Search {
    /// The first seeds. Each bug is searched for from each of them.
    pub starts: Vec<u64>,
    /// The bugs to search for, or all that the profile can reach if this is empty.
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
    /// The seed and the oracle that found it, unless the search was given up.
    pub by: Option<(u64, &'static str)>,
    /// The CPU time of the search.
    pub cost: Duration,
    /// Seeds that also fail without the bug.
    pub real: Vec<u64>,
}

/// Runs all searches, and calls `progress` after each.
pub fn search(search: &Search, progress: impl Fn(&Found) + Sync) -> Vec<Found> {
    let feature = PLANTED
        .iter()
        .find_map(|bug| bug.feature().filter(|it| Some(*it) == search.profile));
    let is_wanted = |bug: &&Planted| match search.only.is_empty() {
        true => search.profile.is_none() || bug.feature() == feature,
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
    let (id, profile) = (&*bug.id, search.profile.unwrap_or(bug.profile()));
    let began = ThreadTime::now();
    let mut found = Found {
        id,
        start,
        by: None,
        cost: Duration::ZERO,
        real: Vec::new(),
    };
    let fails = |seed, bug| World::new(script(seed, profile, bug), false).run().failure;
    for seed in start..start.saturating_add(search.within) {
        let oracle = fails(seed, Some(id)).map(|failure| failure.violation.oracle);
        found.cost = began.elapsed();
        if let Some(oracle) = oracle.filter(|oracle| *oracle != "panic") {
            if fails(seed, None).is_none() {
                found.by = Some((seed, oracle));
                break;
            }
            found.real.push(seed);
        }
        if found.cost > search.budget {
            break;
        }
    }
    found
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
