//! Lists the steps that a state allows within the bounds, and performs them.

use ottla_replica::integrity::Integrity;

use crate::action::{Action, Disk, Fault};
use crate::bounds::{Absences, Bounds};
use crate::cluster::{Cluster, Replica};
use crate::controller::{Decisions, Event, Metadata};
use crate::nodes::{NODES, Node, Nodes};
use crate::{candidate, operator, partners, recovery, repair, replication, safety};

pub struct Steps {
    pub bounds: Bounds,
    pub decisions: Decisions,
}

impl Steps {
    pub fn new(bounds: Bounds) -> Steps {
        let replicas = (0..bounds.replicas).collect();
        let decisions = Decisions::new(replicas, bounds.min_isr);
        Steps { bounds, decisions }
    }

    fn min_isr(&self, cluster: &Cluster) -> usize {
        cluster.metadata.min_isr(self.bounds.min_isr)
    }

    /// Adds the steps that the replicas and an operator take sooner or later.
    pub fn healing(&self, cluster: &Cluster, actions: &mut Vec<Action>) {
        let responding = cluster.responding();
        repair::actions(cluster, actions);
        replication::actions(cluster, self.min_isr(cluster), actions);
        if let Some(node) = cluster.candidate() {
            actions.extend(self.succession(cluster, responding.without(node)));
        }
        if self.bounds.has_operator {
            operator::requests(cluster, responding, self.min_isr(cluster), actions);
        }
    }

    fn succession(&self, cluster: &Cluster, peers: Nodes) -> Option<Action> {
        let step = candidate::next_step(cluster, peers, self.min_isr(cluster));
        candidate::has_effect(step).then_some(Action::Succeed(step, peers))
    }

    /// Adds the steps of producers, faults and timeouts.
    pub fn disturbances(&self, cluster: &Cluster, actions: &mut Vec<Action>) {
        let Metadata { isr, elr, .. } = cluster.metadata;
        if let Some(leader) = cluster.leader() {
            if cluster.used.records < self.bounds.records {
                actions.push(Action::Append);
            }
            // A leader keeps the followers that its own hole blocks.
            let mut holes = replication::uncommitted_holes(cluster, leader);
            if holes.all(|it| !repair::sources(cluster, leader, it).is_empty()) {
                actions.extend(isr.without(leader).subsets().skip(1).map(Action::Shrink));
            }
        }
        self.silences(cluster, actions);
        partners::actions(cluster, self.bounds.absences, actions);
        let eligible: Nodes = isr.iter().chain(elr.iter()).collect();
        // An outage of two brokers differs from two outages only in the ELR member that it elects.
        let is_distinct = |it: &Nodes| it.len() == 1 || it.len() == 2 && elr.len() == 2;
        let outages = eligible.minus(cluster.gone).subsets().filter(is_distinct);
        actions.extend(outages.map(Action::Outage));
        if let Some(elected) = cluster.metadata.leader() {
            actions.extend(isr.without(elected).iter().map(Action::Elect));
        }
        if cluster.used.reassignments < self.bounds.reassignments {
            let targets = Nodes::ALL.subsets().filter(|it| 2 <= it.len());
            actions.extend(targets.map(Action::Reassign));
        }
        for node in cluster.metadata.replicas.minus(cluster.gone).iter() {
            self.faults(cluster, node, actions);
            self.restarts(cluster, node, actions);
        }
    }

    /// Adds the steps in which a replica misses some responses, or keeps those of a search.
    fn silences(&self, cluster: &Cluster, actions: &mut Vec<Action>) {
        let responding = cluster.responding();
        let min_isr = self.min_isr(cluster);
        for node in responding.iter() {
            let integrity = &cluster.integrity[node];
            let is_candidate = cluster.candidate() == Some(node) && !integrity.may_lead();
            let may_search = cluster.used.searches < self.bounds.searches;
            for peers in responding.without(node).subsets() {
                if integrity.has_holes() && may_search {
                    actions.push(Action::Search(node, peers));
                }
                if integrity.accepts_loss() {
                    actions.push(Action::GiveUp(node, peers));
                }
                if is_candidate && peers.with(node) != responding {
                    actions.extend(self.succession(cluster, peers));
                }
            }
            if is_candidate && self.bounds.has_operator {
                operator::requests(cluster, Nodes::default(), min_isr, actions);
            }
        }
    }

