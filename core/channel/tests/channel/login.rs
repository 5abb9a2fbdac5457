//! Tests logins, re-authentication and throttling against the server side of `ottla-sasl`.

use std::collections::VecDeque;

use bytes::Bytes;
use ottla_channel::{Channel, ChannelSettings, Completed, ConnectionIds, Failure, limits};
use ottla_machine::{
    CloseReason, Effect, Effects, Endpoint, Now, Part, Rng, Time, TlsFailure, Transport,
};
use ottla_protocol::messages::api_versions_response::ApiVersion;
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, ErrorCode, Reader, RequestHeader, Writer, response};
use ottla_sasl::*;

use crate::{Beat, Nobody, beat};

const SCRAM: Mechanism = Mechanism::Scram(ScramMechanism::Sha256);

struct Store;

impl CredentialStore for Store {
    fn decoy_key(&self) -> &[u8] {
        b"decoy"
    }

    fn plain_password(&self, _: &str) -> Option<Secret> {
        Some("good".into())
    }

    fn scram_credential(&self, mechanism: ScramMechanism, _: &str) -> Option<ScramCredential> {
        Some(ScramCredential::from_password(
            mechanism,
            &"good".into(),
            b"salt",
            4096,
        ))
    }

    fn validate_bearer_token(&self, token: &str, _: i64) -> Result<ValidToken, JwtError> {
        let valid = ValidToken {
            subject: "alice".to_owned(),
            scopes: Vec::new(),
            expires_at_ms: i64::MAX,
        };
        (token == "good").then_some(valid).ok_or(JwtError::Expired)
    }
}

fn credentials(mechanism: Mechanism, secret: &str) -> Credentials {
    let token = BearerToken::new(secret.into(), Default::default()).ok();
    Credentials::password(mechanism, "alice", secret.into())
        .unwrap_or(Credentials::OAuthBearer(token))
}

/// A channel with a node that logs its requests: `H` for a handshake, `A` for SaslAuthenticate, and
/// the generation of each heartbeat.
struct Fixture {
    channel: Channel<Beat>,
    ids: ConnectionIds,
    now: Now,
    completed: Vec<Completed<Beat>>,
    requests: VecDeque<Bytes>,
    log: String,
    first_messages: Vec<Vec<u8>>,
    exchange: Option<ServerExchange>,
    is_authenticated: bool,
    is_paused: bool,
    offered: Vec<Mechanism>,
    lifetime_ms: i64,
}

impl Fixture {
    fn new(credentials: Credentials, lifetime_ms: i64) -> Fixture {
        let settings = ChannelSettings {
            to: Endpoint {
                host: "there".into(),
                port: 9092,
            },
            client_id: "here".into(),
            software_version: "1".into(),
            pipelined: true,
            transport: Transport::Tls(3),
            login: Some(credentials),
        };
        Fixture {
            channel: Channel::new(settings, Rng::new([7; 32])),
            ids: ConnectionIds::default(),
            now: Now::default(),
            completed: Vec::new(),
            requests: VecDeque::new(),
            log: String::new(),
            first_messages: Vec::new(),
            exchange: None,
            is_authenticated: false,
            is_paused: false,
            offered: Mechanism::ALL.to_vec(),
            lifetime_ms,
        }
    }

    /// Makes calls at this time, runs until both sides are idle, and returns the node's new log.
    fn at(&mut self, ms: i64, calls: &[i32]) -> String {
        self.now.mono = Time::ZERO.after_ms(ms);
        for call in calls {
            self.channel
                .call(self.now, beat(*call), &mut self.completed);
        }
        loop {
            let mut fx = Effects::<Nobody>::new();
            self.channel
                .poll(self.now, &mut self.ids, &mut fx, &mut self.completed);
            let mut is_idle = true;
            for effect in fx.drain() {
                is_idle = false;
                self.perform(effect);
            }
            if let Some(request) = self.requests.pop_front_if(|_| !self.is_paused) {
                let (conn, bytes) = (self.channel.conn().unwrap(), self.serve(&request));
                self.channel
                    .on_received(self.now, conn, bytes, &mut fx, &mut self.completed);
            } else if is_idle {
                assert!(self.channel.deadline().is_none_or(|it| self.now.mono < it));
                return std::mem::take(&mut self.log);
            }
        }
    }

    fn perform(&mut self, effect: Effect<Nobody>) {
        match effect {
            Effect::Connect(conn, _, transport) => {
                assert_eq!(transport, Transport::Tls(3));
                self.is_authenticated = false;
                self.channel.on_opened(self.now, conn);
            }
            Effect::Send(_, parts) => match parts.0.first() {
                Some(Part::Bytes(bytes)) => self.requests.push_back(bytes.slice(4..)),
                _ => panic!("a request is in memory"),
            },
            Effect::Close(..) => self.requests.clear(),
            _ => {}
        }
    }

