//! The share consumer, which reads topics as a work queue.

use std::ffi::{c_char, c_int};
use std::mem::MaybeUninit;
use std::sync::Mutex;
use std::time::Duration;

use ottla::client::{
    Acknowledgement, Blocking, CommitFailures, Polled, ShareConsumer, TopicPartition,
};
use serde_json::json;

use crate::batch::{OttlaBatch, OttlaConsumerRecord};
use crate::client::{OttlaClientOptions, configure, status};
use crate::consumer::{begin_poll, watch_for_records};
use crate::error::{OttlaError, call, release, text};
use crate::handles::{OttlaJson, OttlaShareConsumer};
use crate::operation::{OttlaOperation, OttlaResult, Task, block, start, timeout};
use crate::pointers::{Text, array, fill, given};
use crate::signal::Signal;

/// Creates a share consumer, which needs a `group.id`. It returns immediately and connects in the
/// background.
///
/// `servers`: a comma-separated list of `HOST:PORT`.
/// `options`: NULL for the defaults.
/// `consumer`: output. Free it with `ottla_share_consumer_free`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ottla_share_consumer_new(
    servers: Text,
    options: *const OttlaClientOptions,
    consumer: Option<&mut MaybeUninit<Option<Box<OttlaShareConsumer>>>>,
) -> Option<Box<OttlaError>> {
    let make = || {
        // SAFETY: the C caller guarantees that its pointers are valid.
        let (builder, _) = unsafe { configure(ShareConsumer::builder, servers, options) }?;
        Ok(OttlaShareConsumer {
            signal: Signal::new()?,
            client: builder.build()?,
            watch: Mutex::new(None),
        })
    };
    call(|| fill(consumer, "the output pointer for the consumer", make))
}

/// Rejects NULL and a client from before `fork`.
fn usable(consumer: Option<&OttlaShareConsumer>) -> Result<&OttlaShareConsumer, OttlaError> {
    let consumer = given(consumer, "the consumer")?;
    consumer.signal.check_process()?;
    Ok(consumer)
}

/// Joins the group with these topics, or replaces the subscription.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ottla_share_consumer_subscribe(
    consumer: Option<&OttlaShareConsumer>,
    topics: *const *const c_char,
    topics_len: usize,
) -> Option<Box<OttlaError>> {
    call(|| {
        // SAFETY: the C caller guarantees that its pointers are valid.
        let topics = unsafe { array(topics.cast::<Text>(), topics_len, "the array of topics") }?;
        let topics: Result<Vec<_>, _> = topics.iter().map(|it| it.read("a topic")).collect();
        Ok(usable(consumer)?.client.subscribe(topics?)?)
    })
}

/// Waits for records. Unless `share.acknowledgement.mode` is `explicit`, it first accepts the
/// records of the last poll that are not released or rejected. Only one thread may poll at a time.
///
/// `max_records`: 0 means `max.poll.records`. With 1, the consumer acquires as many records as the
/// application processes in a moment, which suits both quick and slow jobs.
/// `timeout_ms`: with 0, the call never blocks. If it then returns an empty batch, the descriptor
/// becomes readable when it is time to poll again.
/// `batch`: output. Free it with `ottla_batch_free`. It is empty after the timeout, and NULL after
/// `ottla_share_consumer_stop`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_share_consumer_poll(
    consumer: Option<&OttlaShareConsumer>,
    max_records: usize,
    timeout_ms: u64,
    batch: Option<&mut MaybeUninit<Option<Box<OttlaBatch>>>>,
) -> Option<Box<OttlaError>> {
    call(|| {
        let place = given(batch, "the output pointer for the batch")?.write(None);
        let consumer = usable(consumer)?;
        let (mut watch, client) = (begin_poll(&consumer.watch)?, &consumer.client);
        let most = match max_records {
            0 => client.max_poll_records(),
            most => most,
        };
        let polled = match timeout_ms {
            0 => client.try_poll(most),
            _ => client.poll(most, timeout(timeout_ms)).wait(),
        }?;
        if polled.is_none() && client.is_stopped()? {
            return Ok(());
        }
        if polled.is_none() && timeout_ms == 0 {
            let client = client.clone();
            let readable = async move { client.readable(Duration::MAX).await };
            *watch = Some(watch_for_records(&consumer.signal, readable));
        }
        let polled = polled.map(Polled::Records);
        *place = Some(Box::new(OttlaBatch::new(polled, &consumer.signal)));
        Ok(())
    })
}

