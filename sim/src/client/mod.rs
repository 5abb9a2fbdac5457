//! Simulated Kafka clients: pure state machines that turn time and network events into [`Act`]s.
//!
//! A client starts its script's operations in order, each once it is due and the in-flight limit
//! allows. An operation becomes a `task`, which the `*_requests` modules turn into a request.
//! `sending` sends that, and `responses` completes or retries the task. Its random choices depend
//! only on the client and its number.
//!
//! The client reports each request to the oracles before it sends it, and later reports exactly one
//! decoded response or loss. A request with acks=0 counts as lost immediately. A response that is
//! out of order or does not decode completely is reported as garbled, and closes the connection.

mod admin_requests;
mod assignor;
mod connection;
mod decode;
mod encode;
mod fetch_requests;
mod framing;
mod group_requests;
mod member;
mod modern_member;
mod modern_requests;
mod operations;
mod produce_requests;
mod producer;
mod reader;
mod recorder;
mod responses;
mod routing;
pub mod security;
mod sending;
mod share_consumer;
mod share_requests;
mod sweep;
mod sweep_requests;
mod task;
#[cfg(test)]
mod tests;
mod topics;
mod transaction_requests;
mod transactor;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::ErrorCode;

use crate::client::security::login::PipelinedLogin;
use crate::draw::{Domain, Draw, Stream, mix};
use crate::environment::net::{ClientSocketEvent, Link, NodeId};
use crate::history::{Partition, Reply, SentRequest};
use crate::script::accounts::APP;
use crate::script::{ClientScript, MS, Nanos, Script};
use connection::{Connection, InFlight, State};
use framing::next_frame;
use member::Member;
use modern_member::ModernMember;
use producer::Producer;
use reader::Reader;
pub use recorder::Recorder;
use share_consumer::ShareConsumer;
use sweep::Sweep;
pub use sweep_requests::CorruptData;
use task::{INTERNAL, Task, TaskKind};
use topics::Topics;
use transactor::Transactor;

/// The number of batches that Kafka remembers per idempotent producer.
const IDEMPOTENT_IN_FLIGHT: u32 = 5;

/// Up to this many tasks can back off without counting toward the in-flight limit.
const MAX_BACKING_OFF: usize = 8;

/// How long a client of a cluster waits for a connection.
const CONNECT_TIMEOUT: Nanos = 2_000 * MS;

/// An effect of a client.
#[derive(Clone, Debug)]
pub enum Act {
    /// Opens a connection. The caller responds with [`Client::connecting`].
    Connect {
        /// The broker.
        node: NodeId,
        /// The index of its listener.
        listener: u16,
    },
    /// Sends bytes.
    Send(Link, Bytes),
    /// Closes a connection.
    Close(Link),
    /// Reports a request that is about to be sent.
    SentRequest(Arc<SentRequest>),
    /// Reports a response.
    Responded(Arc<SentRequest>, Reply),
    /// Reports the throttle time of the response that is reported next.
    Throttled(Nanos),
    /// Reports that a request will get no response.
    Lost(Arc<SentRequest>),
    /// Reports that the node has closed a connection with these requests in flight, oldest first.
    HungUp(NodeId, Link, Vec<Arc<SentRequest>>),
    /// Reports an invalid response.
    Garbled(NodeId, String),
}

/// One client.
#[derive(Clone)]
pub struct Client {
    script: Arc<Script>,
    place: usize,
    draw: Draw,
    now: Nanos,
    wall: i64,
    /// One connection per broker.
    connections: Vec<Connection>,
    /// The connection that is being served, or on which the next request is sent.
    at: usize,
    /// The connection to try first for a request that any broker can serve.
    home: usize,
    correlation: i32,
    /// The known coordinators, by group or transactional id.
    coordinators: BTreeMap<Arc<str>, NodeId>,
    topics: Topics,
    producer: Producer,
    reader: Reader,
    member: Member,
    modern: Option<ModernMember>,
    transactor: Transactor,
    share: Option<ShareConsumer>,
    /// The end offsets that DescribeShareGroupOffsets has reported.
    described_ends: BTreeMap<Partition, i64>,
    tasks: Vec<Task>,
    sweep: Option<Sweep>,
    next_op: usize,
    /// Whether that operation is due, whatever its time.
    is_hurried: bool,
    finished: bool,
    /// Whether it waits for its ACLs.
    is_held: bool,
    /// The number of tasks created.
    orders: u64,
    /// The number of random streams created for internal tasks.
    internal: u64,
    /// The effects of the current event.
    acts: Vec<Act>,
}

