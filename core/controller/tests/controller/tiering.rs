//! The deletion of a topic's objects does not depend on the configs that have requested it.

use ottla_controller::{Request, TIERED_STORAGE};
use ottla_metadata::{Resource, Untiered};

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
