//! Repeats a step against a cluster until it has a result, through failovers and interruptions.

use std::time::{Duration, Instant};

use ottla_client::{Admin, Error, ErrorKind, Recovery};

use super::schedule::{METADATA_LAG, Progress};

/// The pause between steps doubles between these bounds, so that short work ends promptly.
const MIN_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_millis(800);

/// On a large cluster, the pause is this many times as long as a step, to spare the brokers.
const PAUSE_PER_STEP: u32 = 3;
const MAX_SLOW_PAUSE: Duration = Duration::from_secs(5);

/// How long steps may keep failing with temporary errors.
const MAX_OUTAGE: Duration = Duration::from_secs(300);

/// Receives the events of a long operation, and can interrupt it.
pub trait Observer {
    /// Called after each look at the moves.
    fn on_progress(&self, progress: &Progress);

    /// Reports a problem that does not stop the operation. The same one can come many times.
    fn on_warning(&self, warning: &str);

    /// Blocks for `duration`. Returns false to end the operation with an error.
    fn sleep(&self, duration: Duration) -> bool;
}

/// A cluster, and the observer of the blocking operations on it.
#[derive(Clone, Copy)]
pub struct Session<'a> {
    /// The cluster's admin client.
    pub admin: &'a Admin,
    /// The observer.
    pub observer: &'a dyn Observer,
}

impl Session<'_> {
    /// Calls `step` with the elapsed time until it returns a value or a permanent error.
    pub(super) fn poll<T>(
        self,
        mut step: impl FnMut(Duration) -> Result<Option<T>, Error>,
    ) -> Result<T, Error> {
        let (start, mut pause) = (Instant::now(), MIN_PAUSE);
        let mut last_success = start;
        loop {
            let started = Instant::now();
            match step(start.elapsed()) {
                Ok(Some(value)) => return Ok(value),
                Ok(None) => last_success = Instant::now(),
                Err(error) if is_temporary(&error) && last_success.elapsed() < MAX_OUTAGE => {
                    self.observer.on_warning(&format!("{error}; retrying"));
                }
                Err(error) => return Err(error),
            }
            let spare = (started.elapsed() * PAUSE_PER_STEP).min(MAX_SLOW_PAUSE);
            if !self.observer.sleep(pause.max(spare)) {
                return Err(Error::new(ErrorKind::Stopped, "interrupted"));
            }
            pause = (pause * 2).min(MAX_PAUSE);
        }
    }

    /// Calls `step` until it succeeds or fails permanently.
    pub(super) fn retry<T>(self, mut step: impl FnMut() -> Result<T, Error>) -> Result<T, Error> {
        self.poll(|_| step().map(Some))
    }

    /// Like `retry`, for only as long as the cluster needs to notice a failed broker.
    pub(super) fn retry_briefly<T>(
        self,
        mut step: impl FnMut() -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.poll(|elapsed| match step() {
            Err(error) if elapsed < METADATA_LAG => Err(error),
            result => Ok(Some(result)),
        })?
    }

    /// Waits for a change to reach the brokers' metadata. Returns whether it has.
    pub(super) fn settle(
        self,
        mut is_visible: impl FnMut() -> Result<bool, Error>,
    ) -> Result<bool, Error> {
        self.poll(|elapsed| {
            let is_visible = is_visible()?;
            Ok((is_visible || METADATA_LAG <= elapsed).then_some(is_visible))
        })
    }
}

/// The client rejects a call to a broker that has stopped since the last look at the metadata as
/// invalid. This makes that error a temporary one.
pub(super) fn from_broker(error: Error) -> Error {
    match error.kind() {
        ErrorKind::Invalid => Error::new(ErrorKind::Network, error.message()),
        _ => error,
    }
}

fn is_temporary(error: &Error) -> bool {
    error.recovery() == Recovery::Retry
        || matches!(error.kind(), ErrorKind::Network | ErrorKind::TimedOut)
}
