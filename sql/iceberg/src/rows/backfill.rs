//! Iceberg reads a field that a file lacks as null, and cannot change most types in place. This
//! module computes the values that old rows have in such a field:
//!
//! 1. Its own value, if the row has one.
//! 2. The converted value of a field that it has replaced.
//! 3. Its default, if the file has none of those fields.

use std::collections::{BTreeMap, BTreeSet};

use datafusion::arrow::array::{
    Array, ArrayRef, BooleanArray, RecordBatch, StructArray, UInt32Array, new_null_array,
};
use datafusion::arrow::compute::kernels::{nullif::nullif, zip::zip};
use datafusion::arrow::compute::{and, is_not_null, is_null, take};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Fields, SchemaRef};
use datafusion::arrow::error::{ArrowError, Result as ArrowResult};

use super::conversion::{Match, conform, conform_array, field_id};
use crate::error::{Error, Result};
use crate::format::{Bindings, Predecessors};

/// Converts the values of the named field to a type with the same structure as the given one. Those
/// that do not fit become null, and the second result is the reason for the first of them.
pub type Cast = fn(&str, &ArrayRef, &DataType) -> (ArrayRef, Option<String>);

/// Improves converted rows, in the table's schema, with what only their writer knows. It also gets
/// the writer's columns with the ids of their places, and the fields that have become strings.
pub type Restore<'a> =
    dyn Fn(RecordBatch, &Fields, &[TextField]) -> Result<RecordBatch> + Sync + 'a;

/// A field of the table in which a conversion makes strings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TextField {
    /// The index of the column that is or contains the field.
    pub column: usize,
    /// The field's id.
    pub id: i32,
    /// Whether its former type has a floating-point number, which rounds a record's digits.
    pub was_float: bool,
}

/// A writer's rules for the rows that precede a change of its fields.
#[derive(Clone, Debug)]
pub struct Backfill {
    /// The conversion to a field's new type.
    pub cast: Cast,
    /// The one value of a new field in those rows, by its dotted path.
    pub defaults: BTreeMap<String, ArrayRef>,
    /// A row in which all of these columns are null, such as a tombstone, gets no default. It is
    /// empty if the table has no such rows.
    pub value_columns: Vec<String>,
}

/// A [`Backfill`] for the fields of one table, by their ids.
#[derive(Clone)]
pub(crate) struct Conversion {
    cast: Cast,
    predecessors: Predecessors,
    /// The writer's fields, with their dotted paths.
    written: BTreeMap<i32, (String, FieldRef)>,
    /// Each has the id of its parent.
    defaults: BTreeMap<i32, (i32, ArrayRef)>,
    value_columns: BTreeSet<i32>,
    /// Whether a value that does not fit is an error. Otherwise it becomes null.
    is_strict: bool,
}

/// The fields of a struct, or of the structs in a list or a map.
fn members(of: &DataType) -> Option<&Fields> {
    match of {
        DataType::Struct(fields) => Some(fields),
        DataType::List(element) => members(element.data_type()),
        DataType::Map(entries, _) => members(members(entries.data_type())?[1].data_type()),
        _ => None,
    }
}

/// Passes the path, the parent's id, the id and each field that has an id to `take`.
fn visit(
    fields: &Fields,
    prefix: &str,
    parent: i32,
    take: &mut dyn FnMut(&str, i32, i32, &FieldRef),
) {
    for field in fields {
        if let Some(id) = field_id(field) {
            let path = format!("{prefix}{}", field.name());
            take(&path, parent, id, field);
            if let Some(members) = members(field.data_type()) {
                visit(members, &(path + "."), id, take);
            }
        }
    }
}

/// The ids of some columns, of the fields in them, and of the root.
fn ids(columns: &Fields) -> BTreeSet<i32> {
    let mut ids = BTreeSet::from([Bindings::ROOT]);
    visit(columns, "", Bindings::ROOT, &mut |_, _, id, _| {
        ids.insert(id);
    });
    ids
}

fn contains(of: &DataType, is_wanted: fn(&DataType) -> bool) -> bool {
    match of {
        DataType::Struct(fields) => fields.iter().any(|it| contains(it.data_type(), is_wanted)),
        DataType::List(inner) | DataType::Map(inner, _) => contains(inner.data_type(), is_wanted),
        other => is_wanted(other),
    }
}

impl Conversion {
    /// For the rows of files. `written` has the writer's columns, with the ids of their places.
    pub fn of_files(rules: &Backfill, written: &Fields, predecessors: Predecessors) -> Conversion {
        let mut conversion = Conversion {
            is_strict: true,
            ..Conversion::lenient(rules.cast, predecessors)
        };
        visit(written, "", Bindings::ROOT, &mut |path, parent, id, it| {
            conversion.written.insert(id, (path.to_owned(), it.clone()));
            if let Some(value) = rules.defaults.get(path) {
                conversion.defaults.insert(id, (parent, value.clone()));
            }
            if parent == Bindings::ROOT && rules.value_columns.contains(it.name()) {
                conversion.value_columns.insert(id);
                let predecessors = conversion.predecessors.of_field(id);
                conversion.value_columns.extend(predecessors);
            }
        });
        conversion
    }

    /// Only converts types. A value that does not fit may be in a row that an update has replaced.
    pub fn lenient(cast: Cast, predecessors: Predecessors) -> Conversion {
        Conversion {
            cast,
            predecessors,
            written: BTreeMap::new(),
            defaults: BTreeMap::new(),
            value_columns: BTreeSet::new(),
            is_strict: false,
        }
    }

