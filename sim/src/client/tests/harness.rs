//! Connects clients to the mock broker over a network with latency, and records their history.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use super::mock_broker::{Faults, MockBroker, Reaction};
use crate::batch;
use crate::client::{Act, Client};
use crate::draw::{Domain, Draw, Stream, entity, mix};
use crate::history::{Ask, Batch, RecordId, Reply, SentRequest};
use crate::net::{ClientSocketEvent, Link};
use crate::script::{
    Arm, Chances, ClientScript, MS, Nanos, Operation, Place, SECOND, Script, Span, TimedOp,
    Topology, Versions, Weather,
};
use crate::swarm::operations;

pub(super) const WALL: i64 = 1_700_000_000_000;

pub(super) enum Event {
    ToNode(Link, Bytes),
    ToClient(usize, ClientSocketEvent),
    Time(usize),
}

pub(super) struct Wire {
    pub(super) client: usize,
    pub(super) input: Vec<u8>,
    /// The arrival time of the last response, which later ones must not overtake.
    pub(super) last: Nanos,
}

pub(super) struct Harness {
    pub(super) broker: MockBroker,
    pub(super) clients: Vec<Client>,
    pub(super) wires: BTreeMap<Link, Wire>,
    pub(super) agenda: BTreeMap<(Nanos, u64), Event>,
    pub(super) count: u64,
    pub(super) now: Nanos,
    pub(super) stream: Stream,
    /// Corrupts each response before it is sent.
    pub(super) corrupt: Option<fn(&mut Vec<u8>)>,
    pub(super) open: BTreeMap<u64, Arc<SentRequest>>,
    pub(super) answered: Vec<(Arc<SentRequest>, Reply)>,
    pub(super) lost: Vec<Arc<SentRequest>>,
    pub(super) garbled: Vec<String>,
    /// The hash of all acts, if enabled.
    pub(super) trace: Option<u64>,
}

impl Harness {
    pub(super) fn new(seed: u64, clients: Vec<ClientScript>, faults: Faults) -> Harness {
        let script = Arc::new(script(seed, clients));
        let draw = Draw::new(seed);
        let clients =
            (0..script.clients.len()).map(|place| Client::new(Arc::clone(&script), place, draw));
        let mut harness = Harness {
            broker: MockBroker::new(draw.stream(Domain::Damage, 1), faults),
            clients: clients.collect(),
            wires: BTreeMap::new(),
            agenda: BTreeMap::new(),
            count: 0,
            now: 0,
            stream: draw.stream(Domain::Latency, 1),
            corrupt: None,
            open: BTreeMap::new(),
            answered: Vec::new(),
            lost: Vec::new(),
            garbled: Vec::new(),
            trace: None,
        };
        for client in 0..harness.clients.len() {
            if let Some(at) = harness.clients[client].wake_at() {
                harness.at(at, Event::Time(client));
            }
        }
        harness
    }

    pub(super) fn at(&mut self, at: Nanos, event: Event) {
        self.count += 1;
        self.agenda.insert((at, self.count), event);
    }

    pub(super) fn wall(&self) -> i64 {
        WALL + (self.now / MS) as i64
    }

    pub(super) fn latency(&mut self) -> Nanos {
        self.stream.within(MS / 10, 5 * MS)
    }

    /// Runs until this time, or until no events remain.
    pub(super) fn run(&mut self, until: Nanos) {
        let mut events = 0;
        while let Some(((at, _), event)) = self.agenda.pop_first() {
            if at > until {
                self.at(at, event);
                return;
            }
            events += 1;
            assert!(events < 2_000_000, "the run does not terminate");
            self.now = at;
            match event {
                Event::ToNode(link, bytes) => self.serve(link, &bytes),
                Event::ToClient(client, tell) => {
                    let mut acts = Vec::new();
                    let wall = self.wall();
                    self.clients[client].on_net(at, wall, tell, &mut acts);
                    self.perform(client, acts);
                }
                Event::Time(client) => {
                    let due = self.clients[client].wake_at().is_none_or(|wake| wake <= at);
                    if due {
                        let mut acts = Vec::new();
                        let wall = self.wall();
                        self.clients[client].on_time(at, wall, &mut acts);
                        self.perform(client, acts);
                        let wake = self.clients[client].wake_at();
                        assert!(
                            wake.is_none_or(|wake| wake > at),
                            "an expired timer is still set"
                        );
                    }
                }
            }
        }
    }

