//! AlterConfigs for every resource type, and CreatePartitions.

use ottla_controller::{
    ApiError, ConfigAlteration, ConfigChange, NewPartitions, Request, Response, limits,
};
use ottla_metadata::{Resource, resource_type};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::MetadataRecord;

use crate::world::{ONE, TWO, World, code};

fn alter(world: &mut World, resources: Vec<ConfigAlteration>) -> Vec<Result<(), ApiError>> {
    let request = Request::AlterConfigs {
        resources,
        validate_only: false,
    };
    match world.send(request) {
        Response::AlterConfigs(results) => results,
        other => panic!("{other:?}"),
    }
}

fn altered(resource: Resource, changes: &[(&str, ConfigChange)]) -> ConfigAlteration {
    let owned = |(key, change): &(&str, ConfigChange)| ((*key).to_owned(), change.clone());
    ConfigAlteration {
        resource,
        replaces: false,
        changes: changes.iter().map(owned).collect(),
    }
}

fn set(value: &str) -> ConfigChange {
    ConfigChange::Set(value.to_owned())
}

/// Changes one config of a resource, and returns the error code.
fn one(world: &mut World, resource: Resource, key: &str, change: ConfigChange) -> ErrorCode {
    code(&alter(world, vec![altered(resource, &[(key, change)])])[0])
}

fn value(world: &World, resource: &Resource, key: &str) -> Option<String> {
    world.image().config(resource)?.get(key).cloned()
}

fn named(kind: i8, name: &str) -> Resource {
    Resource {
        kind,
        name: name.to_owned(),
    }
}

#[test]
fn configs_of_a_resource_change_atomically() {
    let mut world = World::one_broker(&[]);
    world.topic("a", &[&[1]]);
    world.topic("b", &[&[1]]);
    world.clear_written();
    let results = alter(
        &mut world,
        vec![
            altered(
                Resource::topic("a"),
                &[("retention.ms", set("5")), ("segment.bytes", set("x"))],
            ),
            altered(
                Resource::topic("b"),
                &[
                    ("retention.ms", set("6")),
                    ("min.insync.replicas", set("1")),
                ],
            ),
            altered(Resource::topic("c"), &[("retention.ms", set("7"))]),
        ],
    );
    let codes: Vec<ErrorCode> = results.iter().map(code).collect();
    assert_eq!(
        codes,
        [
            ErrorCode::InvalidConfig,
            ErrorCode::None,
            ErrorCode::UnknownTopicOrPartition
        ]
    );
    let kinds: Vec<u16> = world.written().iter().map(MetadataRecord::key).collect();
    assert_eq!(kinds, [4, 4, 28], "two configs, and the ELR is cleared");
    assert_eq!(
        world.log.batches,
        [3],
        "a decision is one batch or one transaction"
    );
    assert_eq!(world.image().config(&Resource::topic("a")), None);
    // An unchanged value is not written again.
    world.clear_written();
    let same = one(&mut world, Resource::topic("b"), "retention.ms", set("6"));
    assert_eq!((same, world.log.batches.len()), (ErrorCode::None, 0));
}

#[test]
fn append_and_subtract_start_from_the_current_value() {
    let mut world = World::one_broker(&[]);
    world.topic("t", &[&[1]]);
    let topic = Resource::topic("t");
    let append = |text: &str| ConfigChange::Append(text.to_owned());
    let subtract = |text: &str| ConfigChange::Subtract(text.to_owned());
    for (change, becomes) in [
        (append("compact"), Some("delete,compact")),
        (append("compact, delete"), Some("delete,compact")),
        (subtract("delete"), Some("compact")),
        (subtract("compact"), Some("")),
        (ConfigChange::Delete, None),
    ] {
        let said = one(&mut world, topic.clone(), "cleanup.policy", change);
        assert_eq!(said, ErrorCode::None);
        let now = value(&world, &topic, "cleanup.policy");
        assert_eq!(now.as_deref(), becomes);
    }
    for key in ["retention.ms", "no.such.key"] {
        let said = one(&mut world, topic.clone(), key, append("5"));
        assert_eq!(said, ErrorCode::InvalidConfig, "{key}");
    }
}

