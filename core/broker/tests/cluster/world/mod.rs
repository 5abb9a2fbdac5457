//! A deterministic world of three to five whole brokers, each with its disk, its clocks and its links to the others, and of their clients. Processes are killed
//! and stopped, the power goes, links are cut, and nodes come back, at any moment. One seed is one run.
//!
//! It judges, while it runs and when the faults are over:
//! - what clients were told, by an acknowledgement to `acks=all` or by what they read, is so for ever (`truth`);
//! - every replica that may be elected has it (`in_sync`);
//! - every partition has a leader again and all its copies, which come to be the same bytes (`peace`);
//! - no commit of a group that was acknowledged goes back, and a partition has one owner in a generation (`commits`);
//! - transactions are whole, they end, and one of an id comes after the other (`transactions`);
//! - every client gets on with its work, and the group comes to be stable;
//! - where a majority of the copies acknowledges, all that holds also when the disks of a minority are gone, whenever that is (`disks`).

mod admin;
mod client;
mod clock;
mod commits;
mod coordinator;
mod disks;
mod empty_disks;
mod failover;
mod faults;
mod history;
mod in_sync;
mod links;
mod member;
#[allow(dead_code, reason = "the simulator compiles this file, too")]
mod monitoring;
mod network;
mod node;
mod operator;
mod peace;
mod rare;
mod reader;
mod shape;
mod transactions;
mod transactor;
mod trimmer;
mod truth;
mod writer;

use std::collections::{BTreeMap, VecDeque};

use ottla_broker::{Broker, BrokerReply, Cause};
use ottla_machine::{Conn, Effect, Effects, Endpoint, Event, How, Level, Peer, Rng, Time, Why};

use admin::Admin;
use client::{Client, Moment, Work, anything};
use clock::Clock;
use faults::Chase;
use in_sync::InSync;
use links::Links;
use member::Member;
use network::{End, Network, Party, Told};
use node::{CLIENTS, CONTROLLERS, Life, Node};
use operator::Operator;
#[allow(unused_imports, reason = "the simulator counts them")]
pub use rare::RARE;
use rare::Rare;
use reader::Reader;
use shape::{Plot, Shape};
use transactor::Transactor;
use trimmer::Trimmer;
use truth::{Keeps, LETTERS, Topic, Truth};
use writer::Writer;

/// So long the cluster has to come together again.
const PATIENCE_MS: i64 = 60_000;

/// What is judged all the time.
const CLIENTS_HEAR: &str = "what clients hear";

/// Some brokers and their clients.
pub struct World {
    now: Time,
    rng: Rng,
    shape: Shape,
    nodes: BTreeMap<i32, Node>,
    network: Network,
    links: Links,
    clients: Vec<Client>,
    truth: Truth,
    /// An oracle that looks into the nodes.
    pub in_sync: InSync,
    next_fault: Time,
    next_look: Time,
    /// Nodes that are yet to be restarted, in their order.
    rolling: VecDeque<i32>,
    chase: Option<Chase>,
    story: Vec<String>,
    /// What the brokers write to: it may have a mistake planted.
    fx: Effects<Broker>,
    /// Of lives that are over.
    ended: Vec<Effects<Broker>>,
    /// What was met of what is rare.
    pub rare: Rare,
    /// What is looked at: it is what did not hold when a run has failed.
    pub oracle: &'static str,
}

impl World {
    pub fn new(seed: u64, fx: Effects<Broker>) -> World {
        World::shaped(seed, fx, |_| {})
    }

