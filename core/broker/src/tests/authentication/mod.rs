//! Logins and sessions on secured listeners. This file has the client that the tests share.

mod limits;
mod logins;
mod sessions;
mod tokens;

use std::collections::BTreeMap;

use ottla_machine::{Conn, Inspect};
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, ErrorCode, Records};
use ottla_sasl::{
    ClientExchange, ClientStep, Credentials, Mechanism, SaltedPasswordCache, ScramMechanism,
    ScramUser,
};

use super::harness::{Harness, batch, opened, request};
use crate::log_dirs::boot::initial_users;
use crate::request::caller::Proof;

const PLAIN: Mechanism = Mechanism::Plain;
const SCRAM: Mechanism = Mechanism::Scram(ScramMechanism::Sha256);
const USERS: &str = r#"org.apache.kafka.common.security.plain.PlainLoginModule required
    user_alice="alice-secret" user_eve="eve-secret";"#;
const MAP: &str = "listener.security.protocol.map";
const FAILURE_DELAY_MS: i64 = 100;
const TIMEOUT_MS: i64 = 10_000;

/// The secured client listener. Listener 0 stays PLAINTEXT.
const SECURED: u16 = 1;
const CONTROLLER: u16 = 2;

/// The settings of a broker with the PLAIN users alice and eve, followed by `more`.
fn settings<'a>(more: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
    let common = [
        (MAP, "OTHER:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT"),
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256"),
        ("listener.name.other.plain.sasl.jaas.config", USERS),
        ("listener.name.controller.plain.sasl.jaas.config", USERS),
    ];
    [&common, more].concat()
}

/// A broker with these settings, the SCRAM user bob and the topic `t`.
fn secured(more: &[(&str, &str)]) -> Harness {
    let mut harness = Harness::with(&settings(more));
    let users = ScramUser::parse_list("SCRAM-SHA-256=[name=bob,password=bob-secret]");
    let rng = ottla_machine::Rng::new([1; 32]);
    for value in initial_users::records(&users.expect("a valid user"), rng) {
        harness.apply(MetadataRecord::decode(&value).expect("a record"));
    }
    harness.topic("t", 1);
    harness
}

fn password(mechanism: Mechanism, user: &str, password: &str) -> Credentials {
    Credentials::password(mechanism, user, password.into()).expect("valid credentials")
}

fn alice() -> Credentials {
    password(PLAIN, "alice", "alice-secret")
}

fn handshake_frame(version: i16, mechanism: &str) -> Vec<u8> {
    let mechanism = mechanism.into();
    let body = SaslHandshakeRequest { mechanism };
    request(ApiKey::SaslHandshake, version, 42, |w, v| body.encode(w, v))
}

fn token_frame(token: &[u8]) -> Vec<u8> {
    let auth_bytes = token.into();
    let body = SaslAuthenticateRequest { auth_bytes };
    request(ApiKey::SaslAuthenticate, 2, 42, |w, v| body.encode(w, v))
}

fn api_versions_frame() -> Vec<u8> {
    let body = ApiVersionsRequest {
        client_software_name: "software".into(),
        client_software_version: "1".into(),
        ..ApiVersionsRequest::default()
    };
    request(ApiKey::ApiVersions, 3, 42, |w, v| body.encode(w, v))
}

/// A Produce request with one record for the topic `t`.
fn produce_frame(value: &[u8]) -> Vec<u8> {
    let batch = batch(value);
    let partition = PartitionProduceData {
        index: 0,
        records: Some(Records::Bytes(&batch)),
    };
    let body = ProduceRequest {
        acks: -1,
        timeout_ms: 60_000,
        topic_data: vec![TopicProduceData {
            name: "t".into(),
            partition_data: [partition].into(),
            ..TopicProduceData::default()
        }],
        ..ProduceRequest::default()
    };
    request(ApiKey::Produce, 9, 42, |w, v| body.encode(w, v))
}

#[derive(Default)]
struct Page(BTreeMap<String, i64>);

