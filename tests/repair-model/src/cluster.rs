//! The state of the three replicas, and the facts about it that only the checker knows.
//!
//! Only a node that never returns is down in a state. Every step is optional and a candidate may
//! miss any response, so a node that takes no step until its restart stands for the others. Its
//! disk changes at the restart, and until then the properties protect its records too.

use std::hash::{Hash, Hasher};

use ottla_replica::integrity::{Integrity, Role, View};
use ottla_replica::succession::Partners;

use crate::action::Fault;
use crate::controller::{Decisions, Event, Metadata};
use crate::log::{Epoch, Log};
use crate::nodes::{NODES, Node, Nodes, id};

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
    /// Chosen: an operator has waived the wait for the replicas that have the record, or an earlier
    /// one that looks like a torn write without them.
    Waived,
    /// A reassignment has removed the last intact copy.
    Reassigned,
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
    /// The leader commits nothing while the ISR is too small, so that the ELR stays complete.
    MinIsr,
    /// A candidate does not wait for a replica that the partners exclude.
    Partners,
    /// Only partners exclude a replica. Without this rule, leaving the ISR and the ELR does.
    Exclusion,
    /// Partners say nothing about the offsets before their start.
    PartnersStart,
    /// The partners of a candidate's partner count too.
    Relay,
    /// A replica stores a returning partner before it exchanges records with it.
    Readmission,
    /// Partners say nothing about the records of earlier leader epochs.
    PartnersEpoch,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Replica {
    pub log: Log,
    pub high_watermark: u8,
    /// While its end is in doubt: the offset up to which the log was known to be durable.
    pub unconfirmed_end: Option<u8>,
    /// The partners in its inventory.
    pub partners: Option<Partners>,
    /// No node knows this: the holes whose loss an operator has accepted, one bit per offset.
    pub accepted: u8,
}

impl Replica {
    pub fn truncate(&mut self, end: u8) {
        self.log.truncate(end);
        self.unconfirmed_end = self.unconfirmed_end.map(|it| it.min(end));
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

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cluster {
    pub replicas: [Replica; 3],
    pub integrity: [Integrity; 3],
    pub metadata: Metadata,
    /// The records of earlier epochs precede an unclean election.
    pub unclean_epoch: Epoch,
    pub term: Term,
    /// It is the same in all states of a search.
    pub omission: Option<Omission>,
    // No node knows the following.
    /// Its holes are the records that were destroyed before their commit, or given up.
    pub committed: Log,
    pub last_epoch: Epoch,
    pub used: Used,
    /// The leader changes that the replicas have requested since the last disturbance.
    pub handovers: u8,
    /// The replicas that were rolled back, and have neither led nor joined the ISR since.
    pub rolled_back: Nodes,
    /// The node that never returns.
    pub gone: Nodes,
    /// Corruption has destroyed every copy of a committed record, except on that node.
    pub is_destroyed: bool,
    pub loss: Option<Loss>,
}

/// The steps so far of which [`crate::Bounds`] allows only a few.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Used {
    pub records: u8,
    pub damages: u8,
    pub tears: u8,
    pub searches: u8,
    pub reassignments: u8,
}

/// The checker identifies a state by its hash. This one ignores the names of the nodes, which
/// merges up to six states. Only elections depend on names, and any ISR or ELR member can win one.
impl Hash for Cluster {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let mut nodes = NODES.map(|node| (self.fingerprint(node), node));
        nodes.sort_unstable();
        let order = nodes.map(|(_, node)| node);
        let mut admitted = 0u16;
        for node in order {
            for other in order {
                let admits = Partners::admit(self.replicas[node].partners, id(other));
                admitted = admitted << 1 | u16::from(admits);
            }
        }
        // The result of a search names nodes.
        let names = self.integrity.iter().any(Integrity::has_search);
        (
            nodes.map(|(fingerprint, _)| fingerprint),
            admitted,
            names.then_some(order),
            self.term,
            self.committed.bits(),
            [self.last_epoch, self.unclean_epoch, self.handovers],
            self.used,
            self.is_destroyed,
            self.loss,
        )
            .hash(hasher);
    }
}

impl Cluster {
    pub fn new(metadata: Metadata, omission: Option<Omission>) -> Cluster {
        let mut cluster = Cluster {
            replicas: Default::default(),
            integrity: Default::default(),
            metadata,
            unclean_epoch: 0,
            omission,
            term: Term {
                start: Some(0),
                has_records: true,
                committed: 0,
            },
            committed: Log::default(),
            last_epoch: 0,
            used: Used::default(),
            handovers: 0,
            rolled_back: Nodes::default(),
            gone: Nodes::default(),
            is_destroyed: false,
            loss: None,
        };
        for node in metadata.replicas.iter() {
            let mut view = cluster.view(node);
            if view.role.is_elected() {
                view.role = Role::FirstLeader;
            }
            cluster.integrity[node].on_role(view);
        }
        cluster
    }

