//! Broker settings that Kafka or Ottla has removed, with the release that removed each and what to do.

/// A removed setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Removed {
    /// When it was removed, for messages: "in Kafka 4.0".
    pub when: &'static str,
    /// The remedy, for messages.
    pub advice: &'static str,
    /// It set the address that clients connect to, so ignoring it would make the node unreachable.
    pub sets_address: bool,
}

const DELETE: &str = "delete it";

/// Key, release and remedy. A key that ends with a dot is a prefix.
const REMOVED: &[(&str, &str, &str)] = &[
    (
        "broker.id.generation.enable",
        "in Kafka 4.0",
        "set node.id on every node instead",
    ),
    (
        "control.plane.listener.name",
        "in Kafka 4.0",
        "use controller.listener.names instead",
    ),
    ("controlled.shutdown.max.retries", "in Kafka 4.0", DELETE),
    (
        "controlled.shutdown.retry.backoff.ms",
        "in Kafka 4.0",
        DELETE,
    ),
    ("controller.message.queue.size", "in Kafka 0.9", DELETE),
    (
        "delegation.token.master.key",
        "in Kafka 4.0",
        "it was renamed to delegation.token.secret.key",
    ),
    ("eligible.leader.replicas.enable", "in Kafka 4.0", DELETE),
    ("group.coordinator.new.enable", "in Kafka 4.0", DELETE),
    (
        "http-avro-json",
        "after Ottla 0.4.0",
        "delete it; the HTTP API always reads Avro's JSON encoding",
    ),
    (
        "inter.broker.protocol.version",
        "in Kafka 4.0",
        "delete it; the metadata.version feature replaces it",
    ),
    (
        "leader.imbalance.per.broker.percentage",
        "in Kafka 4.0",
        DELETE,
    ),
    (
        "log.message.downconversion.enable",
        "in Kafka 4.0",
        "delete it; records are never down-converted",
    ),
    (
        "log.message.format.version",
        "in Kafka 4.0",
        "delete it; only message format 2 is supported",
    ),
    (
        "log.message.timestamp.difference.max.ms",
        "in Kafka 4.0",
        "use log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms instead",
    ),
    (
        "log.verify.on.fetch",
        "after Ottla 0.4.0",
        "delete it; records from a file are always verified",
    ),
    (
        "offsets.commit.required.acks",
        "in Kafka 4.0",
        "delete it; offset commits always use acks=all",
    ),
    (
        "password.encoder.",
        "in Kafka 4.0",
        "delete it; ZooKeeper is not used",
    ),
    (
        "produce.batch.validation",
        "after Ottla 0.4.0",
        "delete it; every produced batch is validated",
    ),
    ("quota.consumer.default", "in Kafka 3.0", DELETE),
    ("quota.producer.default", "in Kafka 3.0", DELETE),
    (
        "replica.lag.max.messages",
        "in Kafka 0.9",
        "use replica.lag.time.max.ms instead",
    ),
    (
        "reserved.broker.max.id",
        "in Kafka 4.0",
        "set node.id on every node instead",
    ),
    (
        "zookeeper.",
        "in Kafka 4.0",
        "delete it; ZooKeeper is not used",
    ),
];

/// Address settings, all removed in Kafka 3.0.
const ADDRESSES: &[(&str, &str)] = &[
    (
        "advertised.host.name",
        "use advertised.listeners=PLAINTEXT://HOST:PORT",
    ),
    (
        "advertised.port",
        "use advertised.listeners=PLAINTEXT://HOST:PORT",
    ),
    ("host.name", "use listeners=PLAINTEXT://HOST:PORT"),
    ("port", "use listeners=PLAINTEXT://HOST:PORT"),
];

/// Looks up a broker setting that has been removed.
pub fn removed(name: &str) -> Option<Removed> {
    if let Some((_, advice)) = ADDRESSES.iter().find(|(key, _)| *key == name) {
        return Some(Removed {
            when: "in Kafka 3.0",
            advice,
            sets_address: true,
        });
    }
    let is_it = |key: &str| name == key || (key.ends_with('.') && name.starts_with(key));
    let (_, when, advice) = REMOVED.iter().find(|(key, ..)| is_it(key))?;
    Some(Removed {
        when,
        advice,
        sets_address: false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Scope, definitions, lookup};

    #[test]
    fn removed_settings_are_not_in_the_catalog() {
        for key in definitions(Scope::Broker) {
            assert_eq!(removed(key.name), None, "{}", key.name);
        }
        assert!(removed("zookeeper.connect").is_some_and(|gone| gone.when == "in Kafka 4.0"));
        assert!(removed("port").is_some_and(|gone| gone.sets_address));
        assert_eq!(removed("zookeeper"), None);
        // The keys that the remedies name must exist.
        for name in ["delegation.token.secret.key", "replica.lag.time.max.ms"] {
            assert!(lookup(Scope::Broker, name).is_some(), "{name}");
        }
    }
}
