//! Decides when the client needs a new OAuth token. The owner fetches it, outside the turns.
//!
//! | state | event | next |
//! |---|---|---|
//! | idle | the refresh is due, the token has expired, or a broker has rejected it | requested |
//! | requested | a valid token | idle until the refresh time that came with it |
//! | requested | a failure, or no result within `request.timeout.ms` | idle for a backoff |
//!
//! A failure only logs a warning while the last token is valid. Without a valid token, connections
//! wait for the first few attempts, and then fail with the provider's error.

use std::collections::BTreeMap;

use ottla_machine::Time;
use ottla_sasl::{BearerToken, Secret, unverified_expiry_ms};

use crate::context::Context;
use crate::error::Error;
use crate::limits::{AUTHENTICATION_ATTEMPTS, MAX_DENIAL_BACKOFF_MS, TOKEN_BACKOFF_MS};

/// An OAuth access token for SASL/OAUTHBEARER. `Debug` does not print it.
#[derive(Clone, Debug)]
pub struct Token {
    value: Secret,
    expires_at_ms: Option<i64>,
    extensions: BTreeMap<String, Secret>,
}

impl Token {
    /// A token that expires at its `exp` claim, if it is a JWT. A token with an unknown expiry is
    /// replaced every minute.
    pub fn new(value: &str) -> Token {
        Token {
            value: value.trim().into(),
            expires_at_ms: unverified_expiry_ms(value.trim()),
            extensions: BTreeMap::new(),
        }
    }

    /// Sets the expiry, in milliseconds since the epoch. A value that is a thousand times too large
    /// is corrected. It results if a provider returns milliseconds where seconds are expected, as
    /// the AWS MSK signer does.
    pub fn expires_at_ms(mut self, ms: i64) -> Token {
        // The years 2001 to 2286 in microseconds. The year 9999, which means never, is below them.
        const MICROSECONDS: std::ops::Range<i64> = 10_i64.pow(15)..10_i64.pow(16);
        let is_microseconds = MICROSECONDS.contains(&ms);
        self.expires_at_ms = Some(if is_microseconds { ms / 1000 } else { ms });
        self
    }

    /// The expiry, in milliseconds since the epoch, if it is known.
    pub fn expiry_ms(&self) -> Option<i64> {
        self.expires_at_ms
    }

    /// Adds a SASL extension (KIP-342).
    pub fn extension(mut self, name: &str, value: &str) -> Token {
        self.extensions.insert(name.into(), value.into());
        self
    }
}

#[derive(Debug, Default)]
pub(crate) struct Tokens {
    /// Whether the owner has yet to learn that it should fetch a token.
    pub(crate) is_wanted: bool,
    /// The owner's result and the delay until the refresh, until the next turn.
    pub(crate) arrived: Option<(Result<Token, String>, i64)>,
    last: Option<BearerToken>,
    /// Until when the last token is valid on the wall clock, or `None` if it is not.
    valid_until_ms: Option<i64>,
    is_requested: bool,
    /// The time of the next request, or the timeout of the current one.
    due: Time,
    failures: u32,
}

impl Tokens {
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>, wall_ms: i64) {
        // The monotonic clock may stand still while the process is suspended.
        let has_expired = self.valid_until_ms.take_if(|at| *at <= wall_ms).is_some();
        if has_expired {
            cx.cluster.set_token(None, None);
        }
        let is_rejected = cx.cluster.network.take_login_rejection() && self.last.is_some();
        if (has_expired || is_rejected && self.failures == 0) && !self.is_requested {
            self.due = cx.now;
        }
        let timeout_ms = cx.config.request_timeout_ms;
        if let Some((result, refresh_ms)) = self.arrived.take() {
            match result.and_then(|token| self.accept(cx, token, wall_ms)) {
                Ok(()) => self.due = cx.now.after_ms(refresh_ms),
                Err(why) => self.fail(cx, &why, false),
            }
            self.is_requested = false;
        } else if self.is_requested && self.due <= cx.now {
            let why =
                format!("the provider did not return within {timeout_ms} ms (request.timeout.ms)");
            self.fail(cx, &why, true);
            self.is_requested = false;
        }
        if cx.is_due(self.due) {
            (self.is_wanted, self.is_requested) = (true, true);
            self.due = cx.now.after_ms(timeout_ms);
            cx.is_due(self.due);
        }
    }

    fn accept(&mut self, cx: &mut Context<'_>, token: Token, wall_ms: i64) -> Result<(), String> {
        if let Some(at) = token.expires_at_ms.filter(|at| *at <= wall_ms) {
            return Err(format!(
                "the token expired {} s ago; check the unit of its expiry and this host's clock",
                wall_ms.saturating_sub(at) / 1000
            ));
        }
        let mut extensions = cx.config.security.extensions.clone();
        extensions.extend(token.extensions);
        let bearer = BearerToken::new(token.value, extensions).map_err(|why| why.0)?;
        cx.cluster.set_token(Some(bearer.clone()), None);
        (self.last, self.failures) = (Some(bearer), 0);
        self.valid_until_ms = Some(token.expires_at_ms.unwrap_or(i64::MAX));
        Ok(())
    }

    fn fail(&mut self, cx: &mut Context<'_>, why: &str, has_timed_out: bool) {
        let backoff_ms = TOKEN_BACKOFF_MS << self.failures.min(10);
        self.due = cx.now.after_ms(backoff_ms.min(MAX_DENIAL_BACKOFF_MS));
        self.failures = self.failures.saturating_add(1);
        let why = why.replace(char::is_control, " ");
        let message = format!("cannot get an OAuth token: {why}");
        cx.warn(message.clone());
        let is_persistent = has_timed_out || AUTHENTICATION_ATTEMPTS <= self.failures;
        if is_persistent && self.valid_until_ms.is_none() {
            // An open connection then fails its re-authentication, instead of waiting for a token.
            let error = Error::authentication(None, message);
            cx.cluster.set_token(self.last.clone(), Some(error));
        }
    }
}
