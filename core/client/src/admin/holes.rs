//! Admin calls that list and give up the holes of replicas. Each entry goes to the replica's own
//! broker, whether or not it leads. A broker of Kafka fails with `UNSUPPORTED_VERSION`, except in
//! the calls that use ListOffsets and Fetch.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_protocol::Records;
use ottla_protocol::messages::accept_loss_request::{
    AcceptLossPartition, AcceptLossTopic, AcceptLossTransaction,
};
use ottla_protocol::messages::describe_holes_request::{
    DescribeHolesPartition, DescribeHolesTopic,
};
use ottla_protocol::messages::describe_holes_response::DescribeHolesPartitionResult;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::*;
pub use ottla_protocol::repair::{CorruptionState, Outcome as TransactionOutcome, RepairStatus};
use ottla_record::{Batch, Batches, COMMIT, NO_TIMESTAMP, control_kind};

use super::batch::{Batched, Entries, batched_calls};
use super::destinations::Target;
use super::operation::{check, for_broker, in_versions, only};
use crate::cluster::{Body, Request, owned};
use crate::error::Error;
use crate::limits::SCAN_BYTES;
use crate::offsets::{TopicPartition, by_topic};

/// With this replica id, a follower responds to ListOffsets too.
const DEBUGGING_REPLICA_ID: i32 = -2;

batched_calls! {
    DescribeHoles: ReplicaId => ReplicaHoles,
    DescribeCorruption: i32 => Vec<CorruptReplica>,
    ListReplicaOffsets: ReplicaId => i64,
    AcceptLoss: ReplicaId => (),
    ScanBatches: ReplicaId => Vec<ScannedBatch>,
}

/// One replica of a partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplicaId {
    /// The partition.
    pub partition: TopicPartition,
    /// The replica's broker.
    pub broker: i32,
}

impl ReplicaId {
    fn name(&self) -> String {
        format!("{} on broker {}", self.partition.escaped(), self.broker)
    }

    fn in_response(body: &Body, topic: &str, index: i32) -> ReplicaId {
        ReplicaId {
            partition: TopicPartition::new(topic, index),
            broker: body.node,
        }
    }
}

/// The holes of a replica, and the state of its repair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaHoles {
    /// The offsets of the holes, in order.
    pub holes: Vec<Range<i64>>,
    /// The state of the repair.
    pub status: RepairStatus,
    /// The transactions that have kept it from giving up the holes.
    pub unknown_outcomes: Vec<UnknownOutcome>,
}

/// A transaction whose marker may be in a hole, and whose outcome the replica cannot tell.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UnknownOutcome {
    /// The producer id.
    pub producer_id: i64,
    /// The producer epoch.
    pub producer_epoch: i16,
    /// The offset of its first record, which identifies it in [`AcceptLoss::outcomes`].
    pub first_offset: i64,
    /// The timestamp of its last batch before the hole, in milliseconds since the epoch.
    pub last_timestamp_ms: i64,
    /// Whether the holes have no offset left for the marker that it would need.
    pub is_rejected: bool,
}

impl ReplicaHoles {
    fn of(result: &DescribeHolesPartitionResult) -> ReplicaHoles {
        let holes = result.holes.iter().map(|it| it.start_offset..it.end_offset);
        let unknown_outcomes = result.transactions.iter().map(|it| UnknownOutcome {
            producer_id: it.producer_id,
            producer_epoch: it.producer_epoch,
            first_offset: it.first_offset,
            last_timestamp_ms: it.last_timestamp,
            is_rejected: it.is_outcome_rejected,
        });
        ReplicaHoles {
            holes: holes.collect(),
            status: RepairStatus {
                has_failed: result.has_failed,
                awaits_replicas: result.awaits_replicas,
                has_unconfirmed_end: result.has_unconfirmed_end,
                accepts_loss: result.accepts_loss,
            },
            unknown_outcomes: unknown_outcomes.collect(),
        }
    }
}

/// Lists the holes of replicas. An offline replica fails with `KAFKA_STORAGE_ERROR`. It needs
/// Describe on the topic.
#[derive(Clone, Debug)]
pub struct DescribeHoles {
    /// The replicas.
    pub replicas: Vec<ReplicaId>,
}

impl Batched for DescribeHoles {
    type Key = ReplicaId;
    type Value = ReplicaHoles;

    fn describe(&self, id: &ReplicaId) -> String {
        format!("list the holes of {}", id.name())
    }

    fn keys(&self) -> Vec<ReplicaId> {
        self.replicas.clone()
    }

    fn target(&self, id: &ReplicaId) -> Target {
        Target::Broker(id.broker)
    }

    fn request(&self, keys: &[ReplicaId], _: i32) -> Box<dyn Request> {
        let entry = |id: &ReplicaId| DescribeHolesPartition {
            partition_index: id.partition.partition,
        };
        let entries = keys.iter().map(|id| (&id.partition, entry(id)));
        let topics = by_topic(entries, |name, partitions| DescribeHolesTopic {
            name: name.into(),
            partitions,
        });
        Box::new(DescribeHolesRequest { topics })
    }

