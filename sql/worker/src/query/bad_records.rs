//! The records of the error topic. Users read them, so their fields must not change.

use ottla_sql_engine::{BadRow, Cause, Source};
use serde::Serialize;

/// A reason may quote a large value.
const REASON_BYTES: usize = 1000;

/// A row that a query could not process or write. The result of an aggregate has no position.
#[derive(Debug, Serialize)]
pub(super) struct BadRecord {
    query: String,
    topic: Option<String>,
    partition: Option<i32>,
    offset: Option<i64>,
    cause: &'static str,
    reason: String,
    /// For an Iceberg sink, the members with the record's bytes.
    #[serde(flatten)]
    pub content: Option<serde_json::Value>,
}

impl BadRecord {
    pub fn new(query: &str, sources: &[Source], row: BadRow) -> BadRecord {
        let (position, mut reason) = (row.position, row.reason);
        if REASON_BYTES < reason.len() {
            reason.truncate(reason.floor_char_boundary(REASON_BYTES));
            reason.push_str("...");
        }
        BadRecord {
            query: query.to_owned(),
            topic: position.map(|it| sources[it.id.source].relation.topic.clone()),
            partition: position.map(|it| it.id.partition),
            offset: position.map(|it| it.offset),
            cause: row.cause.name(),
            reason,
            content: None,
        }
    }

    pub fn is_gap(&self) -> bool {
        self.cause == Cause::Gap.name()
    }

    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("strings and integers serialize")
    }

    /// The position and the reason, for a status.
    pub fn summary(&self) -> String {
        match (&self.topic, self.partition, self.offset) {
            (Some(topic), Some(partition), Some(offset)) => {
                format!("{topic}-{partition} at offset {offset}: {}", self.reason)
            }
            _ => self.reason.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_reason_is_truncated_between_characters() {
        let row = BadRow {
            position: None,
            cause: Cause::Failed,
            reason: "€".repeat(1 << 20),
        };
        let summary = BadRecord::new("Q", &[], row).summary();
        assert_eq!(summary, "€".repeat(REASON_BYTES / 3) + "...");
    }
}
