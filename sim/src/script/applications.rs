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

    /// Whether it joins a group.
    pub fn is_member(&self) -> bool {
        let assigns = matches!(self.program, Program::Consumer { assigns: true, .. });
        self.setting("group.id").is_some() && !assigns
    }

    /// Whether it uses the client's concurrent processing.
    pub fn runs_jobs(&self) -> bool {
        let marks = self.setting("enable.auto.offset.store") == Some("false");
        matches!(self.program, Program::Pool(_)) && !marks
    }

    /// Whether it may join its group with the consumer protocol (KIP-848).
    pub fn may_use_consumer_protocol(&self) -> bool {
        let is_classic = self.setting("partition.assignment.strategy").is_some();
        self.is_member() && self.offered == Offered::Newest && !is_classic
    }

    /// The topics that it creates.
    pub fn created_topics(&self) -> &[TopicScript] {
        match &self.program {
            Program::Operator(topics) => topics,
            _ => &[],
        }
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
        /// Whether it uses its `group.id` only for commits.
        #[serde(default)]
        assigns: bool,
        /// Whether it follows the rules of the drop-in modules. It then also listens.
        #[serde(default)]
        is_drop_in: bool,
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
        /// Whether it gives its transactions offsets instead of batches.
        #[serde(default)]
        is_explicit: bool,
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
    /// It is always compacted, which the first two only sometimes are.
    Compacted,
    /// The operator deletes and recreates it, so its records may disappear.
    Recreated,
}

impl Topic {
    /// All of them.
    pub const ALL: [Topic; 4] = [
        Topic::Input,
        Topic::Output,
        Topic::Compacted,
        Topic::Recreated,
    ];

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

impl TopicScript {
    /// Whether its `cleanup.policy` includes this one.
    pub fn has_policy(&self, policy: &str) -> bool {
        let policies = self.settings.get("cleanup.policy");
        policies.map_or("delete", String::as_str).contains(policy)
    }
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
    /// Sends `count` records of `bytes` each with one call, so that no split separates them.
    SendTogether {
        topic: Topic,
        count: u32,
        bytes: u32,
    },
    /// Sends a record to the first partition that the topic does not have.
    SendBeyond(Topic),
    /// Waits for all deliveries.
    Flush,
    /// Commits the transaction or the consumer's positions.
    Commit,
    /// Starts to commit, and stops waiting for the result after this long.
    CancelCommit(#[serde(with = "crate::nanos")] Nanos),
    /// Commits the consumer's positions without asking for the result.
    CommitNowait,
    /// Commits the offset that is `back` before a partition's position.
    CommitOffset { nth: u32, back: u32 },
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
    /// Reads only the topics whose bits are set for a while, and names its topics in this way.
    Subscribe {
        mask: u8,
        naming: Naming,
        #[serde(with = "crate::nanos")]
        lasts: Nanos,
    },
    /// Gives up all partitions for this long.
    Unsubscribe(#[serde(with = "crate::nanos")] Nanos),
    /// Waits at most this long until the consumer is ready.
    AwaitReady(#[serde(with = "crate::nanos")] Nanos),
    /// The handler of the next rebalance event fails.
    FailRebalance,
    /// Deletes all but the last `keeps` offsets of each of a topic's partitions.
    DeleteRecords { topic: Topic, keeps: u32 },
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

/// How a consumer names what it reads.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Naming {
    /// It subscribes to topics.
    Topics,
    /// It subscribes to a regular expression.
    Pattern,
    /// It assigns partitions.
    Partitions,
}

/// Where a consumer seeks to.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeekTarget {
    /// This many offsets before its position.
    Back(u32),
    /// This many offsets after its position, but at most the last high watermark.
    Forward(u32),
    /// The first record that is at most this many milliseconds old.
    Ago(u32),
    /// The start of the log.
    Earliest,
    /// The end of the log.
    Latest,
    /// The group's offset.
    Committed,
}
