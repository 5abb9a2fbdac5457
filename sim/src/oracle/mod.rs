//! The oracles that check a run. An oracle receives each event ([`Seen`]), may inspect the nodes,
//! and returns a [`Violation`] if a rule is broken.
//!
//! Oracles change nothing and use no randomness, so a run is the same with and without them. Every
//! excuse needs an entry in the [`FaultLog`].

mod excuses;
mod exercised;
mod groups;
pub mod node;
mod replication;
mod requests;
mod security;
mod share;
pub mod storage;
#[cfg(test)]
mod tests;
mod transactions;
mod verdict;

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_broker::{Broker, MetadataLogView, ReplicaView};
use ottla_coordinator::partition_of;
use ottla_machine::{NodeId, Note};

use crate::environment::clock::Clock;
use crate::environment::storage::Storage;
use crate::history::consumer_and_streams::LiveMember;
use crate::history::fault_log::FaultLog;
use crate::history::groups::{GroupRequest, GroupResponse};
use crate::history::ledger::{Ledger, same};
use crate::history::pairs::Pairs;
use crate::history::{
    Fetched, FetchedBatch, Named, Partition, Reply, Request, Seen, SentRequest, TopicId,
};
use crate::readers::group_log;
use crate::readers::observer::{
    Assignment, ClusterEvent, Guarantee, NodeView, Observer, PartitionTruth, ReplicaState,
};
use crate::readers::on_disk::{self, LogOnDisk};
use crate::script::topology::index;
use crate::script::{Nanos, Script};
pub use node::bounds::step_budget;
pub use storage::disk_retries::DiskRetries;
pub use storage::periodic_work::Rest;
#[cfg(test)]
pub(crate) use tests::{rig, rig_groups};
pub(crate) use transactions::read as read_committed;
pub(crate) use verdict::{fired, require};

/// A broken rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The oracle's stable name, in kebab-case. Failures with the same name count as the same.
    pub oracle: &'static str,
    /// The observed and the expected behavior.
    pub what: String,
}

impl Violation {
    /// A violation of this oracle's rule.
    pub fn new(oracle: &'static str, what: String) -> Violation {
        Violation { oracle, what }
    }
}

/// The result of a check.
pub type Verdict = Result<(), Violation>;

/// Reports a violation.
pub(crate) fn fired(oracle: &'static str, what: String) -> Verdict {
    Err(Violation { oracle, what })
}

/// A trial restart on a copy of the disk, without clients or faults. The scene's broker and media
/// belong to the restarted node.
#[derive(Clone, Copy)]
pub struct Rehearsal<'a> {
    /// The disk before the restart.
    pub left: &'a Storage,
    /// How long the process ran.
    pub lasted: Nanos,
}

/// The state of the run. [`Oracles`] adds its ledger to make a [`Scene`].
#[derive(Clone, Copy)]
pub struct Stage<'a> {
    /// The current time.
    pub at: Nanos,
    /// The run's script.
    pub script: &'a Arc<Script>,
    /// The wall clocks and their history.
    pub clock: &'a Clock,
    /// The injected faults.
    pub fault_log: &'a FaultLog,
    /// The process, if one is running.
    pub broker: Option<&'a Broker>,
    /// The disk.
    pub media: &'a Storage,
    /// The id of that process.
    pub life: u32,
    /// The node that the event concerns. `broker`, `media` and `life` belong to it.
    pub node: NodeId,
    /// All nodes.
    pub nodes: &'a [NodeView<'a>],
    /// The ground truth.
    pub observer: &'a Observer,
}

impl<'a> Stage<'a> {
    fn with(self, ledger: &'a Ledger) -> Scene<'a> {
        Scene {
            stage: self,
            ledger,
        }
    }
}

/// The state that an oracle may inspect: the fields of [`Stage`], and the ledger.
#[derive(Clone, Copy)]
pub struct Scene<'a> {
    stage: Stage<'a>,
    /// The results that clients have seen before the current event.
    pub ledger: &'a Ledger,
}

impl<'a> std::ops::Deref for Scene<'a> {
    type Target = Stage<'a>;

    fn deref(&self) -> &Stage<'a> {
        &self.stage
    }
}

