//! Settings as operators write them, and the errors for their mistakes.

use ottla_machine::{Endpoint, Transport};
use ottla_sasl::Credentials;

use super::*;

const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

/// The node, and the other nodes that its settings name.
#[derive(Clone, Copy, PartialEq)]
enum Node {
    Single,
    Combined,
    Broker,
    Controller,
}

/// Builds the configuration of a node with the client listeners IN and OUT. `$PLAIN` stands for the
/// login module.
fn build(node: Node, properties: &str, jaas: Option<&str>) -> Result<SecurityConfig, String> {
    let mut settings = StaticConfig::new();
    let properties = format!("node.id=1\n{properties}").replace("$PLAIN", PLAIN_MODULE);
    for (key, value) in properties
        .lines()
        .filter_map(|it| it.trim().split_once('='))
    {
        let key = key.replace("$MAP", "listener.security.protocol.map");
        settings.set(&key, value).expect("a valid setting");
    }
    let host = "other".into();
    let other = (node != Node::Single).then_some(Endpoint { host, port: 9093 });
    let jaas = jaas.map(|it| it.replace("$PLAIN", PLAIN_MODULE));
    SecurityConfig::new(SecuritySources {
        settings: &settings,
        listeners: match node {
            Node::Controller => &[],
            _ => &["IN", "OUT"],
        },
        controller_listener: "CONTROLLER",
        quorum: &QuorumSettings {
            controller: node != Node::Broker,
            bootstrap_servers: other.into_iter().collect(),
            ..QuorumSettings::default()
        },
        jaas_file: jaas.as_deref(),
    })
}

fn user(route: Option<&Route>) -> &str {
    match route.and_then(|it| it.credentials.as_ref()) {
        Some(Credentials::Plain { user, .. } | Credentials::Scram { user, .. }) => user,
        _ => "",
    }
}

#[test]
fn node_without_security_settings_is_plaintext() {
    for node in [Node::Single, Node::Combined, Node::Broker, Node::Controller] {
        let config = build(node, "$MAP=SSL:SSL,UNUSED:SASL_SSL", None).unwrap();
        assert!(!config.is_secured() && config.warnings().is_empty());
    }
}

#[test]
fn jaas_entries_are_found_in_kafkas_order() {
    let file = r#"
        KafkaServer { $PLAIN username="global" password="hunter2" user_global="hunter2"; };
        in.KafkaServer { $PLAIN username="section" password="hunter2" user_section="hunter2"; };
        controller.KafkaServer { $PLAIN username="hidden" password="x" user_hidden="x"; };
        Client { org.apache.zookeeper.server.auth.DigestLoginModule required; };"#;
    let properties = r#"
        $MAP=IN:SASL_SSL,OUT:SASL_PLAINTEXT,CONTROLLER:SASL_SSL
        sasl.enabled.mechanisms=PLAIN
        sasl.mechanism.inter.broker.protocol=PLAIN
        sasl.mechanism.controller.protocol=PLAIN
        sasl.scram.initial.users=SCRAM-SHA-512=[name=a,password=hunter2]
        delegation.token.secret.key=hunter2
        sasl.jaas.config=$PLAIN user_ignored="x";
        listener.name.controller.plain.sasl.jaas.config=$PLAIN username="key" password="hunter2" user_key="hunter2";"#;
    let config = build(Node::Combined, properties, Some(file)).unwrap();
    let users = config.listeners.iter().flat_map(|it| it.plain_users.keys());
    assert_eq!(users.collect::<Vec<_>>(), ["section", "global", "key"]);
    let routes = Destination::ALL.map(|to| config.route(to));
    assert_eq!(routes.map(user), ["key", "section"]);
    let transports = routes.map(|it| it.unwrap().transport);
    assert_eq!(transports, [Transport::Tls(2), Transport::Tls(0)]);
    assert!(matches!(config.warnings(), [one] if one.starts_with("sasl.jaas.config is ignored")));
    assert!(!format!("{config:?}").contains("hunter2"));
}

#[test]
fn only_a_node_with_peers_needs_its_own_login() {
    let properties = "
        $MAP=IN:SASL_SSL,OUT:SASL_SSL,CONTROLLER:SSL
        sasl.enabled.mechanisms=SCRAM-SHA-256
        inter.broker.listener.name=IN";
    assert!(build(Node::Single, properties, None).is_ok());
    assert!(build(Node::Controller, properties, None).is_ok());
    let error = build(Node::Broker, properties, None).unwrap_err();
    assert!(
        error.contains("set sasl.mechanism.inter.broker.protocol"),
        "{error}"
    );
}

#[test]
fn broker_needs_no_server_settings_for_the_controller_listener() {
    let properties = r#"
        $MAP=IN:PLAINTEXT,OUT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT
        sasl.mechanism.controller.protocol=PLAIN
        listener.name.controller.plain.sasl.jaas.config=$PLAIN username="node" password="x";"#;
    let config = build(Node::Broker, properties, None).unwrap();
    assert_eq!(user(config.route(Destination::Controller)), "node");
    assert!(build(Node::Combined, properties, None).is_err());
}

