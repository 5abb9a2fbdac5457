//! Records in a table which queries have turned its input into rows.
//!
//! A snapshot's position names the file of the latest [`Era`], which names the one before it. Those
//! files are in `_ottla`, which Spark's removal of orphans skips. Other engines may delete them, so
//! the sink never depends on them, and the history starts after a missing one.

use std::collections::BTreeSet;

use ottla_sql_iceberg::{Error, Offsets, Position, Result, Table};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The part of the input that one definition of a query has processed.
#[derive(Serialize, Deserialize)]
pub struct Era {
    /// See [`super::Definition::query`].
    pub query: Value,
    /// The end of the previous era.
    pub start: Offsets,
    /// At least the number of rows that the table had at that point.
    #[serde(default)]
    pub earlier_rows: u64,
    previous: Option<String>,
}

impl Era {
    /// The eras up to a position, the oldest first.
    pub fn all(table: &Table, position: &Position) -> Result<Vec<Era>> {
        let mut eras = Vec::new();
        let mut visited = BTreeSet::new();
        let mut next = position.history.clone();
        while let Some(location) = next.filter(|it| visited.insert(it.clone()))
            && let Some(era) = Era::read(table, &location)?
        {
            next = era.previous.clone();
            eras.push(era);
        }
        eras.reverse();
        Ok(eras)
    }

    /// The era of a position, unless its file is lost.
    pub fn latest(table: &Table, position: &Position) -> Result<Option<Era>> {
        let location = position.history.as_ref();
        location.map_or(Ok(None), |it| Era::read(table, it))
    }

    fn read(table: &Table, location: &str) -> Result<Option<Era>> {
        match table.storage().read(location) {
            Err(Error::Corrupt(_)) => Ok(None),
            bytes => Ok(serde_json::from_slice(&bytes?).ok()),
        }
    }

    /// Stores an era that starts at a position, and returns its location.
    pub(super) fn start(table: &Table, position: &Position, query: Value) -> Result<String> {
        let era = Era {
            query,
            start: position.offsets.clone(),
            earlier_rows: table.total_records().unwrap_or(0),
            previous: position.history.clone(),
        };
        let location = table.new_location("_ottla", "json")?;
        table
            .storage()
            .write(&location, json!(era).to_string().into())?;
        Ok(location)
    }
}
