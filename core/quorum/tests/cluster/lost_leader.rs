//! Both followers of a lost leader time out, and one of them must win the first election.

use ottla_machine::{LeaderEpoch, Offset};
use ottla_quorum::{PeerRequest, QuorumSettings, QuorumState, ResponseBody};

use crate::voter::{Voter, disk_with, key};

const GRANTED: ResponseBody = ResponseBody::Vote { granted: true };

/// Voter `id` in its pre-vote, and the number of its request to `rival`.
fn prospective(id: i32, rival: i32) -> (Voter, u64) {
    let disk = disk_with(QuorumState::default());
    let mut voter = Voter::with_settings(id, disk, QuorumSettings::default());
    voter.run();
    voter.advance(2_000);
    let (number, is_pre_vote) = vote_request(&mut voter, rival).expect("a request");
    assert!(is_pre_vote);
    (voter, number)
}

/// The number of a new Vote request to `rival`, and whether it is a pre-vote.
fn vote_request(voter: &mut Voter, rival: i32) -> Option<(u64, bool)> {
    let mut requests = voter.take_requests().into_iter();
    requests.find_map(|(to, number, request)| match request {
        PeerRequest::Vote { pre_vote, .. } if to == rival => Some((number, pre_vote)),
        _ => None,
    })
}

fn pre_vote(from: i32, to: i32, last_epoch: i32) -> PeerRequest {
    PeerRequest::Vote {
        voter: key(to),
        candidate: key(from),
        epoch: LeaderEpoch(0),
        last_epoch: LeaderEpoch(last_epoch),
        end_offset: Offset(0),
        pre_vote: true,
    }
}

#[test]
fn only_one_of_two_simultaneous_pre_votes_starts_an_election() {
    for (id, rival) in [(1, 2), (2, 1)] {
        let (mut voter, number) = prospective(id, rival);
        assert!(voter.grants(pre_vote(rival, id, 0)));
        voter.receive_response(number, 0, None, GRANTED);
        let is_candidate = matches!(vote_request(&mut voter, rival), Some((_, false)));
        assert_eq!(is_candidate, id < rival);
    }
}

#[test]
fn voter_that_has_yielded_runs_if_its_rival_does_not() {
    let (mut voter, number) = prospective(2, 1);
    assert!(voter.grants(pre_vote(1, 2, 0)));
    voter.receive_response(number, 0, None, GRANTED);
    voter.advance(250);
    let (number, is_pre_vote) = vote_request(&mut voter, 1).expect("a request");
    assert!(is_pre_vote);
    voter.receive_response(number, 0, None, GRANTED);
    assert!(matches!(vote_request(&mut voter, 1), Some((_, false))));
}

#[test]
fn voter_requests_a_pre_vote_again_from_a_rival_with_an_older_log() {
    let (mut voter, number) = prospective(1, 2);
    voter.receive_response(number, 0, None, ResponseBody::Vote { granted: false });
    assert!(!voter.grants(pre_vote(2, 1, -1)));
    assert!(matches!(vote_request(&mut voter, 2), Some((_, true))));
}
