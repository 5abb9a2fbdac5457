//! Controlled shutdown with a second broker, which the test plays: it registers with this node's
//! controller and sends heartbeats, but never fetches.

use ottla_protocol::messages::broker_registration_request::Listener;
use ottla_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use ottla_protocol::messages::{
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerRegistrationRequest,
    BrokerRegistrationResponse,
};
use ottla_protocol::{ApiKey, Reader, Uuid};

use super::shutdown::{frame, produce_to};
use super::*;
use crate::limits;

/// The controller's listener.
pub(super) const CONTROLLER: u16 = 1;

/// A node, and broker 2, which is connected to its controller.
pub(super) struct Two {
    pub world: World,
    epoch: i64,
}

impl Two {
    /// Both brokers have a replica of the topic `t`.
    pub fn begin() -> Two {
        let settings = [
            ("broker.session.timeout.ms", "600000"),
            ("min.insync.replicas", "1"),
        ];
        let world = World::with(empty(), 1, starting(&settings, 1)).up();
        let mut two = Two::join(world);
        two.world.create(CreatableTopic {
            name: "t".into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: vec![CreatableReplicaAssignment {
                partition_index: 0,
                broker_ids: vec![1, 2],
            }],
            ..CreatableTopic::default()
        });
        two
    }

    /// Registers broker 2.
    pub fn join(mut world: World) -> Two {
        let conn = world.connect_to(CONTROLLER);
        let cluster_id = world.broker.front_mut().context.cluster_id.to_string();
        let request = BrokerRegistrationRequest {
            broker_id: 2,
            cluster_id: cluster_id.into(),
            incarnation_id: Uuid([2; 16]),
            listeners: vec![Listener {
                name: "PLAINTEXT".into(),
                host: "two".into(),
                port: 9092,
                security_protocol: 0,
            }],
            log_dirs: vec![Uuid([7; 16])],
            ..BrokerRegistrationRequest::default()
        };
        let register = frame(ApiKey::BrokerRegistration, 4, |w, v| request.encode(w, v));
        world.send(conn, &register);
        world.quiet();
        let answers = world.answers(conn, ApiKey::BrokerRegistration, 4);
        let answer = BrokerRegistrationResponse::decode(&mut Reader::new(&answers[0]), 4);
        let epoch = answer.expect("a response").broker_epoch;
        let mut two = Two { world, epoch };
        two.beat();
        two
    }

    /// Sends a heartbeat that reports all metadata as applied.
    pub fn beat(&mut self) {
        let request = BrokerHeartbeatRequest {
            broker_id: 2,
            broker_epoch: self.epoch,
            current_metadata_offset: i64::MAX,
            ..BrokerHeartbeatRequest::default()
        };
        let beat = frame(ApiKey::BrokerHeartbeat, 1, |w, v| request.encode(w, v));
        let conn = self.world.connect_to(CONTROLLER);
        self.world.send(conn, &beat);
        self.world.quiet();
        let answers = self.world.answers(conn, ApiKey::BrokerHeartbeat, 1);
        let last = answers.last().expect("a response");
        let answer = BrokerHeartbeatResponse::decode(&mut Reader::new(last), 1);
        assert!(!answer.expect("a response").is_fenced);
    }

    fn leader(&self) -> NodeId {
        let topic = self.world.broker.image().topic_named("t");
        topic.expect("it was created").partitions[0].leader
    }
}

#[test]
fn stopping_leader_serves_until_a_follower_catches_up_or_it_times_out() {
    let mut two = Two::begin();
    // Broker 2 has left the ISR.
    let lags = two.world.now.mono.after_ms(60_000);
    while two.world.now.mono < lags {
        two.world.turn();
    }
    let (producer, late) = (two.world.connect(), two.world.connect());
    let stopped_at = two.world.now.mono;
    two.world
        .step(Event::Command(BrokerCommand::Stop { by: Time::NEVER }));
    two.world.quiet();
    two.world.send(producer, &produce_to(0, -1, i32::MAX));
    two.world.quiet();
    assert_eq!(two.world.produced(producer), [(0, 0)]);
    // A client whose request is still pending at the timeout soon finds another leader, so the node
    // does not wait for it.
    two.world.held = Some(Vec::new());
    two.world.send(late, &produce_to(0, -1, i32::MAX));
    while !two.world.client(late).closed {
        assert_eq!(two.leader(), NodeId(1));
        two.world.turn();
    }
    let patience = limits::CONTROLLED_SHUTDOWN_MS + limits::PENDING_REQUESTS_IN_CLUSTER_MS;
    assert_eq!(two.world.now.mono, stopped_at.after_ms(patience));
    let said = two.world.warnings();
    assert!(
        matches!(&said[..], [first, second]
            if first.contains("waiting for other replicas") && second.contains("is stalled")),
        "{said:?}"
    );
}
