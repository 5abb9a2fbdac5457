//! What happened in a run: the service's processes, their requests, and the faults.
//!
//! Times are measured from the start of the run.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use ottla_operations::units::count;
use ottla_protocol::ErrorCode;

use crate::identity::Payload;
use crate::plan::{Api, Point};

/// An index into [`History::processes`].
pub type ProcessId = usize;

/// A topic and one of its partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Partition {
    pub topic: String,
    pub index: i32,
}

impl Partition {
    pub fn new(topic: &str, index: i32) -> Partition {
        let topic = topic.to_owned();
        Partition { topic, index }
    }

    pub fn at(self, offset: i64) -> Position {
        Position {
            partition: self,
            offset,
        }
    }
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// The place of a record. An input of `--feed` has no topic, and its number as the offset.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub partition: Partition,
    pub offset: i64,
}

impl Position {
    pub fn topic(&self) -> &str {
        &self.partition.topic
    }

    pub fn is_within(&self, partition: &Partition, offsets: &RangeInclusive<i64>) -> bool {
        self.partition == *partition && offsets.contains(&self.offset)
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.topic() {
            "" => write!(f, "input {}", self.offset),
            _ => write!(f, "{}@{}", self.partition, self.offset),
        }
    }
}

/// One start of an instance, with the facts that its requests have shown.
#[derive(Clone, Debug, Default)]
pub struct Process {
    pub instance: usize,
    /// 1 for the instance's first start.
    pub start: usize,
    pub started: Duration,
    pub ended: Option<Duration>,
    pub last_request: Option<Duration>,
    pub last_fetch: Option<Duration>,
    /// When it last requested or received each partition of the input.
    pub reads: BTreeMap<Partition, Duration>,
    /// Its groups and member ids.
    pub members: BTreeSet<(String, String)>,
    pub session_timeout: Option<Duration>,
}

impl Process {
    pub fn name(&self) -> String {
        match self.start {
            1 => format!("instance {}", self.instance),
            start => format!("instance {} (start {start})", self.instance),
        }
    }
}

/// The state of a transactional id.
#[derive(Clone, Debug, Default)]
pub struct Transactional {
    /// The process that initialized it last.
    pub owner: ProcessId,
    pub timeout: Duration,
    pub is_open: bool,
    /// Whether the open transaction has offsets. They block a request for stable offsets.
    pub has_offsets: bool,
    /// Whether one running process has fenced another.
    pub is_shared: bool,
}

/// The records for one partition in a Produce.
#[derive(Clone, Debug, Default)]
pub struct Write {
    pub topic: String,
    pub partition: i32,
    pub records: Vec<Payload>,
    /// The inputs that those records belong to. They are filled in when the run has ended.
    pub inputs: Vec<usize>,
    pub acks: i16,
    pub is_idempotent: bool,
    pub transaction: Option<String>,
}

/// An OffsetCommit or TxnOffsetCommit.
#[derive(Clone, Debug, Default)]
pub struct Commit {
    pub offsets: BTreeMap<Partition, i64>,
    pub transaction: Option<String>,
    pub has_generation: bool,
}

impl Commit {
    /// Whether the group then no longer reads the record.
    pub fn is_beyond(&self, record: &Position) -> bool {
        Some(&record.offset) < self.offsets.get(&record.partition)
    }
}

#[derive(Clone, Debug)]
pub enum What {
    /// The process received these records.
    Fetched {
        partition: Partition,
        offsets: RangeInclusive<i64>,
    },
    /// It requested the start or the end of an input partition.
    Listed {
        partition: Partition,
        is_end: bool,
    },
    Write(Write),
    Commit(Commit),
    /// A share consumer accepts these input records.
    Accept {
        partition: Partition,
        offsets: RangeInclusive<i64>,
    },
    EndTxn {
        transaction: String,
        commits: bool,
    },
    /// It sent a request to this dependency.
    Call(String),
    /// The process ended, in this way.
    Ended(String),
    /// The test did this. A fault lasts until the event's `ended`.
    Fault(String),
}

/// What a request's sender learned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    None,
    Success,
    Error(i16),
}

#[derive(Clone, Debug)]
pub struct Event {
    pub at: Duration,
    pub ended: Duration,
    pub process: ProcessId,
    pub what: What,
    /// Whether the broker accepted the request.
    pub is_applied: bool,
    pub reply: Reply,
}

impl Event {
    fn transaction(&self) -> Option<&String> {
        match &self.what {
            What::Write(Write { transaction, .. }) | What::Commit(Commit { transaction, .. }) => {
                transaction.as_ref()
            }
            _ => None,
        }
    }

    /// A sentence without its subject, which is the process.
    pub fn describe(&self) -> String {
        let request = match &self.what {
            What::Fetched { partition, offsets } => {
                let (first, last) = (offsets.start(), offsets.end());
                return format!("receives {partition}@{first} to {last}");
            }
            What::Listed { partition, is_end } => {
                let which = if *is_end { "end" } else { "start" };
                return format!("requests the {which} offset of {partition}");
            }
            What::Ended(how) => return how.clone(),
            What::Fault(text) => return format!("fault: {text}"),
            What::Write(it) => {
                let records = count(it.records.len(), "record");
                format!("sends {records} to {}-{}", it.topic, it.partition)
            }
            What::Commit(it) => {
                let offsets = it.offsets.iter();
                let offsets: Vec<_> = offsets.map(|(p, at)| format!("{p}@{at}")).collect();
                let inside = it
                    .transaction
                    .as_ref()
                    .map_or("", |_| " in its transaction");
                format!("commits the position {}{inside}", offsets.join(", "))
            }
            What::Accept { partition, offsets } => {
                let (first, last) = (offsets.start(), offsets.end());
                format!("acknowledges {partition}@{first} to {last}")
            }
            What::Call(name) => format!("calls {name}"),
            What::EndTxn { commits: true, .. } => "commits its transaction".into(),
            What::EndTxn { commits: false, .. } => "aborts its transaction".into(),
        };
        match (self.is_applied, self.reply) {
            (_, Reply::Success) => request,
            (true, Reply::None) => format!("{request}: applied, but without a response"),
            (false, Reply::None) => format!("{request}: no response"),
            (true, Reply::Error(code)) => format!("{request}: applied, but {}", error_name(code)),
            (false, Reply::Error(code)) => format!("{request}: {}", error_name(code)),
        }
    }
}

