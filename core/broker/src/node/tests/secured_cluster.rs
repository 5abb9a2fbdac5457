//! Three nodes on a simulated network that imitates TLS: a controller and two brokers, which log in
//! to each other.

use bytes::Bytes;
use ottla_machine::{CloseReason, Endpoint, Part, Peer, TlsFailure, Transport, Want};
use ottla_protocol::ApiKey;
use ottla_protocol::messages::CreateTopicsRequest;
use ottla_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use ottla_sasl::{JaasEntry, unsigned_token};

use super::shutdown::frame;
use super::*;
use crate::{Destination, SecurityConfig, SecuritySources};

const JAAS: &str = r#"KafkaServer {
    org.apache.kafka.common.security.plain.PlainLoginModule required
        username="node" password="plain-secret" user_node="plain-secret";
    org.apache.kafka.common.security.scram.ScramLoginModule required
        username="replica" password="scram-secret";
};"#;
const USERS: &str = "sasl.scram.initial.users";
const SETTINGS: [(&str, &str); 6] = [
    (
        "listener.security.protocol.map",
        "OLD:PLAINTEXT,INTERNAL:SASL_SSL,CONTROLLER:SASL_PLAINTEXT",
    ),
    ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256"),
    ("sasl.mechanism.controller.protocol", "PLAIN"),
    ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-256"),
    ("inter.broker.listener.name", "INTERNAL"),
    (USERS, "SCRAM-SHA-256=[name=replica,password=scram-secret]"),
];

/// The index of the dedicated controller. Indexes are also node ids and host names.
const CONTROLLER: usize = 0;
const CONTROLLER_PORT: u16 = 9000;

/// One end of a connection.
type End = (usize, Conn);

struct Socket {
    other: End,
    input: Vec<u8>,
    want: Option<Want>,
    sent: u64,
}

#[derive(Default)]
struct Cluster {
    nodes: BTreeMap<usize, World>,
    sockets: BTreeMap<End, Socket>,
    /// The source, target and listener name of every connection so far.
    links: BTreeSet<(usize, usize, String)>,
    accepted: u64,
}

impl Cluster {
    /// Starts a node with these client listeners, on its old disk if it has one.
    fn start(&mut self, id: usize, listeners: &[&str], more: &[(&str, &str)]) {
        let node_id = id.to_string();
        let settings = [&SETTINGS[..], &[("node.id", &*node_id)], more].concat();
        let seed = 10 * self.accepted % 200 + id as u64;
        let mut start = starting(&settings, seed);
        let address = |(name, port): (&&str, u16)| ListenerAddress {
            name: (*name).to_owned(),
            host: node_id.clone(),
            port,
        };
        start.listeners = listeners.iter().zip(0..).map(address).collect();
        start.controller = address((&"CONTROLLER", CONTROLLER_PORT));
        let (host, port) = (CONTROLLER.to_string().into(), CONTROLLER_PORT);
        start.quorum = QuorumSettings {
            controller: id == CONTROLLER,
            open: id == CONTROLLER,
            bootstrap_servers: Vec::from_iter(
                (id != CONTROLLER).then_some(Endpoint { host, port }),
            ),
            ..QuorumSettings::default()
        };
        let security = SecurityConfig::new(SecuritySources {
            settings: &start.settings,
            listeners,
            controller_listener: "CONTROLLER",
            quorum: &start.quorum,
            jaas_file: Some(JAAS),
        });
        start.security = Arc::new(security.expect("valid settings"));
        let now = self.nodes.values().next().map(|it| it.now);
        let mut world = World::unstarted(self.kill(id).unwrap_or_else(empty), seed);
        world.now = now.unwrap_or(world.now);
        world.outbox = Some(Vec::new());
        world.start(start);
        self.nodes.insert(id, world);
    }

    /// A running cluster whose brokers have these listeners.
    fn with(listeners: &[&str], more: &[(&str, &str)]) -> Cluster {
        let mut cluster = Cluster::default();
        cluster.start(CONTROLLER, &[], more);
        cluster.start(1, listeners, more);
        cluster.start(2, listeners, more);
        cluster.run_until_ready();
        cluster
    }

