//! Decides when a scheduled fault is injected, and which nodes it affects.

use std::collections::BTreeSet;

use ottla_machine::NodeId;
use ottla_protocol::ApiKey;

use super::{Phase, World};
use crate::draw::Domain;
use crate::environment::agenda::{Occasion, ScheduledEvent};
use crate::environment::net::RpcEvent;
use crate::history::Seen;
use crate::history::fault_log::{Entry, Slow};
use crate::readers::observer::{Assignment, ClusterEvent, LogCursor};
use crate::readers::on_disk::METADATA_DIR;
use crate::script::{Aim, Nanos, SECOND, Trigger};
use crate::world::trace::Lane;

/// How long a follower waits before it fetches messages of an old format again.
const OLD_FORMAT_BACKOFF: Nanos = 5 * SECOND;

impl World {
    /// Injects a fault that is due, or arms it if it has a trigger.
    pub(super) fn on_fault_due(&mut self, place: usize) {
        match self.script.faults[place].after {
            Some(_) => self.armed.push(place),
            None => self.inject(place, None),
        }
    }

    /// Schedules the faults that wait for this trigger.
    pub(super) fn trigger(&mut self, trigger: Trigger, occasion: Occasion) {
        let (faults, agenda, now) = (&self.script.faults, &mut self.env.agenda, self.now);
        self.armed.retain(|place| {
            let fault = &faults[*place];
            let delay = fault.after.filter(|(awaited, _)| awaited.accepts(trigger));
            if let Some((_, delay)) = delay.filter(|_| self.phase == Phase::Faulty) {
                let halvings = self.injected.get(place).map_or(0, |nth| {
                    (self.env.draw).below(Domain::Crash, fault.at, u64::from(*nth), 10)
                });
                let event = ScheduledEvent::Triggered(*place, occasion);
                agenda.at(now + (delay >> halvings), event);
            }
            delay.is_none()
        });
    }

    /// Passes the traffic between nodes to the triggers and the oracles.
    pub(super) fn observe_rpcs(&mut self) {
        for rpc in self.env.net.take_rpcs() {
            let towards = |target| Occasion::new(rpc.from, target, Some(rpc.link));
            if let RpcEvent::Request(key) = rpc.event {
                self.trigger(Trigger::Request(key.code()), towards(rpc.to));
                self.delay_if_slow(key, rpc.link);
                self.count_request(rpc.from, key);
                self.trace(Lane::Node(rpc.from), || {
                    format!("sends {key} to node {}", rpc.to)
                });
                // The oracles need only the requests that start a connection or a login.
                if !matches!(key, ApiKey::ApiVersions | ApiKey::SaslHandshake) {
                    continue;
                }
            }
            if rpc.event == RpcEvent::OldFormatFetched {
                let (what, until) = (Slow::Node, self.now + OLD_FORMAT_BACKOFF);
                self.record_fault(rpc.from, Entry::Late { what, until });
            }
            if let RpcEvent::IsrProposed(basis, members) = &rpc.event
                && let Some(current) = self.observer.assignment(basis.partition)
                && let Some((new, _)) = members.iter().find(|(id, _)| !current.isr.contains(id))
            {
                self.trigger(Trigger::IsrProposal, towards(*new));
            }
            self.notify(Lane::Node(rpc.from), rpc.from, &Seen::Rpc(&rpc));
        }
    }

    /// Fires the triggers that match a cluster event from this node.
    pub(super) fn trigger_by(&mut self, node: NodeId, event: &ClusterEvent) {
        let between = |source, target| Occasion::new(source, target, None);
        match event {
            ClusterEvent::Elected { previous, .. } => {
                self.env.net.on_founded();
                self.count_uncommitted_epochs();
                self.trigger(Trigger::Election, between(node, previous.unwrap_or(node)));
            }
            ClusterEvent::MetadataCommitted(_) => {
                self.trigger(Trigger::MetadataCommit, between(node, node))
            }
            ClusterEvent::PartitionChanged(_, Some(before), after) if after.has_leader() => {
                if before.has_leader() && before.leader != after.leader {
                    self.reached("a partition changed its leader");
                    self.trigger(Trigger::LeaderChange, between(after.leader, before.leader));
                }
                let has_moved = |id: &&NodeId| before.isr.contains(id) != after.isr.contains(id);
                if let Some(replica) = before.isr.iter().chain(&after.isr).find(has_moved) {
                    self.trigger(Trigger::IsrChange, between(after.leader, *replica));
                }
            }
            _ => {}
        }
    }

    /// Counts the elections that follow short-lived controllers, whose records are not committed.
    fn count_uncommitted_epochs(&mut self) {
        let end = self.observer.metadata.log.end();
        let tail = |id| LogCursor::at(end).read(self.view(id).media, METADATA_DIR, i64::MAX);
        let batches = self.script.topology.controllers().flat_map(tail);
        let epochs: BTreeSet<i32> = batches.map(|it| it.header.partition_leader_epoch).collect();
        if epochs.len() >= 3 {
            self.reached("the voters had uncommitted records of three epochs");
        }
    }

    /// The nodes that a fault affects. Empty if no node has the targeted role.
    pub(super) fn targets(&self, aim: Aim, occasion: Option<Occasion>) -> Vec<NodeId> {
        let controller = self.observer.controller.map(|(id, ..)| id);
        let topology = &self.script.topology;
        let replicas = |internal: Option<bool>, select: fn(&Assignment, NodeId) -> bool| {
            let mut found = Vec::new();
            for (_, topic, it) in self.observer.assignments() {
                if internal.is_none_or(|it| it == topic.name.starts_with("__")) {
                    found.extend(it.replicas.iter().copied().filter(|id| select(it, *id)));
                }
            }
            found
        };
        let standbys = topology.controllers().filter(|id| Some(*id) != controller);
        let follows = |it: &Assignment, id| it.leader != id && it.isr.contains(&id);
        let (candidates, nth) = match aim {
            Aim::All => return topology.ids().collect(),
            Aim::Voters => return topology.controllers().collect(),
            Aim::Node(id) => (topology.ids().filter(|it| it.0 == id).collect(), 0),
            Aim::Controller => (controller.into_iter().collect(), 0),
            Aim::Source => (occasion.iter().map(|it| it.source).collect(), 0),
            Aim::Target => (occasion.iter().map(|it| it.target).collect(), 0),
            Aim::Standby(nth) => (standbys.collect(), nth),
            Aim::Leader(nth) => (replicas(Some(false), |it, id| it.leader == id), nth),
            Aim::Coordinator(nth) => (replicas(Some(true), |it, id| it.leader == id), nth),
            Aim::Follower(nth) => (replicas(Some(false), follows), nth),
            Aim::OutOfSync(nth) => (replicas(None, |it, id| !it.isr.contains(&id)), nth),
        };
        let chosen = candidates.get(nth as usize % candidates.len().max(1));
        Vec::from_iter(chosen.copied())
    }
}
