//! The state machine of a transactional producer, modeled on Kafka's clients.
//!
//! Each transaction sends, in order: InitProducerId if it needs an id or a new epoch,
//! AddPartitionsToTxn (older clients), pipelined Produce requests, AddOffsetsToTxn (older clients)
//! and TxnOffsetCommit if it has offsets, and EndTxn once nothing else is in flight.
//!
//! - The producer resends a request after a loss or a retriable error, and aborts after a fatal
//!   one.
//! - After every other fatal EndTxn, the producer tries to resume with its last epoch (KIP-360).
//!   Otherwise it starts over like a restarted client, as it does with a new transactional id.
//! - An older client keeps its epoch, so a late request could join its next transaction. It
//!   therefore bumps the epoch after a transaction with a lost or rejected request.
//! - Every other transaction aborts as soon as a batch is lost, while that batch may still arrive.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ottla_record::sequence_after;

use super::is_retriable;
use super::producer::EncodedBatch;
use crate::environment::net::NodeId;
use crate::history::groups::Who;
use crate::history::transactions::{Epoch, Of};
use crate::script::{Nanos, Place};

const INVALID_TXN_TIMEOUT: i16 = 50;

/// The number of retries after which a transaction aborts.
const TRIES: u32 = 20;

/// The producer's next request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    FindCoordinator,
    FindGroup,
    Init,
    AddPartitions,
    /// The write with this index.
    Write(usize),
    AddOffsets,
    Offsets,
    End(bool),
}

/// The script's description of a transaction.
#[derive(Clone, Debug, Default)]
pub(crate) struct TxnSpec {
    /// The operation's number.
    pub op: u32,
    pub id: Arc<str>,
    pub older: bool,
    pub timeout_ms: i32,
    /// The Produce requests, each with one batch per partition.
    pub writes: Vec<Vec<Place>>,
    pub records: u32,
    pub bytes: u32,
    pub offsets: Option<(Arc<str>, Vec<Place>)>,
    /// The member on whose behalf it commits those offsets.
    pub member: Option<Who>,
    /// The delay before the last write or before EndTxn; see `ends_late`.
    pub pause: Nanos,
    /// The minimum time from a write to the next write or offset commit.
    pub linger: Nanos,
    /// Whether to commit or abort. `None` leaves it open.
    pub end: Option<bool>,
}

impl TxnSpec {
    /// The group of its offsets, or an empty string.
    pub fn group(&self) -> Arc<str> {
        let group = self.offsets.as_ref().map(|(group, _)| Arc::clone(group));
        group.unwrap_or_default()
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Waiting,
    InFlight,
    Done,
}

/// One Produce request of a transaction.
#[derive(Clone, Debug, Default)]
pub(crate) struct Write {
    /// The unacknowledged batches, which are built on the first attempt.
    pub batches: Vec<EncodedBatch>,
    /// The first request's number, once it was sent.
    pub first: Option<u64>,
    /// The leader and the partitions of its current request.
    pub to: (Option<NodeId>, Vec<Place>),
    state: State,
}

/// A transaction in progress.
#[derive(Clone, Debug, Default)]
pub(crate) struct Transaction {
    pub spec: TxnSpec,
    pub writes: Vec<Write>,
    pub batch_count: u16,
    added: bool,
    added_offsets: bool,
    offsets: State,
    /// When it sent the first request that may have opened the transaction.
    begun: Option<Nanos>,
    /// When it last sent a write.
    wrote: Option<Nanos>,
    must_abort: bool,
    lost: bool,
    tries: u32,
}

enum Next {
    Send(Step),
    /// Wait until this time.
    Wait(Nanos),
    /// Wait for a response.
    Nothing,
    /// Drop the transaction without EndTxn.
    Abandon,
}

impl Transaction {
    fn new(spec: TxnSpec) -> Transaction {
        Transaction {
            writes: vec![Write::default(); spec.writes.len()],
            offsets: match spec.offsets {
                Some(_) => State::Waiting,
                None => State::Done,
            },
            spec,
            ..Transaction::default()
        }
    }

