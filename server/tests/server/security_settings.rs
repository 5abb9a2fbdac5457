//! Which security settings start a node, which stop it, and which cause a warning.

use std::fs;
use std::time::{Duration, SystemTime};

use ottla_broker::SecurityProtocol;
use ottla_pki::Authority;
use ottla_runtime::configuration::Configuration;
use ottla_server::arguments::Serve;
use tempfile::TempDir;

use crate::configuration::{gather, properties};

const WAIVER: &[&str] = &["authorizer.class.name="];
const ACLS: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const SCRAM: &str = "listeners=SASL_PLAINTEXT://127.0.0.1:1\nsasl.enabled.mechanisms=SCRAM-SHA-256";
const VOTERS: &str = "controller.quorum.voters=1@localhost:2,2@localhost:3";

/// The settings of a keystore for `localhost` and of its truststore.
fn stores() -> String {
    let (now, year) = (SystemTime::now(), Duration::from_secs(365 * 86_400));
    let authority = Authority::generate("CA", now, year).unwrap();
    let own = authority.issue("node", &["localhost"], now, year).unwrap();
    let values = [&*own.key, &own.certificate, authority.certificate()];
    let [key, chain, trusted] = values.map(|pem| pem.replace('\n', "\\n"));
    format!(
        "ssl.keystore.key={key}\nssl.keystore.certificate.chain={chain}\nssl.truststore.certificates={trusted}"
    )
}

fn with_listen(text: &str, listen: &str, overrides: &[&str]) -> Result<Configuration, String> {
    let flags = Serve {
        listen: vec![listen.to_owned()],
        overrides: overrides.iter().map(|it| (*it).to_owned()).collect(),
        ..Serve::default()
    };
    gather("server.properties", text, &[], flags)
}

#[test]
fn setting_that_would_be_ignored_stops_the_start_unless_it_is_waived() {
    let scram = |line: &str| format!("{SCRAM}\n{line}");
    let prefixed = |rest: &str| scram(&format!("listener.name.sasl_plaintext.{rest}"));
    for (text, word) in [
        (
            "super.users=User:admin".into(),
            "authorizer.class.name is not set",
        ),
        (
            "authorizer.class.name=\nsuper.users=User:a".into(),
            "would protect nothing",
        ),
        (
            "ssl.keystore.password=hunter2".into(),
            "ssl.keystore.password (server.properties line 1)",
        ),
        (format!("{ACLS}\nssl.client.auth=required"), "is PLAINTEXT"),
        ("security.inter.broker.protocol=SSL".into(), "is PLAINTEXT"),
        (
            "listeners=SSL://127.0.0.1:1".into(),
            "needs a key and a certificate",
        ),
        ("listeners=SASL_PLAINTEXT://127.0.0.1:1".into(), "GSSAPI"),
        (scram("sasl.kerberos.service.name=kafka"), "Kerberos"),
        (scram("sasl.oauthbearer.assertion.file=/a"), "JWT bearer"),
        (
            scram("sasl.oauthbearer.jwt.retriever.class=a.B"),
            "not supported",
        ),
        (scram("principal.builder.class=a.B"), "Java classes"),
        (
            scram("listener.name.typo.ssl.client.auth=required"),
            "typo is not LISTENER",
        ),
        (
            scram("delegation.token.secret.key=${env:OTTLA_UNSET}"),
            "not set",
        ),
        (
            prefixed("scram.sha.256.sasl.jaas.config=hunter2"),
            "___ for -",
        ),
        (
            prefixed("plain.ssl.client.auth=required"),
            "between mechanisms",
        ),
        (prefixed("super.users=User:a"), "between listeners"),
        (prefixed("ssl.client.auht=required"), "unknown setting"),
        (
            prefixed("scram-sha-256.sasl.jaas.config=a.B required b=\"hunter2"),
            "line 1",
        ),
        (
            scram("listeners=SASL_PLAINTEXT://a:1,CONTROLLER://a:2"),
            "CONTROLLER has no security protocol",
        ),
        (
            scram(&format!("process.roles=broker\nnode.id=9\n{VOTERS}")),
            "CONTROLLER has no security protocol",
        ),
    ] {
        let why = properties(&text, &[]).unwrap_err();
        assert!(
            why.contains(word) && !why.contains("hunter2"),
            "{text}: {why}"
        );
        let waived = properties(&text, WAIVER).unwrap();
        let warnings = waived.warnings.join("\n");
        assert!(
            warnings.contains("--override authorizer.class.name="),
            "{text}: {warnings}"
        );
        assert!(!format!("{waived:?}").contains("hunter2"), "{text}");
        assert!(!waived.security.config.is_secured(), "{text}");
    }
}

