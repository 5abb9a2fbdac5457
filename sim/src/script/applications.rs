//! The applications of a script. Each runs Ottla's real client, where a [`super::ClientScript`]
//! runs a model.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::nanos::Nanos;

/// The share group of all [`Program::Worker`]s.
pub const SHARE_GROUP: &str = "workers";
/// Its delivery limit.
pub const DELIVERY_LIMIT: i16 = 6;

/// One application. It restarts whenever it crashes or closes, until its work is done.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq)]
pub struct Application {
    /// Its id as a client of the network.
    pub id: u32,
    /// When it first starts.
    #[serde(with = "crate::nanos")]
    pub start: Nanos,
    /// What it does.
    pub program: Program,
    /// The client's settings, without `bootstrap.servers`.
    pub settings: BTreeMap<String, String>,
    /// The API versions that brokers offer to it.
    pub offered: Offered,
    /// Whether its clients get extra turns, which check that they have not needed one.
    pub is_probed: bool,
    /// Its steps, in time order.
    pub steps: Vec<Step>,
}

impl Application {
    /// The value of a setting, if the application sets it.
    pub fn setting(&self, name: &str) -> Option<&str> {
        self.settings.get(name).map(String::as_str)
    }
}

/// The main loop of an application.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq)]
pub enum Program {
    /// Creates these topics and changes the cluster.
    Operator(Vec<TopicScript>),
    /// Sends records, in transactions if it has a `transactional.id`.
    Producer,
    /// Reads records, in a group if it has a `group.id`.
    Consumer {
        /// The topics that it subscribes to or assigns.
        topics: Vec<Topic>,
        /// Whether its polls return rebalances.
        listens: bool,
        /// The longest time that it spends on a batch.
        #[serde(with = "crate::nanos")]
        work: Nanos,
    },
    /// Runs many handlers at once, which end in any order and may fail.
    Pool(Pool),
    /// Accepts, releases and rejects records as a member of [`SHARE_GROUP`].
    Worker {
        /// The topics that it subscribes to.
        topics: Vec<Topic>,
        /// The longest time that it spends on a batch.
        #[serde(with = "crate::nanos")]
        work: Nanos,
    },
    /// Writes one record to [`Topic::Output`] for each in [`Topic::Input`], exactly once.
    Processor {
        /// The longest time that it spends on a batch.
        #[serde(with = "crate::nanos")]
        work: Nanos,
    },
}

/// The settings of a [`Program::Pool`]. With `enable.auto.offset.store=false` it polls and marks
/// records itself, and otherwise it uses the client's concurrent processing.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq)]
pub struct Pool {
    /// The topics that it subscribes to.
    pub topics: Vec<Topic>,
    /// The most handlers that run at once.
    pub concurrency: usize,
    /// Whether the records of a partition wait for each other, instead of those of a key.
    pub orders_partitions: bool,
    /// How often a failed handler runs again.
    pub retries: u32,
    /// Whether it handles rebalances.
    pub listens: bool,
    /// The longest time that a handler takes.
    #[serde(with = "crate::nanos")]
    pub work: Nanos,
}

/// A topic of the applications.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    /// Producers write to it, and processors read it.
    Input,
    /// Processors write to it.
    Output,
    /// Compaction leaves gaps in it.
    Compacted,
    /// The operator deletes and recreates it, so its records may disappear.
    Recreated,
}

impl Topic {
    /// Its name in Kafka.
    pub fn name(self) -> &'static str {
        match self {
            Topic::Input => "input",
            Topic::Output => "output",
            Topic::Compacted => "compacted",
            Topic::Recreated => "recreated",
        }
    }
}

/// How a topic is created.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq)]
pub struct TopicScript {
    /// The topic.
    pub topic: Topic,
    /// Its first partition count.
    pub partitions: i32,
    /// Its settings.
    pub settings: BTreeMap<String, String>,
}

/// The newest API versions that brokers offer.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Offered {
    /// All of Ottla's, which include transaction version 2.
    Newest,
    /// Those of Kafka 3.9, with transaction version 1.
    Kafka39,
    /// Those of Kafka 3.0, the oldest release that the client supports.
    Kafka30,
}

/// An action and its earliest time.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq)]
pub struct Step {
    /// When it is due.
    #[serde(with = "crate::nanos")]
    pub at: Nanos,
    /// The action.
    pub what: Action,
}

/// Something that an application does or suffers. `nth` selects a partition, modulo their count.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum Action {
    /// The process dies, wherever it is, and restarts after this long.
    Crash(#[serde(with = "crate::nanos")] Nanos),
    /// The whole process is suspended, including the client's thread.
    Freeze(#[serde(with = "crate::nanos")] Nanos),
    /// The next request with this API key arrives after `delay`, and its response is lost. The
    /// client sees a reset if `resets`, and otherwise times out.
    Delay {
        key: i16,
        #[serde(with = "crate::nanos")]
        delay: Nanos,
        resets: bool,
    },
    /// The application blocks with its current batch or transaction. The client keeps running.
    Stall(#[serde(with = "crate::nanos")] Nanos),
    /// Closes the client with this timeout.
    Close(#[serde(with = "crate::nanos")] Nanos),
    /// Sends `count` records of `bytes` each. Without `nth`, their keys select the partitions.
    Send {
        topic: Topic,
        nth: Option<u32>,
        count: u32,
        bytes: u32,
    },
    /// Waits for all deliveries.
    Flush,
    /// Commits the transaction or the consumer's positions.
    Commit,
    /// Starts to commit, and stops waiting for the result after this long.
    CancelCommit(#[serde(with = "crate::nanos")] Nanos),
    /// Aborts the transaction.
    Abort,
    /// Moves a partition's position.
    Seek { nth: u32, to: SeekTarget },
    /// Pauses a partition for a while.
    Pause {
        nth: u32,
        #[serde(with = "crate::nanos")]
        lasts: Nanos,
    },
    /// Returns the end of the next batch unread, keeping this many records modulo its length.
    PutBack(u32),
    /// Adds a partition to a topic.
    AddPartition(Topic),
    /// Moves a partition to the brokers from the `first` on, and elects its preferred leader.
    MoveLeader { nth: u32, first: u32 },
    /// Deletes [`Topic::Recreated`], which the operator then creates again.
    Recreate,
}

impl Action {
    /// Whether it hits the process from outside, instead of being a step of its program.
    pub fn is_fault(&self) -> bool {
        matches!(
            self,
            Action::Crash(_) | Action::Freeze(_) | Action::Delay { .. }
        )
    }
}

/// Where a consumer seeks to.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeekTarget {
    /// This many offsets before its position.
    Back(u32),
    /// The first record that is at most this many milliseconds old.
    Ago(u32),
    /// The start of the log.
    Earliest,
    /// The end of the log.
    Latest,
    /// The group's offset.
    Committed,
}
