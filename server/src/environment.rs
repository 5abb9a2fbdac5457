//! Maps the names of environment variables to setting keys.
//!
//! | variable | sets |
//! |---|---|
//! | `OTTLA_LISTEN`, `OTTLA_DATA_DIR` .. | what the flag of that name does |
//! | `OTTLA_NUM_PARTITIONS` | `num.partitions` |
//! | `KAFKA_NUM_PARTITIONS`, `KAFKA_CFG_NUM_PARTITIONS` | the same, as in the images of Kafka and of Bitnami |
//! | `CLUSTER_ID`, `KAFKA_KRAFT_CLUSTER_ID` | `cluster.id`, as in those images |
//! | `KAFKA_SSL_KEYSTORE_FILENAME`, `KAFKA_SSL_KEY_CREDENTIALS` .. | a store or a password in `/etc/kafka/secrets` |
//! | `KAFKA_CREATE_TOPICS` | no key; the node creates these topics |
//! | `KAFKA_OPTS` | the JAAS file, from `-Djava.security.auth.login.config=` |
//!
//! Other `KAFKA_*` variables are ignored, with a warning only in Ottla's image. Images and
//! applications define many of them, such as `KAFKA_HEAP_OPTS` and `KAFKA_BROKERS`. The variables of
//! the other commands, such as `OTTLA_BOOTSTRAP`, set nothing either.

use ottla_metadata::config::{Scope, broker_key, nearest, removed};
use ottla_runtime::settings::OWN;
use ottla_runtime::{providers, security};

