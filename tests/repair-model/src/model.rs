//! Gives the cluster and a protocol to the model checker, and states what must hold.
//!
//! - **Safety:** no committed record is deleted, and no leader lacks one, while it has an intact
//!   copy.
//! - **Progress:** when all nodes run and the protocol has no step left, the leader has committed
//!   all of its records on all replicas. The exception is a hole before intact records that no
//!   replica can fill, which an operator has to give up. The check finds no cycle of steps.

use std::fmt;

use stateright::{Checker, HasDiscoveries, Model, Property};

use crate::cluster::{Action, Cluster, Damage, Loss};
use crate::controller::{Decisions, Event};
use crate::draft::{self, Clause};
use crate::log::MAX_RECORDS;
use crate::nodes::{NODES, Nodes};
use crate::released;

/// The rules under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// See [`released`].
    Released,
    /// See [`draft`]. A clause may be omitted.
    Draft(Option<Clause>),
}

/// The limits of a search. Fencing and ISR changes have none.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// `min.insync.replicas`.
    pub min_isr: usize,
    /// The records that all leaders append together.
    pub records: u8,
    /// The crashes, each of any set of nodes.
    pub crashes: u8,
    /// The disk faults, each on any replica.
    pub damages: u8,
    /// Whether damage includes [`Damage::RollBack`].
    pub has_rollbacks: bool,
}

/// A broken promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Violation {
    /// Safety.
    Lost(Loss),
    /// Progress.
    Stuck,
}

/// The result of a search.
#[derive(Clone, Debug)]
pub struct Report {
    /// The distinct states that it has visited.
    pub states: usize,
    /// A history for each violation that it has found. A search that stops early finds a short one.
    pub found: Vec<(Violation, Vec<Action>)>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} states", self.states)?;
        let mut found = self.found.iter();
        found.try_for_each(|(violation, history)| write!(f, "\n  {violation:?}: {history:?}"))
    }
}

type Holds = fn(&Repair, &Cluster) -> bool;

const PROPERTIES: [(&str, Violation, Holds); 5] = [
    ("deleted", Violation::Lost(Loss::Deleted), |_, it| {
        it.loss != Some(Loss::Deleted)
    }),
    ("overlooked", Violation::Lost(Loss::Overlooked), |_, it| {
        it.loss != Some(Loss::Overlooked)
    }),
    ("condemned", Violation::Lost(Loss::Condemned), |_, it| {
        it.loss != Some(Loss::Condemned)
    }),
    (
        "undetectable",
        Violation::Lost(Loss::Undetectable),
        |_, it| it.loss != Some(Loss::Undetectable),
    ),
    ("stuck", Violation::Stuck, |model, it| !model.is_stuck(it)),
];