    fn next(&self, now: Nanos, found_group: bool) -> Next {
        let is = |state| move |write: &Write| write.state == state;
        let pause = self.begun.map_or(0, |begun| begun + self.spec.pause);
        let last = self.writes.len().saturating_sub(1);
        let lingers = self.wrote.map_or(0, |wrote| wrote + self.spec.linger);
        // Pause after the offsets are sent, so that a stable OffsetFetch has to wait.
        let ends_late = last == 0 || self.spec.offsets.is_some();
        if !self.must_abort {
            if self.spec.older && !self.added && !self.writes.is_empty() {
                return Next::Send(Step::AddPartitions);
            }
            match self.writes.iter().position(is(State::Waiting)) {
                Some(at) if at == last && !ends_late && pause > now => return Next::Wait(pause),
                Some(_) if lingers > now => return Next::Wait(lingers),
                Some(at) => return Next::Send(Step::Write(at)),
                None => {}
            }
            if self.offsets == State::Waiting && lingers > now {
                return Next::Wait(lingers);
            }
            if self.offsets == State::Waiting {
                return Next::Send(
                    match (found_group, self.spec.older && !self.added_offsets) {
                        (false, _) => Step::FindGroup,
                        (true, true) => Step::AddOffsets,
                        (true, false) => Step::Offsets,
                    },
                );
            }
        }
        if self.offsets == State::InFlight || self.writes.iter().any(is(State::InFlight)) {
            return Next::Nothing;
        }
        let is_empty = self.writes.is_empty() && self.spec.offsets.is_none();
        let may_end =
            |commit: &bool| self.begun.is_some() || is_empty && !commit && !self.spec.older;
        match self.spec.end.filter(may_end) {
            None => Next::Abandon,
            Some(_) if self.must_abort => Next::Send(Step::End(false)),
            Some(_) if ends_late && pause > now => Next::Wait(pause),
            Some(commit) => Next::Send(Step::End(commit)),
        }
    }
}

/// The classification of an error code, in order of severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Outcome {
    Done,
    Retry,
    Fatal,
}

impl Outcome {
    pub fn by(error: i16) -> Outcome {
        match error {
            0 => Outcome::Done,
            error if is_retriable(error) => Outcome::Retry,
            _ => Outcome::Fatal,
        }
    }
}

/// A transactional producer, which runs one transaction at a time.
#[derive(Clone, Debug, Default)]
pub(crate) struct Transactor {
    /// The transactional id that `producer` and `found` belong to.
    id: Arc<str>,
    producer: Option<Epoch>,
    /// Whether it must bump its epoch before the next transaction.
    renews: bool,
    sequences: BTreeMap<Place, i32>,
    waiting: VecDeque<TxnSpec>,
    pub open: Option<Transaction>,
    /// Whether a request is in flight that excludes all others.
    busy: bool,
    found: bool,
    found_group: bool,
    pub not_before: Nanos,
    /// The number of consecutive failures.
    pub failures: u32,
    finishing: bool,
}

impl Transactor {
    /// Queues a transaction.
    pub fn push(&mut self, spec: TxnSpec) {
        self.waiting.push_back(spec);
    }

    /// Ends the open transaction as soon as possible, and drops the queued ones.
    pub fn finish(&mut self) {
        self.finishing = true;
        self.waiting.clear();
        if let Some(open) = &mut self.open {
            (open.spec.pause, open.spec.linger) = (0, 0);
        }
    }

    pub fn is_idle(&self) -> bool {
        self.open.is_none() && self.waiting.is_empty() && !self.busy
    }

    /// The time of its next request.
    pub fn wake_at(&self, now: Nanos) -> Option<Nanos> {
        if self.busy || self.is_idle() {
            return None;
        }
        let at = match &self.open {
            Some(open) if self.is_ready() => match open.next(now, self.found_group) {
                Next::Wait(until) => until,
                Next::Nothing => return None,
                Next::Send(_) | Next::Abandon => 0,
            },
            _ => 0,
        };
        Some(at.max(self.not_before))
    }

    /// Whether it knows its coordinator and has a usable epoch.
    fn is_ready(&self) -> bool {
        self.found && self.producer.is_some() && !self.renews
    }

    /// The request that is due now, if any.
    pub fn next(&mut self, now: Nanos) -> Option<Step> {
        while !self.busy && self.not_before <= now {
            if self.open.is_none() {
                let spec = self.waiting.pop_front()?;
                if std::mem::replace(&mut self.id, Arc::clone(&spec.id)) != spec.id {
                    (self.producer, self.renews, self.found) = (None, false, false);
                }
                self.open = Some(Transaction::new(spec));
            }
            let open = self.open.as_ref()?;
            if !self.is_ready() {
                if self.finishing && open.begun.is_none() {
                    self.open = None;
                    continue;
                }
                return Some(match self.found {
                    true => Step::Init,
                    false => Step::FindCoordinator,
                });
            }
            match open.next(now, self.found_group) {
                Next::Send(step) => return Some(step),
                Next::Wait(_) | Next::Nothing => return None,
                Next::Abandon => {
                    // Act as if the producer had died and a new one had started.
                    if open.begun.is_some() {
                        self.producer = None;
                    }
                    self.open = None;
                }
            }
        }
        None
    }