impl<'a> Scene<'a> {
    /// The ground truth of a partition, unless it was deleted.
    pub fn truth(&self, partition: Partition) -> Option<&'a PartitionTruth> {
        self.observer.partitions.get(&partition)
    }

    fn is_of_topic(&self, partition: Partition, topic: &str) -> bool {
        self.truth(partition).is_some_and(|it| *it.topic == *topic)
    }

    /// The committed state of a partition.
    pub fn assignment(&self, partition: Partition) -> Option<&'a Assignment> {
        self.observer.assignment(partition)
    }

    /// The node's metadata log, if a process has opened it.
    pub fn metadata_log(&self) -> Option<MetadataLogView> {
        self.broker?.metadata_log()
    }

    /// Whether a replica of a compacted log may have missed an expired tombstone or marker at this
    /// offset, because it was rolled back or is new, or a leader has expired that too early.
    pub fn may_have_missed(&self, partition: Partition, offset: i64) -> bool {
        offset < self.missed_below(partition)
    }

    /// The offset below which [`Scene::may_have_missed`] is true.
    fn missed_below(&self, partition: Partition) -> i64 {
        if self.ledger.rolled_back {
            return i64::MAX;
        }
        let of_new_replica = self.truth(partition).map(|it| it.missed_below);
        let of_leader = self.ledger.expired_below.get(&partition).copied();
        of_new_replica.max(of_leader).unwrap_or(i64::MIN)
    }

    /// Whether a leader may have removed a tombstone or marker while a replica was away.
    fn may_have_expired_early(&self, partition: Partition, offset: i64) -> bool {
        self.ledger.expired_below.get(&partition) > Some(&offset)
    }

    /// As [`Scene::may_have_missed`], if the log is compacted at all.
    fn may_lack_marker(&self, partition: Partition, offset: i64) -> bool {
        self.ledger.is_compacted(partition) && self.may_have_missed(partition, offset)
    }

    /// Another node.
    pub fn view(&self, node: NodeId) -> &NodeView<'_> {
        &self.nodes[index(node)]
    }

    /// A node's replica of a partition, if the node is running and has one.
    fn replica(&self, node: NodeId, partition: Partition) -> Option<ReplicaView<'_>> {
        let mut replicas = self.view(node).broker?.logs();
        replicas.find(|it| Partition::of(it) == partition)
    }

    /// Whether the partition's current leader has served the request. A follower, or a leader that
    /// does not know that it was replaced, serves committed data but may lag.
    pub fn is_from_leader(&self, sent: &SentRequest, named: &Named) -> bool {
        let has_led = |partition| {
            let current = self.truth(partition).and_then(|it| it.current_since);
            let may_lag = matches!(sent.body, Request::Fetch { .. })
                && current.is_none_or(|since| since > sent.at);
            self.observer.has_led_since(sent.node, partition, sent.at) && !may_lag
        };
        !self.script.is_cluster() || self.ledger.unambiguous(named).is_some_and(has_led)
    }

    /// Whether the process that got the request has led the partition, in one epoch, since then.
    fn has_led_since(&self, sent: &SentRequest, named: &Named, since: Nanos) -> bool {
        let has_led = |partition| self.observer.has_led_since(sent.node, partition, since);
        match self.script.is_cluster() {
            true => self.ledger.unambiguous(named).is_some_and(has_led),
            false => !self.ledger.died_since(since),
        }
    }

    /// As [`Scene::is_from_leader`], for the coordinator of a group.
    fn is_from_coordinator(&self, sent: &SentRequest, group: &str) -> bool {
        let partition = self.group_partition(group);
        partition.is_some_and(|it| self.observer.has_led_since(sent.node, it, sent.at))
    }

    /// The partition of `__consumer_offsets` that stores a group.
    fn group_partition(&self, group: &str) -> Option<Partition> {
        let topic = self.observer.image().topic_named(group_log::TOPIC)?;
        let index = partition_of(group, topic.partitions.len() as i32);
        Some(Partition::new(topic.id.0, index))
    }

    /// Whether this is a response from the memory of a node that may not be the group's coordinator
    /// any more. It proves nothing, unlike the acknowledgement of a write.
    fn is_stale(&self, sent: &SentRequest, reply: &Reply) -> bool {
        let is_fenced = |error: i16| {
            let mut errors = requests::known_errors::FENCED_MEMBER.iter();
            errors.any(|it| it.code() == error)
        };
        let rejects_member = matches!(reply, Reply::Group(GroupResponse::Commit { parts })
            if parts.iter().all(|(_, error)| is_fenced(*error)));
        match &sent.body {
            Request::Group(
                GroupRequest::Commit { .. }
                | GroupRequest::DeleteOffsets { .. }
                | GroupRequest::Delete { .. },
            ) if !rejects_member => false,
            Request::Group(body) if self.script.is_cluster() => body
                .group()
                .is_some_and(|group| !self.is_from_coordinator(sent, group)),
            _ => false,
        }
    }

    /// The first offset whose loss a fault excuses, in any partition that `named` may refer to.
    pub fn damaged(&self, named: &Named) -> Option<i64> {
        let meant = |id: &TopicId| {
            let topic = self.ledger.topics.get(id);
            *id == named.id || topic.is_none_or(|topic| topic.name == named.topic)
        };
        let damaged = self.fault_log.damaged_partitions();
        let of = damaged.filter(|(of, _)| of.index == named.index && meant(&of.topic));
        of.map(|(_, from)| from).min()
    }

    /// Whether the node has taken this partition offline because a segment was corrupted.
    pub fn is_refused(&self, partition: Partition) -> bool {
        let damaged = self.fault_log.damaged_from(partition).is_some();
        let mut logs = self.broker.into_iter().flat_map(Broker::logs);
        damaged && logs.any(|held| held.damaged && Partition::of(&held) == partition)
    }

    /// The fetched batches that precede any corruption. Later ones may be arbitrary, including
    /// their offsets, which no checksum covers.
    pub fn intact<'f>(
        &self,
        sent: &SentRequest,
        named: &Named,
        fetched: &'f Fetched,
    ) -> &'f [FetchedBatch] {
        let Some(damaged) = self.damaged(named) else {
            return &fetched.batches;
        };
        let mut next = fetch_offset(sent, named).unwrap_or(damaged);
        let given_behind = |batch: &FetchedBatch| {
            let behind = next >= damaged;
            next = batch.last_offset.saturating_add(1);
            behind
        };
        let end = fetched.batches.iter().position(given_behind);
        &fetched.batches[..end.unwrap_or(fetched.batches.len())]
    }

    /// Whether the partition may be compacted.
    pub fn compacted(&self, named: &Named) -> bool {
        self.ledger.compacted.contains(&named.topic)
    }

    /// Whether this is a `read_committed` request that an open transaction may hold back. The
    /// `transactions` oracle checks how far those may read.
    pub fn may_stop_at_open_transaction(&self, sent: &SentRequest, named: &Named) -> bool {
        let committed = match sent.body {
            Request::Fetch { committed, .. } | Request::ListOffsets { committed, .. } => committed,
            _ => false,
        };
        let partition = self.ledger.unambiguous(named).filter(|_| committed);
        let known = partition.and_then(|of| self.ledger.transactions.get(&of));
        if committed && self.ledger.is_written_in_transactions(named) {
            return true;
        }
        // The response may come from an earlier process, in which they were still open.
        known.is_some_and(|of| of.open().next().is_some() || self.ledger.died_since(sent.at))
    }

    /// The logs on a disk.
    pub fn logs(&self, media: &Storage) -> BTreeMap<Partition, LogOnDisk> {
        on_disk::logs(media, &self.ledger.compacted)
    }

    /// A partition's name for messages.
    pub fn name(&self, partition: Partition) -> String {
        let topic = self.ledger.topics.get(&partition.topic);
        let topic = topic.map_or("(unknown)", |topic| &topic.name);
        format!("{topic}-{}", partition.index)
    }

    /// The highest offset of a DeleteRecords request for this partition.
    pub fn given_up(&self, partition: Partition) -> i64 {
        let seen = self.ledger.topics.get(&partition.topic).map(|it| &it.name);
        // Clients with old API versions never see the topic's id.
        let topic = seen.or_else(|| self.truth(partition).map(|it| &it.topic));
        topic.map_or(0, |it| self.ledger.given_up(it, partition.index))
    }
}

