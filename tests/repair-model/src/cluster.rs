//! The state of the three replicas, with the faults and the replication that both protocols share.
//!
//! An append is durable when it happens. A torn write is therefore the corruption of a record that
//! is not committed.

use crate::controller::{Decisions, Event, Metadata};
use crate::log::{Log, Record};
use crate::nodes::{NODES, Node, Nodes};

/// What a disk does to a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Damage {
    /// The record at this offset is corrupt.
    Corrupt(usize),
    /// The records from this offset on are unreadable or missing, and recovery notices that.
    LoseTail(usize),
    /// The log ends at this offset, and no file shows that it was longer.
    RollBack(usize),
}

/// One step of a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// The leader appends a new record.
    Append,
    /// A follower truncates where it diverges, or else fetches one record.
    Fetch(Node),
    /// The leader raises the high watermark.
    Commit,
    /// The leader removes a follower from the ISR.
    Shrink(Node),
    /// The leader adds a follower to the ISR.
    Expand(Node),
    /// The controller fences a broker that is down or unreachable.
    Fence(Node),
    /// The broker is reachable again.
    Unfence(Node),
    /// These nodes crash or stop together.
    Crash(Nodes),
    /// A disk fails.
    Damage(Node, Damage),
    /// A node starts, and recovers its log.
    Start(Node),
    /// A replica copies the record at this offset from another.
    Fill(Node, usize),
    /// An elected replica appends one record from this replica.
    Complete(Node),
    /// An elected replica starts to lead.
    Lead,
    /// Only released: a node saves its inventory.
    SaveInventory(Node),
    /// Only released: the last leader, whose replica is lost, nominates this one.
    Nominate(Node),
    /// Only released: a lost replica starts again with an empty log.
    Replace(Node),
}

/// How a committed record that had an intact copy has been lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Loss {
    /// A replica has deleted the last intact copy.
    Deleted,
    /// A replica leads without it, although a replica that may be elected has it.
    Overlooked,
    /// A replica leads without it, and only replicas that count as lost have it.
    Condemned,
    /// A replica leads without it, and the logs and the metadata that it sees are those of a
    /// healthy restart.
    Undetectable,
}

