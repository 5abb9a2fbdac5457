//! Turns groups into output rows: it evaluates the functions, `HAVING` and the `SELECT` list. A
//! group remembers whether the output has its row, so a tombstone follows only a row.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, Int64Array};
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::arrow::util::display::array_value_to_string;

use super::functions::{HIDDEN, SHOWN, TIME};
use super::groups::Groups;
use crate::codec::{Decoder, Keys, read_i64, write_i64};
use crate::error::Result;
use crate::output::{Cause, Output};
use crate::rows::{Change, Rows, Tag};
use crate::stateless::{Filter, Select};
use crate::store::{Slab, Slot};

/// The most rows in an output batch.
const BATCH_ROWS: usize = 8192;

/// The way to find the end of a group's window.
#[derive(Clone, Copy)]
pub(super) enum Bounds {
    None,
    Size(i64),
    Session,
}

/// A row to emit for a group.
#[derive(Clone, Copy)]
pub(super) enum Emission {
    /// The current result, or a tombstone if that fails `HAVING`.
    Current(Slot),
    /// The tombstone of the last emitted row.
    Tombstone(Slot),
}

pub(super) struct Results {
    pub(super) key_types: Vec<DataType>,
    pub(super) bounds: Bounds,
    pub(super) having: Option<Filter>,
    pub(super) select: Select,
    pub(super) schema: SchemaRef,
}

impl Results {
    /// The start and end of a group's window. Both are zero without a window.
    fn window(&self, slab: &Slab, slot: Slot) -> (i64, i64) {
        let start = || read_i64(slab.key(slot), slab.key(slot).len() - 8);
        match self.bounds {
            Bounds::None => (0, 0),
            Bounds::Size(size_ms) => (start(), start().saturating_add(size_ms)),
            Bounds::Session => (start(), read_i64(slab.value(slot), TIME)),
        }
    }

    /// Adds the emissions of a changed or deleted group. A session that has grown needs a tombstone
    /// too, because its end is part of its key.
    pub(super) fn plan(
        &self,
        slab: &Slab,
        slot: Slot,
        exists: bool,
        emissions: &mut Vec<Emission>,
    ) {
        let shown = read_i64(slab.value(slot), SHOWN);
        if shown != HIDDEN && (!exists || shown != self.window(slab, slot).1) {
            emissions.push(Emission::Tombstone(slot));
        }
        if exists {
            emissions.push(Emission::Current(slot));
        }
    }

    pub(super) fn emit(
        &self,
        groups: &mut Groups,
        emissions: &[Emission],
        output: &mut Output,
    ) -> Result<()> {
        for emissions in emissions.chunks(BATCH_ROWS) {
            let mut failures = Vec::new();
            let mut rows = self.keys(&groups.slab, emissions)?;
            let keys = rows.columns.clone();
            let value = |it: &Emission| match it {
                Emission::Current(slot) => Some(groups.slab.value(*slot)),
                Emission::Tombstone(_) => None,
            };
            let values: Vec<_> = emissions.iter().map(value).collect();
            rows.columns
                .extend(groups.functions.evaluate(&values, &mut failures)?);
            if !self.select.values.keeps_failed_rows() {
                failures.iter().for_each(|it| rows.exclude(it.0));
            }
            if let Some(having) = &self.having {
                having.apply(&mut rows, &mut failures)?;
            }
            self.select.apply(&mut rows, &mut failures)?;
            for (row, reason) in failures {
                let reason = format!("{reason} (in the result of {})", self.describe(&keys, row)?);
                output
                    .bad_rows
                    .push(rows.tags[row].bad_row(Cause::Failed, reason));
            }
            for (tag, emission) in rows.tags.iter_mut().zip(emissions) {
                let (Emission::Current(slot) | Emission::Tombstone(slot)) = *emission;
                let end = self.window(&groups.slab, slot).1;
                let value = groups.slab.value_mut(slot);
                if tag.change == Change::Delete && read_i64(value, SHOWN) == HIDDEN {
                    tag.change = Change::Skip;
                }
                write_i64(
                    value,
                    SHOWN,
                    if tag.change == Change::Insert {
                        end
                    } else {
                        HIDDEN
                    },
                );
            }
            output.push(rows.into_batch(&self.schema)?);
        }
        Ok(())
    }

    /// Rows with the keys and the bounds of the window.
    fn keys(&self, slab: &Slab, emissions: &[Emission]) -> Result<Rows> {
        let mut keys = Decoder::new(&self.key_types);
        let (mut tags, mut starts, mut ends) = (Vec::new(), Vec::new(), Vec::new());
        for emission in emissions {
            let (Emission::Current(slot) | Emission::Tombstone(slot)) = *emission;
            let ((start, end), value) = (self.window(slab, slot), slab.value(slot));
            let (change, end) = match emission {
                Emission::Current(_) => (Change::Insert, end),
                Emission::Tombstone(_) => (Change::Delete, read_i64(value, SHOWN)),
            };
            // A tombstone has the time of the session that it deletes, which may have grown since.
            let time = match self.bounds {
                Bounds::Session => end,
                _ => read_i64(value, TIME),
            };
            keys.read(slab.key(slot))?;
            tags.push(Tag {
                tick: 0,
                change,
                time,
                origin: None,
            });
            starts.push(start);
            ends.push(end);
        }
        let mut columns = keys.finish()?;
        if !matches!(self.bounds, Bounds::None) {
            columns.extend([starts, ends].map(|it| Arc::new(Int64Array::from(it)) as ArrayRef));
        }
        // These rows are the changes of a table, but no operator reads their keys.
        Ok(Rows {
            columns,
            tags,
            table_keys: Some(Keys::default()),
        })
    }

    fn describe(&self, columns: &[ArrayRef], row: usize) -> Result<String> {
        let values = columns.iter().map(|it| array_value_to_string(it, row));
        let values = values.collect::<Result<Vec<_>, _>>()?;
        let (keys, bounds) = values.split_at(self.key_types.len());
        let group = format!("the group [{}]", keys.join(", "));
        Ok(match bounds {
            [start, end] => format!("{group} in the window from {start} to {end}"),
            _ => group,
        })
    }
}
