//! One type for all kinds of coordinator. It forwards each call to the partition's runtime.

use ottla_coordinator as group;
use ottla_coordinator::share::{self, ShareStates};
use ottla_coordinator::transaction::{self, Transactions};
use ottla_coordinator::{Groups, Timer};
use ottla_machine::{Cause, Emit, Entry, Now, Offset, ProducerId, Ticket, Time};
use ottla_protocol::{DecodeError, ErrorCode};
use ottla_replicated::{AppendRejection, CommitOutcome, Runtime, StepOutcome};

use super::kind::{CoordinatorCall, CoordinatorKind, LogRecord, TermStart};
use super::log::CoordinatorLog;
use crate::state::settings::{GROUPS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use crate::{Answer, ShardEffects};

/// A request to a coordinator.
#[derive(Clone, Debug)]
pub(crate) enum CoordinatorRequest {
    Group(group::Request),
    Transaction(transaction::Request),
    ShareState(share::Request),
}

impl CoordinatorRequest {
    /// The error response for this request.
    pub fn error_response(&self, error: ErrorCode) -> Answer {
        match self {
            CoordinatorRequest::Group(_) => Groups::error_response(error),
            CoordinatorRequest::Transaction(_) => Transactions::error_response(error),
            CoordinatorRequest::ShareState(_) => ShareStates::error_response(error),
        }
    }
}

/// A coordinator's responses, and its calls.
#[derive(Default)]
pub(crate) struct CoordinatorOutput {
    pub answers: Vec<(Ticket, Answer)>,
    pub calls: Vec<CoordinatorCall>,
}

/// The runtime of a coordinator.
#[derive(Clone)]
pub(crate) enum CoordinatorRuntime {
    Groups(Box<TypedRuntime<Groups>>),
    Transactions(Box<TypedRuntime<Transactions>>),
    ShareStates(Box<TypedRuntime<ShareStates>>),
}

/// One runtime, with the read-only inputs of its leader term once that has started.
#[derive(Clone)]
pub(crate) struct TypedRuntime<T: CoordinatorKind> {
    runtime: Runtime<T>,
    view: Option<Box<T::View>>,
}

macro_rules! each {
    ($runtime:expr, $it:ident => $what:expr) => {
        match $runtime {
            CoordinatorRuntime::Groups($it) => $what,
            CoordinatorRuntime::Transactions($it) => $what,
            CoordinatorRuntime::ShareStates($it) => $what,
        }
    };
}

impl CoordinatorRuntime {
    /// Creates the coordinator for a topic's partition, positioned at `start`.
    pub fn of_topic(topic: &str, start: Offset) -> Option<CoordinatorRuntime> {
        match topic {
            GROUPS_TOPIC => Some(CoordinatorRuntime::Groups(Box::new(TypedRuntime::new(
                Groups::new(),
                start,
            )))),
            TRANSACTIONS_TOPIC => Some(CoordinatorRuntime::Transactions(Box::new(
                TypedRuntime::new(Transactions::new(), start),
            ))),
            SHARE_STATE_TOPIC => Some(CoordinatorRuntime::ShareStates(Box::new(
                TypedRuntime::new(ShareStates::new(), start),
            ))),
            _ => None,
        }
    }

    /// The groups, if it has groups.
    pub fn groups(&self) -> Option<&Groups> {
        match self {
            CoordinatorRuntime::Groups(it) => Some(it.runtime.state()),
            _ => None,
        }
    }

    /// The transactions, if it has transactions.
    pub fn transactions(&self) -> Option<&Transactions> {
        match self {
            CoordinatorRuntime::Transactions(it) => Some(it.runtime.state()),
            _ => None,
        }
    }

    /// The share partitions, if it is a share coordinator.
    pub fn share_states(&self) -> Option<&ShareStates> {
        match self {
            CoordinatorRuntime::ShareStates(it) => Some(it.runtime.state()),
            _ => None,
        }
    }

    pub fn end_offset(&self) -> Offset {
        each!(self, it => it.runtime.end_offset())
    }

    pub fn high_watermark(&self) -> Offset {
        each!(self, it => it.runtime.high_watermark())
    }

    pub fn deadline(&self) -> Option<Time> {
        each!(self, it => it.runtime.deadline())
    }

    pub fn waiting(&self) -> Vec<Ticket> {
        each!(self, it => it.runtime.waiting())
    }

    pub fn check(&self) {
        each!(self, it => it.runtime.check());
    }

    /// Panics if the soft state or the timers of a leader term contradict the hard state.
    pub fn check_term(&self) {
        each!(self, it => if let Some((soft, timers)) = it.runtime.term() {
            it.runtime.state().check_term(soft, timers);
        });
    }

    /// Whether it loads without a record that is intact, but that it cannot decode. A partly known
    /// transaction could end with the wrong outcome.
    pub fn skips_unreadable_records(&self) -> bool {
        !matches!(self, CoordinatorRuntime::Transactions(_))
    }

    /// The error response for this kind of coordinator.
    pub fn error_response(&self, error: ErrorCode) -> Answer {
        match self {
            CoordinatorRuntime::Groups(_) => Groups::error_response(error),
            CoordinatorRuntime::Transactions(_) => Transactions::error_response(error),
            CoordinatorRuntime::ShareStates(_) => ShareStates::error_response(error),
        }
    }

    /// Applies a record of its log.
    pub fn load(
        &mut self,
        offset: Offset,
        producer: Option<(ProducerId, i16)>,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), DecodeError> {
        each!(self, it => it.load(offset, producer, key, value))
    }

    /// Applies a transaction marker of its log.
    pub fn load_marker(&mut self, offset: Offset, producer: (ProducerId, i16), commit: bool) {
        each!(self, it => it.runtime.load(offset, Entry::Marker { producer, commit }));
    }

    /// Records that its log is read up to `end`.
    pub fn skip(&mut self, end: Offset) {
        each!(self, it => it.runtime.skip(end));
    }

    /// Starts serving, after its log is read to the end.
    pub fn begin(&mut self, now: Now, term: TermStart<'_>) -> CoordinatorOutput {
        each!(self, it => it.begin(now, term))
    }

    /// Stops the coordinator and returns the waiting tickets.
    pub fn end(&mut self) -> Vec<Ticket> {
        each!(self, it => it.runtime.end())
    }

    /// Handles a request.
    pub fn on_request(
        &mut self,
        now: Now,
        ticket: Ticket,
        request: CoordinatorRequest,
        log: &mut CoordinatorLog<'_>,
        fx: &mut ShardEffects,
    ) -> CoordinatorOutput {
        match (self, request) {
            (CoordinatorRuntime::Groups(it), CoordinatorRequest::Group(request)) => {
                it.step(now, Cause::Request(ticket, request), log, fx)
            }
            (CoordinatorRuntime::Transactions(it), CoordinatorRequest::Transaction(request)) => {
                it.step(now, Cause::Request(ticket, request), log, fx)
            }
            (CoordinatorRuntime::ShareStates(it), CoordinatorRequest::ShareState(request)) => {
                it.step(now, Cause::Request(ticket, request), log, fx)
            }
            (runtime, _) => CoordinatorOutput {
                answers: vec![(ticket, runtime.error_response(ErrorCode::NotCoordinator))],
                calls: Vec::new(),
            },
        }
    }

    /// Runs its expired timers.
    pub fn on_time(
        &mut self,
        now: Now,
        log: &mut CoordinatorLog<'_>,
        fx: &mut ShardEffects,
    ) -> CoordinatorOutput {
        each!(self, it => it.on_time(now, log, fx))
    }

    /// Handles a topic deletion.
    pub fn on_topic_deleted(
        &mut self,
        now: Now,
        log: &mut CoordinatorLog<'_>,
        fx: &mut ShardEffects,
    ) -> CoordinatorOutput {
        each!(self, it => it.step(now, Cause::ViewChanged, log, fx))
    }

    /// Runs the expiration check now.
    pub fn expire(
        &mut self,
        now: Now,
        log: &mut CoordinatorLog<'_>,
        fx: &mut ShardEffects,
    ) -> CoordinatorOutput {
        match self {
            CoordinatorRuntime::Groups(it) => {
                it.step(now, Cause::Expired(Timer::ForcedExpiry), log, fx)
            }
            CoordinatorRuntime::Transactions(it) => {
                it.step(now, Cause::Expired(transaction::Timer::Expiry), log, fx)
            }
            CoordinatorRuntime::ShareStates(_) => CoordinatorOutput::default(),
        }
    }

    /// Handles a call that has completed.
    pub fn on_returned(
        &mut self,
        now: Now,
        call: CoordinatorCall,
        log: &mut CoordinatorLog<'_>,
        fx: &mut ShardEffects,
    ) -> CoordinatorOutput {
        match (self, call) {
            (CoordinatorRuntime::Transactions(it), CoordinatorCall::Markers(markers)) => {
                it.step(now, Cause::Returned(markers), log, fx)
            }
            (CoordinatorRuntime::Groups(it), CoordinatorCall::ShareState(call)) => {
                it.step(now, Cause::Returned(call), log, fx)
            }
            _ => CoordinatorOutput::default(),
        }
    }

    /// Releases the output whose records are below the high watermark.
    pub fn on_high_watermark(&mut self, high_watermark: Offset) -> CoordinatorOutput {
        each!(self, it => committed(it.runtime.on_high_watermark(high_watermark)))
    }
}

impl<T: CoordinatorKind> TypedRuntime<T> {
    fn new(state: T, start: Offset) -> TypedRuntime<T> {
        TypedRuntime {
            runtime: Runtime::new(state, start),
            view: None,
        }
    }

    fn load(
        &mut self,
        offset: Offset,
        producer: Option<(ProducerId, i16)>,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), DecodeError> {
        let record = &T::Record::decode(key, value)?;
        let entry = Entry::Record { producer, record };
        self.runtime.load(offset, entry);
        Ok(())
    }

    fn begin(&mut self, now: Now, term: TermStart<'_>) -> CoordinatorOutput {
        let view = T::view(term);
        let begun = committed(self.runtime.begin(now, &view));
        self.view = Some(Box::new(view));
        begun
    }

    fn step(
        &mut self,
        now: Now,
        cause: Cause<T>,
        log: &mut CoordinatorLog<'_>,
        fx: &mut impl Emit,
    ) -> CoordinatorOutput {
        let TypedRuntime { runtime, view } = self;
        let view = view
            .as_mut()
            .expect("only an active coordinator is stepped");
        T::set_image(view, log.image.clone());
        let stepped = runtime.step(now, view, cause, log, fx);
        outcome(stepped, runtime.due_calls())
    }

    fn on_time(
        &mut self,
        now: Now,
        log: &mut CoordinatorLog<'_>,
        fx: &mut impl Emit,
    ) -> CoordinatorOutput {
        let TypedRuntime { runtime, view } = self;
        let view = view
            .as_mut()
            .expect("only an active coordinator is stepped");
        T::set_image(view, log.image.clone());
        let stepped = runtime.on_time(now, view, log, fx);
        outcome(stepped, runtime.due_calls())
    }
}

fn outcome<T: CoordinatorKind>(outcome: StepOutcome<T>, calls: Vec<T::Call>) -> CoordinatorOutput {
    let replies = outcome.replies.into_iter();
    let replies = replies.map(|(ticket, response)| (ticket, T::answer(response)));
    let refused = outcome.refused.into_iter().map(|(ticket, why)| {
        let error = match why {
            AppendRejection::NotLeader => ErrorCode::NotCoordinator,
            AppendRejection::TooLarge => ErrorCode::MessageTooLarge,
            AppendRejection::Full => ErrorCode::CoordinatorNotAvailable,
        };
        (ticket, T::error_response(error))
    });
    CoordinatorOutput {
        answers: replies.chain(refused).collect(),
        calls: calls.into_iter().map(T::call).collect(),
    }
}

fn committed<T: CoordinatorKind>(outcome: CommitOutcome<T>) -> CoordinatorOutput {
    let answers = outcome.replies.into_iter();
    CoordinatorOutput {
        answers: answers
            .map(|(ticket, response)| (ticket, T::answer(response)))
            .collect(),
        calls: outcome.calls.into_iter().map(T::call).collect(),
    }
}
