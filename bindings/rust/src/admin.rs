//! Runs the client's admin operations for the test helpers, and sends the requests of a reset.
//! Their versions exist since Kafka 3.0.
//!
//! An operation only builds its request and reads the response. The client's own routing and
//! retries do not suit an embedded broker: the advertised addresses may be unreachable from this
//! process, and a call to a stopped broker must fail immediately.

use std::time::Duration;

use ottla_client::admin::{
    Body, CreatePartitions, DeleteRecords, ListTransactions, Operation, PartitionOffset, Route,
};
use ottla_metadata::{Resource, resource_type};
use ottla_protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use ottla_protocol::messages::delete_topics_request::DeleteTopicState;
use ottla_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, DeleteTopicsRequest, DeleteTopicsResponse,
    InitProducerIdRequest, InitProducerIdResponse,
};
use ottla_protocol::{ErrorCode, Reader};

use crate::error::{Error, malformed};
use crate::new_topic::Settings;
use crate::transport::{Target, Transport, retry_on_leader_change, retry_until, when_loaded};

const TIMEOUT_MS: i32 = 30_000;

/// The interval between two attempts.
const BACKOFF: Duration = Duration::from_millis(2);

/// Sends an operation's request once, and reads the response. `what` starts the message of an error
/// in the response.
pub(crate) fn run<O: Operation>(
    transport: &dyn Transport,
    to: Target<'_>,
    version: i16,
    what: &str,
    operation: &O,
) -> Result<O::Output, Error> {
    let request = match operation.route() {
        Route::Leaders(partitions) => operation.request(&partitions, TIMEOUT_MS),
        _ => operation.request(&[], TIMEOUT_MS),
    };
    let body = Body {
        node: -1, // Unknown: the transport chooses it.
        key: request.key(),
        version,
        bytes: transport.send(to, request.key(), version, &|w| request.encode(w, version))?,
    };
    let mut output = O::Output::default();
    let read = operation.read(&body, &mut output);
    read.map_err(|error| error.within(what))?;
    Ok(output)
}

/// Repeats `attempt` while its coordinator is loading or moving.
pub(crate) fn retry_while_loading<T>(
    transport: &dyn Transport,
    attempt: impl Fn() -> Result<T, Error>,
) -> Result<T, Error> {
    let (_, result) = when_loaded(transport, || {
        let result = attempt();
        let failed_with = |code: &&ErrorCode| result.as_ref().is_err_and(|it| it.is(**code));
        let code = ErrorCode::ALL.iter().find(failed_with);
        Ok((code.map_or(0, |code| code.code()), result))
    })?;
    result
}

/// Deletes topics in one request. A topic that does not exist counts as deleted.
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
    let create = CreatePartitions {
        topic: topic.to_owned(),
        partitions: count,
    };
    let what = format!("cannot add partitions to topic {topic}");
    retry_on_leader_change(transport, || {
        run(transport, Target::Any, VERSION, &what, &create)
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
    let delete = DeleteRecords {
        before: vec![PartitionOffset::new(topic, partition, before)],
    };
    let leader = Target::Leader(topic, partition);
    let attempt = || match run(transport, leader, VERSION, "cannot delete records", &delete) {
        Err(error) if error.is(ErrorCode::OffsetOutOfRange) => Ok(None),
        deleted => deleted.map(|_| Some(())),
    };
    retry_until(&format!("{topic}-{partition}"), BACKOFF, || {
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
    let what = "cannot list transactions";
    let mut all = Vec::new();
    for node in transport.nodes()? {
        let to = Target::Node(node);
        let list = || run(transport, to, VERSION, what, &ListTransactions {});
        let listed = retry_while_loading(transport, list)?;
        all.extend(listed.into_iter().map(|it| Transaction {
            id: it.transactional_id,
            is_open: it.state == "Ongoing" || it.state.starts_with("Prepare"),
            coordinator: node,
        }));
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
