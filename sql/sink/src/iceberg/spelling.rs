//! A `DOUBLE` does not store that its record had `1.50`, nor a struct the order of its members. A
//! conversion to a string would therefore give other text than a new table has.
//!
//! So a conversion reads the records again that the topic still has. A row takes its record's text
//! only if that spells the row's own value, because another engine may have updated the row, and
//! the topic may be a new one.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, RecordBatch, StringArray, make_array,
};
use datafusion::arrow::compute::kernels::cast_utils::string_to_timestamp_nanos;
use datafusion::arrow::compute::{cast, filter_record_batch, interleave};
use datafusion::arrow::datatypes::{DataType, Field, Fields, Int64Type, Schema};
use ottla_sql_dialect::{ROW_OFFSET, ROW_PARTITION};
use ottla_sql_iceberg::{Error, Match, Result, TextField, conform, digests, field_id};
use serde_json::Value;
use serde_json::value::RawValue;

use super::columns::table_rows;

/// Passes the query's results for the offsets of each partition to a function, as far as the topic
/// still has them.
pub type Reread =
    dyn Fn(&[Range<i64>], &mut dyn FnMut(&RecordBatch) -> Result) -> Result + Send + Sync;

/// The partition and the offset of a row's record. The rows of other engines have none.
type Origin = Option<(usize, i64)>;

/// Another engine can raise a row's partition to any number.
const MAX_PARTITIONS: usize = 1 << 20;
/// The JSON below this depth is compared as it is.
const MAX_DEPTH: usize = 128;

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
    fields: &[TextField],
) -> Result<RecordBatch> {
    let Some(own) = origins(&rows, written) else {
        return Ok(rows);
    };
    let indexes: HashMap<(usize, i64), usize> = (own.iter().zip(0..))
        .filter_map(|(origin, index)| Some(((*origin)?, index)))
        .collect();
    let labels = Arc::new(Schema::new(written.clone()));
    let by_column = Vec::from_iter(fields.chunk_by(|left, right| left.column == right.column));
    let texts = rows.project(&Vec::from_iter(by_column.iter().map(|it| it[0].column)))?;
    // The first batch has the converted rows. The others have the rows that their records give now.
    let mut batches = vec![texts.clone()];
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
        batches.push(conform(&fresh, texts.schema_ref(), Match::ById)?);
        Ok(())
    })?;
    let mut restored = rows.columns().to_vec();
    for (index, fields) in by_column.into_iter().enumerate() {
        let column = fields[0].column;
        let digests = |mut values: ArrayRef| {
            for field in fields {
                values = without_spelling(&values, texts.schema_ref().field(index), field)?;
            }
            digests(&[values])
        };
        let parts = Vec::from_iter(batches.iter().map(|it| it.column(index).as_ref()));
        let converted = digests(rows.column(column).clone())?;
        let fresh = digests(interleave(&parts, &sources)?)?;
        let choose = |row: usize| match converted[row] == fresh[row] {
            true => sources[row],
            false => (0, row),
        };
        restored[column] = interleave(&parts, &Vec::from_iter((0..sources.len()).map(choose)))?;
    }
    Ok(RecordBatch::try_new(rows.schema(), restored)?)
}

/// Gives the strings in one field of a column one form for each value that they spell.
pub fn without_spelling(values: &ArrayRef, column: &Field, field: &TextField) -> Result<ArrayRef> {
    respell(values, column, field, false)
}

fn respell(values: &ArrayRef, own: &Field, field: &TextField, is_within: bool) -> Result<ArrayRef> {
    let is_within = is_within || field_id(own) == Some(field.id);
    let members = match values.data_type() {
        DataType::Utf8 if is_within => {
            let texts = values.as_string::<i32>().iter();
            let texts = texts.map(|it| Some(plain(it?, field.was_float, MAX_DEPTH)));
            return Ok(Arc::new(StringArray::from_iter(texts)));
        }
        DataType::Struct(members) => &members[..],
        DataType::List(inner) | DataType::Map(inner, _) => std::slice::from_ref(inner),
        _ => return Ok(values.clone()),
    };
    let data = values.to_data();
    let children = data.child_data().iter().zip(members).map(|(child, own)| {
        Ok(respell(&make_array(child.clone()), own, field, is_within)?.to_data())
    });
    let children = children.collect::<Result<Vec<_>>>()?;
    Ok(make_array(
        data.into_builder().child_data(children).build()?,
    ))
}