    fn serve(&mut self, frame: &[u8]) -> Bytes {
        let mut r = Reader::new(frame);
        let header = RequestHeader::read(&mut r).unwrap();
        let version = header.request_api_version;
        let keys = [
            ApiKey::ApiVersions,
            ApiKey::SaslHandshake,
            ApiKey::SaslAuthenticate,
            ApiKey::Heartbeat,
        ];
        let key = *keys
            .iter()
            .find(|it| it.code() == header.request_api_key)
            .unwrap();
        let body = |w: &mut Writer| match key {
            ApiKey::ApiVersions => {
                let api_keys = keys.map(|key| ApiVersion {
                    api_key: key.code(),
                    min_version: 0,
                    max_version: 2,
                });
                let api_keys = api_keys.to_vec();
                ApiVersionsResponse {
                    api_keys,
                    ..Default::default()
                }
                .encode(w, version)
            }
            ApiKey::SaslHandshake => {
                let request = SaslHandshakeRequest::decode(&mut r, version).unwrap();
                assert_eq!(version, 1);
                self.handshake(&request.mechanism).encode(w, version)
            }
            ApiKey::SaslAuthenticate => {
                let request = SaslAuthenticateRequest::decode(&mut r, version).unwrap();
                self.authenticate(&request.auth_bytes).encode(w, version)
            }
            _ => {
                assert!(self.is_authenticated, "a call needs a session");
                let request = HeartbeatRequest::decode(&mut r, version).unwrap();
                self.log += &request.generation_id.to_string();
                HeartbeatResponse::default().encode(w, version)
            }
        };
        response(key, version, header.correlation_id, body)
            .unwrap()
            .bytes
    }

    fn handshake(&mut self, name: &str) -> SaslHandshakeResponse<'static> {
        assert!(
            self.requests.is_empty(),
            "nothing is pipelined with a login"
        );
        self.log.push('H');
        self.is_authenticated = false;
        let mechanism = Mechanism::from_name(name).filter(|it| self.offered.contains(it));
        self.exchange = mechanism.map(|it| ServerExchange::new(it, [1; 16]));
        SaslHandshakeResponse {
            error_code: mechanism.map_or(ErrorCode::UnsupportedSaslMechanism.code(), |_| 0),
            mechanisms: self.offered.iter().map(|it| it.name().into()).collect(),
        }
    }

    fn authenticate(&mut self, message: &[u8]) -> SaslAuthenticateResponse<'static> {
        if self.log.ends_with('H') {
            self.first_messages.push(message.to_vec());
        }
        self.log.push('A');
        let mut response = SaslAuthenticateResponse::default();
        match self.exchange.as_mut().unwrap().step(message, &Store, 0) {
            ServerStep::Challenge(bytes) | ServerStep::Rejecting(bytes, _) => {
                response.auth_bytes = bytes.into();
            }
            ServerStep::Authenticated(bytes, _) => {
                self.is_authenticated = true;
                (response.auth_bytes, response.session_lifetime_ms) =
                    (bytes.into(), self.lifetime_ms);
            }
            ServerStep::Failed(_) => {
                response.error_code = ErrorCode::SaslAuthenticationFailed.code();
                response.error_message = Some("no\nentry".into());
            }
        }
        response
    }

    fn failures(&mut self) -> Vec<Failure> {
        let completed = self.completed.drain(..);
        completed.filter_map(|it| it.result.err()).collect()
    }
}

#[test]
fn login_precedes_calls_and_a_rejection_fails_them() {
    for (mechanism, log) in Mechanism::ALL
        .into_iter()
        .zip(["HA23", "HAA23", "HAA23", "HA23"])
    {
        let mut it = Fixture::new(credentials(mechanism, "bad"), 0);
        it.at(0, &[1]);
        assert!(!it.completed[0].was_sent && it.channel.conn().is_none());
        assert_eq!(it.failures(), [Failure::LoginRejected]);
        let error = it.channel.login_error().unwrap().to_string();
        assert_eq!(error, format!("SASL {mechanism} login failed: no\\nentry"));
        it.channel.set_credentials(credentials(mechanism, "good"));
        assert_eq!(it.at(100, &[2, 3]), log);
        assert_eq!(it.at(1 << 40, &[4]), "4");
        assert!(it.failures().is_empty() && it.channel.login_error().is_none());
    }
}

