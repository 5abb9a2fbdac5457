//! Clients: pure state machines over bytes. The script says what each does and when; what it says to the node is what Kafka's clients
//! say, and what it is answered is told to the oracles, completely decoded.
//!
//! Inputs: time, what the network tells. Outputs: [`Act`]s. The files beside this one: `line` (the connection), `task` (what is begun and
//! not ended), `operations` (what the script's operations begin), `sending` (what leaves, and when it may), `answers` (what an answer or a
//! loss changes), `producing`, `fetching`, `grouping` and `transacting` (theirs), `everything` (what liveness is judged by); and what a client knows: `topics`, `producer`, `reader`, `member`, `transactor`;
//! and bytes: `batch`, `speak`, `hear`, `group_frames`, `group_answers`, `transaction_frames`, `transaction_answers`.
//!
//! C1: every request is told before its bytes leave, and ends as answered, lost or garbled, once. What has acks=0 is lost at once.
//! C2: answers are those of the requests, in their order, and can be decoded to the last byte; else they are garbled, and the
//! connection ends.
//! C3: an operation begins when its time has come and there is room in flight, in the order of the script.
//! C4: what is drawn for an operation depends on the client and its number alone.

mod admin;
mod answers;
mod assignor;
mod everything;
mod fetching;
mod group_answers;
mod group_frames;
mod grouping;
mod hear;
mod line;
mod member;
mod operations;
mod producer;
mod producing;
mod reader;
mod routing;
mod sending;
mod speak;
mod steps;
mod task;
#[cfg(test)]
mod tests;
mod topics;
#[cfg(test)]
mod toy;
mod transacting;
mod transaction_answers;
mod transaction_frames;
mod transactor;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::{ApiKey, ErrorCode};

use crate::draw::{Domain, Draw, Stream, mix};
use crate::history::{Asked, Reply};
use crate::net::{ClientTell, Link, NodeId};
use crate::script::{ClientScript, MS, Nanos, Script, Versions};
use everything::Whole;
use line::{Line, Seat, State};
use member::Member;
use producer::Producer;
use reader::Reader;
pub use steps::Hurt;
use task::{OWN, Task, What};
use topics::Topics;
use transactor::Transactor;

/// As many batches of an idempotent producer as Kafka remembers.
const IDEMPOTENT_IN_FLIGHT: u32 = 5;

/// As many tasks as may rest after a failure while others begin.
const RESTING: usize = 8;

/// How long a client of a cluster waits for a connection.
const CONNECT_TIMEOUT: Nanos = 2_000 * MS;

/// What a client does.
#[derive(Clone, Debug)]
pub enum Act {
    /// It wants a connection; the answer is [`Client::connecting`].
    Connect {
        /// To which broker.
        node: NodeId,
        /// To which listener.
        listener: u16,
    },
    /// Bytes leave.
    Send(Link, Bytes),
    /// A connection is closed.
    Close(Link),
    /// A request is about to leave.
    Asked(Arc<Asked>),
    /// It was answered.
    Answered(Arc<Asked>, Reply),
    /// It will never be answered.
    Lost(Arc<Asked>),
    /// The node has closed the connection over these, the oldest first; each is lost.
    HungUp(NodeId, Vec<Arc<Asked>>),
    /// The node sent what is no answer.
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
    lines: Vec<Line>,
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
    transactor: Transactor,
    tasks: Vec<Task>,
    whole: Option<Whole>,
    next_op: usize,
    finished: bool,
    /// How many tasks were begun.
    orders: u64,
    /// How many were of no operation.
    own: u64,
}

/// What is left of a task that was to be sent.
enum Sent {
    /// It left, or there is nothing of it to be sent any more.
    Gone,
    /// It has to wait.
    Waits(Task),
}

impl Client {
    /// The client at this place of the script.
    pub fn new(script: Arc<Script>, place: usize, draw: Draw) -> Client {
        Client {
            topics: Topics::new(&script),
            lines: script.topology.brokers().map(Line::new).collect(),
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
            transactor: Transactor::default(),
            tasks: Vec::new(),
            whole: None,
            next_op: 0,
            finished: false,
            orders: 0,
            own: 0,
        }
    }

