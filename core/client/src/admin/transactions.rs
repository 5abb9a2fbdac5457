//! Admin calls for transactional ids (KIP-664).

use ottla_machine::quoted;
use ottla_protocol::messages::describe_transactions_response::TransactionState;
use ottla_protocol::messages::*;
use serde::{Deserialize, Serialize};

use super::batch::{Batched, Entries, batched_calls};
use super::destinations::Target;
use super::operation::{Operation, Route, check, for_broker};
use crate::cluster::{Body, Request, owned};
use crate::error::Error;
use crate::offsets::TopicPartition;

batched_calls! {
    ListBrokerTransactions: i32 => Vec<TransactionListing>,
    DescribeTransactions: String => TransactionDescription,
}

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

/// Lists the transactions that each of some brokers coordinates. Unlike [`ListTransactions`], it
/// returns what it can while a broker is unreachable.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListBrokerTransactions {
    /// The brokers.
    pub brokers: Vec<i32>,
}

impl Batched for ListBrokerTransactions {
    type Key = i32;
    type Value = Vec<TransactionListing>;

    fn describe(&self, node: &i32) -> String {
        format!("list the transactions of broker {node}")
    }

    fn keys(&self) -> Vec<i32> {
        self.brokers.clone()
    }

    fn target(&self, node: &i32) -> Target {
        Target::Broker(*node)
    }

    fn request(&self, _: &[i32], timeout_ms: i32) -> Box<dyn Request> {
        ListTransactions {}.request(&[], timeout_ms)
    }

    fn read(&self, body: &Body, _: &[i32]) -> Result<Entries<Self>, Error> {
        let mut all = Vec::new();
        ListTransactions {}.read(body, &mut all)?;
        for_broker(body, all)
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

impl DescribeTransaction {
    fn batch(&self) -> DescribeTransactions {
        DescribeTransactions {
            transactional_ids: vec![self.transactional_id.clone()],
        }
    }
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

    fn request(&self, _: &[TopicPartition], timeout_ms: i32) -> Box<dyn Request> {
        self.batch().request_all(timeout_ms)
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        *output = self.batch().read_one(body)?;
        Ok(())
    }
}

/// Describes many transactional ids.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DescribeTransactions {
    /// The transactional ids.
    pub transactional_ids: Vec<String>,
}

impl Batched for DescribeTransactions {
    type Key = String;
    type Value = TransactionDescription;

    fn describe(&self, id: &String) -> String {
        format!("describe transactional id {}", quoted(id))
    }

    fn keys(&self) -> Vec<String> {
        self.transactional_ids.clone()
    }

    fn target(&self, id: &String) -> Target {
        Target::Transaction(id.clone())
    }

    fn request(&self, keys: &[String], _: i32) -> Box<dyn Request> {
        Box::new(DescribeTransactionsRequest {
            transactional_ids: keys.iter().map(|it| owned(it)).collect(),
        })
    }

    fn read(&self, body: &Body, _: &[String]) -> Result<Entries<Self>, Error> {
        let response = body.decode(DescribeTransactionsResponse::decode)?;
        let states = response.transaction_states.iter();
        let entries = states.map(|it| (it.transactional_id.to_string(), description(it)));
        Ok(entries.collect())
    }
}

fn description(it: &TransactionState<'_>) -> Result<TransactionDescription, Error> {
    check(it.error_code, None)?;
    let partitions = it.topics.iter().flat_map(|topic| {
        let indexes = topic.partitions.iter();
        indexes.map(|index| TopicPartition::new(&*topic.topic, *index))
    });
    let mut partitions: Vec<_> = partitions.collect();
    partitions.sort();
    Ok(TransactionDescription {
        transactional_id: it.transactional_id.to_string(),
        state: it.transaction_state.to_string(),
        producer_id: it.producer_id,
        producer_epoch: it.producer_epoch,
        timeout_ms: it.transaction_timeout_ms,
        start_time_ms: Some(it.transaction_start_time_ms).filter(|ms| 0 <= *ms),
        partitions,
    })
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
