//! Worlds of several nodes: those of the core's own tests, of voters (`core/quorum/tests/cluster`) and of whole brokers with their clients
//! (`core/broker/tests/cluster`). A seed is a run there, too; what it is told of is judged in the world itself.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use cpu_time::ThreadTime;
use ottla_machine::Effects;

use crate::panics;
use crate::planted::plant;
use crate::sites;

#[path = "../../core/broker/tests/cluster/world/mod.rs"]
#[allow(missing_docs, reason = "the world is a test's")]
mod brokers;
#[path = "../../core/quorum/tests/cluster/world.rs"]
#[allow(missing_docs, reason = "the world is a test's")]
mod voters;

/// So much is told of a run that failed.
const LINES: usize = 2_000;

/// What a run came to.
#[derive(Debug, Default)]
pub struct Ended {
    /// What did not hold, and why.
    pub failure: Option<(&'static str, String)>,
    /// What happened, the last of it.
    pub story: String,
    /// Rare situations, how often.
    pub sites: BTreeMap<&'static str, u64>,
}

/// A seed among several voters, with the core's own limits as they ship or drawn from a number.
pub fn voters(seed: u64, bug: Option<&str>, limits: Option<u64>) -> Ended {
    let mut fx = Effects::new();
    plant(&mut fx, bug, limits);
    let run = || voters::World::new(seed, voters::Shape::drawn(seed), fx).run();
    let (failure, mut world) = match catch_unwind(AssertUnwindSafe(run)) {
        Err(said) => {
            let failure = Some(("panic", panics::words(&*said)));
            return Ended {
                failure,
                ..Ended::default()
            };
        }
        Ok(Ok(world)) => (None, world),
        Ok(Err(world)) => (Some("what voters agreed on"), *world),
    };
    let from = world.trace.len().saturating_sub(200);
    Ended {
        failure: failure.zip(world.failed.take()),
        story: world.trace[from..].join("\n"),
        sites: take_sites(&mut world.fx),
    }
}

/// In every other seed the core's own limits are drawn.
fn world_of_brokers(seed: u64, bug: Option<&str>) -> brokers::World {
    let mut fx = Effects::new();
    plant(&mut fx, bug, (seed % 2 == 1).then_some(seed));
    brokers::World::new(seed, fx)
}

/// What the clients of a seed among brokers did and were told, as lines for `jepsen/check`; and why the run ended early, if it did.
pub fn history(seed: u64, bug: Option<&str>) -> (Vec<String>, Option<String>) {
    let mut world = world_of_brokers(seed, bug);
    world.in_sync.is_off = true;
    let run = catch_unwind(AssertUnwindSafe(|| world.run()));
    let failure = run.map_or_else(|said| Some(panics::words(&*said)), Result::err);
    (world.history(), failure)
}

/// A seed among three to five brokers.
pub fn brokers(seed: u64, bug: Option<&str>) -> Ended {
    let mut world = world_of_brokers(seed, bug);
    let run = catch_unwind(AssertUnwindSafe(|| world.run()));
    let failure = match run {
        Ok(ended) => ended.err().map(|why| (world.oracle, why)),
        Err(said) => Some(("panic", panics::words(&*said))),
    };
    let mut met = std::mem::take(&mut world.rare.met);
    for fx in world.effects() {
        for (site, count) in take_sites(fx) {
            *met.entry(site).or_insert(0) += count;
        }
    }
    Ended {
        story: failure
            .as_ref()
            .map_or_else(String::new, |_| world.story(LINES)),
        failure,
        sites: met,
    }
}

#[cfg(feature = "planted")]
fn take_sites<M: ottla_machine::Machine>(fx: &mut Effects<M>) -> BTreeMap<&'static str, u64> {
    fx.take_sites()
}

#[cfg(not(feature = "planted"))]
fn take_sites<M: ottla_machine::Machine>(_fx: &mut Effects<M>) -> BTreeMap<&'static str, u64> {
    BTreeMap::new()
}

/// Rare situations of any log that replicated ones have to meet, too.
const OF_LOGS: [&str; 4] = [
    "a compaction made one segment of several",
    "a crash had interrupted a compaction",
    "a full disk undid appends",
    "retention waited for a producer snapshot",
];

/// The rare situations that brokers are to meet, and their controller.
pub fn rare_among_brokers() -> BTreeSet<String> {
    let named = brokers::RARE
        .iter()
        .chain(&OF_LOGS)
        .map(|name| (*name).to_owned());
    named.chain(sites::of_clusters()).collect()
}

/// What many seeds came to.
#[derive(Debug, Default)]
pub struct Summary {
    /// Seeds that were run.
    pub seeds: u64,
    /// Processor time that they took.
    pub busy: Duration,
    /// Those at which something did not hold.
    pub failures: BTreeMap<u64, Ended>,
    /// Rare situations, in how many seeds.
    pub sites: BTreeMap<&'static str, u64>,
}

/// A seed among voters, and among brokers if nothing is wrong there.
fn both(seed: u64, bug: Option<&str>) -> Ended {
    let among_voters = voters(seed, bug, Some(seed));
    if among_voters.failure.is_some() {
        return among_voters;
    }
    let mut ended = brokers(seed, bug);
    for (site, count) in among_voters.sites {
        *ended.sites.entry(site).or_insert(0) += count;
    }
    ended
}

/// Runs these seeds among voters and brokers. `progress` is called after each, with its number.
pub fn hunt(
    seeds: RangeInclusive<u64>,
    jobs: usize,
    bug: Option<&str>,
    mut progress: impl FnMut(u64, &Summary),
) -> Summary {
    let next = AtomicU64::new(*seeds.start());
    let (send, receive) = mpsc::channel();
    let mut summary = Summary::default();
    thread::scope(|scope| {
        for _ in 0..jobs.max(1) {
            let (send, next, last) = (send.clone(), &next, *seeds.end());
            scope.spawn(move || {
                let seeds = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
                for seed in seeds.take_while(|seed| *seed <= last) {
                    let began = ThreadTime::now();
                    let ended = both(seed, bug);
                    let _ = send.send((seed, ended, began.elapsed()));
                }
            });
        }
        drop(send);
        for (seed, ended, took) in receive {
            summary.seeds += 1;
            summary.busy += took;
            for site in ended.sites.keys() {
                *summary.sites.entry(site).or_insert(0) += 1;
            }
            if ended.failure.is_some() {
                summary.failures.insert(seed, ended);
            }
            progress(seed, &summary);
        }
    });
    summary
}
