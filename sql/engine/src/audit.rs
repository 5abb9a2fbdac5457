//! Finds the keys that a query has of a table, and that the table no longer has. The query has
//! missed their tombstones.
//!
//! Every operator with a table as its input stores that table's keys, except a plain projection,
//! whose output has them.

use std::collections::{BTreeSet, HashSet};
use std::hash::{BuildHasher, RandomState};

use datafusion::arrow::array::{ArrayRef, AsArray, RecordBatch, new_null_array};
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::DFSchema;
use datafusion::logical_expr::{Expr, ExprSchemable};
use ottla_sql_dialect::{JoinKind, Kind, Relation, StreamingPlan};

use crate::codec::{Decoder, Keys, conform};
use crate::error::Result;
use crate::input::Source;
use crate::merge::key_columns;
use crate::rows::{Change, Rows, Tag};
use crate::shape::Shape;
use crate::store::FIRST_SLAB;

/// The most keys that one step deletes.
const STEP_KEYS: usize = 256;
/// The memory of a hash in its table, and of a missed key besides its bytes.
const HASH_BYTES: usize = 16;
const KEY_OVERHEAD: usize = 64;

/// The form in which a query has the keys of a table.
#[derive(Clone)]
pub(crate) struct Place {
    /// The first byte of their state entries, or `None` if only the output has them.
    prefix: Option<u8>,
    /// The parts of a key, as indexes into the table's schema.
    columns: Vec<usize>,
    /// The types of the parts, which a join may have widened.
    types: Vec<DataType>,
    /// Whether the only part is a struct, of which the state has just the fields.
    has_only_fields: bool,
}

/// The place of each source's keys, if it is a table and they can be decoded.
pub(crate) fn places(
    plan: &StreamingPlan,
    shape: &Shape,
    sources: &[Source],
) -> Vec<Option<Place>> {
    let place = |source: &Source| {
        let relation = &source.relation;
        let scan = plan
            .sources
            .iter()
            .position(|it| it.relation == *relation)?;
        if relation.kind != Kind::Table {
            return None;
        }
        let columns = Audit::key_columns(relation);
        let index = scan.saturating_sub(1);
        let Some(join) = shape.joins.get(index) else {
            let prefix = shape.aggregate.map(|_| FIRST_SLAB + 1);
            return Some(Place::own(prefix, relation, columns));
        };
        let side = scan.min(1);
        let prefix = Some(FIRST_SLAB + 2 + 2 * index as u8 + side as u8);
        if scan == 0 && plan.sources[1].join == Some(JoinKind::ForeignKey) {
            return Some(Place::own(prefix, relation, columns));
        }
        let schema = [&join.left, &join.right][side].schema();
        let keys = join.on.iter().map(|it| [&it.0, &it.1][side]);
        let place = Place::compared(prefix, keys.clone(), schema);
        let place = place.or_else(|| Place::compared_fields(prefix, keys, schema))?;
        let is_complete = columns.iter().all(|it| place.columns.contains(it));
        (is_complete && columns.len() == place.columns.len()).then_some(place)
    };
    sources.iter().map(place).collect()
}

impl Place {
    fn own(prefix: Option<u8>, relation: &Relation, columns: Vec<usize>) -> Place {
        let schema = relation.schema();
        let types = columns
            .iter()
            .map(|it| schema.field(*it).data_type().clone());
        Place {
            prefix,
            types: types.collect(),
            columns,
            has_only_fields: false,
        }
    }

    /// `None` unless each value that a join compares is a column, or a cast of one.
    fn compared<'a>(
        prefix: Option<u8>,
        keys: impl Iterator<Item = &'a Expr>,
        schema: &DFSchema,
    ) -> Option<Place> {
        let mut columns = Vec::new();
        let mut types = Vec::new();
        for key in keys {
            let column = match key {
                Expr::Cast(cast) => cast.expr.try_as_col(),
                other => other.try_as_col(),
            };
            columns.push(schema.maybe_index_of_column(column?)?);
            types.push(key.get_type(schema).ok()?);
        }
        Some(Place {
            prefix,
            columns,
            types,
            has_only_fields: false,
        })
    }

    /// `None` unless a join compares the fields of one column, as for the keys of change data
    /// capture. The planner has checked that they are all its fields, in their order.
    fn compared_fields<'a>(
        prefix: Option<u8>,
        keys: impl Iterator<Item = &'a Expr>,
        schema: &DFSchema,
    ) -> Option<Place> {
        let (mut columns, mut fields) = (Vec::new(), Vec::new());
        for key in keys {
            let uncast = match key {
                Expr::Cast(cast) => &cast.expr,
                other => other,
            };
            let Expr::ScalarFunction(get_field) = uncast else {
                return None;
            };
            let [Expr::Column(column), Expr::Literal(name, _)] = &get_field.args[..] else {
                return None;
            };
            // A key has one form of zero and of NaN, and the field of a struct has several.
            let data_type = key.get_type(schema).ok().filter(|it| !it.is_floating())?;
            columns.push(schema.maybe_index_of_column(column)?);
            fields.push(Field::new(name.try_as_str()??, data_type, true));
        }
        columns.dedup();
        (columns.len() == 1).then(|| Place {
            prefix,
            columns,
            types: vec![DataType::Struct(fields.into())],
            has_only_fields: true,
        })
    }

    fn encode(&self, rows: &RecordBatch, columns: &[usize]) -> Result<Keys> {
        let parts = columns.iter().zip(&self.types);
        let parts = parts.map(|(index, data_type)| conform(rows.column(*index), data_type));
        Keys::new(&parts.collect::<Result<Vec<_>>>()?, rows.num_rows())
    }
}