    fn read(&self, body: &Body, _: &[ReplicaId]) -> Result<Entries<Self>, Error> {
        let mut entries = Vec::new();
        for topic in &body.decode(DescribeHolesResponse::decode)?.topics {
            entries.extend(topic.partitions.iter().map(|it| {
                let id = ReplicaId::in_response(body, &topic.name, it.partition_index);
                (
                    id,
                    check(it.error_code, None).map(|()| ReplicaHoles::of(it)),
                )
            }));
        }
        Ok(entries)
    }
}

/// A replica that its broker has found corrupt or lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CorruptReplica {
    /// The partition.
    pub partition: TopicPartition,
    /// The state of its repair.
    pub state: CorruptionState,
    /// What the broker has found.
    pub reason: String,
}

/// Lists the corrupt and lost replicas of brokers. It needs DescribeConfigs on the cluster.
#[derive(Clone, Debug)]
pub struct DescribeCorruption {
    /// The brokers.
    pub brokers: Vec<i32>,
}

impl Batched for DescribeCorruption {
    type Key = i32;
    type Value = Vec<CorruptReplica>;

    fn describe(&self, node: &i32) -> String {
        format!("list the corrupt replicas of broker {node}")
    }

    fn keys(&self) -> Vec<i32> {
        self.brokers.clone()
    }

    fn target(&self, node: &i32) -> Target {
        Target::Broker(*node)
    }

    fn request(&self, _: &[i32], _: i32) -> Box<dyn Request> {
        Box::new(DescribeCorruptionRequest {})
    }

    fn read(&self, body: &Body, _: &[i32]) -> Result<Entries<Self>, Error> {
        let response = body.decode(DescribeCorruptionResponse::decode)?;
        check(response.error_code, None)?;
        let replicas = response.replicas.iter().map(|it| CorruptReplica {
            partition: TopicPartition::new(&*it.topic, it.partition_index),
            // A state of a later release must not pass for a harmless one.
            state: CorruptionState::from_code(it.state).unwrap_or(CorruptionState::Unrepairable),
            reason: it.reason.to_string(),
        });
        for_broker(body, replicas.collect())
    }
}

/// Looks up the log start offsets or the log end offsets of replicas.
#[derive(Clone, Debug)]
pub struct ListReplicaOffsets {
    /// The replicas.
    pub replicas: Vec<ReplicaId>,
    /// Whether to return the log end offsets, which include uncommitted records.
    pub end: bool,
}

impl Batched for ListReplicaOffsets {
    type Key = ReplicaId;
    type Value = i64;

    fn describe(&self, id: &ReplicaId) -> String {
        format!("list the offsets of {}", id.name())
    }

    fn keys(&self) -> Vec<ReplicaId> {
        self.replicas.clone()
    }

    fn target(&self, id: &ReplicaId) -> Target {
        Target::Broker(id.broker)
    }

    fn request(&self, keys: &[ReplicaId], _: i32) -> Box<dyn Request> {
        let entry = |id: &ReplicaId| ListOffsetsPartition {
            partition_index: id.partition.partition,
            current_leader_epoch: -1,
            timestamp: if self.end { -1 } else { -2 },
        };
        let entries = keys.iter().map(|id| (&id.partition, entry(id)));
        Box::new(ListOffsetsRequest {
            replica_id: DEBUGGING_REPLICA_ID,
            topics: by_topic(entries, |name, partitions| ListOffsetsTopic {
                name: name.into(),
                partitions,
            }),
            ..ListOffsetsRequest::default()
        })
    }

    fn read(&self, body: &Body, _: &[ReplicaId]) -> Result<Entries<Self>, Error> {
        let mut entries = Vec::new();
        for topic in &body.decode(ListOffsetsResponse::decode)?.topics {
            entries.extend(topic.partitions.iter().map(|it| {
                let id = ReplicaId::in_response(body, &topic.name, it.partition_index);
                (id, check(it.error_code, None).map(|()| it.offset))
            }));
        }
        Ok(entries)
    }
}

/// The outcomes of transactions, by partition and first offset.
pub type TransactionOutcomes = BTreeMap<(TopicPartition, i64), TransactionOutcome>;

/// Makes replicas give up the records that no reachable replica has. The call returns before they
/// have finished, which [`RepairStatus::accepts_loss`] shows. It needs Delete on the topic.
#[derive(Clone, Debug)]
pub struct AcceptLoss {
    /// The replicas.
    pub replicas: Vec<ReplicaId>,
    /// A replica uses only those that it lists in [`ReplicaHoles::unknown_outcomes`].
    pub outcomes: TransactionOutcomes,
}

impl Batched for AcceptLoss {
    type Key = ReplicaId;
    type Value = ();
    const WRITES: bool = true;

    fn describe(&self, id: &ReplicaId) -> String {
        format!("give up the lost records of {}", id.name())
    }

    fn keys(&self) -> Vec<ReplicaId> {
        self.replicas.clone()
    }

    fn target(&self, id: &ReplicaId) -> Target {
        Target::Broker(id.broker)
    }

