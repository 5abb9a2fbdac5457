//! Converts the rows of an Arrow table to records, for `send_arrow`.

use std::sync::Mutex;

use ottla::client::Producer;
use pyo3::exceptions::{PyTypeError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::PyCapsule;

use super::ffi::{Element, Reader, Schema, Stream};
use crate::client::outgoing::{Header, Record};
use crate::client::values::locked;

/// The limits of one step, which bound the copied data and the time that an event loop is busy.
const STEP_ROWS: usize = 1024;
const STEP_BYTES: usize = 1 << 20;

/// The rows of a table that have not been sent yet.
#[pyclass(frozen, module = "ottla._ottla")]
pub struct ArrowRows {
    /// It is taken out while the GIL is released.
    reader: Mutex<Option<Reader>>,
    columns: Columns,
}

/// The index of the column for each field of a record.
struct Columns {
    value: Option<usize>,
    key: Option<usize>,
    headers: Option<usize>,
    timestamp: Option<usize>,
    partition: Option<usize>,
    /// The multiplier and divisor that convert the timestamp column to milliseconds.
    to_ms: (i64, i64),
}

fn is_bytes(schema: &Schema) -> bool {
    ["z", "Z", "vz", "u", "U", "vu", "n"].contains(&&*schema.format())
}

fn is_integer(schema: &Schema) -> bool {
    ["i", "l", "n"].contains(&&*schema.format())
}

fn is_time(schema: &Schema) -> bool {
    is_integer(schema) || schema.format().starts_with("ts")
}

fn is_headers(schema: &Schema) -> bool {
    let is_pair = |it: &Schema| it.format() == "+s" && it.children().map(is_bytes).eq([true; 2]);
    ["+l", "+L", "+m"].contains(&&*schema.format()) && schema.children().all(is_pair)
}

/// The name of a type, as Arrow's libraries print it.
fn type_name(schema: &Schema) -> String {
    let format = schema.format();
    let name = match format.get(..2).unwrap_or(&format) {
        "b" => "bool",
        "c" => "int8",
        "C" => "uint8",
        "s" => "int16",
        "S" => "uint16",
        "i" => "int32",
        "I" => "uint32",
        "l" => "int64",
        "L" => "uint64",
        "e" => "float16",
        "f" => "float32",
        "g" => "float64",
        "n" => "null",
        "z" | "Z" | "vz" => "binary",
        "u" | "U" | "vu" => "string",
        "w:" => "fixed_size_binary",
        "d:" => "decimal",
        "td" => "date",
        "tt" => "time",
        "ts" => "timestamp",
        "tD" => "duration",
        "ti" => "interval",
        "+l" | "+L" => "list",
        "+v" => "list_view",
        "+w" => "fixed_size_list",
        "+s" => "struct",
        "+m" => "map",
        "+u" => "union",
        "+r" => "run_end_encoded",
        _ => &format,
    };
    let children: Vec<_> = schema.children().map(type_name).collect();
    match children.is_empty() {
        true => name.to_owned(),
        false => format!("{name}<{}>", children.join(", ")),
    }
}

/// The index of the column that the argument `role` names, after checking its type.
fn column(
    table: &Schema,
    (role, name): (&str, Option<String>),
    (fits, expected): (fn(&Schema) -> bool, &str),
) -> PyResult<Option<usize>> {
    let Some(name) = name else { return Ok(None) };
    let mut columns = table.children().enumerate();
    match columns.find(|(_, it)| it.name() == name) {
        Some((index, it)) if fits(it) => Ok(Some(index)),
        Some((_, it)) => Err(PyTypeError::new_err(format!(
            "the {role} column {name:?} has the type {}: cast it to {expected}",
            type_name(it)
        ))),
        None => Err(PyValueError::new_err(format!(
            "the table has no column {name:?}: set {role}= to one of {:?}",
            table.children().map(Schema::name).collect::<Vec<_>>()
        ))),
    }
}

fn unreadable(why: String) -> PyErr {
    PyValueError::new_err(format!("cannot read the Arrow table: {why}"))
}

impl Columns {
    fn record(&self, row: Option<Element<'_>>, now_ms: i64) -> Result<Record<'static>, String> {
        let field = |index: Option<usize>| row?.field(index?);
        let bytes = |index| Some(field(index)?.bytes()?.to_vec().into());
        let integer = |index| field(index)?.integer();
        let headers = field(self.headers).and_then(Element::items);
        let headers = headers.into_iter().flatten().map(header);
        let partition = integer(self.partition)
            .map(|it| i32::try_from(it).map_err(|_| format!("partition {it} is out of range")));
        let to_ms = |it: i64| it.saturating_mul(self.to_ms.0).div_euclid(self.to_ms.1);
        Ok(Record {
            key: bytes(self.key),
            value: bytes(self.value),
            headers: headers.collect::<Result<_, _>>()?,
            timestamp: integer(self.timestamp).map_or(now_ms, to_ms),
            partition: partition.transpose()?,
        })
    }

    fn read(&self, reader: &mut Reader) -> Result<Vec<Record<'static>>, String> {
        let (mut records, mut size, now_ms) = (Vec::new(), 0, Producer::now_ms());
        while records.len() < STEP_ROWS
            && size < STEP_BYTES
            && let Some(row) = reader.next()?
        {
            let record = self.record(row, now_ms)?;
            size += record.outgoing(&record.headers()).max_size();
            records.push(record);
        }
        Ok(records)
    }
}

fn header(pair: Element<'_>) -> Result<Header, String> {
    let bytes = |index| Some(pair.field(index)?.bytes()?.to_vec());
    let name = bytes(0).and_then(|name| String::from_utf8(name).ok());
    Ok((name.ok_or("a header name is null or not UTF-8")?, bytes(1)))
}

impl ArrowRows {
    /// The next records. There are none at the end of the table.
    pub fn next(&self, py: Python<'_>) -> PyResult<Vec<Record<'static>>> {
        let reader = locked(&self.reader).take();
        let mut reader = reader.ok_or_else(|| unreadable("an earlier read has failed".into()))?;
        let records = py.detach(|| self.columns.read(&mut reader));
        let records = records.map_err(unreadable)?;
        *locked(&self.reader) = Some(reader);
        Ok(records)
    }
}

#[pymethods]
impl ArrowRows {
    #[new]
    fn new(capsule: &Bound<'_, PyCapsule>, names: [Option<String>; 5]) -> PyResult<ArrowRows> {
        let [value, key, headers, timestamp, partition] = names;
        let stream = Stream::take(capsule)?;
        let (table, reader) = capsule.py().detach(|| stream.open()).map_err(unreadable)?;
        if table.format() != "+s" {
            let why = "table must be a table with named columns, not a single column";
            return Err(PyTypeError::new_err(why));
        }
        let (bytes, pairs) = ("string or binary", "a list of (key, value) structs");
        let timestamp = column(&table, ("timestamp", timestamp), (is_time, "a timestamp"))?;
        let unit = timestamp.and_then(|index| table.children().nth(index));
        let columns = Columns {
            value: column(&table, ("value", value), (is_bytes, bytes))?,
            key: column(&table, ("key", key), (is_bytes, bytes))?,
            headers: column(&table, ("headers", headers), (is_headers, pairs))?,
            timestamp,
            partition: column(&table, ("partition", partition), (is_integer, "int32"))?,
            to_ms: match unit.map(Schema::format).unwrap_or_default().get(..3) {
                Some("tss") => (1000, 1),
                Some("tsu") => (1, 1000),
                Some("tsn") => (1, 1_000_000),
                _ => (1, 1),
            },
        };
        Ok(ArrowRows {
            reader: Mutex::new(Some(reader)),
            columns,
        })
    }
}