    fn me(&self) -> &ClientScript {
        &self.script.clients[self.place]
    }

    /// Its number in the script.
    pub fn id(&self) -> u32 {
        self.me().id
    }

    /// When it wants to look at the clock.
    pub fn wake_at(&self) -> Option<Nanos> {
        let me = self.me();
        let mut at: Option<Nanos> = None;
        let mut also = |when: Nanos| at = Some(at.map_or(when, |at| at.min(when)));
        let is_over = self.is_over();
        for line in &self.lines {
            match line.state {
                State::Down { until } if line.wanted => also(until),
                State::Wanted { since } | State::Connecting { since, .. } => {
                    also(self.connect_deadline(since))
                }
                State::Up { .. } if is_over => also(self.now),
                State::Down { .. } | State::Up { .. } => {}
            }
            if let Some(seat) = line.seats.front() {
                also(seat.deadline);
            }
        }
        for task in &self.tasks {
            also(task.until);
            if task.not_before > self.now {
                also(task.not_before);
            }
        }
        if self.topics.wants() && self.topics.not_before > self.now {
            also(self.topics.not_before);
        }
        if let Some(whole) = &self.whole {
            if self.finished {
                also(whole.until);
            }
            if !whole.busy && whole.not_before > self.now {
                also(whole.not_before);
            }
        }
        if let Some(op) = me.ops.get(self.next_op)
            && self.may_begin()
        {
            also(op.at);
        }
        if let Some(when) = self.member.wake_at().filter(|when| *when > self.now) {
            also(when);
        }
        let transactor = self.transactor.wake_at(self.now);
        if let Some(when) = transactor.filter(|when| *when > self.now) {
            also(when);
        }
        if self.member.frozen > self.now {
            also(self.member.frozen);
        }
        at
    }

    /// Time has passed.
    pub fn on_time(&mut self, now: Nanos, wall_ms: i64, acts: &mut Vec<Act>) {
        (self.now, self.wall) = (now, wall_ms);
        self.look_at_clock(acts);
        self.go_on(acts);
    }

    /// The answer to [`Act::Connect`].
    pub fn connecting(&mut self, node: NodeId, link: Link) {
        let line = self.lines.iter_mut().find(|line| line.node == node);
        if let Some(line) = line
            && let State::Wanted { since } = line.state
        {
            line.state = State::Connecting { link, since };
        }
    }

    /// The network has something to tell.
    pub fn on_net(&mut self, now: Nanos, wall_ms: i64, tell: ClientTell, acts: &mut Vec<Act>) {
        (self.now, self.wall) = (now, wall_ms);
        let (ClientTell::Connected(link)
        | ClientTell::Received(link, _)
        | ClientTell::HungUp(link)
        | ClientTell::Gone(link)) = tell;
        let Some(at) = self.lines.iter().position(|line| line.link() == Some(link)) else {
            return;
        };
        self.choose(at);
        let line = &mut self.lines[at];
        match tell {
            ClientTell::Connected(_) => {
                line.up(link);
                self.greet(acts);
            }
            ClientTell::Received(_, bytes) => {
                line.feed(bytes);
                self.read(acts);
            }
            ClientTell::HungUp(_) => {
                let open = line.seats.iter().map(|seat| Arc::clone(&seat.asked));
                acts.push(Act::HungUp(line.node, open.collect()));
            }
            ClientTell::Gone(_) => self.lose_line(acts),
        }
        self.go_on(acts);
    }

    /// No further operations begin.
    pub fn finish(&mut self) {
        self.finished = true;
        self.member.finish(self.now);
        self.transactor.finish();
        if let Some(whole) = &mut self.whole {
            whole.until = whole.until.max(
                self.now
                    .saturating_add(self.script.clients[self.place].patience),
            );
        }
    }

    /// Every member is in: this one leaves, or just is one no longer.
    pub fn retire(&mut self) {
        let entity = u64::from(self.id()) << 32 | u64::from(OWN);
        if self.draw.one_in(Domain::ClientThink, entity, u64::MAX, 2) {
            self.member.leave();
        } else {
            self.member.vanish();
        }
    }