    fn request(&self, keys: &[ReplicaId], _: i32) -> Box<dyn Request> {
        let entry = |id: &ReplicaId| {
            let outcomes = self
                .outcomes
                .iter()
                .filter(|((it, _), _)| *it == id.partition);
            let transactions = outcomes.map(|((_, first_offset), outcome)| AcceptLossTransaction {
                first_offset: *first_offset,
                outcome: outcome.code(),
            });
            AcceptLossPartition {
                partition_index: id.partition.partition,
                transactions: transactions.collect(),
            }
        };
        let entries = keys.iter().map(|id| (&id.partition, entry(id)));
        let topics = by_topic(entries, |name, partitions| AcceptLossTopic {
            name: name.into(),
            partitions,
        });
        Box::new(AcceptLossRequest { topics })
    }

    fn read(&self, body: &Body, _: &[ReplicaId]) -> Result<Entries<Self>, Error> {
        let mut entries = Vec::new();
        for topic in &body.decode(AcceptLossResponse::decode)?.topics {
            entries.extend(topic.partitions.iter().map(|it| {
                let id = ReplicaId::in_response(body, &topic.name, it.partition_index);
                (id, check(it.error_code, None))
            }));
        }
        Ok(entries)
    }
}

/// A batch of a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScannedBatch {
    /// Its offsets.
    pub offsets: Range<i64>,
    /// Whether it replaces records that were given up.
    pub is_given_up: bool,
    /// The transaction marker that it restores, if any. The others of those batches are empty.
    pub restored: Option<RestoredMarker>,
}

/// A transaction marker that a replica has written in place of a lost one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoredMarker {
    /// Its offset.
    pub offset: i64,
    /// The transaction's producer id.
    pub producer_id: i64,
    /// `true` for a commit and `false` for an abort.
    pub is_commit: bool,
}

impl RestoredMarker {
    /// An original marker has a timestamp.
    fn of(batch: &Batch<'_>) -> Option<RestoredMarker> {
        let header = batch.header();
        if !header.is_control() || header.max_timestamp != NO_TIMESTAMP {
            return None;
        }
        let records = batch.records(batch.bytes().len()).ok()?;
        let kind = control_kind(records.iter().next()?.ok()?.key).ok()?;
        Some(RestoredMarker {
            offset: header.base_offset,
            producer_id: header.producer_id,
            is_commit: kind == COMMIT,
        })
    }
}

/// Lists the batches of one fetch from a replica, below its high watermark. It needs Read on the
/// topic.
#[derive(Clone, Debug)]
pub struct ScanBatches {
    /// The replica.
    pub replica: ReplicaId,
    /// The offset to fetch.
    pub from: i64,
}

impl Batched for ScanBatches {
    type Key = ReplicaId;
    type Value = Vec<ScannedBatch>;

    fn describe(&self, id: &ReplicaId) -> String {
        format!("read offset {} of {}", self.from, id.name())
    }

    fn keys(&self) -> Vec<ReplicaId> {
        vec![self.replica.clone()]
    }

    fn target(&self, id: &ReplicaId) -> Target {
        Target::Broker(id.broker)
    }

    fn request(&self, _: &[ReplicaId], timeout_ms: i32) -> Box<dyn Request> {
        let id = &self.replica.partition;
        let partition = FetchPartition {
            partition: id.partition,
            fetch_offset: self.from,
            partition_max_bytes: SCAN_BYTES,
            ..FetchPartition::default()
        };
        let request = FetchRequest {
            // The high watermark may be about to pass the offset.
            max_wait_ms: (timeout_ms / 2).min(1000),
            min_bytes: 1,
            max_bytes: SCAN_BYTES,
            topics: vec![FetchTopic {
                topic: owned(&id.topic),
                partitions: [partition].into_iter().collect(),
                ..FetchTopic::default()
            }],
            ..FetchRequest::default()
        };
        // Later versions need the topic id.
        in_versions(request, 11..=12)
    }

    fn read(&self, body: &Body, _: &[ReplicaId]) -> Result<Entries<Self>, Error> {
        let response = body.decode(FetchResponse::decode)?;
        check(response.error_code, None)?;
        let partition = only(body, &only(body, &response.responses)?.partitions)?;
        check(partition.error_code, None)?;
        let bytes: &[u8] = match &partition.records {
            Some(Records::Bytes(bytes)) => bytes,
            _ => &[],
        };
        // The response may end within a batch.
        let batches = Batches::new(bytes).map_while(Result::ok).map(|batch| {
            let it = batch.header();
            let restored = RestoredMarker::of(&batch);
            // The empty batches that compaction leaves keep their timestamps.
            let is_filler =
                it.records_count == 0 && !it.has_producer_id() && it.max_timestamp == NO_TIMESTAMP;
            ScannedBatch {
                offsets: it.base_offset..it.next_offset(),
                is_given_up: is_filler || restored.is_some(),
                restored,
            }
        });
        Ok(vec![(self.replica.clone(), Ok(batches.collect()))])
    }
}
