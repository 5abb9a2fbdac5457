//! Fuzz targets for a complete node: the bytes of one connection, and corrupt files at startup.
//!
//! - Whatever a connection sends, it receives only complete frames, and the next client is served.
//! - Whatever its directory contains, the node either serves and can be stopped, or exits with a
//!   one-line error message.

use std::collections::VecDeque;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use ottla_broker::config::ListenerAddress;
use ottla_broker::{Broker, BrokerCommand, BrokerReply, StartBroker, StopReason};
use ottla_log::LogJob;
use ottla_machine::{
    CloseReason, Conn, Effect, Effects, Event, Job, Machine, Now, Op, Output, Part, Peer, Time,
    WallMs, Want,
};
use ottla_media::Media;
use ottla_metadata::config::{Scope, StaticConfig, lookup};
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::{ApiVersionsRequest, CreateTopicsRequest};
use ottla_protocol::{ApiKey, Reader, RequestHeader};
use ottla_testdisk::{Disk, ROOT, Underway};

use crate::{Chooser, corrupted};

/// How long a client stays connected: enough for a flush, and for most timed waits.
const STAY_MS: i64 = 1_000;

/// The maximum number of partitions that one frame of an input may create.
const PARTITIONS: i64 = 64;

/// The node's listeners, by index.
pub(crate) const CLIENTS: u16 = 0;
pub(crate) const CONTROLLER: u16 = 1;

/// The client's side of the connection.
struct Client {
    conn: Conn,
    input: VecDeque<u8>,
    got: Vec<u8>,
    queued: u64,
    want: Option<Want>,
    closed: bool,
}

/// A node with a driver that performs every effect immediately and in order.
pub(crate) struct Node {
    broker: Broker,
    disk: Disk,
    in_flight: Underway,
    jobs: VecDeque<(Op, LogJob)>,
    fx: Effects<Broker>,
    now: Now,
    pub reply: Option<BrokerReply>,
    client: Option<Client>,
    events: VecDeque<Event<Broker>>,
    connections: u64,
}

/// The start command of a node. Each incarnation gets a different seed.
fn start(incarnation: u8, overrides: &[(&str, i64)]) -> StartBroker {
    let mut settings = StaticConfig::new();
    for (name, value) in [
        ("node.id", "1"),
        ("log.segment.bytes", "1048576"),
        ("num.partitions", "1"),
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
        ("group.initial.rebalance.delay.ms", "0"),
        ("log.retention.check.interval.ms", "30000"),
    ] {
        settings.set(name, value).expect("the setting is valid");
    }
    for (name, value) in overrides {
        let value = value.to_string();
        let in_range = lookup(Scope::Broker, name).is_some_and(|it| it.check(&value).is_ok());
        if in_range {
            settings.set(name, &value).expect("the setting is valid");
        }
    }
    let at = |name: &str, port| ListenerAddress {
        name: name.to_owned(),
        host: "localhost".to_owned(),
        port,
    };
    StartBroker {
        settings: Arc::new(settings),
        listeners: vec![at("PLAINTEXT", 9092)],
        controller: at("CONTROLLER", 9093),
        security: Arc::default(),
        dirs: vec![ROOT],
        dir_names: vec!["data".to_owned()],
        ignores_case: false,
        quorum: ottla_broker::QuorumSettings::default(),
        seed: [incarnation; 32],
    }
}

impl Node {
    fn over(disk: Disk, incarnation: u8) -> Node {
        Node::started(disk, start(incarnation, &[]))
    }

    fn started(disk: Disk, start: StartBroker) -> Node {
        let mut node = Node {
            broker: Broker::new(),
            disk,
            in_flight: Underway::default(),
            jobs: VecDeque::new(),
            fx: Effects::new(),
            now: Now::new(Time(1_000_000_000), WallMs(1_700_000_000_000)),
            reply: None,
            client: None,
            events: VecDeque::from([Event::Command(BrokerCommand::Start(Box::new(start)))]),
            connections: 0,
        };
        node.await_reply();
        node
    }

