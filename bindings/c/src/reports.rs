//! Delivery callbacks. They run on the thread that asks for them, never on the client's.

use std::ffi::c_void;
use std::mem::MaybeUninit;
use std::ptr::{from_ref, null};
use std::sync::Arc;

use ottla::client::{Blocking, Error, ErrorKind, Position};

use crate::error::{OttlaError, call};
use crate::handles::{OttlaDelivery, OttlaProducer};
use crate::operation::timeout;
use crate::pointers::given;
use crate::producer::usable;
use crate::records::OttlaPosition;
use crate::running_polls::Report;

/// Receives the result of a record: either `error` or `position` is NULL. Both are valid until it
/// returns. It may use the producer, but it must not unwind.
pub type OttlaDeliveryCallback = Option<
    unsafe extern "C" fn(
        context: *mut c_void,
        error: *const OttlaError,
        position: *const OttlaPosition,
    ),
>;

/// A callback with its context.
struct Callback(OttlaDeliveryCallback, *mut c_void);

// SAFETY: the C caller guarantees that the thread that polls the producer may use the context.
unsafe impl Send for Callback {}

impl Callback {
    fn run(self, result: Result<Position, Error>) {
        let result = result.map_err(OttlaError::from).map(|it| OttlaPosition {
            partition: it.partition,
            offset: it.offset,
        });
        let error = result.as_ref().err().map_or(null(), from_ref);
        if let Some(callback) = self.0 {
            // SAFETY: the C caller guarantees that the context is valid until this call.
            unsafe { callback(self.1, error, result.as_ref().map_or(null(), from_ref)) };
        }
    }
}

/// Makes `ottla_producer_poll` call `callback` once, when this producer's record has its result.
/// The delivery may be freed right away. Flushing and closing report no failure that a callback got.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ottla_producer_on_delivery(
    producer: Option<&OttlaProducer>,
    delivery: Option<&OttlaDelivery>,
    callback: OttlaDeliveryCallback,
    context: *mut c_void,
) -> Option<Box<OttlaError>> {
    call(|| {
        let (producer, it) = (usable(producer)?, given(delivery, "the delivery")?);
        given(callback, "the callback")?;
        if !Arc::ptr_eq(&producer.signal, &it.signal) {
            return Err(OttlaError::invalid(
                "the delivery is from another producer".into(),
            ));
        }
        let callback = Callback(callback, context);
        let report = Report {
            delivery: it.delivery.clone(),
            callback: Box::new(move |result| callback.run(result)),
        };
        Ok(producer.reports.observe(&it.delivery, report)?)
    })
}

/// Runs the delivery callbacks that are due on this thread, in the order of each partition. If
/// there are none, it waits for up to `timeout_ms`. Call it once more after `ottla_producer_close`,
/// which gives every record its result.
///
/// `count`: optional output, the number of callbacks that have run.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_producer_poll(
    producer: Option<&OttlaProducer>,
    timeout_ms: u64,
    count: Option<&mut MaybeUninit<usize>>,
) -> Option<Box<OttlaError>> {
    let mut ran = 0;
    let error = call(|| {
        let producer = usable(producer)?;
        let reports = &producer.reports;
        if 0 < timeout_ms
            && let Err(error) = reports.ready_within(timeout(timeout_ms)).wait()
            && error.kind() != ErrorKind::TimedOut
        {
            return Err(error.into());
        }
        let due = reports.take();
        ran = due.len();
        // A callback may free the producer.
        Arc::clone(&producer.polls).run_callbacks(due);
        Ok(())
    });
    count.map(|place| place.write(ran));
    error
}
