//! Admin calls for the producers of partitions (KIP-664).

use ottla_machine::quoted;
use ottla_protocol::messages::describe_producers_request::TopicRequest;
use ottla_protocol::messages::describe_producers_response::PartitionResponse;
use ottla_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use ottla_protocol::messages::*;
use serde::{Deserialize, Serialize};

use super::batch::{Batched, Entries, batched_calls};
use super::destinations::Target;
use super::operation::{Operation, Route, check, only};
use crate::cluster::{Body, Request, owned};
use crate::error::Error;
use crate::offsets::{TopicPartition, by_topic};

batched_calls! {
    DescribePartitionProducers: TopicPartition => Vec<ProducerDescription>,
}

/// What a partition's leader knows about a producer.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct ProducerDescription {
    /// The producer id.
    pub producer_id: i64,
    /// The producer epoch.
    pub producer_epoch: i32,
    /// The sequence of its last record.
    pub last_sequence: i32,
    /// The timestamp of its last record.
    pub last_timestamp: i64,
    /// The epoch of the coordinator that wrote its last marker.
    pub coordinator_epoch: i32,
    /// The first offset of its open transaction.
    pub transaction_start_offset: Option<i64>,
}

/// Lists the producers of a partition, sorted by id.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DescribeProducers {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
}

impl DescribeProducers {
    fn batch(&self) -> DescribePartitionProducers {
        DescribePartitionProducers {
            partitions: vec![TopicPartition::new(self.topic.as_str(), self.partition)],
        }
    }
}

impl Operation for DescribeProducers {
    type Output = Vec<ProducerDescription>;

    fn describe(&self) -> String {
        format!(
            "describe the producers of partition {} of topic {}",
            self.partition,
            quoted(&self.topic)
        )
    }

    fn route(&self) -> Route {
        Route::Leaders(self.batch().partitions)
    }

    fn request(&self, _: &[TopicPartition], timeout_ms: i32) -> Box<dyn Request> {
        self.batch().request_all(timeout_ms)
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        *output = self.batch().read_one(body)?;
        Ok(())
    }
}

/// Lists the producers of many partitions, each sorted by id.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DescribePartitionProducers {
    /// The partitions.
    pub partitions: Vec<TopicPartition>,
}

impl Batched for DescribePartitionProducers {
    type Key = TopicPartition;
    type Value = Vec<ProducerDescription>;

    fn describe(&self, id: &TopicPartition) -> String {
        format!("describe the producers of {}", id.escaped())
    }

    fn keys(&self) -> Vec<TopicPartition> {
        self.partitions.clone()
    }

    fn target(&self, id: &TopicPartition) -> Target {
        Target::Leader(id.clone())
    }

    fn request(&self, keys: &[TopicPartition], _: i32) -> Box<dyn Request> {
        let entries = keys.iter().map(|id| (id, id.partition));
        Box::new(DescribeProducersRequest {
            topics: by_topic(entries, |name, partition_indexes| TopicRequest {
                name: name.into(),
                partition_indexes,
            }),
        })
    }

    fn read(&self, body: &Body, _: &[TopicPartition]) -> Result<Entries<Self>, Error> {
        let response = body.decode(DescribeProducersResponse::decode)?;
        let entries = response.topics.iter().flat_map(|topic| {
            let id = |index| TopicPartition::new(&*topic.name, index);
            (topic.partitions.iter()).map(move |it| (id(it.partition_index), producers(it)))
        });
        Ok(entries.collect())
    }
}

fn producers(partition: &PartitionResponse<'_>) -> Result<Vec<ProducerDescription>, Error> {
    check(partition.error_code, partition.error_message.as_deref())?;
    let all = (partition.active_producers.iter()).map(|it| ProducerDescription {
        producer_id: it.producer_id,
        producer_epoch: it.producer_epoch,
        last_sequence: it.last_sequence,
        last_timestamp: it.last_timestamp,
        coordinator_epoch: it.coordinator_epoch,
        transaction_start_offset: Some(it.current_txn_start_offset).filter(|at| 0 <= *at),
    });
    let mut all: Vec<_> = all.collect();
    all.sort();
    Ok(all)
}

/// Writes an abort marker for a hanging transaction that no coordinator knows. Take the fields from
/// [`DescribeProducers`]. For any other transaction, use [`FenceProducer`](super::FenceProducer).
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AbortTransaction {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The producer id.
    pub producer_id: i64,
    /// The producer epoch.
    pub producer_epoch: i16,
    /// The coordinator epoch.
    pub coordinator_epoch: i32,
}

impl Operation for AbortTransaction {
    type Output = ();
    const WRITES: bool = true;

    fn describe(&self) -> String {
        format!(
            "abort the transaction of producer {} in partition {} of topic {}",
            self.producer_id,
            self.partition,
            quoted(&self.topic)
        )
    }

    fn route(&self) -> Route {
        Route::Leaders(vec![TopicPartition::new(
            self.topic.as_str(),
            self.partition,
        )])
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        let marker = WritableTxnMarker {
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            transaction_result: false,
            topics: vec![WritableTxnMarkerTopic {
                name: owned(&self.topic),
                partition_indexes: vec![self.partition],
            }],
            coordinator_epoch: self.coordinator_epoch,
            ..WritableTxnMarker::default()
        };
        Box::new(WriteTxnMarkersRequest {
            markers: vec![marker],
        })
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        let response = body.decode(WriteTxnMarkersResponse::decode)?;
        let topic = only(body, &only(body, &response.markers)?.topics)?;
        check(only(body, &topic.partitions)?.error_code, None)
    }
}
