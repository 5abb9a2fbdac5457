//! Produces and reads records without a client.

use std::ffi::c_void;
use std::mem::MaybeUninit;

use crate::broker::{OttlaBroker, ask, with};
use crate::error::OttlaError;
use crate::list::{List, Memory};
use crate::pointers::{Growing, Text, array, bytes, filled, optional};

/// A record header. This struct never grows.
#[repr(C)]
pub struct OttlaHeader {
    /// Its name.
    pub name: Text,
    /// Its value. NULL is a null value, which differs from an empty one.
    pub value: *const c_void,
    /// The length of the value in bytes.
    pub value_len: usize,
}

/// A record to produce.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct OttlaMessage {
    /// `sizeof(OttlaMessage)`.
    pub size: usize,
    /// The key, which selects the partition as in Kafka's Java client. NULL means no key.
    pub key: *const c_void,
    /// The length of the key in bytes.
    pub key_len: usize,
    /// The value. NULL is a tombstone.
    pub value: *const c_void,
    /// The length of the value in bytes.
    pub value_len: usize,
    /// The headers.
    pub headers: *const OttlaHeader,
    /// The number of headers.
    pub headers_len: usize,
    /// Points to the timestamp in milliseconds since the epoch. NULL means now.
    pub timestamp_ms: *const i64,
    /// Points to the partition. With NULL, the key selects it, and records without a key are
    /// spread over all partitions.
    pub partition: *const i32,
}

// SAFETY: it is repr(C), starts with its size, and holds only integers and nullable pointers.
unsafe impl Growing for OttlaMessage {
    const NAME: &'static str = "OttlaMessage";
}

/// The position of a produced record. This struct never grows.
#[repr(C)]
pub struct OttlaPosition {
    /// The partition.
    pub partition: i32,
    /// The offset.
    pub offset: i64,
}

/// A list of records of one partition, in offset order.
pub struct OttlaRecords(List<OttlaRecord>);

/// A stored record.
#[repr(C)]
pub struct OttlaRecord {
    /// The partition.
    pub partition: i32,
    /// The offset.
    pub offset: i64,
    /// Milliseconds since the epoch.
    pub timestamp_ms: i64,
    /// The key. NULL means no key, which differs from an empty one.
    pub key: *const c_void,
    /// The length of the key in bytes.
    pub key_len: usize,
    /// The value. NULL is a tombstone.
    pub value: *const c_void,
    /// The length of the value in bytes.
    pub value_len: usize,
    /// The headers, in the order sent.
    pub headers: *const OttlaHeader,
    /// The number of headers.
    pub headers_len: usize,
    /// The outcome of its transaction: `committed`, `aborted` or `ongoing`. A record written
    /// outside a transaction is `committed`.
    pub state: Text,
}

/// Produces a record with `acks=all`. A missing topic is created unless `auto.create.topics.enable`
/// is `false`.
///
/// `partition`, `offset`: optional outputs for the record's position.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ottla_produce(
    broker: Option<&OttlaBroker>,
    topic: Text,
    message: *const OttlaMessage,
    partition: Option<&mut MaybeUninit<i32>>,
    offset: Option<&mut MaybeUninit<i64>>,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| {
        if message.is_null() {
            return Err(OttlaError::invalid("the message is NULL".to_owned()));
        }
        // SAFETY: the C caller guarantees that its pointers are valid.
        let message = unsafe { filled(message).and_then(|message| self::message(&message)) }?;
        let stored = broker.produce(topic.read("the topic")?, message)?;
        partition.map(|place| place.write(stored.partition));
        offset.map(|place| place.write(stored.offset));
        Ok(())
    })
}