#[test]
fn inter_broker_listener_stays_plaintext_until_a_setting_moves_it() {
    for (properties, listener, transport) in [
        ("", "OUT", Transport::Plaintext),
        (
            "security.inter.broker.protocol=PLAINTEXT",
            "OUT",
            Transport::Plaintext,
        ),
        (
            "security.inter.broker.protocol=SSL",
            "IN",
            Transport::Tls(0),
        ),
        ("inter.broker.listener.name=in", "IN", Transport::Tls(0)),
        (
            "$MAP=IN:SSL,OUT:SSL,CONTROLLER:SSL",
            "IN",
            Transport::Tls(0),
        ),
    ] {
        let properties = format!("$MAP=IN:SSL,OUT:PLAINTEXT,CONTROLLER:PLAINTEXT\n{properties}");
        let config = build(Node::Combined, &properties, None).unwrap();
        let route = config.route(Destination::Broker).unwrap();
        assert_eq!(
            (&*route.listener, route.transport),
            (listener, transport),
            "{properties}"
        );
    }
}

#[test]
fn settings_that_have_no_effect_or_weaken_security_cause_warnings() {
    let common = "$MAP=IN:SASL_SSL,OUT:SSL,ELSEWHERE:SSL\nsasl.enabled.mechanisms=SCRAM-SHA-256";
    for (properties, expected) in [
        ("listener.name.elsewhere.ssl.client.auth=required", None),
        (
            "listener.name.in.scram-sha-256.connections.max.reauth.ms=1",
            None,
        ),
        (
            "listener.name.uot.ssl.client.auth=required",
            Some("no listener"),
        ),
        (
            "listener.name.in.scram.connections.max.reauth.ms=1",
            Some("no listener"),
        ),
        ("listener.name.in.sasl.jaas.config=x", Some("MECHANISM")),
        (
            "sasl.enabled.mechanisms=OAUTHBEARER\nsasl.oauthbearer.allow.unsigned.tokens=true",
            Some("any client can log in"),
        ),
    ] {
        let config = build(Node::Single, &format!("{common}\n{properties}"), None).unwrap();
        let warnings = config.warnings();
        assert_eq!(warnings.len(), expected.iter().count(), "{warnings:?}");
        assert!(
            expected.is_none_or(|it| warnings[0].contains(it)),
            "{warnings:?}"
        );
    }
}

#[rustfmt::skip]
const MISTAKES: [(&str, &str); 18] = [
    ("sasl.enabled.mechanisms=PLAIN,GSSAPI", "GSSAPI (Kerberos) is not supported"),
    ("sasl.enabled.mechanisms=", "no SASL mechanism is enabled"),
    ("$MAP=IN:SASL_SSL,OUT:SSL", "CONTROLLER has no security protocol"),
    ("$MAP=IN:SASL_SSL,IN:PLAINTEXT", "two protocols"),
    ("$MAP=IN:TLS", "invalid entry"),
    ("sasl.mechanism.controller.protocol=SCRAM-SHA-256", "needs a quorum"),
    ("sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512", "does not enable"),
    ("security.inter.broker.protocol=PLAINTEXT", "inter-broker listener IN uses SASL_SSL"),
    ("listener.name.in.plain.sasl.jaas.config=$PLAIN;", "has no users"),
    ("listener.name.in.plain.sasl.jaas.config=$PLAIN user_a=\"hunter2\";", "no PLAIN user name"),
    ("listener.name.in.plain.sasl.jaas.config=$PLAIN user_a=\"hunter2;", "in.plain.sasl.jaas.config: line 1"),
    ("listener.name.in.plain.sasl.jaas.config=com.sun.security.auth.module.JndiLoginModule required;", "line 1"),
    ("sasl.enabled.mechanisms=PLAIN,OAUTHBEARER", "sasl.oauthbearer.jwks.endpoint.url"),
    ("sasl.enabled.mechanisms=PLAIN,OAUTHBEARER\nsasl.oauthbearer.jwks.endpoint.url=file:///k", "expected.issuer"),
    ("listener.name.in.plain.sasl.server.callback.handler.class=com.example.Ldap", "Java classes"),
    ("principal.builder.class=com.example.Builder", "Java classes"),
    ("sasl.server.max.receive.size=-1", "must be positive"),
    ("sasl.scram.initial.users=alice:hunter2", "sasl.scram.initial.users: SCRAM user 1"),
];

#[test]
fn mistakes_are_explained_without_revealing_secrets() {
    let file = r#"KafkaServer { $PLAIN username="a" password="hunter2" user_a="hunter2"; };"#;
    let valid = "
        $MAP=IN:SASL_SSL,OUT:SSL,CONTROLLER:SASL_SSL
        sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256
        sasl.mechanism.inter.broker.protocol=PLAIN
        sasl.mechanism.controller.protocol=PLAIN";
    assert!(build(Node::Combined, valid, Some(file)).is_ok());
    for (mistake, expected) in MISTAKES {
        let result = build(Node::Combined, &format!("{valid}\n{mistake}"), Some(file));
        let error = result.expect_err(mistake);
        assert!(
            error.contains(expected) && !error.contains("hunter2"),
            "{mistake}: {error}"
        );
    }
}
