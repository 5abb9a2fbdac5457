//! Runs an operation. A call proceeds in rounds: it sends one request to each of its destinations,
//! and starts again if any of them fails with a retriable error.
//!
//! | state | event | next |
//! |---|---|---|
//! | routing | all destinations are known, and the backoff has elapsed | waiting |
//! | waiting | all responses succeed | done, or routing to confirm the new state of a topic |
//! | waiting | a retriable error | routing |
//! | waiting | a result after which the operation continues with another | routing |
//! | any | another error, or the timeout | done |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_machine::{CollectBTree, Time};
use ottla_protocol::ErrorCode;

use super::operation::{Erased, Expected, Operation, Output, Route, Step};
use super::running::{AdminCall, Options, Prepared, Running};
use super::topics::Confirm;
use crate::backoff::Backoff;
use crate::cluster::{Call, FIRST_BOOTSTRAP, Key, Lane, Response};
use crate::context::Context;
use crate::error::{Error, ErrorKind, Outcome, Recovery};
use crate::offsets::{TopicPartition, check_topic};

struct Pending {
    operation: Box<dyn Erased>,
    what: String,
    route: Route,
    options: Options,
    lane: Lane,
    writes: bool,
    attempts_once: bool,
    expected: Option<Expected>,
    /// The output of a call that has succeeded and is being confirmed.
    output: Option<Output>,
    deadline: Option<Time>,
    /// The metadata version that routing waits for.
    metadata: Option<u64>,
    in_flight: BTreeSet<u64>,
    may_be_written: bool,
    backoff: Backoff,
}

impl<O: Operation> AdminCall for O {
    type Output = O::Output;

    fn prepare(self, options: &Options) -> Result<Prepared, Error> {
        self.validate()?;
        let route = self.route();
        match &route {
            Route::Topic(topic) => check_topic(topic)?,
            Route::Leaders(all) => all.iter().try_for_each(|id| check_topic(&id.topic))?,
            _ => {}
        }
        Ok(Prepared(Box::new(Pending {
            what: format!("cannot {}", self.describe()),
            route,
            options: options.clone(),
            lane: match O::READS_CONTROLLER {
                true => Lane::Controller,
                false => Lane::Admin,
            },
            writes: O::WRITES,
            attempts_once: O::ATTEMPTS_ONCE,
            expected: self.expected(),
            operation: Box::new((self, <O as Operation>::Output::default())),
            output: None,
            deadline: None,
            metadata: None,
            in_flight: BTreeSet::new(),
            may_be_written: false,
            backoff: Backoff::default(),
        })))
    }
}

impl Running for Pending {
    fn poll(&mut self, cx: &mut Context<'_>) -> Option<Result<Output, Error>> {
        self.send(cx).transpose()
    }

    fn awaits(&self, id: u64) -> bool {
        self.in_flight.contains(&id)
    }

    fn on_response(
        &mut self,
        cx: &mut Context<'_>,
        response: &Response,
    ) -> Option<Result<Output, Error>> {
        self.receive(cx, response).transpose()
    }

    fn conclude(&mut self, result: Result<Output, Error>) -> Result<Output, Error> {
        let may_be_written = self.writes && (self.may_be_written || !self.in_flight.is_empty());
        let result = result.map_err(|error| {
            error
                .within(&self.what)
                .with_outcome(Outcome::NotWritten)
                .unknown_if(may_be_written)
        });
        self.output.take().map_or(result, Ok)
    }
}

impl Pending {
    fn key(&self) -> Option<Key> {
        match &self.route {
            Route::Group(name) => Some(Key::Group(name.as_str().into())),
            Route::Transaction(name) => Some(Key::Transaction(name.as_str().into())),
            _ => None,
        }
    }

    fn send(&mut self, cx: &mut Context<'_>) -> Result<Option<Output>, Error> {
        let timeout_ms = self.options.timeout_ms(cx.config);
        let deadline = *self.deadline.get_or_insert(cx.now.after_ms(timeout_ms));
        if cx.is_due(deadline) {
            let lookup = || {
                self.key()
                    .and_then(|key| cx.cluster.why_no_coordinator(&key))
            };
            let cause = cx
                .cluster
                .why_unreachable()
                .or_else(lookup)
                .or_else(|| self.backoff.reason());
            return Err(self.options.timed_out(cx.config, cause.as_deref()));
        }
        if let Some(error) = cx.cluster.outage().filter(|_| self.attempts_once) {
            return Err(error.clone());
        }
        if !self.in_flight.is_empty() || !cx.is_due(self.backoff.until) {
            return Ok(None);
        }
        let Some(targets) = self.targets(cx)? else {
            return cx.cluster.denial().map_or(Ok(None), Err);
        };
        self.operation.take();
        if targets.is_empty() {
            return Ok(Some(self.operation.take()));
        }
        let left_ms = deadline.since(cx.now).as_millis() as i64;
        let timeout_ms = cx.config.request_timeout_ms.min(left_ms + 1);
        for (node, partitions) in targets {
            let call = Call::boxed(
                self.operation.request(&partitions, timeout_ms as i32),
                timeout_ms,
            );
            self.in_flight
                .insert(cx.cluster.network.call(node, self.lane, call));
        }
        Ok(None)
    }

