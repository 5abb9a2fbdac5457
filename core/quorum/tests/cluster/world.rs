//! A small deterministic world of several nodes: each with its disk, a network that delays, loses and is cut in any shape, and kills and power
//! cuts at any moment. One seed is one run.
//!
//! It judges while it runs:
//! - one leader in an epoch; a node votes for one in an epoch, whatever lives it has had;
//! - what one node was told as committed, all are told, in the same order, whoever leads;
//! - a leader begins with all that was ever told;
//! - a node still has what it was told when its power has gone;
//! - a leader that no majority fetches from resigns in time, and no other does once the network is sound;
//! - a majority that can talk goes on ([`World::heal`]).
//!
//! In some worlds voters that the configuration names come into the log; in others voters come and go (`changes`): administrators take some out, disks are replaced by empty ones, and old ones come back.

#[path = "changes.rs"]
mod changes;
#[path = "faults.rs"]
mod faults;
#[path = "leaders.rs"]
mod leaders;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use ottla_machine::{
    DiskOp, Effect, Effects, Endpoint, Event, Inspect, LeaderEpoch, Machine, NoJob, NodeId, Now,
    Offset, Op, Rng, Ticket, Time, WallMs,
};
use ottla_media::Media;
use ottla_protocol::Uuid;
use ottla_quorum::{
    CommittedBatch, Identity, KRAFT_VERSION, LogSettings, PeerAnswer, PeerRequest, PeerResponse,
    Place, Quorum, QuorumEvent, QuorumSettings, ReplicaKey, Snapshot, SnapshotId, Unreachable,
    Voter, VoterEndpoint, VoterSet,
};
use ottla_testdisk::{Disk, ROOT, Underway};

const DIR: &str = "__cluster_metadata-0";
const MS: u64 = 1_000_000;
/// Who asks for other voters; no node.
const ADMINISTRATOR: i32 = 0;

/// Whose effects a quorum writes to here.
pub struct Nobody;

impl Machine for Nobody {
    type Command = ();
    type Reply = ();
    type Job = NoJob;

    fn step(&mut self, _: Now, _: Event<Nobody>, _: &mut Effects<Nobody>) {}
    fn settle(&mut self, _: Now, _: &mut Effects<Nobody>) {}
    fn deadline(&self) -> Option<Time> {
        None
    }
    fn inspect(&self, _: &mut dyn Inspect) {}
}

/// What a run is like.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    pub voters: i32,
    pub observers: i32,
    /// Whether the log names the voters, or the configuration.
    pub dynamic: bool,
    /// Whether they change. Then every node may become one.
    pub changing: bool,
    /// Whether the configured ones come into the log.
    pub upgrading: bool,
    /// Whether static voters lose their disks, one at a time.
    pub wiping: bool,
    /// How long faults happen, milliseconds.
    pub faults_ms: u64,
}

impl Shape {
    /// A run of this seed.
    pub fn drawn(seed: u64) -> Shape {
        let mut rng = rng(seed).child(1);
        let mut shape = Shape {
            voters: [3, 3, 5, 2, 1, 3][rng.below(6) as usize],
            observers: [0, 0, 1][rng.below(3) as usize],
            dynamic: rng.below(2) == 0,
            changing: false,
            upgrading: false,
            wiping: false,
            faults_ms: 5_000 + rng.below(30_000),
        };
        if !shape.dynamic {
            shape.upgrading = rng.below(2) == 0;
        }
        if shape.dynamic && rng.below(2) == 0 {
            shape.changing = true;
            shape.voters = 1 + rng.below(3) as i32;
            shape.observers = rng.below(3) as i32;
        }
        shape
    }
}

