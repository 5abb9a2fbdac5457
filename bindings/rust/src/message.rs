//! The records that the test helpers read.

use std::str::FromStr;

use bytes::Bytes;

use crate::error::Error;

/// The outcome of a record's transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordState {
    /// Its transaction committed, or it was written outside a transaction.
    Committed,
    /// Its transaction aborted. Only `read_uncommitted` consumers see it.
    Aborted,
    /// Its transaction is still open.
    Ongoing,
}

impl RecordState {
    /// The state's name in every language: `committed`, `aborted`, `ongoing`.
    pub fn name(self) -> &'static str {
        match self {
            RecordState::Committed => "committed",
            RecordState::Aborted => "aborted",
            RecordState::Ongoing => "ongoing",
        }
    }
}

impl FromStr for RecordState {
    type Err = Error;

    fn from_str(name: &str) -> Result<RecordState, Error> {
        let all = [Self::Committed, Self::Aborted, Self::Ongoing];
        all.into_iter().find(|it| it.name() == name).ok_or_else(|| {
            Error::invalid(format!(
                "state must be committed, aborted or ongoing, not {name:?}"
            ))
        })
    }
}

/// A stored record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The partition.
    pub partition: i32,
    /// The offset in it.
    pub offset: i64,
    /// Milliseconds since the epoch.
    pub timestamp: i64,
    /// The key. `None` differs from an empty key.
    pub key: Option<Bytes>,
    /// The value. `None` is a tombstone.
    pub value: Option<Bytes>,
    /// The headers, in the order sent. Invalid UTF-8 in a name is replaced with U+FFFD.
    pub headers: Vec<(String, Option<Bytes>)>,
    /// The outcome of its transaction.
    pub state: RecordState,
}

impl Record {
    /// The key as a string, or an empty string if it is null.
    pub fn key_text(&self) -> String {
        text(&self.key)
    }

    /// The value as a string, or an empty string if it is null.
    pub fn value_text(&self) -> String {
        text(&self.value)
    }
}

fn text(bytes: &Option<Bytes>) -> String {
    let bytes = bytes.as_deref().unwrap_or_default();
    String::from_utf8_lossy(bytes).into_owned()
}
