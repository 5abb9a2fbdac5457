//! Every setting of the client. The manual's table of settings is checked against this one.

use ottla_machine::quoted;

use crate::error::Error;

/// The definition of a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Setting {
    /// Kafka's name for it.
    pub name: &'static str,
    /// `all`, `producer` or `consumer`.
    pub role: &'static str,
    /// The default, which is empty if the setting is not set.
    pub default: &'static str,
    /// What it does.
    pub meaning: &'static str,
}

macro_rules! settings {
    ($($role:literal $name:literal $default:literal $meaning:literal)*) => {
        &[$(Setting { name: $name, role: $role, default: $default, meaning: $meaning }),*]
    };
}

/// All settings.
pub const SETTINGS: &[Setting] = settings! {
    "all" "bootstrap.servers" "" "Brokers to contact first, as `HOST:PORT,HOST:PORT`."
    "all" "client.id" "ottla" "The name in the brokers' logs and metrics."
    "all" "request.timeout.ms" "30000" "How long a broker may take to respond before the request is retried."
    "all" "default.api.timeout.ms" "60000" "The timeout of commits, transaction calls and admin calls, including retries."
    "all" "retry.backoff.ms" "10" "The delay before the first retry. It doubles with each further one."
    "all" "retry.backoff.max.ms" "1000" "The longest delay between retries."
    "all" "metadata.max.age.ms" "30000" "How often the client looks for new partitions and topics."
    "all" "topic.metadata.propagation.max.ms" "3000" "How long a topic may be unknown before the client reports that it does not exist."
    "all" "allow.auto.create.topics" "false" "Whether to ask the broker to create missing topics."
    "all" "buffer.memory" "33554432" "The budget for unacknowledged or prefetched records, in uncompressed bytes."
    "all" "security.protocol" "PLAINTEXT" "Only `PLAINTEXT` is supported."
    "producer" "acks" "all" "`all` or `1`. `0` is treated as `1`, so that every failure is reported."
    "producer" "enable.idempotence" "true" "Whether retries are stored once. It is off by default if `acks` is not `all`."
    "producer" "linger.ms" "5" "How long a batch waits for more records, unless the application waits for it."
    "producer" "batch.size" "262144" "The size of a full batch in uncompressed bytes. A batch that a topic rejects as too large is split."
    "producer" "max.request.size" "1048576" "The size limit of a record and of a request."
    "producer" "max.block.ms" "60000" "How long `send` waits for metadata or buffer space."
    "producer" "delivery.timeout.ms" "120000" "How long a record may take to be acknowledged, including retries."
    "producer" "retries" "2147483647" "The most retries of a batch. Prefer `delivery.timeout.ms`."
    "producer" "max.in.flight.requests.per.connection" "5" "Produce requests in flight per broker. Values above 5 are treated as 5."
    "producer" "compression.type" "none" "`none`, `gzip`, `snappy`, `lz4` or `zstd`."
    "producer" "compression.level" "" "The level for gzip (1 to 9) or zstd (up to 22)."
    "producer" "partitioner" "murmur2_random" "`murmur2_random` hashes keys as Java does, and `consistent_random` as librdkafka does."
    "producer" "transactional.id" "" "Enables transactions, and fences earlier producers with the same id."
    "producer" "transaction.timeout.ms" "60000" "The coordinator aborts a transaction that stays open for longer."
    "consumer" "group.id" "" "The consumer group, which shares partitions and stores offsets."
    "consumer" "group.instance.id" "" "Makes the member static: it keeps its partitions across a restart."
    "consumer" "group.protocol" "classic" "Only `classic` is supported."
    "consumer" "partition.assignment.strategy" "cooperative-sticky,range" "The assignors to offer, of `cooperative-sticky`, `range` and `roundrobin`."
    "consumer" "session.timeout.ms" "45000" "The coordinator removes a member that sends no heartbeat for this long."
    "consumer" "heartbeat.interval.ms" "1000" "The interval between heartbeats, which is also how soon a member notices a rebalance."
    "consumer" "max.poll.interval.ms" "300000" "The consumer leaves its group if the application takes no records for this long."
    "consumer" "max.poll.records" "500" "The most records in a batch."
    "consumer" "enable.auto.commit" "true" "Whether finished records are committed periodically, on revocation and on close."
    "consumer" "auto.commit.interval.ms" "5000" "The interval between automatic commits."
    "consumer" "auto.offset.reset" "" "`earliest`, `latest` or `none`. If it is not set, a new group starts at the earliest offset, and an offset out of range is an error."
    "consumer" "isolation.level" "read_committed" "`read_uncommitted` also returns the records of open and aborted transactions."
    "consumer" "fetch.min.bytes" "1" "The broker waits for this much data before it responds."
    "consumer" "fetch.max.wait.ms" "500" "The longest that the broker waits for `fetch.min.bytes`."
    "consumer" "fetch.max.bytes" "52428800" "The size limit of a fetch response. `buffer.memory` may lower it."
    "consumer" "max.partition.fetch.bytes" "1048576" "The size limit per partition in a fetch response. A larger batch is still fetched."
    "consumer" "check.crcs" "true" "Whether to verify the checksums of fetched batches."
    "consumer" "client.rack" "" "Lets the consumer fetch from a replica in this rack."
};

/// librdkafka's names for the same settings.
const ALIASES: &[(&str, &str)] = &[
    ("metadata.broker.list", "bootstrap.servers"),
    ("request.required.acks", "acks"),
    ("queue.buffering.max.ms", "linger.ms"),
    ("message.timeout.ms", "delivery.timeout.ms"),
    ("message.max.bytes", "max.request.size"),
    ("message.send.max.retries", "retries"),
    ("max.in.flight", "max.in.flight.requests.per.connection"),
    ("compression.codec", "compression.type"),
    ("fetch.wait.max.ms", "fetch.max.wait.ms"),
    ("fetch.message.max.bytes", "max.partition.fetch.bytes"),
];

/// Looks up a setting by its name or alias, in which `_` may stand for `.`.
pub(super) fn find(given: &str) -> Result<&'static Setting, Error> {
    let dotted = given.replace('_', ".");
    let alias = ALIASES.iter().find(|(alias, _)| *alias == dotted);
    let name = alias.map_or(&*dotted, |(_, name)| name);
    if let Some(setting) = SETTINGS.iter().find(|setting| setting.name == name) {
        return Ok(setting);
    }
    let start: String = name.chars().take(64).collect();
    let distances = SETTINGS
        .iter()
        .map(|it| (strsim::levenshtein(it.name, &start), it.name));
    let advice = match distances.min() {
        _ if matches!(name.split('.').next(), Some("ssl" | "sasl")) => {
            "this client does not support TLS or SASL yet".to_owned()
        }
        Some((..=3, closest)) => format!("did you mean {closest}?"),
        _ => "docs/client/settings.md lists all settings".to_owned(),
    };
    Err(Error::invalid(format!(
        "unknown setting {}: {advice}",
        quoted(given)
    )))
}
