//! The test harness: one node on a simulated disk, and the requests that its peers send.

use ottla_machine::{
    DiskOp, Effect, Effects, Endpoint, Event, Fault, Inspect, LeaderEpoch, Machine, NoJob, NodeId,
    Now, Offset, Op, Rng, Ticket, Time, WallMs,
};
use ottla_media::Media;
use ottla_protocol::{ErrorCode, Uuid};
use ottla_quorum::{
    Identity, LogSettings, Peer, PeerRequest, PeerResponse, Place, Quorum, QuorumEvent,
    QuorumSettings, QuorumState, ReplicaKey, ResponseBody, Unreachable, VoterEndpoint,
};
use ottla_testdisk::{Disk, ROOT, Underway};

/// The type parameter of the quorum's effects. It is never run.
pub struct NoMachine;

impl Machine for NoMachine {
    type Command = ();
    type Reply = ();
    type Job = NoJob;

    fn step(&mut self, _: Now, _: Event<NoMachine>, _: &mut Effects<NoMachine>) {}
    fn settle(&mut self, _: Now, _: &mut Effects<NoMachine>) {}
    fn deadline(&self) -> Option<Time> {
        None
    }
    fn inspect(&self, _: &mut dyn Inspect) {}
}

/// One node of a quorum whose voters are 1, 2 and 3. The test plays the other nodes.
pub struct Voter {
    pub quorum: Quorum,
    pub disk: Disk,
    in_flight: Underway,
    pub now: Now,
    pub events: Vec<QuorumEvent>,
    tickets: u32,
    /// Reads of this file fail, until it is renamed.
    pub unreadable: Option<String>,
    failing_reads: Vec<Op>,
}

pub fn key(id: i32) -> ReplicaKey {
    ReplicaKey {
        id: NodeId(id),
        directory_id: Uuid([id as u8; 16]),
    }
}

fn endpoint(id: i32) -> Endpoint {
    Endpoint {
        host: "localhost".into(),
        port: 9000 + id as u16,
    }
}

pub fn listener(id: i32) -> VoterEndpoint {
    VoterEndpoint {
        name: "CONTROLLER".to_owned(),
        host: "localhost".to_owned(),
        port: 9000 + id as u16,
    }
}

pub fn vote(from: i32, epoch: i32, end_offset: i64, pre_vote: bool) -> PeerRequest {
    PeerRequest::Vote {
        voter: key(1),
        candidate: key(from),
        epoch: LeaderEpoch(epoch),
        last_epoch: LeaderEpoch(if end_offset > 0 { 1 } else { 0 }),
        end_offset: Offset(end_offset),
        pre_vote,
    }
}

pub fn begin(leader: i32, epoch: i32) -> PeerRequest {
    PeerRequest::BeginQuorumEpoch {
        voter: key(1),
        leader: NodeId(leader),
        epoch: LeaderEpoch(epoch),
        endpoints: vec![listener(leader)],
    }
}

pub fn fetch(from: i32, epoch: i32, offset: i64, last: i32, known: i64) -> PeerRequest {
    PeerRequest::Fetch {
        replica: key(from),
        epoch: LeaderEpoch(epoch),
        offset: Offset(offset),
        last_fetched_epoch: LeaderEpoch(last),
        high_watermark: Some(Offset(known)),
        max_wait_ms: 500,
        max_bytes: 1 << 20,
    }
}

pub const DIR: &str = "__cluster_metadata-0";

/// A disk with an empty log and this `quorum-state`.
pub fn disk_with(state: QuorumState) -> Disk {
    let mut disk = Disk::over(Media::new(1 << 30));
    disk.put(DIR, QuorumState::FILE, &state.print());
    disk
}

impl Voter {
    pub fn new() -> Voter {
        let mut voter = Voter::starting();
        voter.run();
        voter
    }

    /// Node 1 before it has read its disk.
    pub fn starting() -> Voter {
        Voter::over(disk_with(QuorumState::default()))
    }

    /// Node 4, which follows the quorum without a vote.
    pub fn observer() -> Voter {
        let mut observer = Voter::with_id(4, disk_with(QuorumState::default()));
        observer.run();
        for (_, number, _) in observer.take_requests() {
            observer.fail_request(number);
        }
        observer
    }

    pub fn over(disk: Disk) -> Voter {
        Voter::with_id(1, disk)
    }

    fn with_id(id: i32, disk: Disk) -> Voter {
        Voter::with_settings(id, disk, QuorumSettings::default())
    }

    pub fn with_settings(id: i32, disk: Disk, settings: QuorumSettings) -> Voter {
        Voter::with_log(id, disk, settings, LogSettings::default())
    }

    pub fn with_log(id: i32, disk: Disk, settings: QuorumSettings, log: LogSettings) -> Voter {
        let identity = Identity {
            node: NodeId(id),
            directory_id: key(id).directory_id,
            endpoint: listener(id),
        };
        let place = Place {
            root: ROOT,
            part: 4,
            log_part: 5,
        };
        let settings = QuorumSettings {
            voters: (1..=3).map(|id| (NodeId(id), endpoint(id))).collect(),
            ..settings
        };
        let quorum = Quorum::new(identity, place, log);
        let mut voter = Voter {
            quorum: quorum.with_peers(settings, Rng::new([4 + id as u8; 32])),
            disk,
            in_flight: Underway::default(),
            now: Now::new(Time(1_000_000), WallMs(1_700_000_000_000)),
            events: Vec::new(),
            tickets: 0,
            unreadable: None,
            failing_reads: Vec::new(),
        };
        let mut fx = Effects::new();
        voter.quorum.start(&mut fx);
        voter.issue(fx);
        voter
    }

