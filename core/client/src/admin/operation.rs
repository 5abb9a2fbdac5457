//! The interface of an admin call, and a call with a caller-encoded request.

use std::any::Any;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::{ApiKey, EncodeError, ErrorCode, Writer};

use crate::cluster::{Body, Request};
use crate::error::Error;
use crate::offsets::TopicPartition;

/// The destination of a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Route {
    /// Any broker. It forwards the request to the controller if necessary.
    Any,
    /// The first bootstrap address. The client then needs no metadata.
    Bootstrap,
    /// This broker.
    Broker(i32),
    /// Every broker.
    All,
    /// The leaders of these partitions. Each gets one request with its partitions.
    Leaders(Vec<TopicPartition>),
    /// The leaders of all partitions of a topic.
    Topic(String),
    /// The coordinator of a group.
    Group(String),
    /// The coordinator of a transactional id.
    Transaction(String),
}

/// The state of a topic that a call has caused. The call returns once all brokers know of it, or
/// after `topic.metadata.propagation.max.ms`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expected {
    /// The topic's name.
    pub topic: String,
    /// Its least partition count, or 0 if it has been deleted.
    pub partitions: usize,
}

/// An admin call.
pub trait Operation: Send + 'static {
    /// The result.
    type Output: Clone + Default + Send + Sync + 'static;

    /// Whether the call changes anything, so that the outcome of a failure can be unknown.
    const WRITES: bool = false;

    /// Whether the call fails instead of retrying, even if the cluster is only unreachable.
    const ATTEMPTS_ONCE: bool = false;

    /// Whether the call reads from the controller. It then has its own connection, so that other
    /// reads do not wait behind it while the cluster has no controller.
    const READS_CONTROLLER: bool = false;

    /// Completes "cannot ..." in an error message.
    fn describe(&self) -> String;

    /// Rejects arguments that the request cannot express.
    fn validate(&self) -> Result<(), Error> {
        Ok(())
    }

    /// The destination.
    fn route(&self) -> Route {
        Route::Any
    }

    /// Builds a request. `partitions` are those that the broker leads, if the route has any.
    fn request(&self, partitions: &[TopicPartition], timeout_ms: i32) -> Box<dyn Request>;

    /// Adds one response to the output. After a retriable error, the call starts again.
    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error>;

    /// What to wait for after the call has succeeded.
    fn expected(&self) -> Option<Expected> {
        None
    }

    /// What follows the last response, or an error that a retry will not fix.
    fn next(&self, result: Result<Self::Output, Error>) -> Next<Self::Output> {
        Next::done(result)
    }
}

/// The end of a call with the output `T`, or the operation with which it continues.
pub struct Next<T>(Step<T>);

pub(super) enum Step<T> {
    Done(Result<T, Error>),
    Run(Box<dyn Erased>, Route),
}

impl<T> Next<T> {
    /// Ends the call.
    pub fn done(result: Result<T, Error>) -> Next<T> {
        Next(Step::Done(result))
    }

    /// Continues with another operation, within the same timeout.
    pub fn run<O: Operation<Output = T>>(operation: O) -> Next<T>
    where
        T: Default + Send + 'static,
    {
        let route = operation.route();
        Next(Step::Run(
            Box::new((operation, O::Output::default())),
            route,
        ))
    }
}

pub(super) type Output = Arc<dyn Any + Send + Sync>;

/// An operation with its output so far, without their types.
pub(super) trait Erased: Send {
    fn request(&self, partitions: &[TopicPartition], timeout_ms: i32) -> Box<dyn Request>;
    fn read(&mut self, body: &Body) -> Result<(), Error>;
    fn take(&mut self) -> Output;
    fn next(&mut self, result: Result<(), Error>) -> Step<Output>;
}

impl<O: Operation> Erased for (O, O::Output) {
    fn request(&self, partitions: &[TopicPartition], timeout_ms: i32) -> Box<dyn Request> {
        self.0.request(partitions, timeout_ms)
    }

    fn read(&mut self, body: &Body) -> Result<(), Error> {
        self.0.read(body, &mut self.1)
    }

    fn take(&mut self) -> Output {
        Arc::new(std::mem::take(&mut self.1))
    }

    fn next(&mut self, result: Result<(), Error>) -> Step<Output> {
        match self.0.next(result.map(|()| std::mem::take(&mut self.1))).0 {
            Step::Done(result) => Step::Done(result.map(|it| Arc::new(it) as Output)),
            Step::Run(operation, route) => Step::Run(operation, route),
        }
    }
}

/// Whether an error means that the broker has no group of the API's type with the id.
pub(super) fn is_absent(error: &Error) -> bool {
    error.is_any(&[ErrorCode::GroupIdNotFound, ErrorCode::UnsupportedVersion])
}

/// Checks an error code. The runner adds the description of the call.
pub(super) fn check(code: i16, detail: Option<&str>) -> Result<(), Error> {
    Error::check(code, detail, String::new)
}

/// Checks the error code of one partition.
pub(super) fn check_partition(
    topic: &str,
    index: i32,
    code: i16,
    detail: Option<&str>,
) -> Result<(), Error> {
    Error::check(code, detail, || format!("{}-{index}", topic.escape_debug()))
}

/// The only entry of a response.
pub(super) fn only<'a, T>(body: &Body, entries: &'a [T]) -> Result<&'a T, Error> {
    entries.first().ok_or_else(|| body.incomplete())
}

type BrokerEntries<T> = Vec<(i32, Result<T, Error>)>;

/// The only entry of a response to a batched call whose keys are brokers.
pub(super) fn for_broker<T>(body: &Body, value: T) -> Result<BrokerEntries<T>, Error> {
    Ok(vec![(body.node, Ok(value))])
}

/// A request that needs other versions than the client otherwise uses for its API.
pub(super) fn in_versions(
    request: impl Request,
    versions: RangeInclusive<i16>,
) -> Box<dyn Request> {
    Box::new(Versioned(request, versions))
}

struct Versioned<R>(R, RangeInclusive<i16>);

impl<R: Request> Request for Versioned<R> {
    fn key(&self) -> ApiKey {
        self.0.key()
    }

    fn versions(&self) -> RangeInclusive<i16> {
        self.1.clone()
    }

    fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
        self.0.encode(w, version)
    }

    fn throttle_position(&self) -> Option<usize> {
        self.0.throttle_position()
    }
}

/// Any request, encoded by the caller in one version. The output is the response body. The client
/// does not look into it, and never retries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Raw {
    /// The destination, which must be a single broker.
    pub route: Route,
    /// The API key.
    pub key: ApiKey,
    /// The API version.
    pub version: i16,
    /// The bytes after the request header.
    pub body: Bytes,
}

impl Request for Raw {
    fn key(&self) -> ApiKey {
        self.key
    }

    fn versions(&self) -> RangeInclusive<i16> {
        self.version..=self.version
    }

    fn encode(&self, w: &mut Writer, _: i16) -> Result<(), EncodeError> {
        w.raw(&self.body);
        Ok(())
    }
}

impl Operation for Raw {
    type Output = Bytes;
    const WRITES: bool = true;
    const ATTEMPTS_ONCE: bool = true;

    fn describe(&self) -> String {
        format!("complete the {} request", self.key)
    }

    fn route(&self) -> Route {
        self.route.clone()
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        Box::new(self.clone())
    }

    fn read(&self, body: &Body, output: &mut Bytes) -> Result<(), Error> {
        *output = body.bytes.clone();
        Ok(())
    }
}
