//! The metadata of tiered storage: the store's id, and the objects that remain to be deleted.

use ottla_controller::{ConfigAlteration, ConfigChange, Request, TIERED_STORAGE};
use ottla_metadata::config::STORE_ID;
use ottla_metadata::{Resource, Untiered};
use ottla_protocol::Uuid;

use crate::durability::join;
use crate::state_topics::{set, unset};
use crate::world::{ONE, World, registration};

#[test]
fn end_of_tiering_is_recorded_until_the_topic_is_deleted() {
    let mut world = World::fresh(&[]);
    join(&mut world, registration(ONE, 1, -1), &[TIERED_STORAGE]);
    let id = world.topic("t", &[&[1]]);
    let topic = || Resource::topic("t");
    set(&mut world, topic(), "remote.storage.enable", "true");
    set(&mut world, topic(), "remote.log.delete.on.disable", "true");
    assert!(!Untiered(id).is_in(world.image()));
    unset(&mut world, topic(), "remote.storage.enable");
    unset(&mut world, topic(), "remote.log.delete.on.disable");
    assert!(Untiered(id).is_in(world.image()));

    let topics = vec![(None, id)];
    world.send(Request::DeleteTopics { topics });
    assert!(!Untiered(id).is_in(world.image()));
    assert!(world.image().remote_deletions().any(|it| it.topic_id == id));
}

fn store_id(world: &World) -> Option<String> {
    let configs = world.image().config(&Resource::cluster());
    configs?.get(STORE_ID).cloned()
}

fn tier(world: &mut World, name: &str) {
    world.topic(name, &[&[1]]);
    set(
        world,
        Resource::topic(name),
        "remote.storage.enable",
        "true",
    );
}

#[test]
fn only_the_first_tiered_topic_allows_a_new_store() {
    let mut world = World::fresh(&[]);
    join(&mut world, registration(ONE, 1, -1), &[TIERED_STORAGE]);
    world.topic("plain", &[&[1]]);
    assert_eq!(store_id(&world), None);
    tier(&mut world, "first");
    assert_eq!(store_id(&world).as_deref(), Some("new"));

    // An earlier release has tiered topics, and has recorded nothing.
    unset(&mut world, Resource::cluster(), STORE_ID);
    tier(&mut world, "second");
    assert_eq!(store_id(&world), None);
}

#[test]
fn first_store_id_wins_until_an_operator_replaces_the_store() {
    let mut world = World::fresh(&[]);
    join(&mut world, registration(ONE, 1, -1), &[TIERED_STORAGE]);
    tier(&mut world, "t");
    let [first, second] = [1, 2].map(|it| Uuid::from_random([it; 16]).to_string());
    let mut propose = |resource, value: &str| {
        let alteration = ConfigAlteration {
            resource,
            replaces: false,
            changes: vec![(STORE_ID.to_owned(), ConfigChange::Set(value.to_owned()))],
        };
        world.send(Request::AlterConfigs {
            resources: vec![alteration],
            validate_only: false,
        });
        store_id(&world).expect("it is set")
    };
    assert_eq!(propose(Resource::cluster(), "not an id"), "new");
    assert_eq!(propose(Resource::cluster(), &first), first);
    assert_eq!(propose(Resource::cluster(), &second), first);
    assert_eq!(propose(Resource::broker(ONE), "new"), first);
    assert_eq!(propose(Resource::cluster(), "new"), "new");
    assert_eq!(propose(Resource::cluster(), &second), second);
    assert_eq!(world.image().config(&Resource::broker(ONE)), None);
}