    /// Copies the node, which must be idle and have no client.
    pub fn fork(&self) -> Node {
        assert!(self.client.is_none() && self.is_idle());
        Node {
            broker: self.broker.clone(),
            disk: self.disk.clone(),
            in_flight: Underway::default(),
            jobs: VecDeque::new(),
            fx: Effects::new(),
            now: self.now,
            reply: self.reply.clone(),
            client: None,
            events: VecDeque::new(),
            connections: self.connections,
        }
    }

    pub fn killed_and_restarted(self, overrides: &[(&str, i64)]) -> Node {
        Node::started(self.disk.killed(), start(2, overrides))
    }

    pub fn wall_ms(&self) -> i64 {
        self.now.wall.0
    }

    fn is_idle(&self) -> bool {
        self.events.is_empty() && self.jobs.is_empty() && self.in_flight.is_empty()
    }

    /// Runs one turn with at most one event, one job and one disk operation.
    fn turn(&mut self) {
        self.deliver();
        if let Some(event) = self.events.pop_front() {
            self.broker.step(self.now, event, &mut self.fx);
        }
        if let Some((op, job)) = self.jobs.pop_front() {
            let done = Event::Done(op, Ok(Output::Product(job.run())));
            self.broker.step(self.now, done, &mut self.fx);
        }
        if let Some((op, result)) = self.in_flight.happen(&mut self.disk, None) {
            let done = Event::Done(op, result.map(Output::Disk));
            self.broker.step(self.now, done, &mut self.fx);
        }
        self.broker.settle(self.now, &mut self.fx);
        self.broker.check();
        let effects: Vec<Effect<Broker>> = self.fx.drain().collect();
        effects.into_iter().for_each(|effect| self.perform(effect));
    }

    fn perform(&mut self, effect: Effect<Broker>) {
        match effect {
            Effect::Disk(op, what) => self.in_flight.issue(op, what),
            Effect::Work(op, job) => self.jobs.push_back((op, job)),
            Effect::Reply(reply) => self.reply = Some(reply),
            Effect::Note(_) => {}
            Effect::Store(..) => unreachable!("the node has no object store"),
            Effect::Receive(conn, want) => {
                let client = self.client(conn);
                assert!(client.want.is_none(), "a Receive is already pending");
                client.want = Some(want);
            }
            Effect::Send(conn, parts) => {
                for part in parts.0 {
                    let bytes = match part {
                        Part::Bytes(bytes) => bytes,
                        Part::File {
                            file,
                            position,
                            length,
                        } => self.disk.range(file, position, length as usize),
                    };
                    let client = self.client(conn);
                    client.queued += bytes.len() as u64;
                    client.got.extend_from_slice(&bytes);
                }
                let sent = Event::Sent(conn, self.client(conn).queued, None);
                self.events.push_back(sent);
            }
            Effect::Close(conn, _) => {
                self.client(conn).closed = true;
                self.events
                    .push_back(Event::Closed(conn, CloseReason::Requested));
            }
            // A request may have registered another node. It cannot be reached.
            Effect::Connect(conn, ..) => self
                .events
                .push_back(Event::Closed(conn, CloseReason::Refused)),
        }
    }

    fn client(&mut self, conn: Conn) -> &mut Client {
        let client = self.client.as_mut().filter(|client| client.conn == conn);
        let client = client.expect("the connection exists");
        assert!(!client.closed, "effect on a closed connection");
        client
    }

    /// Completes the pending `Receive` if enough input is available.
    fn deliver(&mut self) {
        let Some(client) = self.client.as_mut().filter(|client| !client.closed) else {
            return;
        };
        let Some(want) = &client.want else { return };
        let there = want.carry.len() + client.input.len();
        if client.input.is_empty() || there < want.least {
            return;
        }
        let mut bytes = want.carry.to_vec();
        let take = client.input.len().min(want.most - want.carry.len());
        bytes.extend(client.input.drain(..take));
        client.want = None;
        let received = Event::Received(client.conn, Bytes::from(bytes));
        self.events.push_back(received);
    }

    /// Runs until the node only waits for timers.
    fn run_until_idle(&mut self) {
        for _ in 0..100_000 {
            self.turn();
            let due = self.broker.deadline().is_some_and(|at| at <= self.now.mono);
            if self.is_idle() && !due {
                return;
            }
        }
        panic!("the node never becomes idle");
    }

