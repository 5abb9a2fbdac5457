//! The admin requests that a reset needs. Their versions exist since Kafka 3.0.

use std::time::Duration;

use ottla_metadata::{Resource, resource_type};
use ottla_protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use ottla_protocol::messages::delete_topics_request::DeleteTopicState;
use ottla_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, CreatePartitionsRequest, CreatePartitionsResponse,
    DeleteRecordsRequest, DeleteRecordsResponse, DeleteTopicsRequest, DeleteTopicsResponse,
    InitProducerIdRequest, InitProducerIdResponse, ListTransactionsRequest,
    ListTransactionsResponse,
};
use ottla_protocol::{ErrorCode, Reader};

use crate::error::{Error, malformed};
use crate::new_topic::Settings;
use crate::transport::{Target, Transport, retry_on_leader_change, retry_until, when_loaded};

const TIMEOUT_MS: i32 = 30_000;

/// The interval between two attempts.
const BACKOFF: Duration = Duration::from_millis(2);

/// Deletes topics. A topic that does not exist counts as deleted.
pub(crate) fn delete_topics(transport: &dyn Transport, names: &[&str]) -> Result<(), Error> {
    const VERSION: i16 = 6;
    let topics = names.iter().map(|name| DeleteTopicState {
        name: Some((*name).into()),
        ..DeleteTopicState::default()
    });
    let request = DeleteTopicsRequest {
        topics: topics.collect(),
        timeout_ms: TIMEOUT_MS,
        ..DeleteTopicsRequest::default()
    };
    retry_on_leader_change(transport, || {
        let body = transport.send(Target::Any, DeleteTopicsRequest::KEY, VERSION, &|w| {
            request.encode(w, VERSION)
        })?;
        let response = DeleteTopicsResponse::decode(&mut Reader::new(&body), VERSION);
        for topic in response.map_err(malformed)?.responses {
            if topic.error_code != ErrorCode::UnknownTopicOrPartition.code() {
                let name = topic.name.as_deref().unwrap_or_default();
                let what = format!("cannot delete topic {name}");
                check(&what, topic.error_code, topic.error_message.as_deref())?;
            }
        }
        Ok(())
    })
}

/// Raises a topic's partition count.
pub(crate) fn create_partitions(
    transport: &dyn Transport,
    topic: &str,
    count: i32,
) -> Result<(), Error> {
    const VERSION: i16 = 3;
    let request = CreatePartitionsRequest {
        topics: vec![CreatePartitionsTopic {
            name: topic.into(),
            count,
            assignments: None,
        }],
        timeout_ms: TIMEOUT_MS,
        validate_only: false,
    };
    let what = format!("cannot add partitions to topic {topic}");
    retry_on_leader_change(transport, || {
        let body = transport.send(Target::Any, CreatePartitionsRequest::KEY, VERSION, &|w| {
            request.encode(w, VERSION)
        })?;
        let response = CreatePartitionsResponse::decode(&mut Reader::new(&body), VERSION);
        let mut results = response.map_err(malformed)?.results.into_iter();
        results.try_for_each(|it| check(&what, it.error_code, it.error_message.as_deref()))
    })
}

/// Deletes a partition's records before an offset, once the high watermark has reached it.
pub(crate) fn delete_records(
    transport: &dyn Transport,
    topic: &str,
    partition: i32,
    before: i64,
) -> Result<(), Error> {
    const VERSION: i16 = 2;
    let request = DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic {
            name: topic.into(),
            partitions: vec![DeleteRecordsPartition {
                partition_index: partition,
                offset: before,
            }],
        }],
        timeout_ms: TIMEOUT_MS,
    };
    let name = format!("{topic}-{partition}");
    let attempt = || {
        let leader = Target::Leader(topic, partition);
        let body = transport.send(leader, DeleteRecordsRequest::KEY, VERSION, &|w| {
            request.encode(w, VERSION)
        })?;
        let response = DeleteRecordsResponse::decode(&mut Reader::new(&body), VERSION);
        let topics = response.map_err(malformed)?.topics;
        let mut results = topics.iter().flat_map(|topic| &topic.partitions);
        let code = results.next().map_or(0, |result| result.error_code);
        if code == ErrorCode::OffsetOutOfRange.code() {
            return Ok(None);
        }
        check(&format!("cannot delete the records of {name}"), code, None).map(Some)
    };
    retry_until(&name, BACKOFF, || {
        retry_on_leader_change(transport, attempt)
    })
}

