//! The log levels of a node (KIP-412). The owner filters the log, so it declares the loggers and
//! applies each change. Nothing here is stored or replicated.

use std::collections::BTreeMap;

/// The logger whose level applies to all loggers that have none of their own.
pub const ROOT_LOGGER: &str = "root";

/// Log4j's levels, from the most verbose. Kafka accepts all but `OFF`.
pub(crate) const LEVELS: [&str; 7] = ["TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL", "OFF"];

/// Each logger's own level, by Kafka's name for it. `None` follows [`ROOT_LOGGER`].
pub type LogLevels = BTreeMap<String, Option<String>>;

/// A node's loggers. It has none unless the owner declares them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Loggers {
    pub levels: LogLevels,
    /// Whether the owner has not received `levels` yet.
    pub is_changed: bool,
}

impl Loggers {
    /// The name of each logger, and the level that applies to it.
    pub fn effective(&self) -> impl Iterator<Item = (&String, Option<&String>)> {
        let root = self.levels.get(ROOT_LOGGER).and_then(Option::as_ref);
        let levels = self.levels.iter();
        levels.map(move |(name, level)| (name, level.as_ref().or(root)))
    }
}