#[test]
fn replacement_resets_omitted_configs() {
    let mut world = World::one_broker(&[]);
    world.topic("t", &[&[1]]);
    let topic = Resource::topic("t");
    let both = [("retention.ms", set("5")), ("segment.ms", set("6"))];
    alter(&mut world, vec![altered(topic.clone(), &both)]);
    let replaced = ConfigAlteration {
        replaces: true,
        ..altered(topic.clone(), &[("retention.ms", set("7"))])
    };
    assert_eq!(alter(&mut world, vec![replaced]), [Ok(())]);
    assert_eq!(value(&world, &topic, "retention.ms").as_deref(), Some("7"));
    assert_eq!(value(&world, &topic, "segment.ms"), None);
    let nothing = ConfigAlteration {
        replaces: true,
        ..altered(topic.clone(), &[])
    };
    assert_eq!(alter(&mut world, vec![nothing]), [Ok(())]);
    assert_eq!(world.image().config(&topic), None);
}

#[test]
fn validate_only_changes_nothing() {
    let mut world = World::one_broker(&[]);
    world.topic("t", &[&[1]]);
    world.clear_written();
    let request = Request::AlterConfigs {
        resources: vec![altered(Resource::topic("t"), &[("retention.ms", set("5"))])],
        validate_only: true,
    };
    assert_eq!(world.send(request), Response::AlterConfigs(vec![Ok(())]));
    let request = Request::CreatePartitions {
        topics: vec![more("t", 2)],
        validate_only: true,
    };
    let said = vec![("t".to_owned(), Ok(()))];
    assert_eq!(world.send(request), Response::CreatePartitions(said));
    assert!(world.log.batches.is_empty());
}

const PER_IP: &str = "max.connections.per.ip";
const OVERRIDES: &str = "max.connections.per.ip.overrides";

#[test]
fn brokers_groups_and_client_metrics_have_configs_too() {
    use ErrorCode::{InvalidConfig, InvalidRequest, None};
    let mut world = World::one_broker(&[]);
    let group = || named(resource_type::GROUP, "g");
    let metrics = || named(resource_type::CLIENT_METRICS, "m");
    for (resource, key, change, expected) in [
        (Resource::cluster(), "log.retention.ms", set("5000"), None),
        (Resource::broker(ONE), "log.retention.ms", set("6000"), None),
        (
            Resource::broker(ONE),
            "num.partitions",
            set("2"),
            InvalidRequest,
        ),
        (
            Resource::broker(ONE),
            "num.partitions",
            ConfigChange::Delete,
            None,
        ),
        (Resource::broker(ONE), PER_IP, set("0"), InvalidRequest),
        (Resource::cluster(), OVERRIDES, set("::1=5"), InvalidRequest),
        (Resource::cluster(), OVERRIDES, set("10.0.0.1:5"), None),
        (Resource::broker(ONE), PER_IP, set("0"), None),
        (Resource::cluster(), OVERRIDES, set(""), InvalidRequest),
        (Resource::cluster(), "min.insync.replicas", set("2"), None),
        (
            Resource::cluster(),
            "min.insync.replicas",
            ConfigChange::Delete,
            InvalidConfig,
        ),
        (
            Resource::broker(ONE),
            "min.insync.replicas",
            set("2"),
            InvalidConfig,
        ),
        (group(), "consumer.session.timeout.ms", set("50000"), None),
        (
            group(),
            "consumer.session.timeout.ms",
            set("5"),
            InvalidConfig,
        ),
        (
            named(resource_type::GROUP, ""),
            "consumer.session.timeout.ms",
            set("50000"),
            InvalidRequest,
        ),
        (metrics(), "interval.ms", set("5000"), None),
        (metrics(), "interval.ms", set("5"), InvalidRequest),
        (metrics(), "match", set("x=y"), InvalidConfig),
        (named(99, "x"), "interval.ms", set("5"), InvalidRequest),
    ] {
        let shown = format!("{resource:?} {key} {change:?}");
        assert_eq!(one(&mut world, resource, key, change), expected, "{shown}");
    }
    assert_eq!(
        value(&world, &Resource::broker(ONE), "log.retention.ms").as_deref(),
        Some("6000")
    );
}

#[test]
fn config_changes_per_request_are_limited() {
    let mut world = World::one_broker(&[]);
    let group = |index| named(resource_type::GROUP, &format!("g{index}"));
    let interval = [("share.auto.offset.reset", set("latest"))];
    let many = (0..=limits::CONFIGS_PER_REQUEST).map(|index| altered(group(index), &interval));
    let request = Request::AlterConfigs {
        resources: many.collect(),
        validate_only: false,
    };
    let said = world.send(request);
    assert!(
        matches!(said, Response::Refused((ErrorCode::PolicyViolation, _))),
        "{said:?}"
    );
}

