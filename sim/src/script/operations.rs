//! The clients of a script and their operations, which [`crate::client`] executes.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use super::applications::Topic;
use super::share::ShareOperation;
use crate::nanos::Nanos;

/// A client's configuration and operations.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct ClientScript {
    /// Its id, starting at 1.
    pub id: u32,
    /// Whether it produces with a producer id and sequence numbers.
    pub idempotent: bool,
    /// The maximum number of in-flight requests per connection. At most 5 apply if idempotent.
    pub in_flight: u32,
    /// How it chooses API versions.
    pub versions: Versions,
    /// Whether it uses fetch sessions.
    pub sessions: bool,
    /// Whether its isolation level is `read_committed`.
    pub committed: bool,
    /// How often it retries a Produce request after a lost response or a retriable error.
    pub retries: u32,
    /// The request timeout. A timeout also closes the connection.
    #[serde(with = "crate::nanos")]
    pub patience: Nanos,
    /// The index of the listener that it connects to.
    pub listener: u16,
    /// The maximum padding of its commit metadata and subscriptions, in bytes.
    #[serde(default)]
    pub padding: u32,
    /// Its operations, in time order. Each starts once it is due and the in-flight limit allows.
    pub ops: Vec<TimedOp>,
}

impl TimedOp {
    /// Sorts operations by their times, and numbers them from 1.
    pub fn numbered(mut ops: Vec<(Nanos, Operation)>) -> Vec<TimedOp> {
        ops.sort_by_key(|(at, _)| *at);
        let ops = (1..).zip(ops);
        ops.map(|(number, (at, what))| TimedOp { at, number, what })
            .collect()
    }
}

impl ClientScript {
    /// An idempotent client that sends one request at a time, in the newest versions.
    pub fn sequential(id: u32, retries: u32, patience: Nanos, ops: Vec<TimedOp>) -> ClientScript {
        ClientScript {
            id,
            idempotent: true,
            in_flight: 1,
            retries,
            patience,
            ops,
            ..ClientScript::default()
        }
    }
}

/// How a client chooses API versions.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Versions {
    /// The newest version that both sides support.
    #[default]
    Newest,
    /// A random version that the broker advertises, for each request.
    Drawn,
}

/// A scheduled client operation.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct TimedOp {
    /// The earliest start.
    #[serde(with = "crate::nanos")]
    pub at: Nanos,
    /// Its number within the client. It determines the record values, so shrinking preserves them.
    pub number: u32,
    /// The operation.
    pub what: Operation,
}

/// A partition as scripts identify it.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The topic's number. The topic's name is `t<number>`.
    pub topic: u32,
    /// The partition's index.
    pub partition: i32,
}

impl Place {
    /// The number of `__consumer_offsets`, which only reassignments use.
    pub const OFFSETS: u32 = 1_000;
    /// The number of `__transaction_state`, likewise.
    pub const TRANSACTIONS: u32 = 1_001;
    /// The number of `__share_group_state`, likewise.
    pub const SHARE_STATE: u32 = 1_002;
    /// The number of the first topic of the applications.
    const APPLICATIONS: u32 = 1_010;
    /// The number of the first dead-letter topic. Only brokers write to those.
    pub const DEAD_LETTERS: u32 = 1_100;
    /// The prefix that brokers require of a dead-letter topic's name.
    pub const DEAD_LETTER_PREFIX: &str = "dlq.";

    /// Whether a topic is a dead-letter topic, named by a group or automatic.
    pub fn has_dead_letters(topic: &str) -> bool {
        topic.starts_with(Place::DEAD_LETTER_PREFIX)
            || ottla_metadata::config::dead_letters::is_automatic(topic)
    }

    /// A partition of the topic with this number.
    pub const fn new(topic: u32, partition: i32) -> Place {
        Place { topic, partition }
    }

    /// The name of the topic with this number.
    pub fn topic_name(number: u32) -> Cow<'static, str> {
        match number {
            Place::OFFSETS => "__consumer_offsets".into(),
            Place::TRANSACTIONS => "__transaction_state".into(),
            Place::SHARE_STATE => "__share_group_state".into(),
            Place::DEAD_LETTERS.. => format!("{}{number}", Place::DEAD_LETTER_PREFIX).into(),
            Place::APPLICATIONS.. => Topic::ALL[(number - Place::APPLICATIONS) as usize]
                .name()
                .into(),
            _ => format!("t{number}").into(),
        }
    }

    /// The number of a topic that clients write to.
    pub fn topic_number(name: &str) -> Option<u32> {
        match Topic::ALL.iter().position(|it| it.name() == name) {
            Some(at) => Some(Place::APPLICATIONS + at as u32),
            None => name.strip_prefix('t')?.parse().ok(),
        }
    }
}

/// The partition assignor that a group's leader runs.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Assignor {
    /// Assigns each member a contiguous range of each topic.
    Range,
    /// As `Range`, but reassigns a partition only after its owner has revoked it.
    Cooperative,
}

