//! Voters with several controller listeners: which endpoints they report and connect to.

use ottla_machine::{LeaderEpoch, NodeId};
use ottla_quorum::{
    KRAFT_VERSION, ListenerFallback, PeerRequest, QuorumEvent, QuorumSettings, QuorumState,
    ResponseBody, Snapshot, SnapshotId, VoterEndpoint, VoterSet,
};

use crate::voter::{DIR, Voter, disk_with, key, listener};

fn other(id: i32) -> VoterEndpoint {
    VoterEndpoint {
        name: "OTHER".to_owned(),
        port: 8000 + id as u16,
        ..listener(id)
    }
}

/// Node 1 with the listeners CONTROLLER and OTHER, whose log has these endpoints for nodes 1 to 3.
fn voter(recorded: [Vec<VoterEndpoint>; 3], fallback: ListenerFallback) -> Voter {
    let voters = (1..)
        .zip(recorded)
        .map(|(id, endpoints)| ottla_quorum::Voter {
            id: NodeId(id),
            directory_id: key(id).directory_id,
            endpoints,
        });
    let snapshot = Snapshot {
        voters: VoterSet {
            voters: voters.collect(),
            kraft_version: KRAFT_VERSION,
        },
        values: Vec::new(),
    };
    let mut disk = disk_with(QuorumState::default());
    let bytes = snapshot.print(LeaderEpoch(0), 0, 0);
    disk.put(DIR, &SnapshotId::BOOTSTRAP.file_name(), &bytes);
    let settings = QuorumSettings {
        other_listeners: vec![other(1)],
        fallback,
        ..QuorumSettings::default()
    };
    let mut voter = Voter::with_settings(1, disk, settings);
    voter.run();
    voter.advance(200);
    voter
}

/// The ports of the requests that the node has sent.
fn ports(voter: &Voter) -> Vec<u16> {
    let port = |event: &QuorumEvent| match event {
        QuorumEvent::SendRequest(peer, ..) => Some(peer.endpoint.port),
        _ => None,
    };
    voter.events.iter().filter_map(port).collect()
}

/// Node 1 has added OTHER, node 2 has both listeners, and node 3 has only OTHER.
fn mixed() -> [Vec<VoterEndpoint>; 3] {
    [
        vec![listener(1)],
        vec![other(2), listener(2)],
        vec![other(3)],
    ]
}

#[test]
fn voter_connects_to_another_listener_only_if_the_fallback_allows_it() {
    let except = |name: &str| ListenerFallback::Except(vec![name.to_owned()]);
    assert_eq!(ports(&voter(mixed(), ListenerFallback::Never)), [9002]);
    assert_eq!(ports(&voter(mixed(), except("OTHER"))), [9002]);
    assert_eq!(ports(&voter(mixed(), except("SSL"))), [9002, 8003]);
}

#[test]
fn voters_without_an_address_still_count_towards_the_majority() {
    let recorded = [vec![listener(1)], vec![other(2)], vec![other(3)]];
    let mut voter = voter(recorded, ListenerFallback::Never);
    for _ in 0..10 {
        voter.advance(1_000);
    }
    assert_eq!(
        ports(&voter),
        [9002, 9003],
        "it queries the configured addresses"
    );
    assert_eq!(voter.quorum.epoch(), LeaderEpoch(0));
}

#[test]
fn leader_records_and_announces_all_of_its_listeners() {
    let mut voter = voter(mixed(), ListenerFallback::Never);
    for epoch in [0, 1] {
        let (_, number, _) = voter.take_requests().pop().expect("a vote request");
        voter.receive_response(number, epoch, None, ResponseBody::Vote { granted: true });
    }
    let (_, _, request) = voter.take_requests().pop().expect("an announcement");
    let PeerRequest::BeginQuorumEpoch { endpoints, .. } = request else {
        panic!("{request:?}");
    };
    assert_eq!(endpoints, [listener(1), other(1)]);
    let view = voter.quorum.view();
    assert_eq!(view.voters[0].endpoints, endpoints);
    assert_eq!(
        view.replicas.len(),
        3,
        "node 3 is listed without an address"
    );
}

#[test]
fn follower_fetches_from_the_leaders_listener_of_the_same_name() {
    for (endpoints, expected) in [
        (vec![other(3), listener(3)], vec![9003]),
        (vec![other(3)], vec![]),
    ] {
        let mut voter = voter(mixed(), ListenerFallback::Never);
        voter.events.clear();
        voter.call(PeerRequest::BeginQuorumEpoch {
            voter: key(1),
            leader: NodeId(3),
            epoch: LeaderEpoch(1),
            endpoints,
        });
        assert_eq!(ports(&voter), expected);
    }
}