    pub(super) fn serve(&mut self, link: Link, bytes: &[u8]) {
        let Some(wire) = self.wires.get_mut(&link) else {
            return;
        };
        wire.input.extend_from_slice(bytes);
        loop {
            let Some(wire) = self.wires.get_mut(&link) else {
                return;
            };
            let Some(prefix) = wire.input.first_chunk() else {
                return;
            };
            let length = 4 + i32::from_be_bytes(*prefix) as usize;
            if wire.input.len() < length {
                return;
            }
            let frame: Vec<u8> = wire.input.drain(..length).collect();
            let client = wire.client;
            match self.broker.take(&frame[4..]) {
                Reaction::Nothing => {}
                Reaction::HangUp => {
                    self.wires.remove(&link);
                    let at = self.now + self.latency();
                    self.at(at, Event::ToClient(client, ClientSocketEvent::Gone(link)));
                }
                Reaction::Bytes(bytes, ms) => self.send(link, &bytes, ms as u64 * MS),
            }
        }
    }

    /// Delivers a response in two pieces.
    pub(super) fn send(&mut self, link: Link, bytes: &[u8], waits: Nanos) {
        let mut bytes = bytes.to_vec();
        if let Some(corrupt) = self.corrupt {
            corrupt(&mut bytes);
        }
        let latency = self.latency();
        let cut = self.stream.below(bytes.len() as u64 + 1) as usize;
        let Some(wire) = self.wires.get_mut(&link) else {
            return;
        };
        let at = (self.now + waits + latency).max(wire.last + 1);
        wire.last = at + 1;
        let client = wire.client;
        for (piece, at) in [(&bytes[..cut], at), (&bytes[cut..], at + 1)] {
            let tell = ClientSocketEvent::Received(link, Bytes::copy_from_slice(piece));
            self.at(at, Event::ToClient(client, tell));
        }
    }

    pub(super) fn perform(&mut self, client: usize, acts: Vec<Act>) {
        for act in acts {
            if let Some(trace) = &mut self.trace {
                *trace = mix(*trace ^ entity(&format!("{act:?}")));
            }
            match act {
                Act::Connect { node, .. } => {
                    self.count += 1;
                    let link = Link(self.count);
                    self.clients[client].connecting(node, link);
                    let wire = Wire {
                        client,
                        input: Vec::new(),
                        last: 0,
                    };
                    self.wires.insert(link, wire);
                    let at = self.now + self.latency();
                    self.at(
                        at,
                        Event::ToClient(client, ClientSocketEvent::Connected(link)),
                    );
                }
                Act::Send(link, bytes) => {
                    let at = self.now + 3 * MS;
                    self.at(at, Event::ToNode(link, bytes));
                }
                Act::Close(link) => {
                    self.wires.remove(&link);
                }
                Act::SentRequest(asked) => {
                    let before = self.open.insert(asked.number, asked);
                    assert!(before.is_none(), "request numbers are unique");
                }
                Act::Answered(asked, reply) => {
                    self.end(&asked);
                    self.answered.push((asked, reply));
                }
                Act::Lost(asked) => {
                    self.end(&asked);
                    self.lost.push(asked);
                }
                Act::HungUp(_, open) => {
                    let known = |asked: &Arc<SentRequest>| self.open.contains_key(&asked.number);
                    assert!(open.iter().all(known), "HungUp lists only open requests");
                }
                Act::Garbled(_, what) => self.garbled.push(what),
            }
        }
        if let Some(wake) = self.clients[client].wake_at() {
            self.at(wake.max(self.now), Event::Time(client));
        }
    }

    /// Checks that each request ends exactly once.
    pub(super) fn end(&mut self, asked: &SentRequest) {
        let open = self.open.remove(&asked.number);
        assert!(open.is_some(), "{asked:?} ended but was not open");
    }

    /// Stops the operations and the faults, and checks that all clients finish.
    pub(super) fn finish(&mut self, until: Nanos) {
        for client in 0..self.clients.len() {
            self.clients[client].finish();
            self.at(self.now, Event::Time(client));
        }
        self.broker.faults = Faults::default();
        self.run(until);
        for client in &self.clients {
            assert!(client.is_idle(), "client {} is not idle", client.id());
            assert_eq!(client.wake_at(), None);
        }
        assert!(self.open.is_empty(), "still open: {:?}", self.open);
        assert!(self.wires.is_empty(), "a connection is still open");
    }

    /// Each produced batch, with its request, error and base offset.
    pub(super) fn produced(&self) -> impl Iterator<Item = (&SentRequest, &Arc<Batch>, i16, i64)> {
        self.answered.iter().flat_map(|(asked, reply)| {
            let (Ask::Produce { parts, .. }, Reply::Produce { parts: results }) =
                (&asked.ask, reply)
            else {
                return Vec::new();
            };
            let results = results.iter().map(|(named, results)| {
                let batch = parts.iter().find(|(asked, _)| asked == named);
                (
                    &**asked,
                    &batch.expect("a requested partition").1,
                    results.error,
                    results.base_offset,
                )
            });
            results.collect()
        })
    }