/// What a member of a consumer or streams group consumes. Topics are given by their numbers.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub enum Subscribed {
    /// The subscription of a consumer group's member.
    Topics {
        /// The topics that it names.
        topics: Vec<u32>,
        /// The topics that its regular expression matches, if it has one.
        matched: Vec<u32>,
        /// The server assignor that it prefers.
        assignor: Option<String>,
    },
    /// The topology of a streams group's member: one subtopology, and one more after a repartition.
    Topology {
        /// The topics that the first subtopology reads.
        sources: Vec<u32>,
        /// Whether they need equal partition counts.
        copartitioned: bool,
        /// The partition count of the repartition topic, if any. The coordinator derives it for 0.
        repartition: Option<i32>,
        /// Whether the first subtopology has a changelog. The second always has one.
        stateful: bool,
        /// The number of the process that the member is a thread of.
        process: u32,
    },
}

/// The owner of a dynamic config.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigResource {
    /// The topic with this number.
    Topic(u32),
    /// The broker with this id.
    Broker(i32),
    /// The share group with this number.
    ShareGroup(u32),
    /// The default for all brokers.
    Cluster,
}

/// An offset that no run reaches.
pub const NEVER: i64 = 1 << 40;

/// A duration that no run reaches.
pub const FOREVER: Nanos = 1 << 60;

