//! Runs blocking work, such as a call to a Schema Registry, without blocking an executor.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::mpsc;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Poll, Waker};

use ottla_client::Error;

/// Runs `work` on a new thread. The future works on any executor, and dropping it does not stop
/// the work. It fails only if the system has no thread to spare.
pub async fn offload<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    let (sender, receiver) = mpsc::channel();
    let waiting = Arc::new(Mutex::new(Waker::noop().clone()));
    let shared = waiting.clone();
    let thread = std::thread::Builder::new().name("ottla-offload".into());
    let started = thread.spawn(move || {
        if sender.send(catch_unwind(AssertUnwindSafe(work))).is_ok() {
            let waker = shared.lock().unwrap_or_else(PoisonError::into_inner);
            waker.wake_by_ref();
        }
    });
    started.map_err(|why| Error::invalid(format!("cannot start a thread: {why}")))?;
    poll_fn(move |context| {
        *waiting.lock().unwrap_or_else(PoisonError::into_inner) = context.waker().clone();
        match receiver.try_recv() {
            Ok(result) => Poll::Ready(Ok(result.unwrap_or_else(|panic| resume_unwind(panic)))),
            Err(_) => Poll::Pending,
        }
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::time::Duration;

    use ottla_client::Blocking;

    use super::*;

    #[test]
    fn caller_continues_while_the_work_blocks() {
        let (sender, receiver) = mpsc::channel();
        let mut result = pin!(offload(move || receiver.recv().unwrap()));
        assert!(Blocking::wait_for(result.as_mut(), Duration::ZERO).is_pending());
        sender.send(7).unwrap();
        assert_eq!(result.wait().unwrap(), 7);
    }
}