/// One life of a node.
struct Life {
    quorum: Quorum,
    disk: Disk,
    underway: Underway,
    disk_at: Time,
    /// Requests of others that are not answered yet: who asked, in which life, by which number.
    tickets: BTreeMap<u32, (i32, u32, u64)>,
    /// When the oldest that could be unanswered came.
    asked_at: BTreeMap<u32, Time>,
    next_ticket: u32,
    /// Requests to others that are not answered yet.
    asked: BTreeSet<u64>,
    /// What a snapshot said so far.
    reading: Vec<Bytes>,
    /// All values that the committed records and the snapshot hold.
    values: Vec<Bytes>,
    /// The offset after what was told.
    told: Offset,
    last: Option<CommittedBatch>,
    feeding: VecDeque<Bytes>,
    leading: Option<LeaderEpoch>,
    /// It was told to stop.
    stopping: bool,
    /// Its disk had no room for what it wanted to append: it leaves leading to others, if there are any.
    full: bool,
    /// When each of the others fetched last.
    heard: BTreeMap<ReplicaKey, Time>,
    /// Since when this node leads.
    led_since: Time,
}

struct Node {
    life: u32,
    up: Option<Life>,
    media: Option<Media>,
    /// Which of its disks that is.
    disk: u8,
    /// The others that it has had.
    shelf: BTreeMap<u8, Media>,
    /// What its last life was told, and on which disk: it has that when it asks somebody for the first time.
    told: Option<(u8, Offset)>,
    /// Its last stop was a clean one.
    clean: bool,
    /// When it starts again.
    up_at: Time,
}

enum Message {
    Request(PeerRequest),
    Answer(Result<PeerResponse, Unreachable>),
}

struct Flight {
    from: i32,
    /// To this life of it alone; requests go to whoever is there.
    to: (i32, Option<u32>),
    /// The life of who sent it, for the answer.
    life: u32,
    number: u64,
    message: Message,
}

pub struct World {
    pub shape: Shape,
    pub now: Time,
    rng: Rng,
    /// What the nodes' effects are like; it counts the rare situations that were met.
    pub fx: Effects<Nobody>,
    nodes: BTreeMap<i32, Node>,
    flights: BTreeMap<(Time, u64), Flight>,
    next_flight: u64,
    /// From whom to whom nothing comes through.
    cut: BTreeSet<(i32, i32)>,
    /// One message of a hundred is lost, so many times.
    losses: u64,
    /// Where the power goes next, and when.
    strikes: Option<(Time, i32)>,
    /// Since time went on.
    turns: u32,
    next_fault: Time,
    next_append: Time,
    appended: u64,
    /// Every batch that anybody was told as committed, and how many values there are up to its end.
    committed: BTreeMap<Offset, (CommittedBatch, usize)>,
    pub values: Vec<Bytes>,
    end: Offset,
    /// What was committed when a disk was last wiped.
    wiped_at: Offset,
    leaders: BTreeMap<LeaderEpoch, i32>,
    votes: BTreeMap<(ReplicaKey, LeaderEpoch), NodeId>,
    /// The voters that are committed.
    pub voters: VoterSet,
    /// And the log has come to say so.
    upgraded: bool,
    /// No message takes long.
    peace: bool,
    /// Who leads in peace, heard by a majority: nothing ends that.
    steady: Option<i32>,
    pub trace: Vec<String>,
    /// What went wrong, instead of a panic.
    pub failed: Option<String>,
}

fn rng(seed: u64) -> Rng {
    let mut bytes = [0; 32];
    bytes[..8].copy_from_slice(&seed.to_be_bytes());
    Rng::new(bytes)
}

fn address(id: i32) -> Endpoint {
    Endpoint {
        host: "localhost".into(),
        port: 9000 + id as u16,
    }
}

fn endpoint(id: i32) -> VoterEndpoint {
    VoterEndpoint {
        name: "CONTROLLER".to_owned(),
        host: "localhost".to_owned(),
        port: 9000 + id as u16,
    }
}

/// The replica that a node is with one of its disks.
fn replica(id: i32, disk: u8) -> ReplicaKey {
    let mut directory = [id as u8; 16];
    directory[15] = directory[15].wrapping_add(disk);
    ReplicaKey {
        id: NodeId(id),
        directory_id: Uuid(directory),
    }
}

