//! The transactions of a producer. At most one request to a coordinator is in flight, and each is
//! retried until it gets a definite response. The caller decides how long to wait.
//!
//! | phase | event | next |
//! |---|---|---|
//! | Initializing | InitProducerId succeeds | Ready |
//! | Initializing | the same, while an aborted Produce request may still arrive | Fencing |
//! | Fencing | an empty transaction in those partitions is aborted | Ready, or Initializing |
//! | Ready | `begin` | Open |
//! | Open | `commit` | Preparing |
//! | Preparing | the records and offsets are stored | Committing |
//! | Open, Preparing | `abort`, or a batch or request fails for good | Aborting |
//! | Committing | EndTxn succeeds | Ready, or Initializing |
//! | Committing | EndTxn is rejected, and no attempt can have succeeded | Aborting |
//! | Aborting | EndTxn ends | Ready, or Initializing |
//! | any | the producer is fenced, or a commit's outcome cannot be learned | Failed |
//!
//! With transaction version 2 (KIP-890), the coordinator bumps the epoch after every transaction.
//! With version 1, a request that timed out could arrive during the next transaction
//! (KAFKA-17754). The producer then bumps the epoch itself, by initializing again. A partition
//! learns the new epoch only from a marker, which is what Fencing writes.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_machine::{plant, quoted, sometimes};
use ottla_protocol::{ApiKey, ErrorCode};

use super::queue::{Identity, Queue};
use super::transaction_requests::{self as requests, FIRST_WITH_TOPIC_IDS, Step};
use crate::backoff::Backoff;
use crate::cluster::{Cluster, Confirmation, Key, Lane, Presence, Response};
use crate::context::Context;
use crate::error::{Error, ErrorKind, Outcome, Recovery};
use crate::offsets::{GroupOffsets, TopicPartition};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Initializing,
    Fencing,
    Ready,
    Open,
    Preparing,
    Committing,
    Aborting,
    Failed,
}

#[derive(Debug)]
pub(super) struct Transactions {
    id: Arc<str>,
    phase: Phase,
    identity: Identity,
    pub(super) is_v2: bool,
    /// Whether a delayed request of this epoch may still arrive.
    is_tainted: bool,
    /// The partitions at which a Produce request without a response may still arrive.
    pub(super) unanswered: BTreeSet<TopicPartition>,
    in_flight: Option<(Key, Step)>,
    backoff: Backoff,
    current: Transaction,
    /// The error of every later call, in the phase `Failed`.
    fatal: Option<Error>,
}

/// The current transaction, or the last one.
#[derive(Debug, Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "independent facts of the application and the coordinator; `Phase` is the state"
)]
struct Transaction {
    /// Whether the application has begun it and not yet committed or aborted it.
    is_held: bool,
    /// Whether the coordinator may know of it.
    is_started: bool,
    added: BTreeSet<TopicPartition>,
    to_add: BTreeSet<TopicPartition>,
    /// The offsets that are still to be stored.
    offsets: Option<GroupOffsets>,
    confirmation: Confirmation,
    has_group: bool,
    /// Whether an EndTxn request may have committed it.
    may_be_committed: bool,
    /// Whether it has committed, or else the reason it cannot.
    result: Option<Result<(), Error>>,
}

/// Names the usual cause of the errors that follow an abort by the coordinator.
pub(super) fn explain(error: &Error) -> Error {
    let what = "the transaction may have taken longer than transaction.timeout.ms";
    match error.is_any(&[ErrorCode::InvalidTxnState, ErrorCode::InvalidProducerEpoch]) {
        true => error.clone().within(what),
        false => error.clone(),
    }
}

/// The recovery after an error in an open transaction. As in Java, a denied topic or group only
/// aborts it, but a producer that may not use its transactional id cannot even abort.
pub(super) fn recovery(error: &Error) -> Recovery {
    let fatal = [
        ErrorCode::TransactionalIdAuthorizationFailed,
        ErrorCode::ClusterAuthorizationFailed,
    ];
    match error.is_any(&fatal) {
        true => Recovery::Fatal,
        false => Recovery::Abort,
    }
}

