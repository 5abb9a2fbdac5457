//! Sends the shard's ISR proposals to the controller, one request at a time, and returns the
//! outcome of each.
//!
//! - One outcome: every proposal gets one outcome, unless it is still queued when a proposal for
//!   the same partition in a later leader epoch replaces it.
//! - Definite rejections: a proposal is reported as rejected only if no controller can have
//!   accepted it. A retry of an accepted proposal fails with a partition epoch mismatch. So does a
//!   delayed copy of a rejected one, unless the controller is Apache Kafka's.

use std::collections::{BTreeMap, VecDeque};

use ottla_controller::{IsrChange, IsrState, Request, Response};
use ottla_machine::{CollectBTree, Emit, LeaderEpoch, NodeId, Now, Time};
use ottla_protocol::ErrorCode;
use ottla_shard::{IsrOutcome, IsrProposal, PartitionId};

use super::controller_channel::{ALTER_PARTITION, Handover};
use super::{MetadataNode, MetadataNodeEvent};

/// The outcome of an ISR proposal.
pub(crate) type Altered = (PartitionId, LeaderEpoch, IsrOutcome);

/// The maximum number of partitions per AlterPartition request.
const MAX_PARTITIONS: usize = 1000;

/// The queued and in-flight ISR proposals.
#[derive(Clone, Debug, Default)]
pub(super) struct IsrProposals {
    waiting: BTreeMap<PartitionId, IsrProposal>,
    /// The keys of `waiting`, oldest first.
    order: VecDeque<PartitionId>,
    in_flight: Vec<IsrProposal>,
    /// The proposals of the last turn that made any. The simulator cannot find them in the other
    /// lists, because the local controller may respond within that turn.
    latest: Vec<IsrProposal>,
    latest_at: Option<Time>,
}

impl IsrProposals {
    /// Queues a proposal, and replaces an earlier one for the same partition.
    pub fn propose(&mut self, proposal: IsrProposal) {
        let partition = proposal.partition;
        if self.waiting.insert(partition, proposal).is_none() {
            self.order.push_back(partition);
        }
    }

    /// Takes the next request, unless one is in flight.
    pub fn next(&mut self, broker: NodeId, epoch: i64) -> Option<Request> {
        if !self.in_flight.is_empty() || self.waiting.is_empty() {
            return None;
        }
        let some = self.waiting.len().min(MAX_PARTITIONS);
        let oldest = self.order.drain(..some);
        self.in_flight = oldest.filter_map(|it| self.waiting.remove(&it)).collect();
        Some(Request::AlterPartition {
            broker,
            epoch,
            partitions: self.in_flight.iter().map(isr_change).collect(),
        })
    }

    /// Handles the controller's response, or `None` if the request failed.
    pub fn on_response(&mut self, response: Option<Response>) -> Vec<Altered> {
        let states = match response {
            Some(Response::AlterPartition(Ok(states))) => states,
            _ => Vec::new(),
        };
        let states = states.iter().map(|it| ((it.topic_id, it.index), it));
        let states: BTreeMap<_, _> = states.collect_btree();
        let in_flight = std::mem::take(&mut self.in_flight).into_iter();
        in_flight
            .map(|proposal| {
                let partition = proposal.partition;
                let state = states.get(&(partition.topic_id, partition.index)).copied();
                (
                    partition,
                    proposal.leader_epoch,
                    state.map_or(IsrOutcome::Unknown, classify),
                )
            })
            .collect()
    }
}

impl MetadataNode {
    /// Proposes a new ISR for a partition that this node leads.
    pub(crate) fn alter(&mut self, now: Now, proposal: IsrProposal, fx: &mut impl Emit) {
        self.due = Some(Time::ZERO);
        let proposals = &mut self.isr_proposals;
        if proposals.latest_at.replace(now.mono) != Some(now.mono) {
            proposals.latest = Vec::new();
        }
        proposals.latest.push(proposal.clone());
        proposals.propose(proposal);
        self.send_alter_partition(now, fx);
    }

    /// Whether there is a controller that can take such a request now.
    pub(crate) fn may_request(&self, kind: Handover) -> bool {
        (self.remote_controller.is_some() || self.leads())
            && self.handover_blocked[kind as usize] != Some(self.controllers)
    }

    /// Apache Kafka rejects handovers as invalid, and logs an error for each partition.
    pub(super) fn on_handed_over(&mut self, kind: Handover, response: Option<Response>) {
        let is_unsupported = matches!(response, Some(Response::AlterPartition(Ok(states)))
            if states.iter().any(|it| it.error == Some(ErrorCode::InvalidRequest)));
        self.handover_blocked[kind as usize] = is_unsupported.then_some(self.controllers);
    }

    /// Sends as many proposals as fit into one request. The replicas need no outcome: they keep
    /// their roles until the image shows a change.
    pub(crate) fn hand_over(
        &mut self,
        now: Now,
        kind: Handover,
        proposals: &[IsrProposal],
        fx: &mut impl Emit,
    ) {
        if let Some(some) = proposals.chunks(MAX_PARTITIONS).next() {
            self.handover_blocked[kind as usize] = Some(self.controllers);
            self.due = Some(Time::ZERO);
            let request = Request::AlterPartition {
                broker: self.settings.booted.meta.node_id,
                epoch: self.broker_epoch(),
                partitions: some.iter().map(isr_change).collect(),
            };
            self.call_controller_for(now, kind.slot(), request, fx);
        }
    }

    /// The proposals that this node has made at this time, which is that of its latest turn.
    pub(crate) fn proposals_at(&self, now: Time) -> &[IsrProposal] {
        match self.isr_proposals.latest_at == Some(now) {
            true => &self.isr_proposals.latest,
            false => &[],
        }
    }

    fn send_alter_partition(&mut self, now: Now, fx: &mut impl Emit) {
        let (broker, epoch) = (self.settings.booted.meta.node_id, self.broker_epoch());
        if let Some(request) = self.isr_proposals.next(broker, epoch) {
            self.call_controller_for(now, ALTER_PARTITION, request, fx);
        }
    }

    pub(super) fn on_altered(&mut self, now: Now, response: Option<Response>, fx: &mut impl Emit) {
        let altered = self.isr_proposals.on_response(response).into_iter();
        self.outbox.extend(altered.map(MetadataNodeEvent::Altered));
        self.send_alter_partition(now, fx);
    }
}

fn isr_change(proposal: &IsrProposal) -> IsrChange {
    IsrChange {
        topic_id: proposal.partition.topic_id,
        index: proposal.partition.index,
        leader_epoch: proposal.leader_epoch,
        partition_epoch: proposal.partition_epoch,
        isr: proposal.isr.iter().map(|it| (it.node, it.epoch)).collect(),
    }
}

/// Classifies a partition's result. Only an error that rules out an earlier acceptance is a
/// rejection.
fn classify(state: &IsrState) -> IsrOutcome {
    match state.error {
        None => IsrOutcome::Granted(state.partition_epoch),
        Some(ErrorCode::IneligibleReplica | ErrorCode::OperationNotAttempted) => {
            IsrOutcome::Refused
        }
        Some(_) => IsrOutcome::Unknown,
    }
}