fn acknowledge(
    consumer: Option<&OttlaShareConsumer>,
    record: Option<&OttlaConsumerRecord>,
    kind: Acknowledgement,
) -> Option<Box<OttlaError>> {
    call(|| {
        let (consumer, record) = (usable(consumer)?, given(record, "the record")?);
        let id = TopicPartition::new(record.topic.read("the record's topic")?, record.partition);
        Ok(consumer.client.acknowledge(&id, record.offset, kind)?)
    })
}

/// Marks a record as processed. Like the next three functions, it never blocks, any thread may call
/// it, and it reads only the record's topic, partition and offset. It fails if the record is
/// already accepted, released or rejected.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_share_consumer_accept(
    consumer: Option<&OttlaShareConsumer>,
    record: Option<&OttlaConsumerRecord>,
) -> Option<Box<OttlaError>> {
    acknowledge(consumer, record, Acknowledgement::Accept)
}

/// Makes the group deliver a record again, unless it has reached the delivery limit.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_share_consumer_release(
    consumer: Option<&OttlaShareConsumer>,
    record: Option<&OttlaConsumerRecord>,
) -> Option<Box<OttlaError>> {
    acknowledge(consumer, record, Acknowledgement::Release)
}

/// Gives up on a record. The broker writes it to the group's dead-letter topic, if it has one.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_share_consumer_reject(
    consumer: Option<&OttlaShareConsumer>,
    record: Option<&OttlaConsumerRecord>,
) -> Option<Box<OttlaError>> {
    acknowledge(consumer, record, Acknowledgement::Reject)
}

/// Restarts the lock of a record on which the application is still working.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_share_consumer_renew(
    consumer: Option<&OttlaShareConsumer>,
    record: Option<&OttlaConsumerRecord>,
) -> Option<Box<OttlaError>> {
    acknowledge(consumer, record, Acknowledgement::Renew)
}

/// Makes the current and all later polls return no batch. Any thread may call it, but a signal
/// handler must not.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_share_consumer_stop(
    consumer: Option<&OttlaShareConsumer>,
) -> Option<Box<OttlaError>> {
    call(|| Ok(usable(consumer)?.client.stop()?))
}

fn failures_json(failures: CommitFailures) -> Box<OttlaJson> {
    let failures = failures.into_iter().map(|(id, error)| {
        json!({
            "topic": &*id.topic,
            "partition": id.partition,
            "code": error.code(),
            "outcome": error.outcome().name(),
            "message": error.message(),
        })
    });
    let json = serde_json::Value::from_iter(failures).to_string();
    Box::new(OttlaJson(text(&json)))
}

/// Sends all acknowledgements, and waits for their results. In implicit mode, it first accepts the
/// records of the last poll.
///
/// `failures`: optional output. Free it with `ottla_json_free`. It is an array with the `topic`,
/// `partition`, `code`, `outcome` and `message` of each partition in which acknowledgements have
/// failed since the last commit. With NULL, the first of them is returned as the error.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_share_consumer_commit(
    consumer: Option<&OttlaShareConsumer>,
    failures: Option<&mut MaybeUninit<Option<Box<OttlaJson>>>>,
) -> Option<Box<OttlaError>> {
    call(|| {
        let place = failures.map(|place| place.write(None));
        let failures = usable(consumer)?.client.commit().wait()?;
        match place {
            Some(place) => *place = Some(failures_json(failures)),
            None => failures.into_values().try_for_each(Err)?,
        }
        Ok(())
    })
}