impl Client {
    /// Creates the client with this index in the script.
    pub fn new(script: Arc<Script>, place: usize, draw: Draw) -> Client {
        Client {
            topics: Topics::new(&script),
            connections: script.topology.brokers().map(Connection::new).collect(),
            at: 0,
            home: place,
            correlation: if script.aged { i32::MAX - 40 } else { 0 },
            coordinators: BTreeMap::new(),
            producer: Producer::new(if script.aged { i32::MAX - 20 } else { 0 }),
            script,
            place,
            draw,
            now: 0,
            wall: 0,
            reader: Reader::default(),
            member: Member::new(),
            modern: None,
            transactor: Transactor::default(),
            share: None,
            described_ends: BTreeMap::new(),
            tasks: Vec::new(),
            sweep: None,
            next_op: 0,
            is_hurried: false,
            finished: false,
            is_held: false,
            orders: 0,
            internal: 0,
            acts: Vec::new(),
        }
    }

    fn me(&self) -> &ClientScript {
        &self.script.clients[self.place]
    }

    /// Its id in the script.
    pub fn id(&self) -> u32 {
        self.me().id
    }

    /// The time of its next timer.
    pub fn wake_at(&self) -> Option<Nanos> {
        let me = self.me();
        let mut at: Option<Nanos> = None;
        let mut also = |when: Nanos| at = Some(at.map_or(when, |at| at.min(when)));
        let is_over = self.is_over();
        for connection in &self.connections {
            match connection.state {
                State::Down { until } if connection.is_awaited => also(until),
                State::Requested { since } | State::Connecting { since, .. } => {
                    also(self.connect_deadline(since))
                }
                State::Up { .. } if is_over => also(self.now),
                State::Down { .. } | State::Up { .. } => {}
            }
            if let Some(request) = connection.in_flight.front() {
                also(request.deadline);
            }
        }
        for task in &self.tasks {
            also(task.until);
            if task.not_before > self.now {
                also(task.not_before);
            }
        }
        if self.topics.needs_refresh() && self.topics.not_before > self.now {
            also(self.topics.not_before);
        }
        if let Some(sweep) = &self.sweep {
            if self.finished {
                also(sweep.until);
            }
            if !sweep.busy && sweep.not_before > self.now {
                also(sweep.not_before);
            }
        }
        if let Some(op) = me.ops.get(self.next_op)
            && self.may_begin()
        {
            also(if self.is_hurried { self.now } else { op.at });
        }
        let modern = self.modern.as_ref().and_then(ModernMember::wake_at);
        let transactor = self.transactor.wake_at(self.now);
        let timers = [self.member.wake_at(), modern, transactor].into_iter();
        for when in timers.flatten().filter(|when| *when > self.now) {
            also(when);
        }
        if let Some(when) = self.share.as_ref().and_then(|it| it.wake_at(self.now)) {
            also(when.max(self.member.frozen));
        }
        if self.member.frozen > self.now {
            also(self.member.frozen);
        }
        at
    }

    /// Handles the passage of time.
    pub fn on_time(&mut self, now: Nanos, wall_ms: i64, acts: &mut Vec<Act>) {
        (self.now, self.wall) = (now, wall_ms);
        self.expire_timeouts();
        self.advance();
        acts.append(&mut self.acts);
    }

    /// Receives the link for an [`Act::Connect`].
    pub fn connecting(&mut self, node: NodeId, link: Link) {
        if let Some(at) = self.connection_to(node)
            && let State::Requested { since } = self.connections[at].state
        {
            self.connections[at].state = State::Connecting { link, since };
        }
    }

    /// Handles a network event.
    pub fn on_net(
        &mut self,
        now: Nanos,
        wall_ms: i64,
        notification: ClientSocketEvent,
        acts: &mut Vec<Act>,
    ) {
        (self.now, self.wall) = (now, wall_ms);
        let link = notification.link();
        let mut connections = self.connections.iter();
        let Some(at) = connections.position(|it| it.link() == Some(link)) else {
            return;
        };
        self.at = at;
        let connection = &mut self.connections[at];
        match notification {
            ClientSocketEvent::Connected(_) => {
                connection.up(link);
                let mechanism = self.script.security.as_ref().map(|it| it.brokers);
                if let Some((login, bytes)) = PipelinedLogin::start(mechanism, APP) {
                    connection.login = login;
                    self.acts.push(Act::Send(link, bytes));
                }
                self.negotiate_versions();
            }
            ClientSocketEvent::Received(_, bytes) => {
                let bytes = connection.login.strip(bytes);
                connection.input.extend_from_slice(&bytes);
                if let Err(error) = self.read() {
                    let node = self.connections[self.at].node;
                    self.acts.push(Act::Garbled(node, error));
                    self.close_connection();
                }
            }
            ClientSocketEvent::HungUp(link) => {
                let open = connection
                    .in_flight
                    .iter()
                    .map(|request| Arc::clone(&request.sent));
                self.acts
                    .push(Act::HungUp(connection.node, link, open.collect()));
            }
            ClientSocketEvent::Gone(_) => self.on_disconnected(),
        }
        self.advance();
        acts.append(&mut self.acts);
    }