    pub fn pass_ms(&mut self, ms: i64) {
        let until = self.now.mono.after_ms(ms);
        loop {
            self.run_until_idle();
            let next = self.broker.deadline().filter(|due| *due < until);
            let passed = next.unwrap_or(until).since(self.now.mono);
            self.now.mono = self.now.mono.after(passed);
            self.now.wall.0 += passed.as_millis() as i64;
            if next.is_none() {
                return self.run_until_idle();
            }
        }
    }

    fn await_reply(&mut self) {
        for _ in 0..1_000 {
            self.pass_ms(100);
            if self.reply.is_some() {
                return;
            }
        }
        panic!("the node reported neither readiness nor an exit");
    }

    /// Connects, sends `input`, waits and disconnects. Returns the bytes that the node sent.
    fn exchange(&mut self, input: &[u8]) -> Vec<u8> {
        self.exchange_on(CLIENTS, input)
    }

    pub fn exchange_on(&mut self, listener: u16, input: &[u8]) -> Vec<u8> {
        self.connections += 1;
        let conn = Conn(2 * self.connections);
        self.client = Some(Client {
            conn,
            input: input.iter().copied().collect(),
            got: Vec::new(),
            queued: 0,
            want: None,
            closed: false,
        });
        let peer = Peer {
            listener,
            address: "a client".into(),
        };
        self.events.push_back(Event::Opened(conn, peer));
        self.pass_ms(STAY_MS);
        let client = self.client.as_mut().expect("the client exists");
        if !client.closed {
            client.closed = true;
            self.events.push_back(Event::Closed(conn, CloseReason::Eof));
            self.run_until_idle();
        }
        self.client.take().expect("the client exists").got
    }
}

/// Counts the response frames, and asserts that all are complete.
fn frames(mut got: &[u8]) -> usize {
    let mut frames = 0;
    while !got.is_empty() {
        let length = got.first_chunk().map(|length| i32::from_be_bytes(*length));
        let length = usize::try_from(length.expect("a frame has a length"))
            .expect("the length is not negative");
        got = got.get(4 + length..).expect("the frame is complete");
        frames += 1;
    }
    frames
}

/// Asserts that the node responds to a new client.
fn assert_responds(node: &mut Node) {
    let version = ApiVersionsRequest::MAX_VERSION;
    let ask = ottla_protocol::request(ApiKey::ApiVersions, version, 7, None, |w| {
        let request = ApiVersionsRequest {
            client_software_name: "next".into(),
            client_software_version: "1".into(),
            ..ApiVersionsRequest::default()
        };
        request.encode(w, version)
    });
    let got = node.exchange(&ask.expect("the request encodes").bytes);
    assert_eq!(frames(&got), 1, "the next client must get one response");
    let mut reader = Reader::new(&got);
    assert_eq!(
        (reader.i32().is_ok(), reader.i32()),
        (true, Ok(7)),
        "correlation id"
    );
    assert_eq!(reader.i16(), Ok(0), "error code");
}

/// A node that serves topic `t` with one partition.
pub(crate) static SERVING: LazyLock<Node> = LazyLock::new(|| {
    let mut node = Node::over(Disk::over(Media::new(1 << 30)), 1);
    assert_eq!(node.reply, Some(BrokerReply::Ready));
    let request = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: "t".into(),
            num_partitions: 1,
            replication_factor: 1,
            ..CreatableTopic::default()
        }],
        timeout_ms: 1_000,
        ..CreateTopicsRequest::default()
    };
    let create =
        ottla_protocol::request(ApiKey::CreateTopics, 7, 7, None, |w| request.encode(w, 7));
    let got = node.exchange(&create.expect("the request encodes").bytes);
    assert_eq!(frames(&got), 1);
    node
});

/// That node's disk after a clean shutdown.
static STOPPED: LazyLock<Disk> = LazyLock::new(|| {
    let mut node = SERVING.fork();
    stop(&mut node);
    let clean = BrokerReply::Stopped(StopReason::Requested { clean: true });
    assert_eq!(node.reply, Some(clean));
    node.disk.killed()
});

