//! Compares a replica's log with those of the other replicas, in the two cases in which its own
//! disk cannot show what is committed:
//!
//! - `completion`: it is elected before it has caught up with any leader since it opened its log.
//! - `replacement`: it is lost, and its files may still be the best copy.
//!
//! Both probe the other replicas for the ends of their logs, with DescribeLogEnds. This file sends
//! the probes and the fetches, with one request of each kind in flight to each node. A comparison
//! advances when its partition settles, and starts again in each leader epoch.

mod completion;
mod latecomers;
mod peer;
mod replacement;

use std::collections::{BTreeMap, BTreeSet};

use ottla_log::Log;
use ottla_machine::{Emit, LeaderEpoch, NodeId, Now, Offset, Spend, Time};
use ottla_metadata::Image;

use self::latecomers::Latecomers;
use self::peer::{ProbedPeer, Response};
use crate::log_dirs::log_dir::LogDirs;
use crate::partition::store::Restart;
use crate::partition::truncation::TruncationTarget;
use crate::partition::{Partition, Partitions};
use crate::state::operations::Operations;
use crate::state::timers::{ShardTimer, ShardTimers};
use crate::{
    FetchPosition, FetchRound, Fetched, FetcherId, LOG_END_PROBE, ShardEffects, ShardReply, limits,
};

/// The comparisons in progress, and their fetches.
#[derive(Clone, Debug, Default)]
pub(crate) struct Comparisons {
    by_slot: BTreeMap<u32, Comparison>,
    pub latecomers: Latecomers,
    /// The number of comparisons that have started.
    started: u64,
    /// The requests that wait for the next fetch to each node.
    queued: BTreeMap<(NodeId, Kind), BTreeMap<u32, Request>>,
    in_flight: BTreeMap<(NodeId, Kind), Round>,
}

/// The number of a fetch, and its requests with their slots.
type Round = (u64, Vec<(u32, Request)>);

/// Probes and fetches use different APIs, so they cannot share a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Probe,
    Fetch,
}

/// One partition of a fetch.
#[derive(Clone, Copy, Debug)]
struct Request {
    /// The number of its comparison, which may have ended since.
    comparison: u64,
    position: FetchPosition,
}

/// The case for which a comparison runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    Completion,
    Replacement,
}

impl Purpose {
    fn of(view: &ComparisonView<'_>) -> Option<Purpose> {
        if replacement::is_needed(view) {
            Some(Purpose::Replacement)
        } else {
            completion::is_needed(view).then_some(Purpose::Completion)
        }
    }
}

/// The state of one replica's comparison.
#[derive(Clone, Debug)]
struct Comparison {
    number: u64,
    generation: u32,
    leader_epoch: LeaderEpoch,
    purpose: Purpose,
    since: Time,
    /// Whether only a change in another replica can end it, so that all are probed repeatedly.
    is_stuck: bool,
    peers: BTreeMap<NodeId, ProbedPeer>,
    progress: completion::Progress,
}

/// The state that one replica's comparison can see.
pub(crate) struct ComparisonView<'a> {
    pub now: Now,
    pub slot: u32,
    pub generation: u32,
    pub partition: &'a mut Partition,
    pub dirs: &'a LogDirs,
    pub image: &'a Image,
}

/// The result of a comparison, or of one of its steps.
pub(crate) enum Verdict {
    /// The replica may lead.
    Complete,
    /// Its log has new holes. The comparison continues.
    FoundHoles,
    /// Its repair must try the replicas that have responded. The comparison continues.
    Search,
    /// The object store may have the missing records. The log must continue after them, as a
    /// follower's would. The comparison continues.
    Restore(Restart),
    /// Its log must change in this way, and is then compared again.
    Reopen(TruncationTarget),
    /// It lacks committed records that it cannot fetch, as this message explains.
    Incomplete(String),
    /// It is lost, and the leader has a log from which it can be fetched again.
    Replaceable,
}

