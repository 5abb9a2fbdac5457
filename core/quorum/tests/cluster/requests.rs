//! Elections, fetches and voter changes, request by request, as Kafka's voters handle them.

use bytes::Bytes;
use ottla_machine::{Effects, LeaderEpoch, NodeId, Offset};
use ottla_protocol::{ErrorCode, Uuid};
use ottla_quorum::{PeerRequest, PeerResponse, QuorumEvent, QuorumState, ReplicaKey, ResponseBody};
use ottla_record::Batches;

use crate::voter::{NoMachine, Voter, begin, disk_with, fetch, key, listener, vote};

#[test]
fn voter_grants_one_vote_per_epoch_and_none_to_a_shorter_log() {
    let mut voter = Voter::new();
    assert!(
        voter.grants(vote(2, 1, 0, true)),
        "a pre-vote does not bind"
    );
    assert!(voter.grants(vote(2, 1, 0, false)));
    assert!(voter.grants(vote(2, 1, 0, false)), "a retry is granted");
    assert!(!voter.grants(vote(3, 1, 0, false)));
    assert!(voter.grants(vote(3, 2, 0, false)));
    let fenced = voter.call(vote(2, 1, 0, false));
    assert_eq!(fenced.error, ErrorCode::FencedLeaderEpoch);
    assert_eq!(fenced.epoch, LeaderEpoch(2));
    let mut other = vote(2, 3, 0, false);
    if let PeerRequest::Vote { voter, .. } = &mut other {
        voter.directory_id = Uuid([9; 16]);
    }
    assert_eq!(voter.call(other).error, ErrorCode::InvalidVoterKey);
    let mut leader = Voter::leader();
    assert!(!leader.grants(vote(3, 2, 0, false)), "its log is longer");
    assert!(leader.grants(vote(2, 2, 1, false)));
}

#[test]
fn voter_in_the_last_epoch_abandons_a_won_pre_vote() {
    let mut voter = Voter::over(disk_with(QuorumState {
        epoch: LeaderEpoch(i32::MAX),
        ..QuorumState::default()
    }));
    voter.run();
    voter.advance(2_000);
    let (_, number, request) = voter.take_requests().pop().expect("a pre-vote");
    assert!(matches!(request, PeerRequest::Vote { pre_vote: true, .. }));
    voter.receive_response(number, i32::MAX, None, ResponseBody::Vote { granted: true });
    assert!(voter.take_requests().is_empty());
    assert!(voter.grants(vote(2, i32::MAX, 0, false)));
}

#[test]
fn follower_rejects_pre_votes_until_its_leader_resigns() {
    let mut voter = Voter::new();
    assert_eq!(voter.call(begin(2, 1)).error, ErrorCode::None);
    assert!(voter.grants(vote(3, 1, 0, true)), "it has not fetched yet");
    let (to, number, request) = voter.take_requests().pop().expect("a fetch");
    assert!(matches!(request, PeerRequest::Fetch { .. }) && to == 2);
    let empty = ResponseBody::Fetch {
        diverging: None,
        snapshot: None,
        high_watermark: Offset(0),
        log_start: Offset(0),
        records: Bytes::new(),
    };
    voter.receive_response(number, 1, Some(2), empty);
    assert!(!voter.grants(vote(3, 1, 0, true)));
    assert_eq!(voter.call(begin(3, 1)).error, ErrorCode::InvalidRequest);
    let resigns = PeerRequest::EndQuorumEpoch {
        leader: NodeId(2),
        epoch: LeaderEpoch(1),
        preferred_candidates: vec![key(1), key(3)],
        endpoints: vec![listener(2)],
    };
    assert_eq!(voter.call(resigns).error, ErrorCode::None);
    let is_vote = |(_, _, request): &(i32, u64, PeerRequest)| {
        matches!(request, PeerRequest::Vote { pre_vote: true, .. })
    };
    assert_eq!(
        voter
            .take_requests()
            .iter()
            .filter(|it| is_vote(it))
            .count(),
        2
    );
}

#[test]
fn voter_fetches_immediately_after_a_failed_pre_vote() {
    let mut voter = Voter::new();
    assert_eq!(voter.call(begin(2, 1)).error, ErrorCode::None);
    let (_, fetch, _) = voter.take_requests().pop().expect("a fetch");
    voter.advance(2_000);
    voter.fail_request(fetch);
    let requests = voter.take_requests();
    assert_eq!(requests.len(), 2);
    for (_, number, request) in requests {
        assert!(matches!(request, PeerRequest::Vote { pre_vote: true, .. }));
        voter.receive_response(number, 1, Some(2), ResponseBody::Vote { granted: false });
    }
    let requests = voter.take_requests();
    let fetches = |(to, _, request): &(i32, u64, PeerRequest)| {
        *to == 2 && matches!(request, PeerRequest::Fetch { .. })
    };
    assert!(requests.iter().any(fetches), "{requests:?}");
}

#[test]
fn observer_finds_the_next_leader_while_the_previous_one_hangs() {
    let mut observer = Voter::observer();
    observer.call(begin(2, 1));
    observer.take_requests();
    observer.advance(2_000);
    // The other voters still name node 2, which never responds.
    let mut responses = 0;
    for _ in 0..10 {
        for (to, number, _) in observer.take_requests() {
            assert_ne!(to, 2);
            observer.receive_response(number, 1, Some(2), ResponseBody::Empty);
            responses += 1;
        }
        observer.advance(20);
    }
    assert_eq!(responses, 10);
    let (_, number, _) = observer.take_requests().pop().expect("a request");
    observer.receive_response(number, 2, Some(3), ResponseBody::Empty);
    let requests = observer.take_requests();
    assert!(
        matches!(requests[..], [(3, _, PeerRequest::Fetch { replica, .. })] if replica == key(4)),
        "{requests:?}"
    );
}

