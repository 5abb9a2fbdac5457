//! Tests a channel against a fake node that decodes its requests like a broker.

mod login;

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use bytes::BytesMut;
use ottla_channel::{
    Channel, ChannelSettings, Completed, ConnectionIds, Failure, OutboundRequest, limits,
};
use ottla_machine::{
    CloseReason, Conn, Effect, Effects, Endpoint, Event, Inspect, Machine, NoJob, Now, Rng, Time,
    WallMs, Want,
};
use ottla_protocol::messages::api_versions_response::ApiVersion;
use ottla_protocol::messages::{ApiVersionsResponse, HeartbeatRequest, HeartbeatResponse};
use ottla_protocol::{ApiKey, EncodeError, ErrorCode, Reader, RequestHeader, Writer, response};

/// The machine type of the effects.
struct Nobody;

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

/// A heartbeat that is identified by its generation.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Beat(i32, RangeInclusive<i16>);

fn beat(generation: i32) -> Beat {
    Beat(generation, 0..=4)
}

impl OutboundRequest for Beat {
    fn key(&self) -> ApiKey {
        ApiKey::Heartbeat
    }
    fn versions(&self) -> RangeInclusive<i16> {
        self.1.clone()
    }
    fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
        let request = HeartbeatRequest {
            generation_id: self.0,
            ..HeartbeatRequest::default()
        };
        request.encode(w, version)
    }
    fn timeout_ms(&self) -> i64 {
        1000
    }
}

/// The fake node and the clock.
struct World {
    channel: Channel<Beat>,
    names: ConnectionIds,
    ended: Vec<Completed<Beat>>,
    now: Now,
    conn: Option<Conn>,
    want: Option<Want>,
    /// Bytes that the node has sent and that were not delivered yet.
    coming: BytesMut,
    /// Its newest version of ApiVersions, and its version range of Heartbeat.
    greeting: i16,
    beats: (i16, i16),
    /// The requests that it has received, and whether it responds automatically.
    asked: VecDeque<(i16, i32, i32)>,
    answers: bool,
    listens: bool,
}

impl World {
    fn new() -> World {
        World::with_pipelining(true)
    }

    fn with_pipelining(pipelined: bool) -> World {
        let settings = ChannelSettings {
            to: Endpoint {
                host: "there".into(),
                port: 9092,
            },
            client_id: "here".into(),
            software_version: "1".into(),
            pipelined,
            transport: ottla_machine::Transport::Plaintext,
            login: None,
        };
        World {
            channel: Channel::new(settings, Rng::new([7; 32])),
            names: ConnectionIds::default(),
            ended: Vec::new(),
            now: Now::new(Time::ZERO, WallMs(0)),
            conn: None,
            want: None,
            coming: BytesMut::new(),
            greeting: 3,
            beats: (0, 3),
            asked: VecDeque::new(),
            answers: true,
            listens: true,
        }
    }

    fn call(&mut self, call: Beat) {
        self.channel.call(self.now, call, &mut self.ended);
    }

    fn pass(&mut self, ms: i64) {
        self.now.mono = self.now.mono.after_ms(ms);
    }

    /// Runs turns until both sides are idle, and delivers a limited number of bytes at a time.
    fn run(&mut self, most: usize) {
        loop {
            let mut fx = Effects::new();
            self.channel
                .poll(self.now, &mut self.names, &mut fx, &mut self.ended);
            let mut moved = self.perform(fx);
            moved |= self.deliver(most);
            if !moved {
                return;
            }
        }
    }

    fn perform(&mut self, mut fx: Effects<Nobody>) -> bool {
        let effects: Vec<_> = fx.drain().collect();
        let moved = !effects.is_empty();
        for effect in effects {
            match effect {
                Effect::Connect(conn, ..) if self.listens => {
                    self.conn = Some(conn);
                    self.channel.on_opened(self.now, conn);
                }
                Effect::Connect(conn, ..) => self.closed(conn, CloseReason::Refused),
                Effect::Receive(conn, want) => {
                    assert_eq!(self.conn, Some(conn));
                    assert!(self.want.replace(want).is_none(), "one at a time");
                }
                Effect::Send(_, parts) => {
                    for part in parts.0 {
                        let ottla_machine::Part::Bytes(bytes) = part else {
                            panic!("a request has no range of a file");
                        };
                        self.serve(&bytes[4..]);
                    }
                }
                Effect::Close(..) => self.gone(),
                _ => panic!("a channel only talks"),
            }
        }
        moved
    }

    fn gone(&mut self) {
        (self.conn, self.want) = (None, None);
        self.coming.clear();
        self.asked.clear();
    }

    fn closed(&mut self, conn: Conn, why: CloseReason) {
        self.gone();
        self.channel.on_closed(self.now, conn, why, &mut self.ended);
    }

