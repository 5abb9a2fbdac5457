//! The properties of a sink with `TABLE_FORMAT='ICEBERG'`. The catalog stores them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The properties of an Iceberg sink.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Iceberg {
    /// `PARTITIONED_BY`.
    pub partitioned_by: Option<String>,
    /// `TABLE_PROPERTIES`.
    pub properties: BTreeMap<String, String>,
    /// `ON_TYPE_CONFLICT='log'`: a record whose types the table cannot follow is a bad record.
    pub logs_conflicts: bool,
    /// Whether the worker extends the columns of the query's only source when its topic gets more.
    pub follows_schema: bool,
    /// Whether the query started with `RESET=true`, so that it may empty a table that is in use.
    pub resets: bool,
    /// The id of the only sink from which the query may take the table. Without `resets`, it keeps
    /// the rows, and continues from their offsets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub succeeds: Option<String>,
}
