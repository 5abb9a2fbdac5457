//! What a transactional producer asks, as requests, and what the answers change. The rules are the [`super::transactor`]'s.

use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::ApiKey;

use super::grouping::group_name;
use super::member::{COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR};
use super::sending::Places;
use super::task::{OWN, Parcel, Task, What};
use super::topics::{self, NO_ID};
use super::transactor::{Said, Step, Terms};
use super::{Act, Client, is_retriable};
use crate::batch::{self, Recipe};
use crate::groups::{Commit, GroupReply};
use crate::history::{Ask, Asked, Named, Produced, Producer, Reply};
use crate::script::{Nanos, Operation, Place};
use crate::transactions::{Of, TransactionAsk, TransactionReply};

/// Older clients speak these versions at most, the others at least the next ones (KIP-890).
const OLDER_PRODUCE: i16 = 11;
const OLDER_COMMIT: i16 = 4;
const OLDER_END: i16 = 4;
/// Only brokers speak later ones.
const ADD_PARTITIONS: i16 = 3;
/// From this version on a producer says as whom it has gone on.
const KNOWN_SINCE: i16 = 3;

/// How long a producer waits before it looks for a missing leader again.
const LEADER_WAIT: Nanos = 100_000_000;

const DUPLICATE_SEQUENCE_NUMBER: i16 = 46;
const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;
const UNKNOWN_TOPIC_ID: i16 = 100;

impl Client {
    /// The script has another transaction.
    pub(super) fn begin_transaction(&mut self, number: u32, operation: &Operation) {
        let Operation::Transact {
            id,
            older,
            timeout_ms,
            writes,
            records,
            bytes,
            offsets,
            pause,
            end,
        } = operation
        else {
            return;
        };
        let offsets = offsets.as_ref();
        self.transactor.put(Terms {
            op: number,
            // An id above a thousand is that long, which makes the coordinator's records large.
            id: format!("x{id:.<0$}", if *id > 1_000 { *id as usize } else { 0 }).into(),
            older: *older,
            timeout_ms: *timeout_ms,
            writes: writes.clone(),
            records: *records,
            bytes: *bytes,
            offsets: offsets.map(|(group, places)| (group_name(*group), places.clone())),
            pause: *pause,
            end: *end,
        });
    }

    /// The next step of a transaction leaves, if it may. Whether something was done.
    pub(super) fn send_transaction(&mut self, acts: &mut Vec<Act>) -> bool {
        let Some(step) = self.transactor.next(self.now) else {
            return false;
        };
        let Some(terms) = self.transactor.open.as_ref().map(|open| open.terms.clone()) else {
            return false;
        };
        let places = match step {
            Step::AddPartitions => terms.writes.concat(),
            Step::Write(at) => terms.writes[at].clone(),
            Step::Offsets => terms.offsets.iter().flat_map(|of| of.1.clone()).collect(),
            _ => Vec::new(),
        };
        let places = match self.resolve(false, &places) {
            Places::At(places) => places,
            Places::Later => return false,
            Places::Nowhere => {
                let again = self.soon();
                self.transactor.ended(step, Said::Again, again);
                return true;
            }
        };
        let client = self.id();
        let is_ready = match (step, self.transactor.of(client)) {
            (Step::FindCoordinator | Step::FindGroup, _) => self.select_any(),
            (Step::Write(at), Some(of)) => {
                self.make_writes(&terms, &of, at, &places);
                match self.select_write(at) {
                    Some(is_ready) => is_ready,
                    None => {
                        self.transactor.not_before = self.now + LEADER_WAIT;
                        false
                    }
                }
            }
            (Step::Offsets, _) => terms
                .offsets
                .as_ref()
                .is_some_and(|(group, _)| self.select_coordinator(group)),
            _ => self.select_coordinator(&terms.id),
        };
        if !is_ready {
            return false;
        }
        let task = self.task(OWN, Nanos::MAX, What::Transact(step));
        self.transactor.leaves(self.now, step);
        match (step, self.transactor.of(client)) {
            (Step::FindCoordinator, _) => self.send_find(task, terms.id, true, acts),
            (Step::FindGroup, _) => {
                let group = terms.offsets.map(|(group, _)| group);
                self.send_find(task, group.unwrap_or_default(), false, acts);
            }
            (Step::Init, _) => self.send_take(task, &terms, acts),
            (_, None) => unreachable!("who has no producer id asks for it first"),
            (Step::Write(at), Some(_)) => self.send_writes(task, &terms, at, acts),
            (Step::Offsets, Some(of)) => self.send_offsets(task, &terms, of, &places, acts),
            (_, Some(of)) => self.send_rest(task, step, &terms, of, &places, acts),
        }
        true
    }