#[test]
fn only_an_override_waives_security() {
    let found = properties(&format!("{SCRAM}\n{ACLS}"), WAIVER).unwrap();
    assert!(!found.security.config.is_secured() && !found.listeners.is_secured());
    assert_eq!(found.statics.configured("authorizer.class.name"), Some(""));
    assert!(found.warnings[0].contains("Every listener is plaintext"));
    let in_file = properties(&format!("{SCRAM}\n{}", WAIVER[0]), &[]).unwrap();
    assert_eq!(
        in_file.security.config.protocol(0),
        SecurityProtocol::SaslPlaintext
    );
}

#[test]
fn listen_flag_never_opens_a_secured_node() {
    let map = "listener.security.protocol.map=A:PLAINTEXT";
    for (text, listen, word) in [
        (SCRAM, "127.0.0.1:1", "would protect nothing"),
        (
            SCRAM,
            "SASL_PLAINTEXT://a:1,a:2",
            "PLAINTEXT_2 has no security protocol",
        ),
        (
            SCRAM,
            "a:2,SASL_PLAINTEXT://a:1",
            "PLAINTEXT has no security protocol",
        ),
        (map, "SSL://a:1", "needs a key"),
    ] {
        let why = with_listen(text, listen, &[]).unwrap_err();
        assert!(why.contains(word), "{listen}: {why}");
    }
    with_listen(SCRAM, "PLAINTEXT://a:2,SASL_PLAINTEXT://a:1", &[]).unwrap();
    let waived = with_listen(SCRAM, "127.0.0.1:1", WAIVER).unwrap();
    assert!(!waived.security.config.is_secured());
}

#[test]
fn kafkas_defaults_and_classes_are_accepted() {
    let defaults = "sasl.kerberos.kinit.cmd=/usr/bin/kinit\nssl.client.auth=none\n\
        principal.builder.class=org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder";
    for text in [defaults.to_owned(), format!("{SCRAM}\n{defaults}\n{ACLS}")] {
        assert_eq!(properties(&text, &[]).unwrap().warnings, [""; 0]);
    }
}

#[test]
fn certificate_must_name_the_host_that_other_nodes_dial() {
    let text = format!(
        "{}\nlisteners=SSL://a:1,CONTROLLER://localhost:2\nlistener.security.protocol.map=CONTROLLER:SSL",
        stores()
    );
    let alone = properties(&text, &[]).unwrap().warnings;
    assert!(alone[0].contains("subjectAltName=DNS:a"), "{alone:?}");
    let why = properties(&format!("{text}\n{VOTERS}"), &[]).unwrap_err();
    assert!(
        why.starts_with("listener SSL: ") && why.contains("subjectAltName=DNS:a"),
        "{why}"
    );
}