fn key(voter: &Voter) -> ReplicaKey {
    ReplicaKey {
        id: voter.id,
        directory_id: voter.directory_id,
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if cfg!(test) && std::thread::panicking() {
            let from = self.trace.len().saturating_sub(100);
            println!("{}", self.trace[from..].join("\n"));
        }
    }
}

impl World {
    /// A world whose nodes write to buffers like this one: it may have a mistake planted.
    pub fn new(seed: u64, shape: Shape, fx: Effects<Nobody>) -> World {
        let voters: Vec<i32> = (1..=shape.voters).collect();
        let set = VoterSet {
            voters: voters
                .iter()
                .map(|id| Voter {
                    id: NodeId(*id),
                    directory_id: replica(*id, 0).directory_id,
                    endpoints: vec![endpoint(*id)],
                })
                .collect(),
            kraft_version: KRAFT_VERSION,
        };
        let mut nodes = BTreeMap::new();
        for id in 1..=shape.voters + shape.observers {
            let mut disk = Disk::over(Media::new(1 << 30));
            // Who joins later has not heard of anybody.
            if shape.dynamic && (id <= shape.voters || !shape.changing) {
                let snapshot = Snapshot {
                    voters: set.clone(),
                    values: Vec::new(),
                };
                let bytes = snapshot.print(LeaderEpoch(0), 1_000, 1_000);
                disk.put(DIR, &SnapshotId::BOOTSTRAP.file_name(), &bytes);
            }
            let node = Node {
                life: 0,
                up: None,
                media: Some(disk.media),
                disk: 0,
                shelf: BTreeMap::new(),
                told: None,
                clean: false,
                up_at: Time(MS),
            };
            nodes.insert(id, node);
        }
        World {
            shape,
            now: Time(MS),
            rng: rng(seed),
            fx,
            nodes,
            flights: BTreeMap::new(),
            next_flight: 0,
            cut: BTreeSet::new(),
            losses: 0,
            strikes: None,
            turns: 0,
            next_fault: Time(3_000 * MS),
            next_append: Time(100 * MS),
            appended: 0,
            committed: BTreeMap::new(),
            values: Vec::new(),
            end: Offset(0),
            wiped_at: Offset(0),
            leaders: BTreeMap::new(),
            votes: BTreeMap::new(),
            voters: set,
            upgraded: false,
            peace: false,
            steady: None,
            trace: Vec::new(),
            failed: None,
        }
    }

    /// A whole run: faults, then peace, in which it must go on. What was wrong, if anything.
    pub fn run(mut self) -> Result<World, Box<World>> {
        let until = Time(self.shape.faults_ms * MS);
        while self.now < until && self.failed.is_none() {
            self.step(true);
        }
        self.heal();
        match &self.failed {
            None => Ok(self),
            Some(_) => Err(Box::new(self)),
        }
    }

    /// Everything is mended. What is appended from now on must reach everybody.
    fn heal(&mut self) {
        self.cut.clear();
        self.losses = 0;
        for node in self.nodes.values_mut() {
            node.up_at = node.up_at.min(self.now);
        }
        // One is still away, and comes back to a leader that everybody else hears.
        self.peace = true;
        let away = 1 + self.rng.below(self.nodes.len() as u64) as i32;
        for id in self.nodes.keys().filter(|id| **id != away) {
            self.cut.extend([(*id, away), (away, *id)]);
        }
        let back = Time(self.now.0 + 8_000 * MS);
        while self.now < back && self.failed.is_none() {
            self.step(false);
        }
        self.cut.clear();
        self.steady = self.heard_leader(1_000);
        self.say(format!("{away} is back, {:?} leads", self.steady));
        let until = Time(self.now.0 + 30_000 * MS);
        let mut wanted = None;
        while self.now < until && self.failed.is_none() {
            self.step(false);
            let leads = self.nodes.values().any(|node| {
                let up = node.up.as_ref();
                up.is_some_and(|life| life.leading.is_some())
            });
            if wanted.is_none() && leads && self.now.0 + 25_000 * MS > until.0 {
                wanted = Some(self.values.len() + 3);
            }
            let reached = |node: &Node| {
                let told = node.up.as_ref().map_or(0, |life| life.values.len());
                wanted.is_some_and(|wanted| told >= wanted)
            };
            let is_upgraded = self.upgraded == self.shape.upgrading;
            if is_upgraded && self.nodes.values().all(reached) && self.other_voters().is_none() {
                return;
            }
        }
        let told: Vec<_> = self
            .nodes
            .values()
            .map(|node| node.up.as_ref().map(|life| life.values.len()))
            .collect();
        let voters = self.other_voters();
        self.fail(format!(
            "a majority that can talk does not go on: {told:?} {voters:?}"
        ));
    }

