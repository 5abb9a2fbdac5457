//! One type for both kinds of coordinator. It forwards each call to the group or transaction
//! runtime of the partition.

use ottla_coordinator as group;
use ottla_coordinator::transaction::{self, Markers, Transactions};
use ottla_coordinator::{Groups, Timer};
use ottla_machine::{Cause, Effects, Emit, Entry, Now, Offset, ProducerId, Ticket, Time};
use ottla_protocol::{DecodeError, ErrorCode};
use ottla_replicated::{AppendRejection, CommitOutcome, Runtime};

use crate::coordinator::log::CoordinatorLog;
use crate::coordinator::tenant::{Begin, Stored, Tenant};
use crate::settings::{GROUPS_TOPIC, TRANSACTIONS_TOPIC};
use crate::{Answer, PartitionCall, Shard};

/// What a coordinator is asked.
#[derive(Clone, Debug)]
pub(crate) enum Request {
    Group(group::Request),
    Transaction(transaction::Request),
}

impl Request {
    /// The error response for this request.
    pub fn refusal(&self, error: ErrorCode) -> Answer {
        match self {
            Request::Group(_) => Groups::refusal(error),
            Request::Transaction(_) => Transactions::refusal(error),
        }
    }
}

/// What came of it: answers, and what is to be done elsewhere.
#[derive(Default)]
pub(crate) struct Outcome {
    pub answers: Vec<(Ticket, Answer)>,
    pub calls: Vec<PartitionCall>,
}

/// See above.
#[derive(Clone)]
pub(crate) enum Hosted {
    Groups(Box<Host<Groups>>),
    Transactions(Box<Host<Transactions>>),
}

/// One runtime, with what it looks at while it decides.
#[derive(Clone)]
pub(crate) struct Host<T: Tenant> {
    runtime: Runtime<T>,
    view: Option<Box<T::View>>,
}

macro_rules! each {
    ($hosted:expr, $host:ident => $what:expr) => {
        match $hosted {
            Hosted::Groups($host) => $what,
            Hosted::Transactions($host) => $what,
        }
    };
}

impl Hosted {
    /// Creates the coordinator for a topic's partition, positioned at `start`.
    pub fn of_topic(topic: &str, start: Offset) -> Option<Hosted> {
        match topic {
            GROUPS_TOPIC => Some(Hosted::Groups(Box::new(Host::new(Groups::new(), start)))),
            TRANSACTIONS_TOPIC => Some(Hosted::Transactions(Box::new(Host::new(
                Transactions::new(),
                start,
            )))),
            _ => None,
        }
    }

    /// The groups, if it has groups.
    pub fn groups(&self) -> Option<&Groups> {
        match self {
            Hosted::Groups(host) => Some(host.runtime.state()),
            Hosted::Transactions(_) => None,
        }
    }

    /// The transactions, if it has transactions.
    pub fn transactions(&self) -> Option<&Transactions> {
        match self {
            Hosted::Transactions(host) => Some(host.runtime.state()),
            Hosted::Groups(_) => None,
        }
    }

    pub fn end_offset(&self) -> Offset {
        each!(self, host => host.runtime.end_offset())
    }

    pub fn deadline(&self) -> Option<Time> {
        each!(self, host => host.runtime.deadline())
    }

    pub fn waiting(&self) -> Vec<Ticket> {
        each!(self, host => host.runtime.waiting())
    }

    pub fn check(&self) {
        each!(self, host => host.runtime.check());
    }

    /// Whether a corrupt batch loses only its own records. A lost offset is committed again, but a
    /// partly known transaction could end with the wrong outcome.
    pub fn bears_damage(&self) -> bool {
        matches!(self, Hosted::Groups(_))
    }

    /// The error response for this kind of coordinator.
    pub fn refusal(&self, error: ErrorCode) -> Answer {
        match self {
            Hosted::Groups(_) => Groups::refusal(error),
            Hosted::Transactions(_) => Transactions::refusal(error),
        }
    }

    /// Takes a record of its log in.
    pub fn load(
        &mut self,
        offset: Offset,
        producer: Option<(ProducerId, i16)>,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), DecodeError> {
        each!(self, host => host.load(offset, producer, key, value))
    }

    /// Takes the end of a transaction in its log in.
    pub fn load_marker(&mut self, offset: Offset, producer: (ProducerId, i16), commit: bool) {
        each!(self, host => host.runtime.load(offset, Entry::Marker { producer, commit }));
    }

    /// Its log is read to here.
    pub fn skip(&mut self, end: Offset) {
        each!(self, host => host.runtime.skip(end));
    }

    /// Its log is read to the end: it decides from now on.
    pub fn begin(&mut self, now: Now, begin: Begin<'_>) -> Outcome {
        each!(self, host => host.begin(now, begin))
    }