    /// Chooses the leader of a write's first batch, and the batches that go there. Returns whether
    /// they can be sent now, or `None` if the leader is unknown.
    fn select_write(&mut self, at: usize) -> Option<bool> {
        let writes = &self.transactor.open.as_ref()?.writes;
        let mut places: Vec<Place> = writes[at]
            .parcels
            .iter()
            .map(|parcel| parcel.place)
            .collect();
        self.split_by_leader(&mut places, |place| *place);
        let first = *places.first()?;
        let Some(leader) = self.leader(first) else {
            self.topics.refresh(first.topic);
            return None;
        };
        // A batch may follow an earlier one of its partition, but must not overtake it.
        let overtakes = writes[..at].iter().any(|earlier| {
            let mut left = earlier
                .parcels
                .iter()
                .map(|parcel| parcel.place)
                .filter(|it| places.contains(it));
            left.any(|place| earlier.to.0 != Some(leader) || !earlier.to.1.contains(&place))
        });
        self.transactor.open.as_mut()?.writes[at].to = (Some(leader), places);
        Some(!overtakes && self.select(leader))
    }

    fn soon(&self) -> Nanos {
        self.now + self.rest(self.transactor.failures, self.orders)
    }

    fn send_take(&mut self, mut task: Task, terms: &Terms, acts: &mut Vec<Act>) {
        let known = self.transactor.known();
        let least = if known.is_some() { KNOWN_SINCE } else { 0 };
        let version = self.version(ApiKey::InitProducerId, &mut task.stream, least, i16::MAX);
        let frame = self.frame(ApiKey::InitProducerId, version);
        let bytes = frame.take_transactional_id(&terms.id, terms.timeout_ms, known);
        let ask = TransactionAsk::Init {
            id: Arc::clone(&terms.id),
            known,
            timeout_ms: terms.timeout_ms,
        };
        self.leave(task, frame, Ask::Transaction(ask), bytes, 0, acts);
    }

    fn send_rest(
        &mut self,
        mut task: Task,
        step: Step,
        terms: &Terms,
        of: Of,
        places: &[Place],
        acts: &mut Vec<Act>,
    ) {
        let (key, least, most) = match (step, terms.older) {
            (Step::AddPartitions, _) => (ApiKey::AddPartitionsToTxn, 0, ADD_PARTITIONS),
            (Step::AddOffsets, _) => (ApiKey::AddOffsetsToTxn, 0, i16::MAX),
            (_, true) => (ApiKey::EndTxn, 0, OLDER_END),
            (_, false) => (ApiKey::EndTxn, OLDER_END + 1, i16::MAX),
        };
        let version = self.version(key, &mut task.stream, least, most);
        let frame = self.frame(key, version);
        let (ask, bytes) = match step {
            Step::AddPartitions => {
                let parts = places.iter().map(|place| self.topics.named(*place, false));
                let parts: Vec<Named> = parts.collect();
                let bytes = frame.add_partitions_to_txn(&of, &parts);
                (TransactionAsk::AddPartitions { of, parts }, bytes)
            }
            Step::AddOffsets => {
                let group = terms.offsets.as_ref().map(|(group, _)| Arc::clone(group));
                let group = group.unwrap_or_default();
                let bytes = frame.add_offsets_to_txn(&of, &group);
                (TransactionAsk::AddOffsets { of, group }, bytes)
            }
            _ => {
                let commit = step == Step::End(true);
                let bytes = frame.end_txn(&of, commit);
                (TransactionAsk::End { of, commit }, bytes)
            }
        };
        self.leave(task, frame, Ask::Transaction(ask), bytes, 0, acts);
    }

