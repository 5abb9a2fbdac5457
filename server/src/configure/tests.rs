//! Configures nodes in a temporary copy of the image's file system.

use std::fs;

use ottla_runtime::configuration::Data;
use tempfile::TempDir;

use super::*;
use crate::image::layout::DEFAULTS;

const SECURED: &str = "listeners=SASL_PLAINTEXT://:9192\n\
    sasl.enabled.mechanisms=SCRAM-SHA-512\n\
    sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512\n\
    security.inter.broker.protocol=SASL_PLAINTEXT\n";
const META: &str = "version=1\nnode.id=1\n";

struct Container {
    root: TempDir,
    mounts: String,
}

impl Container {
    fn new() -> Container {
        let defaults = include_str!("../../../deploy/image/ottla.toml");
        let container = Container {
            root: TempDir::new().unwrap(),
            mounts: "1 0 0:1 / / rw\n2 1 0:2 / /etc/hosts rw\n".to_owned(),
        };
        container
            .file(DEFAULTS, defaults)
            .file(files::OWN_FILE, defaults)
    }

    fn path(&self, path: &str) -> String {
        format!("{}{path}", self.root.path().display())
    }

    fn file(self, path: &str, text: &str) -> Container {
        let path = PathBuf::from(self.path(path));
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
        self
    }

    fn volume(mut self, path: &str) -> Container {
        fs::create_dir_all(self.path(path)).unwrap();
        self.mounts += &format!("3 1 0:3 / {} rw\n", path.replace(' ', "\\040"));
        self
    }

    /// In the values, ROOT stands for the container's root.
    fn start(&self, variables: &[(&str, &str)]) -> Result<Configuration, String> {
        let default = [(CONFIG, "ROOT/etc/ottla/ottla.toml")];
        let all = variables.iter().chain(&default);
        let all = all.map(|it| (it.0.to_owned(), it.1.replace("ROOT", &self.path(""))));
        let all = Vec::from_iter(all.rev().collect::<std::collections::BTreeMap<_, _>>());
        let layout = Layout::new(self.root.path().to_owned(), &self.mounts);
        let result = configure(&Serve::default(), &all, Some(&layout));
        result.map_err(|it| it.0.replace(&self.path(""), ""))
    }

    fn warnings(&self, variables: &[(&str, &str)]) -> String {
        let warnings = self.start(variables).unwrap().warnings;
        warnings.join("\n").replace(&self.path(""), "") + "\n"
    }

    fn assert_data_in(&self, dir: &str) {
        let expected = Data::Directories(vec![self.path(dir).into()]);
        assert_eq!(self.start(&[]).unwrap().data, expected);
    }
}

#[test]
fn mounted_properties_file_applies() {
    for file in [
        "/mnt/shared/config/server.properties",
        "/opt/kafka/config/kraft/server.properties",
        "/etc/kafka/kafka.properties",
        "/bitnami/kafka/config/server.properties",
        "/opt/bitnami/kafka/config/server.properties",
    ] {
        let node = Container::new().file(file, SECURED).start(&[]).unwrap();
        assert!(node.listeners.is_secured(), "{file}");
    }
    let moved = Container::new().file("/settings/server.properties", SECURED);
    let node = moved.start(&[(files::MOUNTED_DIR, "/settings")]).unwrap();
    assert!(node.listeners.is_secured());
}

#[test]
fn mounted_file_that_cannot_apply_is_reported() {
    let file = "/mnt/shared/config/server.properties";
    for other in ["/etc/kafka/server.properties", files::OWN_FILE] {
        let both = Container::new().file(file, SECURED).file(other, "#");
        let why = both.start(&[]).unwrap_err();
        assert!(
            why.starts_with(&format!("both {file} and {other}")),
            "{why}"
        );
    }
    // An engine creates a directory for a bind mount whose source is missing.
    let why = Container::new().volume(file).start(&[]).unwrap_err();
    assert!(why.starts_with(&format!("cannot read {file}")), "{why}");
    let named = Container::new().file(file, SECURED).file("/own.toml", "");
    let warnings = named.warnings(&[(CONFIG, "ROOT/own.toml")]);
    assert!(
        warnings.contains(&format!("names them: {file}\n")),
        "{warnings}"
    );
}

