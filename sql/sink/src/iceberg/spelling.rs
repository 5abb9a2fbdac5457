//! A `DOUBLE` does not store that its record had `1.50`, nor a struct the order of its members. A
//! conversion to a string would therefore give other text than a new table has.
//!
//! So a conversion reads the records again that the topic still has. A row takes its record's text
//! only if that spells the row's own value, because another engine may have updated the row, and
//! the topic may be a new one.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, RecordBatch, StringArray, make_array,
};
use datafusion::arrow::compute::kernels::cast_utils::string_to_timestamp_nanos;
use datafusion::arrow::compute::{cast, filter_record_batch, interleave};
use datafusion::arrow::datatypes::{DataType, Fields, Int64Type, Schema};
use ottla_sql_dialect::{ROW_OFFSET, ROW_PARTITION};
use ottla_sql_iceberg::{Error, Match, Result, conform, digests, field_id};
use serde_json::Value;

use super::columns::table_rows;

/// Passes the query's results for the offsets of each partition to a function, as far as the topic
/// still has them.
pub type Reread =
    dyn Fn(&[Range<i64>], &mut dyn FnMut(&RecordBatch) -> Result) -> Result + Send + Sync;

/// The partition and the offset of a row's record. The rows of other engines have none.
type Origin = Option<(usize, i64)>;

/// Another engine can raise a row's partition to any number.
const MAX_PARTITIONS: usize = 1 << 20;

/// Returns `None` if another engine has dropped one of their columns.
fn origins(rows: &RecordBatch, written: &Fields) -> Option<Vec<Origin>> {
    let column = |name| {
        let id = field_id(written.find(name)?.1)?;
        let mut fields = rows.schema_ref().fields().iter();
        let index = fields.position(|it| field_id(it) == Some(id))?;
        cast(rows.column(index), &DataType::Int64).ok()
    };
    let partitions = column(ROW_PARTITION)?;
    let offsets = column(ROW_OFFSET)?;
    let partitions = partitions.as_primitive::<Int64Type>().iter();
    let pairs = partitions.zip(offsets.as_primitive::<Int64Type>());
    let origin = |(partition, offset): (Option<i64>, Option<i64>)| {
        let partition = usize::try_from(partition?).ok()?;
        (partition < MAX_PARTITIONS).then_some((partition, offset?))
    };
    Some(pairs.map(origin).collect())
}

/// For each partition, the range that has the offsets of all rows.
fn ranges(origins: &[Origin]) -> Vec<Range<i64>> {
    let mut ranges: Vec<Range<i64>> = Vec::new();
    for &(partition, offset) in origins.iter().flatten() {
        ranges.resize(ranges.len().max(partition + 1), 0..0);
        let range = &mut ranges[partition];
        if range.is_empty() {
            *range = offset..offset;
        }
        *range = range.start.min(offset)..range.end.max(offset.saturating_add(1));
    }
    ranges
}

