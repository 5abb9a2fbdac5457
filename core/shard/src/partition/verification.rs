//! Transactions that are about to begin in a partition. Their coordinator must know of the partition first, or nobody would ever end them
//! there (KIP-890): what a producer wants to write waits beside the queue for the coordinator's word, in its order.
//!
//! | a producer is | on | becomes |
//! |---|---|---|
//! | (unknown) | the first write of its transaction | asked for |
//! | asked for | yes | admitted; who waits goes on |
//! | asked for | no | (unknown); who waits is refused |
//! | asked for | the end of a transaction of this producer | asked for again: the answer may be about that one |
//! | admitted | its write, or the end of a transaction | (unknown) |
//!
//! Y1: no transaction begins here that its coordinator does not know to be here.
//! Y2: a batch does not overtake an earlier one that was rejected and will be retried.

use std::collections::{BTreeMap, VecDeque};

use ottla_log::BeginTransaction;
use ottla_machine::{ProducerId, Ticket};
use ottla_record::Batches;

use crate::coordinator::Request;
use crate::{Append, Transactional, limits};

/// A producer's id and epoch.
pub(crate) type Producer = (ProducerId, i16);

/// What waits.
#[derive(Clone, Debug)]
pub(crate) enum Write {
    /// A batch.
    Append(Append),
    /// Offsets that are committed with the transaction, as the coordinator of the group is asked for it.
    Commit(Box<Request>),
}

/// A producer that is asked for or admitted.
#[derive(Clone, Debug)]
struct Verification {
    claim: Transactional,
    /// The call that asks; `None`: admitted.
    call: Option<u64>,
    /// A transaction has ended since it was asked.
    stale: bool,
    waiting: VecDeque<(Ticket, Write)>,
}

/// Every producer of this partition that is asked for or admitted.
#[derive(Clone, Debug, Default)]
pub(crate) struct Verifications {
    producers: BTreeMap<Producer, Verification>,
    /// For producers that the log does not know yet: the newest epoch seen, and the lowest sequence
    /// number seen in it (Y2).
    first_sequences: BTreeMap<ProducerId, (i16, i32)>,
}

/// What follows from an answer.
pub(crate) enum Verified {
    /// Ask again.
    Again(Transactional),
    /// These go on.
    Admitted(VecDeque<(Ticket, Write)>),
}

impl Verifications {
    /// Records the sequence number of a batch that would start a transaction, whether or not the
    /// batch is appended.
    pub fn note_sequence(&mut self, begin: &BeginTransaction) {
        let Some(sequence) = begin.unchecked_sequence.filter(|it| *it >= 0) else {
            return;
        };
        let id = begin.producer_id;
        if self.first_sequences.len() >= limits::FIRST_SEQUENCES
            && !self.first_sequences.contains_key(&id)
        {
            // Ids are allocated in ascending order, so this is roughly the oldest producer.
            self.first_sequences.pop_first();
        }
        let seen = (begin.producer_epoch, sequence);
        let first = self.first_sequences.entry(id).or_insert(seen);
        if seen.0 > first.0 || (seen.0 == first.0 && seen.1 < first.1) {
            *first = seen;
        }
    }

    /// Forgets the first sequence numbers of the producers whose markers a follower has fetched.
    ///
    /// A follower records the batches that it rejects, because it may be the leader when the next
    /// one arrives. An entry that outlived its transaction would reject the producer's batches
    /// once its state has expired from the log.
    pub fn on_replicated(&mut self, batches: &[u8]) {
        if self.first_sequences.is_empty() {
            return;
        }
        // The replica reports malformed batches when it appends them.
        for batch in Batches::new(batches).map_while(Result::ok) {
            let header = batch.header();
            if header.is_control() {
                self.first_sequences.remove(&ProducerId(header.producer_id));
            }
        }
    }

    /// Whether a batch with a lower sequence number was seen and has not been appended (Y2).
    pub fn overtakes(&self, begin: &BeginTransaction) -> bool {
        let first = self.first_sequences.get(&begin.producer_id);
        first.is_some_and(|(epoch, first)| {
            *epoch == begin.producer_epoch && begin.unchecked_sequence.is_some_and(|it| it > *first)
        })
    }

    /// Whether this producer may begin.
    pub fn admits(&self, producer: Producer) -> bool {
        let known = self.producers.get(&producer);
        known.is_some_and(|known| known.call.is_none())
    }

    /// Whether others of this producer wait.
    pub fn is_asked_for(&self, producer: Producer) -> bool {
        self.producers.contains_key(&producer) && !self.admits(producer)
    }

    /// A write waits. Whether its producer is to be asked for.
    pub fn wait(
        &mut self,
        producer: Producer,
        claim: &Transactional,
        ticket: Ticket,
        write: Write,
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

    /// This call asks for a producer.
    pub fn ask(&mut self, producer: Producer, call: u64) {
        if let Some(known) = self.producers.get_mut(&producer) {
            known.call = Some(call);
            known.stale = false;
        }
    }

    /// The coordinator says yes.
    pub fn on_yes(&mut self, producer: Producer, call: u64) -> Option<Verified> {
        let known = self.producers.get_mut(&producer);
        let known = known.filter(|known| known.call == Some(call))?;
        if known.stale {
            return Some(Verified::Again(known.claim.clone()));
        }
        known.call = None;
        Some(Verified::Admitted(std::mem::take(&mut known.waiting)))
    }

    /// The coordinator says no, or nothing.
    pub fn on_no(&mut self, producer: Producer, call: u64) -> VecDeque<(Ticket, Write)> {
        let is_it = |known: &mut Verification| known.call == Some(call);
        match self.producers.get_mut(&producer).is_some_and(is_it) {
            true => self
                .producers
                .remove(&producer)
                .map_or_else(VecDeque::new, |it| it.waiting),
            false => VecDeque::new(),
        }
    }

    /// The producer's transaction has started. Its first sequence number is kept until the marker,
    /// because a full disk can still undo the append.
    pub fn on_begun(&mut self, producer: Producer) {
        if self.admits(producer) {
            self.producers.remove(&producer);
        }
    }

    /// A transaction of this producer has ended here.
    pub fn on_ended(&mut self, id: ProducerId) {
        self.first_sequences.remove(&id);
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

    /// How many writes wait.
    pub fn len(&self) -> usize {
        self.producers
            .values()
            .map(|known| known.waiting.len())
            .sum()
    }

    /// Takes everybody out: they will be refused.
    pub fn clear(&mut self) -> Vec<(Ticket, Write)> {
        let all = std::mem::take(self).producers;
        all.into_values().flat_map(|known| known.waiting).collect()
    }
}