#[test]
fn variables_complete_a_mounted_file() {
    let file = "/mnt/shared/config/server.properties";
    let node = Container::new().file(file, "num.partitions=2").start(&[]);
    assert!(node.unwrap().listeners.client[0].bind.is_wildcard());
    let text = "advertised.listeners=A://a:1,B://b:2\ninter.broker.listener.name=B\n\
        listener.security.protocol.map=A:PLAINTEXT,B:PLAINTEXT";
    let container = Container::new().file(file, text);
    let node = container
        .start(&[("KAFKA_LISTENERS", "A://:3,B://:4")])
        .unwrap();
    let advertised = node.listeners.client[0].advertised.as_ref().unwrap();
    assert_eq!(advertised.to_string(), "a:1");
    assert_eq!(node.statics.text("inter.broker.listener.name"), Some("B"));
}

#[test]
fn default_directory_of_another_image_is_used_if_it_has_data_or_is_a_volume() {
    for (volume, dir) in [
        ("/var/lib/kafka/data", "/var/lib/kafka/data"),
        ("/var/lib/kafka", "/var/lib/kafka/data"),
        ("/bitnami", "/bitnami/kafka/data"),
        ("/tmp/kafka-logs", "/tmp/kafka-logs"),
    ] {
        Container::new().volume(volume).assert_data_in(dir);
        let formatted = Container::new().file(&format!("{dir}/meta.properties"), META);
        formatted
            .volume("/tmp/kraft-combined-logs")
            .assert_data_in(dir);
    }
    let scratch = Container::new().volume("/tmp").start(&[]).unwrap();
    assert_eq!(scratch.data, Data::Directories(vec!["ottla-data".into()]));
}

#[test]
fn empty_node_does_not_start_beside_data() {
    let elsewhere = [("KAFKA_LOG_DIRS", "ROOT/var/lib/kafka")];
    for (dir, variables) in [
        ("/kafka/kafka-logs-1", &[][..]),
        ("/my disk/a/b", &[]),
        ("/var/lib/ottla", &[]),
        ("/var/lib/ottla/ottla-data", &elsewhere),
        ("/var/lib/kafka/data", &elsewhere),
    ] {
        let container = Container::new().volume("/my disk");
        let container = container.file(&format!("{dir}/meta.properties"), META);
        let why = container.start(variables).unwrap_err();
        assert!(why.contains(&format!("KAFKA_LOG_DIRS={dir};")), "{why}");
        let expected = format!("starting empty, although {dir} has data");
        assert!(
            container
                .warnings(&[("OTTLA_DATA_DIR", "ROOT/new")])
                .contains(&expected)
        );
        let second = [("KAFKA_LOG_DIRS", "ROOT/new"), ("KAFKA_NODE_ID", "2")];
        assert!(container.warnings(&second).contains(&expected));
        assert!(container.start(&second[1..]).is_err() || dir == "/var/lib/kafka/data");
    }
    let two = Container::new()
        .file("/var/lib/kafka/data/meta.properties", META)
        .file("/bitnami/kafka/data/meta.properties", META);
    assert!(two.start(&[]).unwrap_err().contains("has a broker's data"));
}

#[test]
fn mounted_file_does_not_move_a_node_away_from_its_data() {
    const OLD: &str = "/var/lib/ottla/ottla-data";
    for other in ["/new/meta.properties", "/new/unrelated"] {
        let container = Container::new().file(other, META);
        let text = format!("node.id=0\nlog.dirs={}", container.path("/new"));
        let container = container
            .file("/mnt/shared/config/server.properties", &text)
            .file(&format!("{OLD}/meta.properties"), META);
        let why = container.start(&[]).unwrap_err();
        assert!(why.contains(&format!("KAFKA_LOG_DIRS={OLD};")), "{why}");
        assert!(why.ends_with("OTTLA_DATA_DIR=/new"), "{why}");
        let kept = container.warnings(&[("KAFKA_LOG_DIRS", &format!("ROOT{OLD}"))]);
        assert!(!kept.contains("is unused, because"), "{kept}");
        let moved = container.warnings(&[("OTTLA_DATA_DIR", "ROOT/new")]);
        assert!(moved.contains(OLD), "{moved}");
    }
}

