//! Settings from flags, the environment and files, and the configuration that results.

use ottla_runtime::configuration::{Configuration, Data};
use ottla_server::arguments::Serve;
use ottla_server::settings::{ConfigFile, gather as settings_of};

/// Kafka's own sample for one node, settings only.
const KAFKAS: &str = "process.roles=broker,controller
node.id=1
controller.quorum.bootstrap.servers=localhost:9093
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
num.network.threads=3
num.io.threads=8
socket.send.buffer.bytes=102400
socket.receive.buffer.bytes=102400
socket.request.max.bytes=104857600
log.dirs=/tmp/kraft-combined-logs
num.partitions=1
num.recovery.threads.per.data.dir=1
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
log.retention.hours=168
log.segment.bytes=1073741824
log.retention.check.interval.ms=300000
";

pub fn gather(
    name: &str,
    text: &str,
    environment: &[(&str, &str)],
    flags: Serve,
) -> Result<Configuration, String> {
    let file = ConfigFile {
        name: name.into(),
        bytes: text.as_bytes().to_vec(),
    };
    let environment: Vec<(String, String)> = environment
        .iter()
        .map(|(name, value)| ((*name).into(), (*value).into()))
        .collect();
    let settings = settings_of(&flags, &environment, Some(&file)).map_err(|misuse| misuse.0)?;
    let configuration = Configuration::of(&settings).map_err(|misuse| misuse.0)?;
    ottla_server::logging::targets(configuration.log.as_ref()).map_err(|misuse| misuse.0)?;
    Ok(configuration)
}

pub fn properties(text: &str, overrides: &[&str]) -> Result<Configuration, String> {
    let overrides = overrides.iter().map(|pair| (*pair).to_owned()).collect();
    gather(
        "server.properties",
        text,
        &[],
        Serve {
            overrides,
            ..Serve::default()
        },
    )
}

fn refusal(text: &str, overrides: &[&str], needles: &[&str]) {
    let why = properties(text, overrides).unwrap_err();
    assert!(
        needles.iter().all(|needle| why.contains(needle)),
        "{text:?} {overrides:?}: {why}"
    );
}

#[test]
fn replication_factor_above_one_warns_on_a_single_node() {
    let key = "offsets.topic.replication.factor";
    let kafkas = KAFKAS.replace(&format!("{key}=1"), &format!("{key}=3"));
    let found = properties(&kafkas, &[]).unwrap();
    let said = format!("{key}=3 (server.properties line 17): __consumer_offsets");
    let about: Vec<&String> = found
        .warnings
        .iter()
        .filter(|warning| warning.contains("single broker"))
        .collect();
    assert!(about.len() == 1 && about[0].starts_with(&said), "{about:?}");
    assert!(about[0].ends_with("set it to 1"), "{about:?}");
    assert_eq!(found.statics.integer(key), 3, "it is what was said");
}

#[test]
fn replica_lag_limit_within_the_fetch_wait_warns() {
    let warns = |overrides: &[&str]| {
        let warnings = properties(KAFKAS, overrides).unwrap().warnings;
        warnings.iter().any(|it| it.contains("out of the ISR"))
    };
    assert!(warns(&["replica.lag.time.max.ms=300"]));
    assert!(warns(&["replica.fetch.wait.max.ms=30000"]));
    assert!(!warns(&["replica.lag.time.max.ms=1000"]));
}

#[test]
fn kafkas_single_node_file_starts_with_one_warning() {
    let found = properties(KAFKAS, &[]).unwrap();
    assert_eq!(found.node, 1);
    assert_eq!(
        found.data,
        Data::Directories(vec!["/tmp/kraft-combined-logs".into()])
    );
    assert_eq!(found.listeners.client.len(), 1);
    assert_eq!(found.listeners.controller.to_string(), "localhost:9093");
    assert_eq!(found.warnings.len(), 1, "{:?}", found.warnings);
    assert!(
        found.warnings[0].contains("num.recovery.threads.per.data.dir"),
        "{:?}",
        found.warnings
    );
    assert!(
        !found.warnings[0].contains("controller.quorum"),
        "{:?}",
        found.warnings
    );
}

