//! The interface that an embedded broker and an external cluster share, and the retry loops on top
//! of it. The test helpers are written once against this interface.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU32;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use ottla_client::TopicPartition;
use ottla_protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use ottla_protocol::{ApiKey, EncodeError, ErrorCode, Reader, Writer};

use crate::error::malformed;
use crate::error::{Error, ErrorKind};

/// A version that Kafka 3.0 supports, for external clusters.
const COORDINATOR_VERSION: i16 = 3;

/// How long to retry while leaders or coordinators are unavailable.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The interval between two attempts.
const BACKOFF: Duration = Duration::from_millis(5);

/// The destination of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Target<'a> {
    /// Any broker.
    Any,
    /// This node.
    Node(i32),
    /// The leader of a partition.
    Leader(&'a str, i32),
    /// The coordinator of this group.
    Coordinator(&'a str),
}

/// Writes the body of a request.
pub(crate) type Body<'a> = &'a dyn Fn(&mut Writer) -> Result<(), EncodeError>;

/// Partition counts by topic.
pub(crate) type PartitionCounts = BTreeMap<String, usize>;

/// The partitions of each leader.
pub(crate) type ByLeader = BTreeMap<i32, Vec<TopicPartition>>;

/// Client id, topic and partition of the fetches that wait for records.
pub(crate) type Fetches = BTreeSet<(String, String, i32)>;

pub(crate) trait Transport: Sync {
    /// Sends a request and returns the body of the response.
    fn send(
        &self,
        to: Target<'_>,
        key: ApiKey,
        version: i16,
        body: Body<'_>,
    ) -> Result<Bytes, Error>;

    /// The partition counts of all topics except internal ones.
    fn counts(&self) -> Result<PartitionCounts, Error>;

    /// A topic's partition count, if it exists.
    fn count(&self, topic: &str) -> Result<Option<usize>, Error>;

    /// Creates a topic for a producer, if auto-creation is enabled.
    fn create_for_writing(&self, topic: &str) -> Result<(), Error>;

    /// The partitions of these topics, by the node that leads them.
    fn by_leader(&self, counts: &PartitionCounts) -> Result<ByLeader, Error>;

    /// The log end offsets. Partitions that were never written may be missing.
    fn ends(&self, counts: &PartitionCounts) -> Result<Vec<(String, i32, i64)>, Error>;

    /// The fetches that wait for records, as far as they can be observed.
    fn waiting_fetches(&self) -> Result<Fetches, Error>;

    /// The ids of the available brokers.
    fn nodes(&self) -> Result<Vec<i32>, Error>;

    /// Whether there is only one node, so that leaders never move.
    fn is_single_node(&self) -> bool;

    /// Whether a partition's leader always serves it, so that an error of a leader change is final.
    fn has_stable_leaders(&self) -> bool {
        self.is_single_node()
    }

    /// The counter that picks the partition for a record without a key.
    fn round_robin(&self) -> &AtomicU32;
}

/// Calls `attempt` until it returns a result. `subject` names the cause of a timeout.
pub(crate) fn retry_until<T>(
    subject: &str,
    backoff: Duration,
    mut attempt: impl FnMut() -> Result<Option<T>, Error>,
) -> Result<T, Error> {
    let started = Instant::now();
    loop {
        if let Some(found) = attempt()? {
            return Ok(found);
        }
        if started.elapsed() > TIMEOUT {
            let seconds = TIMEOUT.as_secs();
            let why = format!("{subject} was not ready after {seconds} seconds");
            return Err(Error::new(ErrorKind::TimedOut, why));
        }
        thread::sleep(backoff);
    }
}

/// The errors of a node that is no longer, or not yet, the leader. The request had no effect.
const LEADER_CHANGE_ERRORS: [ErrorCode; 6] = [
    ErrorCode::FencedLeaderEpoch,
    ErrorCode::LeaderNotAvailable,
    ErrorCode::NotController,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::OffsetNotAvailable,
    ErrorCode::UnknownLeaderEpoch,
];

/// Retries a request while the partition's leader or the controller is changing.
pub(crate) fn retry_on_leader_change<T>(
    transport: &dyn Transport,
    mut attempt: impl FnMut() -> Result<T, Error>,
) -> Result<T, Error> {
    if transport.has_stable_leaders() {
        return attempt();
    }
    retry_until("the leader", BACKOFF, || match attempt() {
        Err(error) if LEADER_CHANGE_ERRORS.iter().any(|code| error.is(*code)) => Ok(None),
        response => response.map(Some),
    })
}

/// The node id of a group's coordinator, or `None` if there is none yet.
pub(crate) fn coordinator(transport: &dyn Transport, group: &str) -> Result<Option<i32>, Error> {
    let (key, version) = (FindCoordinatorRequest::KEY, COORDINATOR_VERSION);
    let request = FindCoordinatorRequest {
        key: group.into(),
        ..FindCoordinatorRequest::default()
    };
    let body = transport.send(Target::Any, key, version, &|w| request.encode(w, version))?;
    let response = FindCoordinatorResponse::decode(&mut Reader::new(&body), version);
    let response = response.map_err(malformed)?;
    match ErrorCode::from_code(response.error_code) {
        Some(ErrorCode::None) => Ok(Some(response.node_id)),
        Some(ErrorCode::CoordinatorNotAvailable) => Ok(None),
        _ => {
            let what = format!("group {group} has no coordinator");
            Err(Error::kafka(&what, response.error_code, None))
        }
    }
}

/// Repeats a request while its coordinator is loading or moving. Returns the last error code and
/// result.
pub(crate) fn when_loaded<T>(
    transport: &dyn Transport,
    mut attempt: impl FnMut() -> Result<(i16, T), Error>,
) -> Result<(i16, T), Error> {
    let started = Instant::now();
    loop {
        let response = attempt()?;
        let loads = match ErrorCode::from_code(response.0) {
            Some(ErrorCode::CoordinatorLoadInProgress) => true,
            Some(ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable) => {
                !transport.is_single_node()
            }
            _ => false,
        };
        if !loads || started.elapsed() > TIMEOUT {
            return Ok(response);
        }
        thread::sleep(BACKOFF);
    }
}
