//! Delivery callbacks. They run on the thread that asks for them, never on the client's.
//!
//! Invariant: a flush reports a failure until the record's callback is called, because an earlier
//! callback may block that thread until the process exits.

use std::ffi::c_void;
use std::mem::MaybeUninit;
use std::ptr::{from_ref, null};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, ThreadId};

use ottla::client::{Blocking, Delivery, Error, ErrorKind, Position};

use crate::error::{OttlaError, call};
use crate::handles::{OttlaDelivery, OttlaProducer};
use crate::operation::timeout;
use crate::pointers::given;
use crate::producer::usable;
use crate::records::OttlaPosition;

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

/// A record whose callback has yet to be called.
pub(crate) struct Report {
    delivery: Arc<Delivery>,
    callback: Callback,
}

/// A poll that is calling callbacks.
struct RunningPoll {
    thread: ThreadId,
    failed: Vec<Arc<Delivery>>,
}

/// The running polls of a producer. A callback may poll too, so the innermost of a thread is last.
#[derive(Default)]
pub(crate) struct RunningPolls(Mutex<Vec<RunningPoll>>);

impl RunningPolls {
    fn lock(&self) -> MutexGuard<'_, Vec<RunningPoll>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps a flush inside a callback from reporting the failures that the next callbacks will get.
    pub(crate) fn leave_failures_to_callbacks(&self) {
        let polls = self.lock();
        let own = polls
            .iter()
            .filter(|it| it.thread == thread::current().id());
        for delivery in own.flat_map(|poll| &poll.failed) {
            delivery.result();
        }
    }

    fn run_callbacks(&self, due: Vec<(Report, Result<Position, Error>)>) {
        if due.is_empty() {
            return;
        }
        let thread = thread::current().id();
        let failed = due.iter().filter(|(_, result)| result.is_err());
        let failed = failed.map(|(report, _)| report.delivery.clone()).collect();
        self.lock().push(RunningPoll { thread, failed });
        for (report, result) in due {
            if result.is_err() {
                // This counts the failure as reported.
                report.delivery.result();
            }
            report.callback.run(result);
        }
        let mut polls = self.lock();
        let innermost = polls.iter().rposition(|it| it.thread == thread);
        polls.remove(innermost.expect("only this poll removes its entry"));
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
        let report = Report {
            delivery: it.delivery.clone(),
            callback: Callback(callback, context),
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
