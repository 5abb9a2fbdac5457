//! This node's operations on share state, from their submission to their result.
//!
//! | stage | event | next |
//! |---|---|---|
//! | (submitted) | the earlier operations on its key have their results | ready |
//! | ready | its coordinator is known | queued for that broker |
//! | queued | few enough requests are in flight to that broker | in flight |
//! | queued | the metadata changes | ready |
//! | ready, in flight | a retriable error within the time limit | backing off |
//! | backing off | the backoff ends | ready |
//! | ready, in flight | a response, another error, or the time limit | (done) |
//! | ready | it is a group coordinator's, and the group has moved to another broker | (done) |
//!
//! - Order per key: only the oldest operation on a share partition is ever sent, so a retry cannot
//!   overtake a later operation. The coordinator deals with copies that arrive late.
//! - One result: every operation gets exactly one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use ottla_coordinator::share::{Operation, Request, Response, SharePartitionKey, StateCall};
use ottla_machine::{NodeId, Ticket, Time, Timers};
use ottla_protocol::ApiKey;
use ottla_shard::CallId;

use crate::limits;
use crate::peers::share_state_codec;

/// Identifies an operation. Later operations have higher ids.
pub(crate) type OperationId = u64;

/// The recipient of an operation's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// A share partition. The result goes to `PartitionCalls::share_results` with this number.
    SharePartition(u64),
    /// This slot of a pending request.
    Request(Ticket),
    /// This position in a group coordinator's call.
    Call(CallId, usize),
}

#[derive(Clone, Debug)]
struct Unfinished {
    request: Request,
    origin: Origin,
    /// The time limit of its attempts.
    until: Time,
    backoff_ms: i64,
}

/// The operations that can share a request.
type BatchKey = (Arc<str>, ApiKey);

/// The operations for one broker.
#[derive(Clone, Debug, Default)]
struct Outbox {
    queued: BTreeMap<BatchKey, VecDeque<OperationId>>,
    /// The keys of `queued`, in the order in which they take turns.
    turns: VecDeque<BatchKey>,
    in_flight: usize,
}

/// The operations on share state that have no result yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct StateQueue {
    operations: BTreeMap<OperationId, Unfinished>,
    by_key: BTreeMap<SharePartitionKey, VecDeque<OperationId>>,
    ready: VecDeque<OperationId>,
    outboxes: BTreeMap<NodeId, Outbox>,
    /// The brokers for which another request may be possible.
    sendable: BTreeSet<NodeId>,
    retries: Timers<OperationId>,
    /// The group coordinators' calls, each with the number of missing responses.
    calls: BTreeMap<CallId, (StateCall, usize)>,
    last_id: OperationId,
}

impl StateQueue {
    /// Registers an operation, which is retried until `until`.
    pub fn add(&mut self, until: Time, origin: Origin, request: Request) {
        self.last_id += 1;
        let of_key = self.by_key.entry(request.key.clone()).or_default();
        if of_key.is_empty() {
            self.ready.push_back(self.last_id);
        }
        of_key.push_back(self.last_id);
        let operation = Unfinished {
            request,
            origin,
            until,
            backoff_ms: limits::SHARE_STATE_BACKOFF_MS.0,
        };
        self.operations.insert(self.last_id, operation);
    }

    /// Registers the operations of a call that has at least one.
    pub fn add_call(&mut self, until: Time, id: CallId, mut call: StateCall) {
        for (position, request) in call.requests.iter().enumerate() {
            self.add(until, Origin::Call(id, position), request.clone());
        }
        let missing = call.requests.len();
        call.responses = vec![Response::Done; missing];
        self.calls.insert(id, (call, missing));
    }

    /// Stores one response of a call. Returns the call if that was the last one.
    pub fn fill_call(&mut self, id: CallId, at: usize, response: Response) -> Option<StateCall> {
        let (call, missing) = self.calls.get_mut(&id)?;
        call.responses[at] = response;
        *missing -= 1;
        if *missing > 0 {
            return None;
        }
        self.calls.remove(&id).map(|(call, _)| call)
    }

    pub fn request(&self, id: OperationId) -> &Request {
        &self.operations[&id].request
    }

    pub fn origin(&self, id: OperationId) -> Origin {
        self.operations[&id].origin
    }

    /// Whether an operation's time limit has passed.
    pub fn is_overdue(&self, now: Time, id: OperationId) -> bool {
        self.operations[&id].until <= now
    }

