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
pub(super) struct Emission {
    pub(super) slot: Slot,
    /// True for the result, or a tombstone if that fails `HAVING`. False for the tombstone of the
    /// last emitted row.
    pub(super) exists: bool,
    /// The group's value, if it may change again before the emission.
    pub(super) version: Option<Box<[u8]>>,
}

impl Emission {
    fn value<'a>(&'a self, slab: &'a Slab) -> &'a [u8] {
        self.version.as_deref().unwrap_or(slab.value(self.slot))
    }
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
        let emission = |exists| Emission {
            slot,
            exists,
            version: None,
        };
        if shown != HIDDEN && (!exists || shown != self.window(slab, slot).1) {
            emissions.push(emission(false));
        }
        if exists {
            emissions.push(emission(true));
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
            let values = emissions
                .iter()
                .map(|it| it.exists.then(|| it.value(&groups.slab)));
            let values: Vec<_> = values.collect();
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
                let slot = emission.slot;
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
            let slot = emission.slot;
            let ((start, end), value) = (self.window(slab, slot), emission.value(slab));
            let (change, end) = match emission.exists {
                true => (Change::Insert, end),
                false => (Change::Delete, read_i64(value, SHOWN)),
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