#[test]
fn defaults_cause_no_warnings() {
    let settings = settings_of(&Serve::default(), &[], None).unwrap();
    let found = Configuration::of(&settings).unwrap();
    assert_eq!(found.data, Data::Directories(vec!["ottla-data".into()]));
    assert_eq!(found.warnings, Vec::<String>::new());
    assert_eq!(
        found.statics.configured("offsets.topic.replication.factor"),
        Some("1")
    );
    assert_eq!(found.statics.configured("node.id"), Some("1"));
    assert_eq!(found.statics.integer("group.initial.rebalance.delay.ms"), 0);
    assert!(!found.unprotected && found.metrics.is_none());
}

#[test]
fn invalid_value_reports_key_source_and_valid_values() {
    refusal(
        "\nnum.partitions=0",
        &[],
        &["num.partitions=0 (server.properties line 2): expected an integer from 1"],
    );
    refusal(
        "",
        &["log.flush.on.ack=maybe"],
        &["log.flush.on.ack=maybe (--override): expected true or false"],
    );
    refusal(
        "node.id=-3",
        &[],
        &["node.id=-3", "server.properties line 1"],
    );
    refusal(
        "in-memory=perhaps",
        &[],
        &["in-memory=perhaps (server.properties line 1): expected true or false"],
    );
    refusal("log=loud", &[], &["log=loud", "expected off, error"]);
    refusal("log=3", &[], &["log=3"]);
    refusal(
        "metrics=9100",
        &[],
        &["metrics=9100 (server.properties line 1): expected HOST:PORT"],
    );
    let why = gather("x", "", &[("OTTLA_NUM_PARTITIONS", "x")], Serve::default()).unwrap_err();
    assert!(
        why.starts_with("num.partitions=x (environment variable OTTLA_NUM_PARTITIONS): expected"),
        "{why}"
    );
    // All errors are reported together, one per line.
    let why = properties("num.partitions=0\nmin.insync.replicas=0", &[]).unwrap_err();
    assert_eq!(why.lines().count(), 2, "{why}");
}

#[test]
fn precedence_applies_between_synonyms() {
    let file =
        "log.retention.ms=1000\nlog.roll.ms=1000\nbroker.id=1\nlog.dirs=/a\nmetadata.log.dir=/a\n";
    let stronger = [
        "log.retention.hours=2",
        "log.roll.hours=3",
        "node.id=7",
        "log.dir=/b",
    ];
    let found = properties(file, &stronger).unwrap();
    assert_eq!(found.node, 7);
    assert_eq!(found.data, Data::Directories(vec!["/b".into()]));
    assert_eq!(found.statics.configured("log.retention.ms"), None);
    assert_eq!(found.statics.configured("log.retention.hours"), Some("2"));
    assert_eq!(found.statics.configured("log.roll.ms"), None);
    // An overridden value is validated too.
    refusal("log.retention.ms=x", &stronger, &["log.retention.ms=x"]);
}

#[test]
fn variables_of_kafkas_images_are_settings() {
    let variables = [
        ("KAFKA_NUM_PARTITIONS", "6"),
        ("KAFKA_CFG_AUTO_CREATE_TOPICS_ENABLE", "false"),
        ("KAFKA_LOG_DIRS", "/var/lib/kafka/data"),
        ("KAFKA_HEAP_OPTS", "-Xmx1g"),
        ("KAFKA_ZOOKEEPER_CONNECT", "zookeeper:2181"),
        ("KAFKA_MIN_INSYNC_REPLICAS", "5"),
        ("OTTLA_MIN_INSYNC_REPLICAS", "1"),
        ("CLUSTER_ID", "x"),
    ];
    let found = gather("x.toml", "num.partitions = 2", &variables, Serve::default()).unwrap();
    assert_eq!(found.statics.integer("num.partitions"), 6);
    assert_eq!(found.statics.configured("cluster.id"), Some("x"));
    assert!(!found.statics.is("auto.create.topics.enable"));
    assert_eq!(found.statics.integer("min.insync.replicas"), 1);
    assert_eq!(
        found.data,
        Data::Directories(vec!["/var/lib/kafka/data".into()])
    );
    assert_eq!(found.warnings.len(), 1, "{:?}", found.warnings);
    assert!(found.warnings[0].contains("zookeeper.connect"));
}

#[test]
fn removed_ottla_settings_are_ignored_with_a_warning() {
    for line in [
        "produce.batch.validation=strict",
        "log.verify.on.fetch=true",
        "http-avro-json=true",
    ] {
        let warnings = properties(line, &[]).unwrap().warnings;
        let advice = "(server.properties line 1), removed after Ottla 0.4.0: delete it";
        assert!(
            warnings.iter().any(|it| it.contains(advice)),
            "{warnings:?}"
        );
    }
}

