//! Sends a sequence of well-formed requests with extreme values to a node that has a topic, a
//! stable group and an open transaction. Then time passes, and the node restarts with some
//! settings at their maximum and replays what the requests stored. No value may trip an overflow
//! check or an assertion on the way.

use std::sync::LazyLock;

use ottla_broker::BrokerReply;
use ottla_generator::{Kind, Message, read_specs, workspace};
use ottla_metadata::config::{self, Scope};
use ottla_protocol::messages::{
    BrokerRegistrationResponse, EndTxnResponse, InitProducerIdResponse, JoinGroupResponse,
    MetadataResponse,
};
use ottla_protocol::{ApiKey, DecodeError, Reader, ResponseHeader};

use crate::Chooser;
use crate::node::{CLIENTS, CONTROLLER, Node, SERVING};
use crate::requests::{Generator, Known, integer_settings};

/// Requests per input.
const REQUESTS: usize = 12;

static SPECS: LazyLock<Vec<Message>> = LazyLock::new(|| {
    let specs = read_specs(&workspace()).expect("the specs are in the repository");
    let is_request = |it: &Message| it.kind == Kind::Request && !it.versions.is_empty();
    specs.into_iter().filter(is_request).collect()
});

/// APIs that are chosen more often: they change state, or compute with offsets and times.
const FREQUENT: [ApiKey; 16] = [
    ApiKey::Produce,
    ApiKey::Produce,
    ApiKey::Produce,
    ApiKey::Fetch,
    ApiKey::ListOffsets,
    ApiKey::DeleteRecords,
    ApiKey::IncrementalAlterConfigs,
    ApiKey::IncrementalAlterConfigs,
    ApiKey::JoinGroup,
    ApiKey::SyncGroup,
    ApiKey::OffsetCommit,
    ApiKey::InitProducerId,
    ApiKey::AddPartitionsToTxn,
    ApiKey::TxnOffsetCommit,
    ApiKey::EndTxn,
    ApiKey::WriteTxnMarkers,
];

struct Session {
    node: Node,
    known: Known,
}

static PREPARED: LazyLock<Session> = LazyLock::new(|| {
    let mut session = Session {
        node: SERVING.fork(),
        known: Known::default(),
    };
    session.use_every_feature();
    let known = &session.known;
    assert!(
        known.generation == 1 && known.producer_id >= 0,
        "the session is not prepared"
    );
    session
});

fn spec(key: ApiKey) -> &'static Message {
    let spec = SPECS.iter().find(|it| it.key == Some(key.code()));
    spec.expect("every API has a spec")
}

impl Session {
    fn use_every_feature(&mut self) {
        self.known = Known::default();
        (self.known.producer_id, self.known.producer_epoch) = (-1, -1);
        let steps: [(ApiKey, i16, &[u8]); 11] = [
            (ApiKey::Metadata, 12, &[]),
            (ApiKey::FindCoordinator, 3, &[]),
            // This input selects key type 1, a transactional id.
            (ApiKey::FindCoordinator, 3, &[0, 255, 4, 9]),
            (ApiKey::JoinGroup, 5, &[]),
            (ApiKey::JoinGroup, 5, &[]),
            (ApiKey::SyncGroup, 3, &[]),
            (ApiKey::OffsetCommit, 8, &[]),
            (ApiKey::InitProducerId, 4, &[]),
            (ApiKey::AddPartitionsToTxn, 3, &[]),
            (ApiKey::Produce, 9, &[]),
            (ApiKey::Fetch, 12, &[]),
        ];
        for (key, version, input) in steps {
            self.send(spec(key), version, &mut Chooser(input));
        }
    }