#[test]
fn dangerous_combinations_cause_a_warning() {
    let stores = stores();
    let cluster = format!(
        "{stores}\n{ACLS}\n{VOTERS}\nssl.client.auth=required\nlisteners=SSL://localhost:1,CONTROLLER://localhost:2\n\
         listener.security.protocol.map=CONTROLLER:SSL"
    );
    let plain = format!(
        "sasl.enabled.mechanisms=PLAIN\nlistener.name.sasl_plaintext.plain.sasl.jaas.config={PLAIN} user_a=b;"
    );
    for (text, word) in [
        (
            format!("{plain}\nlisteners=SASL_PLAINTEXT://a:1"),
            "clear text",
        ),
        (
            format!("{plain}\nlisteners=SASL_PLAINTEXT://localhost:1"),
            "",
        ),
        (
            cluster.clone(),
            "as User:CN=node, which is not in super.users",
        ),
        (format!("{cluster}\nsuper.users=User:CN=node"), ""),
        (
            format!("{SCRAM}\nsuper.users=User:a"),
            "every client has full access",
        ),
        (
            format!("{SCRAM}\nssl.keystore.location=/a"),
            "no listener uses TLS",
        ),
        (
            format!("{SCRAM}\nlisteners=SASL_PLAINTEXT://a:1,PLAINTEXT://a:2"),
            "without logging in",
        ),
        (
            format!(
                "{SCRAM}\n{stores}\nlisteners=SASL_SSL://localhost:1\nssl.client.auth=required"
            ),
            "does not apply",
        ),
        (
            "listeners=SSL://a:1\nlistener.security.protocol.map=SSL:PLAINTEXT".into(),
            "despite its name",
        ),
    ] {
        let warnings = properties(&text, &[]).unwrap().warnings.join("\n");
        assert!(
            warnings.contains(word) && warnings.is_empty() == word.is_empty(),
            "{word}: {warnings}"
        );
    }
}

#[test]
fn variables_of_kafkas_image_configure_security() {
    let dir = TempDir::new().unwrap();
    let (jaas, secrets) = (dir.path().join("jaas.conf"), dir.path().join("secrets"));
    fs::write(&jaas, format!("KafkaServer {{ {PLAIN} user_a=b; }};")).unwrap();
    fs::write(&secrets, "key=hunter2").unwrap();
    let options = format!(
        "-Xmx1g -Djava.security.auth.login.config={}",
        jaas.display()
    );
    let key = format!("${{file:{}:key}}", secrets.display());
    let variables = [
        ("KAFKA_OPTS", &*options),
        ("KAFKA_LISTENERS", "SASL_PLAINTEXT://localhost:1"),
        (
            "KAFKA_LISTENER_NAME_SASL__PLAINTEXT_SASL_ENABLED_MECHANISMS",
            "PLAIN",
        ),
        ("KAFKA_DELEGATION_TOKEN_SECRET_KEY", &key),
        ("KAFKA_SSL_KEYSTORE_FILENAME", "unused.jks"),
    ];
    let read = |variables: &[(&str, &str)]| gather("a.properties", "", variables, Serve::default());
    let found = read(&variables).unwrap();
    assert_eq!(
        found.statics.configured("delegation.token.secret.key"),
        Some("hunter2")
    );
    assert!(found.warnings.is_empty() && !format!("{found:?}").contains("hunter2"));
    fs::remove_file(&jaas).unwrap();
    assert!(
        read(&variables)
            .unwrap_err()
            .contains("cannot read the JAAS file")
    );
    read(&variables[..1]).unwrap();
    let why = read(&[("KAFKA_LISTENERS", "SSL://a:1"), variables[4]]).unwrap_err();
    assert!(why.contains("/etc/kafka/secrets/unused.jks"), "{why}");
}

#[test]
fn line_of_a_broken_secret_is_not_shown() {
    let line = "MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQg";
    let why = properties(&format!("ssl.keystore.key=-----BEGIN\n{line}"), &[]).unwrap_err();
    assert!(why.contains("line 2") && !why.contains(line), "{why}");
}

#[test]
fn misspelled_security_variable_stops_the_start_or_causes_a_warning() {
    let with = |text, name| gather("a", text, &[(name, "required")], Serve::default());
    for name in [
        "KAFKA_LISTENER_NAME_SSL_CLIENT_AUTH",
        "OTTLA_SSL_CLIENTAUTH",
    ] {
        assert!(
            with(SCRAM, name).is_err_and(|it| it.contains(name)),
            "{name}"
        );
    }
    let name = "KAFKA_SSL_CLIENT_AUTHENTICATION";
    for (text, is_warned) in [(SCRAM, true), ("", false)] {
        let warnings = with(text, name).unwrap().warnings;
        assert_eq!(warnings.iter().any(|it| it.contains(name)), is_warned);
    }
}