    fn faults(&self, cluster: &Cluster, node: Node, actions: &mut Vec<Action>) {
        if cluster.used.damages < self.bounds.damages && !self.bounds.has_one_faulty_disk {
            let log = cluster.log(node);
            let intact = (0..log.end()).filter(|it| !log.is_hole(*it));
            actions.extend(intact.map(|it| Action::Corrupt(node, it)));
        }
        if self.bounds.has_unclean_restarts {
            actions.push(Action::RestartUncleanly(node));
        }
        if self.bounds.absences == Absences::Permanent && cluster.gone.is_empty() {
            actions.push(Action::Depart(node));
        }
    }

    fn restarts(&self, cluster: &Cluster, node: Node, actions: &mut Vec<Action>) {
        let mut add = |fault| {
            for disk in recovery::disks(cluster, node, fault) {
                if fault == Fault::None || !self.bounds.has_one_faulty_disk {
                    actions.push(Action::Restart(node, disk));
                }
                let without = self.without_inventory(cluster, disk);
                actions.extend(without.map(|it| Action::Restart(node, it)));
            }
        };
        add(Fault::None);
        if Some(cluster.used.tears) != self.bounds.tears {
            recovery::tears(cluster, node).for_each(&mut add);
        }
        if cluster.used.damages == self.bounds.damages {
            return;
        }
        let end = cluster.log(node).end();
        for offset in 0..end {
            add(Fault::CorruptTail(offset));
            if offset + 1 < end {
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
        let has_room = cluster.used.damages + u8::from(is_damaged) < self.bounds.damages;
        (self.bounds.loses_inventories && has_room && disk.inventory == 0).then_some(Disk {
            has_lost_inventory: true,
            ..disk
        })
    }

    /// The state after a step, with the loss that it has caused.
    pub fn after(&self, state: &Cluster, action: Action) -> Cluster {
        let mut before = state.clone();
        match action {
            Action::Corrupt(node, offset) => before.damage(node, Fault::Corrupt(offset)),
            Action::Restart(node, disk) => {
                before.damage(node, disk.fault);
                before.used.damages += u8::from(disk.has_lost_inventory);
                let is_torn = matches!(disk.fault, Fault::Tear(_) | Fault::TearOff(_));
                before.used.tears += u8::from(is_torn && self.bounds.tears.is_some());
            }
            _ => {}
        }
        let mut after = before.clone();
        self.apply(&mut after, action);
        after.handovers = handovers(&before, action, &after);
        for node in NODES {
            after.integrity[node].check(after.view(node));
            repair::forget_unused(&mut after, node);
        }
        safety::check(&before, action, &mut after);
        after
    }

    fn apply(&self, cluster: &mut Cluster, action: Action) {
        let decisions = &self.decisions;
        let isr = cluster.metadata.isr;
        let elected = cluster.metadata.leader();
        let leader = || elected.expect("this step needs an elected replica");
        match action {
            Action::Append => replication::append(cluster, leader()),
            Action::Fetch(node) => replication::fetch(cluster, leader(), node),
            Action::Commit => replication::commit(cluster, leader()),
            Action::Learn(node) => replication::learn(cluster, leader(), node),
            Action::Shrink(nodes) => self.propose(cluster, leader(), isr.minus(nodes)),
            Action::Expand(node) => {
                self.propose(cluster, leader(), isr.with(node));
                cluster.rolled_back = cluster.rolled_back.without(node);
            }
            Action::Confirm(node) => {
                let integrity = replication::confirmed(cluster, leader(), node);
                cluster.integrity[node] = integrity.expect("the follower has caught up");
                cluster.confirm(node);
            }
            Action::Resign(successors) => self.propose(cluster, leader(), successors),
            Action::TakeOver(node) => self.propose(cluster, node, Nodes::default().with(node)),
            Action::Elect(node) => {
                let alone = Nodes::default().with(node);
                self.propose(cluster, leader(), alone.with(leader()));
                self.propose(cluster, leader(), alone);
                self.propose(cluster, node, isr);
            }
            Action::Outage(nodes) => {
                let events = nodes.iter().map(Event::Fence);
                let events = events.chain(nodes.iter().map(Event::Unfence));
                events.for_each(|it| cluster.request(decisions, it));
            }
            Action::Corrupt(node, _) => cluster.integrity[node].on_holes_found(),
            Action::Restart(node, disk) => self.restart(cluster, node, disk, None),
            Action::RestartUncleanly(node) => {
                let disk = recovery::disks(cluster, node, Fault::None).last();
                let disk = disk.expect("a restart may find everything stored");
                self.restart(cluster, node, disk, Some(Event::RegisterUncleanly(node)));
            }
            Action::Depart(node) => self.depart(cluster, node),
            Action::Fill(node, offset, source) => repair::fill(cluster, node, offset, source),
            Action::Search(node, peers) => {
                cluster.used.searches += 1;
                repair::search(cluster, node, peers);
            }
            Action::GiveUp(node, peers) => repair::search_while_accepted(cluster, node, peers),
            Action::AcceptLoss(node) => operator::accept_loss(cluster, node, self.min_isr(cluster)),
            Action::Succeed(step, peers) => candidate::perform(cluster, decisions, step, peers),
            Action::Exclude(node, other) => partners::exclude(cluster, node, other),
            Action::Reassign(target) => {
                cluster.used.reassignments += 1;
                cluster.request(decisions, Event::Reassign(target));
            }
        }
    }

    fn propose(&self, cluster: &mut Cluster, node: Node, isr: Nodes) {
        if isr != cluster.metadata.isr {
            cluster.request(&self.decisions, Event::Propose(node, isr));
        }
    }

    /// Without a `registration`, the restart counts as clean. A broker registers so after a crash
    /// too, because it has synced its promises.
    fn restart(&self, cluster: &mut Cluster, node: Node, disk: Disk, registration: Option<Event>) {
        cluster.request(&self.decisions, Event::Fence(node));
        if let Some(event) = registration {
            cluster.request(&self.decisions, event);
        }
        // The fencing may have completed a reassignment.
        if cluster.metadata.replicas.contains(node) {
            recovery::recover(&mut cluster.replicas[node], disk);
            cluster.integrity[node] = Integrity::default();
            cluster.on_opened(node);
        }
        cluster.request(&self.decisions, Event::Unfence(node));
    }

    fn depart(&self, cluster: &mut Cluster, node: Node) {
        cluster.request(&self.decisions, Event::Fence(node));
        cluster.gone = cluster.gone.with(node);
        cluster.note_destruction();
        // Only the checker reads its files again, so this merges states.
        cluster.integrity[node] = Integrity::default();
        cluster.replicas[node] = Replica {
            log: *cluster.log(node),
            ..Replica::default()
        };
    }
}

/// The number of [`Cluster::handovers`] after a step.
fn handovers(before: &Cluster, action: Action, after: &Cluster) -> u8 {
    match action {
        // Progress needs an operator once a committed record is destroyed.
        _ if after.is_destroyed => 0,
        Action::Resign(_) | Action::TakeOver(_) => {
            let leader = before.leader().expect("a replica leads");
            // A hole that has a source blocks the followers only while that source is down.
            match repair::can_fill(before, leader, Nodes::ALL) {
                true => 0,
                false => before.handovers + 1,
            }
        }
        Action::Append
        | Action::Shrink(_)
        | Action::Elect(_)
        | Action::Outage(_)
        | Action::Corrupt(..)
        | Action::Restart(..)
        | Action::RestartUncleanly(_)
        | Action::Depart(_)
        | Action::Reassign(_) => 0,
        _ => before.handovers,
    }
}