/// The fetch offset of a partition in a request.
fn fetch_offset(sent: &SentRequest, named: &Named) -> Option<i64> {
    let Request::Fetch { wanted, .. } = &sent.body else {
        return None;
    };
    let of = wanted.iter().find(|(of, ..)| same(of, named));
    of.map(|(_, from, _)| *from)
}

/// A set of rules that a run must follow.
pub trait Oracle {
    /// Checks an event.
    fn see(&mut self, _scene: &Scene<'_>, _seen: &Seen<'_>) -> Verdict {
        Ok(())
    }

    /// The node has taken a turn in which these replicas changed.
    fn settled(&mut self, _scene: &Scene<'_>, _replicas: &[ReplicaState]) -> Verdict {
        Ok(())
    }

    /// Checks all state of a node, every 1,500 turns and at the end.
    fn sweep(&mut self, _scene: &Scene<'_>) -> Verdict {
        Ok(())
    }

    /// Checks a node after clients have been idle.
    fn rested(&mut self, _scene: &Scene<'_>, _rest: Rest) -> Verdict {
        Ok(())
    }

    /// Checks a node that was started on a copy of its disk.
    fn rehearsed(&mut self, _scene: &Scene<'_>, _rehearsal: &Rehearsal<'_>) -> Verdict {
        Ok(())
    }
}

