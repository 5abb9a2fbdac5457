//! The connections to the brokers: one channel per broker and lane, opened on demand.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use ottla_channel::{Channel, ChannelSettings, Completed, ConnectionIds, Failure, Versions};
use ottla_machine::{CloseReason, Conn, Effects, Endpoint, Machine, Now, Rng, Time};

use super::call::{Body, Call, Lane, Response};
use crate::config::Config;
use crate::error::{Error, ErrorKind};

/// The node id of the first bootstrap address. The others count down from it.
pub(crate) const FIRST_BOOTSTRAP: i32 = -1;

struct Connection {
    channel: Channel<Call>,
    /// The last response, or the first call after an idle period.
    active_at: Time,
    /// Whether to close it in the next turn.
    is_dropped: bool,
}

pub(crate) struct Network {
    client_id: Arc<str>,
    /// Brokers by node id. Bootstrap addresses have negative ids.
    nodes: BTreeMap<i32, Endpoint>,
    connections: BTreeMap<(i32, Lane), Connection>,
    /// Calls for the next poll, in order.
    queued: Vec<(i32, Lane, Call)>,
    responses: VecDeque<Response>,
    ids: ConnectionIds,
    last_call: u64,
    rng: Rng,
}

impl Network {
    pub(crate) fn new(config: &Config, rng: Rng) -> Network {
        let bootstrap = config.bootstrap.iter().cloned();
        Network {
            client_id: config.client_id.clone(),
            nodes: (0..)
                .map(|index| FIRST_BOOTSTRAP - index)
                .zip(bootstrap)
                .collect(),
            connections: BTreeMap::new(),
            queued: Vec::new(),
            responses: VecDeque::new(),
            ids: ConnectionIds::default(),
            last_call: 0,
            rng,
        }
    }

    /// The ids of the known brokers.
    pub(crate) fn brokers(&self) -> impl Iterator<Item = i32> {
        self.nodes.range(0..).map(|(id, _)| *id)
    }

    /// The number of brokers and bootstrap addresses.
    pub(crate) fn len(&self) -> usize {
        self.nodes.len()
    }

    pub(crate) fn knows(&self, node: i32) -> bool {
        self.nodes.contains_key(&node)
    }

    /// The next node in a cycle through all brokers and bootstrap addresses. Including the latter
    /// lets the client find a cluster whose brokers have all moved (KIP-899).
    pub(crate) fn node_after(&self, node: i32) -> i32 {
        let later = self.nodes.keys().find(|id| node < **id);
        *later
            .or(self.nodes.keys().next())
            .expect("there is a bootstrap address")
    }

    /// A random broker, or a random bootstrap address if no broker is known.
    pub(crate) fn random_node(&mut self) -> i32 {
        let mut nodes: Vec<i32> = self.brokers().collect();
        if nodes.is_empty() {
            nodes.extend(self.nodes.keys());
        }
        nodes[self.rng.below(nodes.len() as u64) as usize]
    }

    /// Adds a broker or changes its address.
    pub(crate) fn set_broker(&mut self, node: i32, host: &str, port: i32) {
        let (Ok(port), 0..) = (u16::try_from(port), node) else {
            return;
        };
        let host = host.into();
        let endpoint = Endpoint { host, port };
        if self.nodes.get(&node) != Some(&endpoint) {
            self.nodes.insert(node, endpoint);
            self.drop_where(|id, _| id == node);
        }
    }

    /// Forgets the brokers that the cluster no longer lists, and fails their calls.
    pub(crate) fn retain_brokers(&mut self, is_listed: impl Fn(i32) -> bool) {
        self.nodes.retain(|id, _| *id < 0 || is_listed(*id));
        self.drop_where(|id, _| 0 <= id && !is_listed(id));
    }

    /// Closes connections and fails their calls.
    pub(crate) fn drop_where(&mut self, matches: impl Fn(i32, Lane) -> bool) {
        for (&(node, lane), connection) in &mut self.connections {
            connection.is_dropped |= matches(node, lane);
        }
    }

    /// Closes the idle connections to bootstrap addresses.
    pub(crate) fn drop_bootstrap(&mut self) {
        for (&(node, _), connection) in &mut self.connections {
            connection.is_dropped |= node < 0 && connection.channel.is_empty();
        }
    }

    pub(crate) fn versions(&self, node: i32, lane: Lane) -> Option<&Versions> {
        self.connections.get(&(node, lane))?.channel.versions()
    }

    /// Queues a call, and returns the id that its response will have.
    pub(crate) fn call(&mut self, node: i32, lane: Lane, mut call: Call) -> u64 {
        self.last_call += 1;
        call.id = self.last_call;
        self.queued.push((node, lane, call));
        self.last_call
    }

    /// Since when a broker with pending calls has been silent, for the longest such silence.
    pub(crate) fn silent_since(&self) -> Option<Time> {
        let busy = self
            .connections
            .values()
            .filter(|it| !it.channel.is_empty());
        busy.map(|connection| connection.active_at).min()
    }

    pub(crate) fn next_response(&mut self) -> Option<Response> {
        self.responses.pop_front()
    }

    pub(crate) fn on_opened(&mut self, now: Now, conn: Conn) {
        self.on_conn(conn, |it, _| it.channel.on_opened(now, conn));
    }

    pub(crate) fn on_received<M: Machine>(
        &mut self,
        now: Now,
        conn: Conn,
        bytes: Bytes,
        fx: &mut Effects<M>,
    ) {
        self.on_conn(conn, |it, completed| {
            it.active_at = now.mono;
            it.channel.on_received(now, conn, bytes, fx, completed);
        });
    }