#[test]
fn removed_kafka_settings_are_reported_with_advice() {
    let file = "broker.id=0\nzookeeper.connect=a:2181\nzookeeper.set.acl=true\ninter.broker.protocol.version=2.8\n";
    let found = properties(file, &[]).unwrap();
    assert_eq!(found.warnings.len(), 2, "{:?}", found.warnings);
    let keys = "zookeeper.connect (server.properties line 2), zookeeper.set.acl (server.properties line 3)";
    let zookeeper = found.warnings.iter().find(|it| it.contains(keys));
    assert!(
        zookeeper.is_some_and(|it| it.contains("removed in Kafka 4.0") && it.contains("delete")),
        "{:?}",
        found.warnings
    );
    refusal(
        "port=9093",
        &[],
        &["port (server.properties line 1) was removed in Kafka 3.0: use listeners="],
    );
}

#[test]
fn brokers_of_a_zookeeper_cluster_do_not_split_silently() {
    let dir = tempfile::TempDir::new().unwrap();
    let file = format!(
        "zookeeper.connect=a:2181\nlog.dirs={}",
        dir.path().display()
    );
    let is_warned = |overrides| {
        let warnings = properties(&file, overrides).unwrap().warnings;
        let is_it = |it: &String| it.contains("alone") && it.contains("controller.quorum.voters");
        warnings.iter().any(is_it)
    };
    assert!(is_warned(&["broker.id=1"]));
    assert!(!is_warned(&[
        "broker.id=2",
        "controller.quorum.voters=2@localhost:9093"
    ]));
    for setting in ["broker.id=2", "offsets.topic.replication.factor=3"] {
        refusal(
            &file,
            &[setting],
            &["separate cluster", "controller.quorum.voters"],
        );
    }
    // A node that has run before keeps starting.
    std::fs::create_dir(dir.path().join("__cluster_metadata-0")).unwrap();
    assert!(is_warned(&["broker.id=2"]));
}

#[test]
fn image_listens_on_the_advertised_listeners() {
    let bound = |advertised: &str, more: &[(&str, &str)]| {
        let mut variables = vec![
            ("KAFKA_ADVERTISED_LISTENERS", advertised),
            (
                "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP",
                "IN:PLAINTEXT,PLAINTEXT:PLAINTEXT",
            ),
        ];
        variables.extend(more);
        let image = include_str!("../../../deploy/image/ottla.toml");
        let found = gather("ottla.toml", image, &variables, Serve::default()).unwrap();
        let listeners = found.listeners.client.into_iter();
        let listeners = listeners.map(|it| format!("{}>{}", it.bind, it.advertised.unwrap()));
        listeners.collect::<Vec<_>>().join(" ")
    };
    let two = "IN://kafka:29092,PLAINTEXT://localhost:9092";
    assert_eq!(bound(two, &[]), ":29092>kafka:29092 :9092>localhost:9092");
    assert_eq!(bound("PLAINTEXT://kafka:9092", &[]), ":9092>kafka:9092");
    // The host's port 1 may be published as the container's port 1 or 9092.
    assert_eq!(bound("PLAINTEXT://host:1", &[]), ":1>host:1 :9092>host:1");
    let explicit = [("KAFKA_LISTENERS", "PLAINTEXT://:2")];
    assert_eq!(bound("PLAINTEXT://host:1", &explicit), ":2>host:1");
}

#[test]
fn properties_file_gets_kafkas_rebalance_delay() {
    let delay = |name: &str, text: &str| {
        let found = gather(name, text, &[], Serve::default()).unwrap();
        found.statics.integer("group.initial.rebalance.delay.ms")
    };
    assert_eq!(delay("server.properties", "num.partitions=1"), 3000);
    let said = "group.initial.rebalance.delay.ms=7";
    assert_eq!(delay("server.properties", said), 7);
    assert_eq!(delay("ottla.TOML", "num.partitions = 1"), 0);
}

#[test]
fn unknown_key_suggests_a_correction() {
    refusal(
        "log.retention.hour=1",
        &[],
        &[
            "log.retention.hour (server.properties line 1)",
            "did you mean log.retention.hours",
        ],
    );
    refusal("", &["data_dir=x"], &["did you mean data-dir"]);
    refusal(
        "",
        &["colour.of.the.sky=blue"],
        &["unknown setting colour.of.the.sky (--override)"],
    );
}

