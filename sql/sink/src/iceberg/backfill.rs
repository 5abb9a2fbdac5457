//! Derives from a query's source what the table's old rows need after a change of the schema: the
//! conversions of its format, the fields' defaults, and their new names.

use std::collections::BTreeMap;

use datafusion::arrow::array::{Array, ArrayRef, new_null_array};
use datafusion::arrow::datatypes::DataType;
use ottla_sql_dialect::{Format, Relation, Role, SqlType, StreamingPlan};
use ottla_sql_formats::{BytesAs, CHOOSE_A_TYPE, ROW_VALUE, convert, parse_json};
use ottla_sql_iceberg::{Backfill, Cast};

use crate::error::Error;

/// The places of a row in a value: the value itself, and those of Debezium's envelopes.
const ROWS: [&str; 3] = ["", "after.", "payload.after."];

type Fields = [(String, SqlType)];

fn values(relation: &Relation) -> Vec<(String, SqlType)> {
    let columns = relation.columns.iter().filter(|it| it.role == Role::Value);
    let fields = columns.map(|it| (it.name.clone(), it.sql_type.clone()));
    fields.collect()
}

/// The type at a dotted path, which continues in the elements of arrays and the values of maps.
fn type_at<'a>(fields: &'a Fields, path: &str) -> Option<&'a SqlType> {
    let find = |name: &str| fields.iter().find(|it| it.0 == name).map(|it| &it.1);
    let Some((parent, rest)) = path.split_once('.') else {
        return find(path);
    };
    let mut parent = find(parent)?;
    loop {
        match parent {
            SqlType::Array(inner) | SqlType::Map(_, inner) => parent = inner,
            SqlType::Struct(members) => return type_at(members, rest),
            _ => return None,
        }
    }
}

/// The fields of its source's rows that a query passes on.
struct Selection {
    /// The path to those rows.
    prefix: &'static str,
    columns: Vec<String>,
    is_complete: bool,
}

impl Selection {
    fn of(plan: &StreamingPlan) -> Option<Selection> {
        if plan.combines_rows() {
            return None;
        }
        let source = values(&plan.sources[0].relation);
        let output = values(&plan.output);
        let selections = ROWS.into_iter().filter_map(|prefix| {
            let row = match prefix.strip_suffix('.').map(|it| type_at(&source, it)) {
                None => &source,
                Some(Some(SqlType::Struct(members))) => members,
                Some(_) => return None,
            };
            let selected = row.iter().filter(|it| output.contains(it));
            let columns: Vec<String> = selected.map(|(name, _)| name.clone()).collect();
            Some(Selection {
                prefix,
                is_complete: columns.len() == row.len(),
                columns,
            })
        });
        selections.max_by_key(|it| (it.is_complete, it.columns.len()))
    }

    /// The dotted path in the query's results for one in its source.
    fn path<'a>(&self, path: &'a str) -> Option<&'a str> {
        let path = path.strip_prefix(self.prefix)?;
        let column = path.split_once('.').map_or(path, |(column, _)| column);
        self.columns.iter().any(|it| it == column).then_some(path)
    }
}

/// Notes the fields with a recorded default that a query's table does not get. If a later query
/// selects such a field, the rows until then must not get its default, but stay null.
pub fn note_unselected_defaults(source: &mut Relation, plan: &StreamingPlan) {
    let selection = Selection::of(plan);
    let is_selected = |path: &str| selection.as_ref().is_some_and(|it| it.path(path).is_some());
    let schema = &mut source.value_schema;
    let unselected = schema.defaults.keys().filter(|it| !is_selected(it));
    schema.unselected.extend(unselected.cloned());
}

/// The new name of each renamed field, by its dotted path in the query's results. A query that
/// lists its columns has chosen their names.
pub(super) fn new_names(plan: &StreamingPlan) -> BTreeMap<String, String> {
    let Some(Selection { prefix, .. }) = Selection::of(plan).filter(|it| it.is_complete) else {
        return BTreeMap::new();
    };
    let renamed = plan.sources[0].relation.value_schema.renamed.iter();
    renamed
        .filter_map(|(path, (_, name))| Some((path.strip_prefix(prefix)?.into(), name.clone())))
        .collect()
}

/// Only the subject's versions tell a renamed Avro field from a new one with its former name. Without
/// them, the decoder would put the new field's values into the column of the renamed one.
pub(super) fn check_new_names(plan: &StreamingPlan) -> Result<(), Error> {
    if plan.sources[0].relation.value_format != Format::Avro {
        return Ok(());
    }
    let output = values(&plan.output);
    for (path, name) in new_names(plan) {
        let parents = &path[..path.rfind('.').map_or(0, |it| it + 1)];
        // A column such as `total#2` is the one for such a new field.
        let is_numbered = path[parents.len()..].contains('#');
        if !is_numbered && type_at(&output, &format!("{parents}{name}")).is_some() {
            return Err(Error::Fatal(format!(
                "the new field {path} has the former name of the field {name}, and the subject \
                 lacks the version that has renamed it: continue in another table"
            )));
        }
    }
    Ok(())
}

/// `has_tombstones` means that the table has a row for each tombstone.
pub(super) fn backfill(plan: &StreamingPlan, has_tombstones: bool) -> Backfill {
    let source = &plan.sources[0].relation;
    let has_raw_values = source.value_schema.raw_values.is_some();
    let mut backfill = without_defaults(source.value_format, has_raw_values);
    let Some(mut selection) = Selection::of(plan) else {
        return backfill;
    };
    let output = values(&plan.output);
    let parse = |(path, json): (&String, &String)| {
        let path = selection.path(path)?;
        // A type that a user has chosen since may not hold the default.
        let value = parse_json(json, type_at(&output, path)?).ok()?;
        // A file that lacks the field already reads as null.
        value.is_valid(0).then(|| (path.to_owned(), value))
    };
    let schema = &source.value_schema;
    let defaults = (schema.defaults.iter()).filter(|it| !schema.unselected.contains(it.0));
    backfill.defaults = defaults.filter_map(parse).collect();
    if has_tombstones || has_raw_values {
        selection
            .columns
            .retain(|it| !has_raw_values || it != ROW_VALUE);
        backfill.value_columns = selection.columns;
    }
    backfill
}

pub(super) fn without_defaults(format: Format, has_raw_values: bool) -> Backfill {
    let cast: Cast = match format {
        Format::Json | Format::JsonSchema if has_raw_values => {
            |name, values, to| match name.eq_ignore_ascii_case(ROW_VALUE) {
                true => cast(values, to, BytesAs::Utf8),
                false => cast(values, to, BytesAs::Base64),
            }
        }
        Format::Json | Format::JsonSchema => |_, values, to| cast(values, to, BytesAs::Base64),
        _ => |_, values, to| cast(values, to, BytesAs::Utf8),
    };
    Backfill {
        cast,
        defaults: BTreeMap::new(),
        value_columns: Vec::new(),
    }
}

fn cast(values: &ArrayRef, to: &DataType, bytes: BytesAs) -> (ArrayRef, Option<String>) {
    let sql_type = SqlType::from_arrow(to).expect("SQL has a type for each of a table's");
    let (values, failure) = convert(values, &sql_type, bytes)
        .unwrap_or_else(|why| (new_null_array(to, values.len()), Some(why.to_string())));
    (values, failure.map(|why| format!("{why}; {CHOOSE_A_TYPE}")))
}
