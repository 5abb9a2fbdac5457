//! Empty disks: this voter's own, and those of a quorum whose history does not continue its log.

use bytes::Bytes;
use ottla_machine::{Effects, LeaderEpoch, NodeId, Offset, Rng};
use ottla_media::Media;
use ottla_protocol::ErrorCode;
use ottla_quorum::limits::COMPARISON_ATTEMPTS;
use ottla_quorum::{
    KRAFT_VERSION, PeerRequest, PeerResponse, QuorumEvent, QuorumState, ResponseBody, Snapshot,
    SnapshotId, VoterSet,
};
use ottla_record::{Builder, BuilderSettings};
use ottla_testdisk::Disk;

use crate::voter::{DIR, NoMachine, Voter, begin, disk_with, fetch, key, listener, vote};

/// A batch of epoch 1 with one record.
fn batch(offset: i64, value: &str) -> Bytes {
    let mut builder = Builder::new(BuilderSettings {
        base_offset: offset,
        leader_epoch: 1,
        ..BuilderSettings::default()
    });
    builder.append(1_000, None, Some(value.as_bytes()), &[]);
    builder.finish()
}

fn fetched(batches: &[Bytes], high_watermark: i64) -> ResponseBody {
    ResponseBody::Fetch {
        diverging: None,
        snapshot: None,
        high_watermark: Offset(high_watermark),
        log_start: Offset(0),
        records: batches.concat().into(),
    }
}

fn redirected(
    diverging: Option<(LeaderEpoch, Offset)>,
    snapshot: Option<SnapshotId>,
) -> ResponseBody {
    ResponseBody::Fetch {
        diverging,
        snapshot,
        high_watermark: Offset(2),
        log_start: Offset(0),
        records: Bytes::new(),
    }
}

fn history() -> [Bytes; 3] {
    [0, 1, 2].map(|offset| batch(offset, "original"))
}

/// A disk as `kafka-storage.sh format --initial-controllers` leaves it.
fn disk_naming(voters: &[i32]) -> Disk {
    let voter = |id: &i32| ottla_quorum::Voter {
        id: NodeId(*id),
        directory_id: key(*id).directory_id,
        endpoints: vec![listener(*id)],
    };
    let snapshot = Snapshot {
        voters: VoterSet {
            voters: voters.iter().map(voter).collect(),
            kraft_version: KRAFT_VERSION,
        },
        values: Vec::new(),
    };
    let mut disk = disk_with(QuorumState::default());
    let bytes = snapshot.print(LeaderEpoch(0), 1_000, 1_000);
    disk.put(DIR, &SnapshotId::BOOTSTRAP.file_name(), &bytes);
    disk
}

impl Voter {
    fn started(disk: Disk) -> Voter {
        let mut voter = Voter::over(disk);
        voter.run();
        voter
    }

    fn wiped() -> Voter {
        Voter::started(disk_with(QuorumState::of_empty_disk()))
    }

    fn restarted(self) -> Voter {
        Voter::started(self.disk.cut(&mut Rng::new([7; 32])))
    }

    /// Follows node 2 in epoch 1, and knows that `history` is committed.
    fn follower() -> Voter {
        let mut voter = Voter::new();
        voter.call(begin(2, 1));
        voter.respond(2, Some(2), fetched(&history(), 3));
        voter
    }

    /// Responds in epoch 1 to the request that is outstanding at `node`, and returns the request.
    fn respond(&mut self, node: i32, leader: Option<i32>, body: ResponseBody) -> PeerRequest {
        let (number, request) = self.request_to(node);
        self.receive_response(number, 1, leader, body);
        request
    }

    fn request_to(&mut self, node: i32) -> (u64, PeerRequest) {
        let is_to = |event: &QuorumEvent| matches!(event, QuorumEvent::SendRequest(peer, ..) if peer.id == Some(NodeId(node)));
        let at = self.events.iter().rposition(is_to).expect("a request");
        match self.events.remove(at) {
            QuorumEvent::SendRequest(_, number, request) => (number, request),
            _ => unreachable!(),
        }
    }