#[test]
fn setting_that_protects_nothing_only_causes_a_warning() {
    for text in [
        "allow.everyone.if.no.acl.found=true",
        "ssl.endpoint.identification.algorithm=",
        "ssl.secure.random.implementation=SHA1PRNG",
    ] {
        let warnings = properties(text, &[]).unwrap().warnings.join("\n");
        assert!(warnings.contains("no effect"), "{text}: {warnings}");
    }
    let tls = format!("{}\nlisteners=SSL://localhost:1", stores());
    properties(
        &format!("{tls}\nssl.secure.random.implementation=SHA1PRNG"),
        &[],
    )
    .unwrap();
}

#[test]
fn variables_are_read_as_the_images_read_them() {
    let tls = format!("{}\nlisteners=SSL://localhost:1", stores());
    let read = |text: &str, name, value| gather("a", text, &[(name, value)], Serve::default());
    let rules = "ssl.principal.mapping.rules";
    for (name, value, key, expected) in [
        (
            "KAFKA_TLS_CLIENT_AUTH",
            "required",
            "ssl.client.auth",
            "required",
        ),
        (
            "KAFKA_TLS_SSL_CLIENT_AUTH",
            "required",
            "listener.name.ssl.ssl.client.auth",
            "required",
        ),
        (
            "KAFKA_SSL_PRINCIPAL_MAPPING_RULES",
            r"RULE:\\w/a/",
            rules,
            r"RULE:\w/a/",
        ),
        (
            "OTTLA_SSL_PRINCIPAL_MAPPING_RULES",
            r"RULE:\\w/a/",
            rules,
            r"RULE:\\w/a/",
        ),
    ] {
        let found = read(&tls, name, value).unwrap();
        assert_eq!(found.statics.configured(key), Some(expected), "{name}");
    }
    assert_eq!(
        read("", "KAFKA_TLS_CLIENT_AUTH", "required")
            .unwrap()
            .warnings,
        [""; 0]
    );
    let warnings = read(SCRAM, "KAFKA_CLIENT_USERS", "alice").unwrap().warnings;
    assert!(
        warnings[0].contains("ignored Bitnami's KAFKA_CLIENT_USERS"),
        "{warnings:?}"
    );
}

#[test]
fn bitnami_variable_neither_weakens_a_setting_nor_stops_a_start_for_nothing() {
    let (key, tls) = ("ssl.client.auth", "listeners=SSL://localhost:1");
    for (in_file, name, value, expected) in [
        ("required", "KAFKA_TLS_CLIENT_AUTH", "none", "required"),
        ("required", "KAFKA_TLS_CLIENT_AUTH", "requested", "required"),
        ("requested", "KAFKA_TLS_CLIENT_AUTH", "required", "required"),
        (
            "required",
            "KAFKA_TLS_OTHER_CLIENT_AUTH",
            "none",
            "required",
        ),
    ] {
        let text = format!("{}\n{tls}\n{key}={in_file}", stores());
        let found = gather("a", &text, &[(name, value)], Serve::default()).unwrap();
        assert_eq!(
            found.statics.configured(key),
            Some(expected),
            "{name}={value}"
        );
    }
}

#[test]
fn copy_of_dynamic_stores_for_another_host_does_not_stop_the_start() {
    let dir = TempDir::new().unwrap();
    let (now, year) = (SystemTime::now(), Duration::from_secs(365 * 86_400));
    let authority = Authority::generate("CA", now, year).unwrap();
    let path = |name: &str| dir.path().join(name).display().to_string();
    for host in ["localhost", "former"] {
        let issued = authority.issue("node", &[host], now, year).unwrap();
        fs::write(path(host), issued.keystore()).unwrap();
    }
    fs::write(path("ca"), authority.certificate()).unwrap();
    let copy = format!("listener.name.ssl.ssl.keystore.location={}", path("former"));
    fs::write(path(".ottla_dynamic_stores"), copy).unwrap();
    let text = format!(
        "{VOTERS}\nnode.id=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qk\nprocess.roles=broker,controller\n\
         listeners=SSL://localhost:1,CONTROLLER://localhost:2\ninter.broker.listener.name=SSL\n\
         controller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=SSL:SSL,CONTROLLER:SSL\n\
         ssl.keystore.location={}\nssl.truststore.location={}\nlog.dirs={}",
        path("localhost"),
        path("ca"),
        dir.path().display()
    );
    properties(&text, &[]).unwrap();
}