    fn fail(&mut self, why: String) {
        if self.failed.is_none() {
            self.say(format!("FAILED {why}"));
            self.failed = Some(why);
        }
    }

    fn say(&mut self, text: String) {
        self.trace.push(format!("{:>9} {text}", self.now.0 / 1000));
    }

    /// The next thing that happens.
    fn step(&mut self, faults: bool) {
        let flight = self.flights.first_key_value().map(|((at, _), _)| *at);
        let mut next = (Time::NEVER, 0, 0);
        let mut earlier = |at: Time, what: u8, id: i32| {
            if at < next.0 {
                next = (at, what, id);
            }
        };
        earlier(flight.unwrap_or(Time::NEVER), 1, 0);
        earlier(self.next_append, 2, 0);
        if faults {
            earlier(self.next_fault, 3, 0);
            let (at, id) = self.strikes.unwrap_or((Time::NEVER, 0));
            earlier(at, 7, id);
        }
        for (id, node) in &self.nodes {
            match &node.up {
                Some(life) => {
                    if !life.underway.is_empty() {
                        earlier(life.disk_at, 4, *id);
                    }
                    earlier(life.quorum.deadline().unwrap_or(Time::NEVER), 5, *id);
                    if life.quorum.wants_snapshot_records() {
                        earlier(Time::ZERO, 5, *id);
                    }
                }
                None => earlier(node.up_at, 6, *id),
            }
        }
        let (at, what, id) = next;
        self.turns = if at > self.now { 0 } else { self.turns + 1 };
        if self.turns > 20_000 {
            return self.fail(format!("{id} is never done"));
        }
        self.now = self.now.max(at);
        match what {
            1 => self.deliver(),
            2 => self.append(),
            3 => self.fault(),
            4 => self.disk(id),
            5 => self.turn(id, |_, _, _, _| {}),
            7 => {
                self.strikes = None;
                self.stop(id, true);
            }
            _ => self.start(id),
        }
    }

    fn start(&mut self, id: i32) {
        let shape = self.shape;
        let settings = QuorumSettings {
            controller: shape.changing || id <= shape.voters,
            auto_join: shape.changing,
            bootstrap_servers: if shape.changing {
                self.nodes.keys().map(|id| address(*id)).collect()
            } else {
                Vec::new()
            },
            voters: if shape.dynamic {
                Vec::new()
            } else {
                let voters = 1..=shape.voters;
                voters.map(|id| (NodeId(id), address(id))).collect()
            },
            ..QuorumSettings::default()
        };
        let identity = Identity {
            node: NodeId(id),
            directory_id: replica(id, self.nodes[&id].disk).directory_id,
            endpoint: endpoint(id),
        };
        let place = Place {
            root: ROOT,
            part: 4,
            log_part: 5,
        };
        let child = self.rng.child(self.rng.clone().next_u64());
        let node = self.nodes.get_mut(&id).expect("a node");
        node.life += 1;
        let text = format!("{id} starts its life {}", node.life);
        let media = node.media.take().expect("it is down");
        let log = LogSettings {
            segment_bytes: 2_000,
            was_durable: std::mem::take(&mut node.clean),
            ..LogSettings::default()
        };
        let mut life = Life {
            quorum: Quorum::new(identity, place, log).among(settings, child),
            disk: Disk::over(media),
            underway: Underway::default(),
            disk_at: self.now,
            tickets: BTreeMap::new(),
            asked_at: BTreeMap::new(),
            next_ticket: 0,
            asked: BTreeSet::new(),
            reading: Vec::new(),
            values: Vec::new(),
            told: Offset(0),
            last: None,
            feeding: VecDeque::new(),
            leading: None,
            stopping: false,
            full: false,
            heard: BTreeMap::new(),
            led_since: Time::ZERO,
        };
        let mut fx: Effects<Nobody> = self.fx.inner();
        life.quorum.start(&mut fx);
        node.up = Some(life);
        self.say(text);
        self.perform(id, fx);
    }