impl Transactions {
    pub(super) fn new(id: Arc<str>) -> Transactions {
        Transactions {
            id,
            phase: Phase::Initializing,
            identity: Identity::NONE,
            is_v2: false,
            is_tainted: false,
            unanswered: BTreeSet::new(),
            in_flight: None,
            backoff: Backoff::default(),
            current: Transaction::default(),
            fatal: None,
        }
    }

    pub(super) fn state(&self) -> &'static str {
        match self.phase {
            Phase::Initializing => "initializing",
            Phase::Ready => "ready",
            Phase::Open => "in a transaction",
            Phase::Preparing | Phase::Committing => "committing",
            Phase::Aborting | Phase::Fencing => "aborting",
            Phase::Failed => "failed",
        }
    }

    pub(super) fn waiting(&self, cluster: &Cluster) -> Option<String> {
        let key = Key::Transaction(self.id.clone());
        let lookup = || cluster.why_no_coordinator(&key);
        let response = || {
            self.in_flight
                .as_ref()
                .map(|_| "waiting for the coordinator".into())
        };
        self.backoff.reason().or_else(lookup).or_else(response)
    }

    /// The reason the current transaction cannot commit.
    pub(super) fn failure(&self) -> Option<&Error> {
        let result = self.current.result.as_ref();
        self.fatal
            .as_ref()
            .or(result.and_then(|it| it.as_ref().err()))
    }

    /// Whether the transaction has yet to commit offsets of a topic.
    pub(super) fn uses(&self, topic: &str) -> bool {
        let mut all = self.current.offsets.iter().flat_map(|it| &it.offsets);
        self.phase == Phase::Preparing && all.any(|it| *it.partition.topic == *topic)
    }

    pub(super) fn is_held(&self) -> bool {
        self.current.is_held
    }

    /// Whether queued batches must fail instead of being sent.
    pub(super) fn is_doomed(&self) -> bool {
        matches!(self.phase, Phase::Aborting | Phase::Failed)
    }

    /// Whether no transaction is open or ending.
    pub(super) fn is_idle(&self) -> bool {
        matches!(
            self.phase,
            Phase::Initializing | Phase::Ready | Phase::Failed
        )
    }

    /// Fails unless the application may send records.
    #[inline]
    pub(super) fn check_open(&self) -> Result<(), Error> {
        match self.failure() {
            _ if self.phase == Phase::Open => Ok(()),
            Some(error) if self.current.is_held || self.phase == Phase::Failed => {
                Err(error.clone().with_outcome(Outcome::NotWritten))
            }
            _ => Err(Error::invalid(
                "the producer has a transactional.id, so it can send only inside a transaction",
            )),
        }
    }

    pub(super) fn begin(&mut self) -> Result<bool, Error> {
        match self.phase {
            Phase::Failed => self.check_open().map(|()| false),
            _ if self.current.is_held => Err(Error::invalid(
                "a transaction is already open: commit or abort it first",
            )),
            Phase::Ready => {
                self.phase = Phase::Open;
                self.current = Transaction {
                    is_held: true,
                    ..Transaction::default()
                };
                Ok(true)
            }
            _ => Ok(false),
        }
    }

    pub(super) fn commit(&mut self, offsets: Option<GroupOffsets>) -> Result<(), Error> {
        if self.phase == Phase::Open {
            self.phase = Phase::Preparing;
            self.current.offsets = offsets.filter(|it| !it.offsets.is_empty());
        } else if self.current.result.is_none() && self.is_idle() {
            return Err(Error::invalid("there is no transaction to commit"));
        }
        self.current.is_held = false;
        Ok(())
    }

    /// Aborts unless the commit has been requested from the coordinator. Returns whether the
    /// transaction is certain not to commit.
    pub(super) fn abort(&mut self) -> bool {
        self.current.is_held = false;
        self.fail(&Error::new(
            ErrorKind::Stopped,
            "the application aborted it",
        ));
        match &self.current.result {
            Some(result) => result
                .as_ref()
                .is_err_and(|it| it.outcome() == Outcome::NotWritten),
            None => self.phase != Phase::Committing,
        }
    }

    /// Aborts an open transaction, but lets a commit finish.
    pub(super) fn close(&mut self) {
        if self.phase == Phase::Open {
            self.fail(&Error::closed());
        }
    }

    /// The result of the last transaction, once it is final.
    pub(super) fn result(&self) -> Option<Result<(), Error>> {
        match &self.current.result {
            Some(Ok(())) => Some(Ok(())),
            // Only the end of the abort shows whether the producer has been fenced.
            result if matches!(self.phase, Phase::Ready | Phase::Failed) => result.clone(),
            _ => None,
        }
    }

    /// Starts to abort the transaction because of `cause`.
    pub(super) fn fail(&mut self, cause: &Error) {
        if matches!(self.phase, Phase::Open | Phase::Preparing) {
            self.doom(cause);
        }
    }

    fn doom(&mut self, cause: &Error) {
        let may_be_committed = self.current.may_be_committed;
        assert!(
            !may_be_committed,
            "a possible commit is never called an abort"
        );
        if recovery(cause) == Recovery::Fatal {
            // The commit was rejected or never requested, so its outcome is known.
            self.phase = Phase::Aborting;
            return self.give_up(cause.clone());
        }
        let error = explain(cause).within("the transaction was aborted");
        let error = error
            .with_recovery(Recovery::Abort)
            .with_outcome(Outcome::NotWritten);
        (self.phase, self.current.result) = (Phase::Aborting, Some(Err(error)));
        self.backoff.reset();
    }

    /// Fails the producer for good.
    pub(super) fn give_up(&mut self, error: Error) {
        let is_unknown = self.phase == Phase::Committing;
        let error = error
            .with_recovery(Recovery::Fatal)
            .with_outcome(Outcome::NotWritten);
        if self.current.result != Some(Ok(())) && self.fatal.is_none() {
            self.current.result = Some(Err(error.clone().unknown_if(is_unknown)));
        }
        self.fatal.get_or_insert(error);
        self.phase = Phase::Failed;
    }

    pub(super) fn admits(&mut self, queue: &mut Queue) -> bool {
        if !matches!(self.phase, Phase::Open | Phase::Preparing) {
            return false;
        }
        if !self.is_v2 && !self.current.added.contains(&queue.id) {
            self.current.to_add.insert(queue.id.clone());
            return false;
        }
        if queue.identity != self.identity {
            queue.adopt(self.identity);
        }
        self.current.is_started = true;
        true
    }

    /// Sends the next request. `is_flushed` means that no batch is queued or in flight.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, is_flushed: bool) {
        if self.in_flight.is_some() {
            return;
        }
        let mut step = self.next_step(cx, is_flushed);
        if step.is_none() && self.phase == Phase::Initializing {
            step = Some(Step::Init);
        }
        let Some(step) = step.filter(|_| cx.is_due(self.backoff.until)) else {
            return;
        };
        let key = match &step {
            Step::CommitOffsets(offsets) => Key::Group(offsets.group.clone()),
            _ => Key::Transaction(self.id.clone()),
        };
        match self.destination(cx, &key, &step) {
            Ok(Some(node)) => {
                let call = requests::call(cx.config, &self.id, self.identity, self.is_v2, &step);
                cx.cluster.network.call(node, Lane::Coordinator, call);
                self.current.is_started |= step != Step::Init;
                sometimes!(cx.fx, "a producer sent EndTxn", if matches!(step, Step::End(_)));
                if step == Step::End(true) {
                    self.phase = Phase::Committing;
                }
                // A retry needs newer metadata.
                self.current.confirmation = Confirmation::default();
                self.in_flight = Some((key, step));
            }
            Ok(None) => {}
            Err(error) => {
                self.on_rejected(cx, &step, error);
                cx.request_turn();
            }
        }
    }

    /// The coordinator, once the step may be sent to it. Fails if the transaction has offsets of a
    /// deleted topic, which must not be committed for a new one with the same name.
    fn destination(
        &mut self,
        cx: &mut Context<'_>,
        key: &Key,
        step: &Step,
    ) -> Result<Option<i32>, Error> {
        let node = cx.cluster.coordinator(key)?;
        let (Some(node), Step::CommitOffsets(offsets)) = (node, step) else {
            return Ok(node);
        };
        let is_by_id = self.is_v2
            && offsets.has_topic_ids()
            && (cx.cluster).coordinator_supports(
                node,
                ApiKey::TxnOffsetCommit,
                FIRST_WITH_TOPIC_IDS,
            );
        let is_rejected = (self.backoff.cause.as_ref()).is_some_and(Error::is_unknown_topic);
        if is_by_id && !is_rejected {
            return Ok(Some(node));
        }
        let mut is_certain = true;
        for (id, topic_id) in &offsets.topic_ids {
            match cx
                .cluster
                .presence(&mut self.current.confirmation, id, *topic_id)
            {
                Presence::Present => {}
                Presence::Uncertain => is_certain = false,
                // The coordinator reports why.
                Presence::Missing if !is_rejected => {}
                Presence::Missing | Presence::Replaced => {
                    // As after a rebalance, the consumer has lost the partition, and can continue.
                    let what = format!("cannot commit the offset of {id}");
                    let code = ErrorCode::IllegalGeneration.code();
                    return Err(Error::kafka(
                        &what,
                        code,
                        Some("its topic has been deleted"),
                    ));
                }
            }
        }
        Ok(is_certain.then_some(node))
    }

    fn next_step(&mut self, cx: &mut Context<'_>, is_flushed: bool) -> Option<Step> {
        let it = &mut self.current;
        if self.phase == Phase::Fencing {
            // The coordinator rejects a topic that has been deleted.
            it.to_add
                .retain(|id| 0 < cx.cluster.topics.count(&id.topic));
        }
        match (self.phase, &it.offsets) {
            (Phase::Open | Phase::Preparing | Phase::Fencing, _) if !it.to_add.is_empty() => {
                Some(Step::AddPartitions(it.to_add.iter().cloned().collect()))
            }
            (Phase::Fencing, _) => Some(Step::End(false)),
            (Phase::Preparing, Some(offsets)) if self.is_v2 || it.has_group => {
                Some(Step::CommitOffsets(offsets.clone()))
            }
            (Phase::Preparing, Some(offsets)) => Some(Step::AddGroup(offsets.group.clone())),
            (Phase::Preparing | Phase::Aborting, _) if is_flushed && !it.is_started => {
                it.result.get_or_insert(Ok(()));
                self.phase = Phase::Ready;
                cx.notify();
                None
            }
            (Phase::Preparing | Phase::Committing, _) if is_flushed => Some(Step::End(true)),
            (Phase::Aborting, _) if is_flushed => Some(Step::End(false)),
            _ => None,
        }
    }

    pub(super) fn on_response(&mut self, cx: &mut Context<'_>, response: &Response) {
        let (key, step) = self.in_flight.take().expect("a response has a request");
        if self.phase == Phase::Failed {
            return;
        }
        let error = match requests::result(response, &step) {
            Ok(identity) => return self.on_success(cx, response.node, step, identity),
            Err(error) => error,
        };
        let is_definite = error.is(ErrorCode::ConcurrentTransactions)
            || error.is(ErrorCode::CoordinatorLoadInProgress);
        let may_have_effect = match error.kind() {
            ErrorKind::Kafka => {
                error.is_retriable() && !is_definite || error.is(ErrorCode::UnknownServerError)
            }
            _ => error.outcome() == Outcome::Unknown,
        };
        sometimes!(cx.fx, "a producer's request to a coordinator had an unknown outcome", if may_have_effect);
        self.is_tainted |= response.body.is_err() && may_have_effect;
        self.current.may_be_committed |= step == Step::End(true) && may_have_effect;
        if error.is(ErrorCode::UnknownTopicOrPartition) {
            cx.cluster.refresh();
        }
        if error.is_retriable() {
            cx.cluster.on_coordinator_error(&key, response.node, &error);
            cx.back_off(&mut self.backoff, error);
        } else {
            self.on_rejected(cx, &step, error);
        }
    }

    fn on_success(
        &mut self,
        cx: &mut Context<'_>,
        node: i32,
        step: Step,
        identity: Option<Identity>,
    ) {
        self.backoff.reset();
        self.identity = identity.unwrap_or(self.identity);
        match step {
            Step::Init => {
                let versions = cx.cluster.network.versions(node, Lane::Coordinator);
                self.is_v2 = versions.is_some_and(|it| {
                    2 <= it.feature("transaction.version")
                        && it.newest(ApiKey::EndTxn, &(5..=5)).is_some()
                });
                (self.phase, self.is_tainted) = (Phase::Ready, false);
                self.current.added.clear();
                self.current.to_add = std::mem::take(&mut self.unanswered);
                if !self.is_v2 && !self.current.to_add.is_empty() {
                    self.phase = Phase::Fencing;
                }
                cx.notify();
            }
            Step::AddPartitions(partitions) => {
                self.current.added.extend(partitions);
                let Transaction { added, to_add, .. } = &mut self.current;
                to_add.retain(|id| !added.contains(id));
            }
            Step::AddGroup(_) => self.current.has_group = true,
            Step::CommitOffsets(_) => {
                sometimes!(cx.fx, "a producer had offsets pending in a transaction");
                self.current.offsets = None;
            }
            Step::End(is_commit) => {
                self.current.result.get_or_insert(Ok(()));
                // An abort may have left gaps in the sequences.
                let has_gaps = self.phase == Phase::Aborting;
                let needs_epoch = identity.is_none() && (self.is_tainted || has_gaps);
                if is_commit || self.is_v2 {
                    // The sequence or the epoch of the marker rejects a late request.
                    self.unanswered.clear();
                }
                plant!(cx.fx, "client-keeps-epoch-after-retry" => let needs_epoch = identity.is_none() && has_gaps);
                self.phase = if needs_epoch {
                    Phase::Initializing
                } else {
                    Phase::Ready
                };
                cx.notify();
            }
        }
    }

    /// Checks the phase. `is_flushed` means that no batch is queued or in flight.
    pub(super) fn check(&self, is_flushed: bool) {
        let it = &self.current;
        let is_undecided = it.result.is_none();
        let holds = match self.phase {
            Phase::Initializing | Phase::Fencing | Phase::Ready => is_flushed,
            Phase::Open => is_undecided && it.is_held,
            Phase::Preparing => is_undecided && !it.is_held,
            Phase::Committing => is_undecided && is_flushed && it.offsets.is_none(),
            Phase::Aborting => matches!(it.result, Some(Err(_))),
            Phase::Failed => !is_undecided,
        };
        assert!(holds, "the phase does not fit the state: {self:?}");
        assert_eq!(self.fatal.is_some(), self.phase == Phase::Failed);
    }

    /// Handles an error that retrying cannot fix.
    fn on_rejected(&mut self, cx: &mut Context<'_>, step: &Step, error: Error) {
        cx.notify();
        let id = quoted(&self.id);
        match step {
            // Initializing again would abort the successor's transaction and fence it.
            Step::Init | Step::End(false)
                if error.is_any(&[ErrorCode::ProducerFenced, ErrorCode::InvalidProducerEpoch]) =>
            {
                self.give_up(error.within(&format!(
                    "a newer producer with transactional.id {id} has fenced this one, or its \
                     transaction timed out (transaction.timeout.ms); close this producer"
                )));
            }
            Step::Init => self.give_up(error),
            Step::End(true) if self.current.may_be_committed => {
                self.give_up(
                    error.within("the outcome of the commit is unknown; close this producer"),
                );
            }
            Step::End(true) => self.doom(&error),
            // The coordinator has never heard of the transaction, or has forgotten the id.
            Step::End(false) => self.phase = Phase::Initializing,
            _ if self.phase == Phase::Fencing => self.give_up(error),
            _ => self.fail(&error),
        }
    }
}
