//! One node: its process, while there is one, over the disk that outlives it. A turn is what a driver makes of it: events, then `settle`, then effects.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use ottla_broker::config::ListenerAddress;
use ottla_broker::{Broker, BrokerCommand, QuorumSettings, StartBroker};
use ottla_machine::{
    Conn, DiskOp, DiskOutput, Effect, Effects, Endpoint, Event, Job, Machine, NodeId, Op, Output,
    Part, Rng, Time,
};
use ottla_media::Media;
use ottla_metadata::config::StaticConfig;
use ottla_testdisk::{Disk, ROOT, Underway};

use super::clock::Clock;
use super::shape::Shape;

pub const CLIENTS: u16 = 9092;
pub const CONTROLLERS: u16 = 9093;

type Work = <Broker as Machine>::Job;

/// A process.
pub struct Life {
    pub broker: Broker,
    pub disk: Disk,
    pub underway: Underway,
    pub jobs: VecDeque<(Op, Work)>,
    pub events: VecDeque<Event<Broker>>,
    /// What each connection was given to send, in all.
    queued: BTreeMap<Conn, u64>,
    /// Of whom the node is told how much was sent.
    sent: BTreeSet<Conn>,
    next_conn: u64,
    /// The broker's deadline, which changes in its turns alone.
    deadline: Option<Time>,
    /// It was asked to stop when the faults were over: nothing keeps it from a clean one.
    pub stops_in_peace: bool,
    pub fx: Effects<Broker>,
}

/// A node.
pub struct Node {
    /// How many processes there have been.
    pub life: u32,
    pub up: Option<Life>,
    pub media: Option<Media>,
    /// When it is started again.
    pub up_at: Time,
    /// So long it stays away once it has stopped.
    pub back_ms: i64,
    /// Clients are served.
    pub serves: bool,
    pub clock: Clock,
    /// The disk does nothing before.
    pub disk_at: Time,
    /// So long the disk rests at most after a few operations, milliseconds.
    pub slow_ms: u64,
    /// The disk is full until then.
    pub full_until: Time,
}

impl Node {
    pub fn new(clock: Clock, slow_ms: u64) -> Node {
        Node {
            life: 0,
            up: None,
            media: Some(Media::new(1 << 30)),
            up_at: Time::ZERO,
            back_ms: 0,
            serves: false,
            clock,
            disk_at: Time::ZERO,
            slow_ms,
            full_until: Time::ZERO,
        }
    }

    /// When there is something to do next, if nothing comes from outside.
    pub fn next_at(&self, now: Time) -> Time {
        let Some(life) = &self.up else {
            return self.up_at;
        };
        let deadline = life.deadline.unwrap_or(Time::NEVER);
        let due = self.clock.due(now, deadline);
        match life.underway.is_empty() {
            true => due,
            false => due.min(self.disk_at),
        }
    }

    /// A turn; `None` when there is nothing to do.
    pub fn turn(&mut self, at: Time, rng: &mut Rng) -> Option<Vec<Effect<Broker>>> {
        let life = self.up.as_mut()?;
        let now = self.clock.read(at);
        let due = life.deadline.is_some_and(|due| due <= now.mono);
        let waiting = !life.events.is_empty() || !life.jobs.is_empty() || !life.sent.is_empty();
        let disk = !life.underway.is_empty() && self.disk_at <= at;
        if !due && !waiting && !disk {
            return None;
        }
        for conn in std::mem::take(&mut life.sent) {
            let queued = life.queued.get(&conn).copied().unwrap_or_default();
            life.events.push_back(Event::Sent(conn, queued));
        }
        for event in std::mem::take(&mut life.events) {
            life.broker.step(now, event, &mut life.fx);
        }
        if let Some((op, job)) = life.jobs.pop_front() {
            let done = Event::Done(op, Ok(Output::Product(job.run())));
            life.broker.step(now, done, &mut life.fx);
        }
        life.disk.full = at < self.full_until;
        for _ in 0..if disk { 1 + rng.below(6) } else { 0 } {
            if let Some((op, result)) = life.underway.happen(&mut life.disk, Some(rng)) {
                let done = Event::Done(op, result.map(Output::Disk));
                life.broker.step(now, done, &mut life.fx);
            }
        }
        if disk && self.slow_ms > 0 {
            self.disk_at = Time(at.0 + rng.below(self.slow_ms * 1_000_000));
        }
        life.broker.settle(now, &mut life.fx);
        life.deadline = life.broker.deadline();
        Some(life.fx.drain().collect())
    }

    /// The bytes of a partition's copy here, of all segments.
    pub fn log(&self, dir: &str) -> Option<Bytes> {
        let disk = &self.up.as_ref()?.disk;
        let mut names = disk.names(dir);
        names.retain(|name| name.ends_with(".log"));
        names.sort();
        let segments = names
            .iter()
            .map(|name| disk.bytes(&format!("{dir}/{name}")));
        let segments: Vec<Bytes> = segments.collect::<Option<_>>()?;
        (!segments.is_empty()).then(|| segments.concat().into())
    }
}

impl Life {
    pub fn new(media: Media, start: StartBroker, fx: Effects<Broker>) -> Life {
        let command = BrokerCommand::Start(Box::new(start));
        Life {
            broker: Broker::new(),
            disk: Disk::over(media),
            underway: Underway::default(),
            jobs: VecDeque::new(),
            events: VecDeque::from([Event::Command(command)]),
            queued: BTreeMap::new(),
            sent: BTreeSet::new(),
            next_conn: 0,
            deadline: None,
            stops_in_peace: false,
            fx,
        }
    }

    /// A connection that it has not made itself.
    pub fn accepts(&mut self) -> Conn {
        self.next_conn += 2;
        Conn(self.next_conn)
    }

    /// What is sent, files included: they may be read at once.
    pub fn send(&mut self, conn: Conn, parts: &[Part]) -> Bytes {
        let mut all = BytesMut::new();
        for part in parts {
            match part {
                Part::Bytes(bytes) => all.extend_from_slice(bytes),
                Part::File {
                    file,
                    position,
                    length,
                } => {
                    let read = DiskOp::Read {
                        file: *file,
                        at: *position,
                        len: *length,
                    };
                    let Ok(DiskOutput::Read(bytes)) = self.disk.perform(read) else {
                        panic!("a queued range stays readable");
                    };
                    all.extend_from_slice(&bytes);
                }
            }
        }
        *self.queued.entry(conn).or_default() += all.len() as u64;
        self.sent.insert(conn);
        all.freeze()
    }
}

/// What a node is started with.
pub fn starting(id: i32, shape: &Shape, seed: [u8; 32]) -> StartBroker {
    let mut settings = StaticConfig::new();
    let own = ("node.id", id.to_string());
    for (name, value) in shape.settings.iter().chain([&own]) {
        settings.set(name, value).expect("a setting of Kafka's");
    }
    let host = format!("node{id}");
    let at = |name: &str, port| ListenerAddress {
        name: name.to_owned(),
        host: host.clone(),
        port,
    };
    let voter = |id: i32| {
        let at = Endpoint {
            host: format!("node{id}").into(),
            port: CONTROLLERS,
        };
        (NodeId(id), at)
    };
    StartBroker {
        settings: Arc::new(settings),
        listeners: vec![at("PLAINTEXT", CLIENTS)],
        controller: at("CONTROLLER", CONTROLLERS),
        quorum: QuorumSettings {
            controller: id <= shape.voters,
            voters: (1..=shape.voters).map(voter).collect(),
            ..QuorumSettings::default()
        },
        dirs: vec![ROOT],
        dir_names: vec!["data".to_owned()],
        seed,
    }
}
