//! What one voter of three says to the others, request by request, as Kafka's own voters do.

mod empty_disks;

use bytes::Bytes;
use ottla_machine::{
    Effect, Effects, Endpoint, LeaderEpoch, NodeId, Now, Offset, Rng, Ticket, Time, WallMs,
};
use ottla_media::Media;
use ottla_protocol::{ErrorCode, Uuid};
use ottla_quorum::{
    Identity, LogSettings, Peer, PeerAnswer, PeerRequest, PeerResponse, Place, Quorum, QuorumEvent,
    QuorumSettings, QuorumState, ReplicaKey, Unreachable, VoterEndpoint,
};
use ottla_record::Batches;
use ottla_testdisk::{Disk, ROOT, Underway};

use crate::world::Nobody;

/// Node 1 of a quorum of 1, 2 and 3; the test is the others.
struct Voter {
    quorum: Quorum,
    disk: Disk,
    underway: Underway,
    now: Now,
    events: Vec<QuorumEvent>,
    tickets: u32,
}

fn key(id: i32) -> ReplicaKey {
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

fn listener(id: i32) -> VoterEndpoint {
    VoterEndpoint {
        name: "CONTROLLER".to_owned(),
        host: "localhost".to_owned(),
        port: 9000 + id as u16,
    }
}

fn vote(from: i32, epoch: i32, end_offset: i64, pre_vote: bool) -> PeerRequest {
    PeerRequest::Vote {
        voter: key(1),
        candidate: key(from),
        epoch: LeaderEpoch(epoch),
        last_epoch: LeaderEpoch(if end_offset > 0 { 1 } else { 0 }),
        end_offset: Offset(end_offset),
        pre_vote,
    }
}

fn begin(leader: i32, epoch: i32) -> PeerRequest {
    PeerRequest::BeginQuorumEpoch {
        voter: key(1),
        leader: NodeId(leader),
        epoch: LeaderEpoch(epoch),
        endpoints: vec![listener(leader)],
    }
}

fn fetch(from: i32, epoch: i32, offset: i64, last: i32, known: i64) -> PeerRequest {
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

const DIR: &str = "__cluster_metadata-0";

/// A disk with an empty log and this `quorum-state`.
fn disk_with(state: QuorumState) -> Disk {
    let mut disk = Disk::over(Media::new(1 << 30));
    disk.put(DIR, QuorumState::FILE, &state.print());
    disk
}

impl Voter {
    fn new() -> Voter {
        let mut voter = Voter::starting();
        voter.run();
        voter
    }

    /// It has yet to read what it has.
    fn starting() -> Voter {
        Voter::over(disk_with(QuorumState::default()))
    }

    /// Node 4, which follows the quorum without a vote.
    fn observer() -> Voter {
        let mut observer = Voter::with_id(4, disk_with(QuorumState::default()));
        observer.run();
        for (_, number, _) in observer.asks() {
            observer.misses(number);
        }
        observer
    }

    fn over(disk: Disk) -> Voter {
        Voter::with_id(1, disk)
    }

    fn with_id(id: i32, disk: Disk) -> Voter {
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
            ..QuorumSettings::default()
        };
        let quorum = Quorum::new(identity, place, LogSettings::default());
        let mut voter = Voter {
            quorum: quorum.among(settings, Rng::new([5; 32])),
            disk,
            underway: Underway::default(),
            now: Now {
                mono: Time(1_000_000),
                wall: WallMs(1_700_000_000_000),
            },
            events: Vec::new(),
            tickets: 0,
        };
        let mut fx = Effects::new();
        voter.quorum.start(&mut fx);
        voter.issue(fx);
        voter
    }

    fn issue(&mut self, mut fx: Effects<Nobody>) {
        for effect in fx.drain() {
            if let Effect::Disk(op, what) = effect {
                self.underway.issue(op, what);
            }
        }
    }

    /// Until its disk is idle.
    fn run(&mut self) {
        loop {
            let mut fx = Effects::new();
            let ended = self.underway.happen(&mut self.disk, None);
            if let Some((op, result)) = ended {
                let events = &mut self.events;
                self.quorum.on_done(self.now, op, result, &mut fx, events);
            }
            self.quorum.settle(self.now, &mut fx, &mut self.events);
            self.issue(fx);
            let due = self.quorum.deadline().is_some_and(|at| at <= self.now.mono);
            if self.underway.is_empty() && !due {
                return;
            }
        }
    }

    fn pass(&mut self, ms: i64) {
        self.now.mono = self.now.mono.after_ms(ms);
        self.now.wall.0 += ms;
        self.run();
    }

    /// Asks it something; the ticket.
    fn ask(&mut self, request: PeerRequest) -> u32 {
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

    fn answer(&mut self, ticket: u32) -> Option<PeerResponse> {
        let answers =
            |event: &QuorumEvent| matches!(event, QuorumEvent::Answer(t, _) if t.request == ticket);
        let at = self.events.iter().position(answers)?;
        match self.events.remove(at) {
            QuorumEvent::Answer(_, response) => Some(response),
            _ => None,
        }
    }

    fn says(&mut self, request: PeerRequest) -> PeerResponse {
        let ticket = self.ask(request);
        self.answer(ticket).expect("it answers at once")
    }

    fn grants(&mut self, request: PeerRequest) -> bool {
        let response = self.says(request);
        assert_eq!(response.error, ErrorCode::None);
        response.body == PeerAnswer::Vote { granted: true }
    }

    /// What it asks of others now: to whom, the number, what.
    fn asks(&mut self) -> Vec<(i32, u64, PeerRequest)> {
        let mut asked = Vec::new();
        self.events.retain(|event| match event {
            QuorumEvent::Ask(Peer { id, .. }, number, request) => {
                asked.push((id.map_or(-1, |id| id.0), *number, request.clone()));
                false
            }
            _ => true,
        });
        asked
    }

    fn hears(&mut self, number: u64, epoch: i32, leader: Option<i32>, body: PeerAnswer) {
        let response = PeerResponse {
            error: ErrorCode::None,
            leader: leader.map(NodeId),
            epoch: LeaderEpoch(epoch),
            leader_endpoint: leader.map(endpoint),
            body,
        };
        let (mut fx, events) = (Effects::new(), &mut self.events);
        self.quorum
            .on_response(self.now, number, Ok(response), &mut fx, events);
        self.issue(fx);
        self.run();
    }

    /// The answer to its request will not come.
    fn misses(&mut self, number: u64) {
        let (mut fx, events) = (Effects::new(), &mut self.events);
        self.quorum
            .on_response(self.now, number, Err(Unreachable), &mut fx, events);
        self.issue(fx);
        self.run();
    }

    /// Elected by node 2 in epoch 1.
    fn leader() -> Voter {
        let mut voter = Voter::new();
        voter.pass(2_000);
        for (to, number, request) in voter.asks() {
            assert!(matches!(request, PeerRequest::Vote { pre_vote: true, .. }));
            if to == 2 {
                voter.hears(number, 0, None, PeerAnswer::Vote { granted: true });
            }
        }
        for (to, number, request) in voter.asks() {
            assert!(matches!(
                request,
                PeerRequest::Vote {
                    pre_vote: false,
                    ..
                }
            ));
            if to == 2 {
                voter.hears(number, 1, None, PeerAnswer::Vote { granted: true });
            }
        }
        voter
    }
}

#[test]
fn a_vote_goes_to_one_candidate_in_an_epoch_and_to_no_shorter_log() {
    let mut voter = Voter::new();
    assert!(voter.grants(vote(2, 1, 0, true)), "asking costs nothing");
    assert!(voter.grants(vote(2, 1, 0, false)));
    assert!(voter.grants(vote(2, 1, 0, false)), "it says so again");
    assert!(!voter.grants(vote(3, 1, 0, false)));
    assert!(voter.grants(vote(3, 2, 0, false)));
    let fenced = voter.says(vote(2, 1, 0, false));
    assert_eq!(fenced.error, ErrorCode::FencedLeaderEpoch);
    assert_eq!(fenced.epoch, LeaderEpoch(2));
    let mut other = vote(2, 3, 0, false);
    if let PeerRequest::Vote { voter, .. } = &mut other {
        voter.directory_id = Uuid([9; 16]);
    }
    assert_eq!(voter.says(other).error, ErrorCode::InvalidVoterKey);
    let mut leader = Voter::leader();
    assert!(!leader.grants(vote(3, 2, 0, false)), "it has a record");
    assert!(leader.grants(vote(2, 2, 1, false)));
}

#[test]
fn who_hears_its_leader_would_vote_for_nobody_until_it_resigns() {
    let mut voter = Voter::new();
    assert_eq!(voter.says(begin(2, 1)).error, ErrorCode::None);
    assert!(voter.grants(vote(3, 1, 0, true)), "not heard of yet");
    let (to, number, request) = voter.asks().pop().expect("a fetch");
    assert!(matches!(request, PeerRequest::Fetch { .. }) && to == 2);
    let nothing = PeerAnswer::Fetch {
        diverging: None,
        snapshot: None,
        high_watermark: Offset(0),
        log_start: Offset(0),
        records: Bytes::new(),
    };
    voter.hears(number, 1, Some(2), nothing);
    assert!(!voter.grants(vote(3, 1, 0, true)));
    assert_eq!(voter.says(begin(3, 1)).error, ErrorCode::InvalidRequest);
    let resigns = PeerRequest::EndQuorumEpoch {
        leader: NodeId(2),
        epoch: LeaderEpoch(1),
        preferred_candidates: vec![key(1), key(3)],
        endpoints: vec![listener(2)],
    };
    assert_eq!(voter.says(resigns).error, ErrorCode::None);
    let stands = |(_, _, request): &(i32, u64, PeerRequest)| {
        matches!(request, PeerRequest::Vote { pre_vote: true, .. })
    };
    assert_eq!(voter.asks().iter().filter(|it| stands(it)).count(), 2);
}

#[test]
fn who_would_not_be_elected_fetches_from_its_leader_at_once() {
    let mut voter = Voter::new();
    assert_eq!(voter.says(begin(2, 1)).error, ErrorCode::None);
    let (_, fetch, _) = voter.asks().pop().expect("a fetch");
    voter.pass(2_000);
    voter.misses(fetch);
    let asked = voter.asks();
    assert_eq!(asked.len(), 2);
    for (_, number, request) in asked {
        assert!(matches!(request, PeerRequest::Vote { pre_vote: true, .. }));
        voter.hears(number, 1, Some(2), PeerAnswer::Vote { granted: false });
    }
    let asked = voter.asks();
    let fetches = |(to, _, request): &(i32, u64, PeerRequest)| {
        *to == 2 && matches!(request, PeerRequest::Fetch { .. })
    };
    assert!(asked.iter().any(fetches), "{asked:?}");
}

#[test]
fn observer_finds_the_next_leader_while_the_previous_one_hangs() {
    let mut observer = Voter::observer();
    observer.says(begin(2, 1));
    observer.asks();
    observer.pass(2_000);
    // The other voters still name node 2, which never responds.
    let mut responses = 0;
    for _ in 0..10 {
        for (to, number, _) in observer.asks() {
            assert_ne!(to, 2);
            observer.hears(number, 1, Some(2), PeerAnswer::Nothing);
            responses += 1;
        }
        observer.pass(20);
    }
    assert_eq!(responses, 10);
    let (_, number, _) = observer.asks().pop().expect("a request");
    observer.hears(number, 2, Some(3), PeerAnswer::Nothing);
    let asked = observer.asks();
    assert!(
        matches!(asked[..], [(3, _, PeerRequest::Fetch { replica, .. })] if replica == key(4)),
        "{asked:?}"
    );
}

/// The log that it has is too old to name the leader whom it had heard of.
#[test]
fn who_comes_back_follows_a_leader_whose_address_it_had_forgotten() {
    let mut voter = Voter::new();
    assert_eq!(voter.says(begin(7, 1)).error, ErrorCode::None);
    voter.run();
    let mut voter = Voter::over(voter.disk.killed());
    voter.run();
    let fetches = |(to, _, request): &(i32, u64, PeerRequest)| {
        *to == 7 && matches!(request, PeerRequest::Fetch { .. })
    };
    assert!(!voter.asks().iter().any(fetches));
    assert_eq!(voter.says(begin(7, 1)).error, ErrorCode::None);
    assert!(voter.asks().iter().any(fetches));
}

#[test]
fn who_opens_its_log_sends_those_who_want_other_voters_to_the_leader() {
    let mut voter = Voter::starting();
    let wanted = PeerRequest::RemoveVoter { voter: key(2) };
    assert_eq!(voter.says(wanted).error, ErrorCode::NotLeaderOrFollower);
    let mut voter = Voter::starting();
    assert_eq!(
        voter.says(vote(2, 1, 0, false)).error,
        ErrorCode::BrokerNotAvailable
    );
}

#[test]
fn a_leader_that_is_no_voter_any_more_resigns_without_its_address() {
    let mut voter = Voter::new();
    assert_eq!(voter.says(begin(7, 1)).error, ErrorCode::None);
    let resigns = PeerRequest::EndQuorumEpoch {
        leader: NodeId(7),
        epoch: LeaderEpoch(1),
        preferred_candidates: vec![key(1)],
        endpoints: Vec::new(),
    };
    assert_eq!(voter.says(resigns).error, ErrorCode::None);
    let stands =
        |(_, _, request): &(i32, u64, PeerRequest)| matches!(request, PeerRequest::Vote { .. });
    assert!(voter.asks().iter().any(stands));
}

#[test]
fn a_leader_commits_what_a_majority_has_and_lets_others_wait_for_news() {
    let mut leader = Voter::leader();
    assert_eq!(leader.quorum.leading(), None, "nothing is committed yet");
    let first = leader.says(fetch(2, 1, 0, 0, 0));
    let PeerAnswer::Fetch {
        records,
        high_watermark,
        ..
    } = first.body
    else {
        panic!("{first:?}");
    };
    assert_eq!(
        Batches::new(&records).count(),
        1,
        "its epoch's first record"
    );
    assert_eq!(
        high_watermark,
        Offset(-1),
        "others may know of a higher one"
    );
    let waits = leader.ask(fetch(3, 1, 1, 1, 0));
    assert_eq!(leader.quorum.leading(), Some(LeaderEpoch(1)));
    let news = leader.answer(waits).expect("the high watermark has moved");
    let moved = |body: &PeerAnswer| matches!(body, PeerAnswer::Fetch { high_watermark, .. } if high_watermark.0 == 1);
    assert!(moved(&news.body), "{news:?}");
    let waits = leader.ask(fetch(3, 1, 1, 1, 1));
    assert_eq!(leader.answer(waits), None);
    let value = Bytes::from_static(b"value");
    leader
        .quorum
        .append(leader.now, &[value], true)
        .expect("it leads");
    leader.run();
    assert!(leader.answer(waits).is_some());
    assert_eq!(leader.quorum.high_watermark(), Offset(1));
    leader.ask(fetch(2, 1, 2, 1, 1));
    assert_eq!(leader.quorum.high_watermark(), Offset(2));
}

#[test]
fn a_leader_turns_other_epochs_and_other_logs_away() {
    let mut leader = Voter::leader();
    let error = |response: PeerResponse| response.error;
    assert_eq!(
        error(leader.says(fetch(2, 0, 0, 0, 0))),
        ErrorCode::FencedLeaderEpoch
    );
    assert_eq!(
        error(leader.says(fetch(2, 2, 0, 0, 0))),
        ErrorCode::UnknownLeaderEpoch
    );
    let other = leader.says(fetch(2, 1, 7, 1, 0));
    let PeerAnswer::Fetch { diverging, .. } = other.body else {
        panic!("{other:?}");
    };
    assert_eq!(diverging, Some((LeaderEpoch(1), Offset(1))));
    leader.events.clear();
    leader.pass(3_000);
    let resigned = |event: &QuorumEvent| matches!(event, QuorumEvent::Leader(None, LeaderEpoch(1)));
    assert!(leader.events.iter().any(resigned), "nobody fetches");
    let told = leader.says(fetch(2, 1, 0, 0, 0));
    assert_eq!(
        (told.error, told.leader),
        (ErrorCode::NotLeaderOrFollower, None)
    );
}

#[test]
fn who_starts_with_others_does_not_wait_for_an_election_timeout() {
    let mut voter = Voter::new();
    voter.pass(250);
    let asked = voter.asks();
    let pre_votes = asked
        .iter()
        .filter(|(.., it)| matches!(it, PeerRequest::Vote { pre_vote: true, .. }));
    assert_eq!(pre_votes.count(), 2);
}

#[test]
fn voters_by_configuration_come_into_the_log_when_each_has_said_who_it_is() {
    let mut leader = Voter::leader();
    for id in [2, 3] {
        let why = leader.quorum.upgraded().expect_err("not all are known");
        assert!(why.contains(&format!("node {id}")), "{why}");
        let said = leader.says(PeerRequest::UpdateVoter {
            voter: key(id),
            epoch: LeaderEpoch(1),
            endpoints: vec![listener(id)],
        });
        assert_eq!(said.error, ErrorCode::None);
    }
    let now = leader.now;
    let mut fx = Effects::<Nobody>::new();
    leader.quorum.upgrade(now, &mut fx).expect("all are known");
    leader.issue(fx);
    let view = leader.quorum.view();
    let voters: Vec<ReplicaKey> = (view.voters.iter())
        .map(|it| ReplicaKey {
            id: it.id,
            directory_id: it.directory_id,
        })
        .collect();
    assert_eq!((view.kraft_version, voters), (1, [1, 2, 3].map(key).into()));
}
