//! The state of the three replicas, and the facts about it that only the checker knows.
//!
//! No state has a node that is down. Every step is optional and a candidate may miss any response,
//! so a node that takes no step until its restart stands for one. Its disk changes at the restart,
//! and until then the properties protect its records too.

use std::hash::{Hash, Hasher};

use crate::action::Fault;
use crate::controller::{Decisions, Event, Metadata};
use crate::log::{Epoch, Log};
use crate::nodes::{NODES, Node, Nodes};

/// How a committed record that had an intact copy has been lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Loss {
    /// A replica has deleted the last intact copy.
    Deleted,
    /// A replica leads without it, although a replica that may be elected has it.
    Overlooked,
    /// A replica leads without it, and only replicas that count as lost have it.
    Condemned,
    /// Unavoidable: the candidate or a witness was rolled back, and no response shows that a
    /// silent replica may have more. A record behind a guessed epoch shows nothing.
    Undetectable,
    /// Unavoidable: the record follows one that has no copy left and looks like a torn write.
    LooksTorn,
    /// Unavoidable: two outdated replicas have different records, and either may be committed.
    Ambiguous,
}

/// A rule that a test omits, to show that it is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Omission {
    /// A candidate whose end is in doubt waits for silent replicas.
    Waiting,
    /// A witness is in the ISR or the ELR.
    Eligibility,
    /// A witness has no doubt about its own end.
    Certainty,
    /// The inventory does not pass a hole that may be a torn write.
    InventoryLimit,
    /// A candidate knows where the log of another replica diverges.
    Divergence,
    /// A follower's doubt lasts until it has reached the start of the leader's epoch.
    EpochStart,
    /// A replica neither accepts nor rejects a fetch offset on the basis of a guessed epoch.
    GuessCheck,
    /// A hole with guessed epochs is no torn write while another log reaches into it.
    OverlookedCopies,
    /// A leader whose hole blocks the followers hands over.
    Handover,
}

/// Only released: the contents of a replica's inventory. It lags behind the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Inventory {
    pub end: u8,
    pub high_watermark: u8,
    pub eligible: Nodes,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Replica {
    pub log: Log,
    pub high_watermark: u8,
    /// While its end is in doubt: the offset up to which the log was known to be durable.
    pub unconfirmed_end: Option<u8>,
    pub inventory: Inventory,
}

impl Replica {
    pub fn truncate(&mut self, end: u8) {
        self.log.truncate(end);
        self.unconfirmed_end = self.unconfirmed_end.map(|it| it.min(end));
        self.inventory.end = self.inventory.end.min(end);
    }
}

/// The state of the elected replica, which ends with its leader epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Term {
    /// Once it leads: the offset at which its epoch starts.
    pub start: Option<u8>,
    /// Whether its epoch has records.
    pub has_records: bool,
    /// Until it leads: the highest high watermark that it has seen.
    pub committed: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cluster {
    pub replicas: [Replica; 3],
    pub metadata: Metadata,
    pub term: Term,
    /// It is the same in all states of a search.
    pub omission: Option<Omission>,
    // No node knows the following.
    pub committed: Log,
    pub last_epoch: Epoch,
    pub appended: u8,
    pub saves: u8,
    pub damages: u8,
    pub tears: u8,
    /// The leader changes that the replicas have requested since the last disturbance.
    pub handovers: u8,
    /// The replicas that were rolled back, and have neither led nor joined the ISR since.
    pub rolled_back: Nodes,
    /// Corruption has destroyed every copy of a committed record.
    pub is_destroyed: bool,
    pub loss: Option<Loss>,
}

/// The checker identifies a state by its hash. This one ignores the names of the nodes, which
/// merges up to six states. Only elections depend on names, and any ISR or ELR member can win one.
impl Hash for Cluster {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let metadata = &self.metadata;
        let mut nodes = NODES.map(|node| {
            let Replica {
                log,
                high_watermark,
                unconfirmed_end,
                inventory,
            } = self.replicas[node];
            let sets = [
                metadata.isr,
                metadata.elr,
                metadata.last_known,
                metadata.lost,
                self.rolled_back,
            ];
            let leads = u8::from(metadata.leader() == Some(node));
            let roles = sets
                .iter()
                .fold(leads, |bits, it| bits << 1 | u8::from(it.contains(node)));
            let doubt = unconfirmed_end.map_or(0, |it| it + 1);
            let durable = inventory.end << 4 | inventory.high_watermark;
            let rest = u32::from_le_bytes([roles, high_watermark, doubt, durable]);
            u64::from(log.bits()) << 32 | u64::from(rest)
        });
        // A saved inventory names nodes.
        match self.saves {
            0 => nodes.sort_unstable(),
            _ => self.replicas.map(|it| it.inventory.eligible).hash(hasher),
        }
        let counts = [
            self.last_epoch,
            self.appended,
            self.saves,
            self.damages,
            self.tears,
            self.handovers,
        ];
        (
            nodes,
            self.term,
            self.committed.bits(),
            counts,
            self.is_destroyed,
            self.loss,
        )
            .hash(hasher);
    }
}

