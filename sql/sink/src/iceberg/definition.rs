//! The parts of an Iceberg sink that outlive its owners.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::arrow::datatypes::Fields;
use ottla_sql_iceberg::{Table, TextField};

use super::columns::TableLayout;
use super::spelling::{self, Reread};
use crate::commit::Commit;
use crate::error::Error;
use crate::targets::Targets;

/// An Iceberg sink.
#[derive(Clone)]
pub struct Definition {
    /// The property `TARGET`.
    pub target: String,
    /// The property `TABLE`.
    pub table: String,
    /// The query's id, a hyphen, and the state topic's id.
    pub id: String,
    /// The columns and the partitioning.
    pub layout: TableLayout,
    /// Whether the sink may empty a table that has rows or another sink.
    pub resets: bool,
    /// The id of the only sink from which it may take the table, with or without its rows.
    pub succeeds: Option<String>,
    /// Whether the user accepts that the table may lack rows.
    pub skips_gaps: bool,
    /// The id of each input topic.
    pub topic_ids: BTreeMap<String, String>,
    /// The most memory for the index of keys.
    pub max_index_bytes: usize,
    /// All that `verify` needs to compute the rows again.
    pub query: serde_json::Value,
    /// `None` if the query cannot compute a row again from its record.
    pub reread: Option<Arc<Reread>>,
    /// Shows the progress of long work.
    pub report: fn(&str),
}

impl Definition {
    /// Gives the table the query's columns, and returns the notes for a user.
    pub(super) fn adapt(&self, table: &mut Table) -> Result<Vec<String>, Error> {
        let restore = |rows, written: &Fields, fields: &[TextField]| match &self.reread {
            Some(reread) => spelling::restore(&**reread, rows, written, fields),
            None => Ok(rows),
        };
        Ok(self.layout.table.adapt(table, &restore, self.report)?)
    }

    /// Loads the table. It creates a missing one, unless the sink has committed before.
    pub fn load(&self, targets: &Targets, last: Option<&Commit>) -> Result<Table, Error> {
        let catalog = targets.catalog(&self.target)?;
        let table = match (Table::load(catalog, &self.table)?, last) {
            (Some(table), _) => table,
            (None, None) => self.layout.table.create(catalog, &self.table)?,
            (None, Some(_)) => {
                return Err(Error::Fatal(format!(
                    "table {} has disappeared from target {}: restore it or its name, or start a \
                     new one WITH (RESET=true)",
                    self.table, self.target
                )));
            }
        };
        let is_own = |commit: &Commit| {
            commit
                .table
                .as_ref()
                .is_some_and(|it| it.table_uuid == table.uuid())
        };
        if !last.is_none_or(is_own) {
            return Err(Error::Fatal(format!(
                "table {} is not the one that the sink has written: restore that one, or discard \
                 this one's rows WITH (RESET=true)",
                self.table
            )));
        }
        Ok(table)
    }
}
