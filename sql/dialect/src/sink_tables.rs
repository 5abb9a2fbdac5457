//! The columns that sinks have written to each Parquet table. The files outlive their sinks, and
//! readers expect one type for each column, so a table's columns can only grow.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};
use crate::relation::{Relation, WINDOW_END, WINDOW_START};
use crate::statement::Sink;
use crate::types::SqlType;

type Columns = BTreeMap<String, SqlType>;

/// The tables of all sinks that the catalog has ever had.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SinkTables(BTreeMap<String, Table>);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Table {
    columns: Columns,
    /// The topics that its rows have come from.
    topics: BTreeSet<String>,
}

/// The names of targets match in any case.
fn location(sink: &Sink) -> String {
    format!("{}/{}", sink.target.to_ascii_lowercase(), sink.table)
}

fn columns(output: &Relation) -> Columns {
    let selected = output.columns.iter();
    let mut columns: Columns = selected
        .map(|it| (it.name.clone(), it.sql_type.clone()))
        .collect();
    if output.window.is_some() {
        columns.extend([WINDOW_START, WINDOW_END].map(|it| (it.to_owned(), SqlType::BigInt)));
    }
    columns
}

/// Whether `new` differs from `old` at most in further fields.
fn only_adds_fields(old: &SqlType, new: &SqlType) -> bool {
    new.extends(old) && old.with_numbers_of(new) == *old
}

impl SinkTables {
    pub(crate) fn record(&mut self, sink: &Sink, output: &Relation, sources: &[Relation]) {
        let table = self.0.entry(location(sink)).or_default();
        for (name, new) in columns(output) {
            let known = table.columns.get(&name);
            if known.is_none_or(|it| !only_adds_fields(&new, it)) {
                table.columns.insert(name, new);
            }
        }
        let topics = sources.iter().map(|it| it.topic.clone());
        table.topics.extend(topics);
    }

    pub(crate) fn has_rows_of(&self, sink: &Sink, topic: &str) -> bool {
        let table = self.0.get(&location(sink));
        table.is_some_and(|it| it.topics.contains(topic))
    }

    /// A new sink needs all columns of its table. The replacement of `previous` needs only that
    /// sink's, because another sink may have added more.
    pub(crate) fn check(
        &self,
        previous: Option<(&Sink, &Relation)>,
        sink: &Sink,
        output: &Relation,
    ) -> Result<()> {
        let Some(table) = self.0.get(&location(sink)) else {
            return Ok(());
        };
        let own = previous.filter(|it| location(it.0) == location(sink));
        let own = own.map(|it| columns(it.1));
        let mut required = own.unwrap_or_else(|| table.columns.clone());
        let selected = columns(output);
        for (name, sql_type) in &table.columns {
            let is_name = |it: &String| it.eq_ignore_ascii_case(name);
            if selected.keys().any(is_name) && !required.keys().any(is_name) {
                required.insert(name.clone(), sql_type.clone());
            }
        }
        for (name, old) in &required {
            let problem = match selected.get(name) {
                Some(new) if only_adds_fields(old, new) => continue,
                Some(new) => format!("would write it as {new}"),
                None => "would omit it".to_owned(),
            };
            return Err(Error::new(format!(
                "the files of table {} in target {} have the column {name} of type {old}, and the \
                 sink {problem}; a table's columns can only grow, so select {name} with that \
                 type, or set another TABLE",
                sink.table, sink.target
            )));
        }
        Ok(())
    }
}