impl Cluster {
    pub fn new(metadata: Metadata, omission: Option<Omission>) -> Cluster {
        Cluster {
            replicas: Default::default(),
            metadata,
            omission,
            term: Term {
                start: Some(0),
                has_records: true,
                committed: 0,
            },
            committed: Log::default(),
            last_epoch: 0,
            appended: 0,
            saves: 0,
            damages: 0,
            tears: 0,
            handovers: 0,
            rolled_back: Nodes::default(),
            is_destroyed: false,
            loss: None,
        }
    }

    pub fn omits(&self, rule: Omission) -> bool {
        self.omission == Some(rule)
    }

    /// Whether `source` declines to validate a fetch at the end of `log`.
    pub fn depends_on_guess(&self, log: &Log, source: Node) -> bool {
        log.depends_on_guess(self.log(source)) && !self.omits(Omission::GuessCheck)
    }

    pub fn log(&self, node: Node) -> &Log {
        &self.replicas[node].log
    }

    /// The replicas that can respond to requests.
    pub fn responding(&self) -> Nodes {
        Nodes::ALL.filter(|it| !self.metadata.lost.contains(it))
    }

    pub fn leader(&self) -> Option<Node> {
        self.metadata.leader().filter(|_| self.term.start.is_some())
    }

    /// The replica that is elected, and does not lead yet.
    pub fn candidate(&self) -> Option<Node> {
        let elected = self.metadata.leader()?;
        let waits = self.term.start.is_none() && self.responding().contains(elected);
        waits.then_some(elected)
    }

    /// Those of these replicas that should have every committed record, as far as they can tell.
    pub fn witnesses(&self, nodes: Nodes) -> Nodes {
        let seen = nodes.iter().map(|it| self.replicas[it].high_watermark);
        let committed = seen.fold(self.term.committed, u8::max);
        nodes.filter(|node| {
            let replica = &self.replicas[node];
            let is_certain = replica.unconfirmed_end.is_none() && committed <= replica.log.end();
            self.metadata.is_eligible(node) && is_certain
        })
    }

    /// The replicas with an intact copy of the committed record at `offset`.
    pub fn holders(&self, offset: u8) -> Nodes {
        Nodes::ALL.filter(|it| self.log(it).has_copy(&self.committed, offset))
    }

    /// The committed offsets that have an intact copy.
    pub fn surviving(&self) -> impl Iterator<Item = u8> {
        (0..self.committed.end()).filter(|it| !self.holders(*it).is_empty())
    }

    /// The offset up to which this log has the committed records, or holes in their place.
    pub fn committed_end(&self, node: Node) -> u8 {
        let log = self.log(node);
        let end = log.end().min(self.committed.end());
        let differs = |it: &u8| match self.committed.is_guess(*it) {
            true => !log.is_hole(*it),
            false => !log.is_guess(*it) && log.epoch(*it) != self.committed.epoch(*it),
        };
        (0..end).find(differs).unwrap_or(end)
    }

    /// Sends a request to the controller. A new leader has yet to start leading.
    pub fn request(&mut self, decisions: &Decisions, event: Event) {
        let before = self.metadata.leader();
        self.metadata = decisions.after(self.metadata, event);
        if self.metadata.leader() != before {
            self.term = Term::default();
        }
    }

    pub fn damage(&mut self, node: Node, fault: Fault) {
        let replica = &mut self.replicas[node];
        let log = &mut replica.log;
        match fault {
            Fault::None => return,
            Fault::Tear(offset) => return log.corrupt(offset),
            Fault::TearOff(end) => return log.truncate(end),
            Fault::Corrupt(offset) => log.corrupt(offset),
            Fault::CorruptTail(from) => (from..log.end()).for_each(|it| log.corrupt(it)),
            Fault::RollBack(end) => {
                log.truncate(end);
                replica.unconfirmed_end = None;
                replica.inventory = Inventory::default();
                self.rolled_back = self.rolled_back.with(node);
            }
        }
        self.damages += 1;
        self.is_destroyed |= self.surviving().count() < self.committed.end().into();
    }

    /// The replica has all committed records again.
    pub fn confirm(&mut self, node: Node) {
        self.replicas[node].unconfirmed_end = None;
        self.rolled_back = self.rolled_back.without(node);
    }

    /// The elected replica leads with the log that it has.
    pub fn lead(&mut self, node: Node) {
        let replica = &mut self.replicas[node];
        replica.high_watermark = replica.high_watermark.min(replica.log.end());
        self.term = Term {
            start: Some(replica.log.end()),
            ..Term::default()
        };
        self.confirm(node);
    }
}
