//! Makes a sink the owner of its table, and finds the position from which it continues.
//!
//! | The table's sink | The new sink |
//! |---|---|
//! | is the same query with a lost state, or the one that the query succeeds | keeps the rows, if it is stateless |
//! | is any other, and the query has `RESET=true` | removes the rows, before its first commit |
//! | is missing, and the table is empty | starts at the first record |
//!
//! Each change of the owner moves the table's branch, so no commit of the former owner follows it.

use ottla_sql_iceberg::{Change, Ledger, LiveFile, Position, Properties, Table};

use super::definition::Definition;
use super::witness::{Witness, position_of};
use crate::error::Error;

/// The id of the query of a sink. A query that has lost its state topic has another sink.
pub fn query_of(sink: &str) -> &str {
    sink.split_once('-').map_or(sink, |(query, _)| query)
}

/// Returns whether the table had another owner.
pub(super) fn claim(
    definition: &Definition,
    table: &mut Table,
    has_committed: bool,
) -> Result<bool, Error> {
    let Ledger {
        sink: owner,
        sequence,
    } = table.ledger()?;
    if owner == definition.id {
        return Ok(false);
    }
    let name = &definition.table;
    let is_same_query = query_of(&owner) == query_of(&definition.id);
    let is_predecessor = definition.succeeds.as_ref() == Some(&owner);
    // A query has only one reset, and only for the rows that its user has seen.
    let resets = definition.resets
        && !has_committed
        && !is_same_query
        && (is_predecessor || definition.succeeds.is_none());
    if resets || owner.is_empty() && !has_committed && LiveFile::all(table)?.is_empty() {
        definition
            .layout
            .table
            .claim(table, &definition.id, resets)?;
        return Ok(true);
    }
    let continues = is_same_query || is_predecessor && !definition.resets && !owner.is_empty();
    if continues && definition.layout.is_stateless {
        let ledger = Ledger {
            sink: definition.id.clone(),
            sequence: sequence + 1,
        };
        let position = Position {
            ledger,
            ..recover(definition, table)?
        };
        Change::to(&position).commit(table)?;
        return Ok(true);
    }
    Err(Error::Fatal(match has_committed {
        true => format!("another sink has taken over table {name}: drop this one"),
        false => format!(
            "another sink or engine has written table {name}: set another TABLE, or discard its \
             rows WITH (RESET=true)"
        ),
    }))
}

/// The position of a table that has a sink. Afterwards, its metadata alone shows that position.
pub(super) fn recover(definition: &Definition, table: &mut Table) -> Result<Position, Error> {
    let latest = table.latest_position()?;
    let position = match position_of(table)? {
        Some(position) => position,
        None if definition.skips_gaps => latest.clone(),
        None => {
            return Err(Error::Fatal(format!(
                "table {} may lack rows, because it was rolled back, or because another engine has \
                 expired all of the sink's snapshots and deleted its last row: make a snapshot of \
                 the sink current, or accept the table as it is with RESUME name SKIP GAPS",
                definition.table
            )));
        }
    };
    if position == latest {
        table.anchor()?;
    }
    Ok(position)
}

/// Declares that a table's rows have the input up to a position, and also sets `properties`. The
/// position's sink stands for the rows' writer, and a query can then succeed it.
pub fn take_over(
    table: &mut Table,
    position: &Position,
    properties: Properties,
) -> Result<(), Error> {
    let mut change = Change::to(position);
    change.properties.extend(properties);
    change.properties.extend([Witness::default().to_property()]);
    Ok(change.commit(table)?)
}
