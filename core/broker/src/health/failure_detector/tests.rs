//! The detector of controller 1, which monitors broker 2.

use ottla_machine::{LeaderEpoch, Offset};
use ottla_metadata::ImageBuilder;
use ottla_protocol::Uuid;
use ottla_protocol::messages::register_broker_record::BrokerEndpoint;
use ottla_protocol::messages::{FeatureLevelRecord, MetadataRecord, RegisterBrokerRecord};

use super::ProbeResult::{Dropped, Reached, Refused, Rejected, Silent, Stranger};
use super::*;

const BROKER: NodeId = NodeId(2);
const HEARTBEATS: Conn = Conn(2);
const INTERNAL: u16 = 9092;
const EXTERNAL: u16 = 19092;

struct Controller {
    detector: FailureDetector,
    now: Time,
}

impl Controller {
    fn new() -> Controller {
        let mut controller = Controller {
            detector: FailureDetector::default(),
            now: Time::ZERO.after_ms(1),
        };
        controller.register(5);
        controller
    }

    /// The broker has responded at both addresses, and its last heartbeat is a second old.
    fn after_contact() -> Controller {
        let mut controller = Controller::new();
        controller.heartbeat();
        assert!(!controller.run(1_000, |_| Reached));
        controller
    }

    fn register(&mut self, broker_epoch: i64) {
        let endpoint = |(name, port): (&'static str, u16)| BrokerEndpoint {
            name: name.into(),
            host: "two".into(),
            port,
            security_protocol: PLAINTEXT,
        };
        let records = [
            MetadataRecord::FeatureLevel(FeatureLevelRecord {
                name: "metadata.version".into(),
                feature_level: 30,
            }),
            MetadataRecord::RegisterBroker(RegisterBrokerRecord {
                broker_id: BROKER.0,
                broker_epoch,
                end_points: [("IN", INTERNAL), ("OUT", EXTERNAL)].map(endpoint).into(),
                fenced: false,
                log_dirs: vec![Uuid([9; 16])],
                ..RegisterBrokerRecord::default()
            }),
        ];
        let mut fold = ImageBuilder::new();
        for (offset, record) in (0..).zip(records) {
            let value = record.encode(record.write_version()).expect("a record");
            let applied = fold.apply(Offset(offset), LeaderEpoch(1), &value);
            applied.expect("the record is valid");
        }
        self.detector.on_image(self.now, NodeId(1), fold.image());
    }

    fn heartbeat(&mut self) {
        self.detector.on_heartbeat(self.now, BROKER, HEARTBEATS);
    }

    fn lose_heartbeats(&mut self) {
        self.detector.on_closed(self.now, HEARTBEATS);
    }

    /// Responds to probes by port for up to `ms`, and returns whether the broker was found dead.
    fn run(&mut self, ms: i64, mut respond: impl FnMut(u16) -> ProbeResult) -> bool {
        for _ in 0..ms {
            for probe in self.detector.due_probes(self.now) {
                let result = respond(probe.address.port);
                if self.detector.on_probed(self.now, &probe, result) {
                    return true;
                }
            }
            self.now = self.now.after_ms(1);
        }
        false
    }
}

#[test]
fn broker_that_refuses_at_all_reached_addresses_is_dead() {
    let mut controller = Controller::after_contact();
    controller.lose_heartbeats();
    assert!(controller.run(1, |_| Refused));
}

#[test]
fn ending_process_that_drops_connections_is_probed_again() {
    let mut controller = Controller::after_contact();
    controller.lose_heartbeats();
    assert!(!controller.run(3, |_| Dropped));
    assert!(controller.run(1, |_| Refused));
}

#[test]
fn standby_finds_a_dead_broker_when_it_takes_over() {
    let mut controller = Controller::new();
    assert!(!controller.run(PROBE_INTERVAL_MS - 50, |_| Reached));
    assert!(!controller.run(100, |_| Refused));
    controller.detector.on_leading(controller.now);
    assert!(controller.run(1, |_| Refused));
}

#[test]
fn address_that_never_led_to_the_broker_is_not_trusted() {
    for first in [Refused, Stranger, Rejected, Silent, Dropped] {
        let mut controller = Controller::new();
        assert!(!controller.run(1_000, |_| first));
        controller.detector.on_leading(controller.now);
        assert!(!controller.run(30_000, |_| Refused), "{first:?}");
    }
}

#[test]
fn unreachable_listener_does_not_prevent_failover() {
    let mut controller = Controller::new();
    let only_internal = |result| move |port| if port == INTERNAL { result } else { Silent };
    assert!(!controller.run(1_000, only_internal(Reached)));
    controller.detector.on_leading(controller.now);
    assert!(controller.run(1, only_internal(Refused)));
}

#[test]
fn trust_ends_with_the_broker_epoch() {
    let mut controller = Controller::after_contact();
    controller.register(6);
    controller.lose_heartbeats();
    assert!(!controller.run(30_000, |_| Refused));
}

#[test]
fn trust_ends_when_an_address_keeps_refusing() {
    let mut controller = Controller::after_contact();
    assert!(!controller.run(TRUST_MS, |_| Refused));
    controller.lose_heartbeats();
    assert!(!controller.run(30_000, |_| Refused));
}

#[test]
fn one_listener_that_does_not_refuse_saves_the_broker() {
    for other in [Reached, Stranger, Rejected, Silent, Dropped] {
        for refusing in [INTERNAL, EXTERNAL] {
            let mut controller = Controller::after_contact();
            controller.lose_heartbeats();
            let respond = |port| if port == refusing { Refused } else { other };
            assert!(!controller.run(30_000, respond), "{other:?}");
        }
    }
}

#[test]
fn refusals_do_not_count_while_the_heartbeat_connection_is_open() {
    let mut controller = Controller::after_contact();
    controller.detector.on_leading(controller.now);
    assert!(!controller.run(30_000, |_| Refused));
}

#[test]
fn refusal_does_not_count_against_a_recent_heartbeat() {
    let mut controller = Controller::after_contact();
    for _ in 0..100 {
        controller.heartbeat();
        controller.lose_heartbeats();
        assert!(!controller.run(HEARTBEAT_GRACE_MS, |_| Refused));
    }
    assert!(controller.run(1, |_| Refused));
}

#[test]
fn heartbeat_overrules_a_probe_in_flight() {
    let mut controller = Controller::after_contact();
    controller.lose_heartbeats();
    let (now, detector) = (controller.now, &mut controller.detector);
    let probes = detector.due_probes(now);
    assert_eq!(probes.len(), 2);
    detector.on_heartbeat(now, BROKER, Conn(4));
    assert!(!probes.iter().any(|it| detector.on_probed(now, it, Refused)));
}
