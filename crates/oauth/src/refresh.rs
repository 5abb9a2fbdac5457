//! When to refresh a token, and when to retry a failed fetch. Time and randomness are arguments.

use crate::error::Error;

/// The shortest time between two refreshes, so that a token about to expire causes no busy loop.
const MIN_DELAY_MS: i64 = 100;

/// The time until the next refresh if the token has already expired, as in Kafka.
const EXPIRED_DELAY_MS: i64 = 10_000;

/// The `sasl.login.refresh.*` settings. The default has Kafka's values.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RefreshSettings {
    /// `window.factor`: the part of a token's lifetime after which it is refreshed.
    pub window_factor: f64,
    /// `window.jitter`: the largest random addition to the factor.
    pub window_jitter: f64,
    /// `min.period.seconds`: the shortest time until a refresh.
    pub min_period_seconds: u32,
    /// `buffer.seconds`: how long before the expiry a refresh is due at the latest.
    pub buffer_seconds: u32,
}

impl Default for RefreshSettings {
    fn default() -> RefreshSettings {
        RefreshSettings {
            window_factor: 0.8,
            window_jitter: 0.05,
            min_period_seconds: 60,
            buffer_seconds: 300,
        }
    }
}

impl RefreshSettings {
    /// Checks Kafka's ranges.
    pub fn validate(&self) -> Result<(), Error> {
        let ranges = [
            ("window.factor", self.window_factor, 0.5, 1.0),
            ("window.jitter", self.window_jitter, 0.0, 0.25),
            (
                "min.period.seconds",
                self.min_period_seconds.into(),
                0.0,
                900.0,
            ),
            ("buffer.seconds", self.buffer_seconds.into(), 0.0, 3600.0),
        ];
        for (name, value, min, max) in ranges {
            if !(min..=max).contains(&value) {
                return Err(Error::fatal(format!(
                    "sasl.login.refresh.{name} is {value}; it must be from {min} to {max}"
                )));
            }
        }
        Ok(())
    }

    /// The time from now until the refresh of a token that has just been fetched. The minimum
    /// period and the buffer apply only if the lifetime can hold both.
    pub fn delay_ms(&self, now_ms: i64, expires_at_ms: Option<i64>, random: u64) -> i64 {
        let min_period_ms = i64::from(self.min_period_seconds) * 1000;
        let buffer_ms = i64::from(self.buffer_seconds) * 1000;
        let lifetime_ms = match expires_at_ms.map(|at| at.saturating_sub(now_ms)) {
            None => return min_period_ms.max(EXPIRED_DELAY_MS),
            Some(..=0) => return EXPIRED_DELAY_MS,
            Some(lifetime_ms) => lifetime_ms,
        };
        let jitter = self.window_jitter * (random as f64 / u64::MAX as f64);
        let proposed_ms = (lifetime_ms as f64 * (self.window_factor + jitter).min(1.0)) as i64;
        let delay_ms = match min_period_ms + buffer_ms <= lifetime_ms {
            true => proposed_ms.clamp(min_period_ms, lifetime_ms - buffer_ms),
            false => proposed_ms,
        };
        delay_ms.max(MIN_DELAY_MS)
    }
}

/// The time until the next attempt after `failures` consecutive failed fetches. It starts at
/// `backoff_ms` and doubles up to `max_ms`; Kafka's defaults for these are 100 and 10,000.
pub fn retry_backoff_ms(failures: u32, backoff_ms: i64, max_ms: i64) -> i64 {
    let factor = 1 << failures.saturating_sub(1).min(32);
    backoff_ms.saturating_mul(factor).min(max_ms).max(1)
}