    pub(crate) fn on_closed(&mut self, now: Now, conn: Conn, why: CloseReason) {
        self.on_conn(conn, |it, completed| {
            it.channel.on_closed(now, conn, why, completed)
        });
    }

    fn on_conn(
        &mut self,
        conn: Conn,
        handle: impl FnOnce(&mut Connection, &mut Vec<Completed<Call>>),
    ) {
        let mut all = self.connections.iter_mut();
        if let Some((&key, connection)) = all.find(|(_, it)| it.channel.conn() == Some(conn)) {
            let mut completed = Vec::new();
            handle(connection, &mut completed);
            respond(
                key,
                connection.channel.to(),
                &mut completed,
                &mut self.responses,
            );
        }
    }

    /// Closes dropped connections, sends the queued calls and expires overdue ones.
    pub(crate) fn poll<M: Machine>(&mut self, now: Now, fx: &mut Effects<M>) {
        let mut completed = Vec::new();
        self.connections.retain(|&key, it| {
            if it.is_dropped {
                it.channel
                    .fail(now, Failure::Disconnected, fx, &mut completed);
                respond(key, it.channel.to(), &mut completed, &mut self.responses);
            }
            !it.is_dropped
        });
        for (node, lane, call) in std::mem::take(&mut self.queued) {
            self.enqueue(now, node, lane, call);
        }
        for (&key, it) in &mut self.connections {
            it.channel.poll(now, &mut self.ids, fx, &mut completed);
            respond(key, it.channel.to(), &mut completed, &mut self.responses);
        }
    }

    fn enqueue(&mut self, now: Now, node: i32, lane: Lane, call: Call) {
        let Some(to) = self.nodes.get(&node) else {
            let why = format!("broker {node} is not in the cluster's metadata");
            return self.responses.push_back(Response {
                id: call.id,
                node,
                lane,
                key: call.request.key(),
                body: Err(Error::new(ErrorKind::Network, why)),
            });
        };
        let connection = self.connections.entry((node, lane)).or_insert_with(|| {
            let settings = ChannelSettings {
                to: to.clone(),
                client_id: self.client_id.clone(),
                software_version: env!("CARGO_PKG_VERSION").into(),
                pipelined: true,
                transport: ottla_machine::Transport::Plaintext,
                login: None,
            };
            Connection {
                channel: Channel::new(settings, self.rng.child(call.id)),
                active_at: now.mono,
                is_dropped: false,
            }
        });
        if connection.channel.is_empty() {
            connection.active_at = now.mono;
        }
        let mut completed = Vec::new();
        connection.channel.call(now, call, &mut completed);
        respond((node, lane), to, &mut completed, &mut self.responses);
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        if !self.responses.is_empty() {
            return Some(Time::ZERO);
        }
        let channels = self.connections.values();
        channels.filter_map(|it| it.channel.deadline()).min()
    }
}

fn respond(
    (node, lane): (i32, Lane),
    to: &Endpoint,
    completed: &mut Vec<Completed<Call>>,
    responses: &mut VecDeque<Response>,
) {
    for Completed {
        call,
        result,
        was_sent,
    } in completed.drain(..)
    {
        let key = call.request.key();
        let body = result
            .map(|(version, bytes)| Body {
                node,
                key,
                version,
                bytes,
            })
            .map_err(|failure| describe(failure, &call, node, to).unknown_if(was_sent));
        responses.push_back(Response {
            id: call.id,
            node,
            lane,
            key,
            body,
        });
    }
}

fn describe(failure: Failure, call: &Call, node: i32, to: &Endpoint) -> Error {
    let (host, port, key) = (to.host.escape_debug(), to.port, call.request.key());
    let peer = match node {
        ..0 => format!("{host}:{port}"),
        _ => format!("broker {node} at {host}:{port}"),
    };
    let network = |message: String| Error::new(ErrorKind::Network, message);
    match failure {
        Failure::Refused => network(format!("{peer} refused the connection")),
        Failure::Disconnected => network(format!("the connection to {peer} failed")),
        Failure::QueueFull => network(format!("too many requests are waiting for {peer}")),
        Failure::Tls(why) => network(format!("TLS to {peer} failed: {why}")),
        Failure::LoginRejected => network(format!("{peer} rejected the SASL login")),
        Failure::UnsupportedMechanism => {
            network(format!("{peer} does not offer the SASL mechanism"))
        }
        Failure::TimedOut => {
            Error::timed_out(&format!("{peer} did not respond to {key} in time"), None)
        }
        Failure::Malformed => network(format!(
            "{peer} sent a malformed or oversized response; check that it is a PLAINTEXT Kafka \
             listener"
        )),
        Failure::Unsupported { offered } => {
            let (first, last) = (*call.versions.start(), *call.versions.end());
            if offered.is_some_and(|(lowest, highest)| lowest <= last && first <= highest) {
                let why = "a string is longer than 32767 bytes, or the request is too large";
                return Error::invalid(format!("cannot encode the {key} request: {why}"));
            }
            let what = format!("{peer} does not serve {key} in versions {first} to {last}");
            let code = ottla_protocol::ErrorCode::UnsupportedVersion.code();
            Error::kafka(
                &what,
                code,
                Some("the client needs a broker of Kafka 3.0 or later"),
            )
        }
    }
}