/// The names under which the images of Kafka and of Bitnami take the cluster id.
const CLUSTER_ID: [&str; 2] = ["CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];

/// The directory in which Kafka's image expects stores and files of passwords.
const SECRETS: &str = "/etc/kafka/secrets";

/// The setting and its value for a variable that names a file in `SECRETS`.
pub fn secret_file(name: &str, file: &str) -> Option<(&'static str, String)> {
    let (path, content) = (
        format!("{SECRETS}/{file}"),
        format!("${{directory:{SECRETS}:{file}}}"),
    );
    let setting = match name {
        "KAFKA_SSL_KEYSTORE_FILENAME" => ("ssl.keystore.location", path),
        "KAFKA_SSL_TRUSTSTORE_FILENAME" => ("ssl.truststore.location", path),
        "KAFKA_SSL_KEY_CREDENTIALS" => ("ssl.key.password", content),
        "KAFKA_SSL_KEYSTORE_CREDENTIALS" => ("ssl.keystore.password", content),
        "KAFKA_SSL_TRUSTSTORE_CREDENTIALS" => ("ssl.truststore.password", content),
        _ => return None,
    };
    (!file.is_empty()).then_some(setting)
}

/// The JAAS file that the JVM options in `KAFKA_OPTS` name. As in Java, the last one applies.
pub fn jaas_file(options: &str) -> Option<&str> {
    let quotes = ['"', '\''];
    let options = options.split_whitespace().rev();
    let mut options = options.map(|option| option.trim_matches(quotes));
    let file = options.find_map(|it| it.strip_prefix("-Djava.security.auth.login.config="))?;
    // Java accepts a second equals sign and a file URL.
    let file = file.trim_start_matches('=').trim_matches(quotes);
    Some(file.strip_prefix("file:").unwrap_or(file))
}

/// Whether a variable may hold a setting.
pub fn is_ours(name: &str) -> bool {
    name.starts_with("OTTLA_") || name.starts_with("KAFKA_") || CLUSTER_ID.contains(&name)
}

/// Whether Kubernetes sets this variable for a service named ottla or kafka.
pub(crate) fn is_of_a_service(name: &str) -> bool {
    let rest = name
        .strip_prefix("OTTLA_")
        .or_else(|| name.strip_prefix("KAFKA_"));
    let rest = rest.unwrap_or_default().to_ascii_lowercase();
    let begins = |word: &str| rest == word || rest.starts_with(&format!("{word}_"));
    ["port", "service_host", "service_port"]
        .into_iter()
        .any(begins)
}

/// The key that a variable sets.
pub fn key(name: &str) -> Option<String> {
    if CLUSTER_ID.contains(&name) {
        return Some("cluster.id".to_owned());
    }
    if secret_file(name, "any").is_some() || ottla_cli::VARIABLES.contains(&name) {
        return None;
    }
    // These belong to other commands, and may have credentials.
    let others = ["OTTLA_SQL_", "OTTLA_STORE_OPTIONS", "OTTLA_CATALOG_OPTIONS"];
    if others.iter().any(|it| name.starts_with(it)) {
        return None;
    }
    let ours = name.strip_prefix("OTTLA_");
    let rest = ours.or_else(|| name.strip_prefix("KAFKA_"))?;
    let rest = rest.to_ascii_lowercase();
    if is_of_a_service(name) {
        return None;
    }
    if ours.is_none() {
        let key = dotted(rest.strip_prefix("cfg_").unwrap_or(&rest));
        return is_kafkas(&key).then_some(key);
    }
    let own = rest.replace('_', "-");
    match own.as_str() {
        // This names the file, which has been read already.
        "config" => None,
        name if OWN.contains(&name) || removed(name).is_some() => Some(own),
        _ => Some(dotted(&rest)),
    }
}

/// The convention of Kafka's images: `_` is a dot, `__` is `_`, `___` is `-`.
fn dotted(name: &str) -> String {
    name.replace("___", "-")
        .replace("__", "\0")
        .replace('_', ".")
        .replace('\0', "_")
}

/// Whether this is a Kafka setting. A likely misspelling counts too, so that it causes a warning.
fn is_kafkas(key: &str) -> bool {
    broker_key(key).is_some()
        || key.starts_with(providers::PREFIX)
        || removed(key).is_some()
        || security::asks(key, "")
        || security::resembles(key)
        || (key.len() > SHORT && nearest(Scope::Broker, key).is_some())
}

/// Keys up to this length resemble too many others to be taken for misspellings.
const SHORT: usize = 10;

#[cfg(test)]
mod tests {
    use super::{jaas_file, key};

    #[test]
    fn jaas_file_is_found_among_jvm_options() {
        let option = "-Djava.security.auth.login.config";
        assert_eq!(jaas_file("-Xmx1g -Dother=/a"), None);
        for options in [
            format!("-Xmx1g {option}=/etc/jaas.conf -Dother=/a"),
            format!("{option}=/first\n\"{option}=/etc/jaas.conf\""),
            format!("{option}==file:/etc/jaas.conf"),
        ] {
            assert_eq!(jaas_file(&options), Some("/etc/jaas.conf"), "{options}");
        }
    }

    #[test]
    fn variables_of_sql_workers_set_nothing() {
        for variable in ["OTTLA_SQL_SERVICE_HOST", "OTTLA_STORE_OPTIONS_LAKE"] {
            assert_eq!(key(variable), None, "{variable}");
        }
    }

    #[test]
    fn underscores_are_dots_as_in_kafkas_images() {
        for (variable, sets) in [
            ("OTTLA_LOG_RETENTION_MS", "log.retention.ms"),
            ("OTTLA_LOG", "log"),
            ("OTTLA_DATA_DIR", "data-dir"),
            ("OTTLA_LISTENER_NAME_A__B_C___D", "listener.name.a_b.c-d"),
            ("KAFKA_LOG_DIRS", "log.dirs"),
            ("KAFKA_CFG_LOG_DIRS", "log.dirs"),
            ("KAFKA_NUM_PARTITION", "num.partition"),
            ("KAFKA_ZOOKEEPER_CONNECT", "zookeeper.connect"),
            ("KAFKA_SUPER_USERS", "super.users"),
            (
                "KAFKA_LISTENER_NAME_SASL__SSL_SCRAM___SHA___256_SASL_JAAS_CONFIG",
                "listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config",
            ),
            ("KAFKA_CONFIG_PROVIDERS_A_CLASS", "config.providers.a.class"),
            ("CLUSTER_ID", "cluster.id"),
            ("KAFKA_CLUSTER_ID", "cluster.id"),
            ("KAFKA_KRAFT_CLUSTER_ID", "cluster.id"),
        ] {
            assert_eq!(key(variable).as_deref(), Some(sets), "{variable}");
        }
    }

    #[test]
    fn what_images_and_applications_call_kafka_is_left_alone() {
        let images = "VERSION HEAP_OPTS HOME OPTS LOG4J_OPTS JMX_OPTS JMX_PORT JMX_HOSTNAME JVM_PERFORMANCE_OPTS GC_LOG_OPTS \
            LOG4J_ROOT_LOGLEVEL LOG4J_LOGGERS TOOLS_LOG4J_LOGLEVEL LOG4J_CMD_OPTS DEBUG ENABLE_KRAFT \
            BASE_DIR VOLUME_DIR CONF_FILE MOUNTED_CONF_DIR DAEMON_USER LOG_DIR_NAME USER MODE";
        let applications = "BROKERS BROKER BROKER_URL URL HOST BOOTSTRAP_SERVERS TOPIC TOPICS GROUP_ID CLIENT_ID USERNAME PASSWORD \
            CLUSTERS_0_NAME BROKERCONNECT REST_URL SCHEMA_REGISTRY_URL CONSUMER_GROUP AUTO_OFFSET_RESET LISTEN METRICS LOG";
        let kubernetes =
            "PORT PORT_9092_TCP PORT_9092_TCP_ADDR SERVICE_HOST SERVICE_PORT SERVICE_PORT_CLIENT";
        for name in [images, applications, kubernetes]
            .join(" ")
            .split_whitespace()
        {
            assert_eq!(key(&format!("KAFKA_{name}")), None, "KAFKA_{name}");
        }
        for name in [
            "HOME",
            "OTTLA_CONFIG",
            "OTTLA_PROFILE",
            "OTTLA_PORT_9092_TCP",
        ] {
            assert_eq!(key(name), None, "{name}");
        }
    }
}
