//! `standby.source`: where it may be set, and which brokers may join a cluster that has it.

use ottla_controller::{
    ApiError, ConfigAlteration, ConfigChange, Request, Response, STANDBY_TOPICS,
};
use ottla_metadata::Resource;
use ottla_protocol::ErrorCode;
use ottla_protocol::standby::SOURCE;

use crate::durability::join;
use crate::world::{ONE, TWO, World, code, registration};

fn alter(
    world: &mut World,
    replaces: bool,
    name: &str,
    change: ConfigChange,
) -> Result<(), ApiError> {
    let resources = vec![ConfigAlteration {
        resource: Resource::topic("t"),
        replaces,
        changes: vec![(name.to_owned(), change)],
    }];
    match world.send(Request::AlterConfigs {
        resources,
        validate_only: false,
    }) {
        Response::AlterConfigs(mut results) => results.remove(0),
        other => panic!("{other:?}"),
    }
}

fn demote(world: &mut World) -> Result<(), ApiError> {
    alter(
        world,
        false,
        SOURCE,
        ConfigChange::Set("cluster/topic".to_owned()),
    )
}

fn world() -> World {
    let mut world = World::fresh(&[]);
    join(&mut world, registration(ONE, 1, -1), &[STANDBY_TOPICS]);
    world.topic("t", &[&[1]]);
    world
}

#[test]
fn standbys_and_brokers_without_them_exclude_each_other() {
    let mut world = world();
    demote(&mut world).unwrap();
    let rejected = world.try_register(registration(TWO, 1, -1));
    assert_eq!(code(&rejected), ErrorCode::InvalidRegistration);
    assert!(rejected.unwrap_err().1.contains("is a standby"));
    alter(&mut world, false, SOURCE, ConfigChange::Delete).unwrap();
    join(&mut world, registration(TWO, 1, -1), &[]);
    assert_eq!(code(&demote(&mut world)), ErrorCode::InvalidConfig);
}

#[test]
fn replacing_all_configs_does_not_promote() {
    let mut world = world();
    let retention = || ConfigChange::Set("1000".to_owned());
    alter(&mut world, true, "retention.ms", retention()).unwrap();
    demote(&mut world).unwrap();
    let replaced = alter(&mut world, true, "retention.ms", retention());
    assert_eq!(code(&replaced), ErrorCode::InvalidConfig);
    alter(&mut world, false, "retention.ms", retention()).unwrap();
}