    /// Responds in epoch 0 to the survey's pre-vote.
    fn reports_empty(&mut self, node: i32) {
        let (number, _) = self.request_to(node);
        self.receive_response(number, 0, None, ResponseBody::Vote { granted: true });
    }

    fn fail_request_to(&mut self, node: i32) {
        let (number, _) = self.request_to(node);
        self.fail_request(number);
    }

    fn offline(&self) -> Option<&str> {
        self.events.iter().find_map(|event| match event {
            QuorumEvent::Offline(why) => Some(why.as_str()),
            _ => None,
        })
    }

    fn assert_rejected_history(&self) {
        let why = self.offline().expect("it stops");
        assert!(why.contains("does not continue"), "{why}");
        let log = self.disk.bytes(&format!("{DIR}/00000000000000000000.log"));
        assert_eq!(log, Some(history().concat().into()));
    }
}

#[test]
fn wiped_voter_does_not_vote_before_or_after_a_restart() {
    let mut voter = Voter::wiped();
    for epoch in [1, 2] {
        assert!(!voter.grants(vote(3, epoch, 5, true)));
        assert!(!voter.grants(vote(3, epoch, 5, false)));
        voter = voter.restarted();
    }
}

#[test]
fn wiped_voter_votes_in_a_new_cluster_only_when_all_others_are_empty() {
    let mut voter = Voter::wiped();
    voter.reports_empty(2);
    voter.fail_request_to(3);
    let rejected = voter.call(vote(2, 0, 0, false));
    assert_eq!(rejected.error, ErrorCode::BrokerNotAvailable);
    voter.advance(20);
    voter.reports_empty(3);
    assert!(voter.restarted().grants(vote(2, 1, 0, false)));
}

#[test]
fn wiped_voter_votes_once_it_has_the_epoch_and_the_committed_log() {
    let mut voter = Voter::wiped();
    voter.respond(2, Some(2), ResponseBody::Vote { granted: false });
    voter.fail_request_to(3);
    // Node 2 may be a deposed leader, which only node 3 would know: nothing is acknowledged yet.
    for node in [2, 2, 3] {
        voter.advance(20);
        let request = voter.respond(node, Some(2), fetched(&[], 3));
        assert!(matches!(request, PeerRequest::Fetch { replica, .. } if replica.is_anonymous()));
    }
    voter.respond(2, Some(2), fetched(&history()[..2], 3));
    assert!(voter.quorum.is_catching_up());
    voter.respond(2, Some(2), fetched(&history()[2..], 3));
    assert!(voter.restarted().grants(vote(3, 2, 3, false)));
}

#[test]
fn voters_without_pre_votes_do_not_count_as_empty() {
    let mut voter = Voter::wiped();
    for node in [2, 3] {
        let (number, _) = voter.request_to(node);
        let stand_in = PeerResponse {
            body: ResponseBody::Vote { granted: true },
            ..PeerResponse::refusal(ErrorCode::UnsupportedVersion)
        };
        let (mut fx, events) = (Effects::<NoMachine>::new(), &mut voter.events);
        voter
            .quorum
            .on_response(voter.now, number, Ok(stand_in), &mut fx, events);
    }
    voter.advance(20);
    assert!(voter.quorum.is_catching_up());
    assert!(matches!(voter.request_to(2).1, PeerRequest::Fetch { .. }));
}

#[test]
fn preformatted_voters_found_with_a_majority_unless_one_has_a_history() {
    let preformatted = || Voter::started(Disk::over(Media::new(1 << 30)));
    let mut voter = preformatted();
    voter.reports_empty(2);
    voter.fail_request_to(3);
    assert!(voter.grants(vote(2, 1, 0, false)));

    let mut voter = preformatted();
    voter.reports_empty(2);
    let (number, _) = voter.request_to(3);
    voter.receive_response(number, 0, None, ResponseBody::Vote { granted: false });
    assert!(!voter.grants(vote(3, 1, 5, false)));
}

