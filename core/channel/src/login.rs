//! A channel's SASL login and re-authentication (KIP-368). The channel passes in its responses and
//! sends its requests.
//!
//! | state | event | next |
//! |---|---|---|
//! | no session | the connection is open and the credentials are ready | attempt |
//! | attempt | the exchange succeeds | session |
//! | session | a call is queued after 85 to 95 percent of the lifetime | held |
//! | held | no request is in flight | attempt |
//! | any | the connection closes | no session |
//!
//! An idle channel does not re-authenticate, because brokers accept SaslHandshake on an expired
//! session.

use std::fmt;
use std::time::Duration;

use ottla_machine::{Now, Rng, Time};
use ottla_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use ottla_protocol::{ApiKey, ErrorCode, Frame, Reader, ResponseHeader, request};
use ottla_sasl::{
    ClientExchange, ClientStep, Credentials, Mechanism, SaltedPasswordCache, SecretBytes,
};

use crate::call::{Failure, read_all};
use crate::limits;
use crate::versions::Versions;

/// The details of [`Failure::LoginRejected`] or [`Failure::UnsupportedMechanism`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginError {
    /// The mechanism that the channel tried.
    pub mechanism: Mechanism,
    /// The node's error message, or the channel's. Only `Display` escapes it.
    pub message: String,
    /// The mechanisms that the node has enabled.
    pub offered: Vec<String>,
}

impl fmt::Display for LoginError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SASL {} login failed: ", self.mechanism)?;
        for character in self.message.chars() {
            match character {
                '"' | '\'' => write!(f, "{character}")?,
                _ => write!(f, "{}", character.escape_debug())?,
            }
        }
        Ok(())
    }
}

#[derive(Clone, Copy, Debug)]
struct InFlight {
    correlation_id: i32,
    version: i16,
    sent_at: Time,
}

#[derive(Clone, Debug)]
struct Attempt {
    mechanism: Mechanism,
    exchange: ClientExchange,
    /// The API of the request that is in flight or due.
    key: ApiKey,
    /// The content of the next SaslAuthenticate request.
    message: SecretBytes,
    in_flight: Option<InFlight>,
    offered: Vec<String>,
    until: Time,
}

#[derive(Clone, Copy, Debug)]
struct Session {
    renew_at: Time,
    /// The node rejects a re-authentication before this time.
    not_before: Time,
    /// Each login admits calls once, so that even a very short session makes progress.
    is_new: bool,
}

/// The login state of a channel. The credentials are part of the channel's settings.
#[derive(Clone, Debug, Default)]
pub(crate) struct Login {
    attempt: Option<Attempt>,
    session: Option<Session>,
    held_since: Option<Time>,
    cache: SaltedPasswordCache,
    error: Option<LoginError>,
}

/// The channel's calls, as far as they matter for a re-authentication.
#[derive(Clone, Copy)]
pub(crate) struct Calls {
    /// Whether the channel would send a call now.
    pub are_due: bool,
    pub are_in_flight: bool,
}

impl Login {
    pub fn error(&self) -> Option<&LoginError> {
        self.error.as_ref()
    }

    /// Since when a re-authentication has held calls back. Their timeouts are paused meanwhile.
    pub fn held_since(&self) -> Option<Time> {
        self.held_since
    }

    /// When the attempt in progress times out.
    pub fn attempt_deadline(&self) -> Option<Time> {
        self.attempt.as_ref().map(|attempt| attempt.until)
    }

    pub fn extend_attempt(&mut self, by: Duration) {
        if let Some(attempt) = &mut self.attempt {
            attempt.until = attempt.until.after(by);
        }
    }

    pub fn deadline(&self, are_calls_in_flight: bool) -> Option<Time> {
        let is_pausing = self.held_since.is_some() && !are_calls_in_flight;
        let pause = self.session.filter(|_| is_pausing).map(|it| it.not_before);
        self.attempt_deadline().or(pause)
    }

    pub fn on_disconnected(&mut self) {
        (self.attempt, self.session, self.held_since) = (None, None, None);
    }

    /// Returns whether calls may be sent, and starts an attempt if one is needed.
    pub fn admit(
        &mut self,
        now: Now,
        credentials: &Credentials,
        calls: Calls,
        rng: &mut Rng,
    ) -> bool {
        if self.attempt.is_some() {
            return false;
        }
        if let Some(session) = &mut self.session {
            let is_valid = std::mem::take(&mut session.is_new) || now.mono < session.renew_at;
            if is_valid || !calls.are_due || !credentials.is_ready() {
                self.held_since = None;
                return is_valid;
            }
            self.held_since.get_or_insert(now.mono);
            if calls.are_in_flight || now.mono < session.not_before {
                return false;
            }
        }
        let started = ClientExchange::start(credentials, rng.next_16());
        self.attempt = started.map(|(exchange, message)| Attempt {
            mechanism: credentials.mechanism(),
            exchange,
            key: ApiKey::SaslHandshake,
            message,
            in_flight: None,
            offered: Vec::new(),
            until: now.mono.after_ms(limits::SETUP_TIMEOUT_MS),
        });
        false
    }

