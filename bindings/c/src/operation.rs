//! Calls that wait for the cluster. Each builds a [`Task`], which either blocks the caller or
//! becomes an operation that an event loop drives.

use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError, TryLockError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use ottla::client::{Blocking, Error};

use crate::error::{OttlaError, call, caught, release};
use crate::handles::{OttlaDelivery, OttlaJson, OttlaTransaction};
use crate::pointers::{fill, given};
use crate::signal::Signal;

/// The output of an operation. A field that the operation does not produce is zero. The caller
/// frees the objects. This struct never grows.
#[repr(C)]
#[derive(Default)]
pub struct OttlaResult {
    /// From `ottla_producer_send_start`.
    pub delivery: Option<Box<OttlaDelivery>>,
    /// From `ottla_producer_begin_start`.
    pub transaction: Option<Box<OttlaTransaction>>,
    /// From `ottla_admin_run_start`, `ottla_share_consumer_commit_start` and
    /// `ottla_consumer_committed_start`.
    pub json: Option<Box<OttlaJson>>,
    /// From the functions that look up a position, an offset or a partition count.
    pub offset: i64,
    /// From `ottla_transaction_commit_start`.
    pub committed: bool,
}

impl From<()> for OttlaResult {
    fn from((): ()) -> OttlaResult {
        OttlaResult::default()
    }
}

/// A call in progress, from a function whose name ends in `_start`.
pub struct OttlaOperation {
    stage: Mutex<Stage>,
    signal: Arc<Signal>,
}

enum Stage {
    Running(Running),
    Done(Result<OttlaResult, OttlaError>),
    Taken,
}

type Running = Pin<Box<dyn Future<Output = Result<OttlaResult, OttlaError>> + Send>>;

/// A call whose arguments are valid.
pub(crate) struct Task {
    future: Running,
    signal: Arc<Signal>,
}

impl Task {
    /// Calls `start`, unless this process is a fork of the client's.
    pub(crate) fn new<F, T>(
        signal: &Arc<Signal>,
        start: impl FnOnce() -> F,
    ) -> Result<Task, OttlaError>
    where
        F: Future<Output = Result<T, Error>> + Send + 'static,
        T: Into<OttlaResult>,
    {
        signal.check_process()?;
        let future = start();
        Ok(Task {
            future: Box::pin(async { Ok(future.await?.into()) }),
            signal: signal.clone(),
        })
    }

    /// Blocks until the call completes.
    pub(crate) fn wait(self) -> Result<OttlaResult, OttlaError> {
        self.future.wait()
    }
}

/// The body of a blocking function without output.
pub(crate) fn block(task: impl FnOnce() -> Result<Task, OttlaError>) -> Option<Box<OttlaError>> {
    call(|| task()?.wait().map(drop))
}

/// The body of a `_start` function.
pub(crate) fn start(
    place: Option<&mut MaybeUninit<Option<Box<OttlaOperation>>>>,
    task: impl FnOnce() -> Result<Task, OttlaError>,
) -> Option<Box<OttlaError>> {
    call(|| {
        fill(place, "the output pointer for the operation", || {
            let Task { future, signal } = task()?;
            let operation = OttlaOperation {
                stage: Mutex::new(Stage::Running(future)),
                signal,
            };
            if operation.advance() {
                // An event loop that only checks its operations after a wake must not miss this one.
                Waker::from(operation.signal.clone()).wake();
            }
            Ok(operation)
        })
    })
}

impl OttlaOperation {
    fn advance(&self) -> bool {
        let mut stage = match self.stage.try_lock() {
            Ok(stage) => stage,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => return false,
        };
        let Stage::Running(future) = &mut *stage else {
            return true;
        };
        let waker = Waker::from(self.signal.clone());
        *stage = match caught(|| Ok(future.as_mut().poll(&mut Context::from_waker(&waker)))) {
            Ok(Poll::Pending) => return false,
            Ok(Poll::Ready(result)) => Stage::Done(result),
            Err(panic) => Stage::Done(Err(panic)),
        };
        true
    }
}

/// Converts a timeout. A very long one, such as `OTTLA_FOREVER`, means no timeout.
pub(crate) fn timeout(ms: u64) -> Duration {
    const CENTURY_MS: u64 = 100 * 365 * 24 * 3_600_000;
    match ms {
        ..CENTURY_MS => Duration::from_millis(ms),
        _ => Duration::MAX,
    }
}

/// Advances an operation without blocking, and returns whether it has its result. After `false`, the
/// client's descriptor becomes readable when it is time to call this again. Returns `true` for NULL.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_operation_is_done(operation: Option<&OttlaOperation>) -> bool {
    operation.is_none_or(OttlaOperation::advance)
}

/// Takes the result of an operation, once. It blocks if the operation is not done.
///
/// `result`: optional output, which is zeroed after an error. With NULL, its objects are freed.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_operation_result(
    operation: Option<&OttlaOperation>,
    result: Option<&mut MaybeUninit<OttlaResult>>,
) -> Option<Box<OttlaError>> {
    call(|| {
        let place = result.map(|place| place.write(OttlaResult::default()));
        let operation = given(operation, "the operation")?;
        let mut stage = operation
            .stage
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let result = match std::mem::replace(&mut *stage, Stage::Taken) {
            Stage::Running(future) => {
                operation.signal.check_process()?;
                future.wait()
            }
            Stage::Done(result) => result,
            Stage::Taken => Err(Error::invalid("the operation's result was already taken").into()),
        }?;
        if let Some(place) = place {
            *place = result;
        }
        Ok(())
    })
}

/// Frees an operation, which stops waiting for it. A request that was already sent may still take
/// effect. Accepts NULL.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_operation_free(operation: Option<Box<OttlaOperation>>) {
    match operation {
        // It may hold a transaction, whose abort would take a lock inherited from the parent.
        Some(inherited) if inherited.signal.check_process().is_err() => std::mem::forget(inherited),
        own => release(own),
    }
}