    fn deliver(&mut self, most: usize) -> bool {
        let Some(want) = self.want.take() else {
            return false;
        };
        let there = want.carry.len() + self.coming.len();
        if there < want.least.max(want.carry.len() + 1) {
            // A real driver waits for all requested bytes, but this one delivers what has arrived.
            self.want = Some(want);
            return false;
        }
        let count = (want.most.min(there) - want.carry.len())
            .min(most.max(want.least.saturating_sub(want.carry.len())));
        let mut bytes = BytesMut::from(&want.carry[..]);
        bytes.extend_from_slice(&self.coming.split_to(count));
        let conn = self.conn.expect("somebody is connected");
        let mut fx = Effects::new();
        self.channel
            .on_received(self.now, conn, bytes.freeze(), &mut fx, &mut self.ended);
        self.perform(fx);
        true
    }

    fn serve(&mut self, frame: &[u8]) {
        let mut reader = Reader::new(frame);
        let header = RequestHeader::read(&mut reader).expect("a header");
        let (version, id) = (header.request_api_version, header.correlation_id);
        if header.request_api_key == ApiKey::ApiVersions.code() {
            let known = version <= self.greeting;
            let answer = ApiVersionsResponse {
                error_code: if known {
                    0
                } else {
                    ErrorCode::UnsupportedVersion.code()
                },
                api_keys: vec![ApiVersion {
                    api_key: ApiKey::Heartbeat.code(),
                    min_version: self.beats.0,
                    max_version: self.beats.1,
                }],
                ..ApiVersionsResponse::default()
            };
            let version = if known { version } else { 0 };
            let frame = response(ApiKey::ApiVersions, version, id, |w| {
                answer.encode(w, version)
            });
            return self
                .coming
                .extend_from_slice(&frame.expect("a response").bytes);
        }
        let request = HeartbeatRequest::decode(&mut reader, version).expect("a heartbeat");
        reader.end().expect("nothing more");
        self.asked.push_back((version, id, request.generation_id));
        if self.answers {
            self.answer();
        }
    }

    /// Responds to the oldest request, and returns its generation as the throttle time.
    fn answer(&mut self) {
        let (version, id, generation) = self.asked.pop_front().expect("it was asked");
        self.answer_as(version, id, generation);
    }

    fn answer_as(&mut self, version: i16, id: i32, generation: i32) {
        let answer = HeartbeatResponse {
            throttle_time_ms: generation,
            error_code: 0,
        };
        let frame = response(ApiKey::Heartbeat, version, id, |w| {
            answer.encode(w, version)
        });
        self.coming
            .extend_from_slice(&frame.expect("a response").bytes);
    }

    fn results(&mut self) -> Vec<(i32, Result<i16, Failure>)> {
        let ended = std::mem::take(&mut self.ended).into_iter();
        ended
            .map(|ended| {
                let heard = ended.result.map(|(version, body)| {
                    let answer = HeartbeatResponse::decode(&mut Reader::new(&body), version);
                    let answer = answer.expect("a heartbeat's answer");
                    assert!(version == 0 || answer.throttle_time_ms == ended.call.0);
                    version
                });
                (ended.call.0, heard)
            })
            .collect()
    }
}

#[test]
fn requests_are_pipelined_in_the_newest_common_version() {
    let mut world = World::new();
    world.answers = false;
    world.run(usize::MAX);
    assert_eq!(world.conn, None, "nobody has asked for anything");
    for generation in 0..3 {
        world.call(beat(generation));
    }
    world.run(usize::MAX);
    assert_eq!(world.asked.len(), 3);
    assert_eq!(world.results(), []);
    for _ in 0..3 {
        world.answer();
    }
    world.run(usize::MAX);
    assert_eq!(world.results(), [(0, Ok(3)), (1, Ok(3)), (2, Ok(3))]);
    world.call(Beat(4, 4..=4));
    world.run(usize::MAX);
    let offered = Some((0, 3));
    assert_eq!(
        world.results(),
        [(4, Err(Failure::Unsupported { offered }))]
    );
}

#[test]
fn channel_without_pipelining_sends_one_request_at_a_time() {
    let mut world = World::with_pipelining(false);
    world.answers = false;
    for generation in 0..3 {
        world.call(beat(generation));
    }
    for generation in 0..3 {
        world.run(usize::MAX);
        assert_eq!(world.asked.len(), 1);
        world.answer();
        world.run(usize::MAX);
        assert_eq!(world.results(), [(generation, Ok(3))]);
    }
}

#[test]
fn queued_request_gets_its_full_timeout_once_it_is_sent() {
    let mut world = World::with_pipelining(false);
    world.answers = false;
    world.call(beat(1));
    world.call(beat(2));
    world.run(usize::MAX);
    for generation in 1..=2 {
        world.pass(900);
        world.run(usize::MAX);
        world.answer();
        world.run(usize::MAX);
        assert_eq!(world.results(), [(generation, Ok(3))]);
    }
}

