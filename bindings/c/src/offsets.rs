//! Marks records as done, commits offsets with metadata, and looks up offsets and partition counts.

use std::mem::MaybeUninit;
use std::sync::PoisonError;

use ottla::client::{Error, OffsetCommit};

use crate::assignment::named;
use crate::consumer::usable;
use crate::error::{OttlaError, call, text};
use crate::handles::{OttlaConsumer, OttlaJson, OttlaProducer, OttlaTransaction};
use crate::operation::{OttlaOperation, OttlaResult, Task, block, start};
use crate::pointers::{Text, array, given};

/// An offset to commit, with metadata. This struct never grows.
#[repr(C)]
pub struct OttlaOffsetCommit {
    /// The topic.
    pub topic: Text,
    /// The partition.
    pub partition: i32,
    /// The offset of the next record to read, which is the last processed offset plus one.
    pub offset: i64,
    /// A string that the coordinator stores with the offset, or NULL.
    pub metadata: Text,
}

/// # Safety
///
/// See [`array`].
unsafe fn commits(
    offsets: *const OttlaOffsetCommit,
    offsets_len: usize,
) -> Result<Vec<OffsetCommit>, OttlaError> {
    // SAFETY: guaranteed by this function's caller.
    let all = unsafe { array(offsets, offsets_len, "the array of offsets") }?;
    let read = |it: &OttlaOffsetCommit| {
        Ok(OffsetCommit {
            partition: named(it.topic, it.partition)?,
            offset: it.offset.into(),
            metadata: it
                .metadata
                .read_optional("the metadata")?
                .unwrap_or_default()
                .into(),
        })
    };
    all.iter().map(read).collect()
}

fn number(offset: i64) -> OttlaResult {
    OttlaResult {
        offset,
        ..OttlaResult::default()
    }
}

/// Finishes the record at `offset`, with `enable.auto.offset.store=false`. Any thread may call it,
/// in any order. Commits stop at the first record that is not done, and a rebalance waits for it.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_consumer_mark_done(
    consumer: Option<&OttlaConsumer>,
    topic: Text,
    partition: i32,
    offset: i64,
) -> Option<Box<OttlaError>> {
    call(|| {
        Ok(usable(consumer)?
            .client
            .mark_done(&named(topic, partition)?, offset)?)
    })
}

/// # Safety
///
/// See [`array`].
unsafe fn commit_with(
    consumer: Option<&OttlaConsumer>,
    offsets: *const OttlaOffsetCommit,
    offsets_len: usize,
) -> Result<Task, OttlaError> {
    let consumer = given(consumer, "the consumer")?;
    // SAFETY: guaranteed by this function's caller.
    let offsets = unsafe { commits(offsets, offsets_len) }?;
    Task::new(&consumer.signal, || {
        consumer.client.commit_with(Some(offsets))
    })
}

/// Like `ottla_consumer_commit_offsets`, with metadata.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ottla_consumer_commit_with(
    consumer: Option<&OttlaConsumer>,
    offsets: *const OttlaOffsetCommit,
    offsets_len: usize,
) -> Option<Box<OttlaError>> {
    // SAFETY: the C caller guarantees that its pointers are valid.
    block(|| unsafe { commit_with(consumer, offsets, offsets_len) })
}

/// Like `ottla_consumer_commit_with`, without blocking.
///
/// `operation`: output. Free it with `ottla_operation_free`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ottla_consumer_commit_with_start(
    consumer: Option<&OttlaConsumer>,
    offsets: *const OttlaOffsetCommit,
    offsets_len: usize,
    operation: Option<&mut MaybeUninit<Option<Box<OttlaOperation>>>>,
) -> Option<Box<OttlaError>> {
    // SAFETY: the C caller guarantees that its pointers are valid.
    start(operation, || unsafe {
        commit_with(consumer, offsets, offsets_len)
    })
}

/// Like `ottla_consumer_commit`, without a result. The consumer logs a failure, and a poll returns
/// it if a retry cannot help.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_consumer_commit_nowait(
    consumer: Option<&OttlaConsumer>,
) -> Option<Box<OttlaError>> {
    call(|| Ok(usable(consumer)?.client.commit_nowait(None)?))
}

/// Adds offsets to a transaction that has begun with a consumer and without a batch. Each replaces
/// an earlier one of its partition. The commit sends them.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ottla_transaction_send_offsets(
    transaction: Option<&OttlaTransaction>,
    offsets: *const OttlaOffsetCommit,
    offsets_len: usize,
) -> Option<Box<OttlaError>> {
    call(|| {
        let transaction = given(transaction, "the transaction")?;
        transaction.signal.check_process()?;
        // SAFETY: the C caller guarantees that its pointers are valid.
        let offsets = unsafe { commits(offsets, offsets_len) }?;
        let mut open = transaction
            .open
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let ended = || Error::invalid("the transaction has already ended: begin another");
        Ok(open.as_mut().ok_or_else(ended)?.send_offsets(offsets)?)
    })
}

