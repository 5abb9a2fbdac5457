//! The record that commits a sink's files. State topics store it, so it must stay readable.

use std::collections::BTreeMap;

use ottla_sql_iceberg::{Offsets, Position};
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::layout::Day;

const VERSION: u32 = 1;

/// The staged files of one transaction. The worker stores only the latest one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Commit {
    version: u32,
    pub(crate) owner: u64,
    pub(crate) sequence: u64,
    /// One file for each day.
    pub(crate) days: Vec<Day>,
    /// An Iceberg sink has this instead of an owner and days.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) table: Option<Box<Staged>>,
}

/// A change to an Iceberg table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Staged {
    pub table_uuid: String,
    pub spec_id: i32,
    /// The location of the list of the new data files.
    pub files: Option<String>,
    pub keys: Option<StagedKeys>,
    /// The table properties to set, with the new offsets.
    pub properties: BTreeMap<String, String>,
    /// The position from which the rows continue. Release 0.3.0 has recorded none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<Base>,
    /// Whether it removes all earlier rows.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub truncates: bool,
}

/// The part of a table's position that decides whether a commit applies to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Base {
    pub sequence: u64,
    pub offsets: Offsets,
}

impl Base {
    pub fn of(position: &Position) -> Base {
        Base {
            sequence: position.ledger.sequence,
            offsets: position.offsets.clone(),
        }
    }
}

/// A file with the keys whose earlier rows the commit deletes. Their positions are found only at
/// the publication, because a compaction can move them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StagedKeys {
    pub location: String,
    pub field_ids: Vec<i32>,
}

impl Commit {
    pub(crate) fn new(owner: u64, sequence: u64, days: Vec<Day>) -> Commit {
        Commit {
            version: VERSION,
            owner,
            sequence,
            days,
            table: None,
        }
    }

    pub(crate) fn of_table(sequence: u64, staged: Staged) -> Commit {
        Commit {
            table: Some(staged.into()),
            ..Commit::new(0, sequence, Vec::new())
        }
    }

    /// The value to store: JSON with about 6 bytes for each file.
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("strings and integers serialize")
    }

    /// Reads the result of [`Commit::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Commit, Error> {
        let why = match serde_json::from_slice::<Commit>(bytes) {
            Ok(commit) if commit.version == VERSION => return Ok(commit),
            Ok(commit) => format!("it has version {}", commit.version),
            Err(error) => error.to_string(),
        };
        Err(Error::Fatal(format!(
            "cannot read the sink's commit record ({why}): if a newer ottla-sql wrote it, upgrade \
             this worker"
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_1_stays_readable_and_later_versions_are_rejected() {
        let stored = r#"{"version":1,"owner":7,"sequence":3,"days":[null,20000]}"#;
        let commit = Commit::new(7, 3, vec![Day::of(None), Day::of(Some(1_728_000_000_000))]);
        assert_eq!(Commit::decode(stored.as_bytes()).unwrap(), commit);
        assert_eq!(commit.encode(), stored.as_bytes());
        let later = Commit::decode(stored.replacen('1', "2", 1).as_bytes());
        assert!(later.unwrap_err().to_string().contains("it has version 2"));
        assert!(Commit::decode(b"").is_err());
    }
}
