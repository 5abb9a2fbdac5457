//! The default-level log messages while other nodes are down.

use ottla_machine::Endpoint;
use ottla_protocol::messages::{VoteRequest, VoteResponse};
use ottla_protocol::{ApiKey, ErrorCode, Reader};

use super::controlled_shutdown::{CONTROLLER, Two};
use super::shutdown::frame;
use super::*;

impl World {
    pub(super) fn warnings(&self) -> Vec<String> {
        let notes = self.notes.iter().filter(|(level, _)| *level == Level::Warn);
        notes.map(|(_, text)| text.clone()).collect()
    }

    fn pass(&mut self, ms: i64) {
        let until = self.now.mono.after_ms(ms);
        while self.now.mono < until {
            self.turn();
        }
    }
}

#[test]
fn lone_voter_logs_unreachable_controllers_once_a_minute() {
    let voter = |(id, host): (i32, &str)| {
        let host = host.into();
        (NodeId(id), Endpoint { host, port: 9093 })
    };
    let mut start = starting(&[], 1);
    start.quorum = QuorumSettings {
        voters: [(1, "localhost"), (2, "two"), (3, "three")]
            .map(voter)
            .into(),
        open: true,
        ..QuorumSettings::default()
    };
    let mut world = World::with(empty(), 1, start);
    world.refuses = true;
    world.pass(3_000);
    assert_eq!(world.warnings(), [""; 0]);
    world.pass(50_000);
    let said = world.warnings();
    assert_eq!(said.len(), 1, "{said:?}");
    let missed = "three:9093 (connection refused), two:9093 (connection refused)";
    assert!(
        said[0].starts_with("this node does not serve yet") && said[0].ends_with(missed),
        "{said:?}"
    );
    world.pass(60_000);
    assert_eq!(world.warnings().len(), 2);
}

#[test]
fn broker_failure_and_return_are_each_logged_once() {
    let mut two = Two::begin();
    assert_eq!(two.world.warnings(), [""; 0]);
    two.world.pass(700_000);
    let said = two.world.warnings();
    assert!(
        matches!(&said[..], [one] if one.starts_with("broker 2 (two:9092) is gone")),
        "{said:?}"
    );
    two.beat();
    assert_eq!(two.world.warnings()[1..], ["broker 2 is back"]);
}

#[test]
fn node_without_a_cluster_id_reports_no_mismatch() {
    let mut start = starting(&[], 1);
    start.quorum.bootstrap_servers = vec![Endpoint {
        host: "two".into(),
        port: 9093,
    }];
    let mut world = World::with(empty(), 1, start);
    world.refuses = true;
    world.pass(1_000);
    let conn = world.connect_to(CONTROLLER);
    let request = VoteRequest {
        cluster_id: Some("a cluster that is there already".into()),
        ..VoteRequest::default()
    };
    world.send(conn, &frame(ApiKey::Vote, 0, |w, v| request.encode(w, v)));
    world.quiet();
    let answers = world.answers(conn, ApiKey::Vote, 0);
    let answer = VoteResponse::decode(&mut Reader::new(&answers[0]), 0).expect("a response");
    let said = answer.topics[0].partitions[0].error_code;
    assert_ne!(said, ErrorCode::InconsistentClusterId.code());
}
