//! Admin calls that list and give up the holes of replicas. Each entry goes to the replica's own
//! broker, whether or not it leads. Only brokers of Ottla 0.4.0 or later support them.

use std::collections::BTreeMap;
use std::ops::Range;

pub use ottla_protocol::RepairStatus;
use ottla_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use ottla_protocol::messages::*;
use ottla_protocol::{ACCEPT_LOSS, HoleQuery, Records};
use ottla_record::{Batches, NO_TIMESTAMP};

use super::batch::{Batched, Entries, batched_calls};
use super::destinations::Target;
use super::operation::{check, in_versions, only};
use crate::cluster::{Body, Request, owned};
use crate::error::Error;
use crate::limits::SCAN_BYTES;
use crate::offsets::{TopicPartition, by_topic};

/// With this replica id, a follower responds to ListOffsets too.
const DEBUGGING_REPLICA_ID: i32 = -2;

batched_calls! {
    FindHoles: ReplicaId => NextHole,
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

/// A hole of a replica, and the state of its repair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NextHole {
    /// The offsets of the hole, or `None` if there is no further one.
    pub offsets: Option<Range<i64>>,
    /// The state of the whole replica.
    pub status: RepairStatus,
}

/// Finds one hole in each replica. An offline replica fails with `KAFKA_STORAGE_ERROR`, and one on
/// a broker without support with `UNSUPPORTED_VERSION`.
#[derive(Clone, Debug)]
pub struct FindHoles {
    /// For each replica, the offset after which the hole must end.
    pub after: BTreeMap<ReplicaId, i64>,
}

impl Batched for FindHoles {
    type Key = ReplicaId;
    type Value = NextHole;

    fn describe(&self, id: &ReplicaId) -> String {
        format!("list the holes of {}", id.name())
    }

    fn keys(&self) -> Vec<ReplicaId> {
        self.after.keys().cloned().collect()
    }

    fn target(&self, id: &ReplicaId) -> Target {
        Target::Broker(id.broker)
    }

    fn request(&self, keys: &[ReplicaId], _: i32) -> Box<dyn Request> {
        list_offsets(keys, |id| HoleQuery(self.after[id]).timestamp())
    }

    fn read(&self, body: &Body, _: &[ReplicaId]) -> Result<Entries<Self>, Error> {
        listed_offsets(body, |it| NextHole {
            offsets: (0 <= it.offset).then_some(it.offset..it.timestamp),
            status: RepairStatus::from_bits(it.leader_epoch),
        })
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
        list_offsets(keys, |_| if self.end { -1 } else { -2 })
    }

    fn read(&self, body: &Body, _: &[ReplicaId]) -> Result<Entries<Self>, Error> {
        listed_offsets(body, |it| it.offset)
    }
}

fn list_offsets(replicas: &[ReplicaId], timestamp: impl Fn(&ReplicaId) -> i64) -> Box<dyn Request> {
    let entry = |id: &ReplicaId| ListOffsetsPartition {
        partition_index: id.partition.partition,
        current_leader_epoch: -1,
        timestamp: timestamp(id),
    };
    let entries = replicas.iter().map(|id| (&id.partition, entry(id)));
    Box::new(ListOffsetsRequest {
        replica_id: DEBUGGING_REPLICA_ID,
        topics: by_topic(entries, |name, partitions| ListOffsetsTopic {
            name: name.into(),
            partitions,
        }),
        ..ListOffsetsRequest::default()
    })
}

type ReplicaEntries<T> = Vec<(ReplicaId, Result<T, Error>)>;

fn listed_offsets<T>(
    body: &Body,
    value: impl Fn(&ListOffsetsPartitionResponse) -> T,
) -> Result<ReplicaEntries<T>, Error> {
    let mut entries = Vec::new();
    for topic in &body.decode(ListOffsetsResponse::decode)?.topics {
        entries.extend(topic.partitions.iter().map(|it| {
            let id = ReplicaId::in_response(body, &topic.name, it.partition_index);
            (id, check(it.error_code, None).map(|()| value(it)))
        }));
    }
    Ok(entries)
}

/// Makes replicas give up the records that no reachable replica has. The call returns before they
/// have finished, which [`RepairStatus::accepts_loss`] shows. It needs Delete on the topic.
#[derive(Clone, Debug)]
pub struct AcceptLoss {
    /// The replicas.
    pub replicas: Vec<ReplicaId>,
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

    fn request(&self, keys: &[ReplicaId], timeout_ms: i32) -> Box<dyn Request> {
        let entry = |id: &ReplicaId| DeleteRecordsPartition {
            partition_index: id.partition.partition,
            offset: ACCEPT_LOSS,
        };
        let entries = keys.iter().map(|id| (&id.partition, entry(id)));
        let topics = by_topic(entries, |name, partitions| DeleteRecordsTopic {
            name: name.into(),
            partitions,
        });
        Box::new(DeleteRecordsRequest { topics, timeout_ms })
    }

    fn read(&self, body: &Body, _: &[ReplicaId]) -> Result<Entries<Self>, Error> {
        let mut entries = Vec::new();
        for topic in &body.decode(DeleteRecordsResponse::decode)?.topics {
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
    /// Whether it is an empty batch in place of records that were given up.
    pub is_given_up: bool,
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
            ScannedBatch {
                offsets: it.base_offset..it.next_offset(),
                // The empty batches that compaction leaves keep their timestamps.
                is_given_up: it.records_count == 0
                    && !it.has_producer_id()
                    && it.max_timestamp == NO_TIMESTAMP,
            }
        });
        Ok(vec![(self.replica.clone(), Ok(batches.collect()))])
    }
}