    /// Ends a node's process, and returns its disk.
    fn kill(&mut self, id: usize) -> Option<Media> {
        self.disconnect(id);
        self.nodes
            .remove(&id)
            .map(|it| it.disk.media.durable_image())
    }

    fn disconnect(&mut self, id: usize) {
        let ends: Vec<End> = self
            .sockets
            .keys()
            .filter(|it| it.0 == id)
            .copied()
            .collect();
        ends.into_iter().for_each(|end| self.close(end));
    }

    fn close(&mut self, end: End) {
        if let Some(socket) = self.sockets.remove(&end) {
            self.deliver(end.0, Event::Closed(end.1, CloseReason::Requested));
            self.read(socket.other);
            self.sockets.remove(&socket.other);
            self.deliver(
                socket.other.0,
                Event::Closed(socket.other.1, CloseReason::Eof),
            );
        }
    }

    fn deliver(&mut self, id: usize, event: Event<Broker>) {
        if let Some(node) = self.nodes.get_mut(&id) {
            node.events.push_back(event);
        }
    }

    fn connect(&mut self, from: End, to: &Endpoint, transport: Transport) {
        let id: usize = to.host.parse().expect("a node id");
        let Some(start) = self.nodes.get(&id).and_then(|it| it.broker.start.clone()) else {
            return self.deliver(from.0, Event::Closed(from.1, CloseReason::Refused));
        };
        let listener = to.port.min(start.listeners.len() as u16);
        let uses_tls = start.security.protocol(listener).uses_tls();
        if uses_tls == (transport == Transport::Plaintext) {
            let failure = CloseReason::Tls(TlsFailure::NotTls);
            return self.deliver(from.0, Event::Closed(from.1, failure));
        }
        let name = start
            .listeners
            .get(usize::from(listener))
            .unwrap_or(&start.controller);
        self.links.insert((from.0, id, name.name.clone()));
        self.accepted += 1;
        let accepted = (id, Conn(1_000 + 2 * self.accepted));
        for (end, other) in [(from, accepted), (accepted, from)] {
            let (input, want, sent) = (Vec::new(), None, 0);
            self.sockets.insert(
                end,
                Socket {
                    other,
                    input,
                    want,
                    sent,
                },
            );
            let address = "10.0.0.1:1".into();
            self.deliver(end.0, Event::Opened(end.1, Peer { listener, address }));
        }
        if uses_tls {
            self.deliver(id, Event::Secured(accepted.1, None));
        }
    }

    fn read(&mut self, end: End) {
        let Some(Socket { input, want, .. }) = self.sockets.get_mut(&end) else {
            return;
        };
        if let Some(want) = want.take_if(|it| it.least <= it.carry.len() + input.len()) {
            let count = input.len().min(want.most - want.carry.len());
            let bytes: Bytes = want
                .carry
                .iter()
                .copied()
                .chain(input.drain(..count))
                .collect();
            self.deliver(end.0, Event::Received(end.1, bytes));
        }
    }

    fn perform(&mut self, id: usize, effect: Effect<Broker>) {
        match effect {
            Effect::Connect(conn, to, transport) => self.connect((id, conn), &to, transport),
            Effect::Close(conn, _) => self.close((id, conn)),
            Effect::Receive(conn, want) => {
                (self.sockets.entry((id, conn))).and_modify(|it| it.want = Some(want));
                self.read((id, conn));
            }
            Effect::Send(conn, parts) => {
                let Some(socket) = self.sockets.get_mut(&(id, conn)) else {
                    return;
                };
                socket.sent += parts.len() as u64;
                let (other, sent) = (socket.other, socket.sent);
                self.deliver(id, Event::Sent(conn, sent));
                let input = &mut self.sockets.get_mut(&other).expect("the other end").input;
                for part in parts.0 {
                    let Part::Bytes(bytes) = part else {
                        panic!("recent batches are served from memory");
                    };
                    input.extend_from_slice(&bytes);
                }
                self.read(other);
            }
            other => panic!("{other:?}"),
        }
    }

    fn run(&mut self, ms: i64) {
        for _ in 0..ms / 10 {
            let mut is_busy = true;
            while is_busy {
                for id in self.nodes.keys().copied().collect::<Vec<_>>() {
                    let node = self.nodes.get_mut(&id).expect("a node");
                    node.quiet();
                    for effect in node.outbox.replace(Vec::new()).unwrap_or_default() {
                        self.perform(id, effect);
                    }
                }
                is_busy = self.nodes.values().any(|it| !it.events.is_empty());
            }
            for node in self.nodes.values_mut() {
                node.now.mono = node.now.mono.after_ms(10);
                node.now.wall.0 += 10;
            }
        }
    }