/// All oracles of a run, and the ledger that they share.
#[derive(Default)]
pub struct Oracles {
    /// The results that clients have seen.
    pub ledger: Ledger,
    /// Rules that hold after any fault.
    unconditional: Vec<Box<dyn Oracle>>,
    /// Rules about the nodes' decisions and state. They hold while the observer's guarantee does.
    of_nodes: Vec<Box<dyn Oracle>>,
    /// Rules about what clients see. Those of a single node also excuse the data that it loses.
    of_clients: Vec<Box<dyn Oracle>>,
    /// Rules about what the members of classic groups see. They skip the groups that may migrate.
    of_classic_groups: Vec<Box<dyn Oracle>>,
    /// Rules about consumer and streams groups. They hold while `of_nodes` do.
    modern: groups::consumer_and_streams::ModernGroups,
    commits: groups::commits::Commits,
    known_errors: requests::known_errors::KnownErrors,
    cursors: replication::cursors::Cursors,
    periodic_work: storage::periodic_work::PeriodicWork,
    groups_replay: groups::replay::GroupsReplay,
    early_expiry: replication::early_expiry::EarlyExpiry,
    exercised: exercised::Exercised,
}

impl Oracles {
    /// The oracles of a run that has not started.
    pub fn new(script: &Script) -> Oracles {
        Oracles {
            ledger: Ledger::new(script),
            unconditional: vec![
                Box::<requests::replies::Replies>::default(),
                Box::<node::bounds::ResourceBounds>::default(),
                Box::<node::invariants::Invariants>::default(),
                Box::<node::memory::Memory>::default(),
                Box::<replication::preservation::Preservation>::default(),
                Box::<storage::accepted_loss::AcceptedLoss>::default(),
            ],
            of_nodes: vec![
                Box::<replication::quorum::Quorum>::default(),
                Box::<replication::controller::Controller>::default(),
                Box::<replication::failover::Failover>::default(),
                Box::<replication::eligible_replicas::Replication>::default(),
                Box::<storage::flushes::Flushes>::default(),
                Box::<replication::credits::Credits>::default(),
                Box::<storage::tiered::Tiered>::default(),
                Box::<replication::responses::Responses>::default(),
                Box::<replication::isr_changes::IsrChanges>::default(),
                Box::<replication::promises::Promises>::default(),
                Box::<storage::log_dirs::LogDirs>::default(),
                Box::<storage::log_files::LogFiles>::default(),
                Box::<replication::convergence::Convergence>::default(),
                Box::<transactions::markers::Markers>::default(),
                Box::<storage::surviving_records::SurvivingRecords>::default(),
                Box::<transactions::index::TransactionIndex>::default(),
                Box::<transactions::replay::TransactionsReplay>::default(),
                Box::<replication::progress::Progress>::default(),
                Box::<replication::isolation::Isolation>::default(),
                Box::<replication::monitoring::Monitoring>::default(),
                Box::<transactions::describe_producers::DescribeProducers>::default(),
                Box::<security::Security>::default(),
                Box::new(share::ShareGroups::new(script)),
            ],
            of_clients: vec![
                Box::<storage::log_truth::LogTruth>::default(),
                Box::<requests::visibility::Visibility>::default(),
                Box::<storage::acked_durability::AckedDurability>::default(),
                Box::<requests::idempotence::Idempotence>::default(),
                Box::<requests::offsets::Offsets>::default(),
                Box::<requests::epochs::Epochs>::default(),
                Box::<replication::topics::Topics>::default(),
                Box::<transactions::Transactions>::default(),
                Box::<replication::metadata_replay::MetadataReplay>::default(),
                Box::<storage::recovery::Recovery>::default(),
                Box::<storage::refusal::Refusal>::default(),
                Box::<storage::retention::Retention>::default(),
                Box::<requests::acks_zero::AcksZero>::default(),
                Box::<storage::compaction::Compaction>::default(),
                Box::<storage::deletions::Deletions>::default(),
                Box::<requests::fencing::Fencing>::default(),
                Box::<requests::fetch_sessions::FetchSessions>::default(),
                Box::<requests::hang_ups::HangUps>::default(),
                Box::<requests::high_watermarks::HighWatermarks>::default(),
                Box::<requests::polls::Polls>::default(),
                Box::<requests::receipts::Receipts>::default(),
            ],
            of_classic_groups: vec![
                Box::<groups::ownership::Ownership>::default(),
                Box::<groups::generations::Generations>::default(),
                Box::<groups::membership::Membership>::default(),
                Box::<groups::rebalances::Rebalances>::default(),
            ],
            ..Oracles::default()
        }
    }

