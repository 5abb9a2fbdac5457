//! A transactional producer, as Kafka's clients are one: one transaction after the other, what it asks next, and what an answer makes of it.
//!
//! | a transaction | asks | until |
//! |---|---|---|
//! | of a client without a producer id, or that needs another epoch | InitProducerId | it is given |
//! | of an older client | AddPartitionsToTxn | they are in it |
//! | | Produce, several at once | every batch was taken |
//! | with offsets | (AddOffsetsToTxn,) TxnOffsetCommit | they were taken |
//! | | EndTxn | it is answered |
//!
//! E1: what was lost or refused for now is asked again as it was; what is refused for good dooms the transaction: it is aborted.
//! E2: EndTxn leaves when nothing else is under way.
//! E3: who is fenced begins anew, as a client does that is started again.
//! E4: an older client keeps its epoch from one transaction to the next, so that a request that comes late may be taken for one of the next
//! transaction. It takes another epoch behind a transaction of which something was lost or refused.
//! E5: every other transaction is given up as soon as a batch of it is lost: it ends while that batch may be on its way still.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ottla_record::sequence_after;

use super::is_retriable;
use super::task::Parcel;
use crate::net::NodeId;
use crate::script::{Nanos, Place};
use crate::transactions::{Epoch, Of};

const INVALID_TXN_TIMEOUT: i16 = 50;

/// So often something of a transaction is tried before that is given up.
const TRIES: u32 = 20;

/// What it asks next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    FindCoordinator,
    FindGroup,
    Init,
    AddPartitions,
    /// The batches at this place of the transaction.
    Write(usize),
    AddOffsets,
    Offsets,
    End(bool),
}

/// What a transaction is to do.
#[derive(Clone, Debug)]
pub(crate) struct Terms {
    /// The operation's number.
    pub op: u32,
    pub id: Arc<str>,
    pub older: bool,
    pub timeout_ms: i32,
    /// One batch to each place: a request.
    pub writes: Vec<Vec<Place>>,
    pub records: u32,
    pub bytes: u32,
    pub offsets: Option<(Arc<str>, Vec<Place>)>,
    /// Its last batches wait until then, or its end (`ends_late`).
    pub pause: Nanos,
    /// Committed or aborted; none: it is left open.
    pub end: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Waiting,
    UnderWay,
    Done,
}

/// A request of batches.
#[derive(Clone, Debug)]
pub(crate) struct Write {
    /// What was not taken yet; made when it leaves first.
    pub parcels: Vec<Parcel>,
    /// The first request's number, once it was sent.
    pub first: Option<u64>,
    /// The leader and the partitions of its current request.
    pub to: (Option<NodeId>, Vec<Place>),
    state: State,
}

/// A transaction that goes on.
#[derive(Clone, Debug)]
pub(crate) struct Transaction {
    pub terms: Terms,
    pub writes: Vec<Write>,
    /// Batches that were made for it.
    pub batches: u16,
    added: bool,
    added_offsets: bool,
    offsets: State,
    /// When something left first that may be in it.
    begun: Option<Nanos>,
    doomed: bool,
    lost: bool,
    tries: u32,
}

enum Next {
    Ask(Step),
    /// Not before then.
    Wait(Nanos),
    /// For an answer.
    Nothing,
    /// It is left as it is.
    Leave,
}

impl Transaction {
    fn new(terms: Terms) -> Transaction {
        let writes = terms.writes.iter().map(|_| Write {
            parcels: Vec::new(),
            first: None,
            to: (None, Vec::new()),
            state: State::Waiting,
        });
        Transaction {
            writes: writes.collect(),
            offsets: match terms.offsets {
                Some(_) => State::Waiting,
                None => State::Done,
            },
            terms,
            batches: 0,
            added: false,
            added_offsets: false,
            begun: None,
            doomed: false,
            lost: false,
            tries: 0,
        }
    }