    /// Nothing is under way, and nothing will be; a member is in, and stays.
    pub fn is_idle(&self) -> bool {
        let of_member = |seat: &Seat| matches!(seat.task.what, What::Member);
        self.tasks.is_empty()
            && self.seats().all(of_member)
            && self.whole.is_none()
            && self.member.is_content()
            && self.transactor.is_content()
            && (self.finished || self.next_op >= self.me().ops.len())
    }

    /// It needs its connection no more.
    fn is_over(&self) -> bool {
        self.finished && self.is_idle() && !self.member.is_awake() && self.seats().next().is_none()
    }

    /// The requests in flight, on all connections.
    fn seats(&self) -> impl Iterator<Item = &Seat> {
        self.lines.iter().flat_map(|line| &line.seats)
    }

    /// When a connection attempt is given up. With other brokers to try, that is soon.
    fn connect_deadline(&self, since: Nanos) -> Nanos {
        let most = if self.lines.len() > 1 {
            CONNECT_TIMEOUT
        } else {
            Nanos::MAX
        };
        since.saturating_add(self.me().patience.min(most))
    }

    fn in_flight(&self) -> usize {
        let most = match self.me().idempotent {
            true => IDEMPOTENT_IN_FLIGHT,
            false => u32::MAX,
        };
        self.me().in_flight.clamp(1, most) as usize
    }

    /// Whether an operation may begin when its time has come: C3. What rests after a failure takes no room, but there is an end to it.
    fn may_begin(&self) -> bool {
        let resting = self.tasks.iter().filter(|task| task.not_before > self.now);
        let resting = resting.count().min(RESTING);
        let under_way = self.tasks.len() - resting + self.seats().count();
        !self.finished
            && self.member.frozen <= self.now
            && self.whole.is_none()
            && !self.lines.iter().any(|line| line.draining)
            && under_way < self.in_flight() * self.lines.len()
    }

    /// How long a request may take.
    fn patience(&self) -> Nanos {
        let patience = self.me().patience;
        if self.whole.is_some() {
            patience / 8
        } else {
            patience
        }
    }