/// The comparison for one table. The caller adds all keys of the table, then the state topic or the
/// output, and then calls `Dataflow::delete_missed`.
pub struct Audit {
    pub(crate) source: usize,
    place: Place,
    /// The hashes of the table's keys. A collision keeps a deleted row, and never deletes another.
    present: HashSet<u64>,
    hasher: RandomState,
    missed: BTreeSet<Vec<u8>>,
    missed_bytes: usize,
}

impl Audit {
    pub(crate) fn new(source: usize, place: Place) -> Audit {
        Audit {
            source,
            place,
            present: HashSet::new(),
            hasher: RandomState::new(),
            missed: BTreeSet::new(),
            missed_bytes: 0,
        }
    }

    /// The columns that the rows of a table or of the output need, as indexes into their schema.
    pub fn key_columns(relation: &Relation) -> Vec<usize> {
        let source = Source {
            relation: relation.clone(),
            needed: Vec::new(),
        };
        key_columns(&source).collect()
    }

    /// Whether the query's keys are in its output, instead of its state topic.
    pub fn needs_output(&self) -> bool {
        self.place.prefix.is_none()
    }

    /// Adds keys that the table has.
    pub fn add_table_rows(&mut self, rows: &RecordBatch) -> Result<()> {
        let keys = self.place.encode(rows, &self.place.columns)?;
        for row in 0..rows.num_rows() {
            self.present.insert(self.hasher.hash_one(keys.key(row)));
        }
        Ok(())
    }

    /// Adds the next record of the state topic.
    pub fn add_state_entry(&mut self, key: &[u8], has_value: bool) {
        if let Some((prefix, key)) = key.split_first()
            && self.place.prefix == Some(*prefix)
        {
            match self.place.has_only_fields {
                // A struct that is not null has this byte before its fields.
                true => self.add(&[&[1], key].concat(), has_value),
                false => self.add(key, has_value),
            }
        }
    }

    /// Adds the next records of the output topic.
    pub fn add_output_rows(&mut self, output: &Relation, rows: &RecordBatch) -> Result<()> {
        let keys = self.place.encode(rows, &Audit::key_columns(output))?;
        let tombstones = rows.column(rows.num_columns() - 1).as_boolean();
        for row in 0..rows.num_rows() {
            self.add(keys.key(row), !tombstones.value(row));
        }
        Ok(())
    }

    fn add(&mut self, key: &[u8], has_value: bool) {
        if self.present.contains(&self.hasher.hash_one(key)) {
            return;
        }
        if has_value && self.missed.insert(key.to_vec()) {
            self.missed_bytes += KEY_OVERHEAD + key.len();
        } else if !has_value && self.missed.remove(key) {
            self.missed_bytes -= KEY_OVERHEAD + key.len();
        }
    }

    /// The number of keys that only the query has.
    pub fn missed(&self) -> usize {
        self.missed.len()
    }

    /// Its memory.
    pub fn bytes(&self) -> usize {
        HASH_BYTES * self.present.len() + self.missed_bytes
    }

    /// Removes some missed keys, and returns their deletions. `empty` has the source's columns.
    pub(crate) fn take_deletions(
        &mut self,
        source: &Source,
        empty: &Rows,
        time: i64,
    ) -> Result<Rows> {
        let count = self.missed.len().min(STEP_KEYS);
        let mut decoder = Decoder::new(&self.place.types);
        for key in std::iter::from_fn(|| self.missed.pop_first()).take(count) {
            decoder.read(&key)?;
        }
        let nulls = |it: &ArrayRef| new_null_array(it.data_type(), count);
        let mut columns: Vec<ArrayRef> = empty.columns.iter().map(nulls).collect();
        for (index, part) in self.place.columns.iter().zip(decoder.finish()?) {
            columns[*index] = conform(&part, columns[*index].data_type())?;
        }
        let keys: Vec<_> = key_columns(source).map(|it| columns[it].clone()).collect();
        let tag = Tag {
            tick: 0,
            change: Change::Delete,
            time,
            origin: None,
        };
        Ok(Rows {
            table_keys: Some(Keys::new(&keys, count)?),
            tags: vec![tag; count],
            columns,
        })
    }
}