    /// The oracles that need no history of model clients, for a run with applications.
    pub fn for_applications(script: &Script) -> Oracles {
        let mut ledger = Ledger::new(script);
        let compacted = (script.applications.iter()).flat_map(|it| it.compacted_topics());
        ledger.compacted.extend(compacted.map(Arc::from));
        Oracles {
            ledger,
            unconditional: vec![Box::<node::invariants::Invariants>::default()],
            of_nodes: vec![
                Box::<replication::quorum::Quorum>::default(),
                Box::<replication::controller::Controller>::default(),
                Box::<replication::eligible_replicas::Replication>::default(),
                Box::<replication::isr_changes::IsrChanges>::default(),
                Box::<storage::log_files::LogFiles>::default(),
                Box::<transactions::index::TransactionIndex>::default(),
                Box::<transactions::replay::TransactionsReplay>::default(),
            ],
            ..Oracles::default()
        }
    }

    /// Checks an event, then records it in the ledger.
    pub fn see(&mut self, stage: &Stage<'_>, seen: &Seen<'_>) -> Verdict {
        if let Seen::DiskLost | Seen::MetadataCorrupted | Seen::KafkaWrote { .. } = seen {
            self.ledger.edited.insert(stage.node);
        }
        let scene = stage.with(&self.ledger);
        self.exercised.see(&scene, seen);
        let (of_nodes, of_clients) = rules_in_force(stage);
        let mut oracles = self
            .unconditional
            .iter_mut()
            .chain(self.of_nodes.iter_mut().filter(|_| of_nodes));
        oracles.try_for_each(|oracle| oracle.see(&scene, seen))?;
        if of_nodes && of_clients {
            self.modern.see(&scene, seen)?;
        }
        let is_internal = matches!(
            seen,
            Seen::Rpc(_) | Seen::User(..) | Seen::Tick | Seen::Cluster(ClusterEvent::Committed(..))
        );
        if !of_clients || is_internal {
            return Ok(());
        }
        self.known_errors.see(&scene, seen)?;
        // Even a deposed coordinator must not store a commit that it has rejected.
        let commit = matches!(
            seen,
            Seen::Responded(_, Reply::Group(GroupResponse::Commit { .. }))
        )
        .then_some(seen);
        let seen = match seen {
            Seen::Responded(sent, reply) if scene.is_stale(sent, reply) => &Seen::Lost(sent),
            seen => seen,
        };
        let is_classic = groups::consumer_and_streams::group_of(seen).is_none();
        self.of_clients
            .iter_mut()
            .chain(self.of_classic_groups.iter_mut().filter(|_| is_classic))
            .try_for_each(|oracle| oracle.see(&scene, seen))?;
        if is_classic {
            self.commits.see(&scene, commit.unwrap_or(seen))?;
        }
        self.ledger
            .take(stage.at, seen, stage.fault_log, stage.media);
        Ok(())
    }

