//! Gives the cluster to the model checker, and states what must hold.
//!
//! - **Safety:** no committed record is deleted, and no leader lacks one, while it has an intact
//!   copy.
//! - **Progress:** if every committed record has an intact copy on a running node, the protocol's
//!   steps end with a leader that has committed all of its records on all running replicas. With an
//!   operator, they also do so without such a copy.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use stateright::{Checker, HasDiscoveries, Model, Property};

use crate::action::Action;
use crate::bounds::Bounds;
use crate::cluster::{Cluster, Loss, Omission};
use crate::log::MAX_RECORDS;
use crate::progress::{self, Stall};
use crate::steps::Steps;

/// Every other step of the protocol brings the replicas closer, so only these can form a cycle.
const MAX_HANDOVERS: u8 = 3;

/// A broken promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Violation {
    /// Safety.
    Lost(Loss),
    /// Progress.
    Stalled(Stall),
}

/// The result of a search.
#[derive(Clone, Debug)]
pub struct Report {
    /// The distinct states that it has visited.
    pub states: usize,
    /// A shortest history for each violation that it has found.
    pub found: Vec<(Violation, Vec<Action>)>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} states", self.states)?;
        let mut found = self.found.iter();
        found.try_for_each(|(violation, history)| write!(f, "\n  {violation:?}: {history:?}"))
    }
}

/// Everything that a search checks.
const VIOLATIONS: [(&str, Violation); 14] = [
    ("deleted", Violation::Lost(Loss::Deleted)),
    ("overlooked", Violation::Lost(Loss::Overlooked)),
    ("condemned", Violation::Lost(Loss::Condemned)),
    ("undetectable", Violation::Lost(Loss::Undetectable)),
    ("looks torn", Violation::Lost(Loss::LooksTorn)),
    ("ambiguous", Violation::Lost(Loss::Ambiguous)),
    ("waived", Violation::Lost(Loss::Waived)),
    ("reassigned", Violation::Lost(Loss::Reassigned)),
    ("stuck", Violation::Stalled(Stall::Stuck)),
    ("cycle", Violation::Stalled(Stall::Cycle)),
    ("guessed", Violation::Stalled(Stall::Guessed)),
    ("unprovable", Violation::Stalled(Stall::Unprovable)),
    ("leaderless", Violation::Stalled(Stall::Leaderless)),
    ("awaited", Violation::Stalled(Stall::Awaited)),
];

/// The property that `VIOLATIONS[INDEX]` never happens. It fails only once, because stateright
/// keeps the last history that it finds, which is the longest.
fn never<const INDEX: usize>() -> Property<Repair> {
    Property::always(VIOLATIONS[INDEX].0, |model: &Repair, cluster| {
        let is_found = &model.is_found[INDEX];
        is_found.load(Relaxed)
            || !model.has(cluster, VIOLATIONS[INDEX].1)
            || is_found.swap(true, Relaxed)
    })
}

/// Visits every state within the bounds. If `wanted` is not empty, it stops once it has found
/// those.
pub fn check(omission: Option<Omission>, bounds: Bounds, wanted: &[Violation]) -> Report {
    assert!(usize::from(bounds.records) <= MAX_RECORDS);
    let mut checker = Repair {
        omission,
        steps: Steps::new(bounds),
        is_found: Default::default(),
    }
    .checker();
    if !wanted.is_empty() {
        let names = VIOLATIONS.iter().filter(|(_, it)| wanted.contains(it));
        checker = checker.finish_when(HasDiscoveries::AllOf(
            names.map(|(name, ..)| *name).collect(),
        ));
    }
    let checker = checker.spawn_bfs().join();
    let mut found = Vec::new();
    for (name, violation) in VIOLATIONS {
        found.extend(
            checker
                .discovery(name)
                .map(|path| (violation, path.into_actions())),
        );
    }
    let states = checker.unique_state_count();
    Report { states, found }
}

struct Repair {
    omission: Option<Omission>,
    steps: Steps,
    is_found: [AtomicBool; VIOLATIONS.len()],
}

impl Repair {
    fn has(&self, cluster: &Cluster, violation: Violation) -> bool {
        let stall = match violation {
            Violation::Lost(loss) => return cluster.loss == Some(loss),
            Violation::Stalled(_) if cluster.loss.is_some() => return false,
            Violation::Stalled(stall) => stall,
        };
        let is_cycle = MAX_HANDOVERS < cluster.handovers;
        let found = progress::check(cluster, is_cycle, &self.steps.bounds);
        found == Some(stall)
            && (is_cycle || {
                let mut actions = Vec::new();
                self.steps.healing(cluster, &mut actions);
                actions.is_empty()
            })
    }
}

impl Model for Repair {
    type State = Cluster;
    type Action = Action;

    fn init_states(&self) -> Vec<Cluster> {
        vec![Cluster::new(self.steps.decisions.first, self.omission)]
    }

    fn actions(&self, cluster: &Cluster, actions: &mut Vec<Action>) {
        if cluster.loss.is_none() && cluster.handovers <= MAX_HANDOVERS {
            self.steps.healing(cluster, actions);
            self.steps.disturbances(cluster, actions);
        }
    }

    fn next_state(&self, state: &Cluster, action: Action) -> Option<Cluster> {
        Some(self.steps.after(state, action)).filter(|it| it != state)
    }

    fn properties(&self) -> Vec<Property<Repair>> {
        vec![
            never::<0>(),
            never::<1>(),
            never::<2>(),
            never::<3>(),
            never::<4>(),
            never::<5>(),
            never::<6>(),
            never::<7>(),
            never::<8>(),
            never::<9>(),
            never::<10>(),
            never::<11>(),
            never::<12>(),
            never::<13>(),
        ]
    }
}