fn stop(node: &mut Node) {
    node.reply = None;
    let by = Time::NEVER;
    node.events
        .push_back(Event::Command(BrokerCommand::Stop { by }));
    node.await_reply();
}

/// Whether the input creates many partitions. A 40-byte frame can request ten thousand, and the
/// memory limit does not apply to what an administrator explicitly requests.
fn creates_many_partitions(mut input: &[u8]) -> bool {
    while let Some((length, rest)) = input.split_first_chunk() {
        let length = usize::try_from(i32::from_be_bytes(*length)).unwrap_or(rest.len());
        let (frame, behind) = rest.split_at(length.min(rest.len()));
        if partitions(frame).is_some_and(|partitions| partitions > PARTITIONS) {
            return true;
        }
        input = behind;
    }
    false
}

/// The number of partitions that a frame requests, if it is a CreateTopics request.
fn partitions(frame: &[u8]) -> Option<i64> {
    let mut reader = Reader::new(frame);
    let header = RequestHeader::read(&mut reader).ok()?;
    if header.request_api_key != ApiKey::CreateTopics.code() {
        return None;
    }
    let request = CreateTopicsRequest::decode(&mut reader, header.request_api_version).ok()?;
    let topics = request.topics.iter();
    Some(
        topics
            .map(|topic| i64::from(topic.num_partitions.max(0)))
            .sum(),
    )
}

/// Sends the input on one connection. If the first byte is odd, the rest is a sequence of frames
/// with two-byte length prefixes, which are widened to four. Otherwise the rest is sent unchanged.
pub fn connection(bytes: &[u8]) {
    let mut chooser = Chooser(bytes);
    let framed = chooser.byte() & 1 == 1;
    let mut rest = chooser.rest();
    let mut input = Vec::new();
    while let (true, Some((length, behind))) = (framed, rest.split_first_chunk()) {
        let length = usize::from(u16::from_be_bytes(*length)).min(behind.len());
        let (frame, behind) = behind.split_at(length);
        input.extend((length as i32).to_be_bytes());
        input.extend(frame);
        rest = behind;
    }
    input.extend(rest);
    if creates_many_partitions(&input) {
        return;
    }
    let mut node = SERVING.fork();
    frames(&node.exchange(&input));
    assert_eq!(
        node.reply,
        Some(BrokerReply::Ready),
        "the node must keep serving"
    );
    assert_responds(&mut node);
}

/// The files outside of topic partitions that an input can corrupt.
const FILES: [&str; 12] = [
    "meta.properties",
    ".kafka_cleanshutdown",
    "bootstrap.checkpoint",
    "recovery-point-offset-checkpoint",
    "log-start-offset-checkpoint",
    "replication-offset-checkpoint",
    "__cluster_metadata-0/quorum-state",
    "__cluster_metadata-0/partition.metadata",
    "__cluster_metadata-0/leader-epoch-checkpoint",
    "__cluster_metadata-0/00000000000000000000.log",
    "__cluster_metadata-0/00000000000000000000.index",
    "__cluster_metadata-0/00000000000000000000-0000000000.checkpoint",
];

/// The first byte chooses the file, and the rest corrupts it as [`mangled`] describes.
pub fn boot(bytes: &[u8]) {
    let mut chooser = Chooser(bytes);
    let path = FILES[usize::from(chooser.byte()) % FILES.len()];
    let mut disk = STOPPED.clone();
    let file = corrupted(disk.bytes(path).as_deref().unwrap_or_default(), chooser);
    let (dir, name) = path.rsplit_once('/').unwrap_or(("", path));
    disk.put(dir, name, &file);
    let mut node = Node::over(disk, 2);
    if node.reply == Some(BrokerReply::Ready) {
        assert_responds(&mut node);
    }
    if node.reply == Some(BrokerReply::Ready) {
        stop(&mut node);
    }
    match node.reply {
        Some(BrokerReply::Stopped(StopReason::Refused(why) | StopReason::Offline(why))) => {
            assert!(
                !why.is_empty() && !why.contains('\n'),
                "expected a one-line error: {why}"
            );
        }
        Some(BrokerReply::Stopped(StopReason::Requested { .. })) => {}
        other => panic!("the node did not stop: {other:?}"),
    }
}
