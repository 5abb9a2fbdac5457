//! Security settings, login failures, token refreshes and throttling, against a scripted broker.

use std::collections::VecDeque;

use bytes::Bytes;
use ottla_client_core::admin::{CreateTopic, ListTopics};
use ottla_client_core::{Client, Config, Error, ErrorKind, Outgoing, Reply, Role, Token};
use ottla_machine::{Effect, Effects, Event, Machine, Now, Peer, Rng, WallMs};
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, EncodeError, ErrorCode, Reader, Writer, response};

const PLAIN: &str = "security.protocol=SASL_PLAINTEXT sasl.mechanism=PLAIN sasl.username=alice \
                     sasl.password=hunter2";
const OAUTH: &str = "security.protocol=SASL_PLAINTEXT sasl.mechanism=OAUTHBEARER";

/// Parses `NAME=VALUE NAME=VALUE`.
fn config(settings: &str) -> Result<Config, Error> {
    let pairs = settings.split(' ').filter_map(|it| it.split_once('='));
    Config::parse([("bootstrap.servers", "host:1")].into_iter().chain(pairs))
}

/// A client and one broker, which responds in the next millisecond.
struct Scene {
    client: Client,
    ms: i64,
    events: VecDeque<Event<Client>>,
    /// The time and the API of each request.
    requests: Vec<(i64, ApiKey)>,
    token_requests: Vec<i64>,
    results: Vec<Result<(), Error>>,
    rejects_login: bool,
    /// The throttle time of the next Produce or CreateTopics response.
    throttle_ms: i32,
}

impl Scene {
    fn new(role: Role, settings: &str) -> Scene {
        Scene {
            client: Client::new(role, config(settings).unwrap(), Rng::new([0; 32])),
            ms: 0,
            events: VecDeque::new(),
            requests: Vec::new(),
            token_requests: Vec::new(),
            results: Vec::new(),
            rejects_login: false,
            throttle_ms: 0,
        }
    }

    fn run(&mut self, ms: i64) {
        for _ in 0..ms {
            self.ms += 1;
            let mut now = Now::default();
            (now.mono, now.wall) = (now.mono.after_ms(self.ms), WallMs(self.ms));
            let mut fx = Effects::new();
            for event in std::mem::take(&mut self.events) {
                self.client.step(now, event, &mut fx);
            }
            self.client.settle(now, &mut fx);
            if self.client.take_token_request() {
                self.token_requests.push(self.ms);
            }
            fx.drain().for_each(|effect| self.perform(effect));
        }
    }

    fn perform(&mut self, effect: Effect<Client>) {
        match effect {
            Effect::Connect(conn, ..) => {
                let (listener, address) = (0, "host:1".into());
                self.events
                    .push_back(Event::Opened(conn, Peer { listener, address }));
            }
            Effect::Send(conn, parts) => {
                let response = self.respond(&parts.leading_bytes());
                self.events.push_back(Event::Received(conn, response));
            }
            Effect::Reply(Reply::Delivered(it)) => self.results.push(it.result.map(drop)),
            Effect::Reply(Reply::Done(_, it)) => self.results.push(it.map(drop)),
            _ => {}
        }
    }

    fn respond(&mut self, request: &[u8]) -> Bytes {
        let header = RequestHeader::read(&mut Reader::new(&request[4..])).unwrap();
        let key = ApiKey::from_i16(header.request_api_key).unwrap();
        let version = header.request_api_version;
        self.requests.push((self.ms, key));
        let encode = |w: &mut Writer| self.encode(w, key, version);
        response(key, version, header.correlation_id, encode)
            .unwrap()
            .bytes
    }

