//! Transaction verification (KIP-890). The coordinator must know of a partition before a
//! transaction starts there, or it would never write the marker. Until it confirms that, the
//! producer's writes wait outside the append queue, in order.
//!
//! | a producer is | event | next |
//! |---|---|---|
//! | (unknown) | the first write of its transaction | pending |
//! | pending | the coordinator confirms | admitted; its writes continue |
//! | pending | an error | (unknown); its writes are rejected |
//! | pending | a transaction of this producer ends | pending again: the result may refer to that one |
//! | admitted | its write, or the end of a transaction | (unknown) |
//!
//! No transaction starts here unless its coordinator knows of this partition.

use std::collections::{BTreeMap, VecDeque};

use ottla_machine::{ProducerId, Ticket};
use ottla_protocol::ErrorCode;

use super::coordinator::CoordinatorRequest;
use crate::{Answer, Append, CallId, Transactional};

/// A producer's id and epoch.
pub(crate) type Producer = (ProducerId, i16);

/// A write that waits for verification.
#[derive(Clone, Debug)]
pub(crate) enum PendingWrite {
    /// A batch.
    Append(Append),
    /// A transactional offset commit.
    Commit(Box<CoordinatorRequest>),
}

impl PendingWrite {
    pub fn error_response(&self, error: ErrorCode) -> Answer {
        match self {
            PendingWrite::Append(_) => Answer::error(error, None),
            PendingWrite::Commit(request) => request.error_response(error),
        }
    }
}

/// A producer that is pending or admitted.
#[derive(Clone, Debug)]
struct Verification {
    claim: Transactional,
    /// The call in flight, or `None` once the producer is admitted.
    call: Option<CallId>,
    /// Whether a transaction of the producer has ended since the call was made.
    stale: bool,
    waiting: VecDeque<(Ticket, PendingWrite)>,
}

/// The pending and admitted producers of one partition.
#[derive(Clone, Debug, Default)]
pub(crate) struct Verifications {
    producers: BTreeMap<Producer, Verification>,
}

/// The next step after the coordinator has confirmed a partition.
pub(crate) enum VerificationStep {
    /// Repeat the call.
    Repeat(Transactional),
    /// Continue these writes.
    Admit(VecDeque<(Ticket, PendingWrite)>),
}

impl Verifications {
    /// Whether this producer's transaction may start.
    pub fn admits(&self, producer: Producer) -> bool {
        let known = self.producers.get(&producer);
        known.is_some_and(|known| known.call.is_none())
    }

    /// Whether earlier writes of this producer wait for verification.
    pub fn is_pending(&self, producer: Producer) -> bool {
        self.producers.contains_key(&producer) && !self.admits(producer)
    }

    /// Holds a write. Returns whether its producer needs a call to the coordinator.
    pub fn wait(
        &mut self,
        producer: Producer,
        claim: &Transactional,
        ticket: Ticket,
        write: PendingWrite,
    ) -> bool {
        let is_new = !self.producers.contains_key(&producer);
        let verification = self
            .producers
            .entry(producer)
            .or_insert_with(|| Verification {
                claim: claim.clone(),
                call: None,
                stale: false,
                waiting: VecDeque::new(),
            });
        verification.waiting.push_back((ticket, write));
        is_new
    }

    /// Records the call that verifies a producer.
    pub fn on_call(&mut self, producer: Producer, call: CallId) {
        if let Some(known) = self.producers.get_mut(&producer) {
            known.call = Some(call);
            known.stale = false;
        }
    }

    /// Handles a successful call. Returns `None` if the producer no longer waits for it.
    pub fn on_confirmed(&mut self, producer: Producer, call: CallId) -> Option<VerificationStep> {
        let known = self.producers.get_mut(&producer);
        let known = known.filter(|known| known.call == Some(call))?;
        if known.stale {
            return Some(VerificationStep::Repeat(known.claim.clone()));
        }
        known.call = None;
        Some(VerificationStep::Admit(std::mem::take(&mut known.waiting)))
    }

    /// Handles a failed call. Returns the writes to reject.
    pub fn on_rejected(
        &mut self,
        producer: Producer,
        call: CallId,
    ) -> VecDeque<(Ticket, PendingWrite)> {
        let is_it = |known: &mut Verification| known.call == Some(call);
        match self.producers.get_mut(&producer).is_some_and(is_it) {
            true => self
                .producers
                .remove(&producer)
                .map_or_else(VecDeque::new, |it| it.waiting),
            false => VecDeque::new(),
        }
    }

    /// The producer's transaction has started.
    pub fn on_begun(&mut self, producer: Producer) {
        if self.admits(producer) {
            self.producers.remove(&producer);
        }
    }

    /// A transaction of this producer has ended here.
    pub fn on_ended(&mut self, id: ProducerId) {
        let epochs = (id, i16::MIN)..=(id, i16::MAX);
        for (_, known) in self.producers.range_mut(epochs.clone()) {
            known.stale = true;
        }
        let admitted = self
            .producers
            .range(epochs)
            .filter(|(_, known)| known.call.is_none());
        for producer in admitted.map(|(producer, _)| *producer).collect::<Vec<_>>() {
            self.producers.remove(&producer);
        }
    }

    /// The tickets of the waiting writes.
    pub fn tickets(&self) -> impl Iterator<Item = Ticket> {
        let waiting = self.producers.values().flat_map(|known| &known.waiting);
        waiting.map(|(ticket, _)| *ticket)
    }

    /// The number of waiting writes.
    pub fn len(&self) -> usize {
        self.producers
            .values()
            .map(|known| known.waiting.len())
            .sum()
    }

    /// Removes all writes, for the caller to reject.
    pub fn clear(&mut self) -> Vec<(Ticket, PendingWrite)> {
        let all = std::mem::take(self).producers;
        all.into_values().flat_map(|known| known.waiting).collect()
    }
}