/// A client operation.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are those of the requests")]
pub enum Operation {
    CreateTopic {
        topic: u32,
        partitions: i32,
        /// The replication factor, or 0 for the broker's default.
        #[serde(default)]
        replicas: i16,
        settings: Vec<(String, String)>,
    },
    /// Moves a partition to these brokers, or cancels its move if there are none.
    Reassign {
        place: Place,
        replicas: Vec<i32>,
    },
    /// Moves a broker's replica, if it has one, to the log directory with this index.
    MoveReplica {
        place: Place,
        broker: i32,
        dir: usize,
    },
    /// Raises a topic's partition count.
    CreatePartitions {
        topic: u32,
        count: i32,
    },
    /// Requests the producers of a partition from one broker, which need not have a replica.
    DescribeProducers {
        place: Place,
        broker: i32,
    },
    /// Elects the preferred leader of every partition.
    ElectLeaders,
    /// Raises `metadata.version`.
    Upgrade {
        level: i16,
    },
    /// Sets a dynamic config, or deletes it if there is no value.
    AlterConfig {
        resource: ConfigResource,
        name: String,
        value: Option<String>,
    },
    DeleteTopic {
        topic: u32,
        by_id: bool,
    },
    /// Produces one batch to each partition, in one request per leader.
    Produce {
        places: Vec<Place>,
        acks: i16,
        records: u32,
        bytes: u32,
        codec: u8,
        /// Added to the wall clock for the records' timestamps, in milliseconds.
        skew: i64,
    },
    /// Fetches from the client's positions and advances them. Empty `places` means the partitions
    /// that its group has assigned to it.
    Fetch {
        places: Vec<Place>,
        max_wait_ms: i32,
        min_bytes: i32,
        max_bytes: i32,
        partition_max_bytes: i32,
    },
    /// Moves the client's position to the start or the end of the log.
    Seek {
        place: Place,
        to_end: bool,
    },
    /// `timestamp` is one of Kafka's negative sentinels, or milliseconds since the start of the
    /// run.
    ListOffsets {
        places: Vec<Place>,
        timestamp: i64,
    },
    /// Looks up the timestamp of a record in the client's acknowledged batch `back` (0 is the
    /// last).
    ListTaken {
        back: u32,
        /// The index of the record, modulo the batch's record count.
        record: u32,
        /// Added to the record's timestamp.
        ms: i64,
    },
    EpochEnd {
        place: Place,
        epoch: i32,
    },
    /// Deletes up to `back` records before the client's position, or up to the high watermark.
    DeleteRecords {
        place: Place,
        back: Option<u32>,
    },
    Metadata {
        topics: Option<Vec<u32>>,
    },
    DescribeConfigs {
        topic: u32,
    },
    /// Replaces the client's producer id.
    InitProducerId,
    /// Sends a duplicate of an acknowledged batch.
    Resend {
        /// Selects the batch: 0 is the last one.
        back: u32,
    },
    /// Sends a batch with a sequence gap, which the broker must reject.
    SequenceGap {
        place: Place,
    },
    /// Sends a corrupt or malformed batch, which the broker must reject.
    CorruptBatch {
        place: Place,
    },
    /// Makes the client a group member: it joins, syncs, heartbeats and rejoins on each rebalance.
    JoinGroup {
        group: u32,
        topics: Vec<u32>,
        /// The number of its `group.instance.id`, if it is a static member.
        instance: Option<u32>,
        session_ms: i32,
        rebalance_ms: i32,
        /// The assignors that it supports, in order of preference.
        assignors: Vec<Assignor>,
        /// The delay between its JoinGroup response and its SyncGroup request.
        #[serde(with = "crate::nanos")]
        dawdle: Nanos,
    },
    /// Makes the client a member of a consumer or streams group, with a new member id. The
    /// operations that commit, freeze, leave and vanish apply to it too.
    JoinModern {
        group: u32,
        instance: Option<u32>,
        subscribed: Subscribed,
        rebalance_ms: i32,
        /// How long it takes to give up partitions or tasks. May be [`FOREVER`].
        #[serde(with = "crate::nanos")]
        revocation: Nanos,
    },
    /// Changes the subscription of a consumer group's member.
    SubscribeModern(Subscribed),
    /// Makes a streams group's member ask the whole application to shut down.
    RequestShutdown,
    /// Sends ConsumerGroupDescribe or StreamsGroupDescribe.
    DescribeModern {
        group: u32,
        streams: bool,
    },
    /// Obtains a member id with JoinGroup and never uses it.
    KnockAtGroup {
        group: u32,
        session_ms: i32,
        assignors: Vec<Assignor>,
    },
    /// Changes the member's subscription, and rejoins.
    Subscribe {
        topics: Vec<u32>,
    },
    /// Advances all the member's offsets by `ahead` and commits them. `None` commits its positions.
    CommitOffsets {
        ahead: Option<i64>,
        /// Delays the request, which keeps the member id and generation from before the delay.
        #[serde(with = "crate::nanos")]
        late: Nanos,
    },
    /// Suspends the client, which then resumes where it was.
    Freeze {
        #[serde(with = "crate::nanos")]
        lasts: Nanos,
    },
    /// Sends LeaveGroup.
    LeaveGroup,
    /// Drops the membership without notifying the coordinator.
    Vanish {
        /// Whether the client also closes its connection.
        closes: bool,
    },
    /// Commits as a non-member, `ahead` of the client's previous such commit.
    CommitAlone {
        group: u32,
        places: Vec<Place>,
        ahead: i64,
        /// The padding of each partition's metadata, instead of a random one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        padding: Option<u32>,
    },
    /// Fetches the committed offsets of `places`, or all the group's offsets.
    FetchOffsets {
        group: u32,
        places: Option<Vec<Place>>,
    },
    DeleteOffsets {
        group: u32,
        places: Vec<Place>,
    },
    DescribeGroup {
        group: u32,
    },
    ListGroups,
    DeleteGroup {
        group: u32,
    },
    /// Runs a transaction after the client's earlier ones.
    Transact {
        /// The number of the transactional id. Several clients may share it.
        id: u32,
        /// Whether to act like a client before Kafka 4.0: add partitions explicitly, keep the
        /// epoch.
        older: bool,
        timeout_ms: i32,
        /// The Produce requests, each with one batch per partition.
        writes: Vec<Vec<Place>>,
        records: u32,
        bytes: u32,
        /// The group and the partitions whose offsets it commits. Without partitions, it commits
        /// those of the client's membership, and names that member.
        offsets: Option<(u32, Vec<Place>)>,
        /// Delays the last write from the start of the transaction. With offsets or a single write,
        /// it delays EndTxn instead.
        #[serde(with = "crate::nanos")]
        pause: Nanos,
        /// The minimum time from a Produce request to the next one, or to TxnOffsetCommit.
        #[serde(default, with = "crate::nanos")]
        linger: Nanos,
        /// Whether to commit or abort. With `None`, the producer abandons the open transaction.
        end: Option<bool>,
    },
    Share(ShareOperation),
    /// Closes the current connection, so that the next request reconnects.
    Reconnect,
    /// Produces a new batch with acks=all to every partition, until each is acknowledged.
    ProduceEverywhere,
    /// Reads every partition from start to end, and retries until it succeeds.
    ReadEverything,
}

impl Operation {
    /// Creates a topic with the brokers' defaults.
    pub fn create_topic(topic: u32, partitions: i32) -> Operation {
        Operation::CreateTopic {
            topic,
            partitions,
            replicas: 0,
            settings: Vec::new(),
        }
    }

    /// Sets or deletes a dynamic config.
    pub fn alter_config(resource: ConfigResource, name: &str, value: Option<String>) -> Operation {
        Operation::AlterConfig {
            resource,
            name: name.to_owned(),
            value,
        }
    }

    /// Produces uncompressed batches with the current time.
    pub fn produce(places: Vec<Place>, acks: i16, records: u32, bytes: u32) -> Operation {
        Operation::Produce {
            places,
            acks,
            records,
            bytes,
            codec: 0,
            skew: 0,
        }
    }

    /// Fetches up to a megabyte, and waits only for the first byte.
    pub fn fetch(places: Vec<Place>, max_wait_ms: i32, partition_max_bytes: i32) -> Operation {
        Operation::Fetch {
            places,
            max_wait_ms,
            min_bytes: 1,
            max_bytes: 1 << 20,
            partition_max_bytes,
        }
    }
}