    /// Whether a field with a greater id has a default.
    pub fn has_default_after(&self, id: i32) -> bool {
        self.defaults.keys().any(|it| id < *it)
    }

    /// Whether a field can get a value that its file does not have under its id.
    pub fn fills(&self, id: i32) -> bool {
        self.defaults.contains_key(&id) || !self.predecessors.of_field(id).is_empty()
    }

    /// Whether a file with these columns lacks a field that has a default or a predecessor there.
    pub fn lacks_field(&self, columns: &Fields) -> bool {
        let ids = ids(columns);
        let mut successors = ids.iter().filter_map(|it| self.predecessors.successor(*it));
        let mut defaults = self.defaults.iter();
        successors.any(|it| !ids.contains(&it))
            || defaults.any(|(id, (parent, _))| ids.contains(parent) && !ids.contains(id))
    }

    /// The fields of the table that get strings from the replaced fields in `source`, by column.
    pub fn text_fields(&self, table: &Fields, source: &Fields) -> Vec<TextField> {
        let mut has_float = BTreeMap::new();
        visit(source, "", Bindings::ROOT, &mut |_, _, id, it| {
            has_float.insert(id, contains(it.data_type(), DataType::is_floating));
        });
        let mut found = Vec::new();
        for (column, field) in table.iter().enumerate() {
            let fields = Fields::from(vec![field.clone()]);
            visit(&fields, "", Bindings::ROOT, &mut |_, _, id, field| {
                let former = self.predecessors.of_field(id);
                if let Some(&was_float) = former.iter().filter_map(|it| has_float.get(it)).max()
                    && contains(field.data_type(), |it| *it == DataType::Utf8)
                {
                    found.push(TextField {
                        column,
                        id,
                        was_float,
                    });
                }
            });
        }
        found
    }

    pub fn has_replaced_field(&self, columns: &Fields) -> bool {
        ids(columns)
            .into_iter()
            .any(|it| self.predecessors.is_replaced(it))
    }

    /// Whether a column is or contains a field that is replaced, or that has replaced another.
    pub fn has_converted_field(&self, column: &FieldRef) -> bool {
        let is_converted =
            |id| self.predecessors.is_replaced(id) || !self.predecessors.of_field(id).is_empty();
        ids(&vec![column.clone()].into())
            .into_iter()
            .any(is_converted)
    }

    /// Converts rows whose fields have ids to all or some of the table's columns.
    pub fn apply(&self, rows: &RecordBatch, columns: &SchemaRef) -> Result<RecordBatch> {
        let rule = |rows: &StructArray, field: &Field| self.values(rows, field);
        conform(rows, columns, Match::With(&rule)).map_err(|why| match why {
            ArrowError::ComputeError(why) => Error::Invalid(why),
            other => other.into(),
        })
    }

    fn values(&self, rows: &StructArray, field: &Field) -> ArrowResult<ArrayRef> {
        let nulls = || new_null_array(field.data_type(), rows.len());
        let column = |id| {
            let position = rows.fields().iter().position(|it| field_id(it) == Some(id));
            position.map(|it| rows.column(it))
        };
        let rule = |rows: &StructArray, field: &Field| self.values(rows, field);
        let own = |it| conform_array(it, field.data_type(), Match::With(&rule));
        let id = field_id(field).expect("each field of a table has an id");
        if self.predecessors.is_replaced(id) {
            // The table retains this field only for an old partition spec or sort order.
            return Ok(nulls());
        }
        let mut values = column(id).map(own).transpose()?;
        for predecessor in self.predecessors.of_field(id).iter().rev() {
            if let Some(old) = column(*predecessor) {
                let old = self.convert(old, id, field)?;
                values = Some(match values {
                    Some(newer) => zip(&is_not_null(&newer)?, &newer, &old)?,
                    None => old,
                });
            }
        }
        match (values, self.defaults.get(&id)) {
            (Some(values), _) => Ok(values),
            (None, None) => Ok(nulls()),
            (None, Some((parent, default))) => {
                let default = self.convert(default, id, field)?;
                let values = take(&default, &UInt32Array::from(vec![0; rows.len()]), None)?;
                match *parent == Bindings::ROOT && !self.value_columns.is_empty() {
                    true => nullif(&values, &self.tombstones(rows)?),
                    false => Ok(values),
                }
            }
        }
    }

    /// The writer's type decides, because the table has a time as a string.
    fn convert(&self, old: &ArrayRef, id: i32, field: &Field) -> ArrowResult<ArrayRef> {
        let (path, written) = match self.written.get(&id) {
            Some((path, written)) => (path, written.data_type()),
            None => (field.name(), field.data_type()),
        };
        let (values, failure) = (self.cast)(path, old, written);
        if let Some(why) = failure.filter(|_| self.is_strict) {
            return Err(ArrowError::ComputeError(format!(
                "cannot convert the table's rows to the new type of the field {path}: {why}"
            )));
        }
        let labeled = conform_array(&values, written, Match::ByPosition)?;
        conform_array(&labeled, field.data_type(), Match::ById)
    }

    fn tombstones(&self, rows: &StructArray) -> ArrowResult<BooleanArray> {
        let mut tombstones = BooleanArray::from(vec![true; rows.len()]);
        for (field, values) in rows.fields().iter().zip(rows.columns()) {
            if field_id(field).is_some_and(|it| self.value_columns.contains(&it)) {
                tombstones = and(&tombstones, &is_null(values)?)?;
            }
        }
        Ok(tombstones)
    }
}