    /// The record ids in each partition.
    pub(super) fn stored(&self) -> BTreeMap<(String, usize), Vec<RecordId>> {
        let mut stored = BTreeMap::new();
        for (name, topic) in &self.broker.topics {
            for (index, log) in topic.logs.iter().enumerate() {
                let batches = log
                    .batches
                    .iter()
                    .flat_map(|bytes| batch::show(bytes).batches);
                let records = batches.flat_map(|batch| batch.records);
                let ids = records.map(|record| record.2.expect("a record id"));
                stored.insert((name.clone(), index), ids.collect());
            }
        }
        stored
    }
}

pub(super) fn script(seed: u64, clients: Vec<ClientScript>) -> Script {
    let span = Span::default();
    Script {
        seed,
        planted: None,
        limits: None,
        aged: false,
        applications: Vec::new(),
        topology: Topology::default(),
        arm: Arm::Contract,
        horizon: 10 * SECOND,
        settings: BTreeMap::new(),
        weather: Weather {
            latency: span,
            segment: 1_000,
            socket: 1_000,
            disk: span,
            sync: span,
            job: span,
            wake: span,
            turn: 10,
            capacity: 1 << 30,
            wall: WALL,
            drift: 0,
        },
        chances: Chances::default(),
        faults: Vec::new(),
        clients,
    }
}

pub(super) fn generated(seed: u64) -> Vec<ClientScript> {
    let mut stream = Draw::new(seed).stream(Domain::Script, 3);
    operations::clients(&mut stream, 10 * SECOND)
}

pub(super) fn client(id: u32, ops: Vec<Operation>) -> ClientScript {
    let ops = (1..).zip(ops).map(|(number, what)| TimedOp {
        at: u64::from(number) * 20 * MS,
        number,
        what,
    });
    ClientScript {
        id,
        idempotent: true,
        in_flight: 5,
        versions: Versions::Newest,
        sessions: true,
        committed: false,
        retries: 50,
        patience: 10 * SECOND,
        listener: 0,
        padding: 0,
        ops: ops.collect(),
    }
}

pub(super) const T1: Place = Place {
    topic: 1,
    partition: 0,
};

pub(super) fn create(partitions: i32) -> Operation {
    Operation::CreateTopic {
        topic: 1,
        partitions,
        replicas: 0,
        settings: Vec::new(),
    }
}

pub(super) fn write(places: &[Place]) -> Operation {
    produce(places, -1, 300)
}

pub(super) fn produce(places: &[Place], acks: i16, bytes: u32) -> Operation {
    Operation::Produce {
        places: places.to_vec(),
        acks,
        records: 3,
        bytes,
        codec: 0,
        skew: 0,
    }
}

pub(super) fn read(places: &[Place]) -> Operation {
    Operation::Fetch {
        places: places.to_vec(),
        max_wait_ms: 50,
        min_bytes: 1,
        max_bytes: 10_000,
        partition_max_bytes: 2_000,
    }
}

/// The number of started operations, and of all operations.
pub(super) fn begun(harness: &Harness) -> (usize, usize) {
    let begun = harness.clients.iter().map(|client| client.next_op);
    let all = harness.clients.iter().map(|client| client.me().ops.len());
    (begun.sum(), all.sum())
}

/// The number of acknowledged valid batches, and of all valid ones. Checks that no invalid batch
/// was acknowledged.
pub(super) fn acked_batches(harness: &Harness, seed: u64) -> (usize, usize) {
    let mut valid: BTreeMap<RecordId, bool> = BTreeMap::new();
    for (_, batch, error, _) in harness.produced() {
        assert!(batch.wrong.is_none() || error != 0, "seed {seed}");
        if let (None, Some((first, _))) = (batch.wrong, batch.records.first()) {
            *valid.entry(*first).or_default() |= error == 0;
        }
    }
    let acked = valid.values().filter(|acked| **acked).count();
    (acked, valid.len())
}

/// The number of fetched records that are still stored.
pub(super) fn seen(harness: &Harness) -> usize {
    let stored: BTreeSet<RecordId> = harness.stored().into_values().flatten().collect();
    let mut seen = 0;
    for (_, reply) in &harness.answered {
        let Reply::Fetch { parts, .. } = reply else {
            continue;
        };
        for (_, fetched) in parts {
            assert_eq!((fetched.torn, &fetched.garbled), (0, &None));
            let records = fetched.batches.iter().flat_map(|batch| &batch.records);
            let known = records.filter(|record| stored.contains(&record.2.expect("a record id")));
            seen += known.count();
        }
    }
    seen
}