#[test]
fn voter_whose_log_ends_below_its_committed_offset_does_not_vote() {
    let mut voter = Voter::started(disk_with(QuorumState {
        committed: Offset(9),
        ..QuorumState::default()
    }));
    assert!(!voter.grants(vote(3, 1, 5, false)));
}

#[test]
fn other_history_with_the_same_epoch_and_offsets_is_not_spliced_on() {
    for restarts in [false, true] {
        let mut voter = Voter::follower();
        if restarts {
            voter = voter.restarted();
        } else {
            voter.fail_request_to(2);
            voter.advance(20);
        }
        assert!(!voter.quorum.shares_history());
        let other = [2, 3].map(|offset| batch(offset, "other"));
        voter.respond(2, Some(2), fetched(&other, 4));
        voter.assert_rejected_history();
    }
}

#[test]
fn other_history_is_not_spliced_on_after_a_search_for_the_leader() {
    let mut broker = Voter::observer();
    broker.call(begin(2, 1));
    broker.respond(2, Some(2), fetched(&history(), 3));
    broker.fail_request_to(2);
    broker.advance(2_000);
    // A new leader 2 of a new epoch 1 has a longer log.
    let other = [0, 1, 2, 3].map(|offset| batch(offset, "other"));
    while broker.offline().is_none() && broker.quorum.end_offset() == Offset(3) {
        for (to, number, request) in broker.take_requests() {
            match request {
                PeerRequest::Fetch { offset, .. } if to == 2 => {
                    broker.receive_response(
                        number,
                        1,
                        Some(2),
                        fetched(&other[offset.0 as usize..], 4),
                    );
                }
                _ => broker.fail_request(number),
            }
        }
        broker.advance(20);
    }
    broker.assert_rejected_history();
}

#[test]
fn late_fetch_response_does_not_replace_the_comparison() {
    let mut broker = Voter::observer();
    broker.call(begin(2, 1));
    broker.respond(2, Some(2), fetched(&history(), 3));
    broker.advance(2_000);
    broker.respond(2, Some(2), fetched(&[batch(3, "other")], 4));
    broker.respond(2, Some(2), fetched(&[batch(2, "other")], 4));
    broker.assert_rejected_history();
}

#[test]
fn follower_backs_off_if_the_first_fetched_batch_is_unusable() {
    for unusable in [batch(7, "wrong offset"), batch(3, "short").slice(..65)] {
        let mut voter = Voter::follower();
        let (number, _) = voter.request_to(2);
        voter.take_requests();
        voter.receive_response(number, 1, Some(2), fetched(&[unusable], 4));
        assert!(voter.take_requests().is_empty());
        voter.advance(500);
        voter.respond(2, Some(2), fetched(&[batch(3, "next")], 4));
        assert_eq!(voter.quorum.high_watermark(), Offset(4));
    }
}

/// Responds to the outstanding fetch with an error, and waits for the retry.
fn fail_read(voter: &mut Voter) {
    let (number, _) = voter.request_to(2);
    let response = Ok(PeerResponse::refusal(ErrorCode::KafkaStorageError));
    let (mut fx, events) = (Effects::<NoMachine>::new(), &mut voter.events);
    voter
        .quorum
        .on_response(voter.now, number, response, &mut fx, events);
    voter.advance(20);
}

#[test]
fn transient_read_error_does_not_skip_the_comparison() {
    let mut voter = Voter::follower().restarted();
    (1..COMPARISON_ATTEMPTS).for_each(|_| fail_read(&mut voter));
    voter.respond(2, Some(2), fetched(&[batch(2, "other")], 4));
    voter.assert_rejected_history();
}