    /// The brokers to send to, each with the partitions that it leads, once they are known.
    fn targets(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Result<Option<BTreeMap<i32, Vec<TopicPartition>>>, Error> {
        let single = |node: Option<i32>| node.map(|node| BTreeMap::from([(node, Vec::new())]));
        if let Some(key) = self.key() {
            return cx.cluster.coordinator(&key).map(single);
        }
        let topics: BTreeSet<Arc<str>> = match &self.route {
            Route::Bootstrap => return Ok(single(Some(FIRST_BOOTSTRAP))),
            Route::Any => return Ok(single(self.options.via.or_else(|| cx.cluster.any_broker()))),
            Route::Broker(node @ 0..) if cx.cluster.network.knows(*node) => {
                return Ok(single(Some(*node)));
            }
            Route::Topic(topic) => [topic.as_str().into()].into(),
            Route::Leaders(all) => all.iter().map(|id| id.topic.clone()).collect_btree(),
            _ => BTreeSet::new(),
        };
        topics.iter().for_each(|topic| cx.cluster.watch(topic));
        if cx.cluster.version
            < *self
                .metadata
                .get_or_insert_with(|| cx.cluster.refresh_now())
        {
            return Ok(None);
        }
        self.metadata = None;
        for topic in &topics {
            let error = cx.cluster.topics.get(topic).and_then(|it| it.error.clone());
            if let Some(error) = error.filter(|it| !it.is(ErrorCode::LeaderNotAvailable)) {
                return Err(error.with_recovery(Recovery::Fatal));
            }
        }
        let partitions = match &self.route {
            Route::Broker(node @ 0..) if cx.cluster.network.knows(*node) => {
                return Ok(single(Some(*node)));
            }
            Route::Broker(node) => {
                return Err(Error::invalid(format!(
                    "the cluster has no running broker {node}"
                )));
            }
            Route::Leaders(all) => all.clone(),
            Route::Topic(topic) => (0..cx.cluster.topics.count(topic).max(1) as i32)
                .map(|index| TopicPartition::new(topic.as_str(), index))
                .collect(),
            _ => {
                return Ok(Some(
                    cx.cluster
                        .network
                        .brokers()
                        .map(|node| (node, Vec::new()))
                        .collect_btree(),
                ));
            }
        };
        self.by_leader(cx, partitions)
    }

    fn by_leader(
        &mut self,
        cx: &mut Context<'_>,
        partitions: Vec<TopicPartition>,
    ) -> Result<Option<BTreeMap<i32, Vec<TopicPartition>>>, Error> {
        let mut targets: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
        for id in partitions {
            let Some(leader) = cx.cluster.topics.leader(&id) else {
                let (why, count) = (
                    cx.cluster.why_no_leader(&id.topic, Some(id.partition)),
                    cx.cluster.topics.count(&id.topic),
                );
                if 0 < count && count <= id.partition as usize {
                    return Err(Error::invalid(why));
                }
                cx.back_off(&mut self.backoff, Error::new(ErrorKind::Network, why));
                cx.is_due(self.backoff.until);
                return Ok(None);
            };
            targets.entry(leader.node).or_default().push(id);
        }
        Ok(Some(targets))
    }

    fn receive(
        &mut self,
        cx: &mut Context<'_>,
        response: &Response,
    ) -> Result<Option<Output>, Error> {
        self.in_flight.remove(&response.id);
        let result = response
            .body
            .clone()
            .and_then(|body| self.operation.read(&body));
        let Err(error) = result else {
            self.may_be_written = true;
            return match self.in_flight.is_empty() {
                true => self.proceed(cx, Ok(())),
                false => Ok(None),
            };
        };
        // A controller rejects an unknown topic with certainty. A leader may just be behind.
        let is_by_leader = matches!(self.route, Route::Leaders(_) | Route::Topic(_));
        let is_final =
            error.is(ErrorCode::UnknownTopicOrPartition) && !is_by_leader && self.output.is_none();
        let is_unknown = error.outcome() == Outcome::Unknown
            || error.is(ErrorCode::RequestTimedOut)
            || error.suspects_coordinator() && response.body.is_ok();
        self.may_be_written |= is_unknown;
        if is_final {
            return Err(error.with_recovery(Recovery::Fatal));
        }
        if !error.is_retriable() || self.attempts_once {
            return self.proceed(cx, Err(error));
        }
        match self.key() {
            Some(key) => cx.cluster.on_coordinator_error(&key, response.node, &error),
            // Another broker would forward the retry to the same controller, with the same quota.
            None if error.is(ErrorCode::ThrottlingQuotaExceeded) => {}
            None => cx.cluster.avoid(response.node),
        }
        self.may_be_written |= !self.in_flight.is_empty();
        self.in_flight.clear();
        cx.back_off(&mut self.backoff, error);
        // The retry waits here, so that a call that times out meanwhile is known to be unsent.
        let throttled = cx.cluster.network.throttled_until(response.node, self.lane);
        self.backoff.until = self.backoff.until.max(throttled.unwrap_or_default());
        Ok(None)
    }

    /// Returns the output, unless the call continues or has to be confirmed first.
    fn proceed(
        &mut self,
        cx: &mut Context<'_>,
        result: Result<(), Error>,
    ) -> Result<Option<Output>, Error> {
        let output = match self.operation.next(result) {
            Step::Done(result) => result?,
            Step::Run(operation, route) => {
                (self.operation, self.route) = (operation, route);
                self.in_flight.clear();
                self.backoff.reset();
                return Ok(None);
            }
        };
        let Some(expected) = self.expected.take() else {
            return Ok(Some(output));
        };
        (self.operation, self.route) = (Box::new((Confirm(expected), ())), Route::All);
        (self.output, self.deadline) = (
            Some(output),
            Some(cx.now.after_ms(cx.config.propagation_ms)),
        );
        self.backoff.reset();
        Ok(None)
    }
}