    /// Starts no operations until [`Client::release`].
    pub fn hold(&mut self) {
        self.is_held = true;
    }

    /// See [`Client::hold`].
    pub fn release(&mut self) {
        self.is_held = false;
    }

    /// Stops starting operations.
    pub fn finish(&mut self) {
        self.finished = true;
        self.member.finish(self.now);
        self.modern.iter_mut().for_each(ModernMember::finish);
        self.transactor.finish();
        self.share.iter_mut().for_each(ShareConsumer::drain);
        let until = self.now.saturating_add(self.me().patience);
        if let Some(sweep) = &mut self.sweep {
            sweep.until = sweep.until.max(until);
        }
    }

    /// Ends the membership, with or without LeaveGroup, once all members have joined.
    pub fn retire(&mut self) {
        let entity = u64::from(self.id()) << 32 | u64::from(INTERNAL);
        if self.draw.one_in(Domain::ClientThink, entity, u64::MAX, 2) {
            self.member.leave();
            self.modern.iter_mut().for_each(ModernMember::leave);
        } else {
            self.member.vanish();
            self.modern = None;
        }
    }

    /// Whether it has no work left, other than the heartbeats of a stable member.
    pub fn is_idle(&self) -> bool {
        let of_member = |request: &InFlight| {
            matches!(request.task.kind, TaskKind::Member | TaskKind::Modern(_))
        };
        self.tasks.is_empty()
            && self.in_flight().all(of_member)
            && self.sweep.is_none()
            && self.member.is_idle()
            && !self.modern.as_ref().is_some_and(ModernMember::is_leaving)
            && self.transactor.is_idle()
            && self.share.as_ref().is_none_or(ShareConsumer::is_idle)
            && (self.finished || self.next_op >= self.me().ops.len())
    }

    /// Whether it no longer needs its connections.
    fn is_over(&self) -> bool {
        self.finished
            && self.is_idle()
            && !self.member.is_active()
            && self.modern.is_none()
            && self.in_flight().next().is_none()
    }

    /// The requests in flight, on all connections.
    fn in_flight(&self) -> impl Iterator<Item = &InFlight> {
        self.connections
            .iter()
            .flat_map(|connection| &connection.in_flight)
    }

    /// When a connection attempt times out. With other brokers to try, that is soon.
    fn connect_deadline(&self, since: Nanos) -> Nanos {
        let most = if self.connections.len() > 1 {
            CONNECT_TIMEOUT
        } else {
            Nanos::MAX
        };
        since.saturating_add(self.me().patience.min(most))
    }

    fn max_in_flight(&self) -> usize {
        let most = match self.me().idempotent {
            true => IDEMPOTENT_IN_FLIGHT,
            false => u32::MAX,
        };
        self.me().in_flight.clamp(1, most) as usize
    }

    /// Whether an operation may start once it is due.
    fn may_begin(&self) -> bool {
        let backing_off = self.tasks.iter().filter(|task| task.not_before > self.now);
        let backing_off = backing_off.count().min(MAX_BACKING_OFF);
        let in_flight = self.tasks.len() - backing_off + self.in_flight().count();
        !self.finished
            && !self.is_held
            && self.member.frozen <= self.now
            && self.sweep.is_none()
            && !self
                .connections
                .iter()
                .any(|connection| connection.draining)
            && in_flight < self.max_in_flight() * self.connections.len()
    }

    /// The request timeout.
    fn request_timeout(&self) -> Nanos {
        let patience = self.me().patience;
        if self.sweep.is_some() {
            patience / 8
        } else {
            patience
        }
    }

    fn expire_timeouts(&mut self) {
        for at in 0..self.connections.len() {
            let connection = &self.connections[at];
            let deadline = match connection.state {
                State::Requested { since } | State::Connecting { since, .. } => {
                    Some(self.connect_deadline(since))
                }
                State::Up { .. } | State::Down { .. } => {
                    connection.in_flight.front().map(|request| request.deadline)
                }
            };
            if deadline.is_some_and(|deadline| deadline <= self.now) {
                self.at = at;
                self.close_connection();
            }
        }
        let now = self.now;
        for task in self
            .tasks
            .extract_if(.., |task| task.until <= now)
            .collect::<Vec<_>>()
        {
            self.give_up(task);
        }
        if self.finished && self.sweep.as_ref().is_some_and(|sweep| sweep.until <= now) {
            self.sweep = None;
        }
    }