/// The one form of the value that a string spells. See [`number`] for `rounds`.
fn plain(text: &str, rounds: bool, depth: usize) -> String {
    let value = match serde_json::from_str::<&RawValue>(text) {
        Ok(json) if json.get().starts_with(['"', 'n']) => None,
        Ok(json) => plain_json(json, rounds, depth),
        // A timestamp may have been a number of milliseconds.
        Err(_) => (string_to_timestamp_nanos(text).ok())
            .and_then(|nanos| number(&format!("{}e-3", nanos / 1000), false)),
    };
    value.unwrap_or_else(|| Value::from(text).to_string())
}

fn plain_json(json: &RawValue, rounds: bool, depth: usize) -> Option<String> {
    let (text, depth) = (json.get(), depth.checked_sub(1)?);
    match text.as_bytes()[0] {
        b'"' => Some(plain(
            &serde_json::from_str::<String>(text).ok()?,
            rounds,
            depth,
        )),
        b'[' => {
            let items: Vec<&RawValue> = serde_json::from_str(text).ok()?;
            let items = items.iter().map(|it| plain_json(it, rounds, depth));
            Some(format!(
                "[{}]",
                items.collect::<Option<Vec<_>>>()?.join(",")
            ))
        }
        b'{' => {
            let mut members = Vec::new();
            for (name, value) in serde_json::from_str::<BTreeMap<String, &RawValue>>(text).ok()? {
                let value = plain_json(value, rounds, depth)?;
                // Such a member gets no field.
                if !matches!(&*value, "null" | "[]" | "{}") {
                    members.push(format!("{}:{value}", Value::from(name)));
                }
            }
            Some(format!("{{{}}}", members.join(",")))
        }
        b'-' | b'0'..=b'9' => number(text, rounds),
        _ => Some(text.to_owned()),
    }
}

/// The significant digits and the exponent of a JSON number. With `rounds`, those of the nearest
/// `DOUBLE`, unless the text is an integer.
fn number(text: &str, rounds: bool) -> Option<String> {
    if rounds && text.contains(['.', 'e', 'E']) {
        let float = text.parse::<f64>().ok().filter(|it| it.is_finite())?;
        return number(&format!("{float:e}"), false);
    }
    let (sign, text) = text.split_at(usize::from(text.starts_with('-')));
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (integer, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = format!("{integer}{fraction}");
    let digits = all.trim_end_matches('0');
    let shift = digits.len() as i64 - integer.len() as i64;
    let exponent = exponent.parse::<i64>().ok()?.checked_sub(shift)?;
    Some(match digits.trim_start_matches('0') {
        "" => "0".to_owned(),
        digits => format!("{sign}{digits}e{exponent}"),
    })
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
            ("12345678901234567890123", "12345678901234567890124", false),
            ("-0.0120E+2", "-1.2", true),
            ("0.0", "0", true),
            ("10", "1", false),
            ("-1", "1", false),
            ("[1,2]", "[2,1]", false),
            (r#""a""#, "a", false),
        ] {
            for rounds in [false, true] {
                let [one, other] = [left, right].map(|it| plain(it, rounds, MAX_DEPTH));
                assert_eq!(one == other, is_equal, "{left} and {right}");
            }
        }
    }

    #[test]
    fn digits_are_rounded_only_for_a_former_double() {
        for rounds in [false, true] {
            let [long, short] = ["0.10000000000000001", "0.1"].map(|it| plain(it, rounds, 1));
            assert_eq!(long == short, rounds);
        }
    }

    #[test]
    fn deeply_nested_json_stays_as_it_is() {
        let text = "[".repeat(10_000) + &"]".repeat(10_000);
        assert_eq!(plain(&text, false, MAX_DEPTH), format!("\"{text}\""));
    }
}