    /// Checks a warning or an error that a node has logged.
    pub fn logged(&self, stage: &Stage<'_>, note: &Note) -> Verdict {
        storage::alarms::check(&stage.with(&self.ledger), note)
    }

    /// Checks a node after a turn. This runs millions of times, so most oracles are left out.
    pub fn settled(&mut self, stage: &Stage<'_>, replicas: &[ReplicaState]) -> Verdict {
        self.early_expiry.settled(stage, replicas, &mut self.ledger);
        self.exercised.settled(&stage.with(&self.ledger), replicas);
        self.each(stage, false, |oracle, scene| {
            oracle.settled(scene, replicas)
        })
    }

    /// Checks all state of a node.
    pub fn sweep(&mut self, stage: &Stage<'_>) -> Verdict {
        self.each(stage, true, |oracle, scene| oracle.sweep(scene))
    }

    /// Checks a node that has been idle.
    pub fn rested(&mut self, stage: &Stage<'_>, rest: Rest) -> Verdict {
        self.each(stage, true, |oracle, scene| oracle.rested(scene, rest))
    }

    /// Checks a node that was started on a copy of its disk.
    pub fn rehearsed(&mut self, stage: &Stage<'_>, rehearsal: &Rehearsal<'_>) -> Verdict {
        self.each(stage, true, |oracle, scene| {
            oracle.rehearsed(scene, rehearsal)
        })
    }

    /// The pairs of features that have met so far.
    pub fn pairs(&self) -> Pairs {
        self.exercised.pairs()
    }

    /// The compacted partitions whose leader has an open transaction whose marker it may have
    /// missed. As in Kafka, only an operator can end that transaction.
    pub fn hanging_partitions(&self, stage: &Stage<'_>) -> Vec<Partition> {
        let scene = stage.with(&self.ledger);
        let brokers = stage.nodes.iter().filter_map(|it| it.broker);
        let hangs = |it: &ReplicaView<'_>| {
            it.leader_epoch.is_some()
                && it.last_stable_offset < it.high_watermark
                && scene.may_lack_marker(Partition::of(it), it.last_stable_offset.0)
        };
        let hanging = brokers.flat_map(Broker::logs).filter(hangs);
        hanging.map(|it| Partition::of(&it)).collect()
    }

    /// Why a consumer or streams group has not reached its final assignment, if one has not.
    pub fn unsettled_group(&self, stage: &Stage<'_>, live: &[LiveMember]) -> Option<String> {
        let (scene, (of_nodes, _)) = (stage.with(&self.ledger), rules_in_force(stage));
        of_nodes.then(|| self.modern.unsettled(&scene, live))?
    }

    fn each(
        &mut self,
        stage: &Stage<'_>,
        all: bool,
        mut check: impl FnMut(&mut dyn Oracle, &Scene<'_>) -> Verdict,
    ) -> Verdict {
        let scene = stage.with(&self.ledger);
        let (of_nodes, of_clients) = rules_in_force(stage);
        let groups = [
            (&mut self.unconditional, true),
            (&mut self.of_nodes, of_nodes),
            (&mut self.of_clients, of_clients && all),
            (&mut self.of_classic_groups, of_clients && all),
        ];
        for (oracles, _) in groups.into_iter().filter(|(_, in_force)| *in_force) {
            oracles
                .iter_mut()
                .try_for_each(|oracle| check(&mut **oracle, &scene))?;
        }
        if of_nodes && of_clients {
            check(&mut self.modern, &scene)?;
        }
        if of_clients {
            check(&mut self.commits, &scene)?;
            check(&mut self.cursors, &scene)?;
            check(&mut self.periodic_work, &scene)?;
            check(&mut self.groups_replay, &scene)?;
        }
        Ok(())
    }
}

/// Whether the rules about nodes still apply, and whether those about clients do.
fn rules_in_force(stage: &Stage<'_>) -> (bool, bool) {
    let full = stage.observer.guarantee == Guarantee::Full;
    let has_history = stage.script.applications.is_empty();
    (full, has_history && (full || !stage.script.is_cluster()))
}