    /// One thing happens on a disk.
    fn disk(&mut self, id: i32) {
        let pause = match self.rng.below(50) {
            0 => 100 * MS,
            _ => self.rng.below(MS),
        };
        let now = self.now;
        let node = self.nodes.get_mut(&id).expect("a node");
        let Some(life) = &mut node.up else { return };
        life.disk_at = Time(now.0 + pause);
        if let Some((op, result)) = life.underway.happen(&mut life.disk, Some(&mut self.rng)) {
            self.turn(id, |quorum, now, fx, out| {
                quorum.on_done(now, op, result, fx, out);
            });
        }
    }

    /// A node takes something in, and ends its turn.
    fn turn(
        &mut self,
        id: i32,
        event: impl FnOnce(&mut Quorum, Now, &mut Effects<Nobody>, &mut Vec<QuorumEvent>),
    ) {
        let now = Now {
            mono: self.now,
            wall: WallMs(1_700_000_000_000 + (self.now.0 / MS) as i64),
        };
        let mut fx: Effects<Nobody> = self.fx.inner();
        let Some(life) = self.nodes.get_mut(&id).and_then(|node| node.up.as_mut()) else {
            return;
        };
        let mut out = Vec::new();
        event(&mut life.quorum, now, &mut fx, &mut out);
        if life.quorum.wants_snapshot_records() {
            let slice = life.feeding.len().min(7);
            let slice: Vec<Bytes> = life.feeding.drain(..slice).collect();
            let over = life.feeding.is_empty();
            life.quorum.snapshot_records(&slice, over, &mut fx);
        }
        life.quorum.settle(now, &mut fx, &mut out);
        life.quorum.check();
        self.perform(id, fx);
        let told = out
            .iter()
            .any(|event| matches!(event, QuorumEvent::Committed(_)));
        for event in out {
            self.on_event(id, event);
        }
        if told {
            self.judge_commit(id);
        }
    }

    fn perform(&mut self, id: i32, mut fx: Effects<Nobody>) {
        self.fx.account(&mut fx);
        let effects: Vec<Effect<Nobody>> = fx.drain().collect();
        for effect in effects {
            match effect {
                Effect::Disk(op, what) => self.issue(id, op, what),
                Effect::Note(note) => {
                    let life = self.nodes.get_mut(&id).and_then(|node| node.up.as_mut());
                    if let Some(life) = life {
                        life.full |= note.text.contains("has no room to grow");
                    }
                    self.say(format!("{id}: {}", note.text));
                }
                _ => {}
            }
        }
    }

    fn issue(&mut self, id: i32, op: Op, what: DiskOp) {
        let now = self.now;
        let life = self.nodes.get_mut(&id).and_then(|node| node.up.as_mut());
        if let Some(life) = life {
            life.disk_at = life.disk_at.max(now);
            life.underway.issue(op, what);
        }
    }