pub fn error_name(code: i16) -> String {
    ErrorCode::from_code(code).map_or_else(|| format!("error {code}"), |it| it.name().into())
}

#[derive(Clone, Debug, Default)]
pub struct History {
    pub processes: Vec<Process>,
    /// In the order in which they started.
    pub events: Vec<Event>,
    pub transactional: BTreeMap<String, Transactional>,
    /// The kinds of requests that the service has sent.
    pub points: BTreeSet<Point>,
    pub fetched_topics: BTreeSet<String>,
    pub reads_uncommitted: bool,
    pub requires_stable_offsets: bool,
    /// Why the proxy last could not serve a connection, and what to do.
    pub connection_error: Option<String>,
}

impl History {
    /// Appends an event, and returns its index.
    pub fn add(&mut self, at: Duration, process: ProcessId, what: What) -> usize {
        self.events.push(Event {
            at,
            ended: at,
            process,
            what,
            is_applied: false,
            reply: Reply::None,
        });
        self.events.len() - 1
    }

    pub fn running(&self) -> impl Iterator<Item = (ProcessId, &Process)> {
        let all = self.processes.iter().enumerate();
        all.filter(|(_, it)| it.ended.is_none())
    }

    /// The input partitions that running processes have read since a time.
    pub fn partitions_read(
        &self,
        since: Duration,
        except: Option<ProcessId>,
    ) -> BTreeSet<&Partition> {
        let others = self.running().filter(|(id, _)| Some(*id) != except);
        let reads = others.flat_map(|(_, it)| &it.reads);
        reads
            .filter(|(_, at)| since <= **at)
            .map(|(partition, _)| partition)
            .collect()
    }

    /// The highest offset of a partition that any process had received at a time.
    pub fn last_fetched(&self, of: &Partition, at: Duration) -> Option<i64> {
        let earlier = self.events.iter().take_while(|it| it.at <= at);
        let ends = earlier.filter_map(|event| match &event.what {
            What::Fetched { partition, offsets } if partition == of => Some(*offsets.end()),
            _ => None,
        });
        ends.max()
    }

    pub fn written_topics(&self) -> BTreeSet<String> {
        let writes = self.points.iter().filter(|it| it.api == Api::Produce);
        writes.filter_map(|it| it.topic.clone()).collect()
    }

    /// Why the service does not read all partitions of the input, and what to do.
    pub fn why_unready(&self, input: &str, partitions: usize, waited: Duration) -> String {
        let read = self.partitions_read(Duration::ZERO, None).len();
        let ending = self
            .events
            .iter()
            .rev()
            .find_map(|event| match &event.what {
                What::Ended(how) => Some(how),
                _ => None,
            });
        let has_connected = self.processes.iter().any(|it| it.last_request.is_some());
        match (ending, self.fetched_topics.first()) {
            _ if 0 < read => format!(
                "the service reads only {read} of the {partitions} partitions of {input}: set \
                 --partitions."
            ),
            (Some(how), _) if has_connected => {
                format!("the service {how} before it reads {input}.")
            }
            (Some(how), _) => format!("the service {how} before it connects."),
            (None, Some(other)) => {
                format!("the service reads {other}, not {input}: check --input.")
            }
            (None, None) if has_connected => format!(
                "the service has connected, but does not read {input}: check --input, and create \
                 any other topic that it needs with --setup."
            ),
            (None, None) => format!(
                "the service has not connected within {} s. It must take its cluster's address \
                 from KAFKA_BOOTSTRAP_SERVERS, or from {{bootstrap}} in its command. If it starts \
                 more slowly, raise --patience and --time.",
                waited.as_secs()
            ),
        }
    }

    pub fn writes(&self) -> impl DoubleEndedIterator<Item = (&Event, &Write)> {
        self.events.iter().filter_map(|event| match &event.what {
            What::Write(write) => Some((event, write)),
            _ => None,
        })
    }

    pub fn commits(&self) -> impl DoubleEndedIterator<Item = (&Event, &Commit)> {
        self.events.iter().filter_map(|event| match &event.what {
            What::Commit(commit) => Some((event, commit)),
            _ => None,
        })
    }

    /// The request that ended the transaction of a write or a commit.
    pub fn end_of_transaction(&self, event: &Event) -> Option<&Event> {
        let id = event.transaction()?;
        self.events.iter().find(|it| {
            let is_end = matches!(&it.what, What::EndTxn { transaction, .. } if transaction == id);
            is_end && it.is_applied && it.process == event.process && event.at <= it.at
        })
    }

    /// Whether a write or a commit was applied, and then committed if it was in a transaction.
    pub fn took_effect(&self, event: &Event) -> bool {
        let is_commit = |it: &Event| matches!(it.what, What::EndTxn { commits: true, .. });
        let is_committed = || self.end_of_transaction(event).is_some_and(is_commit);
        event.is_applied && (event.transaction().is_none() || is_committed())
    }
}