/// Produces many records in large batches. After an error, some of them may have been stored.
///
/// `messages`: an array of `messages_len` records.
/// `places`: optional output, an array of `messages_len` positions.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ottla_produce_all(
    broker: Option<&OttlaBroker>,
    topic: Text,
    messages: *const OttlaMessage,
    messages_len: usize,
    places: *mut OttlaPosition,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| {
        if !places.is_aligned() {
            return Err(OttlaError::invalid("places is misaligned".to_owned()));
        }
        // SAFETY: the C caller guarantees that its pointers are valid.
        let all = unsafe { array(messages, messages_len, "the array of messages") }?;
        // SAFETY: the C caller guarantees that its pointers are valid.
        let read = |each: &OttlaMessage| unsafe { filled(each).and_then(|each| message(&each)) };
        let all = all.iter().map(read).collect::<Result<Vec<_>, _>>()?;
        let stored = broker.produce_all(topic.read("the topic")?, all)?;
        if places.is_null() {
            return Ok(());
        }
        for (index, at) in stored.into_iter().enumerate() {
            let (partition, offset) = (at.partition, at.offset);
            // SAFETY: the C caller guarantees one output element per message.
            unsafe { places.add(index).write(OttlaPosition { partition, offset }) };
        }
        Ok(())
    })
}

/// # Safety
///
/// All pointers in the struct must be null or valid for their lengths.
pub(crate) unsafe fn message(given: &OttlaMessage) -> Result<ottla::Message, OttlaError> {
    // SAFETY: guaranteed by this function's caller.
    let value = unsafe { bytes(given.value, given.value_len, "the value") }?;
    let mut message = value.map_or_else(ottla::Message::default, ottla::Message::new);
    // SAFETY: guaranteed by this function's caller.
    if let Some(key) = unsafe { bytes(given.key, given.key_len, "the key") }? {
        message = message.key(key);
    }
    // SAFETY: guaranteed by this function's caller.
    for header in unsafe { array(given.headers, given.headers_len, "headers") }? {
        let name = header.name.read("a header's name")?;
        // SAFETY: guaranteed by this function's caller.
        message = match unsafe { bytes(header.value, header.value_len, "a header's value") }? {
            Some(value) => message.header(name, value),
            None => message.null_header(name),
        };
    }
    // SAFETY: guaranteed by this function's caller.
    if let Some(ms) = unsafe { optional(given.timestamp_ms, "the timestamp") }? {
        message = message.timestamp(*ms);
    }
    // SAFETY: guaranteed by this function's caller.
    if let Some(partition) = unsafe { optional(given.partition, "the partition") }? {
        message = message.partition(*partition);
    }
    Ok(message)
}

/// Reads about a megabyte of records from a partition, starting at `offset`. The list is empty at
/// the end of the partition. To continue, pass the last offset plus one.
///
/// `records`: output. Free it with `ottla_records_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_records(
    broker: Option<&OttlaBroker>,
    topic: Text,
    partition: i32,
    offset: i64,
    records: Option<&mut MaybeUninit<Option<Box<OttlaRecords>>>>,
) -> Option<Box<OttlaError>> {
    ask(
        broker,
        records,
        "the output pointer for the records",
        |broker| {
            let page = broker.page(topic.read("the topic")?, partition, offset)?;
            Ok(OttlaRecords(List::new(page, record)))
        },
    )
}

fn record(record: ottla::Record, memory: &mut Memory) -> OttlaRecord {
    let headers_len = record.headers.len();
    let mut headers = Vec::with_capacity(headers_len);
    for (name, value) in record.headers {
        let (value, value_len) = memory.bytes(value);
        headers.push(OttlaHeader {
            name: memory.text(&name),
            value,
            value_len,
        });
    }
    let (key, key_len) = memory.bytes(record.key);
    let (value, value_len) = memory.bytes(record.value);
    OttlaRecord {
        partition: record.partition,
        offset: record.offset,
        timestamp_ms: record.timestamp,
        key,
        key_len,
        value,
        value_len,
        headers: memory.array(headers),
        headers_len,
        state: memory.text(record.state.name()),
    }
}

/// Returns the record at an index, or NULL past the end. The list owns it.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_records_at(
    records: Option<&OttlaRecords>,
    index: usize,
) -> *const OttlaRecord {
    List::at(records.map(|records| &records.0), index)
}

/// Frees a list of records. Accepts NULL.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_records_free(records: Option<Box<OttlaRecords>>) {
    drop(records);
}
