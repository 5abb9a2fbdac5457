//! Exponential backoff between the attempts of one operation, and the last cause.

use ottla_machine::Time;

use crate::config::Config;
use crate::error::Error;

/// Delays the next attempt after a failure.
#[derive(Clone, Debug, Default)]
pub(crate) struct Backoff {
    pub(crate) until: Time,
    pub(crate) failures: u32,
    /// The last failure since the last success.
    pub(crate) cause: Option<Error>,
}

impl Backoff {
    /// Starts the next delay. Reconnects already have jitter, so this has none.
    pub(crate) fn fail(&mut self, now: Time, config: &Config, cause: Error) {
        self.until = now.after_ms(config.backoff_ms(self.failures));
        self.failures = self.failures.saturating_add(1);
        self.cause = Some(cause);
    }

    pub(crate) fn reset(&mut self) {
        *self = Backoff::default();
    }

    /// The message of the last failure.
    pub(crate) fn reason(&self) -> Option<String> {
        self.cause.as_ref().map(Error::to_string)
    }
}