#[test]
fn follower_continues_if_the_leader_cannot_read_the_compared_batch() {
    let mut voter = Voter::follower().restarted();
    (0..COMPARISON_ATTEMPTS).for_each(|_| fail_read(&mut voter));
    voter.respond(2, Some(2), fetched(&[batch(3, "next")], 4));
    assert_eq!(voter.quorum.high_watermark(), Offset(4));
}

#[test]
fn corrupt_batch_on_the_leader_is_not_taken_for_another_history() {
    // The base offset, the length, the epoch, the magic byte, the checksum and the last offset.
    for position in [7, 10, 15, 16, 20, 26] {
        let mut corrupt = history()[2].to_vec();
        corrupt[position] ^= 4;
        let mut voter = Voter::follower().restarted();
        for _ in 0..COMPARISON_ATTEMPTS {
            voter.respond(2, Some(2), fetched(&[corrupt.clone().into()], 4));
            assert_eq!(voter.offline(), None, "byte {position}");
            voter.advance(20);
        }
        voter.respond(2, Some(2), fetched(&[batch(3, "next")], 4));
        assert_eq!(voter.quorum.high_watermark(), Offset(4), "byte {position}");
    }
}

#[test]
fn same_history_is_followed_again_after_a_restart() {
    let mut voter = Voter::follower().restarted();
    assert_eq!(voter.quorum.high_watermark(), Offset(3));
    voter.respond(2, Some(2), fetched(&history()[2..], 4));
    assert!(voter.quorum.shares_history());
    voter.respond(2, Some(2), fetched(&[batch(3, "next")], 4));
    assert_eq!(voter.quorum.high_watermark(), Offset(4));
}

#[test]
fn committed_records_are_not_truncated_or_replaced_after_a_restart() {
    let (epoch, end) = (LeaderEpoch(1), Offset(2));
    for response in [
        redirected(Some((epoch, end)), None),
        redirected(None, Some(SnapshotId { end, epoch })),
    ] {
        let mut voter = Voter::follower().restarted();
        while voter.offline().is_none() {
            voter.respond(2, Some(2), response.clone());
        }
        voter.assert_rejected_history();
    }
}

#[test]
fn directory_without_a_committed_offset_still_rejects_another_history() {
    let mut disk = disk_with(QuorumState::default());
    disk.put(DIR, "00000000000000000000.log", &history().concat());
    let mut voter = Voter::started(disk);
    voter.call(begin(2, 1));
    voter.respond(2, Some(2), fetched(&[batch(0, "other")], 4));
    voter.assert_rejected_history();
}

#[test]
fn former_single_node_does_not_start_with_static_voters() {
    let voter = Voter::started(disk_naming(&[1]));
    let why = voter.offline().expect("it does not start");
    assert!(why.contains("node 1 is the only voter"), "{why}");
}

#[test]
fn voter_is_removed_only_while_the_remaining_majority_is_alive() {
    let mut leader = Voter::started(disk_naming(&[1, 2, 3]));
    leader.advance(250);
    leader.reports_empty(2);
    leader.respond(2, None, ResponseBody::Vote { granted: true });
    // Node 3 has just fetched, and dies.
    for node in [2, 3] {
        leader.send(fetch(node, 1, leader.quorum.end_offset().0, 1, 0));
    }
    let end = leader.quorum.end_offset();
    let remove = PeerRequest::RemoveVoter { voter: key(2) };
    let ticket = leader.send(remove.clone());
    leader.advance(2_000);
    let rejected = leader.take_response(ticket).expect("it has timed out");
    assert_eq!(rejected.error, ErrorCode::RequestTimedOut);
    assert_eq!(leader.quorum.end_offset(), end);

    leader.send(remove);
    leader.advance(1);
    leader.send(fetch(3, 1, end.0, 1, end.0));
    assert_eq!(leader.quorum.view().voters.len(), 2);
}
