//! The metadata that a secured node writes when it starts: its endpoints and the initial users.

use super::*;
use crate::security::security_config::INITIAL_USERS;
use crate::{SecurityConfig, SecuritySources};

const JAAS: &str = r#"KafkaServer {
    org.apache.kafka.common.security.plain.PlainLoginModule required
        username="node" password="secret" user_node="secret";
};"#;

/// Starts a combined node that has `user` as its initial SCRAM user.
fn secured(media: Media, seed: u64, user: &str) -> World {
    let users = format!("SCRAM-SHA-256=[name={user},password=secret]");
    let protocols = "PLAINTEXT:PLAINTEXT,INTERNAL:SASL_SSL,CONTROLLER:SASL_PLAINTEXT";
    let settings = [
        ("listener.security.protocol.map", protocols),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("sasl.mechanism.controller.protocol", "PLAIN"),
        (INITIAL_USERS, &users),
    ];
    let mut start = starting(&settings, seed);
    start.listeners.push(ListenerAddress {
        name: "INTERNAL".to_owned(),
        host: "localhost".to_owned(),
        port: 9094,
    });
    start.quorum.open = true;
    let security = SecurityConfig::new(SecuritySources {
        settings: &start.settings,
        listeners: &["PLAINTEXT", "INTERNAL"],
        controller_listener: "CONTROLLER",
        quorum: &start.quorum,
        jaas_file: Some(JAAS),
    });
    start.security = Arc::new(security.expect("valid settings"));
    let mut world = World::with(media, seed, start).up();
    world.quiet();
    world
}

#[test]
fn registrations_carry_the_security_protocols() {
    let world = secured(empty(), 1, "first");
    let image = world.broker.image();
    let broker = image.broker(NodeId(1)).expect("a broker");
    let controller = image.controllers().next().expect("a controller");
    let endpoints = broker.endpoints.iter().chain(&controller.endpoints);
    let codes: Vec<i16> = endpoints.map(|it| it.security_protocol).collect();
    assert_eq!(codes, [0, 3, 2], "PLAINTEXT, SASL_SSL and SASL_PLAINTEXT");
}

#[test]
fn existing_cluster_ignores_initial_users() {
    let first = secured(empty(), 1, "first");
    let world = secured(first.disk.media.durable_image(), 2, "late");
    let image = world.broker.image();
    assert!(image.scram_credential("first", 1).is_some());
    assert!(image.scram_credential("late", 1).is_none());
    let mut warnings = world.warnings();
    warnings.retain(|it| it.contains(INITIAL_USERS) && it.contains("late"));
    assert_eq!(warnings.len(), 1, "{:?}", world.notes);
}
