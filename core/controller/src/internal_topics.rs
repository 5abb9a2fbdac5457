//! The topics that hold coordinator state, and the broker settings that they are created from.

use ottla_metadata::config::{DEFAULT_REPLICAS, StaticConfig};

use crate::NewTopic;

pub(crate) const OFFSETS_TOPIC: &str = "__consumer_offsets";
pub(crate) const OFFSETS_REPLICAS: &str = "offsets.topic.replication.factor";

const MIN_ISR: &str = "min.insync.replicas";

/// Asks the controller to choose the replication factor.
const AUTOMATIC: i16 = -1;

/// An internal topic and the broker settings that it is created from.
struct InternalTopic {
    name: &'static str,
    partitions: &'static str,
    replication_factor: &'static str,
    /// The setting for its `min.insync.replicas`, if it has one.
    min_isr: Option<&'static str>,
    /// In the order in which Kafka writes them.
    configs: &'static [(&'static str, Value)],
}

/// The value of a topic config.
enum Value {
    Fixed(&'static str),
    /// The value of this broker setting.
    Setting(&'static str),
}

const CONSUMER_OFFSETS: InternalTopic = InternalTopic {
    name: OFFSETS_TOPIC,
    partitions: "offsets.topic.num.partitions",
    replication_factor: OFFSETS_REPLICAS,
    min_isr: None,
    configs: &[
        ("compression.type", Value::Fixed("producer")),
        ("cleanup.policy", Value::Fixed("compact")),
        (
            "segment.bytes",
            Value::Setting("offsets.topic.segment.bytes"),
        ),
    ],
};

const TRANSACTION_MIN_ISR: &str = "transaction.state.log.min.isr";

const TRANSACTION_STATE: InternalTopic = InternalTopic {
    name: "__transaction_state",
    partitions: "transaction.state.log.num.partitions",
    replication_factor: "transaction.state.log.replication.factor",
    min_isr: Some(TRANSACTION_MIN_ISR),
    configs: &[
        ("compression.type", Value::Fixed("uncompressed")),
        ("cleanup.policy", Value::Fixed("compact")),
        (MIN_ISR, Value::Setting(TRANSACTION_MIN_ISR)),
        (
            "segment.bytes",
            Value::Setting("transaction.state.log.segment.bytes"),
        ),
        ("unclean.leader.election.enable", Value::Fixed("false")),
    ],
};

const SHARE_MIN_ISR: &str = "share.coordinator.state.topic.min.isr";

const SHARE_GROUP_STATE: InternalTopic = InternalTopic {
    name: "__share_group_state",
    partitions: "share.coordinator.state.topic.num.partitions",
    replication_factor: "share.coordinator.state.topic.replication.factor",
    min_isr: Some(SHARE_MIN_ISR),
    configs: &[
        ("compression.type", Value::Fixed("producer")),
        ("cleanup.policy", Value::Fixed("delete")),
        (MIN_ISR, Value::Setting(SHARE_MIN_ISR)),
        (
            "segment.bytes",
            Value::Setting("share.coordinator.state.topic.segment.bytes"),
        ),
        ("retention.ms", Value::Fixed("-1")),
        // Unlike in Kafka, `log.retention.bytes` must not delete state that is still needed.
        ("retention.bytes", Value::Fixed("-1")),
    ],
};

const TOPICS: [InternalTopic; 3] = [CONSUMER_OFFSETS, TRANSACTION_STATE, SHARE_GROUP_STATE];

/// The request that creates an internal topic, or `None` if `name` is not one. Pass settings that
/// are scaled with [`StaticConfig::for_cluster_size`].
pub fn internal_topic(name: &str, statics: &StaticConfig) -> Option<NewTopic> {
    let topic = find(name)?;
    let replicas = i16::try_from(statics.integer(topic.replication_factor)).unwrap_or(i16::MAX);
    // A broker's metadata may lag, so in a small cluster the controller counts the brokers.
    let automatic = statics.explicit(topic.replication_factor).is_none()
        && usize::try_from(replicas).is_ok_and(|it| it < DEFAULT_REPLICAS);
    let configs = topic.configs.iter().map(|(key, value)| {
        let value = match value {
            Value::Fixed(text) => (*text).to_owned(),
            Value::Setting(name) => statics.integer(name).to_string(),
        };
        ((*key).to_owned(), Some(value))
    });
    Some(NewTopic {
        name: name.to_owned(),
        partitions: i32::try_from(statics.integer(topic.partitions)).unwrap_or(i32::MAX),
        replication_factor: if automatic { AUTOMATIC } else { replicas },
        assignments: Vec::new(),
        configs: configs.collect(),
    })
}

/// The setting for the replication factor of an internal topic.
pub(crate) fn factor_setting(name: &str) -> Option<&'static str> {
    Some(find(name)?.replication_factor)
}

/// The setting for the `min.insync.replicas` of an internal topic, if it has one.
pub(crate) fn min_isr_setting(name: &str) -> Option<&'static str> {
    find(name)?.min_isr
}

fn find(name: &str) -> Option<InternalTopic> {
    TOPICS.into_iter().find(|topic| topic.name == name)
}