/// Like `ottla_share_consumer_commit`, without blocking. The result's `json` has the failures.
///
/// `operation`: output. Free it with `ottla_operation_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_share_consumer_commit_start(
    consumer: Option<&OttlaShareConsumer>,
    operation: Option<&mut MaybeUninit<Option<Box<OttlaOperation>>>>,
) -> Option<Box<OttlaError>> {
    start(operation, || {
        let consumer = usable(consumer)?;
        let commit = consumer.client.commit();
        Task::new(&consumer.signal, || async {
            Ok(OttlaResult {
                json: Some(failures_json(commit.await?)),
                ..OttlaResult::default()
            })
        })
    })
}

fn ready(consumer: Option<&OttlaShareConsumer>, timeout_ms: u64) -> Result<Task, OttlaError> {
    let consumer = given(consumer, "the consumer")?;
    let client = consumer.client.clone();
    Task::new(&consumer.signal, || async move {
        client.ready(timeout(timeout_ms)).await
    })
}

/// Waits until the consumer has an assignment and has fetched from its partitions.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_share_consumer_ready(
    consumer: Option<&OttlaShareConsumer>,
    timeout_ms: u64,
) -> Option<Box<OttlaError>> {
    block(|| ready(consumer, timeout_ms))
}

/// Like `ottla_share_consumer_ready`, without blocking.
///
/// `operation`: output. Free it with `ottla_operation_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_share_consumer_ready_start(
    consumer: Option<&OttlaShareConsumer>,
    timeout_ms: u64,
    operation: Option<&mut MaybeUninit<Option<Box<OttlaOperation>>>>,
) -> Option<Box<OttlaError>> {
    start(operation, || ready(consumer, timeout_ms))
}

/// Like `ottla_consumer_status`.
///
/// `json`: output. Free it with `ottla_json_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_share_consumer_status(
    consumer: Option<&OttlaShareConsumer>,
    json: Option<&mut MaybeUninit<Option<Box<OttlaJson>>>>,
) -> Option<Box<OttlaError>> {
    status(json, || Ok(usable(consumer)?.client.status()?))
}

/// Returns the descriptor for an event loop, or -1 for NULL. The client owns it.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_share_consumer_fd(consumer: Option<&OttlaShareConsumer>) -> c_int {
    consumer.map_or(-1, |it| it.signal.fd())
}

/// Makes the descriptor unreadable. Call this before the non-blocking calls. Accepts NULL.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_share_consumer_clear_fd(consumer: Option<&OttlaShareConsumer>) {
    if let Some(consumer) = consumer {
        consumer.signal.clear();
    }
}

fn close(consumer: Option<&OttlaShareConsumer>, timeout_ms: u64) -> Result<Task, OttlaError> {
    let consumer = given(consumer, "the consumer")?;
    let client = consumer.client.clone();
    Task::new(&consumer.signal, || async move {
        client.close(timeout(timeout_ms)).await
    })
}

/// Sends the acknowledgements, releases all other records, leaves the group and closes the
/// connections. It returns by the timeout.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_share_consumer_close(
    consumer: Option<&OttlaShareConsumer>,
    timeout_ms: u64,
) -> Option<Box<OttlaError>> {
    block(|| close(consumer, timeout_ms))
}

/// Like `ottla_share_consumer_close`, without blocking.
///
/// `operation`: output. Free it with `ottla_operation_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_share_consumer_close_start(
    consumer: Option<&OttlaShareConsumer>,
    timeout_ms: u64,
    operation: Option<&mut MaybeUninit<Option<Box<OttlaOperation>>>>,
) -> Option<Box<OttlaError>> {
    start(operation, || close(consumer, timeout_ms))
}

/// Frees a share consumer. Without `ottla_share_consumer_close`, this blocks for up to five seconds
/// to close it. Accepts NULL.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_share_consumer_free(consumer: Option<Box<OttlaShareConsumer>>) {
    release(consumer);
}
