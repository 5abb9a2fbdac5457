//! Controller 1, which watches brokers 2 and 3.

use ottla_machine::{LeaderEpoch, Offset};
use ottla_metadata::ImageBuilder;
use ottla_protocol::Uuid;
use ottla_protocol::messages::register_broker_record::BrokerFeature;
use ottla_protocol::messages::{
    BrokerRegistrationChangeRecord, FeatureLevelRecord, MetadataRecord, RegisterBrokerRecord,
};

use super::*;

struct Controller {
    silences: Silences,
    builder: ImageBuilder,
    now: Time,
    is_active: bool,
    is_trusted: bool,
}

impl Controller {
    /// Both brokers have registered `feature`.
    fn new(feature: &'static str) -> Controller {
        let mut controller = Controller {
            silences: Silences::default(),
            builder: ImageBuilder::new(),
            now: Time::ZERO.after_ms(1),
            is_active: true,
            is_trusted: true,
        };
        controller.apply(MetadataRecord::FeatureLevel(FeatureLevelRecord {
            name: "metadata.version".into(),
            feature_level: 30,
        }));
        for broker_id in [2, 3] {
            controller.apply(MetadataRecord::RegisterBroker(RegisterBrokerRecord {
                broker_id,
                features: vec![BrokerFeature {
                    name: feature.into(),
                    ..BrokerFeature::default()
                }],
                fenced: false,
                log_dirs: vec![Uuid([broker_id as u8; 16])],
                ..RegisterBrokerRecord::default()
            }));
        }
        controller
    }

    fn apply(&mut self, record: MetadataRecord<'_>) -> Vec<NodeId> {
        let value = record.encode(record.write_version()).expect("a record");
        let offset: Offset = self.builder.image().offset.plus(1);
        let applied = self.builder.apply(offset, LeaderEpoch(1), &value);
        applied.expect("the record is valid");
        self.silences
            .on_image(self.now, NodeId(1), self.builder.image())
    }

    /// Fences broker 2 for `ms`, and returns whether that was a false alarm.
    fn fence(&mut self, ms: i64) -> bool {
        let change = |fenced| {
            MetadataRecord::BrokerRegistrationChange(BrokerRegistrationChangeRecord {
                broker_id: 2,
                fenced,
                ..BrokerRegistrationChangeRecord::default()
            })
        };
        self.apply(change(1));
        assert_eq!(self.run(ms, &[3]), None);
        self.apply(change(-1)) == [NodeId(2)]
    }

    /// Runs for up to `ms`, in which the `alive` brokers only respond to probes. Returns the broker
    /// that is found lost, and after how long.
    fn run(&mut self, ms: i64, alive: &[i32]) -> Option<(i32, i64)> {
        for elapsed in 1..=ms {
            self.now = self.now.after_ms(1);
            let mut probed = Vec::new();
            let lost = self.silences.settle(self.now, self.is_active, |id| {
                probed.push(id);
                self.is_trusted
            });
            if let Some((id, _)) = lost {
                return Some((id.0, elapsed));
            }
            for id in probed.into_iter().filter(|id| alive.contains(&id.0)) {
                self.silences.on_heard(self.now, id);
            }
        }
        None
    }
}

#[test]
fn broker_is_lost_once_it_ignores_a_probe() {
    let mut controller = Controller::new(FAST_FAILOVER);
    assert_eq!(controller.run(10 * QUIET_MS, &[2, 3]), None);
    assert_eq!(controller.run(9_000, &[3]), Some((2, DETECTION_MS)));
}

#[test]
fn broker_of_kafka_or_an_earlier_release_keeps_its_session() {
    assert_eq!(Controller::new("other").run(9_000, &[3]), None);
}

#[test]
fn broker_without_a_trusted_address_keeps_its_session() {
    let mut controller = Controller::new(FAST_FAILOVER);
    controller.is_trusted = false;
    assert_eq!(controller.run(9_000, &[3]), None);
}

#[test]
fn controller_that_hears_no_broker_fences_none() {
    assert_eq!(Controller::new(FAST_FAILOVER).run(9_000, &[]), None);
}

#[test]
fn pause_of_the_controller_restarts_the_wait() {
    let mut controller = Controller::new(FAST_FAILOVER);
    assert_eq!(controller.run(DETECTION_MS - 1, &[3]), None);
    controller.now = controller.now.after_ms(5_000);
    assert_eq!(controller.run(9_000, &[3]), Some((2, 1 + PROBE_WAIT_MS)));
}

#[test]
fn new_controller_counts_the_silence_of_its_predecessor() {
    let mut controller = Controller::new(FAST_FAILOVER);
    controller.is_active = false;
    controller.silences.on_fetched(controller.now, NodeId(2));
    assert_eq!(controller.run(2_000, &[3]), None);
    controller.silences.on_heard(controller.now, NodeId(3));
    controller.is_active = true;
    assert_eq!(controller.run(9_000, &[3]), Some((2, 1)));
}

#[test]
fn false_alarm_does_not_repeat_until_the_backoff_ends() {
    let mut controller = Controller::new(FAST_FAILOVER);
    controller.is_active = false;
    assert!(controller.fence(FALSE_ALARM_MS - 1));
    controller.is_active = true;
    assert_eq!(controller.run(9_000, &[3]), None);
    controller.now = controller.now.after_ms(BACKOFF_MS);
    assert_eq!(controller.run(9_000, &[3]).map(|it| it.0), Some(2));
}

#[test]
fn false_alarm_counts_even_if_no_image_shows_it() {
    let mut controller = Controller::new(FAST_FAILOVER);
    controller.silences.on_fencing(controller.now, NodeId(2));
    assert_eq!(controller.run(1_000, &[2, 3]), None);
    assert_eq!(controller.run(9_000, &[3]), None);
}

#[test]
fn return_after_the_session_is_no_false_alarm() {
    let mut controller = Controller::new(FAST_FAILOVER);
    assert!(!controller.fence(FALSE_ALARM_MS));
    assert_eq!(controller.run(9_000, &[3]), Some((2, DETECTION_MS)));
}

#[test]
fn explicit_settings_leave_brokers_to_their_sessions() {
    assert!(is_enabled(&StaticConfig::new()));
    for (name, value) in [
        ("broker.session.timeout.ms", "9000"),
        ("broker.fast.failover.enable", "false"),
    ] {
        let mut settings = StaticConfig::new();
        settings.set(name, value).expect("the setting is valid");
        assert!(!is_enabled(&settings), "{name}");
    }
}