impl Inspect for Page {
    fn counter(&mut self, name: &'static str, labels: &[(&'static str, &str)], value: u64) {
        self.gauge(name, labels, value as i64);
    }

    fn gauge(&mut self, name: &'static str, labels: &[(&'static str, &str)], value: i64) {
        let labels = labels.iter().map(|(_, value)| *value);
        let key: Vec<&str> = [name].into_iter().chain(labels).collect();
        self.0.insert(key.join(" "), value);
    }
}

impl Harness {
    /// The error code and the mechanisms of a SaslHandshake response.
    fn handshake_response(&mut self, conn: Conn) -> (i16, Vec<String>) {
        answered!(self, conn, SaslHandshake, 1, SaslHandshakeResponse, |it| {
            let mechanisms = it.mechanisms.iter().map(ToString::to_string);
            (it.error_code, mechanisms.collect())
        })
    }

    fn handshake(&mut self, conn: Conn, version: i16, mechanism: Mechanism) {
        self.send(conn, &handshake_frame(version, mechanism.name()));
        assert_eq!(self.handshake_response(conn).0, 0);
    }

    /// Sends a token. Returns the server's with the session lifetime, or the error message after
    /// checking that it is delayed and followed by a close.
    fn exchange(&mut self, conn: Conn, token: &[u8]) -> Result<(Vec<u8>, i64), String> {
        self.send(conn, &token_frame(token));
        let is_delayed = self.client(conn).from_broker.is_empty();
        if is_delayed {
            self.pass_ms(FAILURE_DELAY_MS - 1);
            assert!(self.client(conn).from_broker.is_empty() && !self.closed(conn));
            self.pass_ms(1);
        }
        assert_eq!(self.closed(conn), is_delayed);
        answered!(
            self,
            conn,
            SaslAuthenticate,
            2,
            SaslAuthenticateResponse,
            |it| {
                if is_delayed {
                    assert_eq!(it.error_code, ErrorCode::SaslAuthenticationFailed.code());
                    return Err(it.error_message.expect("a message").into_owned());
                }
                assert_eq!(it.error_code, 0);
                Ok((it.auth_bytes.to_vec(), it.session_lifetime_ms))
            }
        )
    }

    /// Logs in, and returns the session lifetime or the error message.
    fn log_in(&mut self, conn: Conn, credentials: &Credentials) -> Result<i64, String> {
        self.handshake(conn, 1, credentials.mechanism());
        let (mut client, mut token) = ClientExchange::start(credentials, [3; 16]).expect("a start");
        loop {
            let (challenge, lifetime_ms) = self.exchange(conn, token.expose())?;
            match client.step(&challenge, &mut SaltedPasswordCache::default()) {
                Ok(ClientStep::Send(next)) => token = next,
                Ok(ClientStep::Authenticated) => return Ok(lifetime_ms),
                Err(error) => panic!("{error}"),
            }
        }
    }

    /// Logs in on a new connection.
    fn try_login(&mut self, credentials: &Credentials) -> Result<Conn, String> {
        let conn = self.connect_to(SECURED);
        self.log_in(conn, credentials).map(|_| conn)
    }

    fn caller_of(&self, conn: Conn) -> (&str, Proof) {
        let caller = self
            .front
            .context
            .connections
            .get(conn)
            .expect("open")
            .peer()
            .caller();
        (caller.principal.as_str(), caller.proof)
    }

    /// The number of batches that have reached the shard.
    fn appended(&self) -> usize {
        self.pins.len()
    }

    /// Whether a Produce request reaches the shard.
    fn can_produce(&mut self, conn: Conn) -> bool {
        let before = self.appended();
        self.send(conn, &produce_frame(b"value"));
        self.frames(conn);
        before < self.appended()
    }

    fn page(&self) -> BTreeMap<String, i64> {
        let mut page = Page::default();
        self.front.inspect(&mut page);
        page.0
    }

    fn outcomes(&self, outcome: &str) -> i64 {
        self.page()[&format!("ottla_authentications_total OTHER {outcome}")]
    }

    /// The number of log lines that contain all of these words.
    fn lines_with(&self, words: &[&str]) -> usize {
        let has_all = |line: &&String| words.iter().all(|word| line.contains(word));
        self.notes.iter().filter(has_all).count()
    }
}
