//! Who answers requests: the broker of this process, or a cluster elsewhere. What both can do is written once, over this.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU32;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use ottla_protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use ottla_protocol::{ApiKey, EncodeError, ErrorCode, Reader, Writer};

use crate::error::garbled;
use crate::error::{Error, ErrorKind};

/// That of Kafka 3.0.
const COORDINATOR_VERSION: i16 = 3;

/// How long a cluster may take to have leaders and coordinators.
const PATIENCE: Duration = Duration::from_secs(30);
/// How long somebody waits before asking a leader again.
const PAUSE: Duration = Duration::from_millis(5);

/// Whom a request is for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum To<'a> {
    /// Whoever is there.
    Any,
    /// This node.
    Node(i32),
    /// The leader of a partition.
    Leader(&'a str, i32),
    /// Who keeps this group.
    Coordinator(&'a str),
}

/// Writes the body of a request.
pub(crate) type Body<'a> = &'a dyn Fn(&mut Writer) -> Result<(), EncodeError>;

/// Topics with their numbers of partitions.
pub(crate) type Counts = BTreeMap<String, usize>;

/// Partitions, topic and index, with the node that leads them.
pub(crate) type ByLeader = Vec<(i32, Vec<(String, i32)>)>;

/// Client id, topic and partition of the fetches that wait for records.
pub(crate) type Fetches = BTreeSet<(String, String, i32)>;

pub(crate) trait Wire: Sync {
    /// Asks; the body of the answer.
    fn ask(&self, to: To<'_>, key: ApiKey, version: i16, body: Body<'_>) -> Result<Bytes, Error>;

    /// All topics but Kafka's own.
    fn counts(&self) -> Result<Counts, Error>;

    /// How many partitions a topic has, if it is there.
    fn count(&self, topic: &str) -> Result<Option<usize>, Error>;

    /// Makes a topic that is to be written to, where that is allowed.
    fn create_for_writing(&self, topic: &str) -> Result<(), Error>;

    /// The partitions of these topics, by the node that leads them.
    fn by_leader(&self, counts: &Counts) -> Result<ByLeader, Error>;

    /// The next offsets of partitions; none of those that nobody has written to.
    fn ends(&self, counts: &Counts) -> Result<Vec<(String, i32, i64)>, Error>;

    /// The fetches that wait for records, as far as they can be observed.
    fn waiting_fetches(&self) -> Result<Fetches, Error>;

    /// All nodes.
    fn nodes(&self) -> Result<Vec<i32>, Error>;

    /// Whether one node answers for everything, as long as it runs.
    fn is_alone(&self) -> bool;

    /// Messages without a key take the partitions in turn.
    fn turn(&self) -> &AtomicU32;
}

/// Asks again, after such a pause, until there is an answer.
pub(crate) fn until<T>(
    who: &str,
    pause: Duration,
    mut ask: impl FnMut() -> Result<Option<T>, Error>,
) -> Result<T, Error> {
    let began = Instant::now();
    loop {
        if let Some(found) = ask()? {
            return Ok(found);
        }
        if began.elapsed() > PATIENCE {
            let seconds = PATIENCE.as_secs();
            let why = format!("{who} was not ready after {seconds} seconds");
            return Err(Error::new(ErrorKind::TimedOut, why));
        }
        thread::sleep(pause);
    }
}

/// Answers of a node that does not lead any more, or does not yet: nothing was done.
const MOVING: [ErrorCode; 6] = [
    ErrorCode::FencedLeaderEpoch,
    ErrorCode::LeaderNotAvailable,
    ErrorCode::NotController,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::OffsetNotAvailable,
    ErrorCode::UnknownLeaderEpoch,
];

/// Asks the leader of a partition, or the controller; again while that is another node from now on.
pub(crate) fn ask_leaders<T>(
    wire: &dyn Wire,
    mut ask: impl FnMut() -> Result<T, Error>,
) -> Result<T, Error> {
    if wire.is_alone() {
        return ask();
    }
    until("the leader", PAUSE, || match ask() {
        Err(error) if MOVING.iter().any(|code| error.is(*code)) => Ok(None),
        answer => answer.map(Some),
    })
}

/// Who keeps a group, and where that node listens; `None`: nobody does so far.
pub(crate) fn coordinator(wire: &dyn Wire, group: &str) -> Result<Option<(i32, String)>, Error> {
    let (key, version) = (FindCoordinatorRequest::KEY, COORDINATOR_VERSION);
    let request = FindCoordinatorRequest {
        key: group.into(),
        ..FindCoordinatorRequest::default()
    };
    let body = wire.ask(To::Any, key, version, &|w| request.encode(w, version))?;
    let answer = FindCoordinatorResponse::decode(&mut Reader::new(&body), version);
    let answer = answer.map_err(garbled)?;
    match ErrorCode::from_code(answer.error_code) {
        Some(ErrorCode::None) => {
            let at = format!("{}:{}", answer.host, answer.port);
            Ok(Some((answer.node_id, at)))
        }
        Some(ErrorCode::CoordinatorNotAvailable) => Ok(None),
        _ => {
            let what = format!("group {group} has no coordinator");
            Err(Error::kafka(&what, answer.error_code, None))
        }
    }
}

/// Repeats a request while its coordinator is loading or moving. Returns the last error code and
/// result.
pub(crate) fn when_loaded<T>(
    wire: &dyn Wire,
    mut ask: impl FnMut() -> Result<(i16, T), Error>,
) -> Result<(i16, T), Error> {
    let began = Instant::now();
    loop {
        let answer = ask()?;
        let loads = match ErrorCode::from_code(answer.0) {
            Some(ErrorCode::CoordinatorLoadInProgress) => true,
            Some(ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable) => {
                !wire.is_alone()
            }
            _ => false,
        };
        if !loads || began.elapsed() > PATIENCE {
            return Ok(answer);
        }
        thread::sleep(PAUSE);
    }
}
