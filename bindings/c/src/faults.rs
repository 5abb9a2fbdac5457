//! Injects request and disk faults.

use std::time::Duration;

use crate::broker::{OttlaBroker, with};
use crate::error::OttlaError;
use crate::pointers::{Growing, Text, filled};

/// Selects the requests that a fault applies to.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct OttlaRequests {
    /// `sizeof(OttlaRequests)`.
    pub size: usize,
    /// Only requests for this topic. NULL means any topic.
    pub topic: Text,
    /// Only requests with this `client.id`. NULL means any client.
    pub client_id: Text,
    /// The number of requests, counted per node. 0 means all requests until `ottla_heal`.
    pub times: u32,
}

// SAFETY: it is repr(C), starts with its size, and holds only integers and nullable pointers.
unsafe impl Growing for OttlaRequests {
    const NAME: &'static str = "OttlaRequests";
}

/// # Safety
///
/// See [`filled`].
unsafe fn requests(which: *const OttlaRequests) -> Result<ottla::Requests, OttlaError> {
    // SAFETY: guaranteed by this function's caller.
    let which = unsafe { filled(which) }?;
    let mut requests = match which.times {
        0 => ottla::Requests::all(),
        times => ottla::Requests::next(times),
    };
    if let Some(topic) = which.topic.read_optional("the topic")? {
        requests = requests.topic(topic);
    }
    if let Some(id) = which.client_id.read_optional("the client id")? {
        requests = requests.client_id(id);
    }
    Ok(requests)
}

/// Responds to requests with an error instead of handling them.
///
/// `api`: a Kafka API name such as `Produce`, or `*` for all.
/// `error`: a Kafka error name such as `NOT_LEADER_OR_FOLLOWER`.
/// `which`: NULL for all requests until `ottla_heal`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ottla_refuse(
    broker: Option<&OttlaBroker>,
    api: Text,
    error: Text,
    which: *const OttlaRequests,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| {
        // SAFETY: the C caller guarantees that its pointers are valid.
        let requests = unsafe { requests(which) }?;
        Ok(broker.refuse(api.read("the API")?, error.read("the error")?, requests)?)
    })
}

/// Delays requests before handling them. See `ottla_refuse` for `api` and `which`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ottla_delay(
    broker: Option<&OttlaBroker>,
    api: Text,
    by_ms: u64,
    which: *const OttlaRequests,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| {
        // SAFETY: the C caller guarantees that its pointers are valid.
        let requests = unsafe { requests(which) }?;
        Ok(broker.delay(api.read("the API")?, Duration::from_millis(by_ms), requests)?)
    })
}

/// Handles requests, then closes the connection instead of responding. See `ottla_refuse` for `api`
/// and `which`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ottla_lose_answer(
    broker: Option<&OttlaBroker>,
    api: Text,
    which: *const OttlaRequests,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| {
        // SAFETY: the C caller guarantees that its pointers are valid.
        let requests = unsafe { requests(which) }?;
        Ok(broker.lose_answer(api.read("the API")?, requests)?)
    })
}

/// Closes the connections of clients with this `client.id`. They can reconnect.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_disconnect(
    broker: Option<&OttlaBroker>,
    client_id: Text,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| {
        Ok(broker.disconnect(client_id.read("the client id")?)?)
    })
}

/// Freezes the broker until `ottla_resume`. Connections stay open but get no responses.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_pause(broker: Option<&OttlaBroker>) -> Option<Box<OttlaError>> {
    with(broker, |broker| Ok(broker.pause()?))
}

/// Resumes a paused broker.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_resume(broker: Option<&OttlaBroker>) -> Option<Box<OttlaError>> {
    with(broker, |broker| Ok(broker.resume()?))
}

/// Fills the disk until `ottla_heal`. Topics can still be created and deleted.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_disk_full(broker: Option<&OttlaBroker>) -> Option<Box<OttlaError>> {
    with(broker, |broker| Ok(broker.disk_full()?))
}

/// Makes every request to the object store in memory fail until `ottla_heal`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_store_outage(broker: Option<&OttlaBroker>) -> Option<Box<OttlaError>> {
    with(broker, |broker| Ok(broker.store_outage()?))
}

/// Adds latency to every sync and every uncached read until `ottla_heal`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_slow_disk(
    broker: Option<&OttlaBroker>,
    by_ms: u64,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| {
        Ok(broker.slow_disk(Duration::from_millis(by_ms))?)
    })
}

/// Clears all faults.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_heal(broker: Option<&OttlaBroker>) -> Option<Box<OttlaError>> {
    with(broker, |broker| Ok(broker.heal()?))
}