fn more(name: &str, count: i32) -> NewPartitions {
    NewPartitions {
        name: name.to_owned(),
        count,
        assignments: None,
    }
}

fn add(world: &mut World, topics: Vec<NewPartitions>) -> Vec<(String, ErrorCode)> {
    let request = Request::CreatePartitions {
        topics,
        validate_only: false,
    };
    match world.send(request) {
        Response::CreatePartitions(results) => {
            let told = results
                .into_iter()
                .map(|(name, result)| (name, code(&result)));
            told.collect()
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn new_partitions_follow_existing_ones() {
    let mut world = World::one_broker(&[]);
    world.join(TWO, 2, -1);
    let id = world.topic("t", &[&[1, 2], &[2, 1]]);
    let before = world.partition(id, 1);
    world.clear_written();
    let all = add(&mut world, vec![more("t", 4), more("nowhere", 3)]);
    let unknown = ErrorCode::UnknownTopicOrPartition;
    assert_eq!(
        all,
        [
            ("t".to_owned(), ErrorCode::None),
            ("nowhere".to_owned(), unknown)
        ]
    );
    assert_eq!(world.log.batches, [2]);
    assert_eq!(world.partition(id, 1), before);
    for index in [2, 3] {
        let new = world.partition(id, index);
        assert_eq!((new.replicas.len(), new.isr.len()), (2, 2));
        assert_eq!(new.leader, new.replicas[0]);
    }
    let placed = NewPartitions {
        assignments: Some(vec![vec![2, 1]]),
        ..more("t", 5)
    };
    assert_eq!(add(&mut world, vec![placed])[0].1, ErrorCode::None);
    assert_eq!(world.partition(id, 4).replicas, [TWO, ONE]);
}

#[test]
fn invalid_partition_counts_are_rejected() {
    use ErrorCode::{InvalidPartitions, InvalidReplicaAssignment, PolicyViolation};
    let mut world = World::one_broker(&[]);
    world.topic("t", &[&[1], &[1]]);
    world.topic("__consumer_offsets", &[&[1]]);
    let placed = |assignments: &[&[i32]]| NewPartitions {
        assignments: Some(assignments.iter().map(|it| it.to_vec()).collect()),
        ..more("t", 3)
    };
    for (wanted, expected) in [
        (more("t", 2), InvalidPartitions),
        (more("t", 1), InvalidPartitions),
        (more("t", -1), InvalidPartitions),
        (more("t", i32::MAX), PolicyViolation),
        (more("__consumer_offsets", 2), PolicyViolation),
        (placed(&[]), InvalidReplicaAssignment),
        (placed(&[&[1], &[1]]), InvalidReplicaAssignment),
        (placed(&[&[7]]), InvalidReplicaAssignment),
        (placed(&[&[]]), InvalidReplicaAssignment),
        (placed(&[&[1, 1]]), InvalidReplicaAssignment),
    ] {
        let shown = format!("{wanted:?}");
        assert_eq!(add(&mut world, vec![wanted])[0].1, expected, "{shown}");
    }
    let twice = add(&mut world, vec![more("t", 3), more("t", 4)]);
    assert_eq!(twice, [("t".to_owned(), ErrorCode::InvalidRequest)]);
}

#[test]
fn altered_configs_are_stored_normalized() {
    let mut world = World::one_broker(&[]);
    world.topic("t", &[&[1]]);
    let group = named(resource_type::GROUP, "g");
    for (resource, key, given, stored) in [
        (Resource::topic("t"), "min.insync.replicas", " 1", "1"),
        (Resource::topic("t"), "preallocate", "TRUE ", "true"),
        (Resource::cluster(), "min.insync.replicas", "+02\t", "2"),
        (
            Resource::broker(ONE),
            "log.cleanup.policy",
            "compact , delete",
            "compact,delete",
        ),
        (group, "share.auto.offset.reset", " earliest", "earliest"),
    ] {
        let result = one(&mut world, resource.clone(), key, set(given));
        assert_eq!(result, ErrorCode::None, "{key}");
        assert_eq!(value(&world, &resource, key).as_deref(), Some(stored));
    }
}