    /// Does all the work that is possible now.
    fn advance(&mut self) {
        loop {
            let begun = self.begin();
            let sent = self.send();
            let closed = self.maintain_connections();
            if !begun && !sent && !closed {
                return;
            }
        }
    }

    /// Opens the connections that requests wait for, and closes those that are no longer needed.
    /// Returns whether it closed one.
    fn maintain_connections(&mut self) -> bool {
        let (now, listener, is_over) = (self.now, self.me().listener, self.is_over());
        let mut closed = false;
        for connection in &mut self.connections {
            match connection.state {
                State::Up { link }
                    if connection.in_flight.is_empty() && (connection.draining || is_over) =>
                {
                    self.acts.push(Act::Close(link));
                    connection.failures = 0;
                    connection.down(now);
                    closed = true;
                }
                State::Down { until }
                    if until <= now && std::mem::take(&mut connection.is_awaited) =>
                {
                    connection.state = State::Requested { since: now };
                    self.acts.push(Act::Connect {
                        node: connection.node,
                        listener,
                    });
                }
                _ => {}
            }
        }
        closed
    }

    /// Handles all complete frames on the current connection.
    fn read(&mut self) -> Result<(), String> {
        while let Some(frame) = next_frame(&mut self.connections[self.at].input)? {
            self.on_frame(&frame)?;
            if !matches!(self.connections[self.at].state, State::Up { .. }) {
                break;
            }
        }
        Ok(())
    }

    /// Handles the response to the oldest in-flight request.
    fn on_frame(&mut self, frame: &Bytes) -> Result<(), String> {
        let Some(request) = self.connections[self.at].in_flight.front() else {
            return Err("response without a request".to_owned());
        };
        let (key, version) = (request.frame.key, request.frame.version);
        let reply = decode::response(request.frame, &request.sent.body, frame)?;
        if self.script.security.is_some() {
            self.acts
                .extend(decode::throttle_time(key, version, frame).map(Act::Throttled));
        }
        let connection = &mut self.connections[self.at];
        let request = connection.in_flight.pop_front().expect("it was decoded");
        connection.failures = 0;
        // The response precedes the effects that it causes.
        let at = self.acts.len();
        self.learn_coordinator(&request.sent.body, &reply);
        self.on_reply(request.task, &request.sent, &reply);
        self.acts.insert(at, Act::Responded(request.sent, reply));
        Ok(())
    }

    fn close_connection(&mut self) {
        if let Some(link) = self.connections[self.at].link() {
            self.acts.push(Act::Close(link));
        }
        self.on_disconnected();
    }

    /// Backs off, and reports the connection's in-flight requests as lost.
    fn on_disconnected(&mut self) {
        let connection = &self.connections[self.at];
        let backoff = self.backoff(connection.failures, connection.opened);
        self.connections[self.at].failures += 1;
        self.forget_routes();
        for request in self.connections[self.at].down(self.now + backoff) {
            self.acts.push(Act::Lost(Arc::clone(&request.sent)));
            self.on_lost(request.task, &request.sent);
        }
    }

    /// An exponential backoff with jitter.
    fn backoff(&self, failures: u32, n: u64) -> Nanos {
        let entity = u64::from(self.id()) << 32 | u64::from(INTERNAL);
        let most = (20 * MS) << failures.min(5);
        let n = mix(u64::from(failures)) ^ n;
        most / 4 + self.draw.below(Domain::ClientThink, entity, n, most)
    }

    /// Creates a task for an operation, or an internal one.
    fn task(&mut self, op: u32, until: Nanos, kind: TaskKind) -> Task {
        self.orders += 1;
        Task {
            order: self.orders,
            op,
            stream: self.stream(op),
            tries: 0,
            not_before: 0,
            until,
            raw: false,
            kind,
        }
    }

    /// The random stream of an operation or of an internal task.
    fn stream(&mut self, op: u32) -> Stream {
        let mut entity = u64::from(self.id()) << 32 | u64::from(op);
        if op == INTERNAL {
            self.internal += 1;
            entity = mix(entity ^ mix(self.internal));
        }
        self.draw.stream(Domain::ClientThink, entity)
    }

    /// Queues a task in creation order.
    fn enqueue(&mut self, task: Task) {
        let behind = |other: &Task| other.order < task.order;
        let at = self.tasks.partition_point(behind);
        self.tasks.insert(at, task);
    }

    fn enqueue_new(&mut self, op: u32, until: Nanos, kind: TaskKind) {
        let task = self.task(op, until, kind);
        self.enqueue(task);
    }
}

fn is_retriable(error: i16) -> bool {
    ErrorCode::from_code(error).is_some_and(ErrorCode::is_retriable)
}