    fn run_until_ready(&mut self) {
        for _ in 0..200 {
            self.run(100);
            if self
                .nodes
                .values()
                .all(|it| it.told == [BrokerReply::Ready])
            {
                return self.run(1_000);
            }
        }
        let notes = self.nodes.values().map(|it| &it.notes);
        panic!("{:#?}", notes.collect::<Vec<_>>());
    }

    fn image(&self) -> &Image {
        self.nodes[&CONTROLLER].broker.image()
    }

    fn is_fenced(&self, id: i32) -> bool {
        self.image().broker(NodeId(id)).expect("a broker").fenced
    }

    fn lines_with(&self, id: usize, words: &[&str]) -> usize {
        let lines = self.nodes[&id].notes.iter();
        lines
            .filter(|(_, line)| words.iter().all(|it| line.contains(it)))
            .count()
    }

    /// Creates a topic through broker 1's first listener. Each broker leads one partition.
    fn create_topic(&mut self) {
        let assign = |(partition_index, ids): (i32, [i32; 2])| CreatableReplicaAssignment {
            partition_index,
            broker_ids: ids.into(),
        };
        let request = CreateTopicsRequest {
            topics: vec![CreatableTopic {
                name: "t".into(),
                num_partitions: -1,
                replication_factor: -1,
                assignments: [(0, [1, 2]), (1, [2, 1])].map(assign).into(),
                ..CreatableTopic::default()
            }],
            timeout_ms: 10_000,
            ..CreateTopicsRequest::default()
        };
        let node = self.nodes.get_mut(&1).expect("a broker");
        let conn = node.connect();
        node.send(
            conn,
            &frame(ApiKey::CreateTopics, 7, |w, v| request.encode(w, v)),
        );
        self.run(1_000);
        assert!(self.image().topic_named("t").is_some());
    }

    fn has_link(&self, from: usize, to: usize, listener: &str) -> bool {
        self.links.contains(&(from, to, listener.to_owned()))
    }
}

#[test]
fn new_cluster_replicates_as_an_initial_scram_user_and_renews_its_sessions() {
    let more = [
        ("connections.max.reauth.ms", "5000"),
        ("replica.lag.time.max.ms", "3000"),
    ];
    let mut cluster = Cluster::with(&["OLD", "INTERNAL"], &more);
    cluster.create_topic();
    cluster.run(12_000);
    let topic = cluster.image().topic_named("t").unwrap();
    assert!(
        topic
            .partitions
            .iter()
            .all(|it| it.isr.len() == 2 && it.partition_epoch == 0)
    );
    assert!(!cluster.has_link(1, 2, "OLD") && cluster.has_link(1, 2, "INTERNAL"));
    for (id, user) in [
        (CONTROLLER, "User:node"),
        (1, "User:replica"),
        (2, "User:replica"),
    ] {
        assert_ne!(cluster.lines_with(id, &[user, "reauthentication"]), 0);
        let notes = cluster.nodes[&id].notes.iter();
        let warnings: Vec<_> = notes
            .filter(|(level, _)| matches!(level, Level::Warn | Level::Error))
            .collect();
        assert!(warnings.is_empty(), "{warnings:?}");
    }
}

#[test]
fn registrations_carry_the_security_protocols() {
    let cluster = Cluster::with(&["OLD", "INTERNAL"], &[]);
    let broker = cluster.image().broker(NodeId(1)).unwrap();
    let controller = cluster.image().controllers().next().unwrap();
    let endpoints = broker.endpoints.iter().chain(&controller.endpoints);
    let codes: Vec<i16> = endpoints.map(|it| it.security_protocol).collect();
    assert_eq!(codes, [0, 3, 2], "PLAINTEXT, SASL_SSL and SASL_PLAINTEXT");
}

