//! A user executes its steps one at a time: it connects, logs in, sends the request, and waits for
//! the response. A timeout or a lost connection ends the step. It takes leaders, topic ids, tokens
//! and its password from the committed metadata, which the node that it calls may not have yet.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use ottla_coordinator::partition_of;
use ottla_machine::NodeId;
use ottla_metadata::Image;
use ottla_sasl::{
    ClientExchange, ClientStep, Credentials, Mechanism, SaltedPasswordCache, ScramMechanism,
    Secret, delegation_token_password,
};

use super::wire::{self, Context, Memory};
use crate::client::framing::next_frame;
use crate::draw::{Domain, Stream};
use crate::environment::net::{ClientSocketEvent, Link, Net, NetContext};
use crate::history::security::{Body, Outcome, UserEvent, UserRequest, tagged};
use crate::history::transactions;
use crate::readers::group_log;
use crate::script::accounts;
use crate::script::security::{Action, Login, Step, UserScript};
use crate::script::{MS, Nanos, Script};

const TIMEOUT: Nanos = 1_200 * MS;
const WRONG_PASSWORD: u8 = 2;
/// The number of recent tokens that a user chooses from.
const RECENT_TOKENS: usize = 3;
/// The number of request ids of each user.
const REQUESTS: u32 = 1_000_000;

/// The surroundings of a user during one call.
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub struct UserContext<'a> {
    pub net: &'a mut Net,
    pub ctx: NetContext<'a>,
    pub script: &'a Script,
    /// The committed metadata.
    pub image: &'a Image,
    pub wall: i64,
    /// Receives the events for the oracles.
    pub events: Vec<UserEvent>,
}

#[derive(Default)]
struct Connection {
    link: Link,
    is_up: bool,
    /// When to log in next.
    login_at: Nanos,
    input: BytesMut,
}

/// The step in progress.
struct Attempt {
    step: Step,
    stream: Stream,
    node: NodeId,
    deadline: Nanos,
    /// The login or request in flight, and its last frame.
    sent: Option<(Arc<UserRequest>, Bytes)>,
    /// The login in progress, and its first message.
    exchange: Option<(ClientExchange, Bytes)>,
}

/// One user.
#[derive(Default)]
pub struct User {
    /// Its id on the network.
    pub client: u32,
    /// The steps that have not started.
    pub steps: VecDeque<Step>,
    /// When it is on the agenda.
    pub awake: Option<Nanos>,
    name: String,
    reauthenticates: bool,
    last_id: u32,
    /// Its last known password.
    password: u8,
    /// The ids of the tokens that it has seen, in that order. Some have been removed since.
    tokens: Vec<String>,
    memory: Memory,
    /// The derived keys by password, where `None` is the last token.
    salted: BTreeMap<Option<u8>, SaltedPasswordCache>,
    connections: BTreeMap<NodeId, Connection>,
    attempt: Option<Attempt>,
}

impl User {
    /// A user that has not started.
    pub fn new(script: &UserScript) -> User {
        User {
            client: accounts::client(script.id),
            steps: script.steps.iter().cloned().collect(),
            name: script.name.clone(),
            reauthenticates: script.reauthenticates,
            last_id: script.id * REQUESTS,
            ..User::default()
        }
    }

    /// The time of its next timer, or `None` if it has finished.
    pub fn wake_at(&self) -> Option<Nanos> {
        let deadline = self.attempt.as_ref().map(|it| it.deadline);
        deadline.or(self.steps.front().map(|it| it.at))
    }

    /// Handles a network event, or else the passage of time.
    pub fn run(&mut self, event: Option<&ClientSocketEvent>, cx: &mut UserContext<'_>) {
        if let Some(event) = event {
            self.on_net(event, cx);
        }
        if let Some(late) = self.attempt.take_if(|it| it.deadline <= cx.ctx.now) {
            self.close(late.node, cx);
        }
        if self.attempt.is_none()
            && let Some(step) = self.steps.pop_front_if(|it| it.at <= cx.ctx.now)
        {
            self.begin(step, cx);
        }
    }

    fn on_net(&mut self, event: &ClientSocketEvent, cx: &mut UserContext<'_>) {
        use ClientSocketEvent::{Connected, Gone, HungUp, Received};
        let mut connections = self.connections.iter_mut();
        let Some((&node, connection)) = connections.find(|(_, it)| it.link == event.link()) else {
            return;
        };
        let mut frame = None;
        match event {
            Connected(_) => connection.is_up = true,
            Received(_, bytes) => {
                connection.input.extend_from_slice(bytes);
                frame = next_frame(&mut connection.input).unwrap_or_default();
            }
            HungUp(_) | Gone(_) => self.close(node, cx),
        }
        let attempt = self.attempt.take_if(|it| it.node == node);
        match (event, attempt, frame) {
            (Connected(_), Some(attempt), _) => self.log_in(attempt, cx),
            (Received(..), Some(attempt), Some(frame)) => self.on_frame(attempt, &frame, cx),
            (Received(..), Some(attempt), None) => self.attempt = Some(attempt),
            (.., frame) => assert!(frame.is_none(), "a response has no request"),
        }
    }