#[test]
fn unsupported_mechanism_reports_the_offered_ones() {
    let mut it = Fixture::new(credentials(SCRAM, "good"), 0);
    it.offered = vec![Mechanism::Plain];
    assert_eq!(it.at(0, &[1]), "H");
    assert_eq!(it.failures(), [Failure::UnsupportedMechanism]);
    assert_eq!(it.channel.login_error().unwrap().offered, ["PLAIN"]);
}

#[test]
fn reauthentication_waits_for_calls_in_flight_and_pauses_timeouts() {
    let mut it = Fixture::new(credentials(SCRAM, "good"), 2000);
    assert_eq!(it.at(0, &[1]), "HAA1");
    it.is_paused = true;
    it.at(1699, &[2]);
    it.at(1900, &[3, 4]);
    assert_eq!(it.requests.len(), 1);
    // The node responds to the call in flight, and then stalls beyond the calls' timeout.
    let (request, conn) = (it.requests.pop_front().unwrap(), it.channel.conn().unwrap());
    let (bytes, mut fx) = (it.serve(&request), Effects::<Nobody>::new());
    it.channel
        .on_received(it.now, conn, bytes, &mut fx, &mut it.completed);
    assert_eq!(it.at(2000, &[]) + &it.at(5000, &[5]), "2");
    it.is_paused = false;
    assert_eq!(it.at(6000, &[]), "HAA345");
    assert_eq!((it.completed.len(), it.failures()), (5, vec![]));
    assert_eq!(it.channel.conn(), Some(conn));
    assert_ne!(it.first_messages[0], it.first_messages[1], "nonces differ");
}

#[test]
fn short_sessions_make_progress_at_most_once_a_second() {
    let mut it = Fixture::new(credentials(Mechanism::Plain, "good"), 1);
    assert_eq!(it.at(0, &[1]), "HA1");
    assert_eq!(it.at(10, &[2]), "HA2");
    assert_eq!(it.at(10, &[3]), "");
    assert_eq!(it.channel.deadline(), Some(Time::ZERO.after_ms(1010)));
    assert_eq!(it.at(1010, &[]), "HA3");
    assert_eq!(it.at(9000, &[]), "");
}

#[test]
fn stalled_reauthentication_times_out() {
    let mut it = Fixture::new(credentials(Mechanism::Plain, "good"), 100);
    it.at(0, &[1]);
    it.is_paused = true;
    it.at(100, &[2]);
    it.at(100 + limits::SETUP_TIMEOUT_MS, &[]);
    assert_eq!(it.failures(), [Failure::TimedOut]);
}

#[test]
fn channel_waits_for_a_token_and_uses_the_latest() {
    let mut it = Fixture::new(Credentials::OAuthBearer(None), 100);
    it.at(0, &[1]);
    it.at(1000, &[2]);
    assert_eq!(
        (it.channel.conn(), it.failures()),
        (None, vec![Failure::TimedOut])
    );
    it.channel
        .set_credentials(credentials(Mechanism::OAuthBearer, "good"));
    assert_eq!(it.at(1000, &[]), "HA2");
    it.channel
        .set_credentials(credentials(Mechanism::OAuthBearer, "bad"));
    assert_eq!(it.at(1001, &[3]) + &it.at(1100, &[4]), "3HAA");
    assert_eq!(it.failures(), [Failure::LoginRejected]);
}

#[test]
fn tls_failure_reaches_the_calls() {
    let mut it = Fixture::new(credentials(Mechanism::Plain, "good"), 0);
    it.is_paused = true;
    it.at(0, &[1]);
    let (conn, why) = (it.channel.conn().unwrap(), TlsFailure::UnknownIssuer);
    it.channel
        .on_closed(it.now, conn, CloseReason::Tls(why), &mut it.completed);
    assert_eq!(it.failures(), [Failure::Tls(why)]);
}

#[test]
fn throttle_delays_requests_and_their_timeouts() {
    let mut it = Fixture::new(credentials(Mechanism::Plain, "good"), 0);
    it.at(0, &[1]);
    it.is_paused = true;
    it.at(0, &[2]);
    it.channel.throttle(it.now.mono, 5000);
    it.channel.throttle(it.now.mono, 3000);
    it.at(10, &[3]);
    it.at(4999, &[]);
    assert_eq!(it.requests.len(), 1);
    assert_eq!(it.channel.deadline(), Some(Time::ZERO.after_ms(5000)));
    it.is_paused = false;
    assert_eq!((it.at(5000, &[]), it.failures()), ("23".to_owned(), vec![]));
}
