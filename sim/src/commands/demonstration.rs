//! An oracle that can no longer fire passes every run. A *demonstration* guards against that: it is
//! a script that fires the oracle with a planted bug, and passes without it.
//!
//! A change to the core can shift a run so that its script misses the bug. [`find`] then searches
//! for another. It counts runs and not time, so its result is the same on every machine.

use std::ops::ControlFlow;
use std::sync::Arc;

use crate::commands::search::{self, Search, VARIANTS};
use crate::faults::planted::Planted;
use crate::script::Script;
use crate::world::World;

/// The number of other timings with which an outdated script is tried.
const TIMINGS: u64 = 40;

/// A script with a planted bug, and the oracle that it fires.
#[derive(Clone, Debug)]
pub struct Demonstration {
    /// The oracle's name.
    pub oracle: String,
    /// The script.
    pub script: Arc<Script>,
}

/// The result of trying one or more scripts.
#[derive(Clone, Debug)]
pub enum Finding {
    /// The oracle fires with the bug, and nothing fires without it.
    Shown(Demonstration),
    /// The oracle does not fire.
    Missed,
    /// This script fails without any planted bug.
    Real(Arc<Script>),
}

impl Demonstration {
    /// Runs the script, with and without its bug.
    pub fn replay(&self) -> Finding {
        classify(&self.script, fired(&self.script), Some(&self.oracle))
    }
}

/// Searches for a script that shows `bug`: the outdated one with other timings, and then up to
/// `within` seeds. The script must fire the same oracle as the outdated one.
pub fn find(bug: &Planted, outdated: Option<&Demonstration>, within: u64, jobs: usize) -> Finding {
    let oracle = outdated.map(|it| it.oracle.as_str());
    if let Some(outdated) = outdated {
        for seed in 1..=TIMINGS {
            let mut script = Script::clone(&outdated.script);
            script.seed = seed;
            let script = Arc::new(script);
            match classify(&script, fired(&script), oracle) {
                Finding::Missed => {}
                finding => return finding,
            }
        }
    }
    let search = Search {
        seeds: 1..=within,
        profile: bug.profile,
        variants: VARIANTS,
        jobs,
        planted: Some(bug.id.clone()),
    };
    let mut finding = Finding::Missed;
    search::run(&search, |run| {
        let fired = run.report.failure.map(|it| it.violation.oracle);
        finding = classify(&run.script, fired, oracle);
        match finding {
            Finding::Missed => ControlFlow::Continue(()),
            Finding::Shown(_) | Finding::Real(_) => ControlFlow::Break(()),
        }
    });
    finding
}

fn without_bug(script: &Script) -> Arc<Script> {
    Arc::new(Script {
        planted: None,
        ..script.clone()
    })
}

fn fired(script: &Arc<Script>) -> Option<&'static str> {
    let report = World::new(Arc::clone(script), false).run();
    report.failure.map(|it| it.violation.oracle)
}

fn classify(script: &Arc<Script>, fired_with_bug: Option<&str>, expected: Option<&str>) -> Finding {
    let Some(oracle) = fired_with_bug else {
        return Finding::Missed;
    };
    let plain = without_bug(script);
    if fired(&plain).is_some() {
        return Finding::Real(plain);
    }
    if expected.is_some_and(|expected| expected != oracle) {
        // Another oracle proves nothing about the one that this bug stands for.
        return Finding::Missed;
    }
    Finding::Shown(Demonstration {
        oracle: oracle.to_owned(),
        script: Arc::clone(script),
    })
}

#[cfg(all(test, feature = "planted"))]
mod tests {
    use super::*;
    use crate::faults::planted::PLANTED;

    #[test]
    fn outdated_script_is_replaced_only_by_one_for_the_same_oracle() {
        let bug = PLANTED.iter().find(|it| it.id == "ack-before-flush");
        let bug = bug.expect("the README's bug is planted");
        let Finding::Shown(mut shown) = find(bug, None, 50, 1) else {
            panic!("no seed shows the bug");
        };
        assert!(matches!(shown.replay(), Finding::Shown(_)));

        let script = Arc::make_mut(&mut shown.script);
        script.truncate_at(1);
        script.clients.clear();
        // Without the bug, no timing of this script can fire.
        script.planted = None;
        assert!(matches!(shown.replay(), Finding::Missed));
        let Finding::Shown(found) = find(bug, Some(&shown), 50, 1) else {
            panic!("no seed replaces the script");
        };
        assert_eq!(found.oracle, shown.oracle);

        let other = Demonstration {
            oracle: "another".to_owned(),
            ..found
        };
        assert!(matches!(other.replay(), Finding::Missed));
    }
}