/// What a replica's inventory says. It lags behind the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Inventory {
    pub end: u8,
    pub high_watermark: u8,
    pub eligible: Nodes,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Replica {
    pub log: Log,
    pub is_down: bool,
    /// It has neither led nor joined the ISR since its start.
    pub is_restarted: bool,
    /// Only draft: recovery could not tell where the log ends. This survives a crash.
    pub has_open_end: bool,
    /// Only released.
    pub inventory: Inventory,
    /// Only released: recovery has rejected the log.
    pub is_lost: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Cluster {
    pub replicas: [Replica; 3],
    pub metadata: Metadata,
    /// While the elected replica leads: the offset at which its epoch starts.
    pub epoch_start: Option<u8>,
    // No node knows the following.
    pub committed: Log,
    pub appended: Record,
    pub crashes: u8,
    pub saves: u8,
    pub damages: u8,
    /// The replicas that were rolled back, and have neither led nor joined the ISR since.
    pub rolled_back: Nodes,
    pub loss: Option<Loss>,
}

impl Cluster {
    pub fn new(metadata: Metadata) -> Cluster {
        Cluster {
            replicas: Default::default(),
            metadata,
            epoch_start: Some(0),
            committed: Log::default(),
            appended: 0,
            crashes: 0,
            saves: 0,
            damages: 0,
            rolled_back: Nodes::default(),
            loss: None,
        }
    }

    pub fn log(&self, node: Node) -> &Log {
        &self.replicas[node].log
    }

    pub fn running(&self) -> Nodes {
        let is_running = |node: &Node| !self.replicas[*node].is_down;
        NODES.into_iter().filter(is_running).collect()
    }

    /// The replicas that respond to requests. A fenced broker stands for one that is cut off.
    pub fn responding(&self) -> Nodes {
        let responds =
            |it: &Node| !self.metadata.fenced.contains(*it) && !self.replicas[*it].is_lost;
        self.running().iter().filter(responds).collect()
    }

    pub fn leader(&self) -> Option<Node> {
        self.metadata
            .leader()
            .filter(|_| self.epoch_start.is_some())
    }

    /// The replica that is elected, and does not lead yet.
    pub fn candidate(&self) -> Option<Node> {
        let elected = self.metadata.leader()?;
        let waits = self.epoch_start.is_none() && self.responding().contains(elected);
        waits.then_some(elected)
    }

    /// The replicas with an intact copy of the record that `log` has at `offset`.
    pub fn holders(&self, log: &Log, offset: usize) -> Nodes {
        let holds = |node: &Node| self.log(*node).supplies(log, offset);
        NODES.into_iter().filter(holds).collect()
    }

    /// The committed offsets that have an intact copy.
    pub fn surviving(&self) -> impl Iterator<Item = usize> {
        (0..self.committed.end()).filter(|it| self.holders(&self.committed, *it).len() > 0)
    }

    /// The offset up to which the leader may commit.
    pub fn replicated_end(&self, min_isr: usize) -> usize {
        let Some(leader) = self.leader().filter(|_| min_isr <= self.metadata.isr.len()) else {
            return 0;
        };
        // A hole counts, because its replica may have promised the record before it was corrupted.
        let members = self.metadata.isr.iter();
        let ends = members.map(|it| self.log(it).shared_end(self.log(leader)));
        ends.min().expect("the leader is in the ISR")
    }

    /// Adds the steps by which the replicas converge.
    pub fn replication(&self, min_isr: usize, actions: &mut Vec<Action>) {
        let responding = self.responding();
        for node in responding.iter() {
            for offset in self.log(node).holes() {
                let holders = self.holders(self.log(node), offset);
                if holders.iter().any(|it| responding.contains(it)) {
                    actions.push(Action::Fill(node, offset));
                }
            }
        }
        let (Some(leader), Some(epoch_start)) = (self.leader(), self.epoch_start) else {
            return;
        };
        let leaders = self.log(leader);
        for node in responding.without(leader).iter() {
            let log = self.log(node);
            let has_diverged = log.shared_end(leaders) < log.end();
            // A Fetch cannot pass a hole.
            if has_diverged || leaders.continues(log) && !leaders.is_hole(log.end()) {
                actions.push(Action::Fetch(node));
            }
            let needed = self.committed.end().max(epoch_start.into());
            let has_caught_up = !has_diverged && needed <= log.intact_end();
            if has_caught_up && !self.metadata.isr.contains(node) {
                actions.push(Action::Expand(node));
            }
        }
        if self.committed.end() < self.replicated_end(min_isr) {
            actions.push(Action::Commit);
        }
    }

    /// Sends a request to the controller. A new leader has yet to start leading.
    pub fn request(&mut self, decisions: &Decisions, event: Event) {
        let before = self.metadata.leader();
        self.metadata = decisions.after(self.metadata, event);
        if self.metadata.leader() != before {
            self.epoch_start = None;
        }
    }

    pub fn fetch(&mut self, node: Node) {
        let leaders = *self.log(self.leader().expect("a follower has a leader"));
        let log = &mut self.replicas[node].log;
        match leaders.continues(log) {
            true => log.append_from(&leaders),
            // Its high watermark may lag by any amount, so that protects nothing.
            false => log.truncate(log.shared_end(&leaders)),
        }
        // A truncation lowers the inventory first.
        let end = log.end() as u8;
        let inventory = &mut self.replicas[node].inventory;
        inventory.end = inventory.end.min(end);
    }

    pub fn crash(&mut self, nodes: Nodes) {
        self.crashes += 1;
        if self.leader().is_some_and(|it| nodes.contains(it)) {
            self.epoch_start = None;
        }
        for node in nodes.iter() {
            let replica = &mut self.replicas[node];
            replica.is_down = true;
            replica.is_restarted = true;
        }
    }

    pub fn damage(&mut self, node: Node, damage: Damage) {
        self.damages += 1;
        let log = &mut self.replicas[node].log;
        match damage {
            Damage::Corrupt(offset) => log.corrupt(offset),
            Damage::LoseTail(from) => (from..log.end()).for_each(|it| log.corrupt(it)),
            Damage::RollBack(end) => {
                log.truncate(end);
                self.replicas[node].inventory = Inventory::default();
                self.rolled_back = self.rolled_back.with(node);
            }
        }
    }

    /// The replica has all committed records again.
    pub fn confirm(&mut self, node: Node) {
        self.replicas[node].is_restarted = false;
        self.replicas[node].has_open_end = false;
        self.rolled_back = self.rolled_back.without(node);
    }

    /// The elected replica appends the next record of `source`.
    pub fn complete(&mut self, node: Node, source: Node) {
        let source = *self.log(source);
        self.replicas[node].log.append_from(&source);
        // Once it has another record in place of a committed one, no later response can help.
        if self.committed.shared_end(self.log(node)) < self.log(node).end() {
            self.check_leader(node);
        }
    }

    /// The elected replica leads with the log that it has.
    pub fn lead(&mut self, node: Node) {
        self.check_leader(node);
        // No protocol can keep the records that have no copy.
        let kept = self.committed.shared_end(self.log(node));
        self.committed.truncate(kept);
        self.epoch_start = Some(self.log(node).end() as u8);
        self.confirm(node);
    }

    /// Notes a loss if this log lacks a committed record that has an intact copy.
    fn check_leader(&mut self, leader: Node) {
        let kept = self.committed.shared_end(self.log(leader));
        let Some(missing) = self.surviving().find(|offset| kept <= *offset) else {
            return;
        };
        let holders = self.holders(&self.committed, missing);
        self.loss = Some(if holders.iter().all(|it| self.replicas[it].is_lost) {
            Loss::Condemned
        } else if self.is_deceived(leader) && holders.iter().all(|it| self.is_unconvincing(it)) {
            Loss::Undetectable
        } else {
            Loss::Overlooked
        });
    }

    /// Whether the leader relies on a replica that should be complete, and was rolled back.
    fn is_deceived(&self, leader: Node) -> bool {
        let is_trusted = |it: Node| it == leader || self.metadata.is_eligible(it);
        let mut rolled_back = self.rolled_back.iter();
        rolled_back.any(|it| self.responding().contains(it) && is_trusted(it))
    }

    /// Whether a healthy restart would ignore this replica too.
    fn is_unconvincing(&self, node: Node) -> bool {
        if self.metadata.fenced.contains(node) {
            return true;
        }
        // Nothing shows which of two diverged logs outside the ISR and the ELR has the committed
        // records.
        let log = self.log(node);
        let diverges = |it: Node| log.shared_end(self.log(it)) < log.end().min(self.log(it).end());
        !self.metadata.is_eligible(node) && self.responding().iter().any(diverges)
    }
}