    /// Like `new`, with a shape that `adjust` has changed.
    fn shaped(seed: u64, fx: Effects<Broker>, adjust: impl FnOnce(&mut Shape)) -> World {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&seed.to_be_bytes());
        let mut rng = Rng::new(bytes);
        let mut shape = Shape::drawn(&mut rng);
        adjust(&mut shape);
        let slow = |id| shape.slow_disk.filter(|(slow, _)| *slow == id);
        let mut node = |id| {
            let clock = Clock::drawn(&mut rng);
            (id, Node::new(clock, slow(id).map_or(0, |(_, ms)| ms)))
        };
        let nodes = (1..=shape.nodes).map(&mut node).collect();
        let mut world = World {
            now: Time(1_000_000),
            nodes,
            network: Network::default(),
            links: Links::default(),
            clients: Vec::new(),
            truth: Truth::default(),
            in_sync: InSync::default(),
            next_fault: Time::ZERO.after_ms(3_000 + rng.below(3_000) as i64),
            next_look: Time::ZERO,
            rolling: VecDeque::new(),
            chase: None,
            story: Vec::new(),
            fx,
            ended: Vec::new(),
            rare: Rare::default(),
            oracle: CLIENTS_HEAR,
            shape,
            rng,
        };
        world.invite();
        world
    }

    /// The clients and their topics: one that stays, one that comes and goes, and perhaps one that does not keep everything.
    fn invite(&mut self) {
        let (nodes, replicas, partitions) =
            (self.shape.nodes, self.shape.replicas, self.shape.partitions);
        let mut works: Vec<Box<dyn Work>> = Vec::new();
        let topics = [
            (LETTERS, partitions, Keeps::All, None),
            ("notes", 1, Keeps::All, Some(6_000)),
        ];
        let third = self.shape.third.map(|keeps| ("drafts", 1, keeps, None));
        for (nth, (name, partitions, keeps, lasts)) in topics.into_iter().chain(third).enumerate() {
            self.truth.topics.push(Topic {
                name,
                id: None,
                partitions,
                keeps,
            });
            works.push(Box::new(Admin::new(nth, &self.shape, lasts)));
            for place in (0..partitions).map(|index| (nth, index)) {
                let idempotent = self.rng.below(2) == 0 && keeps != Keeps::Some;
                works.push(Box::new(Writer::new(works.len(), place, nodes, idempotent)));
                let committed = self.rng.below(2) == 0;
                if keeps != Keeps::Some {
                    works.push(Box::new(Reader::new(works.len(), place, nodes, committed)));
                }
            }
            if name == LETTERS && self.rng.below(2) == 0 {
                works.push(Box::new(Trimmer::new(works.len(), (nth, 0), nodes)));
            }
        }
        for _ in 0..self.shape.members {
            works.push(Box::new(Member::new(works.len(), partitions, nodes)));
        }
        for nth in 0..self.shape.transactors {
            // The last two have the same id.
            let id = format!("mover-{}", nth.min(self.shape.transactors - 2));
            let older = self.rng.below(3) == 0;
            works.push(Box::new(Transactor::new(
                works.len(),
                &id,
                partitions,
                nodes,
                older,
            )));
        }
        if self.shape.moves {
            works.push(Box::new(Operator::new(works.len(), replicas, nodes)));
        }
        self.clients = works.into_iter().map(Client::new).collect();
    }

    /// What all lives have written to: it counts the rare situations that were met.
    #[allow(
        dead_code,
        reason = "the simulator counts them, which compiles this file, too"
    )]
    pub fn effects(&mut self) -> impl Iterator<Item = &mut Effects<Broker>> {
        let nodes = self.nodes.values_mut();
        let living = nodes.filter_map(|node| node.up.as_mut().map(|life| &mut life.fx));
        living.chain(&mut self.ended)
    }

    /// What happened last, and how things stand.
    pub fn story(&self, lines: usize) -> String {
        let from = self.story.len().saturating_sub(lines);
        let mut story = self.story[from..].to_vec();
        story.extend(self.standing());
        let clients = self.clients.iter().map(|it| &it.work);
        story.extend(clients.map(|it| format!("{}, achieved {}", it.tell(), it.achieved())));
        story.join("\n")
    }

    /// A whole run.
    pub fn run(&mut self) -> Result<(), String> {
        if self.shape.plot == Plot::Disks {
            return self.replace_disks();
        }
        let until = self.now.after_ms(3_000 + self.shape.faults_ms);
        while self.now < until {
            self.fault();
            self.step()?;
        }
        if self.shape.plot == Plot::Loss {
            self.lose_disks()?;
        }
        self.peace()
    }

    fn within(&mut self, what: &'static str, holds: impl Fn(&World) -> bool) -> Result<(), String> {
        let until = self.now.after_ms(PATIENCE_MS);
        let mut look_at = self.now;
        while self.now < until {
            self.step()?;
            if look_at <= self.now {
                look_at = self.now.after_ms(100);
                if holds(self) {
                    return Ok(());
                }
            }
        }
        self.oracle = what;
        Err(format!("within {PATIENCE_MS} ms it never came that {what}"))
    }

    fn tell(&mut self, what: &str) {
        let ms = self.now.0 / 1_000_000;
        self.story.push(format!("{ms:>6} {what}"));
    }

    fn node(&mut self, id: i32) -> &mut Node {
        self.nodes.get_mut(&id).expect("there is such a node")
    }

    fn serving(&self) -> impl Iterator<Item = (i32, &Life)> {
        let serving = self.nodes.iter().filter(|(_, node)| node.serves);
        serving.filter_map(|(id, node)| Some((*id, node.up.as_ref()?)))
    }

    fn start(&mut self, id: i32) {
        let seed = self.rng.next_16();
        let start = node::starting(
            id,
            &self.shape,
            [seed, seed].concat().try_into().expect("32 bytes"),
        );
        let fx = self.fx.clone();
        let node = self.node(id);
        node.life += 1;
        let media = node.media.take().expect("a node that is down has a disk");
        node.up = Some(Life::new(media, start, fx));
        let down = |kind: &str, node| node == id && ["kill", "power", "restart"].contains(&kind);
        self.truth.history.over(self.now, down);
        self.tell(&format!("node {id} starts"));
    }

    /// What can happen now happens; when nothing can, time goes on.
    fn step(&mut self) -> Result<(), String> {
        let mut busy = false;
        for id in 1..=self.shape.nodes {
            if self.nodes[&id].up.is_none() && self.nodes[&id].up_at <= self.now {
                self.start(id);
            }
            let node = self.nodes.get_mut(&id).expect("there is such a node");
            for effect in node.turn(self.now, &mut self.rng).into_iter().flatten() {
                busy = true;
                self.perform(id, effect)?;
            }
        }
        for nth in 0..self.clients.len() {
            self.go_on(nth)?;
        }
        let (now, links) = (self.now, &self.links);
        let arrived = self
            .network
            .arrive(now, |from, to| links.reaches(now, from, to));
        for (party, conn, told) in arrived {
            self.arrived(party, conn, told)?;
        }
        let step = Time(self.now.0 + 20_000 + self.rng.below(200_000));
        self.now = match busy {
            true => step,
            false => self.next_time().max(step),
        };
        if self.next_look <= self.now {
            self.next_look = self.now.after_ms(20);
            self.note_rare();
            self.judge_in_sync()?;
            let id = 1 + self.rng.below(4 * self.shape.nodes as u64) as i32;
            if let Some(life) = self.nodes.get(&id).and_then(|node| node.up.as_ref()) {
                life.broker.check();
            }
        }
        Ok(())
    }

    fn next_time(&self) -> Time {
        let nodes = self.nodes.values().map(|node| node.next_at(self.now));
        let clients = self.clients.iter().map(|client| client.next_at);
        let all = nodes.chain(clients).chain(self.network.deadline());
        all.chain([self.now.after_ms(100)])
            .min()
            .unwrap_or(self.now)
    }

    /// When something that is sent now arrives.
    fn arrival(&mut self) -> Time {
        Time(self.now.0 + 50_000 + self.rng.below(self.shape.delay_us * 1_000))
    }

    fn perform(&mut self, id: i32, effect: Effect<Broker>) -> Result<(), String> {
        // A note draws nothing: who adds one to understand a seed still has that seed.
        let arrives = match effect {
            Effect::Note(_) => self.now,
            _ => self.arrival(),
        };
        let node = self.nodes.get_mut(&id).expect("there is such a node");
        let party = Party::Node(id, node.life);
        let Some(life) = node.up.as_mut() else {
            return Ok(());
        };
        match effect {
            Effect::Reply(BrokerReply::Ready) => {
                node.serves = true;
                self.tell(&format!("node {id} serves"));
            }
            Effect::Reply(BrokerReply::Stopped(Cause::Asked { clean: false }))
                if life.stops_in_peace =>
            {
                return Err(format!(
                    "node {id} was asked to stop, and did not stop cleanly"
                ));
            }
            Effect::Reply(BrokerReply::Stopped(Cause::Asked { clean })) => {
                self.tell(&format!("node {id} has stopped, clean: {clean}"));
                self.stopped(id);
            }
            Effect::Reply(BrokerReply::Stopped(why)) => {
                return Err(format!("node {id} stopped: {why:?}"));
            }
            Effect::Disk(op, what) => life.underway.issue(op, what),
            Effect::Work(op, job) => life.jobs.push_back((op, job)),
            // Small segments come and go by the thousand, and would be all of a story.
            Effect::Note(note) if note.level == Level::Debug && note.text.contains("segment") => {}
            Effect::Note(note) => self.tell(&format!("node {id}: {}", note.text)),
            Effect::Connect(conn, to) => {
                self.connect((party, conn), &to, arrives);
            }
            Effect::Receive(conn, want) => {
                if let Some(end) = self.network.find(party, conn)
                    && let Some(told) = self.network.receive(end, want)
                {
                    self.arrived(party, conn, told)?;
                }
            }
            Effect::Send(conn, parts) => {
                let bytes = life.send(conn, &parts.0);
                if let Some(end) = self.network.find(party, conn) {
                    self.network.send(end, bytes, arrives);
                }
            }
            Effect::Close(conn, how) => {
                life.events.push_back(Event::Closed(conn, Why::Asked));
                let why = if how == How::Now {
                    Why::Reset
                } else {
                    Why::Eof
                };
                if let Some(end) = self.network.find(party, conn) {
                    self.network.close(end, why, arrives);
                }
            }
        }
        Ok(())
    }

    /// To a node by its name, and by the port to one of its listeners.
    fn connect(&mut self, from: (Party, Conn), to: &Endpoint, arrives: Time) -> End {
        let id = to.host.trim_start_matches("node").parse().unwrap_or(0);
        let listener = u16::from(to.port == CONTROLLERS);
        let accepted = self.nodes.get_mut(&id).and_then(|node| {
            let conn = node.up.as_mut()?.accepts();
            Some((Party::Node(id, node.life), conn, listener))
        });
        self.network.connect(from, accepted, arrives)
    }

    fn arrived(&mut self, party: Party, conn: Conn, told: Told) -> Result<(), String> {
        match party {
            Party::Node(id, life) => {
                let node = self.nodes.get_mut(&id).filter(|node| node.life == life);
                if let Some(life) = node.and_then(|node| node.up.as_mut()) {
                    life.events.push_back(match told {
                        Told::Opened(listener) => {
                            let address = "somebody".into();
                            Event::Opened(conn, Peer { listener, address })
                        }
                        Told::Received(bytes) => Event::Received(conn, bytes),
                        Told::Closed(why) => Event::Closed(conn, why),
                    });
                }
                Ok(())
            }
            Party::Client(nth) if self.clients[nth].conn == conn => self.answered(nth, told),
            Party::Client(_) => Ok(()),
        }
    }

    /// A client goes on when its time has come.
    fn go_on(&mut self, nth: usize) -> Result<(), String> {
        if self.clients[nth].next_at > self.now {
            return Ok(());
        }
        let arrives = self.arrival();
        let (client, mut at) = self.client(nth);
        let ask = match client.go_on(&mut at) {
            Ok(None) => return Ok(()),
            Ok(Some(ask)) => ask,
            Err(()) => {
                let line = client.line;
                client.lose(&mut at)?;
                if let Some((end, _)) = line {
                    self.network.close(end, Why::Reset, arrives);
                }
                return Ok(());
            }
        };
        let client = &mut self.clients[nth];
        let end = match client.line {
            Some((end, node)) if node == ask.node => end,
            other => {
                client.conn = Conn(client.conn.0 + 1);
                let from = (Party::Client(nth), client.conn);
                if let Some((end, _)) = other {
                    self.network.close(end, Why::Eof, arrives);
                }
                let to = Endpoint {
                    host: format!("node{}", ask.node).into(),
                    port: CLIENTS,
                };
                self.connect(from, &to, arrives)
            }
        };
        self.clients[nth].line = Some((end, ask.node));
        self.network.send(end, ask.frame, arrives);
        let _ = self.network.receive(end, anything());
        Ok(())
    }

    fn client(&mut self, nth: usize) -> (&mut Client, Moment<'_>) {
        let at = Moment {
            now: self.now,
            rng: &mut self.rng,
            truth: &mut self.truth,
        };
        (&mut self.clients[nth], at)
    }

    fn answered(&mut self, nth: usize, told: Told) -> Result<(), String> {
        let (client, mut at) = self.client(nth);
        let more = match told {
            Told::Opened(_) => false,
            Told::Received(bytes) => client.receive(&mut at, &bytes)?,
            Told::Closed(_) => return client.lose(&mut at),
        };
        if more && let Some((end, _)) = client.line {
            let told = self.network.receive(end, anything());
            return told.map_or(Ok(()), |told| self.answered(nth, told));
        }
        Ok(())
    }
}