    fn encode(&mut self, w: &mut Writer, key: ApiKey, version: i16) -> Result<(), EncodeError> {
        match key {
            ApiKey::ApiVersions => {
                let range = |api_key| api_versions_response::ApiVersion {
                    api_key,
                    min_version: 0,
                    max_version: 20,
                };
                let api_keys = (0..40).map(range).collect();
                ApiVersionsResponse {
                    api_keys,
                    ..Default::default()
                }
                .encode(w, version)
            }
            ApiKey::SaslHandshake => SaslHandshakeResponse::default().encode(w, version),
            ApiKey::SaslAuthenticate => {
                let error_code =
                    ErrorCode::SaslAuthenticationFailed.code() * i16::from(self.rejects_login);
                SaslAuthenticateResponse {
                    error_code,
                    ..Default::default()
                }
                .encode(w, version)
            }
            ApiKey::Metadata => metadata().encode(w, version),
            ApiKey::Produce => {
                let topic = produce_response::TopicProduceResponse {
                    name: "t".into(),
                    partition_responses: vec![Default::default()],
                    ..Default::default()
                };
                let throttle_time_ms = std::mem::take(&mut self.throttle_ms);
                ProduceResponse {
                    responses: vec![topic],
                    throttle_time_ms,
                    ..Default::default()
                }
                .encode(w, version)
            }
            ApiKey::CreateTopics => {
                let throttle_time_ms = std::mem::take(&mut self.throttle_ms);
                let error_code =
                    ErrorCode::ThrottlingQuotaExceeded.code() * i16::from(0 < throttle_time_ms);
                let topics = vec![create_topics_response::CreatableTopicResult {
                    error_code,
                    ..Default::default()
                }];
                CreateTopicsResponse {
                    throttle_time_ms,
                    topics,
                }
                .encode(w, version)
            }
            _ => panic!("unexpected {key} request"),
        }
    }

    fn times(&self, key: ApiKey) -> Vec<i64> {
        let matching = self.requests.iter().filter(|it| it.1 == key);
        matching.map(|it| it.0).collect()
    }

    /// Returns whether the producer has accepted a record.
    fn send(&mut self) -> Result<bool, Error> {
        let record = Outgoing {
            key: None,
            value: None,
            headers: &[],
            timestamp: 0,
            partition: None,
        };
        Ok(self.client.producer().send("t", &record)?.is_some())
    }

    fn list_topics(&mut self) -> Result<(), Error> {
        self.client.run(ListTopics::default()).unwrap();
        self.run(100);
        self.results.pop().expect("the call ends within 100 ms")
    }
}

fn metadata() -> MetadataResponse<'static> {
    use metadata_response::*;
    let broker = MetadataResponseBroker {
        host: "host".into(),
        port: 1,
        ..Default::default()
    };
    let topic = MetadataResponseTopic {
        name: Some("t".into()),
        partitions: vec![MetadataResponsePartition::default()],
        ..Default::default()
    };
    MetadataResponse {
        brokers: vec![broker],
        topics: vec![topic],
        ..Default::default()
    }
}

#[test]
fn settings_that_would_be_ignored_are_errors() {
    for (settings, expected) in [
        ("sasl.password=hunter2", "security.protocol is PLAINTEXT"),
        ("ssl.key.password=hunter2", "security.protocol is PLAINTEXT"),
        (
            "security.protocol=ssl sasl.mechanisms=PLAIN",
            "security.protocol is SSL",
        ),
        (
            &format!("{PLAIN} ssl.ca.location=ca.pem"),
            "is SASL_PLAINTEXT",
        ),
        (
            &format!("{PLAIN} sasl.oauthbearer.client.secret=hunter2"),
            "sasl.mechanism is PLAIN",
        ),
        (
            &format!("{OAUTH} sasl.password=hunter2"),
            "sasl.mechanism is OAUTHBEARER",
        ),
        (
            &format!("{PLAIN} sasl.jaas.config=hunter2"),
            "sasl.jaas.config: line 1",
        ),
        (&format!("{PLAIN} sasl.username="), "needs credentials"),
        (
            &format!("{OAUTH} sasl.oauthbearer.extensions=hunter2"),
            "NAME=VALUE",
        ),
        ("security.protocol=SASL_SSL", "GSSAPI"),
        (
            "bootstrap.servers=SASL_SSL://host:1",
            "security.protocol is PLAINTEXT",
        ),
    ] {
        let message = config(settings).unwrap_err().to_string();
        assert!(message.contains(expected), "{settings}: {message}");
        assert!(!message.contains("hunter2"), "{message}");
    }
    let valid = config(&format!(
        "{PLAIN} bootstrap.servers=sasl_plaintext://host:1"
    ))
    .unwrap();
    assert!(!format!("{valid:?} {:?}", Token::new("hunter2")).contains("hunter2"));
}