    fn next(&self, now: Nanos, found_group: bool) -> Next {
        let is = |state| move |write: &Write| write.state == state;
        let pause = self.begun.map_or(0, |begun| begun + self.terms.pause);
        let last = self.writes.len().saturating_sub(1);
        // Who asks for its group's offsets meanwhile has to wait.
        let ends_late = last == 0 || self.terms.offsets.is_some();
        if !self.doomed {
            if self.terms.older && !self.added {
                return Next::Ask(Step::AddPartitions);
            }
            match self.writes.iter().position(is(State::Waiting)) {
                Some(at) if at == last && !ends_late && pause > now => return Next::Wait(pause),
                Some(at) => return Next::Ask(Step::Write(at)),
                None => {}
            }
            if self.offsets == State::Waiting {
                return Next::Ask(
                    match (found_group, self.terms.older && !self.added_offsets) {
                        (false, _) => Step::FindGroup,
                        (true, true) => Step::AddOffsets,
                        (true, false) => Step::Offsets,
                    },
                );
            }
        }
        // E2.
        if self.offsets == State::UnderWay || self.writes.iter().any(is(State::UnderWay)) {
            return Next::Nothing;
        }
        match self.terms.end.filter(|_| self.begun.is_some()) {
            None => Next::Leave,
            Some(_) if self.doomed => Next::Ask(Step::End(false)),
            Some(_) if ends_late && pause > now => Next::Wait(pause),
            Some(commit) => Next::Ask(Step::End(commit)),
        }
    }
}

/// How a refusal is taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Said {
    Done,
    Again,
    Never,
}

impl Said {
    pub fn by(error: i16) -> Said {
        match error {
            0 => Said::Done,
            error if is_retriable(error) => Said::Again,
            _ => Said::Never,
        }
    }
}

/// See above.
#[derive(Clone, Debug, Default)]
pub(crate) struct Transactor {
    producer: Option<Epoch>,
    /// E4.
    renews: bool,
    sequences: BTreeMap<Place, i32>,
    waiting: VecDeque<Terms>,
    pub open: Option<Transaction>,
    /// Something is asked beside which nothing else is.
    busy: bool,
    found: bool,
    found_group: bool,
    pub not_before: Nanos,
    /// Steps that failed in a row.
    pub failures: u32,
    finishing: bool,
}

impl Transactor {
    /// Another transaction, behind those that wait.
    pub fn put(&mut self, terms: Terms) {
        self.waiting.push_back(terms);
    }

    /// What is open ends as soon as it can, and no other begins.
    pub fn finish(&mut self) {
        self.finishing = true;
        self.waiting.clear();
        if let Some(open) = &mut self.open {
            open.terms.pause = 0;
        }
    }

    /// Nothing is left to do.
    pub fn is_content(&self) -> bool {
        self.open.is_none() && self.waiting.is_empty() && !self.busy
    }

    /// When it wants to look at the clock.
    pub fn wake_at(&self, now: Nanos) -> Option<Nanos> {
        if self.busy || self.is_content() {
            return None;
        }
        let at = match &self.open {
            Some(open) if self.is_ready() => match open.next(now, self.found_group) {
                Next::Wait(until) => until,
                Next::Nothing => return None,
                Next::Ask(_) | Next::Leave => 0,
            },
            _ => 0,
        };
        Some(at.max(self.not_before))
    }

    /// It knows whom to ask, and as whom.
    fn is_ready(&self) -> bool {
        self.found && self.producer.is_some() && !self.renews
    }

    /// What to ask now.
    pub fn next(&mut self, now: Nanos) -> Option<Step> {
        while !self.busy && self.not_before <= now {
            if self.open.is_none() {
                self.open = Some(Transaction::new(self.waiting.pop_front()?));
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
                Next::Ask(step) => return Some(step),
                Next::Wait(_) | Next::Nothing => return None,
                Next::Leave => {
                    // Whoever leaves one open is gone, and another comes in his place.
                    if open.begun.is_some() {
                        self.producer = None;
                    }
                    self.open = None;
                }
            }
        }
        None
    }