    fn on_event(&mut self, id: i32, event: QuorumEvent) {
        let Some(life) = self.nodes.get_mut(&id).and_then(|node| node.up.as_mut()) else {
            return;
        };
        match event {
            QuorumEvent::Ask(to, number, request) => {
                life.asked.insert(number);
                self.on_ask(id, i32::from(to.endpoint.port) - 9000, number, request);
            }
            QuorumEvent::Answer(ticket, response) => {
                let asked = life.tickets.remove(&ticket.request);
                life.asked_at.remove(&ticket.request);
                let (to, life, number) = asked.expect("a ticket is answered once");
                if to == ADMINISTRATOR {
                    let error = response.error;
                    return self.say(format!("{id} has changed the voters: {error}"));
                }
                self.send(id, (to, Some(life)), number, Message::Answer(Ok(response)));
            }
            QuorumEvent::SnapshotRecords(values) => life.reading.extend(values),
            QuorumEvent::Reset => {
                life.values.clear();
                life.reading.clear();
                life.told = Offset(0);
                life.last = None;
                self.say(format!("{id} begins anew"));
                self.strike(id);
            }
            QuorumEvent::Snapshot(snapshot) => {
                life.values = std::mem::take(&mut life.reading);
                life.told = snapshot.end;
                let values = life.values.clone();
                self.judge_snapshot(id, snapshot, &values);
            }
            QuorumEvent::Committed(batch) => self.on_committed(id, batch),
            QuorumEvent::Leading(epoch) => {
                life.leading = Some(epoch);
                life.led_since = self.now;
                let told = life.told;
                self.say(format!("{id} leads epoch {epoch}, told up to {told}"));
                self.on_leader(id, epoch);
                if told < self.end {
                    let end = self.end;
                    self.fail(format!(
                        "{id} leads with {told} of {end} that was committed"
                    ));
                }
            }
            QuorumEvent::Resigned(epoch) => {
                life.leading = None;
                let stops = life.stopping || std::mem::take(&mut life.full);
                let view = life.quorum.view();
                let alone = matches!(&view.voters[..], [only] if only.id == NodeId(id));
                self.say(format!("{id} resigns in epoch {epoch}"));
                if alone && !stops {
                    self.fail(format!("{id} is the only voter and resigns"));
                } else if self.steady == Some(id) {
                    self.fail(format!("{id} resigns although a majority hears it"));
                }
            }
            QuorumEvent::Leader(leader, epoch) => {
                let leader = leader.and_then(|leader| leader.id);
                self.say(format!("{id} in epoch {epoch} follows {leader:?}"));
            }
            QuorumEvent::Truncated(to) => {
                self.say(format!("{id} cuts its log at {to}"));
                self.strike(id);
            }
            QuorumEvent::SnapshotTaken(_)
            | QuorumEvent::SnapshotGivenUp(_)
            | QuorumEvent::Offered { .. } => {}
            QuorumEvent::Closed => {
                self.say(format!("{id} has stopped cleanly"));
                self.stop(id, true);
                if let Some(node) = self.nodes.get_mut(&id) {
                    node.clean = true;
                }
            }
            // Somebody makes room and starts it again.
            QuorumEvent::Offline(why) if why.contains("room") => {
                self.say(format!("{id} is offline: {why}"));
                self.stop(id, true);
            }
            QuorumEvent::Offline(why) => self.fail(format!("{id} is offline: {why}")),
        }
    }

    /// The power goes where it hurts: right after a vote, a cut, a snapshot, and after a follower was told something.
    fn strike(&mut self, id: i32) {
        if !self.peace && self.rng.below(25) == 0 {
            self.strikes = Some((Time(self.now.0 + self.rng.below(4 * MS)), id));
        }
    }

    fn on_leader(&mut self, id: i32, epoch: LeaderEpoch) {
        let known = *self.leaders.entry(epoch).or_insert(id);
        if known != id {
            self.fail(format!("{known} and {id} lead epoch {epoch}"));
        }
    }

    fn on_voted(&mut self, id: i32, epoch: LeaderEpoch, candidate: NodeId) {
        let voter = replica(id, self.nodes[&id].disk);
        let known = *self.votes.entry((voter, epoch)).or_insert(candidate);
        self.strike(id);
        if known != candidate {
            self.fail(format!(
                "{id} voted for {known} and {candidate} in epoch {epoch}"
            ));
        }
    }