    fn close(&mut self, node: NodeId, cx: &mut UserContext<'_>) {
        if let Some(connection) = self.connections.remove(&node) {
            cx.net.client_close(connection.link, &mut cx.ctx);
        }
    }

    fn begin(&mut self, step: Step, cx: &mut UserContext<'_>) {
        let entity = u64::from(self.client) << 32 | u64::from(step.number);
        let mut stream = cx.ctx.draw.stream(Domain::ClientThink, entity);
        let brokers: Vec<NodeId> = cx.script.topology.brokers().collect();
        let any = *stream.pick(&brokers);
        let node = leader(&step.action, cx.image)
            .filter(|_| !stream.one_in(8))
            .unwrap_or(any);
        if matches!(step.login, Login::Skipped | Login::Token) {
            self.close(node, cx);
        }
        let connection = self.connections.entry(node).or_insert_with(|| Connection {
            link: cx
                .net
                .connect(self.client, node, accounts::LISTENER, &mut cx.ctx),
            ..Connection::default()
        });
        let attempt = Attempt {
            step,
            stream,
            node,
            deadline: cx.ctx.now + TIMEOUT,
            sent: None,
            exchange: None,
        };
        match connection.is_up {
            true => self.log_in(attempt, cx),
            false => self.attempt = Some(attempt),
        }
    }

    fn log_in(&mut self, mut attempt: Attempt, cx: &mut UserContext<'_>) {
        let Some((body, credentials)) = self.credentials(&mut attempt, cx) else {
            return self.request(attempt, cx);
        };
        let nonce = u128::from(attempt.stream.bits()).to_le_bytes();
        let started = ClientExchange::start(&credentials, nonce);
        let (exchange, first) = started.expect("the mechanism takes a password");
        attempt.exchange = Some((exchange, wire::authenticate(first.expose())));
        let request = self.announce(&attempt, body, cx);
        let handshake = wire::handshake(credentials.mechanism().name());
        self.send(attempt, request, handshake, cx);
    }

    /// The login that precedes the step's request, if any does.
    fn credentials(
        &mut self,
        attempt: &mut Attempt,
        cx: &UserContext<'_>,
    ) -> Option<(Body, Credentials)> {
        let code = accounts::scram_mechanism(cx.script.security.as_ref()?);
        let scram = ScramMechanism::from_code(code).expect("the code is valid");
        let stored = |user: &str| accounts::stored_password(cx.image, user, code);
        self.password = stored(&self.name).unwrap_or(self.password);
        let other = accounts::other_user(&self.name);
        let is_due = self.connections[&attempt.node].login_at <= cx.ctx.now;
        let (user, password) = match attempt.step.login {
            Login::Own if is_due => (&*self.name, self.password),
            Login::Own | Login::Skipped => return None,
            Login::WrongPassword => (&*self.name, WRONG_PASSWORD),
            Login::OtherUser => (other, stored(other).unwrap_or(0)),
            Login::Token => {
                let id = self.recent_token(&mut attempt.stream, cx.image)?;
                let credentials = Credentials::Scram {
                    mechanism: scram,
                    password: delegation_token_password(&Secret::new(accounts::TOKEN_KEY), &id),
                    user: id.clone(),
                    is_delegation_token: true,
                };
                return Some((Body::TokenLogin(id), credentials));
            }
        };
        let mechanism = match accounts::uses_scram(user) {
            true => Mechanism::Scram(scram),
            false => Mechanism::Plain,
        };
        let secret = Secret::new(accounts::password(password));
        let credentials = Credentials::password(mechanism, user, secret);
        let credentials = credentials.expect("the mechanism takes a password");
        Some((Body::Login(user.to_owned(), password), credentials))
    }

    fn recent_token(&mut self, stream: &mut Stream, image: &Image) -> Option<String> {
        for token in image.delegation_tokens() {
            if !self.tokens.contains(&token.id) {
                self.tokens.push(token.id.clone());
            }
        }
        let recent = self.tokens.rchunks(RECENT_TOKENS).next()?;
        Some(stream.pick(recent).clone())
    }

