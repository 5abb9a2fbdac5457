//! Limits on connections. Listener 0 is the inter-broker listener.

use ottla_machine::Conn;
use ottla_metadata::config::{StaticConfig, address_limits};
use ottla_protocol::messages::{ConfigRecord, MetadataRecord};

use super::{CONTROLLER, Harness, limited};
use crate::network::quota::ConnectionLimits;

const INTER_BROKER: u16 = 0;
const CLIENTS: u16 = 1;

impl Harness {
    fn accepts(&mut self, listener: u16, address: &str) -> bool {
        let conn = self.connect_from(listener, address);
        !self.closed(conn)
    }

    fn reads(&mut self, conn: Conn) -> bool {
        self.client(conn).want.is_some()
    }

    fn set_broker_config(&mut self, name: &str, value: &str) {
        self.apply(MetadataRecord::Config(ConfigRecord {
            resource_type: 4,
            resource_name: "1".into(),
            name: name.into(),
            value: Some(value.into()),
        }));
    }
}

#[test]
fn nodes_are_spared_and_displace_the_least_recently_used_client() {
    let mut harness = Harness::with(&[("max.connections", "2")]);
    let older = harness.connect_to(CLIENTS);
    harness.pass_ms(1);
    let newer = harness.connect_to(CLIENTS);
    assert!(!harness.accepts(CLIENTS, "") && harness.accepts(CONTROLLER, ""));
    assert!(!harness.closed(older));
    assert!(harness.accepts(INTER_BROKER, ""));
    assert!(harness.closed(older) && !harness.closed(newer));
    assert_eq!(
        harness.sample("ottla_connections_rejected_total max.connections"),
        1
    );
}

#[test]
fn each_listener_can_have_its_own_limit() {
    let mut harness = Harness::with(&[("listener.name.controller.max.connections", "1")]);
    harness.set_broker_config("listener.name.plaintext.max.connections", "1");
    for (listener, expected) in [(INTER_BROKER, false), (CONTROLLER, false), (CLIENTS, true)] {
        let first = harness.connect_to(listener);
        assert_eq!(harness.accepts(listener, ""), expected);
        harness.hang_up(first);
        assert!(harness.accepts(listener, ""));
    }
}

#[test]
fn connections_per_address_are_limited() {
    let mut harness = Harness::with(&[
        ("max.connections.per.ip", "1"),
        ("max.connections.per.ip.overrides", "10.0.0.2:2, [::1]:0"),
    ]);
    let first = harness.connect_from(CLIENTS, "10.0.0.1:1");
    assert!(!harness.accepts(INTER_BROKER, "[::ffff:10.0.0.1]:2"));
    assert!(harness.accepts(CONTROLLER, "10.0.0.1:2"));
    harness.hang_up(first);
    assert!(harness.accepts(CLIENTS, "10.0.0.1:3"));
    let accepted = [(); 3].map(|()| harness.accepts(CLIENTS, "10.0.0.2:1"));
    assert_eq!(accepted, [true, true, false]);
    assert!(!harness.accepts(CLIENTS, "[::1]:1"));
    harness.set_broker_config("max.connections.per.ip.overrides", "localhost:1");
    assert!(harness.accepts(CLIENTS, "[::1]:1"));
}

#[test]
fn unusable_limits_per_address_are_ignored() {
    let mut statics = StaticConfig::new();
    for bad in [
        "example.com:1",
        "10.0.0.1",
        "10.0.0.1:-1",
        "10.0.0.1:x",
        ":1",
    ] {
        assert_eq!(address_limits(bad), None);
        let key = "max.connections.per.ip.overrides";
        statics.set(key, bad).expect("any string");
        assert!(ConnectionLimits::validate(&statics).is_err());
    }
    let mut statics = StaticConfig::new();
    statics
        .set("max.connections.per.ip", "0")
        .expect("a number");
    assert!(ConnectionLimits::validate(&statics).is_err());
    let mut harness = Harness::new();
    harness.set_broker_config("max.connections.per.ip", "0");
    assert!(harness.accepts(CLIENTS, "10.0.0.1:1"));
    assert!(harness.notes[0].contains("would reject every client"));
}

#[test]
fn connections_wait_for_the_creation_rate() {
    for prefix in ["", "listener.name.other."] {
        let mut harness = Harness::new();
        harness.set_broker_config(&format!("{prefix}max.connection.creation.rate"), "2");
        let conns: Vec<Conn> = (0..80).map(|_| harness.connect_to(CLIENTS)).collect();
        assert!(!harness.accepts(CLIENTS, ""), "it would wait too long");
        for listener in [INTER_BROKER, CONTROLLER] {
            let conn = harness.connect_to(listener);
            assert!(harness.reads(conn));
        }
        for seconds in 0..=30 {
            let served = conns.iter().filter(|it| harness.reads(**it)).count();
            assert_eq!(served, 20 + 2 * seconds);
            harness.pass_ms(1_000);
        }
    }
}

#[test]
fn address_over_its_creation_rate_is_closed_after_a_delay() {
    let mut harness = limited(&[("ip", None)], "connection_creation_rate", 2.0);
    let mut served = 0;
    for _ in 0..300 {
        let conn = harness.connect_from(CLIENTS, "10.0.0.1:1");
        served += usize::from(harness.reads(conn));
        assert!(!harness.closed(conn));
        harness.pass_ms(100);
    }
    assert_eq!(served, 20 + 59);
    let other = harness.connect_from(CLIENTS, "10.0.0.2:1");
    assert!(harness.reads(other));
    harness.pass_ms(1_000);
    let open = harness.clients.values().filter(|it| it.closed.is_none());
    assert_eq!(open.count(), served + 1);
}