    /// The open transaction, after [`Transactor::next`] has returned a step.
    pub fn current(&mut self) -> &mut Transaction {
        self.open.as_mut().expect("a step has a transaction")
    }

    /// The transaction that the next request belongs to.
    pub fn of(&self, client: u32) -> Option<Of> {
        let open = self.open.as_ref()?;
        Some(Of {
            id: Arc::clone(&open.spec.id),
            producer: self.producer?,
            name: (client, open.spec.op),
        })
    }

    /// The producer id and epoch to bump, if any.
    pub fn known(&self) -> Option<Epoch> {
        self.producer.filter(|_| self.renews)
    }

    /// Allocates the sequence of a new batch.
    pub fn sequence(&mut self, place: Place, records: u32) -> i32 {
        let next = self.sequences.entry(place).or_insert(0);
        let sequence = *next;
        *next = sequence_after(sequence, records as i32);
        sequence
    }

    pub fn on_sent(&mut self, now: Nanos, step: Step) {
        let open = self.current();
        if !matches!(step, Step::FindCoordinator | Step::FindGroup | Step::Init) {
            open.begun.get_or_insert(now);
        }
        match step {
            Step::Write(at) => (open.writes[at].state, open.wrote) = (State::InFlight, Some(now)),
            Step::Offsets => open.offsets = State::InFlight,
            _ => self.busy = true,
        }
    }

    /// Applies the result of a step. A retry waits until `retry_at`.
    pub fn on_result(&mut self, step: Step, outcome: Outcome, retry_at: Nanos) {
        if !matches!(step, Step::Write(_) | Step::Offsets) {
            self.busy = false;
        }
        if outcome == Outcome::Done {
            self.failures = 0;
        } else if outcome == Outcome::Retry {
            self.failures += 1;
            self.not_before = self.not_before.max(retry_at);
        }
        let Some(open) = &mut self.open else {
            return;
        };
        if outcome == Outcome::Retry {
            open.tries += 1;
            open.must_abort |= open.tries >= TRIES;
        }
        let state = match outcome {
            Outcome::Retry => State::Waiting,
            Outcome::Done | Outcome::Fatal => State::Done,
        };
        let is_done = outcome == Outcome::Done;
        match step {
            Step::FindCoordinator => self.found |= is_done,
            Step::FindGroup => self.found_group |= is_done,
            Step::AddPartitions => open.added |= is_done,
            Step::AddOffsets => open.added_offsets |= is_done,
            Step::Write(at) if is_done && !open.writes[at].batches.is_empty() => {
                open.writes[at].state = State::Waiting
            }
            Step::Write(at) => open.writes[at].state = state,
            Step::Offsets => open.offsets = state,
            Step::Init | Step::End(_) => {
                if outcome == Outcome::Fatal {
                    self.renews = step != Step::Init && open.spec.op % 2 == 0;
                    self.producer.take_if(|_| !self.renews);
                    self.open = None;
                }
                return;
            }
        }
        open.must_abort |= outcome == Outcome::Fatal;
    }

    /// Handles a lost request.
    pub fn on_lost(&mut self, step: Step, retry_at: Nanos) {
        if let Some(open) = &mut self.open {
            open.lost = true;
            open.must_abort |= matches!(step, Step::Write(_)) && open.spec.op % 2 == 1;
        }
        self.on_result(step, Outcome::Retry, retry_at);
    }

    /// Forgets the coordinator that this step was sent to.
    pub fn forget_coordinator(&mut self, step: Step) {
        match step {
            Step::Offsets => self.found_group = false,
            _ => self.found = false,
        }
    }

    /// Adopts a new producer id or epoch.
    pub fn on_init(&mut self, producer: Epoch) {
        self.producer = Some(producer);
        self.renews = false;
        self.sequences.clear();
    }

    /// Drops the queued transactions if the broker rejects their timeout.
    pub fn on_init_error(&mut self, error: i16) {
        if error == INVALID_TXN_TIMEOUT {
            self.waiting.clear();
        }
    }

    /// Completes the open transaction.
    pub fn on_end(&mut self, next: Option<Epoch>) {
        let Some(open) = self.open.take() else {
            return;
        };
        match next {
            Some(next) => self.on_init(next),
            None => self.renews = open.lost || open.must_abort,
        }
    }
}
