//! Chooses the partitions that a consumer reads, and its positions in them.

use std::ffi::c_char;
use std::mem::MaybeUninit;

use ottla::client::{Start, TopicPartition};

use crate::consumer::usable;
use crate::error::{OttlaError, call};
use crate::groups::OttlaAssigned;
use crate::handles::OttlaConsumer;
use crate::list::List;
use crate::operation::{OttlaOperation, OttlaResult, Task, start};
use crate::pointers::{Text, array, fill, given};

/// The values of `OttlaPartitionStart.start`.
#[repr(C)]
pub enum OttlaStart {
    /// The group's committed offset, or else `auto.offset.reset`.
    Committed = 0,
    /// The log start offset.
    Earliest = 1,
    /// The end of the log.
    Latest = 2,
    /// The offset in `at`.
    Offset = 3,
    /// The first record at or after the time in `at`, or else the end.
    Timestamp = 4,
}

/// A partition and the place to read it from. This struct never grows.
#[repr(C)]
pub struct OttlaPartitionStart {
    /// The topic.
    pub topic: Text,
    /// The partition.
    pub partition: i32,
    /// An `OttlaStart`.
    pub start: i32,
    /// An offset, or milliseconds since the epoch, if `start` needs one.
    pub at: i64,
}

impl OttlaPartitionStart {
    fn read(&self) -> Result<(TopicPartition, Start), OttlaError> {
        let starts = [
            (OttlaStart::Committed as i32, Start::Committed),
            (OttlaStart::Earliest as i32, Start::Earliest),
            (OttlaStart::Latest as i32, Start::Latest),
            (OttlaStart::Offset as i32, Start::Offset(self.at)),
            (OttlaStart::Timestamp as i32, Start::Timestamp(self.at)),
        ];
        let found = starts.into_iter().find(|it| it.0 == self.start);
        let (_, start) = found.ok_or_else(|| {
            OttlaError::invalid(format!(
                "the start is {}: use an OTTLA_START_ constant",
                self.start
            ))
        })?;
        Ok((named(self.topic, self.partition)?, start))
    }
}

/// A list of a consumer's partitions, sorted by topic and partition.
pub struct OttlaAssignment(List<OttlaAssigned>);

pub(crate) fn named(topic: Text, partition: i32) -> Result<TopicPartition, OttlaError> {
    Ok(TopicPartition::new(topic.read("the topic")?, partition))
}

/// Joins the group with these topics, or replaces the subscription. Without a `group.id`, the
/// consumer reads all their partitions.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ottla_consumer_subscribe(
    consumer: Option<&OttlaConsumer>,
    topics: *const *const c_char,
    topics_len: usize,
) -> Option<Box<OttlaError>> {
    call(|| {
        // SAFETY: the C caller guarantees that its pointers are valid.
        let topics = unsafe { array(topics.cast::<Text>(), topics_len, "the array of topics") }?;
        let topics = topics.iter().map(|it| it.read("a topic"));
        Ok(usable(consumer)?
            .client
            .subscribe(topics.collect::<Result<Vec<_>, _>>()?)?)
    })
}

/// Like `ottla_consumer_subscribe`, for all topics whose whole name matches a regular expression in
/// RE2 syntax.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_consumer_subscribe_pattern(
    consumer: Option<&OttlaConsumer>,
    pattern: Text,
) -> Option<Box<OttlaError>> {
    call(|| {
        let client = &usable(consumer)?.client;
        Ok(client.subscribe_pattern(pattern.read("the pattern")?)?)
    })
}

/// Gives up all partitions, and leaves the group after committing the finished records.
/// `ottla_consumer_ready` waits for that.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_consumer_unsubscribe(
    consumer: Option<&OttlaConsumer>,
) -> Option<Box<OttlaError>> {
    call(|| Ok(usable(consumer)?.client.unsubscribe()?))
}