    fn send_writes(&mut self, mut task: Task, terms: &Terms, at: usize, acts: &mut Vec<Act>) {
        let Some(write) = self.transactor.open.as_ref().map(|open| &open.writes[at]) else {
            return;
        };
        let parcels = write
            .parcels
            .iter()
            .filter(|parcel| write.to.1.contains(&parcel.place));
        let (parcels, again): (Vec<Parcel>, _) = (parcels.cloned().collect(), write.first);
        let nameless = |parcel: &Parcel| self.topics.id(parcel.place.topic) == NO_ID;
        let (least, most) = match terms.older {
            true => (3, OLDER_PRODUCE),
            false if parcels.iter().any(nameless) => (OLDER_PRODUCE + 1, OLDER_PRODUCE + 1),
            false => (OLDER_PRODUCE + 1, i16::MAX),
        };
        let version = self.version(ApiKey::Produce, &mut task.stream, least, most);
        let timeout = self.timeout_ms(&mut task.stream);
        let frame = self.frame(ApiKey::Produce, version);
        let parts = parcels.iter().map(|parcel| {
            let named = self.topics.named(parcel.place, version >= 13);
            (named, Arc::clone(&parcel.batch))
        });
        let parts: Vec<_> = parts.collect();
        let bytes: Vec<&Bytes> = parcels.iter().map(|parcel| &parcel.bytes).collect();
        let said = parts.iter().map(|(named, _)| named).zip(bytes);
        let bytes = frame.produce(Some(&terms.id), -1, timeout, said);
        let number = self.number(frame);
        if let Some(open) = &mut self.transactor.open {
            open.writes[at].first.get_or_insert(number);
        }
        let ask = Ask::Produce {
            acks: -1,
            parts,
            again,
        };
        self.leave(task, frame, ask, bytes, 0, acts);
    }

    /// The batches of a request, when it leaves for the first time.
    fn make_writes(&mut self, terms: &Terms, of: &Of, at: usize, places: &[Place]) {
        let made = self.transactor.open.as_ref();
        if made.is_none_or(|open| !open.writes[at].parcels.is_empty()) {
            return;
        }
        let mut parcels = Vec::with_capacity(places.len());
        for place in places {
            let sequence = self.transactor.sequence(*place, terms.records.max(1));
            let Some(open) = &mut self.transactor.open else {
                return;
            };
            open.batches += 1;
            let (id, epoch) = of.producer;
            let recipe = Recipe {
                client: of.name.0,
                op: of.name.1,
                batch: open.batches,
                records: terms.records.max(1),
                bytes: terms.bytes,
                codec: 0,
                time: self.wall,
                keyed: false,
                keys: batch::KEYS,
                producer: Some(Producer {
                    id,
                    epoch,
                    sequence,
                }),
            };
            let (batch, bytes) = batch::make_transactional(self.draw, &recipe);
            parcels.push(Parcel {
                place: *place,
                batch: Arc::new(batch),
                bytes,
            });
        }
        if let Some(open) = &mut self.transactor.open {
            open.writes[at].parcels = parcels;
        }
    }