/// The voter's log is too old to list the leader that its `quorum-state` names.
#[test]
fn restarted_voter_learns_the_address_of_its_leader() {
    let mut voter = Voter::new();
    assert_eq!(voter.call(begin(7, 1)).error, ErrorCode::None);
    voter.run();
    let mut voter = Voter::over(voter.disk.killed());
    voter.run();
    let fetches = |(to, _, request): &(i32, u64, PeerRequest)| {
        *to == 7 && matches!(request, PeerRequest::Fetch { .. })
    };
    assert!(!voter.take_requests().iter().any(fetches));
    assert_eq!(voter.call(begin(7, 1)).error, ErrorCode::None);
    assert!(voter.take_requests().iter().any(fetches));
}

#[test]
fn starting_voter_redirects_voter_changes_and_rejects_votes() {
    let mut voter = Voter::starting();
    let remove = PeerRequest::RemoveVoter { voter: key(2) };
    assert_eq!(voter.call(remove).error, ErrorCode::NotLeaderOrFollower);
    let mut voter = Voter::starting();
    assert_eq!(
        voter.call(vote(2, 1, 0, false)).error,
        ErrorCode::BrokerNotAvailable
    );
}

#[test]
fn removed_leader_may_resign_without_endpoints() {
    let mut voter = Voter::new();
    assert_eq!(voter.call(begin(7, 1)).error, ErrorCode::None);
    let resigns = PeerRequest::EndQuorumEpoch {
        leader: NodeId(7),
        epoch: LeaderEpoch(1),
        preferred_candidates: vec![key(1)],
        endpoints: Vec::new(),
    };
    assert_eq!(voter.call(resigns).error, ErrorCode::None);
    let is_vote =
        |(_, _, request): &(i32, u64, PeerRequest)| matches!(request, PeerRequest::Vote { .. });
    assert!(voter.take_requests().iter().any(is_vote));
}

#[test]
fn leader_commits_with_a_majority_and_parks_idle_fetches() {
    let mut leader = Voter::leader();
    assert_eq!(leader.quorum.leading(), None, "nothing is committed yet");
    let first = leader.call(fetch(2, 1, 0, 0, 0));
    let ResponseBody::Fetch {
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
        "an earlier leader may have had a higher one"
    );
    let ticket = leader.send(fetch(3, 1, 1, 1, 0));
    assert_eq!(leader.quorum.leading(), Some(LeaderEpoch(1)));
    let woken = leader
        .take_response(ticket)
        .expect("the high watermark has moved");
    let moved = |body: &ResponseBody| matches!(body, ResponseBody::Fetch { high_watermark, .. } if high_watermark.0 == 1);
    assert!(moved(&woken.body), "{woken:?}");
    let ticket = leader.send(fetch(3, 1, 1, 1, 1));
    assert_eq!(leader.take_response(ticket), None);
    let value = Bytes::from_static(b"value");
    leader
        .quorum
        .append(leader.now, &[value], true)
        .expect("it leads");
    leader.run();
    assert!(leader.take_response(ticket).is_some());
    assert_eq!(leader.quorum.high_watermark(), Offset(1));
    leader.send(fetch(2, 1, 2, 1, 1));
    assert_eq!(leader.quorum.high_watermark(), Offset(2));
}

#[test]
fn leader_rejects_other_epochs_and_reports_divergence() {
    let mut leader = Voter::leader();
    let error = |response: PeerResponse| response.error;
    assert_eq!(
        error(leader.call(fetch(2, 0, 0, 0, 0))),
        ErrorCode::FencedLeaderEpoch
    );
    assert_eq!(
        error(leader.call(fetch(2, 2, 0, 0, 0))),
        ErrorCode::UnknownLeaderEpoch
    );
    let other = leader.call(fetch(2, 1, 7, 1, 0));
    let ResponseBody::Fetch { diverging, .. } = other.body else {
        panic!("{other:?}");
    };
    assert_eq!(diverging, Some((LeaderEpoch(1), Offset(1))));
    leader.events.clear();
    leader.advance(3_000);
    let resigned = |event: &QuorumEvent| matches!(event, QuorumEvent::Leader(None, LeaderEpoch(1)));
    assert!(leader.events.iter().any(resigned), "no voter has fetched");
    let response = leader.call(fetch(2, 1, 0, 0, 0));
    assert_eq!(
        (response.error, response.leader),
        (ErrorCode::NotLeaderOrFollower, None)
    );
}

#[test]
fn first_election_does_not_wait_for_the_election_timeout() {
    let mut voter = Voter::new();
    voter.advance(250);
    let requests = voter.take_requests();
    let pre_votes = requests
        .iter()
        .filter(|(.., it)| matches!(it, PeerRequest::Vote { pre_vote: true, .. }));
    assert_eq!(pre_votes.count(), 2);
}

#[test]
fn kraft_upgrade_needs_the_directory_id_of_every_voter() {
    let mut leader = Voter::leader();
    for id in [2, 3] {
        let why = leader
            .quorum
            .upgraded()
            .expect_err("a directory id is missing");
        assert!(why.contains(&format!("node {id}")), "{why}");
        let response = leader.call(PeerRequest::UpdateVoter {
            voter: key(id),
            epoch: LeaderEpoch(1),
            endpoints: vec![listener(id)],
        });
        assert_eq!(response.error, ErrorCode::None);
    }
    let now = leader.now;
    let mut fx = Effects::<NoMachine>::new();
    leader
        .quorum
        .upgrade(now, &mut fx)
        .expect("all directory ids are known");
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
