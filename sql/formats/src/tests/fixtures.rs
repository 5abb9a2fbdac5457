//! Relations from their declarations, and rows as JSON.

use datafusion::arrow::array::RecordBatch;
use ottla_schema_client::Value;
use ottla_sql_dialect::{Column, Declare, Relation, Statement, parse};

use crate::{
    Decoded, Decoder, Encoder, Record, Result, Sampler, Schemas, declared_relation, display,
};

/// Columns of every type, and a value for them in the format `JSON`.
pub const ALL_TYPES: &str = "b BOOLEAN, i INT, l BIGINT, d DOUBLE, m DECIMAL(12,2), s STRING, \
    y BYTES, a DATE, t TIME, p TIMESTAMP, r ARRAY<INT>, k MAP<STRING, DOUBLE>, \
    u STRUCT<x STRING, z ARRAY<STRUCT<n DECIMAL(4,1)>>>";
pub const ALL_VALUES: &str = concat!(
    r#"{"B":true,"I":-2147483648,"L":9223372036854775807,"D":0.1,"M":-0.05,"S":"é\"\n😀","#,
    r#""Y":"AP8=","A":19000,"T":3723004,"P":1700000000123,"R":[1,2],"K":{"a":1.5},"#,
    r#""U":{"X":"","Z":[{"N":999.9}]}}"#
);

/// A key and a value.
pub type Pair = (Option<Vec<u8>>, Option<Vec<u8>>);

fn statement(kind: &str, columns: &str, properties: &str) -> Box<Declare> {
    let columns = match columns {
        "" => String::new(),
        _ => format!("({columns})"),
    };
    let sql = format!("CREATE {kind} t {columns} WITH (KAFKA_TOPIC='t', {properties})");
    let Statement::Declare(statement) = parse(&sql).unwrap() else {
        panic!("{sql} is no declaration");
    };
    statement
}

/// A relation that knows no schema, as release 0.2.0 stored it. `kind` is STREAM or TABLE.
pub fn declare(kind: &str, columns: &str, properties: &str) -> Relation {
    let statement = statement(kind, columns, properties);
    statement.relation(Vec::new()).unwrap()
}

/// A stream as `CREATE STREAM` declares it, on a topic with these values.
pub fn create(
    schemas: &Schemas,
    columns: &str,
    properties: &str,
    values: &[&[u8]],
) -> Result<Relation> {
    let mut samples = Sampler::default();
    values
        .iter()
        .for_each(|it| samples.add(&record(None, Some(it))));
    declared_relation(schemas, &statement("STREAM", columns, properties), &samples)
}

pub fn infer_relation(schemas: &Schemas, topic: &str, records: &[Record<'_>]) -> Result<Relation> {
    let mut sampler = Sampler::default();
    records.iter().for_each(|it| sampler.add(it));
    sampler.relation(schemas, topic)
}

/// A record of the schema with this id, from its JSON form.
pub fn framed(schemas: &Schemas, id: u8, json: &str) -> Vec<u8> {
    framed_message(schemas, id, None, json)
}

pub fn framed_message(schemas: &Schemas, id: u8, message: Option<&str>, json: &str) -> Vec<u8> {
    let mut bytes = vec![0, 0, 0, 0, id];
    let value = Value::from_json(json.as_bytes()).unwrap();
    let schema = schemas.by_id(id.into()).unwrap();
    schema.encode(&value, message, &mut bytes).unwrap();
    bytes
}

/// The row of a value, or the reason that it has none.
pub fn read_value(relation: &Relation, schemas: &Schemas, value: &[u8]) -> String {
    outcome(relation, schemas, record(None, Some(value)))
}

pub fn stream(columns: &str, format: &str) -> Relation {
    declare("STREAM", columns, &format!("VALUE_FORMAT='{format}'"))
}

pub fn record<'a>(key: Option<&'a [u8]>, value: Option<&'a [u8]>) -> Record<'a> {
    Record {
        key,
        value,
        timestamp: 7,
        ..Record::default()
    }
}

pub fn decode(relation: &Relation, schemas: &Schemas, records: &[Record<'_>]) -> Decoded {
    let records = (0..)
        .zip(records)
        .map(|(offset, it)| Record { offset, ..*it });
    let decoded = Decoder::new(relation, None, schemas)
        .unwrap()
        .decode(records)
        .unwrap();
    for column in decoded.rows.columns() {
        column.to_data().validate_full().unwrap();
    }
    decoded
}

pub fn decode_values(relation: &Relation, schemas: &Schemas, values: &[&[u8]]) -> Decoded {
    let records: Vec<_> = values.iter().map(|it| record(None, Some(it))).collect();
    decode(relation, schemas, &records)
}

/// The rows without their pseudo-columns, as JSON arrays.
pub fn shown(rows: &RecordBatch) -> Vec<String> {
    let rows = rows
        .project(&Vec::from_iter(0..rows.num_columns() - 4))
        .unwrap();
    (0..rows.num_rows())
        .map(|row| display::json_array(&rows, row))
        .collect()
}

/// The row of a record, or the reason that it has none.
pub fn outcome(relation: &Relation, schemas: &Schemas, record: Record<'_>) -> String {
    let decoded = decode(relation, schemas, &[record]);
    let reasons = decoded.undecodable.iter().map(|it| it.reason.clone());
    let outcomes: Vec<_> = shown(&decoded.rows).into_iter().chain(reasons).collect();
    assert_eq!(outcomes.len(), 1);
    outcomes[0].clone()
}

/// Rows from JSON values.
pub fn rows(columns: &str, values: &[&str]) -> RecordBatch {
    let values: Vec<_> = values.iter().map(|it| it.as_bytes()).collect();
    let decoded = decode_values(&stream(columns, "JSON"), &Schemas::default(), &values);
    assert_eq!(decoded.undecodable, []);
    decoded.rows
}

pub fn encode(relation: &Relation, schemas: &Schemas, rows: &RecordBatch) -> Vec<Pair> {
    let encoded = Encoder::new(relation, schemas)
        .unwrap()
        .encode(rows)
        .unwrap();
    assert_eq!(encoded.unencodable, []);
    let records = encoded.records(0);
    records
        .map(|it| (it.key.map(Vec::from), it.value.map(Vec::from)))
        .collect()
}

pub fn decode_pairs(relation: &Relation, schemas: &Schemas, pairs: &[Pair]) -> Decoded {
    let records = pairs
        .iter()
        .map(|it| record(it.0.as_deref(), it.1.as_deref()));
    decode(relation, schemas, &records.collect::<Vec<_>>())
}

pub fn described(columns: &[Column]) -> String {
    let columns = columns
        .iter()
        .map(|it| format!("{} {}", it.name, it.sql_type));
    columns.collect::<Vec<_>>().join(", ").replace('`', "")
}

#[track_caller]
pub fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{text:?} does not contain {part:?}");
}
