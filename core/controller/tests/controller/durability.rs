//! `flush.on.ack`: where it may be set, and which replicas stay eligible after a crash.

use ottla_controller::{
    AFTER_CRASH, ApiError, ConfigAlteration, ConfigChange, Registration, Request, Response,
    TOPIC_DURABILITY,
};
use ottla_machine::NodeId;
use ottla_metadata::{FeatureRange, Resource};
use ottla_protocol::{ErrorCode, Uuid};

use crate::world::{ONE, TWO, World, alive, code, registration};

/// Registers and unfences a broker with these features, and returns its epoch.
pub fn join(world: &mut World, broker: Registration, features: &[&str]) -> i64 {
    let id = broker.id;
    let epoch = register(world, broker, features);
    let end = world.runtime.end_offset();
    world.beat(alive(id, epoch, end)).unwrap();
    epoch
}

fn register(world: &mut World, broker: Registration, features: &[&str]) -> i64 {
    let range = |name: &str, min, max| FeatureRange {
        name: name.to_owned(),
        min,
        max,
    };
    let own = features.iter().map(|name| range(name, 0, 1));
    let readable = ottla_controller::READABLE_FEATURES.iter();
    let readable = readable.map(|(name, min, max)| range(name, *min, *max));
    let features = readable.chain(own).collect();
    let broker = Registration { features, ..broker };
    world.try_register(broker).unwrap()
}

/// Two brokers, and the epoch of the second.
fn cluster() -> (World, i64) {
    let mut world = World::fresh(&[("min.insync.replicas", "2")]);
    join(&mut world, registration(ONE, 1, -1), &[TOPIC_DURABILITY]);
    let epoch = join(&mut world, registration(TWO, 1, -1), &[TOPIC_DURABILITY]);
    (world, epoch)
}

fn alter(world: &mut World, topic: &str, change: ConfigChange) -> Result<(), ApiError> {
    let resources = vec![ConfigAlteration {
        resource: Resource::topic(topic),
        replaces: false,
        changes: vec![("flush.on.ack".to_owned(), change)],
    }];
    let request = Request::AlterConfigs {
        resources,
        validate_only: false,
    };
    match world.send(request) {
        Response::AlterConfigs(mut results) => results.remove(0),
        other => panic!("{other:?}"),
    }
}

fn set(world: &mut World, topic: &str, value: bool) -> Result<(), ApiError> {
    alter(world, topic, ConfigChange::Set(value.to_string()))
}

fn is_eligible(world: &World, topic: Uuid, node: NodeId) -> bool {
    world.partition(topic, 0).elr.contains(&node)
}

#[test]
fn crash_is_unclean_only_for_topics_that_were_relaxed_in_that_incarnation() {
    for (features, has_crashed) in [(&[AFTER_CRASH][..], true), (&[], false)] {
        let (mut world, epoch) = cluster();
        let topics = ["durable", "relaxed", "switched"].map(|it| world.topic(it, &[&[1, 2]]));
        set(&mut world, "relaxed", false).unwrap();
        set(&mut world, "switched", false).unwrap();
        world.wait(9_000);
        alter(&mut world, "switched", ConfigChange::Delete).unwrap();
        register(&mut world, registration(TWO, 2, epoch), features);
        let eligible = topics.map(|it| is_eligible(&world, it, TWO));
        assert_eq!(eligible, [true, !has_crashed, !has_crashed]);
    }
}

#[test]
fn switch_to_durable_does_not_concern_later_incarnations() {
    let mut world = World::fresh(&[]);
    let first = join(&mut world, registration(ONE, 1, -1), &[TOPIC_DURABILITY]);
    let topic = world.topic("t", &[&[1]]);
    set(&mut world, "t", false).unwrap();
    set(&mut world, "t", true).unwrap();
    let second = join(&mut world, registration(ONE, 2, first), &[]);
    register(&mut world, registration(ONE, 3, second), &[AFTER_CRASH]);
    assert!(is_eligible(&world, topic, ONE));

    let entries = world.image().configs().count();
    let topics = vec![(None, topic)];
    world.send(Request::DeleteTopics { topics });
    assert_eq!(
        world.image().configs().count(),
        entries - 3 + 2,
        "the deletion adds its own entry and the unused leader epoch"
    );
}

#[test]
fn setting_is_rejected_where_it_would_be_ignored_or_unsafe() {
    let (mut world, _) = cluster();
    for name in ["__consumer_offsets", "_schemas", "t"] {
        world.topic(name, &[&[1, 2]]);
    }
    let invalid = ErrorCode::InvalidConfig;
    assert_eq!(code(&set(&mut world, "__consumer_offsets", true)), invalid);
    assert_eq!(code(&set(&mut world, "_schemas", false)), invalid);
    set(&mut world, "_schemas", true).unwrap();

    world.join(NodeId(3), 1, -1);
    let (_, why) = set(&mut world, "t", true).unwrap_err();
    assert!(why.contains("broker 3 runs Kafka or an earlier"), "{why}");
    alter(&mut world, "_schemas", ConfigChange::Delete).unwrap();
}