#[test]
fn zero_retention_is_rejected() {
    for key in ["ms", "minutes", "hours"] {
        let said = format!("log.retention.{key}=0");
        refusal("", &[&said], &[&said, "(--override)", "at least 1"]);
    }
    let longer = properties("log.retention.hours=0\nlog.retention.ms=-1", &[]);
    assert!(longer.is_ok(), "the finer unit holds: {longer:?}");
}

#[test]
fn unknown_environment_variable_only_warns() {
    let variables = [
        ("OTTLA_LOG_RETENTION_HOUR", "1"),
        ("OTTLA_TASTE", "sweet"),
        // The variables that Kubernetes sets for a service named ottla are not settings.
        ("OTTLA_SERVICE_HOST", "10.0.0.1"),
        ("OTTLA_SERVICE_PORT_KAFKA", "9092"),
        ("OTTLA_PORT", "tcp://10.0.0.1:9092"),
        ("OTTLA_PORT_9092_TCP_ADDR", "10.0.0.1"),
    ];
    let found = gather("x", "", &variables, Serve::default()).unwrap();
    assert_eq!(found.warnings.len(), 2);
    assert!(
        found.warnings[0].contains("did you mean log.retention.hours"),
        "{:?}",
        found.warnings
    );
}

#[test]
fn thread_counts_are_honored_reported_and_limited() {
    let found = properties(KAFKAS, &["num.io.threads=5"]).unwrap();
    assert_eq!((found.threads.network, found.threads.io), (3, 5));
    let found = properties("", &[]).unwrap();
    let reported = found.statics.integer("num.io.threads");
    assert_eq!(reported, found.threads.io.max(1) as i64);
    let error = properties("num.network.threads=100000", &[]).unwrap_err();
    assert!(
        error.contains("line 1): expected an integer from 1 to 256"),
        "{error}"
    );
}

#[test]
fn settings_without_effect_share_one_warning() {
    let found = properties(
        "metric.reporters=x\nlistener.name.plaintext.num.network.threads=5\nbackground.threads=2",
        &[],
    )
    .unwrap();
    assert_eq!(found.warnings.len(), 1);
    for key in [
        "metric.reporters",
        "listener.name.plaintext.num.network.threads",
        "background.threads",
    ] {
        assert!(found.warnings[0].contains(key), "{:?}", found.warnings);
    }
}

#[test]
fn memory_and_directories() {
    let memory = Serve {
        in_memory: true,
        ..Serve::default()
    };
    let found = gather("x.properties", "log.dirs=/a", &[], memory.clone()).unwrap();
    assert_eq!(found.data, Data::Memory);
    let both = Serve {
        data_dir: Some("d".into()),
        ..memory
    };
    assert!(
        gather("x.properties", "", &[], both)
            .unwrap_err()
            .contains("mutually exclusive")
    );
    let flag = Serve {
        data_dir: Some("d".into()),
        ..Serve::default()
    };
    let found = gather("x.toml", "in-memory = true", &[], flag).unwrap();
    assert_eq!(found.data, Data::Directories(vec!["d".into()]));
    assert_eq!(found.statics.configured("log.dirs"), Some("d"));
    let several = |text: &str| gather("x.properties", text, &[], Serve::default());
    let found = several("log.dirs=/a, /b").unwrap();
    assert_eq!(
        found.data,
        Data::Directories(vec!["/a".into(), "/b".into()])
    );
    let found = several("log.dirs=/a,/b\nmetadata.log.dir=/b").unwrap();
    assert_eq!(
        found.data,
        Data::Directories(vec!["/b".into(), "/a".into()])
    );
    refusal("log.dirs=/a,/b,/a", &[], &["log.dirs=/a,/b,/a", "twice"]);
    refusal(
        "log.dirs=/a\nmetadata.log.dir=/b",
        &[],
        &[
            "metadata.log.dir=/b",
            "one of the directories in log.dirs=/a",
        ],
    );
}