    /// What is written beside an offset names the transaction.
    fn send_offsets(
        &mut self,
        mut task: Task,
        terms: &Terms,
        of: Of,
        places: &[Place],
        acts: &mut Vec<Act>,
    ) {
        let nameless = |place: &Place| self.topics.id(place.topic) == NO_ID;
        let (least, most) = match terms.older {
            true => (0, OLDER_COMMIT),
            false if places.iter().any(nameless) => (OLDER_COMMIT + 1, OLDER_COMMIT + 1),
            false => (OLDER_COMMIT + 1, i16::MAX),
        };
        let version = self.version(ApiKey::TxnOffsetCommit, &mut task.stream, least, most);
        let frame = self.frame(ApiKey::TxnOffsetCommit, version);
        let group = terms.offsets.as_ref().map(|(group, _)| Arc::clone(group));
        let group = group.unwrap_or_default();
        let metadata: Arc<str> = format!("x{}.{}", of.name.0, of.name.1).into();
        let parts = places.iter().map(|place| {
            let commit = Commit {
                offset: of.name.1.into(),
                metadata: Arc::clone(&metadata),
            };
            (
                self.topics.named(*place, version > OLDER_COMMIT + 1),
                commit,
            )
        });
        let parts: Vec<(Named, Commit)> = parts.collect();
        let bytes = frame.txn_offset_commit(&of, &group, &parts);
        let ask = TransactionAsk::Commit { of, group, parts };
        self.leave(task, frame, Ask::Transaction(ask), bytes, 0, acts);
    }

    /// A step was answered.
    pub(super) fn on_transacted(&mut self, step: Step, asked: &Asked, reply: &Reply) {
        let again = self.soon();
        let error = match reply {
            Reply::Produce { parts } => return self.on_written(step, parts, again),
            Reply::Group(GroupReply::FindCoordinator { error, .. }) => *error,
            Reply::Transaction(reply) => match reply {
                TransactionReply::Init { error, producer } => {
                    match error {
                        0 => self.transactor.on_init(*producer),
                        error => self.transactor.refused_timeout(*error),
                    }
                    *error
                }
                TransactionReply::End { error, next } => {
                    if *error == 0 {
                        self.transactor.on_end(*next);
                    }
                    *error
                }
                TransactionReply::AddOffsets { error } => *error,
                TransactionReply::AddPartitions { parts } | TransactionReply::Commit { parts } => {
                    self.old(parts.iter().map(|(named, error)| (named, *error)));
                    let errors = parts.iter().map(|(_, error)| *error);
                    let refused = errors.clone().find(|error| Said::by(*error) == Said::Never);
                    refused.or(errors.max()).unwrap_or(0)
                }
            },
            _ => unreachable!("#{} is of a transaction", asked.number),
        };
        if matches!(error, COORDINATOR_NOT_AVAILABLE | NOT_COORDINATOR) {
            self.transactor.gone(step);
        }
        self.transactor.ended(step, Said::by(error), again);
    }

    /// Batches were answered: what is not taken yet is sent again as it was.
    fn on_written(&mut self, step: Step, parts: &[(Named, Produced)], again: Nanos) {
        let (Step::Write(at), Some(open)) = (step, &mut self.transactor.open) else {
            return;
        };
        let (before, rest) = open.writes.split_at_mut(at);
        // One of the same partition that was sent before it may not have come.
        let follows = |place: Place| {
            let mut left = before.iter().flat_map(|write| &write.parcels);
            left.any(|parcel| parcel.place == place)
        };
        let mut said = Said::Done;
        rest[0].parcels.retain(|parcel| {
            let of = |(named, _): &&(Named, Produced)| topics::place(named) == Some(parcel.place);
            let Some(error) = parts.iter().find(of).map(|(_, part)| part.error) else {
                // It is for another leader.
                return true;
            };
            if is_retriable(error) {
                self.topics
                    .stale(parcel.place.topic, error == UNKNOWN_TOPIC_ID);
            }
            let one = match error {
                DUPLICATE_SEQUENCE_NUMBER => Said::Done,
                OUT_OF_ORDER_SEQUENCE_NUMBER if follows(parcel.place) => Said::Again,
                error => Said::by(error),
            };
            said = match (said, one) {
                (Said::Never, _) | (_, Said::Never) => Said::Never,
                (Said::Again, _) | (_, Said::Again) => Said::Again,
                _ => Said::Done,
            };
            one != Said::Done
        });
        self.transactor.ended(step, said, again);
    }
}
