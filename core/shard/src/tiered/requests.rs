//! The operations that tiering has in flight, the bound on them, their backoff and their errors.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ottla_log::remote::RemoteProduct;
use ottla_machine::{Effect, Emit, Level, Op, StoreOp, StoreOutput, StoreResult, Time};
use ottla_metadata::config::StaticConfig;

use crate::state::operations::OpKind;
use crate::{PartitionId, ShardEffects, limits};

/// The broker's settings for tiering.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TaskSettings {
    pub interval_ms: i64,
    pub backoff_ms: i64,
    pub max_backoff_ms: i64,
    /// The number of partitions that upload concurrently.
    pub uploads: usize,
    /// `follower.fetch.last.tiered.offset.enable`.
    pub followers_skip_uploaded: bool,
}

impl TaskSettings {
    pub fn of(config: &StaticConfig) -> TaskSettings {
        let chunks = config.integer("remote.log.manager.copier.thread.pool.size") as usize;
        TaskSettings {
            interval_ms: config.integer("remote.log.manager.task.interval.ms"),
            backoff_ms: config.integer("remote.log.manager.task.retry.backoff.ms"),
            max_backoff_ms: config.integer("remote.log.manager.task.retry.backoff.max.ms"),
            uploads: (chunks / limits::CHUNKS_PER_UPLOAD).max(1),
            followers_skip_uploaded: config.is("follower.fetch.last.tiered.offset.enable"),
        }
    }
}

/// The recipient of an operation's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Caller {
    Tier(PartitionId),
    Upload(PartitionId),
    Purge(PartitionId),
    Identity,
}

/// The result of an operation. An error is a complete message.
#[derive(Clone, Debug)]
pub(crate) enum Completion {
    Store(Result<StoreOutput, String>),
    Read(Result<Bytes, String>),
    Job(Result<RemoteProduct, String>),
}

#[derive(Clone, Debug)]
struct Request {
    caller: Caller,
    /// The start of its error message.
    what: String,
    /// The key of a read that has not been repeated yet.
    repeatable: Option<String>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Requests {
    last: u64,
    in_flight: BTreeMap<u64, Request>,
    /// The number of those that are not part of an upload.
    control: usize,
    /// The recent warnings, and the time at which they may be repeated.
    warned: (BTreeSet<String>, Time),
    /// When the store last completed an operation.
    pub succeeded_at: Time,
    pub errors: u64,
    pub uploaded_bytes: u64,
}

impl Requests {
    /// Whether a partition may read or write a manifest, or list or delete objects.
    pub fn has_capacity(&self) -> bool {
        self.control < limits::CONTROL_REQUESTS
    }

    pub fn begin(&mut self, caller: Caller) -> Op {
        self.begin_as(caller, String::new(), None)
    }

    fn begin_as(&mut self, caller: Caller, what: String, repeatable: Option<String>) -> Op {
        self.last += 1;
        self.control += usize::from(!matches!(caller, Caller::Upload(_)));
        let request = Request {
            caller,
            what,
            repeatable,
        };
        self.in_flight.insert(self.last, request);
        OpKind::Tiering.owner().op(self.last)
    }

    /// Issues a store operation, and returns its number.
    pub fn store(&mut self, caller: Caller, what: StoreOp, fx: &mut ShardEffects) -> u64 {
        let failure = format!("cannot {} {}", what.verb(), what.key());
        let read = matches!(what, StoreOp::Get(_)).then(|| what.key().to_owned());
        let op = self.begin_as(caller, failure, read);
        fx.push(Effect::Store(op, what));
        op.seq
    }

    pub fn is_repeatable(&self, number: u64) -> bool {
        self.in_flight[&number].repeatable.is_some()
    }

    /// Issues a read again whose result was withheld from its caller.
    pub fn repeat(&mut self, number: u64, fx: &mut ShardEffects) {
        let request = self.in_flight.get_mut(&number);
        let key = request.and_then(|it| it.repeatable.take());
        let get = StoreOp::Get(key.expect("a read is held only once"));
        fx.push(Effect::Store(OpKind::Tiering.owner().op(number), get));
    }

    pub fn caller(&self, number: u64) -> Caller {
        self.in_flight[&number].caller
    }

    pub fn describe(&self, number: u64, result: StoreResult) -> Completion {
        let what = &self.in_flight[&number].what;
        Completion::Store(result.map_err(|fault| format!("{what} in the object store: {fault}")))
    }

    pub fn complete(&mut self, number: u64) -> Caller {
        let request = self.in_flight.remove(&number);
        let caller = request.expect("an operation completes once").caller;
        self.control -= usize::from(!matches!(caller, Caller::Upload(_)));
        caller
    }

    /// Counts and logs an error. An outage affects every partition, so the log gets only a sample.
    pub fn report(&mut self, now: Time, text: String, fx: &mut ShardEffects) {
        self.errors += 1;
        if self.warned.1 <= now {
            self.warned = (BTreeSet::new(), now.after_ms(limits::STORE_WARNINGS_MS));
        }
        if self.warned.0.len() < limits::STORE_WARNINGS && self.warned.0.insert(text.clone()) {
            fx.note(Level::Warn, text);
        }
    }

    /// Whether this caller has an operation in flight.
    pub fn has_caller(&self, caller: Caller) -> bool {
        self.in_flight.values().any(|it| it.caller == caller)
    }

    pub fn check(&self) {
        let callers = self.in_flight.values().map(|it| it.caller);
        let control = callers.filter(|it| !matches!(it, Caller::Upload(_)));
        assert_eq!(
            self.control,
            control.count(),
            "tiering miscounts its requests"
        );
    }
}

/// An exponential backoff.
#[derive(Clone, Debug, Default)]
pub(super) struct Backoff {
    pub until: Time,
    last_ms: i64,
}

impl Backoff {
    pub fn extend(&mut self, now: Time, settings: &TaskSettings) {
        let doubled = self.last_ms.saturating_mul(2).max(settings.backoff_ms);
        self.last_ms = doubled.min(settings.max_backoff_ms);
        self.until = now.after_ms(self.last_ms);
    }

    pub fn reset(&mut self) {
        self.last_ms = 0;
    }
}
