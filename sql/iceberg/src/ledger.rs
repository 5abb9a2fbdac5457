//! The sink that writes a table, and the number of its commits. Table properties hold this, so it
//! does not go back with a rollback, unlike the position of a snapshot.
//!
//! Each file of a sink is named after the sink's next publication. That publication moves the
//! table's branch, so no commit that was planned before it can succeed after it. From then on, a
//! file that no snapshot lists is garbage, however long its writer was frozen.

use crate::error::{Error, Result};
use crate::format::Properties;

const SINK: &str = "ottla.sink";
const SEQUENCE: &str = "ottla.sequence";

/// A table's record of its sink.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ledger {
    /// The id of the sink. It is empty if no sink has claimed the table.
    pub sink: String,
    /// The number of the sink's last publication, or 0.
    pub sequence: u64,
}

impl Ledger {
    pub(crate) fn of(properties: &Properties) -> Result<Ledger> {
        let Some(sink) = properties.get(SINK) else {
            return Ok(Ledger::default());
        };
        let sequence = properties.get(SEQUENCE).and_then(|it| it.parse().ok());
        let invalid = || {
            Error::Corrupt(format!(
                "the table property {SEQUENCE} is missing or invalid"
            ))
        };
        Ok(Ledger {
            sink: sink.clone(),
            sequence: sequence.ok_or_else(invalid)?,
        })
    }

    /// The table properties that store this.
    pub fn to_properties(&self) -> Properties {
        Properties::from([
            (SINK.to_owned(), self.sink.clone()),
            (SEQUENCE.to_owned(), self.sequence.to_string()),
        ])
    }

    fn prefix(&self) -> String {
        format!("{:016x}-", xxhash_rust::xxh3::xxh3_64(self.sink.as_bytes()))
    }

    pub(crate) fn new_file_name(&self, extension: &str) -> String {
        let unique = uuid::Uuid::new_v4().simple();
        format!(
            "{}{:08}-{unique}.{extension}",
            self.prefix(),
            self.sequence + 1
        )
    }

    /// For a file of this sink, whether a commit can still add it.
    pub(crate) fn is_pending(&self, name: &str) -> Option<bool> {
        let (sequence, _) = name.strip_prefix(&self.prefix())?.split_once('-')?;
        Some(self.sequence < sequence.parse().ok()?)
    }
}
