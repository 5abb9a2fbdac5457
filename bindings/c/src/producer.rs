//! Creates, flushes and closes a producer. `send` has the functions that take records.

use std::ffi::c_int;
use std::mem::MaybeUninit;
use std::sync::Arc;

use ottla::client::Producer;

use crate::client::{OttlaClientOptions, configure, status};
use crate::error::{OttlaError, call, release};
use crate::handles::{OttlaJson, OttlaProducer};
use crate::operation::{OttlaOperation, Task, block, start, timeout};
use crate::pointers::{Text, fill, given};
use crate::signal::Signal;

/// Creates a producer. It returns immediately and connects in the background.
///
/// `servers`: a comma-separated list of `HOST:PORT`.
/// `options`: NULL for the defaults.
/// `producer`: output. Free it with `ottla_producer_free`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ottla_producer_new(
    servers: Text,
    options: *const OttlaClientOptions,
    producer: Option<&mut MaybeUninit<Option<Box<OttlaProducer>>>>,
) -> Option<Box<OttlaError>> {
    let make = || {
        // SAFETY: the C caller guarantees that its pointers are valid.
        let (builder, _) = unsafe { configure(Producer::builder, servers, options) }?;
        let (signal, client) = (Signal::new()?, builder.build()?);
        Ok(OttlaProducer {
            signal,
            reports: client.reports(),
            polls: Arc::default(),
            client,
        })
    };
    call(|| fill(producer, "the output pointer for the producer", make))
}

/// Rejects NULL and a client from before `fork`.
pub(crate) fn usable(producer: Option<&OttlaProducer>) -> Result<&OttlaProducer, OttlaError> {
    let producer = given(producer, "the producer")?;
    producer.signal.check_process()?;
    Ok(producer)
}

fn flush(producer: Option<&OttlaProducer>, timeout_ms: u64) -> Result<Task, OttlaError> {
    let producer = usable(producer)?;
    let client = producer.client.clone();
    producer.polls.leave_failures_to_callbacks();
    Task::new(&producer.signal, || async move {
        client.flush(timeout(timeout_ms)).await
    })
}

/// Waits until every record sent so far has its result. Fails if a record has failed and no
/// `ottla_delivery_wait` has reported that.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_producer_flush(
    producer: Option<&OttlaProducer>,
    timeout_ms: u64,
) -> Option<Box<OttlaError>> {
    block(|| flush(producer, timeout_ms))
}

/// Like `ottla_producer_flush`, without blocking.
///
/// `operation`: output. Free it with `ottla_operation_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_producer_flush_start(
    producer: Option<&OttlaProducer>,
    timeout_ms: u64,
    operation: Option<&mut MaybeUninit<Option<Box<OttlaOperation>>>>,
) -> Option<Box<OttlaError>> {
    start(operation, || flush(producer, timeout_ms))
}

/// Describes what the client is doing and why it is waiting: an object with `state`, `waiting`,
/// `buffered_bytes` and `partitions`.
///
/// `json`: output. Free it with `ottla_json_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_producer_status(
    producer: Option<&OttlaProducer>,
    json: Option<&mut MaybeUninit<Option<Box<OttlaJson>>>>,
) -> Option<Box<OttlaError>> {
    status(json, || Ok(usable(producer)?.client.status()?))
}

/// Returns the descriptor for an event loop, or -1 for NULL. The client owns it.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_producer_fd(producer: Option<&OttlaProducer>) -> c_int {
    producer.map_or(-1, |it| it.signal.fd())
}

/// Makes the descriptor unreadable. Call this before the non-blocking calls. Accepts NULL.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_producer_clear_fd(producer: Option<&OttlaProducer>) {
    if let Some(producer) = producer {
        producer.signal.clear();
    }
}

fn close(producer: Option<&OttlaProducer>, timeout_ms: u64) -> Result<Task, OttlaError> {
    let producer = usable(producer)?;
    let client = producer.client.clone();
    producer.polls.leave_failures_to_callbacks();
    Task::new(&producer.signal, || async move {
        client.close(timeout(timeout_ms)).await
    })
}

/// Delivers the remaining records, aborts an open transaction and closes the connections. It returns
/// by the timeout, and reports failures as `ottla_producer_flush` does.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_producer_close(
    producer: Option<&OttlaProducer>,
    timeout_ms: u64,
) -> Option<Box<OttlaError>> {
    block(|| close(producer, timeout_ms))
}

/// Like `ottla_producer_close`, without blocking.
///
/// `operation`: output. Free it with `ottla_operation_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_producer_close_start(
    producer: Option<&OttlaProducer>,
    timeout_ms: u64,
    operation: Option<&mut MaybeUninit<Option<Box<OttlaOperation>>>>,
) -> Option<Box<OttlaError>> {
    start(operation, || close(producer, timeout_ms))
}

/// Frees a producer. Without `ottla_producer_close`, this blocks for up to five seconds to deliver
/// the remaining records, and can only log failures. Accepts NULL.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_producer_free(producer: Option<Box<OttlaProducer>>) {
    release(producer);
}