    /// Encodes the attempt's next request, if one is due.
    pub fn next_request(
        &mut self,
        now: Now,
        versions: &Versions,
        correlation_id: i32,
        client_id: &str,
    ) -> Result<Option<Frame>, Failure> {
        let Some(attempt) = self.attempt.as_mut().filter(|it| it.in_flight.is_none()) else {
            return Ok(None);
        };
        let (key, is_handshake) = (attempt.key, attempt.key == ApiKey::SaslHandshake);
        let Some(version) = versions.newest(key, &if is_handshake { 1..=1 } else { 0..=2 }) else {
            let why = format!("the node does not serve {key}; check that the listener uses SASL");
            return Err(self.reject(Failure::UnsupportedMechanism, &why));
        };
        let frame = request(key, version, correlation_id, Some(client_id), |w| {
            if is_handshake {
                let mechanism = attempt.mechanism.name().into();
                SaslHandshakeRequest { mechanism }.encode(w, version)
            } else {
                let auth_bytes = attempt.message.expose().into();
                SaslAuthenticateRequest { auth_bytes }.encode(w, version)
            }
        });
        attempt.in_flight = Some(InFlight {
            correlation_id,
            version,
            sent_at: now.mono,
        });
        frame
            .map(Some)
            .map_err(|_| self.reject(Failure::LoginRejected, "cannot encode the request"))
    }

    /// Handles a response that arrives during an attempt.
    pub fn on_response(&mut self, now: Now, frame: &[u8], rng: &mut Rng) -> Result<(), Failure> {
        let attempt = self.attempt.as_mut().ok_or(Failure::Malformed)?;
        let sent = attempt.in_flight.take().ok_or(Failure::Malformed)?;
        let mut reader = Reader::new(frame);
        let header_version = attempt.key.response_header_version(sent.version);
        let header = ResponseHeader::decode(&mut reader, header_version);
        if !header.is_ok_and(|it| it.correlation_id == sent.correlation_id) {
            return Err(Failure::Malformed);
        }
        let body = reader.rest();
        if attempt.key == ApiKey::SaslHandshake {
            let response = read_all(body, |r| SaslHandshakeResponse::decode(r, sent.version));
            let response = response.ok_or(Failure::Malformed)?;
            let offered = response.mechanisms.iter().take(limits::MAX_MECHANISMS);
            attempt.offered = offered.map(|name| shortened(name)).collect();
            attempt.key = ApiKey::SaslAuthenticate;
            if response.error_code == 0 {
                return Ok(());
            }
            let (failure, why) = handshake_error(response.error_code, &attempt.offered);
            return Err(self.reject(failure, &why));
        }
        let response = read_all(body, |r| SaslAuthenticateResponse::decode(r, sent.version));
        let response = response.ok_or(Failure::Malformed)?;
        if response.error_code != 0 {
            let name = error_name(response.error_code);
            let why = response.error_message.as_deref().unwrap_or(&name);
            return Err(self.reject(Failure::LoginRejected, why));
        }
        match attempt.exchange.step(&response.auth_bytes, &mut self.cache) {
            Ok(ClientStep::Send(message)) => attempt.message = message,
            Ok(ClientStep::Authenticated) => {
                self.start_session(now, sent.sent_at, response.session_lifetime_ms, rng);
            }
            Err(error) => return Err(self.reject(Failure::LoginRejected, &error.0)),
        }
        Ok(())
    }

    /// The lifetime counts from the last request, because the node cannot have started it earlier.
    fn start_session(&mut self, now: Now, sent_at: Time, lifetime_ms: i64, rng: &mut Rng) {
        let renew_at = if 0 < lifetime_ms {
            let permille = 850 + i128::from(rng.below(101));
            sent_at.after_ms((i128::from(lifetime_ms) * permille / 1000) as i64)
        } else {
            Time::NEVER
        };
        let not_before = match self.session {
            Some(_) => now.mono.after_ms(limits::MIN_REAUTH_INTERVAL_MS),
            None => now.mono,
        };
        self.session = Some(Session {
            renew_at,
            not_before,
            is_new: true,
        });
        (self.attempt, self.error) = (None, None);
    }

    fn reject(&mut self, failure: Failure, message: &str) -> Failure {
        self.error = self.attempt.take().map(|attempt| LoginError {
            mechanism: attempt.mechanism,
            message: shortened(message),
            offered: attempt.offered,
        });
        failure
    }
}

fn handshake_error(code: i16, offered: &[String]) -> (Failure, String) {
    let why = match ErrorCode::from_code(code) {
        Some(ErrorCode::UnsupportedSaslMechanism) => format!(
            "the listener has not enabled this mechanism; it offers [{}]",
            offered.join(", ")
        ),
        Some(ErrorCode::IllegalSaslState) => {
            "the listener does not expect a login; check that it uses SASL".to_owned()
        }
        _ => return (Failure::LoginRejected, error_name(code)),
    };
    (Failure::UnsupportedMechanism, why)
}

fn error_name(code: i16) -> String {
    ErrorCode::from_code(code).map_or_else(|| format!("error code {code}"), |it| it.to_string())
}

fn shortened(text: &str) -> String {
    text.chars().take(limits::MAX_LOGIN_ERROR_CHARS).collect()
}