    /// Stops the coordinator and returns the waiting tickets.
    pub fn end(&mut self) -> Vec<Ticket> {
        each!(self, host => host.runtime.end())
    }

    /// Handles a request.
    pub fn on_request(
        &mut self,
        now: Now,
        ticket: Ticket,
        request: Request,
        log: &mut CoordinatorLog<'_>,
        fx: &mut Effects<Shard>,
    ) -> Outcome {
        match (self, request) {
            (Hosted::Groups(host), Request::Group(request)) => {
                host.step(now, Cause::Request(ticket, request), log, fx)
            }
            (Hosted::Transactions(host), Request::Transaction(request)) => {
                host.step(now, Cause::Request(ticket, request), log, fx)
            }
            (hosted, _) => Outcome {
                answers: vec![(ticket, hosted.refusal(ErrorCode::NotCoordinator))],
                calls: Vec::new(),
            },
        }
    }

    /// Deadlines have come.
    pub fn on_time(
        &mut self,
        now: Now,
        log: &mut CoordinatorLog<'_>,
        fx: &mut Effects<Shard>,
    ) -> Outcome {
        each!(self, host => host.on_time(now, log, fx))
    }

    /// Handles a topic deletion.
    pub fn on_topic_deleted(
        &mut self,
        now: Now,
        log: &mut CoordinatorLog<'_>,
        fx: &mut Effects<Shard>,
    ) -> Outcome {
        each!(self, host => host.step(now, Cause::ViewChanged, log, fx))
    }

    /// Runs the expiration check now.
    pub fn expire(
        &mut self,
        now: Now,
        log: &mut CoordinatorLog<'_>,
        fx: &mut Effects<Shard>,
    ) -> Outcome {
        match self {
            Hosted::Groups(host) => host.step(now, Cause::Expired(Timer::Expiry), log, fx),
            Hosted::Transactions(host) => {
                host.step(now, Cause::Expired(transaction::Timer::Expiry), log, fx)
            }
        }
    }

    /// Every partition of a transaction has its marker.
    pub fn on_marked(
        &mut self,
        now: Now,
        markers: Markers,
        log: &mut CoordinatorLog<'_>,
        fx: &mut Effects<Shard>,
    ) -> Outcome {
        match self {
            Hosted::Transactions(host) => host.step(now, Cause::Returned(markers), log, fx),
            Hosted::Groups(_) => Outcome::default(),
        }
    }

    /// The high watermark of its log has moved.
    pub fn on_high_watermark(&mut self, high_watermark: Offset) -> Outcome {
        each!(self, host => passed(host.runtime.on_high_watermark(high_watermark)))
    }
}

impl<T: Tenant> Host<T> {
    fn new(state: T, start: Offset) -> Host<T> {
        Host {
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

    fn begin(&mut self, now: Now, begin: Begin<'_>) -> Outcome {
        let view = T::view(begin);
        let begun = passed(self.runtime.begin(now, &view));
        self.view = Some(Box::new(view));
        begun
    }

    fn step(
        &mut self,
        now: Now,
        cause: Cause<T>,
        log: &mut CoordinatorLog<'_>,
        fx: &mut impl Emit,
    ) -> Outcome {
        let Host { runtime, view } = self;
        let view = view.as_mut().expect("O3: who is asked has begun");
        T::look(view, log.image.clone());
        outcome(runtime.step(now, view, cause, log, fx))
    }

    fn on_time(&mut self, now: Now, log: &mut CoordinatorLog<'_>, fx: &mut impl Emit) -> Outcome {
        let Host { runtime, view } = self;
        let view = view.as_mut().expect("O3: who is asked has begun");
        T::look(view, log.image.clone());
        outcome(runtime.on_time(now, view, log, fx))
    }
}

fn outcome<T: Tenant>(outcome: ottla_replicated::StepOutcome<T>) -> Outcome {
    let replies = outcome.replies.into_iter();
    let replies = replies.map(|(ticket, response)| (ticket, T::answer(response)));
    let refused = outcome.refused.into_iter().map(|(ticket, why)| {
        let error = match why {
            AppendRejection::NotLeader => ErrorCode::NotCoordinator,
            AppendRejection::TooLarge => ErrorCode::MessageTooLarge,
            AppendRejection::Full => ErrorCode::CoordinatorNotAvailable,
        };
        (ticket, T::refusal(error))
    });
    Outcome {
        answers: replies.chain(refused).collect(),
        calls: Vec::new(),
    }
}

fn passed<T: Tenant>(passed: CommitOutcome<T>) -> Outcome {
    let answers = passed.replies.into_iter();
    Outcome {
        answers: answers
            .map(|(ticket, response)| (ticket, T::answer(response)))
            .collect(),
        calls: passed.calls.into_iter().map(T::call).collect(),
    }
}
