//! The authorizer's settings at startup, and its supply of ACLs.

use super::*;

const CLASS: &str = "authorizer.class.name";
const STANDARD: (&str, &str) = (
    CLASS,
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
);

#[test]
fn unknown_authorizer_class_stops_the_start() {
    let other = starting(&[(CLASS, "com.example.Authorizer")], 1);
    World::with(empty(), 1, other).refused(&[CLASS, "com.example.Authorizer", STANDARD.1]);
}

#[test]
fn acls_written_by_kafka_are_loaded_before_the_node_serves() {
    let start = starting(&[STANDARD, ("log.retention.ms", "-1")], 1);
    let mut world = World::with(disk_of(&recorded("clean")).media, 1, start);
    assert!(world.broker.front_mut().context.authorizer.is_loading());
    let mut world = world.up();
    assert!(!world.broker.image().acls().is_empty());
    let authorizer = &world.broker.front_mut().context.authorizer;
    // The replay publishes no intermediate state.
    assert_eq!(authorizer.generation(), 1);
    assert!(!world.notes.iter().any(|(_, text)| text.contains("ACL")));
}

#[test]
fn controller_without_a_broker_loads_acls() {
    let mut start = starting(&[STANDARD], 1);
    start.listeners.clear();
    let mut world = World::with(empty(), 1, start).up();
    assert!(!world.broker.front_mut().context.authorizer.is_loading());
}