#[test]
fn roles_and_voters_use_kafkas_settings() {
    refusal(
        "process.roles=broker",
        &[],
        &["process.roles=broker", "broker,controller"],
    );
    let three = "controller.quorum.voters=1@a:1,2@b:1,3@c:1";
    refusal(
        &format!("node.id=4\n{three}"),
        &[],
        &["controller.quorum.voters", "node 4"],
    );
    refusal(
        "controller.quorum.voters=1@a:1,1@b:1",
        &[],
        &["controller.quorum.voters", "twice"],
    );
    let one_of_three = properties(three, &[]).unwrap();
    assert_eq!(one_of_three.quorum.settings.voters.len(), 3);
    let copies = one_of_three
        .statics
        .integer("offsets.topic.replication.factor");
    assert_eq!(copies, 3);
    refusal("node.id=1\nbroker.id=2", &[], &["broker.id=2", "node.id=1"]);
    assert_eq!(properties("broker.id=7", &[]).unwrap().node, 7);
}

#[test]
fn toml_file_accepts_flag_names_and_kafka_settings() {
    let text = "listen = [\"127.0.0.1:1\", \"127.0.0.1:2\"]\nmetrics = \"127.0.0.1:3\"\n[num]\npartitions = 4\n";
    let found = gather("ottla.toml", text, &[], Serve::default()).unwrap();
    assert_eq!(found.listeners.client.len(), 2);
    assert_eq!(found.metrics.unwrap().0.port, 3);
    assert_eq!(found.statics.integer("num.partitions"), 4);
}

#[test]
fn settings_with_an_effect_are_not_reported_as_ignored() {
    let text = "unclean.leader.election.enable=true\ninter.broker.listener.name=PLAINTEXT";
    assert_eq!(properties(text, &[]).unwrap().warnings, [""; 0]);
}

#[test]
fn toml_file_holds_the_log_level_beside_log_settings() {
    for text in [
        "log.level = \"info\"\nlog.retention.hours = 24",
        "[log]\nlevel = \"info\"\n[log.retention]\nhours = 24",
        "log-level = \"info\"\n[log.retention]\nhours = 24",
        "log = \"info\"\n\"log.retention.hours\" = 24",
    ] {
        let found = gather("ottla.toml", text, &[], Serve::default()).unwrap();
        assert_eq!(found.log.unwrap().value, "info", "{text}");
        assert_eq!(found.statics.integer("log.retention.hours"), 24, "{text}");
    }
}

#[test]
fn conflicting_toml_keys_are_rejected_with_the_remedy() {
    for (text, remedy) in [
        ("log = \"info\"\n[log.retention]\nhours = 24", "log.level"),
        ("log.retention.hours = 24\nlog = \"info\"", "log.level"),
        ("max.connections = 9\nmax.connections.per.ip = 3", "quote"),
        ("metrics = \":1\"\nmetrics.num.samples = 3", "quote"),
        (
            "num.partitions = 1\n\"num.partitions\" = 2",
            "already set on line 1",
        ),
    ] {
        let why = gather("ottla.toml", text, &[], Serve::default()).unwrap_err();
        assert!(
            why.starts_with("ottla.toml line 2") && why.contains(remedy),
            "{why}"
        );
    }
}

#[test]
fn tilde_means_the_home_directory_in_every_source() {
    let home = std::env::home_dir().unwrap();
    let (a, b) = (home.join("a"), home.join("b"));
    let text = "log.dirs=~/a, ~/b/\nmetadata.log.dir=~/b\ncordoned.log.dirs=~/a";
    let found = properties(text, &[]).unwrap();
    assert_eq!(found.data, Data::Directories(vec![b, a.clone()]));
    assert!(found.statics.cordons(a.to_str().unwrap()));
    let flag = Serve {
        data_dir: Some("~/a".into()),
        ..Serve::default()
    };
    for found in [
        gather("x.toml", "data-dir = \"~/a\"", &[], Serve::default()),
        gather("x.toml", "", &[("KAFKA_LOG_DIRS", "~/a")], Serve::default()),
        gather("x.toml", "", &[], flag),
    ] {
        assert_eq!(found.unwrap().data, Data::Directories(vec![a.clone()]));
    }
    refusal(
        "log.dirs=$HOME/a",
        &[],
        &["line 1", "variables are not expanded"],
    );
}

#[test]
fn directories_are_compared_as_paths() {
    refusal("log.dirs=/a,/a/", &[], &["listed twice"]);
    assert!(properties("log.dirs=/a,/b\nmetadata.log.dir=/b/", &[]).is_ok());
    let warnings = properties("metadata.log.dir=/b", &[]).unwrap().warnings;
    assert!(warnings[0].starts_with("ignored metadata.log.dir=/b"));
}