impl Verdict {
    fn ends_comparison(&self) -> bool {
        !matches!(
            self,
            Verdict::FoundHoles | Verdict::Search | Verdict::Restore(_)
        )
    }
}

impl Comparisons {
    /// Starts, continues or ends a replica's comparison.
    pub fn advance(
        &mut self,
        mut view: ComparisonView<'_>,
        timers: &mut ShardTimers,
        fx: &mut ShardEffects,
    ) -> Option<Verdict> {
        let slot = view.slot;
        let Some(purpose) = Purpose::of(&view) else {
            self.end(slot, timers);
            return None;
        };
        let mut comparison = self.take_current(&view, purpose);
        let mut requests = Vec::new();
        let verdict = match purpose {
            Purpose::Completion => comparison.complete(&mut view, &mut requests, fx),
            Purpose::Replacement => comparison.check_leader(&view),
        };
        if matches!(verdict, Some(Verdict::Complete)) {
            let peers = comparison.peers.iter();
            let missed = peers.filter(|(_, it)| !matches!(it.response, Response::Log(_)));
            let missed = missed.map(|(node, _)| *node).collect();
            (self.latecomers).on_complete(slot, comparison.leader_epoch, missed);
        }
        if verdict.as_ref().is_some_and(Verdict::ends_comparison) {
            self.end(slot, timers);
            return verdict;
        }
        comparison.probe(&view, &mut requests);
        for (node, position) in requests {
            let request = Request {
                comparison: comparison.number,
                position,
            };
            let kind = match position.last_epoch {
                LOG_END_PROBE => Kind::Probe,
                _ => Kind::Fetch,
            };
            self.queued
                .entry((node, kind))
                .or_default()
                .insert(slot, request);
        }
        // No event tells a partition that a broker is unfenced, so the comparison polls.
        let next = view.now.mono.after_ms(limits::REPLICATION_BACKOFF_MS);
        timers.set(ShardTimer::Comparison(slot), Some(next));
        self.by_slot.insert(slot, comparison);
        verdict
    }

    /// Takes the replica's comparison, or starts one if its log or its leader epoch has changed.
    fn take_current(&mut self, view: &ComparisonView<'_>, purpose: Purpose) -> Comparison {
        let leader_epoch = view.partition.metadata.leader_epoch;
        let current = self.by_slot.remove(&view.slot).filter(|it| {
            it.generation == view.generation
                && it.leader_epoch == leader_epoch
                && it.purpose == purpose
        });
        current.unwrap_or_else(|| {
            self.started += 1;
            let metadata = &view.partition.metadata;
            let is_probed = |node: &NodeId| match purpose {
                Purpose::Replacement => *node == metadata.leader,
                Purpose::Completion => *node != view.partition.node,
            };
            let others = metadata.replicas.iter().copied().filter(is_probed);
            let mut peers = BTreeMap::new();
            peers.extend(others.map(|node| (node, ProbedPeer::default())));
            Comparison {
                number: self.started,
                generation: view.generation,
                leader_epoch,
                purpose,
                since: view.now.mono,
                is_stuck: purpose == Purpose::Replacement,
                peers,
                progress: completion::Progress::default(),
            }
        })
    }

    /// Ends a replica's comparison, if it has one.
    pub fn end(&mut self, slot: u32, timers: &mut ShardTimers) {
        if self.started > 0 {
            self.by_slot.remove(&slot);
            timers.set(ShardTimer::Comparison(slot), None);
        }
    }

    pub fn has_work(&self) -> bool {
        self.queued
            .keys()
            .any(|it| !self.in_flight.contains_key(it))
    }

