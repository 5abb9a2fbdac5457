//! Kafka's settings for brokers, topics, groups and client metrics: their types, defaults and
//! ranges, the precedence between layers, and what DescribeConfigs reports.
//!
//! Values arrive as strings, from the operator ([`StaticConfig`]) and from the metadata image
//! ([`Layers`]).
//!
//! Every value from an operator or a client passes [`Definition::check`] and is stored in the
//! form of [`Definition::normalize`]. Values already in a directory are kept as they are; an
//! invalid one falls through to the next layer.

mod check;
mod definition;
mod describe;
mod documentation;
mod group;
mod keys;
mod layers;
mod listener;
mod nearest;
mod overrides;
mod removed;
mod statics;
mod synonyms;
mod tiering;
mod topic;
mod validate;

pub use check::{BadValue, address_limits, check_address_limits};
pub use definition::{ConfigType, Definition, Importance, Preset, Scope, UpdateMode, Valid};
pub use describe::{
    ConfigEntry, Synonym, describe_broker, describe_client_metrics, describe_cluster,
    describe_group, describe_topic,
};
pub use group::GroupConfig;
pub use keys::{HIDDEN, broker_key, definitions, displayed, is_sensitive, lookup};
pub use layers::{ConfigSource, Layers, Resolved};
pub use listener::{ListenerLevel, ListenerSetting};
pub use nearest::nearest;
pub use ottla_formats::dead_letters;
pub use ottla_formats::manifest::RESTORE_SOURCE;
pub use ottla_formats::properties::{self, entries};
pub use ottla_formats::state_topics;
pub use overrides::{Override, overrides};
pub use removed::{Removed, removed};
pub use statics::{
    BadSetting, DEFAULT_MIN_ISR, DEFAULT_REPLICAS, REBALANCE_DELAY, SHIPPED, StaticConfig,
};
pub use synonyms::{Unit, broker_names, topic_synonyms};
pub use tiering::{RestoreSource, STORE_ID, StoreId, TieringConfig};
pub use topic::{TopicConfig, flush_on_ack, standby_source};
pub use validate::{
    BadConfig, check_broker, check_client_metrics, check_compaction_lag, check_group, check_topic,
    given, normalize,
};

#[cfg(test)]
mod tests;