    pub fn issue(&mut self, mut fx: Effects<NoMachine>) {
        for effect in fx.drain() {
            if let Effect::Disk(op, what) = effect {
                self.note_read(op, &what);
                self.in_flight.issue(op, what);
            }
        }
    }

    fn note_read(&mut self, op: Op, what: &DiskOp) {
        let Some(name) = &self.unreadable else { return };
        match what {
            DiskOp::Read { file, .. } if self.disk.opened[file].ends_with(name) => {
                self.failing_reads.push(op);
            }
            DiskOp::Rename { from, .. } if from.1.as_str() == name => self.unreadable = None,
            _ => {}
        }
    }

    /// Runs until the disk is idle.
    pub fn run(&mut self) {
        loop {
            let mut fx = Effects::new();
            let ended = self.in_flight.happen(&mut self.disk, None);
            if let Some((op, mut result)) = ended {
                if self.failing_reads.contains(&op) {
                    result = Err(Fault::Broken);
                }
                let events = &mut self.events;
                self.quorum.on_done(self.now, op, result, &mut fx, events);
            }
            self.quorum.settle(self.now, &mut fx, &mut self.events);
            self.issue(fx);
            let due = self.quorum.deadline().is_some_and(|at| at <= self.now.mono);
            if self.in_flight.is_empty() && !due {
                return;
            }
        }
    }

    pub fn advance(&mut self, ms: i64) {
        self.now.mono = self.now.mono.after_ms(ms);
        self.now.wall.0 += ms;
        self.run();
    }

    /// Sends the node a request, and returns its ticket.
    pub fn send(&mut self, request: PeerRequest) -> u32 {
        self.tickets += 1;
        let ticket = Ticket {
            request: self.tickets,
            generation: 0,
            slot: 0,
        };
        let (mut fx, events) = (Effects::new(), &mut self.events);
        self.quorum
            .on_request(self.now, ticket, request, &mut fx, events);
        self.issue(fx);
        self.run();
        self.tickets
    }

    pub fn take_response(&mut self, ticket: u32) -> Option<PeerResponse> {
        let is_response = |event: &QuorumEvent| matches!(event, QuorumEvent::SendResponse(t, _) if t.request == ticket);
        let at = self.events.iter().position(is_response)?;
        match self.events.remove(at) {
            QuorumEvent::SendResponse(_, response) => Some(response),
            _ => None,
        }
    }

    pub fn call(&mut self, request: PeerRequest) -> PeerResponse {
        let ticket = self.send(request);
        self.take_response(ticket)
            .expect("the node responds immediately")
    }

    pub fn grants(&mut self, request: PeerRequest) -> bool {
        let response = self.call(request);
        assert_eq!(response.error, ErrorCode::None);
        response.body == ResponseBody::Vote { granted: true }
    }

    /// Takes the node's new requests, each with its destination and number.
    pub fn take_requests(&mut self) -> Vec<(i32, u64, PeerRequest)> {
        let mut requests = Vec::new();
        self.events.retain(|event| match event {
            QuorumEvent::SendRequest(Peer { id, .. }, number, request) => {
                requests.push((id.map_or(-1, |id| id.0), *number, request.clone()));
                false
            }
            _ => true,
        });
        requests
    }

    pub fn receive_response(
        &mut self,
        number: u64,
        epoch: i32,
        leader: Option<i32>,
        body: ResponseBody,
    ) {
        let response = PeerResponse {
            error: ErrorCode::None,
            leader: leader.map(NodeId),
            epoch: LeaderEpoch(epoch),
            leader_endpoint: leader.map(endpoint),
            body,
        };
        self.deliver(number, response);
    }

    pub fn deliver(&mut self, number: u64, response: PeerResponse) {
        let (mut fx, events) = (Effects::new(), &mut self.events);
        self.quorum
            .on_response(self.now, number, Ok(response), &mut fx, events);
        self.issue(fx);
        self.run();
    }

    /// Fails one of the node's requests.
    pub fn fail_request(&mut self, number: u64) {
        let (mut fx, events) = (Effects::new(), &mut self.events);
        self.quorum
            .on_response(self.now, number, Err(Unreachable), &mut fx, events);
        self.issue(fx);
        self.run();
    }

    /// Node 1, elected by node 2 in epoch 1.
    pub fn leader() -> Voter {
        let mut voter = Voter::new();
        voter.advance(2_000);
        for (to, number, request) in voter.take_requests() {
            assert!(matches!(request, PeerRequest::Vote { pre_vote: true, .. }));
            if to == 2 {
                voter.receive_response(number, 0, None, ResponseBody::Vote { granted: true });
            }
        }
        for (to, number, request) in voter.take_requests() {
            assert!(matches!(
                request,
                PeerRequest::Vote {
                    pre_vote: false,
                    ..
                }
            ));
            if to == 2 {
                voter.receive_response(number, 1, None, ResponseBody::Vote { granted: true });
            }
        }
        voter
    }
}