#[test]
fn api_versions_falls_back_to_version_0() {
    let mut world = World::new();
    (world.greeting, world.beats) = (2, (0, 0));
    world.call(beat(1));
    world.run(usize::MAX);
    assert_eq!(world.results(), [(1, Ok(0))]);
}

#[test]
fn refused_connection_fails_requests_and_retries_after_a_backoff() {
    let mut world = World::new();
    world.listens = false;
    world.call(beat(1));
    world.run(usize::MAX);
    assert_eq!(world.results(), [(1, Err(Failure::Refused))]);
    world.call(beat(2));
    world.run(usize::MAX);
    assert_eq!(world.results(), [], "not before the pause is over");
    world.listens = true;
    world.pass(limits::RECONNECT_BACKOFF_MS);
    world.run(usize::MAX);
    assert_eq!(world.results(), [(2, Ok(3))]);
}

#[test]
fn closed_connection_is_retried_immediately() {
    let mut world = World::new();
    world.call(beat(1));
    world.run(usize::MAX);
    assert_eq!(world.results(), [(1, Ok(3))]);
    let conn = world.conn.expect("it has answered");
    world.closed(conn, CloseReason::Reset);
    world.listens = false;
    world.call(beat(2));
    world.run(usize::MAX);
    assert_eq!(world.results(), [(2, Err(Failure::Refused))]);
}

#[test]
fn old_failures_do_not_lengthen_the_backoff() {
    let mut world = World::new();
    world.listens = false;
    for failed in 0..4 {
        world.call(beat(failed));
        world.pass(limits::RECONNECT_BACKOFF_MAX_MS);
        world.run(usize::MAX);
    }
    assert_eq!(world.results().len(), 4);
    world.pass(2 * limits::RECONNECT_BACKOFF_MAX_MS);
    for failed in 4..6 {
        world.call(beat(failed));
        world.run(usize::MAX);
        assert_eq!(world.results(), [(failed, Err(Failure::Refused))]);
        world.pass(limits::RECONNECT_BACKOFF_MS);
    }
}

#[test]
fn timeout_closes_the_connection_and_fails_all_requests() {
    let mut world = World::new();
    world.answers = false;
    world.call(beat(1));
    world.run(usize::MAX);
    world.pass(600);
    world.call(beat(2));
    world.run(usize::MAX);
    let first = world.conn;
    world.pass(400);
    assert!(
        world
            .channel
            .deadline()
            .is_some_and(|at| at <= world.now.mono)
    );
    world.run(usize::MAX);
    let late = Err(Failure::TimedOut);
    assert_eq!(world.results(), [(1, late), (2, late)]);
    world.answers = true;
    world.pass(limits::RECONNECT_BACKOFF_MAX_MS);
    world.call(beat(3));
    world.run(usize::MAX);
    assert_eq!(world.results(), [(3, Ok(3))]);
    assert_ne!(world.conn, first);
}

#[test]
fn unexpected_response_closes_the_connection() {
    type Odd = fn(&mut World);
    let odd: [Odd; 3] = [
        |world| world.answer_as(3, 77, 1),
        |world| world.coming.extend_from_slice(&i32::MAX.to_be_bytes()),
        |world| world.coming.extend_from_slice(&[0, 0, 0, 5, 1, 2, 3, 4, 5]),
    ];
    for say in odd {
        let mut world = World::new();
        world.answers = false;
        world.call(beat(1));
        world.run(usize::MAX);
        say(&mut world);
        world.run(usize::MAX);
        assert_eq!(world.results(), [(1, Err(Failure::Malformed))]);
        assert_eq!(world.conn, None);
    }
}

#[test]
fn every_request_completes_once_under_network_faults() {
    for seed in 0..200 {
        let mut draw = Rng::new([seed; 32]);
        let (mut world, mut made, mut over) = (World::new(), 0, Vec::new());
        for _ in 0..100 {
            match draw.below(8) {
                0 => world.listens = !world.listens,
                1 => world.answers = !world.answers,
                2 if !world.asked.is_empty() => world.answer(),
                3 => world
                    .conn
                    .into_iter()
                    .for_each(|conn| world.closed(conn, CloseReason::Reset)),
                4 => world.pass(draw.below(900) as i64),
                _ => {
                    world.call(beat(made));
                    made += 1;
                }
            }
            world.run(1 + draw.below(40) as usize);
            over.extend(world.results().into_iter().map(|(call, _)| call));
        }
        world.pass(limits::SETUP_TIMEOUT_MS);
        world.run(usize::MAX);
        over.extend(world.results().into_iter().map(|(call, _)| call));
        over.sort_unstable();
        assert_eq!(over, (0..made).collect::<Vec<_>>(), "seed {seed}");
        assert!(world.channel.is_empty());
    }
}

#[test]
fn partial_response_is_buffered_until_complete() {
    let mut world = World::new();
    world.call(beat(1));
    world.run(1);
    assert_eq!(world.results(), [(1, Ok(3))]);
}
