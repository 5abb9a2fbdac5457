//! No request removes the state of a coordinator or of the Schema Registry.

use ottla_controller::{
    ApiError, ConfigAlteration, ConfigChange, NewPartitions, NewTopic, Request, Response,
};
use ottla_metadata::Resource;
use ottla_protocol::ErrorCode::{InvalidRequest, PolicyViolation};
use ottla_protocol::{ErrorCode, Uuid};

use crate::world::{ONE, World, code};

const COMPACTED: [&str; 3] = ["__consumer_offsets", "__transaction_state", "_schemas"];
const SHARES: &str = "__share_group_state";
const POLICY: &str = "cleanup.policy";
const PROTECTION: &str = "state.topic.protection.enable";

fn cluster() -> World {
    let mut world = World::one_broker(&[]);
    for name in COMPACTED.into_iter().chain([SHARES]) {
        world.topic(name, &[&[1]]);
    }
    world
}

fn alter(
    world: &mut World,
    resource: Resource,
    replaces: bool,
    (name, change): (&str, ConfigChange),
) -> Result<(), ApiError> {
    let resources = vec![ConfigAlteration {
        resource,
        replaces,
        changes: vec![(name.to_owned(), change)],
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

pub fn set(world: &mut World, resource: Resource, name: &str, value: &str) -> ErrorCode {
    let change = ConfigChange::Set(value.to_owned());
    code(&alter(world, resource, false, (name, change)))
}

pub fn unset(world: &mut World, resource: Resource, name: &str) -> ErrorCode {
    code(&alter(world, resource, false, (name, ConfigChange::Delete)))
}

fn delete(world: &mut World, name: Option<&str>, id: Uuid) -> ErrorCode {
    let topics = vec![(name.map(str::to_owned), id)];
    match world.send(Request::DeleteTopics { topics }) {
        Response::DeleteTopics(results) => code(&results[0].2),
        other => panic!("{other:?}"),
    }
}

/// Makes changes as a Kafka controller would.
fn unprotected(world: &mut World, changes: impl FnOnce(&mut World)) {
    let lifted = set(world, Resource::cluster(), PROTECTION, "false");
    assert_eq!(lifted, ErrorCode::None);
    changes(world);
    let restored = unset(world, Resource::cluster(), PROTECTION);
    assert_eq!(restored, ErrorCode::None);
}

#[test]
fn state_topic_is_deleted_only_without_the_protection() {
    let mut world = cluster();
    for name in COMPACTED.into_iter().chain([SHARES]) {
        let id = world.image().topic_named(name).unwrap().id;
        assert_eq!(delete(&mut world, Some(name), Uuid::ZERO), PolicyViolation);
        assert_eq!(delete(&mut world, None, id), PolicyViolation);
        unprotected(&mut world, |world| {
            assert_eq!(delete(world, None, id), ErrorCode::None);
        });
    }
}

#[test]
fn change_that_exposes_state_to_cleanup_is_rejected() {
    let mut world = cluster();
    for name in COMPACTED.into_iter().chain([SHARES]) {
        let topic = || Resource::topic(name);
        let other = if name == SHARES { "compact" } else { "delete" };
        let segment_ms = ("segment.ms", ConfigChange::Set("1000".into()));
        for (replaces, change) in [
            (true, segment_ms.clone()),
            (false, (POLICY, ConfigChange::Set(other.into()))),
            (false, (POLICY, ConfigChange::Append(other.into()))),
            (false, (POLICY, ConfigChange::Delete)),
        ] {
            let result = alter(&mut world, topic(), replaces, change);
            assert_eq!(code(&result), PolicyViolation, "{name}");
        }
        alter(&mut world, topic(), false, segment_ms).unwrap();
        for limit in ["retention.ms", "retention.bytes"] {
            let is_rejected = set(&mut world, topic(), limit, "1000") == PolicyViolation;
            assert_eq!(is_rejected, name == SHARES, "{name}: {limit}");
        }
    }
}

#[test]
fn new_state_topic_gets_the_required_configs_and_no_others() {
    let mut world = World::one_broker(&[]);
    let topic = NewTopic {
        configs: vec![(POLICY.into(), Some("compact,delete".into()))],
        ..NewTopic::with_defaults("_schemas")
    };
    assert_eq!(code(&world.create(vec![topic])[0].1), PolicyViolation);
    world.topic("_schemas", &[&[1]]);
    let configs = world.image().config(&Resource::topic("_schemas"));
    assert_eq!(configs.unwrap()[POLICY], "compact");

    let topics = vec![NewPartitions {
        name: "_schemas".into(),
        count: 2,
        assignments: None,
    }];
    world.send(Request::CreatePartitions {
        topics,
        validate_only: false,
    });
    let topic = world.image().topic_named("_schemas").unwrap();
    assert_eq!(topic.partitions.len(), 1);
}

#[test]
fn default_that_a_state_topic_would_inherit_is_rejected() {
    let mut world = cluster();
    let limit = "log.retention.bytes";
    unprotected(&mut world, |world| {
        unset(world, Resource::topic(SHARES), "retention.bytes");
    });
    for resource in [Resource::cluster(), Resource::broker(ONE)] {
        assert_eq!(set(&mut world, resource, limit, "1"), PolicyViolation);
    }
    set(&mut world, Resource::topic(SHARES), "retention.bytes", "-1");
    let result = set(&mut world, Resource::cluster(), limit, "1");
    assert_eq!(result, ErrorCode::None);
}

#[test]
fn wrong_configs_can_be_corrected_one_at_a_time_but_not_made_worse() {
    let mut world = cluster();
    let offsets = || Resource::topic(COMPACTED[0]);
    let shares = || Resource::topic(SHARES);
    unprotected(&mut world, |world| {
        set(world, offsets(), POLICY, "delete");
        set(world, shares(), "retention.ms", "1000");
        set(world, shares(), "retention.bytes", "1000");
    });
    for (resource, name) in [
        (offsets(), "retention.ms"),
        (Resource::cluster(), "log.retention.ms"),
    ] {
        assert_eq!(set(&mut world, resource, name, "1"), PolicyViolation);
    }
    let results = [
        set(&mut world, offsets(), "segment.ms", "1000"),
        set(&mut world, offsets(), POLICY, "compact"),
        set(&mut world, shares(), "retention.ms", "-1"),
        unset(&mut world, shares(), "retention.bytes"),
    ];
    assert_eq!(results, [ErrorCode::None; 4]);
}

#[test]
fn default_minimum_compaction_lag_cannot_exceed_a_maximum() {
    const MIN: &str = "log.cleaner.min.compaction.lag.ms";
    const MAX: &str = "log.cleaner.max.compaction.lag.ms";
    let mut world = World::one_broker(&[(MAX, "5000")]);
    for resource in [Resource::cluster(), Resource::broker(ONE)] {
        assert_eq!(set(&mut world, resource, MIN, "5001"), InvalidRequest);
    }
    let result = set(&mut world, Resource::broker(ONE), MIN, "1000");
    assert_eq!(result, ErrorCode::None);
    let result = set(&mut world, Resource::cluster(), MAX, "999");
    assert_eq!(result, InvalidRequest);

    world.topic("t", &[&[1]]);
    set(
        &mut world,
        Resource::topic("t"),
        "max.compaction.lag.ms",
        "2000",
    );
    let result = set(&mut world, Resource::broker(ONE), MIN, "2001");
    assert_eq!(result, InvalidRequest);
}