    /// Of which transaction the next request is.
    pub fn of(&self, client: u32) -> Option<Of> {
        let open = self.open.as_ref()?;
        Some(Of {
            id: Arc::clone(&open.terms.id),
            producer: self.producer?,
            name: (client, open.terms.op),
        })
    }

    /// With whose epoch it goes on, where it does.
    pub fn known(&self) -> Option<Epoch> {
        self.producer.filter(|_| self.renews)
    }

    /// The sequence of a batch that is about to be sent for the first time.
    pub fn sequence(&mut self, place: Place, records: u32) -> i32 {
        let next = self.sequences.entry(place).or_insert(0);
        let sequence = *next;
        *next = sequence_after(sequence, records as i32);
        sequence
    }

    /// This step leaves.
    pub fn leaves(&mut self, now: Nanos, step: Step) {
        let Some(open) = &mut self.open else {
            return;
        };
        match step {
            Step::FindCoordinator | Step::FindGroup | Step::Init => {}
            _ => {
                open.begun.get_or_insert(now);
            }
        }
        match step {
            Step::Write(at) => open.writes[at].state = State::UnderWay,
            Step::Offsets => open.offsets = State::UnderWay,
            _ => self.busy = true,
        }
    }

    /// A step was done, or refused; for now, so that it is tried again at that time.
    pub fn ended(&mut self, step: Step, said: Said, again: Nanos) {
        if !matches!(step, Step::Write(_) | Step::Offsets) {
            self.busy = false;
        }
        if said == Said::Done {
            self.failures = 0;
        } else if said == Said::Again {
            self.failures += 1;
            self.not_before = self.not_before.max(again);
        }
        let Some(open) = &mut self.open else {
            return;
        };
        if said == Said::Again {
            open.tries += 1;
            open.doomed |= open.tries >= TRIES;
        }
        let state = match said {
            Said::Again => State::Waiting,
            Said::Done | Said::Never => State::Done,
        };
        let is_done = said == Said::Done;
        match step {
            Step::FindCoordinator => self.found |= is_done,
            Step::FindGroup => self.found_group |= is_done,
            Step::AddPartitions => open.added |= is_done,
            Step::AddOffsets => open.added_offsets |= is_done,
            Step::Write(at) if is_done && !open.writes[at].parcels.is_empty() => {
                open.writes[at].state = State::Waiting
            }
            Step::Write(at) => open.writes[at].state = state,
            Step::Offsets => open.offsets = state,
            // E3.
            Step::Init | Step::End(_) => {
                if said == Said::Never {
                    self.producer = None;
                    self.renews = false;
                    self.open = None;
                }
                return;
            }
        }
        open.doomed |= said == Said::Never;
    }

    /// A step was lost, and is taken again at that time.
    pub fn lost(&mut self, step: Step, again: Nanos) {
        if let Some(open) = &mut self.open {
            open.lost = true;
            open.doomed |= matches!(step, Step::Write(_)) && open.terms.op % 2 == 1;
        }
        self.ended(step, Said::Again, again);
    }

    /// The coordinator is to be looked for again.
    pub fn gone(&mut self, step: Step) {
        match step {
            Step::AddOffsets | Step::Offsets => self.found_group = false,
            _ => self.found = false,
        }
    }

    /// It was given a producer id, or another epoch.
    pub fn on_init(&mut self, producer: Epoch) {
        self.producer = Some(producer);
        self.renews = false;
        self.sequences.clear();
    }

    /// Its timeout is none that the node takes.
    pub fn refused_timeout(&mut self, error: i16) {
        if error == INVALID_TXN_TIMEOUT {
            self.waiting.clear();
        }
    }

    /// Its transaction is over.
    pub fn on_end(&mut self, next: Option<Epoch>) {
        let Some(open) = self.open.take() else {
            return;
        };
        match next {
            Some(next) => self.on_init(next),
            None => self.renews = open.lost || open.doomed,
        }
    }
}