/// Replaces all dynamic configs of a resource.
pub(crate) fn replace_configs(
    transport: &dyn Transport,
    resource: &Resource,
    settings: &Settings,
) -> Result<(), Error> {
    const VERSION: i16 = 2;
    let configs = settings.iter().map(|(key, value)| AlterableConfig {
        name: key.into(),
        value: Some(value.into()),
    });
    let request = AlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: resource.kind,
            resource_name: (&resource.name).into(),
            configs: configs.collect(),
        }],
        validate_only: false,
    };
    // A broker validates its own configs.
    let (to, what) = match (resource.kind, resource.name.parse()) {
        (resource_type::BROKER, Ok(node)) => (Target::Node(node), format!("broker {node}")),
        (resource_type::BROKER, Err(_)) => (Target::Any, "the cluster".to_owned()),
        _ => (Target::Any, resource.name.clone()),
    };
    let what = format!("cannot set the configs of {what}");
    retry_on_leader_change(transport, || {
        let body = transport.send(to, AlterConfigsRequest::KEY, VERSION, &|w| {
            request.encode(w, VERSION)
        })?;
        let response = AlterConfigsResponse::decode(&mut Reader::new(&body), VERSION);
        let mut results = response.map_err(malformed)?.responses.into_iter();
        results.try_for_each(|it| check(&what, it.error_code, it.error_message.as_deref()))
    })
}

/// A transactional id, as its coordinator lists it.
pub(crate) struct Transaction {
    pub id: String,
    /// Whether it has a transaction whose markers are not all written yet.
    pub is_open: bool,
    coordinator: i32,
}

/// Lists all transactional ids.
pub(crate) fn list_transactions(transport: &dyn Transport) -> Result<Vec<Transaction>, Error> {
    const VERSION: i16 = 0;
    let request = ListTransactionsRequest::default();
    let mut all = Vec::new();
    for node in transport.nodes()? {
        let (code, listed) = when_loaded(transport, || {
            let body = transport.send(
                Target::Node(node),
                ListTransactionsRequest::KEY,
                VERSION,
                &|w| request.encode(w, VERSION),
            )?;
            let response = ListTransactionsResponse::decode(&mut Reader::new(&body), VERSION);
            let response = response.map_err(malformed)?;
            let listed = response.transaction_states.iter().map(|it| Transaction {
                id: it.transactional_id.to_string(),
                is_open: it.transaction_state == "Ongoing"
                    || it.transaction_state.starts_with("Prepare"),
                coordinator: node,
            });
            Ok((response.error_code, listed.collect::<Vec<_>>()))
        })?;
        check("cannot list transactions", code, None)?;
        all.extend(listed);
    }
    Ok(all)
}

/// Fences the producer of a transactional id, which starts to abort its open transaction.
pub(crate) fn fence_producer(
    transport: &dyn Transport,
    transaction: &Transaction,
) -> Result<(), Error> {
    const VERSION: i16 = 4;
    let request = InitProducerIdRequest {
        transactional_id: Some((&transaction.id).into()),
        // The broker accepts this whatever `transaction.max.timeout.ms` is.
        transaction_timeout_ms: 1,
        ..InitProducerIdRequest::default()
    };
    let coordinator = Target::Node(transaction.coordinator);
    let body = transport.send(coordinator, InitProducerIdRequest::KEY, VERSION, &|w| {
        request.encode(w, VERSION)
    })?;
    let response = InitProducerIdResponse::decode(&mut Reader::new(&body), VERSION);
    let code = response.map_err(malformed)?.error_code;
    if code == ErrorCode::ConcurrentTransactions.code() {
        return Ok(());
    }
    let what = format!("cannot abort the transaction of {}", transaction.id);
    check(&what, code, None)
}

fn check(what: &str, code: i16, message: Option<&str>) -> Result<(), Error> {
    match code {
        0 => Ok(()),
        code => Err(Error::kafka(what, code, message)),
    }
}