/// Visits every state within the bounds. If `wanted` is not empty, it stops once it has found
/// those.
pub fn check(protocol: Protocol, bounds: Bounds, wanted: &[Violation]) -> Report {
    assert!(usize::from(bounds.records) <= MAX_RECORDS);
    let decisions = Decisions::new(bounds.min_isr);
    let mut checker = Repair {
        protocol,
        bounds,
        decisions,
    }
    .checker();
    if !wanted.is_empty() {
        let names = PROPERTIES.iter().filter(|(_, it, _)| wanted.contains(it));
        checker = checker.finish_when(HasDiscoveries::AllOf(
            names.map(|(name, ..)| *name).collect(),
        ));
    }
    let checker = checker.spawn_bfs().join();
    let mut found = Vec::new();
    for (name, violation, _) in PROPERTIES {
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
    protocol: Protocol,
    bounds: Bounds,
    decisions: Decisions,
}

impl Repair {
    /// Adds the steps that happen by themselves, sooner or later. Each brings the replicas closer.
    fn healing(&self, cluster: &Cluster, actions: &mut Vec<Action>) {
        for node in NODES {
            if cluster.replicas[node].is_down {
                actions.push(Action::Start(node));
            } else if cluster.metadata.fenced.contains(node) {
                actions.push(Action::Unfence(node));
            }
        }
        let min_isr = self.bounds.min_isr;
        cluster.replication(min_isr, actions);
        match self.protocol {
            Protocol::Released => released::actions(cluster, actions),
            Protocol::Draft(omitted) => actions.extend(draft::next_step(cluster, min_isr, omitted)),
        }
    }

    /// Adds the steps of producers and faults.
    fn disturbances(&self, cluster: &Cluster, actions: &mut Vec<Action>) {
        if let Some(leader) = cluster.leader() {
            if cluster.appended < self.bounds.records {
                actions.push(Action::Append);
            }
            actions.extend(
                cluster
                    .metadata
                    .isr
                    .without(leader)
                    .iter()
                    .map(Action::Shrink),
            );
        }
        let unfenced = NODES
            .into_iter()
            .filter(|it| !cluster.metadata.fenced.contains(*it));
        actions.extend(unfenced.map(Action::Fence));
        if cluster.crashes < self.bounds.crashes {
            actions.extend(cluster.running().subsets().map(Action::Crash));
        }
        if cluster.damages == self.bounds.damages {
            return;
        }
        for node in NODES {
            let is_down = cluster.replicas[node].is_down;
            for offset in 0..cluster.log(node).end() {
                actions.push(Action::Damage(node, Damage::Corrupt(offset)));
                if is_down {
                    actions.push(Action::Damage(node, Damage::LoseTail(offset)));
                }
                if is_down && self.bounds.has_rollbacks {
                    actions.push(Action::Damage(node, Damage::RollBack(offset)));
                }
            }
        }
    }

    fn is_stuck(&self, cluster: &Cluster) -> bool {
        // Otherwise a node has yet to start or to be unfenced.
        let is_complete = cluster.running() == Nodes::ALL && cluster.metadata.fenced.len() == 0;
        if cluster.loss.is_some() || !is_complete {
            return false;
        }
        let mut actions = Vec::new();
        self.healing(cluster, &mut actions);
        if !actions.is_empty() {
            return false;
        }
        let Some(leader) = cluster.leader() else {
            return cluster.surviving().count() == cluster.committed.end();
        };
        let log = cluster.log(leader);
        // The draft must drop a hole at the end, which may be a torn write. The released rules do
        // that only at startup.
        let may_stay = |it: &usize| *it < log.intact_end() || self.protocol == Protocol::Released;
        let mut holes = log.holes().filter(may_stay);
        let needs_operator = holes.any(|it| cluster.holders(log, it).len() == 0);
        let has_converged = NODES
            .iter()
            .all(|it| *cluster.log(*it) == cluster.committed);
        !(needs_operator || has_converged && cluster.metadata.isr == Nodes::ALL)
    }

    fn apply(&self, cluster: &mut Cluster, action: Action) {
        let decisions = &self.decisions;
        let is_draft = self.protocol != Protocol::Released;
        let isr = cluster.metadata.isr;
        let elected = cluster.metadata.leader();
        let elected = || elected.expect("this step needs an elected replica");
        match action {
            Action::Append => {
                cluster.appended += 1;
                cluster.replicas[elected()].log.append(cluster.appended);
            }
            Action::Fetch(node) => cluster.fetch(node),
            Action::Commit => {
                let record = cluster.log(elected()).record(cluster.committed.end());
                cluster.committed.append(record);
            }
            Action::Shrink(node) => {
                cluster.request(decisions, Event::Propose(elected(), isr.without(node)))
            }
            Action::Expand(node) => {
                cluster.request(decisions, Event::Propose(elected(), isr.with(node)));
                cluster.confirm(node);
            }
            Action::Fence(node) => cluster.request(decisions, Event::Fence(node)),
            Action::Unfence(node) => cluster.request(decisions, Event::Unfence(node)),
            Action::Crash(nodes) => cluster.crash(nodes),
            Action::Damage(node, damage) => {
                cluster.damage(node, damage);
                if is_draft {
                    draft::on_corruption(cluster, node);
                }
            }
            Action::Start(node) => {
                // A broker that has synced its promises registers as after a clean shutdown.
                cluster.request(decisions, Event::Fence(node));
                cluster.replicas[node].is_down = false;
                match is_draft {
                    true => draft::recover(cluster, node),
                    false => released::recover(cluster, decisions, node),
                }
            }
            Action::Fill(node, offset) => cluster.replicas[node].log.fill(offset),
            Action::Complete(source) => cluster.complete(elected(), source),
            Action::Lead => {
                if is_draft {
                    draft::drop_final_holes(cluster, elected());
                }
                cluster.lead(elected());
            }
            Action::SaveInventory(node) => released::save_inventory(cluster, node),
            Action::Nominate(node) => released::nominate(cluster, decisions, node),
            Action::Replace(node) => released::replace(cluster, decisions, node),
        }
    }
}

impl Model for Repair {
    type State = Cluster;
    type Action = Action;

    fn init_states(&self) -> Vec<Cluster> {
        vec![Cluster::new(self.decisions.first)]
    }

    fn actions(&self, cluster: &Cluster, actions: &mut Vec<Action>) {
        if cluster.loss.is_none() {
            self.healing(cluster, actions);
            self.disturbances(cluster, actions);
        }
    }

    fn next_state(&self, before: &Cluster, action: Action) -> Option<Cluster> {
        let mut after = *before;
        self.apply(&mut after, action);
        // Only these steps remove intact records.
        if let Action::Fetch(_) | Action::Start(_) | Action::Lead | Action::Replace(_) = action
            && after.loss.is_none()
            && after.surviving().count() < before.surviving().count()
        {
            after.loss = Some(Loss::Deleted);
        }
        Some(after)
    }

    fn properties(&self) -> Vec<Property<Repair>> {
        let each = PROPERTIES.into_iter();
        each.map(|(name, _, holds)| Property::always(name, holds))
            .collect()
    }
}