    /// Sends one slice of the queued requests to a node that has no fetch in flight.
    pub fn send_some(&mut self, operations: &mut Operations, fx: &mut ShardEffects) {
        let mut nodes = self.queued.iter_mut();
        let Some((&(node, kind), queued)) = nodes.find(|(it, _)| !self.in_flight.contains_key(it))
        else {
            return;
        };
        let slice = std::iter::from_fn(|| queued.pop_first());
        let mut requests: Vec<(u32, Request)> = slice.take(limits::SLICE.of(fx.switch())).collect();
        if queued.is_empty() {
            self.queued.remove(&(node, kind));
        }
        fx.spend(Spend::Partitions, requests.len());
        requests.retain(|(slot, request)| {
            let comparison = self.by_slot.get(slot);
            comparison.is_some_and(|it| it.number == request.comparison)
        });
        if requests.is_empty() {
            return;
        }
        let number = operations.next_number();
        fx.reply(ShardReply::Fetch(FetchRound {
            leader: node,
            fetcher: FetcherId {
                compares: true,
                ..FetcherId::default()
            },
            number,
            wanted: requests.iter().map(|(_, it)| it.position).collect(),
            forgotten: BTreeSet::new(),
        }));
        self.in_flight.insert((node, kind), (number, requests));
    }

    /// Whether the fetch with this number belongs to the comparisons.
    pub fn awaits(&self, node: NodeId, number: u64) -> bool {
        self.kind_of(node, number).is_some()
    }

    fn kind_of(&self, node: NodeId, number: u64) -> Option<Kind> {
        let is_its = |kind: &Kind| {
            let round = self.in_flight.get(&(node, *kind));
            round.is_some_and(|(sent, _)| *sent == number)
        };
        [Kind::Probe, Kind::Fetch].into_iter().find(is_its)
    }

    /// Handles a node's response, or `None` if it is unreachable.
    pub fn on_response(
        &mut self,
        now: Now,
        (node, number): (NodeId, u64),
        fetched: Option<Vec<Fetched>>,
        partitions: &mut Partitions,
        fx: &mut ShardEffects,
    ) {
        let kind = self.kind_of(node, number).expect("the round is in flight");
        let (_, requests) = self.in_flight.remove(&(node, kind)).unwrap_or_default();
        for (slot, request) in requests {
            let comparison = self.by_slot.get_mut(&slot).filter(|it| {
                it.number == request.comparison && partitions.is_current(slot, it.generation)
            });
            let Some(comparison) = comparison else {
                continue;
            };
            let FetchPosition {
                from, partition, ..
            } = request.position;
            let peer = comparison.peers.get_mut(&node).expect("the peer was asked");
            peer.is_busy = false;
            peer.probe_at = now.mono.after_ms(limits::REPLICATION_BACKOFF_MS);
            if kind == Kind::Probe || comparison.purpose == Purpose::Replacement {
                let mut parts = fetched.iter().flatten();
                peer.response = Response::of(parts.find(|it| it.partition == partition));
            } else {
                let partition = &mut partitions[slot];
                comparison.on_records(now, node, from, fetched.as_deref(), partition, fx);
            }
            partitions.mark_dirty(slot);
        }
    }
}

impl Comparison {
    /// Requests the log ends that are unknown from the brokers that can respond.
    fn probe(&mut self, view: &ComparisonView<'_>, requests: &mut Vec<(NodeId, FetchPosition)>) {
        let log = view.partition.open_log();
        let position = FetchPosition {
            partition: view.partition.id,
            leader_epoch: self.leader_epoch,
            from: Offset(0),
            last_epoch: LOG_END_PROBE,
            log_start: log.map_or(Offset(0), Log::start_offset),
        };
        // A leader without DescribeLogEnds shows its open log by the error for this fetch.
        let beyond_end = FetchPosition {
            from: Offset(i64::MAX),
            last_epoch: LeaderEpoch::NONE,
            ..position
        };
        for (node, peer) in &mut self.peers {
            let is_running = view.image.broker(*node).is_some_and(|it| !it.fenced);
            let is_known = matches!(peer.response, Response::Log(_)) && !self.is_stuck;
            if !is_running {
                peer.response = Response::None;
            } else if !is_known && !peer.is_busy && peer.probe_at <= view.now.mono {
                peer.is_busy = true;
                let needs_fetch =
                    self.purpose == Purpose::Replacement && peer.response == Response::Unsupported;
                requests.push((*node, if needs_fetch { beyond_end } else { position }));
            }
        }
    }
}