    /// Identifies the state of one node, without the names of its partners.
    fn fingerprint(&self, node: Node) -> u64 {
        let metadata = &self.metadata;
        let sets = [
            metadata.replicas,
            metadata.adding,
            metadata.removing,
            metadata.isr,
            metadata.elr,
            metadata.last_known,
            metadata.lost,
            self.rolled_back,
            self.gone,
        ];
        let leads = u32::from(metadata.leader() == Some(node));
        let roles = (sets.iter()).fold(leads, |bits, it| bits << 1 | u32::from(it.contains(node)));
        let replica = &self.replicas[node];
        let offsets = u32::from_le_bytes([
            replica.high_watermark,
            replica.unconfirmed_end.map_or(0, |it| it + 1),
            (replica.partners).map_or(0, |it| (it.epoch().0 as u8) << 4 | (it.start().0 as u8 + 1)),
            replica.accepted,
        ]);
        let state = (replica.log.bits(), roles, offsets, &self.integrity[node]);
        ahash::RandomState::with_seeds(1, 2, 3, 4).hash_one(state)
    }

    /// The facts on which the replica's [`Integrity`] decides.
    pub fn view(&self, node: Node) -> View {
        View {
            role: match self.metadata.leader() {
                Some(leader) if leader == node => Role::Elected,
                Some(_) if self.metadata.isr.contains(node) => Role::InSync,
                _ => Role::OutOfSync,
            },
            is_replicated: true,
            has_unconfirmed_end: self.replicas[node].unconfirmed_end.is_some(),
        }
    }

    /// Reports a log that has opened, after a restart or a truncation.
    pub fn on_opened(&mut self, node: Node) {
        let view = self.view(node);
        self.integrity[node].on_opened(view);
        if self.log(node).holes().next().is_some() {
            self.integrity[node].on_holes_found();
        } else {
            self.integrity[node].on_holes_gone();
        }
        self.integrity[node].on_role(view);
    }

    /// The high watermark that a replica shows to a candidate. An unclean election voids it.
    pub fn shown_high_watermark(&self, node: Node) -> u8 {
        match self.precedes_unclean_election(node) && self.metadata.leader() != Some(node) {
            true => 0,
            false => self.replicas[node].high_watermark,
        }
    }

    pub fn precedes_unclean_election(&self, node: Node) -> bool {
        self.log(node).last_epoch() < self.unclean_epoch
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
        (self.metadata.replicas)
            .minus(self.metadata.lost)
            .minus(self.gone)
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
        let seen = nodes.iter().map(|it| self.shown_high_watermark(it));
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

    /// The committed offsets that have an intact copy, and that no operator has given up.
    pub fn surviving(&self) -> impl Iterator<Item = u8> {
        let survives = |it: &u8| !self.committed.is_hole(*it) && !self.holders(*it).is_empty();
        (0..self.committed.end()).filter(survives)
    }

    /// Notes whether a committed record has no copy on a running node, after a disk fault.
    pub fn note_destruction(&mut self) {
        let is_reachable = |it: &u8| !self.holders(*it).minus(self.gone).is_empty();
        let reachable = self.surviving().filter(is_reachable).count();
        self.is_destroyed |= 0 < self.used.damages && reachable < self.committed.end().into();
    }

    /// The offset up to which this log has the committed records, or holes in their place.
    pub fn committed_end(&self, node: Node) -> u8 {
        let log = self.log(node);
        let end = log.end().min(self.committed.end());
        let differs = |it: &u8| match self.committed.is_guess(*it) {
            true => !log.is_hole(*it),
            false if self.committed.is_hole(*it) => false,
            false => !log.is_guess(*it) && log.epoch(*it) != self.committed.epoch(*it),
        };
        (0..end).find(differs).unwrap_or(end)
    }

    /// Sends a request to the controller. A new leader has yet to start leading.
    pub fn request(&mut self, decisions: &Decisions, event: Event) {
        let before = self.metadata;
        self.metadata = decisions.after(before, event);
        let leader = self.metadata.leader();
        let removed = before.replicas.minus(self.metadata.replicas);
        for node in removed.iter() {
            self.replicas[node] = Replica::default();
            self.integrity[node] = Integrity::default();
            self.rolled_back = self.rolled_back.without(node);
        }
        if leader != before.leader() || !removed.is_empty() {
            self.term = Term::default();
            self.integrity.iter_mut().for_each(Integrity::on_new_epoch);
        }
        // A follower that joins the ISR can be elected by the same change.
        let is_proposed = matches!(event, Event::Propose(..));
        if leader.is_some_and(|it| !before.is_eligible(it)) && !is_proposed {
            self.unclean_epoch = self.last_epoch + 1;
        }
        for node in NODES {
            let view = self.view(node);
            self.integrity[node].on_role(view);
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
                self.rolled_back = self.rolled_back.with(node);
            }
        }
        self.used.damages += 1;
        self.note_destruction();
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
