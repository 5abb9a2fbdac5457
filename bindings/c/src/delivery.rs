//! The results of single records.

use std::mem::MaybeUninit;

use ottla::client::{Blocking, Delivery};

use crate::error::{OttlaError, call, caught, release};
use crate::handles::OttlaDelivery;
use crate::operation::{OttlaOperation, Task, start, timeout};
use crate::pointers::given;
use crate::records::OttlaPosition;

/// Waits for the record's result, which ends the linger of its batch. After a timeout, the producer
/// still tries to deliver the record, and the caller may wait again.
///
/// `position`: optional output. Its offset is -1 if the broker recognized a retry but no longer knew
/// the offset.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_delivery_wait(
    delivery: Option<&OttlaDelivery>,
    timeout_ms: u64,
    position: Option<&mut MaybeUninit<OttlaPosition>>,
) -> Option<Box<OttlaError>> {
    call(|| {
        let OttlaDelivery { delivery, signal } = given(delivery, "the delivery")?;
        let stored = loop {
            if let Some(result) = delivery.result() {
                break result?;
            }
            signal.check_process()?;
            Delivery::done(delivery, timeout(timeout_ms)).wait()?;
        };
        let (partition, offset) = (stored.partition, stored.offset);
        position.map(|place| place.write(OttlaPosition { partition, offset }));
        Ok(())
    })
}

/// Waits without blocking until the record has a result. `ottla_delivery_wait` then returns that
/// result immediately.
///
/// `operation`: output. Free it with `ottla_operation_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_delivery_wait_start(
    delivery: Option<&OttlaDelivery>,
    timeout_ms: u64,
    operation: Option<&mut MaybeUninit<Option<Box<OttlaOperation>>>>,
) -> Option<Box<OttlaError>> {
    start(operation, || {
        let OttlaDelivery { delivery, signal } = given(delivery, "the delivery")?;
        let delivery = delivery.clone();
        Task::new(signal, || async move {
            delivery.done(timeout(timeout_ms)).await
        })
    })
}

/// Returns whether `ottla_delivery_wait` would return immediately.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_delivery_is_done(delivery: Option<&OttlaDelivery>) -> bool {
    caught(|| Ok(delivery.is_none_or(|it| it.delivery.is_done()))).unwrap_or(true)
}

/// Returns the number of the record's batch, or 0 for NULL. The records of a batch almost always
/// complete together, so an event loop needs only one operation per batch.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_delivery_batch(delivery: Option<&OttlaDelivery>) -> u64 {
    delivery.map_or(0, |it| it.delivery.batch())
}

/// Frees a delivery. This does not recall the record: if it fails, the next flush or close reports
/// that. Accepts NULL.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_delivery_free(delivery: Option<Box<OttlaDelivery>>) {
    release(delivery);
}