/// Reads exactly these partitions, without joining a group.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ottla_consumer_assign(
    consumer: Option<&OttlaConsumer>,
    partitions: *const OttlaPartitionStart,
    partitions_len: usize,
) -> Option<Box<OttlaError>> {
    call(|| {
        // SAFETY: the C caller guarantees that its pointers are valid.
        let all = unsafe { array(partitions, partitions_len, "the array of partitions") }?;
        let all = all.iter().map(OttlaPartitionStart::read);
        Ok(usable(consumer)?
            .client
            .assign(all.collect::<Result<Vec<_>, _>>()?)?)
    })
}

/// Moves the position of an assigned partition.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_consumer_seek(
    consumer: Option<&OttlaConsumer>,
    to: Option<&OttlaPartitionStart>,
) -> Option<Box<OttlaError>> {
    call(|| {
        let (partition, start) = given(to, "the target of the seek")?.read()?;
        Ok(usable(consumer)?.client.seek(&partition, start)?)
    })
}

/// Stops returning the records of an assigned partition.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_consumer_pause(
    consumer: Option<&OttlaConsumer>,
    topic: Text,
    partition: i32,
) -> Option<Box<OttlaError>> {
    call(|| {
        Ok(usable(consumer)?
            .client
            .pause(&[named(topic, partition)?])?)
    })
}

/// Continues a paused partition where it stopped.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_consumer_resume(
    consumer: Option<&OttlaConsumer>,
    topic: Text,
    partition: i32,
) -> Option<Box<OttlaError>> {
    call(|| {
        Ok(usable(consumer)?
            .client
            .resume(&[named(topic, partition)?])?)
    })
}

fn position(
    consumer: Option<&OttlaConsumer>,
    topic: Text,
    partition: i32,
) -> Result<Task, OttlaError> {
    let (consumer, partition) = (given(consumer, "the consumer")?, named(topic, partition)?);
    let client = consumer.client.clone();
    Task::new(&consumer.signal, || async move {
        let offset = client.position(&partition).await?;
        Ok(OttlaResult {
            offset,
            ..OttlaResult::default()
        })
    })
}

/// Waits until the position of an assigned partition is known.
///
/// `offset`: output, the offset of the next record that a poll returns.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_consumer_position(
    consumer: Option<&OttlaConsumer>,
    topic: Text,
    partition: i32,
    offset: Option<&mut MaybeUninit<i64>>,
) -> Option<Box<OttlaError>> {
    call(|| {
        let place = given(offset, "the output pointer for the offset")?;
        place.write(position(consumer, topic, partition)?.wait()?.offset);
        Ok(())
    })
}

/// Like `ottla_consumer_position`, without blocking.
///
/// `operation`: output. Free it with `ottla_operation_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_consumer_position_start(
    consumer: Option<&OttlaConsumer>,
    topic: Text,
    partition: i32,
    operation: Option<&mut MaybeUninit<Option<Box<OttlaOperation>>>>,
) -> Option<Box<OttlaError>> {
    start(operation, || position(consumer, topic, partition))
}

/// Lists the partitions whose records the consumer returns.
///
/// `assignment`: output. Free it with `ottla_assignment_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_consumer_assignment(
    consumer: Option<&OttlaConsumer>,
    assignment: Option<&mut MaybeUninit<Option<Box<OttlaAssignment>>>>,
) -> Option<Box<OttlaError>> {
    let list = || {
        let all = usable(consumer)?.client.assignment()?;
        Ok(OttlaAssignment(List::new(all, |it, memory| {
            OttlaAssigned {
                topic: memory.text(&it.topic),
                partition: it.partition,
            }
        })))
    };
    call(|| fill(assignment, "the output pointer for the assignment", list))
}

/// Returns the partition at an index, or NULL past the end. The list owns it.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_assignment_at(
    assignment: Option<&OttlaAssignment>,
    index: usize,
) -> *const OttlaAssigned {
    List::at(assignment.map(|list| &list.0), index)
}

/// Frees a list of partitions. Accepts NULL.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_assignment_free(assignment: Option<Box<OttlaAssignment>>) {
    drop(assignment);
}
