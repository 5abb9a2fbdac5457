//! Controller limits.

use ottla_machine::Limit;

/// The record bytes of one decision that certainly fit in a metadata batch, which holds twice as
/// much. Larger decisions become a transaction, such as the elections after a node with 100,000
/// partitions is killed.
pub const BATCH_BYTES: Limit = Limit::new("bytes of a metadata batch", 4 << 20, 1);

/// Partitions that one request may create, as in Kafka. Their records must fit in one batch, and
/// the decision in one turn.
pub const PARTITIONS_PER_REQUEST: usize = 10_000;

/// Configs that one request may change, for the same reason. This is Kafka's limit on records.
pub const CONFIGS_PER_REQUEST: usize = 10_000;

/// Automatic leader elections per round, as in Kafka.
pub const ELECTIONS: usize = 1_000;

/// Producer ids in one lease, as in Kafka.
pub const PRODUCER_IDS: i64 = 1_000;

/// The maximum topic name length, which leaves space for the partition in a directory name.
pub const TOPIC_NAME: usize = 249;
