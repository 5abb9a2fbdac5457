//! Maps the names of environment variables to setting keys.
//!
//! | variable | sets |
//! |---|---|
//! | `OTTLA_LISTEN`, `OTTLA_DATA_DIR` .. | what the flag of that name does |
//! | `OTTLA_NUM_PARTITIONS` | `num.partitions` |
//! | `KAFKA_NUM_PARTITIONS`, `KAFKA_CFG_NUM_PARTITIONS` | the same, as in the images of Kafka and of Bitnami |
//! | `CLUSTER_ID`, `KAFKA_KRAFT_CLUSTER_ID` | `cluster.id`, as in those images |
//!
//! Other `KAFKA_*` variables are ignored. Images and applications define many of them, such as
//! `KAFKA_HEAP_OPTS` and `KAFKA_BROKERS`.

use ottla_metadata::config::{Scope, lookup, nearest, removed};
use ottla_runtime::security;
use ottla_runtime::settings::OWN;

/// The names under which the images of Kafka and of Bitnami take the cluster id.
const CLUSTER_ID: [&str; 2] = ["CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];

/// Whether a variable may hold a setting.
pub fn is_ours(name: &str) -> bool {
    name.starts_with("OTTLA_") || name.starts_with("KAFKA_") || CLUSTER_ID.contains(&name)
}

/// The key that a variable sets.
pub fn key(name: &str) -> Option<String> {
    if CLUSTER_ID.contains(&name) {
        return Some("cluster.id".to_owned());
    }
    let ours = name.strip_prefix("OTTLA_");
    let rest = ours.or_else(|| name.strip_prefix("KAFKA_"))?;
    let rest = rest.to_ascii_lowercase();
    // Kubernetes sets these for a service named ottla or kafka.
    let kubernetes = ["port", "service_host", "service_port"];
    let begins = |word: &str| rest == word || rest.starts_with(&format!("{word}_"));
    if kubernetes.into_iter().any(begins) {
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
        name if OWN.contains(&name) => Some(own),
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
    let name = security::listener_key(key).unwrap_or(key);
    lookup(Scope::Broker, name).is_some()
        || removed(key).is_some()
        || security::asks(key, "")
        || (key.len() > SHORT && nearest(Scope::Broker, key).is_some())
}

/// Keys up to this length resemble too many others to be taken for misspellings.
const SHORT: usize = 10;

#[cfg(test)]
mod tests {
    use super::key;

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
            CREATE_TOPICS BASE_DIR VOLUME_DIR CONF_FILE MOUNTED_CONF_DIR DAEMON_USER LOG_DIR_NAME USER MODE";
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
        for name in ["HOME", "OTTLA_CONFIG", "OTTLA_PORT_9092_TCP"] {
            assert_eq!(key(name), None, "{name}");
        }
    }
}
