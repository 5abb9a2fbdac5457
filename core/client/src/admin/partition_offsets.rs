//! Admin calls that look up offsets in partitions, or delete the records before them.

use std::collections::BTreeMap;

use ottla_machine::{CollectBTree, quoted};
use ottla_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::*;
use serde::{Deserialize, Serialize};

use super::batch::{Batched, Entries, batched_calls};
use super::destinations::Target;
use super::operation::{Operation, Route, check, check_partition};
use crate::cluster::{Body, Request};
use crate::error::Error;
use crate::offsets::{Start, TopicPartition, by_topic};

batched_calls! {
    ListPartitionOffsets: TopicPartition => FoundOffset,
}

/// An offset in a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PartitionOffset {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The offset.
    pub offset: i64,
}

impl PartitionOffset {
    /// Names an offset.
    pub fn new(topic: &str, partition: i32, offset: i64) -> PartitionOffset {
        PartitionOffset {
            topic: topic.into(),
            partition,
            offset,
        }
    }

    pub(super) fn id(&self) -> TopicPartition {
        TopicPartition::new(self.topic.as_str(), self.partition)
    }
}

/// Rejects negative offsets.
pub(super) fn check_offsets(offsets: &[PartitionOffset]) -> Result<(), Error> {
    match offsets.iter().find(|it| it.offset < 0) {
        Some(it) => Err(Error::invalid(format!("offset {} is negative", it.offset))),
        None => Ok(()),
    }
}

/// The result of an offset lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct FoundOffset {
    /// The offset, or -1 if there is no record at or after the timestamp.
    pub offset: i64,
    /// The record's timestamp, for a lookup by timestamp that found one.
    pub timestamp: Option<i64>,
}

/// Looks up an offset in each of many partitions.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ListPartitionOffsets {
    /// `Earliest`, `Latest` or a `Timestamp` for each partition.
    #[serde(deserialize_with = "crate::offsets::from_pairs")]
    pub at: BTreeMap<TopicPartition, Start>,
    /// Whether the lookup stops before open transactions.
    pub read_committed: bool,
}

impl ListPartitionOffsets {
    /// Looks up the same place in all partitions, including uncommitted records.
    pub fn new(partitions: impl IntoIterator<Item = TopicPartition>, at: Start) -> Self {
        ListPartitionOffsets {
            at: partitions.into_iter().map(|id| (id, at)).collect_btree(),
            read_committed: false,
        }
    }

    /// Stops before open transactions.
    pub fn committed(mut self) -> Self {
        self.read_committed = true;
        self
    }
}

impl Batched for ListPartitionOffsets {
    type Key = TopicPartition;
    type Value = FoundOffset;

    fn describe(&self, id: &TopicPartition) -> String {
        format!("list the offsets of {}", id.escaped())
    }

    fn validate(&self) -> Result<(), Error> {
        self.at.values().try_for_each(|at| check_start(*at))
    }

    fn keys(&self) -> Vec<TopicPartition> {
        self.at.keys().cloned().collect()
    }

    fn target(&self, id: &TopicPartition) -> Target {
        Target::Leader(id.clone())
    }

    fn request(&self, keys: &[TopicPartition], _: i32) -> Box<dyn Request> {
        list_offsets(keys, |id| self.at[id], self.read_committed)
    }

    fn read(&self, body: &Body, _: &[TopicPartition]) -> Result<Entries<Self>, Error> {
        found_offsets(body)
    }
}

fn check_start(at: Start) -> Result<(), Error> {
    match at {
        Start::Earliest | Start::Latest | Start::Timestamp(0..) => Ok(()),
        _ => Err(Error::invalid(
            "offsets can be listed at earliest, latest or a timestamp that is not negative",
        )),
    }
}

