//! Sends the requests that [`super::transactor`] asks for, and reports their results to it.

use std::sync::Arc;

use ottla_protocol::ApiKey;

use super::encode::Outgoing;
use super::group_requests::group_name;
use super::member::{COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR};
use super::producer::{EncodedBatch, places_of};
use super::sending::Unsent;
use super::task::{INTERNAL, Task, TaskKind};
use super::topics;
use super::transactor::{Outcome, Step, TxnSpec};
use super::{Client, is_retriable};
use crate::history::batch::{self, Recipe};
use crate::history::groups::{Commit, GroupResponse};
use crate::history::transactions::{Of, TransactionRequest, TransactionResponse};
use crate::history::{Named, Produced, Producer, Reply, SentRequest};
use crate::script::{Nanos, Operation, Place};

/// The last versions before KIP-890. Older clients use at most these, and newer ones later ones.
const OLDER_PRODUCE: i16 = 11;
const OLDER_COMMIT: i16 = 4;
const OLDER_END: i16 = 4;
/// The first TxnOffsetCommit version that names a member.
const MEMBER_SINCE: i16 = 3;
/// Only brokers use later versions.
const ADD_PARTITIONS: i16 = 3;
/// The first InitProducerId version with the previous producer id and epoch.
const KNOWN_SINCE: i16 = 3;

/// How long a producer waits before it looks for a missing leader again.
const LEADER_WAIT: Nanos = 100_000_000;

const DUPLICATE_SEQUENCE_NUMBER: i16 = 46;
const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;
const UNKNOWN_TOPIC_ID: i16 = 100;