fn committed(
    consumer: Option<&OttlaConsumer>,
    topic: Text,
    partition: i32,
) -> Result<Task, OttlaError> {
    let (consumer, partition) = (given(consumer, "the consumer")?, named(topic, partition)?);
    let client = consumer.client.clone();
    Task::new(&consumer.signal, || async move {
        let found = client.committed(&partition).await?;
        let json = Some(Box::new(OttlaJson(text(
            &serde_json::json!(found).to_string(),
        ))));
        Ok(OttlaResult {
            json,
            ..number(found.map_or(-1, |it| it.offset))
        })
    })
}

/// Looks up the group's committed offset of a partition.
///
/// `offset`: output, -1 if there is none.
/// `json`: optional output, an object with `offset` and `metadata`, or `null`. Free it with
/// `ottla_json_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_consumer_committed(
    consumer: Option<&OttlaConsumer>,
    topic: Text,
    partition: i32,
    offset: Option<&mut MaybeUninit<i64>>,
    json: Option<&mut MaybeUninit<Option<Box<OttlaJson>>>>,
) -> Option<Box<OttlaError>> {
    call(|| {
        let json = json.map(|place| place.write(None));
        let place = given(offset, "the output pointer for the offset")?;
        let result = committed(consumer, topic, partition)?.wait()?;
        place.write(result.offset);
        if let Some(place) = json {
            *place = result.json;
        }
        Ok(())
    })
}

/// Like `ottla_consumer_committed`, without blocking.
///
/// `operation`: output. Free it with `ottla_operation_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_consumer_committed_start(
    consumer: Option<&OttlaConsumer>,
    topic: Text,
    partition: i32,
    operation: Option<&mut MaybeUninit<Option<Box<OttlaOperation>>>>,
) -> Option<Box<OttlaError>> {
    start(operation, || committed(consumer, topic, partition))
}

fn watermark(
    consumer: Option<&OttlaConsumer>,
    topic: Text,
    partition: i32,
    end: bool,
) -> Result<Task, OttlaError> {
    let (consumer, partition) = (given(consumer, "the consumer")?, named(topic, partition)?);
    let client = consumer.client.clone();
    Task::new(&consumer.signal, || async move {
        let (low, high) = client.watermarks(&partition).await?;
        Ok(number(if end { high } else { low }))
    })
}

/// Looks up the log start offset of a partition, or with `end` the offset after its last readable
/// record.
///
/// `offset`: output.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_consumer_watermark(
    consumer: Option<&OttlaConsumer>,
    topic: Text,
    partition: i32,
    end: bool,
    offset: Option<&mut MaybeUninit<i64>>,
) -> Option<Box<OttlaError>> {
    call(|| {
        let place = given(offset, "the output pointer for the offset")?;
        place.write(watermark(consumer, topic, partition, end)?.wait()?.offset);
        Ok(())
    })
}

/// Like `ottla_consumer_watermark`, without blocking.
///
/// `operation`: output. Free it with `ottla_operation_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_consumer_watermark_start(
    consumer: Option<&OttlaConsumer>,
    topic: Text,
    partition: i32,
    end: bool,
    operation: Option<&mut MaybeUninit<Option<Box<OttlaOperation>>>>,
) -> Option<Box<OttlaError>> {
    start(operation, || watermark(consumer, topic, partition, end))
}

fn partition_count(producer: Option<&OttlaProducer>, topic: Text) -> Result<Task, OttlaError> {
    let (producer, topic) = (
        given(producer, "the producer")?,
        topic.read("the topic")?.to_owned(),
    );
    let client = producer.client.clone();
    Task::new(&producer.signal, || async move {
        Ok(number(client.partition_count(&topic).await?.into()))
    })
}

/// Returns the partition count of a topic, for a custom partitioner. It waits only until the
/// topic's metadata is known.
///
/// `count`: output.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_producer_partition_count(
    producer: Option<&OttlaProducer>,
    topic: Text,
    count: Option<&mut MaybeUninit<i32>>,
) -> Option<Box<OttlaError>> {
    call(|| {
        let place = given(count, "the output pointer for the count")?;
        place.write(partition_count(producer, topic)?.wait()?.offset as i32);
        Ok(())
    })
}

/// Like `ottla_producer_partition_count`, without blocking.
///
/// `operation`: output. Free it with `ottla_operation_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_producer_partition_count_start(
    producer: Option<&OttlaProducer>,
    topic: Text,
    operation: Option<&mut MaybeUninit<Option<Box<OttlaOperation>>>>,
) -> Option<Box<OttlaError>> {
    start(operation, || partition_count(producer, topic))
}