    fn request(&mut self, mut attempt: Attempt, cx: &mut UserContext<'_>) {
        let mut action = tagged(attempt.step.action.clone(), self.last_id + 1);
        if let Action::ChangeToken(change) = &mut action
            && let Some(id) = self.recent_token(&mut attempt.stream, cx.image)
        {
            change.id = change.id.replace('#', &id);
        }
        let request = self.announce(&attempt, Body::Action(action.clone()), cx);
        let context = Context {
            id: request.id,
            image: cx.image,
            wall: cx.wall,
            by_id: attempt.stream.coin(),
        };
        let frame = wire::encode(&action, &context, &mut self.memory);
        self.send(attempt, request, frame, cx);
    }

    fn connection(&mut self, attempt: &Attempt) -> &mut Connection {
        let connection = self.connections.get_mut(&attempt.node);
        connection.expect("a step ends with its connection")
    }

    fn announce(
        &mut self,
        attempt: &Attempt,
        body: Body,
        cx: &mut UserContext<'_>,
    ) -> Arc<UserRequest> {
        self.last_id += 1;
        let request = Arc::new(UserRequest {
            id: self.last_id,
            client: self.client,
            node: attempt.node,
            link: self.connection(attempt).link,
            at: cx.ctx.now,
            body,
        });
        cx.events.push((Arc::clone(&request), None));
        request
    }

    fn send(
        &mut self,
        mut attempt: Attempt,
        request: Arc<UserRequest>,
        frame: Bytes,
        cx: &mut UserContext<'_>,
    ) {
        cx.net.client_send(request.link, frame.clone(), &mut cx.ctx);
        attempt.sent = Some((request, frame));
        self.attempt = Some(attempt);
    }

    fn on_frame(&mut self, mut attempt: Attempt, frame: &[u8], cx: &mut UserContext<'_>) {
        let (request, sent) = attempt.sent.take().expect("a response follows its request");
        if !matches!(request.body, Body::Action(_)) {
            let password = match request.body {
                Body::Login(_, password) => Some(password),
                _ => None,
            };
            let response = wire::decode_sasl(&sent, frame).expect("a valid SASL response");
            return match self.next_message(&mut attempt, password, &response) {
                Some(frame) => self.send(attempt, request, frame, cx),
                None => self.on_login(attempt, request, response.0, cx),
            };
        }
        let outcome = match request.body {
            Body::Action(Action::Call(..)) => wire::decode_call(&sent, frame),
            _ => wire::decode(&sent, frame, &mut self.memory),
        };
        let outcome = outcome.expect("a valid response");
        let is_success = outcome.error == 0;
        cx.events.push((request, Some(outcome)));
        attempt.step.times -= 1;
        if attempt.step.login != Login::Own {
            self.close(attempt.node, cx);
        } else if attempt.step.times > 0 && is_success {
            self.log_in(attempt, cx);
        }
    }

    /// The next frame of the login, unless it has ended.
    fn next_message(
        &mut self,
        attempt: &mut Attempt,
        password: Option<u8>,
        response: &(i16, Option<Vec<u8>>),
    ) -> Option<Bytes> {
        let (exchange, first) = attempt.exchange.as_mut()?;
        match response {
            (0, None) => Some(first.clone()),
            // Like a malicious client, it goes on if the server's signature is wrong.
            (0, Some(message)) => {
                match exchange.step(message, self.salted.entry(password).or_default()) {
                    Ok(ClientStep::Send(message)) => Some(wire::authenticate(message.expose())),
                    Ok(ClientStep::Authenticated) | Err(_) => None,
                }
            }
            _ => None,
        }
    }

    fn on_login(
        &mut self,
        attempt: Attempt,
        login: Arc<UserRequest>,
        error: i16,
        cx: &mut UserContext<'_>,
    ) {
        let security = cx.script.security.as_ref();
        let session = security.map_or(0, |it| it.session_ms * MS);
        self.connection(&attempt).login_at = match self.reauthenticates {
            true => cx.ctx.now + session * 3 / 4,
            false => Nanos::MAX,
        };
        cx.events.push((login, Some(Outcome::of(error))));
        self.request(attempt, cx);
    }
}

/// The leader or coordinator for a request, if it needs one and there is one.
fn leader(action: &Action, image: &Image) -> Option<NodeId> {
    let (topic, key) = match action {
        Action::Produce(topic, ..) | Action::Fetch(topic, _) | Action::ListOffsets(topic) => {
            (&**topic, None)
        }
        Action::OffsetCommit(id, _) | Action::JoinGroup(id) | Action::Subscribe(id) => {
            (group_log::TOPIC, Some(id))
        }
        Action::InitProducerId(id) => (transactions::TOPIC, Some(id)),
        _ => return None,
    };
    let partitions = &image.topic_named(topic)?.partitions;
    let index = key.map_or(0, |key| partition_of(key, partitions.len() as i32));
    let partition = partitions.get(index as usize)?;
    partition.has_leader().then_some(partition.leader)
}