#[test]
fn new_node_skips_a_tmpfs_and_warns_about_the_volume_that_it_takes() {
    let mut container = Container::new().volume("/var/lib/kafka");
    let warnings = container.warnings(&[]);
    assert!(warnings.contains("storing data in /var/lib/kafka/data"));
    container.mounts += "4 3 0:4 / /var/lib/kafka/data rw - tmpfs tmpfs rw\n";
    let node = container.start(&[]).unwrap();
    assert_eq!(node.data, Data::Directories(vec!["ottla-data".into()]));
}

#[test]
fn explicit_keystore_keeps_bitnamis_truststore_and_client_authentication() {
    let truststore = "/bitnami/kafka/config/certs/kafka.truststore.jks";
    let container = Container::new().file(truststore, "");
    let layout = Layout::new(container.root.path().to_owned(), &container.mounts);
    let variables = [
        ("KAFKA_CFG_LISTENERS", "SSL://:9093"),
        ("KAFKA_CFG_ADVERTISED_LISTENERS", "SSL://kafka:9093"),
        ("KAFKA_CFG_INTER_BROKER_LISTENER_NAME", "SSL"),
        ("KAFKA_CFG_SSL_KEYSTORE_LOCATION", "/own.p12"),
    ];
    let variables = variables.map(|it| (it.0.to_owned(), it.1.to_owned()));
    let mut settings = gather_with(&Serve::default(), &variables, None, |_| {}).unwrap();
    files::add_bitnami(&mut settings, &layout, &variables);
    assert_eq!(settings.value("ssl.client.auth"), Some("required"));
    assert_eq!(settings.value("ssl.keystore.type"), None);
    let location = settings.value("ssl.truststore.location");
    assert_eq!(location, Some(container.path(truststore).as_str()));
}

#[test]
fn variables_without_effect_are_named_without_their_values() {
    let warnings = Container::new().warnings(&[
        ("CONFLUENT_METRICS_ENABLE", "hunter2"),
        ("KAFKA_CFG_NO_SUCH_THING", "hunter2"),
        ("KAFKA_SASL_PASSWORD", "hunter2"),
        ("KAFKA_SSL_KEYSTORE_FILENAME", "hunter2"),
        ("KAFKA_NUM_PARTITIONS", "2"),
        ("OTTLA_NUM_PARTITIONS", "3"),
        ("KAFKA_LOG_RETENTION_HOURS", "1"),
        ("KAFKA_SERVICE_HOST", "kafka"),
        ("KAFKA_ZOOKEEPER_CONNECT", "zookeeper:2181"),
    ]);
    let expected = "them: CONFLUENT_METRICS_ENABLE, KAFKA_CFG_NO_SUCH_THING, KAFKA_NUM_PARTITIONS, \
        KAFKA_SASL_PASSWORD, KAFKA_SSL_KEYSTORE_FILENAME\n";
    assert!(
        warnings.contains(expected) && !warnings.contains("hunter2"),
        "{warnings}"
    );
}

#[test]
fn files_and_volumes_that_nothing_names_are_reported() {
    let container = Container::new()
        .file("/docker-entrypoint-initdb.d/topics.sh", "")
        .file("/mnt/shared/config/log4j2.yaml", "")
        .file("/secrets/count", "2")
        .volume("/secrets")
        .volume("/credentials")
        .volume("/var/lib/kafka/data");
    let warnings = container.warnings(&[
        ("KAFKA_LOG_DIRS", "ROOT/tmp/logs"),
        ("KAFKA_NUM_PARTITIONS", "${directory:ROOT/secrets:count}"),
        ("AWS_SHARED_CREDENTIALS_FILE", "ROOT/credentials/aws"),
    ]);
    let expected = "them: /docker-entrypoint-initdb.d/topics.sh, /mnt/shared/config/log4j2.yaml, \
        /var/lib/kafka/data\n";
    assert!(warnings.contains(expected), "{warnings}");
    assert!(warnings.contains("/tmp/logs is in no volume"), "{warnings}");
}