#[test]
fn existing_cluster_ignores_initial_users() {
    let mut cluster = Cluster::with(&["INTERNAL"], &[]);
    cluster.start(
        CONTROLLER,
        &[],
        &[(USERS, "SCRAM-SHA-256=[name=late,password=x]")],
    );
    cluster.run_until_ready();
    assert!(cluster.image().scram_credential("replica", 1).is_some());
    assert!(cluster.image().scram_credential("late", 1).is_none());
    assert_eq!(cluster.lines_with(CONTROLLER, &[USERS, "late"]), 1);
}

#[test]
fn dead_broker_with_only_secured_listeners_is_fenced_before_its_session_ends() {
    let mut cluster = Cluster::with(&["INTERNAL"], &[]);
    cluster.kill(2);
    cluster.run(500);
    assert!(cluster.is_fenced(2) && !cluster.is_fenced(1));
}

#[test]
fn rejected_login_is_logged_once_and_fences_no_broker() {
    let users = [(USERS, "SCRAM-SHA-256=[name=replica,password=other]")];
    let mut cluster = Cluster::with(&["INTERNAL"], &users);
    cluster.disconnect(2);
    for _ in 0..30 {
        cluster.run(100);
        assert!(!cluster.is_fenced(2));
    }
    let words = [
        "cannot connect",
        "listener INTERNAL",
        "SCRAM-SHA-256 login failed",
    ];
    assert_eq!(cluster.lines_with(CONTROLLER, &words), 1);
    assert_eq!(cluster.lines_with(CONTROLLER, &["secret"]), 0);
}

#[test]
fn broker_with_the_wrong_transport_logs_why_it_cannot_join() {
    let mut cluster = Cluster::default();
    cluster.start(CONTROLLER, &[], &[]);
    let map = (SETTINGS[0].0, "INTERNAL:SASL_SSL,CONTROLLER:SASL_SSL");
    cluster.start(1, &["INTERNAL"], &[map]);
    cluster.run(3_000);
    assert_eq!(cluster.nodes[&1].told, []);
    assert_eq!(
        cluster.lines_with(1, &["cannot connect to 0:9000", "TLS failed"]),
        1
    );
}

#[test]
fn brokers_move_to_the_secured_listener_one_at_a_time() {
    let old = [("inter.broker.listener.name", "OLD")];
    let mut cluster = Cluster::with(&["OLD"], &old);
    cluster.create_topic();
    // Broker 2 leads both partitions after this, and does not have the listener yet.
    cluster.start(1, &["OLD", "INTERNAL"], &[]);
    cluster.run_until_ready();
    assert_eq!(
        cluster.lines_with(1, &["broker 2", "no listener INTERNAL"]),
        1
    );
    cluster.links.clear();
    cluster.start(2, &["OLD", "INTERNAL"], &old);
    cluster.run_until_ready();
    cluster.run(3_000);
    let topic = cluster.image().topic_named("t").unwrap();
    assert!(topic.partitions.iter().all(|it| it.isr.len() == 2));
    assert!(cluster.has_link(1, 2, "INTERNAL") && !cluster.has_link(1, 2, "OLD"));
    assert!(!cluster.has_link(2, 1, "INTERNAL"));
}

#[test]
fn broker_joins_once_its_owner_supplies_an_oauth_token() {
    let more = [
        (
            "listener.name.controller.sasl.enabled.mechanisms",
            "OAUTHBEARER",
        ),
        ("sasl.mechanism.controller.protocol", "OAUTHBEARER"),
        ("sasl.oauthbearer.allow.unsigned.tokens", "true"),
    ];
    let mut cluster = Cluster::default();
    cluster.start(CONTROLLER, &[], &more);
    cluster.start(1, &["INTERNAL"], &more);
    cluster.run(3_000);
    assert_eq!(cluster.lines_with(1, &["no OAuth token yet"]), 1);
    let entry = JaasEntry::parse(
        r#"org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required
        unsecuredLoginStringClaim_sub="oauth-node";"#,
    );
    let (token, _) = unsigned_token(&entry.unwrap(), cluster.nodes[&1].now.wall.0).unwrap();
    let to = Destination::Controller;
    cluster.deliver(1, Event::Command(BrokerCommand::OAuthToken { to, token }));
    cluster.run_until_ready();
    assert_ne!(
        cluster.lines_with(CONTROLLER, &["event=login ", "User:oauth-node"]),
        0
    );
}