/// The sink's [`ottla_sql_iceberg::Restore`].
pub(super) fn restore(
    reread: &Reread,
    rows: RecordBatch,
    written: &Fields,
    columns: &[usize],
) -> Result<RecordBatch> {
    let Some(own) = origins(&rows, written) else {
        return Ok(rows);
    };
    let indexes: HashMap<(usize, i64), usize> = (own.iter().zip(0..))
        .filter_map(|(origin, index)| Some(((*origin)?, index)))
        .collect();
    let labels = Arc::new(Schema::new(written.clone()));
    // The first batch has the converted rows. The others have the rows that their records give now.
    let mut batches = vec![rows.clone()];
    let mut sources = Vec::from_iter((0..rows.num_rows()).map(|row| (0, row)));
    reread(&ranges(&own), &mut |results| {
        let (fresh, _) = table_rows(results).map_err(|why| Error::Invalid(why.to_string()))?;
        let fresh = conform(&fresh, &labels, Match::ByPosition)?;
        let origins = origins(&fresh, written).expect("the table has both columns");
        let targets = Vec::from_iter(origins.iter().map(|it| indexes.get(&(*it)?)));
        let mask = BooleanArray::from(Vec::from_iter(targets.iter().map(Option::is_some)));
        for (row, target) in targets.into_iter().flatten().enumerate() {
            sources[*target] = (batches.len(), row);
        }
        let fresh = filter_record_batch(&fresh, &mask)?;
        batches.push(conform(&fresh, rows.schema_ref(), Match::ById)?);
        Ok(())
    })?;
    let mut restored = rows.columns().to_vec();
    for &column in columns {
        let parts = Vec::from_iter(batches.iter().map(|it| it.column(column).as_ref()));
        let converted = digests(&[without_spelling(rows.column(column))?])?;
        let fresh = digests(&[without_spelling(&interleave(&parts, &sources)?)?])?;
        let choose = |row: usize| match converted[row] == fresh[row] {
            true => sources[row],
            false => (0, row),
        };
        restored[column] = interleave(&parts, &Vec::from_iter((0..sources.len()).map(choose)))?;
    }
    Ok(RecordBatch::try_new(rows.schema(), restored)?)
}

/// Gives all strings, at any depth, one form for each value that they spell.
pub fn without_spelling(values: &ArrayRef) -> Result<ArrayRef> {
    if let Some(texts) = values.as_string_opt::<i32>() {
        let plain = |text: &str| plain(Value::from(text)).to_string();
        let texts: StringArray = texts.iter().map(|it| it.map(plain)).collect();
        return Ok(Arc::new(texts));
    }
    let data = values.to_data();
    let children = data.child_data().iter();
    let children = children.map(|it| Ok(without_spelling(&make_array(it.clone()))?.to_data()));
    let children = children.collect::<Result<Vec<_>>>()?;
    Ok(make_array(
        data.into_builder().child_data(children).build()?,
    ))
}

fn plain(value: Value) -> Value {
    match value {
        Value::String(text) => match serde_json::from_str(&text) {
            Ok(Value::Null | Value::String(_)) => Value::String(text),
            Ok(parsed) => plain(parsed),
            // A timestamp may have been a number of milliseconds.
            Err(_) => match string_to_timestamp_nanos(&text) {
                Ok(nanos) => plain(Value::from((nanos / 1000) as f64 / 1000.0)),
                Err(_) => Value::String(text),
            },
        },
        Value::Number(number) => match number.as_f64().filter(|_| number.is_f64()) {
            Some(float) if float == float as i64 as f64 => Value::from(float as i64),
            Some(float) => Value::from(float),
            None => Value::Number(number),
        },
        Value::Array(items) => items.into_iter().map(plain).collect(),
        Value::Object(members) => {
            let members = members.into_iter().map(|(name, it)| (name, plain(it)));
            // Such a member gets no field.
            let mut members = Vec::from_iter(members.filter(|(_, it)| !is_empty(it)));
            members.sort_by(|(left, _), (right, _)| left.cmp(right));
            members.into_iter().collect()
        }
        other => other,
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.is_empty(),
        other => other.is_null(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_spellings_of_one_value_are_equal() {
        for (left, right, is_equal) in [
            ("1.50", "1.5", true),
            ("1e2", "100", true),
            (
                r#"{"b": 1.0, "a": null, "c": [2]}"#,
                r#"{"c":[2],"b":1}"#,
                true,
            ),
            ("1970-01-01T01:00:01+01:00", "1000", true),
            ("1.51", "1.5", false),
            ("9007199254740993", "9007199254740992", false),
            ("[1,2]", "[2,1]", false),
            (r#""a""#, "a", false),
        ] {
            let [plain_left, plain_right] = [left, right].map(|it| plain(it.into()));
            assert_eq!(plain_left == plain_right, is_equal, "{left} and {right}");
        }
    }
}