    /// What has taken too long is given up.
    fn look_at_clock(&mut self, acts: &mut Vec<Act>) {
        for at in 0..self.lines.len() {
            let line = &self.lines[at];
            let deadline = match line.state {
                State::Wanted { since } | State::Connecting { since, .. } => {
                    Some(self.connect_deadline(since))
                }
                State::Up { .. } | State::Down { .. } => {
                    line.seats.front().map(|seat| seat.deadline)
                }
            };
            if deadline.is_some_and(|deadline| deadline <= self.now) {
                self.choose(at);
                self.end_line(acts);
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
        if self.finished && self.whole.as_ref().is_some_and(|whole| whole.until <= now) {
            self.whole = None;
        }
    }

    /// Everything that can be done now is done.
    fn go_on(&mut self, acts: &mut Vec<Act>) {
        loop {
            let begun = self.begin(acts);
            let sent = self.send(acts);
            let closed = self.tend_lines(acts);
            if !begun && !sent && !closed {
                return;
            }
        }
    }

    /// Opens the connections that requests wait for, and closes those that are no longer needed.
    /// Returns whether it closed one.
    fn tend_lines(&mut self, acts: &mut Vec<Act>) -> bool {
        let (now, listener, is_over) = (self.now, self.me().listener, self.is_over());
        let mut closed = false;
        for line in &mut self.lines {
            match line.state {
                State::Up { link } if line.seats.is_empty() && (line.draining || is_over) => {
                    acts.push(Act::Close(link));
                    line.failures = 0;
                    line.down(now);
                    closed = true;
                }
                State::Down { until } if until <= now && std::mem::take(&mut line.wanted) => {
                    line.state = State::Wanted { since: now };
                    acts.push(Act::Connect {
                        node: line.node,
                        listener,
                    });
                }
                _ => {}
            }
        }
        closed
    }

    /// Answers are read as far as they are there.
    fn read(&mut self, acts: &mut Vec<Act>) {
        loop {
            match self.lines[self.at].frame() {
                Ok(None) => return,
                Ok(Some(frame)) => {
                    if let Err(what) = self.take(&frame, acts) {
                        return self.garbled(what, acts);
                    }
                    if !matches!(self.lines[self.at].state, State::Up { .. }) {
                        return;
                    }
                }
                Err(what) => return self.garbled(what, acts),
            }
        }
    }

    /// An answer is taken: C2.
    fn take(&mut self, frame: &Bytes, acts: &mut Vec<Act>) -> Result<(), String> {
        let Some(seat) = self.lines[self.at].seats.front() else {
            return Err("an answer to nothing".to_owned());
        };
        let (key, version) = (seat.key, seat.version);
        let reply = hear::answer(key, version, seat.correlation, &seat.asked.ask, frame)?;
        if let Some(seat) = self.lines[self.at].seats.pop_front() {
            self.lines[self.at].failures = 0;
            let mut next = Vec::new();
            self.learn_coordinator(&seat.asked.ask, &reply);
            self.on_answer(seat.task, version, &seat.asked, &reply, &mut next);
            acts.push(Act::Answered(seat.asked, reply));
            acts.append(&mut next);
        }
        Ok(())
    }

    fn garbled(&mut self, what: String, acts: &mut Vec<Act>) {
        acts.push(Act::Garbled(self.lines[self.at].node, what));
        self.end_line(acts);
    }

    /// The connection is given up.
    fn end_line(&mut self, acts: &mut Vec<Act>) {
        if let Some(link) = self.lines[self.at].link() {
            acts.push(Act::Close(link));
        }
        self.lose_line(acts);
    }

    /// The connection is gone, and what was under way with it.
    fn lose_line(&mut self, acts: &mut Vec<Act>) {
        let rest = self.rest(self.lines[self.at].failures, self.lines[self.at].opened);
        self.lines[self.at].failures += 1;
        self.forget_routes();
        for seat in self.lines[self.at].down(self.now + rest) {
            acts.push(Act::Lost(seat.asked));
            self.on_lost(seat.task);
        }
    }

    /// How long to wait after something failed so often: longer each time, and never quite the same.
    fn rest(&self, failures: u32, n: u64) -> Nanos {
        let entity = u64::from(self.id()) << 32 | u64::from(OWN);
        let most = (20 * MS) << failures.min(5);
        let n = mix(u64::from(failures)) ^ n;
        most / 4 + self.draw.below(Domain::ClientThink, entity, n, most)
    }

    /// A task of this operation, or of the client's own.
    fn task(&mut self, op: u32, until: Nanos, what: What) -> Task {
        self.orders += 1;
        Task {
            order: self.orders,
            op,
            stream: self.stream(op),
            tries: 0,
            not_before: 0,
            until,
            raw: false,
            what,
        }
    }

    /// The draws of an operation, or of something of the client's own.
    fn stream(&mut self, op: u32) -> Stream {
        let mut entity = u64::from(self.id()) << 32 | u64::from(op);
        if op == OWN {
            self.own += 1;
            entity = mix(entity ^ mix(self.own));
        }
        self.draw.stream(Domain::ClientThink, entity)
    }

    /// A task waits for its turn, behind what was begun before it.
    fn put(&mut self, task: Task) {
        let behind = |other: &Task| other.order < task.order;
        let at = self.tasks.partition_point(behind);
        self.tasks.insert(at, task);
    }

    /// A version that both sides know, of those from `least` to `most` if there are any.
    fn version(&self, key: ApiKey, stream: &mut Stream, least: i16, most: i16) -> i16 {
        let own = ottla_protocol::versions(key);
        let mut served = self.lines[self.at]
            .ranges
            .iter()
            .flat_map(|ranges| ranges.iter());
        let served = served.find(|range| range.0 == key.code());
        let (low, high) = served.map_or((*own.start(), *own.end()), |range| (range.1, range.2));
        let (low, high) = (low.max(*own.start()), high.min(*own.end()));
        let (low, high) = (low.max(least).min(high), high.min(most).max(low));
        match self.me().versions {
            Versions::Newest => high,
            Versions::Drawn => stream.within(low as u64, high.max(low) as u64) as i16,
        }
    }
}

/// Whether a client may try again what was refused so.
fn is_retriable(error: i16) -> bool {
    ErrorCode::from_code(error).is_some_and(ErrorCode::is_retriable)
}
