//! Gives the cluster and a protocol to the model checker, and states what must hold.
//!
//! - **Safety:** no committed record is deleted, and no leader lacks one, while it has an intact
//!   copy.
//! - **Progress:** if all nodes run and every committed record has an intact copy, the protocol's
//!   steps end with a leader that has committed all of its records on all replicas.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use stateright::{Checker, HasDiscoveries, Model, Property};

use crate::action::{Action, Disk, Fault};
use crate::candidate;
use crate::cluster::{Cluster, Loss, Omission};
use crate::controller::{Decisions, Event, Metadata};
use crate::log::MAX_RECORDS;
use crate::nodes::{NODES, Node, Nodes};
use crate::progress::{self, Stall};
use crate::replication::{self, Unfillable};
use crate::{recovery, released, safety};

/// Every other step of the protocol brings the replicas closer, so only these can form a cycle.
const MAX_HANDOVERS: u8 = 3;

/// The rules under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// See [`released`].
    Released,
    /// The rules of [`ottla_replica::succession`]. A clause may be omitted.
    Current(Option<Omission>),
}

/// The limits of a search. Crashes, fencing and ISR changes have none.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// `min.insync.replicas`.
    pub min_isr: usize,
    /// The records that all leaders append together.
    pub records: u8,
    /// The disk faults, each on any replica.
    pub damages: u8,
    /// The logs that a power loss tears, or `None` for any number.
    pub tears: Option<u8>,
    /// Whether damage includes [`Fault::RollBack`].
    pub has_rollbacks: bool,
    /// Whether a damage may also be the loss of an inventory. Recovery then guesses leader epochs.
    pub loses_inventories: bool,
    /// Whether the only damage is that a log's fault and the loss of its inventory coincide.
    pub has_one_faulty_disk: bool,
}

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
const VIOLATIONS: [(&str, Violation); 10] = [
    ("deleted", Violation::Lost(Loss::Deleted)),
    ("overlooked", Violation::Lost(Loss::Overlooked)),
    ("condemned", Violation::Lost(Loss::Condemned)),
    ("undetectable", Violation::Lost(Loss::Undetectable)),
    ("looks torn", Violation::Lost(Loss::LooksTorn)),
    ("ambiguous", Violation::Lost(Loss::Ambiguous)),
    ("stuck", Violation::Stalled(Stall::Stuck)),
    ("cycle", Violation::Stalled(Stall::Cycle)),
    ("guessed", Violation::Stalled(Stall::Guessed)),
    ("unprovable", Violation::Stalled(Stall::Unprovable)),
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
pub fn check(protocol: Protocol, bounds: Bounds, wanted: &[Violation]) -> Report {
    assert!(usize::from(bounds.records) <= MAX_RECORDS);
    let decisions = Decisions::new(bounds.min_isr);
    let mut checker = Repair {
        protocol,
        bounds,
        decisions,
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
    protocol: Protocol,
    bounds: Bounds,
    decisions: Decisions,
    is_found: [AtomicBool; VIOLATIONS.len()],
}

impl Repair {
    /// Adds the steps that the replicas take by themselves, sooner or later.
    fn healing(&self, cluster: &Cluster, unfillable: Unfillable, actions: &mut Vec<Action>) {
        let min_isr = self.bounds.min_isr;
        replication::actions(cluster, min_isr, unfillable, actions);
        match self.protocol {
            Protocol::Released => released::actions(cluster, actions),
            Protocol::Current(_) => replication::handovers(cluster, min_isr, unfillable, actions),
        }
        if let Some(node) = cluster.candidate() {
            actions.extend(self.succession(cluster, cluster.responding().without(node)));
        }
    }

    fn succession(&self, cluster: &Cluster, peers: Nodes) -> Option<Action> {
        let step = match self.protocol {
            Protocol::Released => released::next_step(cluster, peers),
            Protocol::Current(_) => candidate::next_step(cluster, peers, self.bounds.min_isr),
        };
        candidate::has_effect(step).then_some(Action::Succeed(step, peers))
    }

    /// Adds the steps of producers, faults and timeouts.
    fn disturbances(&self, cluster: &Cluster, actions: &mut Vec<Action>) {
        let Metadata { isr, elr, .. } = cluster.metadata;
        if let Some(leader) = cluster.leader() {
            if cluster.appended < self.bounds.records {
                actions.push(Action::Append);
            }
            let mut holes = replication::blocking_holes(cluster, leader, Unfillable::WithoutSource);
            if holes.next().is_none() || self.protocol == Protocol::Released {
                actions.extend(isr.without(leader).subsets().skip(1).map(Action::Shrink));
            }
        }
        if let Some(node) = cluster.candidate() {
            let peers = cluster.responding().without(node);
            let fewer = peers.subsets().filter(|it| *it != peers);
            actions.extend(fewer.filter_map(|it| self.succession(cluster, it)));
        }
        let eligible: Nodes = isr.iter().chain(elr.iter()).collect();
        // An outage of two brokers differs from two outages only in the ELR member that it elects.
        let is_distinct = |it: &Nodes| it.len() == 1 || it.len() == 2 && elr.len() == 2;
        actions.extend(eligible.subsets().filter(is_distinct).map(Action::Outage));
        if let Some(elected) = cluster.metadata.leader() {
            actions.extend(isr.without(elected).iter().map(Action::Elect));
        }
        for node in NODES {
            self.restarts(cluster, node, actions);
            if cluster.damages < self.bounds.damages && !self.bounds.has_one_faulty_disk {
                let log = cluster.log(node);
                let intact = (0..log.end()).filter(|it| !log.is_hole(*it));
                actions.extend(intact.map(|it| Action::Corrupt(node, it)));
            }
        }
    }

    fn restarts(&self, cluster: &Cluster, node: Node, actions: &mut Vec<Action>) {
        let replica = &cluster.replicas[node];
        let mut add = |fault| match self.protocol {
            // These rules save their inventory in a step of its own.
            Protocol::Released => actions.push(Action::Restart(
                node,
                Disk {
                    fault,
                    inventory: replica.inventory.end,
                    has_lost_inventory: false,
                    high_watermark: replica.inventory.high_watermark,
                },
            )),
            Protocol::Current(_) => {
                for disk in recovery::disks(cluster, node, fault) {
                    if fault == Fault::None || !self.bounds.has_one_faulty_disk {
                        actions.push(Action::Restart(node, disk));
                    }
                    let without = self.without_inventory(cluster, disk);
                    actions.extend(without.map(|it| Action::Restart(node, it)));
                }
            }
        };
        add(Fault::None);
        if Some(cluster.tears) != self.bounds.tears {
            recovery::tears(cluster, node).for_each(&mut add);
        }
        if cluster.damages == self.bounds.damages {
            return;
        }
        for offset in 0..replica.log.end() {
            add(Fault::CorruptTail(offset));
            if offset + 1 < replica.log.end() {
                add(Fault::Corrupt(offset));
            }
            if self.bounds.has_rollbacks {
                add(Fault::RollBack(offset));
            }
        }
    }

    /// The same disk after the loss of its inventory, if the bounds allow that.
    fn without_inventory(&self, cluster: &Cluster, disk: Disk) -> Option<Disk> {
        let is_damaged = !matches!(disk.fault, Fault::None | Fault::Tear(_) | Fault::TearOff(_));
        let has_room = cluster.damages + u8::from(is_damaged) < self.bounds.damages;
        (self.bounds.loses_inventories && has_room && disk.inventory == 0).then_some(Disk {
            has_lost_inventory: true,
            ..disk
        })
    }

    fn has(&self, cluster: &Cluster, violation: Violation) -> bool {
        let stall = match violation {
            Violation::Lost(loss) => return cluster.loss == Some(loss),
            Violation::Stalled(_) if cluster.loss.is_some() => return false,
            Violation::Stalled(stall) => stall,
        };
        if self.protocol == Protocol::Released && cluster.metadata.leader().is_some() {
            // These rules leave every hole of a running leader to an operator.
            return false;
        }
        let is_cycle = MAX_HANDOVERS < cluster.handovers;
        let found = progress::check(cluster, is_cycle, self.bounds.loses_inventories);
        found == Some(stall)
            && (is_cycle || {
                let mut actions = Vec::new();
                self.healing(cluster, Unfillable::WithoutSource, &mut actions);
                actions.is_empty()
            })
    }

    fn apply(&self, cluster: &mut Cluster, action: Action) {
        let decisions = &self.decisions;
        let isr = cluster.metadata.isr;
        let elected = cluster.metadata.leader();
        let leader = || elected.expect("this step needs an elected replica");
        let propose = |cluster: &mut Cluster, node, isr| {
            cluster.request(decisions, Event::Propose(node, isr));
        };
        match action {
            Action::Append => replication::append(cluster, leader()),
            Action::Fetch(node) => replication::fetch(cluster, leader(), node),
            Action::Commit => replication::commit(cluster, leader()),
            Action::Learn(node) => replication::learn(cluster, leader(), node),
            Action::Shrink(nodes) => {
                propose(cluster, leader(), isr.filter(|it| !nodes.contains(it)))
            }
            Action::Expand(node) => {
                propose(cluster, leader(), isr.with(node));
                cluster.rolled_back = cluster.rolled_back.without(node);
            }
            Action::Confirm(node) => cluster.confirm(node),
            Action::Resign => propose(cluster, leader(), isr.without(leader())),
            Action::TakeOver(node) => propose(cluster, node, Nodes::default().with(node)),
            Action::Elect(node) => {
                propose(
                    cluster,
                    leader(),
                    Nodes::default().with(leader()).with(node),
                );
                propose(cluster, leader(), Nodes::default().with(node));
                propose(cluster, node, isr);
            }
            Action::Outage(nodes) => {
                let events = nodes.iter().map(Event::Fence);
                let events = events.chain(nodes.iter().map(Event::Unfence));
                events.for_each(|it| cluster.request(decisions, it));
            }
            Action::Corrupt(..) => {}
            Action::Restart(node, disk) => {
                // A broker that has synced its promises registers as after a clean shutdown.
                cluster.request(decisions, Event::Fence(node));
                match self.protocol {
                    Protocol::Released => released::recover(cluster, decisions, node),
                    Protocol::Current(_) => recovery::recover(&mut cluster.replicas[node], disk),
                }
                cluster.request(decisions, Event::Unfence(node));
            }
            Action::Fill(node, offset, source) => {
                let source = *cluster.log(source);
                cluster.replicas[node].log.fill(offset, &source);
            }
            Action::Succeed(step, peers) => candidate::perform(cluster, decisions, step, peers),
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
        let omission = match self.protocol {
            Protocol::Released => None,
            Protocol::Current(omission) => omission,
        };
        vec![Cluster::new(self.decisions.first, omission)]
    }

    fn actions(&self, cluster: &Cluster, actions: &mut Vec<Action>) {
        if cluster.loss.is_none() && cluster.handovers <= MAX_HANDOVERS {
            self.healing(cluster, Unfillable::Always, actions);
            self.disturbances(cluster, actions);
        }
    }

    fn next_state(&self, state: &Cluster, action: Action) -> Option<Cluster> {
        let mut before = *state;
        match action {
            Action::Corrupt(node, offset) => before.damage(node, Fault::Corrupt(offset)),
            Action::Restart(node, disk) => {
                before.damage(node, disk.fault);
                before.damages += u8::from(disk.has_lost_inventory);
            }
            _ => {}
        }
        let mut after = before;
        if let Action::Restart(_, disk) = action
            && let Fault::Tear(_) | Fault::TearOff(_) = disk.fault
        {
            after.tears += u8::from(self.bounds.tears.is_some());
        }
        self.apply(&mut after, action);
        match action {
            // Progress does not apply once a committed record is destroyed.
            _ if after.is_destroyed => after.handovers = 0,
            // A hole that has a source blocks the followers only while that source is down.
            Action::Resign | Action::TakeOver(_) if replication::can_fill(&before) => {
                after.handovers = 0
            }
            Action::Resign | Action::TakeOver(_) => after.handovers += 1,
            Action::Append
            | Action::Shrink(_)
            | Action::Elect(_)
            | Action::Outage(_)
            | Action::Corrupt(..)
            | Action::Restart(..) => after.handovers = 0,
            _ => {}
        }
        safety::check(&before, action, &mut after);
        (after != *state).then_some(after)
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
        ]
    }
}
