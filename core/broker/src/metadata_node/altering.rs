//! Sends the shard's ISR proposals to the controller, one request at a time, and returns the
//! outcome of each.
//!
//! - B1: every proposal gets one outcome, unless it is still queued when a proposal for the same
//!   partition in a later leader epoch replaces it.
//! - B2: a proposal is reported as rejected only if no controller can have accepted it. A retry of
//!   an accepted proposal fails with a partition epoch mismatch.

use ottla_controller::{IsrChange, IsrState, Request, Response};
use ottla_machine::{Emit, LeaderEpoch, NodeId, Now, Time};
use ottla_protocol::ErrorCode;
use ottla_shard::{IsrOutcome, IsrProposal, PartitionId};

use super::controller_channel::ALTERING;
use super::{MetadataNode, MetadataNodeEvent};

/// The outcome of an ISR proposal.
pub(crate) type Altered = (PartitionId, LeaderEpoch, IsrOutcome);

/// The maximum number of partitions per AlterPartition request.
const MOST: usize = 1000;

/// The queued and in-flight ISR proposals.
#[derive(Clone, Debug, Default)]
pub(super) struct Altering {
    waiting: Vec<IsrProposal>,
    asked: Vec<(PartitionId, LeaderEpoch)>,
}

impl Altering {
    /// Queues a proposal, and replaces an earlier one for the same partition.
    pub fn want(&mut self, wish: IsrProposal) {
        self.waiting.retain(|it| it.partition != wish.partition);
        self.waiting.push(wish);
    }

    /// Takes the next request, unless one is in flight.
    pub fn next(&mut self, broker: NodeId, epoch: i64) -> Option<Request> {
        if !self.asked.is_empty() || self.waiting.is_empty() {
            return None;
        }
        let some = self.waiting.len().min(MOST);
        let wishes: Vec<IsrProposal> = self.waiting.drain(..some).collect();
        let asked = wishes
            .iter()
            .map(|wish| (wish.partition, wish.leader_epoch));
        self.asked = asked.collect();
        let changes = wishes.into_iter().map(|wish| IsrChange {
            topic_id: wish.partition.topic_id,
            index: wish.partition.index,
            leader_epoch: wish.leader_epoch,
            partition_epoch: wish.partition_epoch,
            isr: wish.isr.iter().map(|it| (it.node, it.epoch)).collect(),
        });
        Some(Request::AlterPartition {
            broker,
            epoch,
            partitions: changes.collect(),
        })
    }

    /// Handles the controller's response, or `None` if the request failed.
    pub fn on_response(&mut self, response: Option<Response>) -> Vec<Altered> {
        let states = match response {
            Some(Response::AlterPartition(Ok(states))) => states,
            _ => Vec::new(),
        };
        let asked = std::mem::take(&mut self.asked).into_iter();
        asked
            .map(|(partition, epoch)| {
                let state = states.iter().find(|state| {
                    state.topic_id == partition.topic_id && state.index == partition.index
                });
                (partition, epoch, state.map_or(IsrOutcome::Unknown, judge))
            })
            .collect()
    }
}

impl MetadataNode {
    /// Proposes a new ISR for a partition that this node leads.
    pub(crate) fn alter(&mut self, now: Now, wish: IsrProposal, fx: &mut impl Emit) {
        self.due = Some(Time::ZERO);
        self.altering.want(wish);
        self.ask_to_alter(now, fx);
    }

    fn ask_to_alter(&mut self, now: Now, fx: &mut impl Emit) {
        let (broker, epoch) = (self.settings.booted.meta.node_id, self.broker_epoch());
        if let Some(request) = self.altering.next(broker, epoch) {
            self.ask_about(now, ALTERING, request, fx);
        }
    }

    pub(super) fn on_altered(&mut self, now: Now, response: Option<Response>, fx: &mut impl Emit) {
        let altered = self.altering.on_response(response).into_iter();
        self.tells.extend(altered.map(MetadataNodeEvent::Altered));
        self.ask_to_alter(now, fx);
    }
}

/// Classifies a partition's result. Only an error that rules out an earlier acceptance is a
/// rejection.
fn judge(state: &IsrState) -> IsrOutcome {
    match state.error {
        None => IsrOutcome::Granted(state.isr.clone(), state.partition_epoch),
        Some(ErrorCode::IneligibleReplica | ErrorCode::OperationNotAttempted) => {
            IsrOutcome::Refused
        }
        Some(_) => IsrOutcome::Unknown,
    }
}