pub(super) fn list_offsets(
    partitions: &[TopicPartition],
    at: impl Fn(&TopicPartition) -> Start,
    read_committed: bool,
) -> Box<dyn Request> {
    let entry = |id: &TopicPartition| ListOffsetsPartition {
        partition_index: id.partition,
        current_leader_epoch: -1,
        timestamp: match at(id) {
            Start::Timestamp(ms) => ms,
            Start::Latest => -1,
            _ => -2,
        },
    };
    let entries = partitions.iter().map(|id| (id, entry(id)));
    Box::new(ListOffsetsRequest {
        replica_id: -1,
        isolation_level: read_committed.into(),
        topics: by_topic(entries, |name, partitions| ListOffsetsTopic {
            name: name.into(),
            partitions,
        }),
        ..ListOffsetsRequest::default()
    })
}

pub(super) fn found_offsets(body: &Body) -> Result<Entries<ListPartitionOffsets>, Error> {
    let response = body.decode(ListOffsetsResponse::decode)?;
    let entries = response.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|it| {
            let found = check(it.error_code, None).map(|()| FoundOffset {
                offset: it.offset,
                timestamp: Some(it.timestamp).filter(|ms| 0 <= *ms),
            });
            (TopicPartition::new(&*topic.name, it.partition_index), found)
        })
    });
    Ok(entries.collect())
}

/// Looks up an offset in each partition of a topic. A partition without a record at or after the
/// timestamp gets the offset -1.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListOffsets {
    /// The topic's name.
    pub topic: String,
    /// `Earliest`, `Latest` or a `Timestamp`.
    pub at: Start,
    /// Whether `Latest` stops before open transactions.
    #[serde(default)]
    pub read_committed: bool,
}

impl Operation for ListOffsets {
    type Output = Vec<PartitionOffset>;

    fn describe(&self) -> String {
        format!("list the offsets of topic {}", quoted(&self.topic))
    }

    fn validate(&self) -> Result<(), Error> {
        check_start(self.at)
    }

    fn route(&self) -> Route {
        Route::Topic(self.topic.clone())
    }

    fn request(&self, partitions: &[TopicPartition], _: i32) -> Box<dyn Request> {
        list_offsets(partitions, |_| self.at, self.read_committed)
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        for (id, found) in found_offsets(body)? {
            output.push(PartitionOffset::new(&id.topic, id.partition, found?.offset));
        }
        output.sort();
        Ok(())
    }
}

/// Deletes the records before offsets. The output has the new log start offsets.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeleteRecords {
    /// The first offsets to keep. -1 deletes all records of the partition.
    pub before: Vec<PartitionOffset>,
}

impl Operation for DeleteRecords {
    type Output = Vec<PartitionOffset>;
    const WRITES: bool = true;

    fn describe(&self) -> String {
        "delete records".into()
    }

    fn route(&self) -> Route {
        Route::Leaders(self.before.iter().map(PartitionOffset::id).collect())
    }

    fn request(&self, partitions: &[TopicPartition], timeout_ms: i32) -> Box<dyn Request> {
        let offsets: BTreeMap<_, _> = self
            .before
            .iter()
            .map(|it| (it.id(), it.offset))
            .collect_btree();
        let entries = partitions.iter().map(|id| {
            (
                id,
                DeleteRecordsPartition {
                    partition_index: id.partition,
                    offset: offsets[id],
                },
            )
        });
        let topics = by_topic(entries, |name, partitions| DeleteRecordsTopic {
            name: name.into(),
            partitions,
        });
        Box::new(DeleteRecordsRequest { topics, timeout_ms })
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        let response = body.decode(DeleteRecordsResponse::decode)?;
        let mut entries = response.topics.iter().flat_map(|it| &it.partitions);
        let is_partial = entries.any(|it| it.error_code == 0);
        for topic in &response.topics {
            for it in &topic.partitions {
                check_partition(&topic.name, it.partition_index, it.error_code, None)
                    .map_err(|error| error.unknown_if(is_partial))?;
                output.push(PartitionOffset::new(
                    &topic.name,
                    it.partition_index,
                    it.low_watermark,
                ));
            }
        }
        output.sort();
        Ok(())
    }
}