    fn send(&mut self, message: &Message, version: i16, chooser: &mut Chooser<'_>) {
        let key = message
            .key
            .and_then(ApiKey::from_i16)
            .expect("a request has a key");
        let for_brokers = message.listeners.iter().any(|it| it == "broker");
        let only_brokers = message.listeners.len() == 1;
        let listener = match for_brokers && (only_brokers || chooser.byte() < 224) {
            true => CLIENTS,
            false => CONTROLLER,
        };
        self.known.now_ms = self.node.wall_ms();
        let mut generator = Generator {
            message,
            version,
            known: &self.known,
            scope: match key == ApiKey::IncrementalAlterConfigs && chooser.byte() >= 160 {
                true => Scope::Broker,
                false => Scope::Topic,
            },
            chooser,
        };
        let request = ottla_protocol::request(key, version, 1, Some("c"), |w| generator.body(w));
        let request = request.expect("generated values fit their fields");
        let response = self.node.exchange_on(listener, &request.bytes);
        if let Some(frame) = response.get(4..) {
            let learned = self.learn(key, version, &mut Reader::new(frame));
            learned.expect("the response is well-formed");
        }
    }

    /// Remembers the identifiers in a response, for later requests to use.
    fn learn(&mut self, key: ApiKey, version: i16, r: &mut Reader<'_>) -> Result<(), DecodeError> {
        ResponseHeader::decode(r, key.response_header_version(version))?;
        let known = &mut self.known;
        let mut producer = (-1, -1);
        match key {
            ApiKey::Metadata if known.cluster_id.is_empty() => {
                let response = MetadataResponse::decode(r, version)?;
                known.cluster_id = response.cluster_id.unwrap_or_default().into_owned();
                known.topic_id = response
                    .topics
                    .first()
                    .map_or(known.topic_id, |it| it.topic_id);
            }
            ApiKey::JoinGroup => {
                let response = JoinGroupResponse::decode(r, version)?;
                known.member_id = response.member_id.into_owned();
                known.generation = known.generation.max(response.generation_id);
            }
            ApiKey::InitProducerId => {
                let response = InitProducerIdResponse::decode(r, version)?;
                producer = (response.producer_id, response.producer_epoch);
            }
            ApiKey::EndTxn => {
                let response = EndTxnResponse::decode(r, version)?;
                producer = (response.producer_id, response.producer_epoch);
            }
            ApiKey::BrokerRegistration => {
                known.broker_epoch = BrokerRegistrationResponse::decode(r, version)?.broker_epoch;
            }
            _ => {}
        }
        if producer.0 >= 0 {
            (known.producer_id, known.producer_epoch) = producer;
        }
        Ok(())
    }
}

/// The input chooses each request's API, version and values.
pub fn session(bytes: &[u8]) {
    let mut chooser = Chooser(bytes);
    let mut session = Session {
        node: PREPARED.node.fork(),
        known: PREPARED.known.clone(),
    };
    let settings = [(); 8].map(|()| setting_at_its_maximum(&mut chooser));
    for _ in 0..REQUESTS {
        if chooser.0.is_empty() {
            break;
        }
        let message = match chooser.byte() {
            frequent @ 0..128 => spec(FREQUENT[usize::from(frequent) % FREQUENT.len()]),
            _ => &SPECS[chooser.below(SPECS.len())],
        };
        let (first, last) = (message.versions.first, message.versions.last);
        let version = last - i16::from(chooser.byte()) % (last - first + 1);
        session.send(message, version, &mut chooser);
        assert_eq!(
            session.node.reply,
            Some(BrokerReply::Ready),
            "after {}",
            message.name
        );
    }
    // Long enough for sessions and transactions to time out, and for retention to run.
    session.node.pass_ms(70_000);
    session.node = session.node.killed_and_restarted(&settings);
    assert_eq!(
        session.node.reply,
        Some(BrokerReply::Ready),
        "after a restart with {settings:?}"
    );
    session.use_every_feature();
    session.node.pass_ms(70_000);
}

/// Operators write the largest integer to mean "never" or "unlimited".
fn setting_at_its_maximum(chooser: &mut Chooser<'_>) -> (&'static str, i64) {
    let settings = integer_settings(Scope::Broker).filter(|it| !it.name.ends_with(".id"));
    let settings: Vec<_> = settings.collect();
    let setting = settings[chooser.below(settings.len())];
    match setting.kind {
        config::ConfigType::Long => (setting.name, i64::MAX),
        _ => (setting.name, i32::MAX.into()),
    }
}