    /// Takes an operation that needs a coordinator.
    pub fn next_ready(&mut self, now: Time) -> Option<OperationId> {
        self.ready.pop_front().or_else(|| self.retries.due(now))
    }

    /// Queues an operation for the broker that is its coordinator.
    pub fn enqueue(&mut self, node: NodeId, id: OperationId) {
        let Request { key, operation } = self.request(id);
        let batch = (key.group.clone(), share_state_codec::api_key(operation));
        let outbox = self.outboxes.entry(node).or_default();
        let queued = outbox.queued.entry(batch.clone()).or_default();
        if queued.is_empty() {
            outbox.turns.push_back(batch);
        }
        queued.push_back(id);
        self.sendable.insert(node);
    }

    /// Takes the operations of the next request, at most `most`, with its broker and API.
    pub fn next_request(
        &mut self,
        local: NodeId,
        most: usize,
    ) -> Option<(NodeId, ApiKey, Vec<OperationId>)> {
        while let Some(&node) = self.sendable.first() {
            let window = match node == local {
                true => limits::LOCAL_SHARE_STATE_REQUESTS,
                false => limits::SHARE_STATE_REQUESTS,
            };
            let outbox = self.outboxes.get_mut(&node);
            let outbox = outbox.filter(|it| it.in_flight < window);
            if let Some((key, ids)) = outbox.and_then(|it| it.take(most, &self.operations)) {
                return Some((node, key, ids));
            }
            self.sendable.pop_first();
        }
        None
    }

    /// A request to this broker has its response or has failed.
    pub fn on_request_ended(&mut self, node: NodeId) {
        let outbox = self.outboxes.get_mut(&node);
        let outbox = outbox.expect("a broker with a request in flight has an outbox");
        outbox.in_flight -= 1;
        if !outbox.turns.is_empty() {
            self.sendable.insert(node);
        }
    }

    /// Looks up the coordinators of the queued operations again, after a metadata change. They
    /// would otherwise wait for the requests to a former coordinator to time out.
    pub fn reroute(&mut self) {
        self.outboxes.retain(|_, outbox| {
            outbox.turns.clear();
            let queued = std::mem::take(&mut outbox.queued);
            self.ready.extend(queued.into_values().flatten());
            outbox.in_flight > 0
        });
    }

    /// Schedules another attempt, unless the time limit has passed. Returns whether it did.
    pub fn retry_later(&mut self, now: Time, id: OperationId) -> bool {
        let operation = self.operations.get_mut(&id);
        let operation = operation.expect("an operation is retried before its result");
        let at = now.after_ms(operation.backoff_ms);
        operation.backoff_ms = (2 * operation.backoff_ms).min(limits::SHARE_STATE_BACKOFF_MS.1);
        let is_in_time = at < operation.until;
        if is_in_time {
            self.retries.set(id, Some(at));
        }
        is_in_time
    }

    /// Removes an operation that has its result, and lets the next one on its key start.
    pub fn remove(&mut self, id: OperationId) -> Origin {
        let operation = self.operations.remove(&id);
        let Unfinished {
            request, origin, ..
        } = operation.expect("an operation has one result");
        if let Some(of_key) = self.by_key.get_mut(&request.key) {
            of_key.pop_front();
            match of_key.front() {
                Some(next) => self.ready.push_back(*next),
                None => drop(self.by_key.remove(&request.key)),
            }
        }
        origin
    }

    /// When there is something to send next.
    pub fn deadline(&self) -> Option<Time> {
        match self.ready.is_empty() && self.sendable.is_empty() {
            true => self.retries.next(),
            false => Some(Time::ZERO),
        }
    }
}

impl Outbox {
    /// Takes the operations of the request whose turn it is.
    fn take(
        &mut self,
        most: usize,
        operations: &BTreeMap<OperationId, Unfinished>,
    ) -> Option<(ApiKey, Vec<OperationId>)> {
        let batch = self.turns.pop_front()?;
        let queued = self.queued.get_mut(&batch)?;
        let (mut ids, mut ranges) = (Vec::new(), 0);
        while ids.len() < most
            && ranges < limits::SHARE_STATE_RANGES
            && let Some(id) = queued.pop_front()
        {
            if let Operation::Write(write) = &operations[&id].request.operation {
                ranges += write.batches.len();
            }
            ids.push(id);
        }
        let key = batch.1;
        if queued.is_empty() {
            self.queued.remove(&batch);
        } else {
            self.turns.push_back(batch);
        }
        self.in_flight += 1;
        Some((key, ids))
    }
}
