//! Admin calls for transactions and producers (KIP-664).

use ottla_machine::quoted;
use ottla_protocol::messages::describe_producers_request::TopicRequest;
use ottla_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use ottla_protocol::messages::*;
use serde::{Deserialize, Serialize};

use super::operation::{Operation, Route, check, only};
use crate::cluster::{Body, Request, owned};
use crate::error::Error;
use crate::offsets::TopicPartition;

/// A transactional id in a list.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct TransactionListing {
    /// The transactional id.
    pub transactional_id: String,
    /// Its producer id.
    pub producer_id: i64,
    /// Kafka's name for its state, such as `Ongoing` or `CompleteCommit`.
    pub state: String,
}

/// Lists all transactional ids, sorted.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListTransactions {}

impl Operation for ListTransactions {
    type Output = Vec<TransactionListing>;

    fn describe(&self) -> String {
        "list the transactions".into()
    }

    fn route(&self) -> Route {
        Route::All
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        Box::new(ListTransactionsRequest::default())
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        let response = body.decode(ListTransactionsResponse::decode)?;
        check(response.error_code, None)?;
        output.extend(
            response
                .transaction_states
                .iter()
                .map(|it| TransactionListing {
                    transactional_id: it.transactional_id.to_string(),
                    producer_id: it.producer_id,
                    state: it.transaction_state.to_string(),
                }),
        );
        output.sort();
        output.dedup_by(|a, b| a.transactional_id == b.transactional_id);
        Ok(())
    }
}

/// The current or last transaction of a transactional id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct TransactionDescription {
    /// The transactional id.
    pub transactional_id: String,
    /// Kafka's name for its state.
    pub state: String,
    /// The producer id.
    pub producer_id: i64,
    /// The producer epoch.
    pub producer_epoch: i16,
    /// The transaction timeout.
    pub timeout_ms: i32,
    /// When it started, in milliseconds since the epoch.
    pub start_time_ms: Option<i64>,
    /// The partitions of an open transaction.
    pub partitions: Vec<TopicPartition>,
}

/// Describes a transactional id.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DescribeTransaction {
    /// The transactional id.
    pub transactional_id: String,
}

impl Operation for DescribeTransaction {
    type Output = TransactionDescription;

    fn describe(&self) -> String {
        format!(
            "describe transactional id {}",
            quoted(&self.transactional_id)
        )
    }

    fn route(&self) -> Route {
        Route::Transaction(self.transactional_id.clone())
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        Box::new(DescribeTransactionsRequest {
            transactional_ids: vec![owned(&self.transactional_id)],
        })
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        let response = body.decode(DescribeTransactionsResponse::decode)?;
        let it = only(body, &response.transaction_states)?;
        check(it.error_code, None)?;
        let partitions = it.topics.iter().flat_map(|topic| {
            let indexes = topic.partitions.iter();
            indexes.map(|index| TopicPartition::new(&*topic.topic, *index))
        });
        *output = TransactionDescription {
            transactional_id: self.transactional_id.clone(),
            state: it.transaction_state.to_string(),
            producer_id: it.producer_id,
            producer_epoch: it.producer_epoch,
            timeout_ms: it.transaction_timeout_ms,
            start_time_ms: Some(it.transaction_start_time_ms).filter(|ms| 0 <= *ms),
            partitions: partitions.collect(),
        };
        output.partitions.sort();
        Ok(())
    }
}

/// Fences the producer of a transactional id, and aborts its open transaction.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FenceProducer {
    /// The transactional id.
    pub transactional_id: String,
}

impl Operation for FenceProducer {
    type Output = ();
    const WRITES: bool = true;

    fn describe(&self) -> String {
        format!("fence transactional id {}", quoted(&self.transactional_id))
    }

    fn route(&self) -> Route {
        Route::Transaction(self.transactional_id.clone())
    }

    fn request(&self, _: &[TopicPartition], timeout_ms: i32) -> Box<dyn Request> {
        Box::new(InitProducerIdRequest {
            transactional_id: Some(owned(&self.transactional_id)),
            transaction_timeout_ms: timeout_ms,
            ..InitProducerIdRequest::default()
        })
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        check(
            body.decode(InitProducerIdResponse::decode)?.error_code,
            None,
        )
    }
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
        Route::Leaders(vec![TopicPartition::new(
            self.topic.as_str(),
            self.partition,
        )])
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        let topic = TopicRequest {
            name: owned(&self.topic),
            partition_indexes: vec![self.partition],
        };
        Box::new(DescribeProducersRequest {
            topics: vec![topic],
        })
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        let response = body.decode(DescribeProducersResponse::decode)?;
        let partition = only(body, &only(body, &response.topics)?.partitions)?;
        check(partition.error_code, partition.error_message.as_deref())?;
        output.extend(
            partition
                .active_producers
                .iter()
                .map(|it| ProducerDescription {
                    producer_id: it.producer_id,
                    producer_epoch: it.producer_epoch,
                    last_sequence: it.last_sequence,
                    last_timestamp: it.last_timestamp,
                    coordinator_epoch: it.coordinator_epoch,
                    transaction_start_offset: Some(it.current_txn_start_offset)
                        .filter(|at| 0 <= *at),
                }),
        );
        output.sort();
        Ok(())
    }
}

/// Writes an abort marker for a hanging transaction that no coordinator knows. Take the fields from
/// [`DescribeProducers`]. For any other transaction, use [`FenceProducer`].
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