    fn on_committed(&mut self, id: i32, batch: CommittedBatch) {
        let records = batch.records().expect("it can be read");
        let values = records.into_iter().map(|(_, _, value)| value);
        let values: Vec<Bytes> = values.filter(|_| !batch.control).collect();
        let life = self.nodes.get_mut(&id).and_then(|node| node.up.as_mut());
        let life = life.expect("it lives");
        let (follows, leads) = (life.told == batch.base_offset, life.leading.is_some());
        life.told = batch.next_offset;
        life.values.extend(values.iter().cloned());
        life.last = Some(batch.clone());
        if !leads && self.rng.below(20) == 0 {
            self.strike(id);
        }
        if !follows {
            self.fail(format!("{id} was told {} out of order", batch.base_offset));
        } else if batch.base_offset == self.end {
            self.end = batch.next_offset;
            self.values.extend(values);
            self.note_voters(&batch);
            let count = self.values.len();
            self.committed.insert(batch.base_offset, (batch, count));
        } else {
            let known = self.committed.get(&batch.base_offset);
            if known.is_none_or(|(known, _)| known.bytes != batch.bytes) {
                let at = batch.base_offset;
                self.fail(format!("{id} was told something else at {at}"));
            }
        }
    }

    fn judge_snapshot(&mut self, id: i32, snapshot: SnapshotId, values: &[Bytes]) {
        let before = self.committed.range(..snapshot.end).next_back();
        let count = before.map_or(0, |(_, (_, count))| *count);
        let ends = before.map_or(Offset(0), |(_, (batch, _))| batch.next_offset);
        if ends != snapshot.end || values != &self.values[..count] {
            self.fail(format!("{id} read another snapshot {snapshot:?}"));
        }
    }

    /// A log ends there, by what its node asks.
    fn judge_kept(&mut self, id: i32, end: Offset) {
        let node = self.nodes.get_mut(&id).expect("a node");
        let told = node.told.take().filter(|(disk, _)| *disk == node.disk);
        if let Some((_, told)) = told.filter(|(_, told)| end < *told) {
            self.fail(format!("{id} was told up to {told} and has {end}"));
        }
    }

    fn on_ask(&mut self, id: i32, to: i32, number: u64, request: PeerRequest) {
        match &request {
            PeerRequest::Fetch { replica, .. } if replica.is_anonymous() => {}
            PeerRequest::Fetch { offset: end, .. }
            | PeerRequest::Vote {
                end_offset: end, ..
            } => {
                self.judge_kept(id, *end);
            }
            _ => {}
        }
        match &request {
            PeerRequest::BeginQuorumEpoch { epoch, .. } => self.on_leader(id, *epoch),
            PeerRequest::Vote {
                epoch,
                candidate,
                pre_vote: false,
                ..
            } => self.on_voted(id, *epoch, candidate.id),
            _ => {}
        }
        let life = self.nodes[&id].life;
        // Whatever happens, there is one answer.
        let timeout = Flight {
            from: to,
            to: (id, Some(life)),
            life,
            number,
            message: Message::Answer(Err(Unreachable)),
        };
        let at = Time(self.now.0 + 2_000 * MS);
        self.next_flight += 1;
        self.flights.insert((at, self.next_flight), timeout);
        self.send(id, (to, None), number, Message::Request(request));
    }

    fn send(&mut self, from: i32, to: (i32, Option<u32>), number: u64, mut message: Message) {
        if let Message::Answer(Ok(PeerResponse {
            body: PeerAnswer::FetchSnapshot { bytes, .. },
            ..
        })) = &mut message
            && !self.peace
            && self.rng.below(10) == 0
        {
            let mut flipped = bytes.to_vec();
            let at = self.rng.below(flipped.len() as u64) as usize;
            flipped[at] ^= 1 << self.rng.below(8);
            *bytes = flipped.into();
        }
        if self.cut.contains(&(from, to.0)) || self.rng.below(100) < self.losses {
            return;
        }
        let delay = match self.rng.below(100) {
            0 if !self.peace => self.rng.below(3_000 * MS),
            _ => self.rng.below(5 * MS),
        };
        self.next_flight += 1;
        let flight = Flight {
            from,
            to,
            life: self.nodes[&from].life,
            number,
            message,
        };
        let at = Time(self.now.0 + delay);
        self.flights.insert((at, self.next_flight), flight);
    }