#[test]
fn rejected_login_fails_calls_backs_off_and_recovers() {
    let mut scene = Scene::new(Role::Producer, &format!("{PLAIN} acks=1"));
    scene.rejects_login = true;
    assert_eq!(scene.send(), Ok(false));
    scene.run(20);
    assert_eq!(
        scene.send().unwrap_err().code(),
        Some("SASL_AUTHENTICATION_FAILED")
    );
    while scene.ms < 20_000 {
        assert_eq!(
            scene.list_topics().unwrap_err().kind(),
            ErrorKind::Authentication
        );
    }
    assert_eq!(scene.times(ApiKey::SaslAuthenticate).len(), 5);
    scene.rejects_login = false;
    scene.run(11_000);
    assert_eq!(scene.list_topics(), Ok(()));
    assert_eq!(scene.send(), Ok(true));
}

#[test]
fn failing_provider_fails_calls_only_without_a_valid_token() {
    let mut scene = Scene::new(Role::Admin, OAUTH);
    let fail = |scene: &mut Scene, ms| {
        scene.client.on_token(Err("it is down".into()), 0);
        scene.run(ms);
    };
    scene.run(1);
    (0..3).for_each(|_| fail(&mut scene, 500));
    assert!(
        scene
            .list_topics()
            .unwrap_err()
            .message()
            .contains("it is down")
    );
    assert_eq!(scene.requests, []);

    scene
        .client
        .on_token(Ok(Token::new("a").expires_at_ms(10_000)), 1_000);
    let start = scene.ms;
    assert_eq!(scene.list_topics(), Ok(()));
    scene.run(1_000);
    assert_eq!(scene.token_requests.last(), Some(&(start + 1 + 1_000)));
    (0..4).for_each(|_| fail(&mut scene, 1_000));
    assert_eq!(scene.list_topics(), Ok(()));
}

#[test]
fn expired_token_is_replaced_before_it_is_sent() {
    let mut scene = Scene::new(Role::Admin, &format!("{OAUTH} request.timeout.ms=500"));
    scene.run(1);
    scene
        .client
        .on_token(Ok(Token::new("a").expires_at_ms(50)), 60_000);
    scene.run(100);
    assert_eq!(scene.token_requests, [1, 50]);
    scene.client.run(ListTopics::default()).unwrap();
    scene.run(600);
    assert_eq!(scene.requests, []);
    let error = scene.results.pop().unwrap().unwrap_err();
    assert!(
        error.message().contains("did not return within 500 ms"),
        "{error}"
    );
}

#[test]
fn throttled_producer_waits_without_timing_out() {
    let mut scene = Scene::new(Role::Producer, "acks=1 linger.ms=0 request.timeout.ms=200");
    scene.throttle_ms = 1_000;
    for _ in 0..2 {
        while !scene.send().unwrap() {
            scene.run(1);
        }
        scene.run(50);
    }
    let waiting = scene.client.status().partitions.remove(0).waiting.unwrap();
    assert!(waiting.contains("throttling"), "{waiting}");
    scene.run(1_000);
    let times = scene.times(ApiKey::Produce);
    assert_eq!(times[1..], [times[0] + 1 + 1_000]);
    assert_eq!(scene.results, [Ok(()), Ok(())]);
}

#[test]
fn admin_call_is_retried_after_its_throttle_time() {
    let mut scene = Scene::new(Role::Admin, "request.timeout.ms=200");
    scene.throttle_ms = 1_000;
    scene.client.run(CreateTopic::new("t", 1)).unwrap();
    scene.run(1_100);
    let times = scene.times(ApiKey::CreateTopics);
    assert_eq!(times[1..], [times[0] + 1 + 1_000]);
    assert_eq!(scene.results, [Ok(())]);
}