impl Client {
    /// Queues a transaction.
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
            linger,
            end,
        } = operation
        else {
            return;
        };
        let (mut offsets, mut member) = (offsets.clone(), None);
        if let Some((_, places)) = offsets.as_mut().filter(|(_, places)| places.is_empty()) {
            let Some((who, owned)) = self.committer() else {
                return;
            };
            (member, *places) = (Some(who), owned);
        }
        self.transactor.push(TxnSpec {
            op: number,
            // An id above 1,000 is padded to that length, for large coordinator records.
            id: format!("x{id:.<0$}", if *id > 1_000 { *id as usize } else { 0 }).into(),
            older: *older,
            timeout_ms: *timeout_ms,
            writes: writes.clone(),
            records: *records,
            bytes: *bytes,
            offsets: offsets.map(|(group, places)| (group_name(group), places)),
            member,
            pause: *pause,
            linger: *linger,
            end: *end,
        });
    }

    /// Sends the transaction's next request if possible. Returns whether it made progress.
    pub(super) fn send_transaction(&mut self) -> bool {
        let Some(step) = self.transactor.next(self.now) else {
            return false;
        };
        let spec = self.transactor.current().spec.clone();
        let places = match step {
            Step::AddPartitions => spec.writes.concat(),
            Step::Write(at) => spec.writes[at].clone(),
            Step::Offsets => spec.offsets.iter().flat_map(|of| of.1.clone()).collect(),
            _ => Vec::new(),
        };
        // A write to a topic that AddPartitionsToTxn has left out would be invalid.
        let is_complete = |found: &[Place]| {
            let mut topics = places.iter().map(|it| it.topic);
            step != Step::AddPartitions
                || topics.all(|topic| found.iter().any(|it| it.topic == topic))
        };
        let places = match self.resolve(false, &places) {
            Ok(found) if is_complete(&found) => found,
            Err(Unsent::Blocked) => return false,
            _ => {
                self.topics.invalidate_all(&places);
                let again = self.retry_at();
                self.transactor.on_result(step, Outcome::Retry, again);
                return true;
            }
        };
        let client = self.id();
        let is_ready = match (step, self.transactor.of(client)) {
            (Step::FindCoordinator | Step::FindGroup, _) => self.select_any(),
            (Step::Write(at), Some(of)) => {
                self.make_writes(&spec, &of, at, &places);
                self.select_write(at).unwrap_or_else(|| {
                    self.transactor.not_before = self.now + LEADER_WAIT;
                    false
                })
            }
            (Step::Offsets, _) => spec.offsets.is_some() && self.select_coordinator(&spec.group()),
            _ => self.select_coordinator(&spec.id),
        };
        if !is_ready {
            return false;
        }
        let mut task = self.task(INTERNAL, Nanos::MAX, TaskKind::Transact(step));
        self.transactor.on_sent(self.now, step);
        let request = match (step, self.transactor.of(client)) {
            (Step::FindCoordinator, _) => self.find_request(&mut task, spec.id, true),
            (Step::FindGroup, _) => self.find_request(&mut task, spec.group(), false),
            (Step::Init, _) => self.init_request(&mut task, &spec),
            (_, None) => unreachable!("InitProducerId comes first"),
            (Step::Write(at), Some(_)) => self.write_request(&mut task, &spec, at),
            (Step::Offsets, Some(of)) => self.offsets_request(&mut task, &spec, of, &places),
            (_, Some(of)) => self.coordinator_request(&mut task, step, &spec, of, &places),
        };
        self.send_request(task, request);
        true
    }

    /// Chooses the leader of a write's first batch, and the batches that go there. Returns whether
    /// they can be sent now, or `None` if the leader is unknown.
    fn select_write(&mut self, at: usize) -> Option<bool> {
        let writes = &self.transactor.open.as_ref()?.writes;
        let mut places: Vec<Place> = places_of(&writes[at].batches).collect();
        self.split_by_leader(&mut places, |place| *place);
        let first = *places.first()?;
        let Some(leader) = self.leader(first) else {
            self.topics.refresh(first.topic);
            return None;
        };
        // A batch may follow an earlier one of its partition, but must not overtake it.
        let overtakes = writes[..at].iter().any(|earlier| {
            let mut left = places_of(&earlier.batches).filter(|it| places.contains(it));
            left.any(|place| earlier.to.0 != Some(leader) || !earlier.to.1.contains(&place))
        });
        self.transactor.open.as_mut()?.writes[at].to = (Some(leader), places);
        Some(!overtakes && self.select(leader))
    }

    fn retry_at(&self) -> Nanos {
        self.now + self.backoff(self.transactor.failures, self.orders)
    }

    fn init_request(&mut self, task: &mut Task, spec: &TxnSpec) -> Outgoing {
        let known = self.transactor.known();
        let least = if known.is_some() { KNOWN_SINCE } else { 0 };
        let frame = self.frame_since(ApiKey::InitProducerId, least, task);
        frame.transaction(TransactionRequest::Init {
            id: Arc::clone(&spec.id),
            known,
            timeout_ms: spec.timeout_ms,
        })
    }

    fn coordinator_request(
        &mut self,
        task: &mut Task,
        step: Step,
        spec: &TxnSpec,
        of: Of,
        places: &[Place],
    ) -> Outgoing {
        let (key, least, most) = match (step, spec.older) {
            (Step::AddPartitions, _) => (ApiKey::AddPartitionsToTxn, 0, ADD_PARTITIONS),
            (Step::AddOffsets, _) => (ApiKey::AddOffsetsToTxn, 0, i16::MAX),
            (_, true) => (ApiKey::EndTxn, 0, OLDER_END),
            (_, false) => (ApiKey::EndTxn, OLDER_END + 1, i16::MAX),
        };
        let frame = self.frame_within(key, least..=most, task);
        frame.transaction(match step {
            Step::AddPartitions => {
                let parts = self.topics.all_named(places, false);
                TransactionRequest::AddPartitions { of, parts }
            }
            Step::AddOffsets => {
                let group = spec.group();
                TransactionRequest::AddOffsets { of, group }
            }
            _ => {
                let commit = step == Step::End(true);
                TransactionRequest::End { of, commit }
            }
        })
    }

    fn write_request(&mut self, task: &mut Task, spec: &TxnSpec, at: usize) -> Outgoing {
        let write = &self.transactor.current().writes[at];
        let (mut batches, again) = (write.batches.clone(), write.first);
        batches.retain(|encoded| write.to.1.contains(&encoded.place));
        let lacks_id = self.topics.lacks_id(places_of(&batches));
        let (least, most) = match spec.older {
            true => (3, OLDER_PRODUCE),
            false if lacks_id => (OLDER_PRODUCE + 1, OLDER_PRODUCE + 1),
            false => (OLDER_PRODUCE + 1, i16::MAX),
        };
        let frame = self.frame_within(ApiKey::Produce, least..=most, task);
        let number = self.number(frame);
        let write = &mut self.transactor.current().writes[at];
        write.first.get_or_insert(number);
        self.encode_batches(task, frame, Some(&spec.id), -1, &batches, again)
    }

    /// Builds a write's batches on its first attempt.
    fn make_writes(&mut self, spec: &TxnSpec, of: &Of, at: usize, places: &[Place]) {
        if !self.transactor.current().writes[at].batches.is_empty() {
            return;
        }
        let mut batches = Vec::with_capacity(places.len());
        for place in places {
            let sequence = self.transactor.sequence(*place, spec.records.max(1));
            let open = self.transactor.current();
            open.batch_count += 1;
            let (id, epoch) = of.producer;
            let recipe = Recipe {
                client: of.name.0,
                op: of.name.1,
                batch: open.batch_count,
                records: spec.records.max(1),
                bytes: spec.bytes,
                codec: 0,
                time: self.wall,
                keyed: self.topics.compacted(place.topic),
                keys: batch::KEYS,
                producer: Some(Producer::new(id, epoch, sequence)),
            };
            let (batch, bytes) = batch::make_transactional(self.draw, &recipe);
            batches.push(EncodedBatch::new(*place, batch, bytes));
        }
        self.transactor.current().writes[at].batches = batches;
    }

    /// Builds TxnOffsetCommit. The commit metadata identifies the transaction.
    fn offsets_request(
        &mut self,
        task: &mut Task,
        spec: &TxnSpec,
        of: Of,
        places: &[Place],
    ) -> Outgoing {
        let lacks_id = self.topics.lacks_id(places.iter().copied());
        let (least, most) = match spec.older {
            true if spec.member.is_some() => (MEMBER_SINCE, OLDER_COMMIT),
            true => (0, OLDER_COMMIT),
            false if lacks_id => (OLDER_COMMIT + 1, OLDER_COMMIT + 1),
            false => (OLDER_COMMIT + 1, i16::MAX),
        };
        let frame = self.frame_within(ApiKey::TxnOffsetCommit, least..=most, task);
        let group = spec.group();
        let padding = ".".repeat(self.commit_padding(task) as usize);
        let commit = Commit {
            offset: of.name.1.into(),
            metadata: format!("x{}.{}{padding}", of.name.0, of.name.1).into(),
        };
        let by_id = frame.version > OLDER_COMMIT + 1;
        let named = self.topics.all_named(places, by_id);
        frame.transaction(TransactionRequest::Commit {
            of,
            group,
            who: spec.member.clone(),
            parts: named.into_iter().map(|it| (it, commit.clone())).collect(),
        })
    }

    pub(super) fn on_transacted(&mut self, step: Step, sent: &SentRequest, reply: &Reply) {
        let again = self.retry_at();
        let error = match reply {
            Reply::Produce { parts } => return self.on_written(step, parts, again),
            Reply::Group(GroupResponse::FindCoordinator { error, .. }) => *error,
            Reply::Transaction(reply) => match reply {
                TransactionResponse::Init { error, producer } => {
                    match error {
                        0 => self.transactor.on_init(*producer),
                        error => self.transactor.on_init_error(*error),
                    }
                    *error
                }
                TransactionResponse::End { error, next } => {
                    if *error == 0 {
                        self.transactor.on_end(*next);
                    }
                    *error
                }
                TransactionResponse::AddOffsets { error } => *error,
                TransactionResponse::AddPartitions { parts }
                | TransactionResponse::Commit { parts } => {
                    self.invalidate_metadata(parts.iter().map(|(named, error)| (named, *error)));
                    let errors = parts.iter().map(|(_, error)| *error);
                    let fatal = errors
                        .clone()
                        .find(|error| Outcome::by(*error) == Outcome::Fatal);
                    fatal.or(errors.max()).unwrap_or(0)
                }
            },
            _ => unreachable!("request #{} is not part of a transaction", sent.number),
        };
        if matches!(error, COORDINATOR_NOT_AVAILABLE | NOT_COORDINATOR) {
            self.transactor.forget_coordinator(step);
        }
        self.transactor.on_result(step, Outcome::by(error), again);
    }

    /// Removes the acknowledged batches of a write. The others are resent unchanged.
    fn on_written(&mut self, step: Step, parts: &[(Named, Produced)], again: Nanos) {
        let (Step::Write(at), Some(open)) = (step, &mut self.transactor.open) else {
            return;
        };
        let (before, rest) = open.writes.split_at_mut(at);
        // An earlier batch of the same partition may not have arrived.
        let follows = |place: Place| {
            let mut left = before.iter().flat_map(|write| &write.batches);
            left.any(|encoded| encoded.place == place)
        };
        let mut outcome = Outcome::Done;
        rest[0].batches.retain(|encoded| {
            let of = |(named, _): &&(Named, Produced)| topics::place(named) == Some(encoded.place);
            let Some(error) = parts.iter().find(of).map(|(_, part)| part.error) else {
                // It belongs to another leader.
                return true;
            };
            if is_retriable(error) {
                self.topics
                    .invalidate(encoded.place.topic, error == UNKNOWN_TOPIC_ID);
            }
            let one = match error {
                DUPLICATE_SEQUENCE_NUMBER => Outcome::Done,
                OUT_OF_ORDER_SEQUENCE_NUMBER if follows(encoded.place) => Outcome::Retry,
                error => Outcome::by(error),
            };
            outcome = outcome.max(one);
            one != Outcome::Done
        });
        self.transactor.on_result(step, outcome, again);
    }
}