    fn deliver(&mut self) {
        let Some((_, flight)) = self.flights.pop_first() else {
            return;
        };
        let (to, wanted) = flight.to;
        let node = self.nodes.get_mut(&to).expect("a node");
        let current = wanted.is_none_or(|life| life == node.life);
        let Some(life) = node.up.as_mut().filter(|_| current) else {
            return;
        };
        match flight.message {
            Message::Request(request) => {
                if let PeerRequest::Fetch { replica, .. }
                | PeerRequest::FetchSnapshot { replica, .. } = &request
                {
                    life.heard.insert(*replica, self.now);
                }
                let number = life.next_ticket;
                life.next_ticket += 1;
                let asked = (flight.from, flight.life, flight.number);
                life.tickets.insert(number, asked);
                life.asked_at.insert(number, self.now);
                let ticket = Ticket {
                    request: number,
                    generation: 0,
                    slot: 0,
                };
                let vote = match &request {
                    PeerRequest::Vote {
                        candidate,
                        epoch,
                        pre_vote: false,
                        ..
                    } => Some((candidate.id, *epoch)),
                    _ => None,
                };
                let mut granted = false;
                self.turn(to, |quorum, now, fx, out| {
                    quorum.on_request(now, ticket, request, fx, out);
                });
                // An answer that is held back says the same later.
                if let Some((candidate, epoch)) = vote {
                    granted |= self.has_granted(to, flight.from, flight.number);
                    if granted {
                        self.on_voted(to, epoch, candidate);
                    }
                }
            }
            Message::Answer(response) => {
                if life.asked.remove(&flight.number) {
                    self.turn(to, |quorum, now, fx, out| {
                        quorum.on_response(now, flight.number, response, fx, out);
                    });
                }
            }
        }
    }

    fn has_granted(&self, from: i32, to: i32, number: u64) -> bool {
        self.flights.values().any(|flight| {
            let granted = matches!(
                &flight.message,
                Message::Answer(Ok(response)) if response.body == PeerAnswer::Vote { granted: true }
            );
            granted && flight.from == from && flight.to.0 == to && flight.number == number
        })
    }

    fn append(&mut self) {
        self.next_append = Time(self.now.0 + self.rng.below(200 * MS));
        self.judge_leaders();
        let leaders = self.nodes.iter().filter(|(_, node)| {
            let life = node.up.as_ref();
            life.is_some_and(|life| life.leading.is_some())
        });
        let leaders: Vec<i32> = leaders.map(|(id, _)| *id).collect();
        for id in leaders {
            let count = 1 + self.rng.below(3);
            let values: Vec<Bytes> = (0..count)
                .map(|_| {
                    self.appended += 1;
                    let len = 8 + self.rng.below(60) as usize;
                    Bytes::from(format!("{:>len$}", self.appended))
                })
                .collect();
            self.turn(id, |quorum, now, _, _| {
                let _ = quorum.append(now, &values, false);
            });
        }
        if self.shape.changing && !self.peace && self.rng.below(20) == 0 {
            self.change_voters();
        }
        if self.shape.upgrading && !self.upgraded {
            self.upgrade();
        }
        if self.rng.below(15) == 0 {
            let id = 1 + self.rng.below(self.nodes.len() as u64) as i32;
            self.take_snapshot(id);
        }
    }

    fn take_snapshot(&mut self, id: i32) {
        let Some(life) = self.nodes.get_mut(&id).and_then(|node| node.up.as_mut()) else {
            return;
        };
        let Some(last) = &life.last else { return };
        let snapshot = SnapshotId {
            end: last.next_offset,
            epoch: last.epoch,
        };
        let values: VecDeque<Bytes> = life.values.iter().cloned().collect();
        let mut begun = false;
        self.turn(id, |quorum, now, fx, _| {
            begun = quorum.begin_snapshot(now, snapshot, fx);
        });
        let life = self.nodes.get_mut(&id).and_then(|node| node.up.as_mut());
        if let Some(life) = life.filter(|_| begun) {
            life.feeding = values;
            self.say(format!("{id} takes a snapshot up to {}", snapshot.end));
        }
    }
}
