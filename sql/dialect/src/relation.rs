//! Streams and tables: how the records of a topic map to rows. The catalog stores these
//! definitions, so their JSON form must stay readable.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use serde::{Deserialize, Serialize};

use crate::error::Result;
use crate::name::Name;
use crate::part_schema::PartSchema;
use crate::types::SqlType;

/// The start of the names of the catalog, state, status and error topics.
pub const INTERNAL_TOPIC_PREFIX: &str = "_ottla_sql_";

/// The start of a row's window, in milliseconds.
pub const WINDOW_START: &str = "WINDOWSTART";
/// The end of a row's window, in milliseconds.
pub const WINDOW_END: &str = "WINDOWEND";
/// A row's event time, in milliseconds.
pub const ROW_TIME: &str = "ROWTIME";
/// The partition of a row's record.
pub const ROW_PARTITION: &str = "ROWPARTITION";
/// The offset of a row's record.
pub const ROW_OFFSET: &str = "ROWOFFSET";
/// True if the record has no value, which deletes a table's row. Statements cannot name it.
pub const TOMBSTONE: &str = "$tombstone";

/// The names that [`Relation::schema`] adds, and that no declared column can have.
pub(crate) const RESERVED: [&str; 6] = [
    WINDOW_START,
    WINDOW_END,
    ROW_TIME,
    ROW_PARTITION,
    ROW_OFFSET,
    TOMBSTONE,
];

/// The reserved names that a key column can have, as after `PARTITION BY ROWOFFSET`. The column
/// then hides the pseudo-column.
pub(crate) const POSITIONS: [&str; 2] = [ROW_PARTITION, ROW_OFFSET];

/// A stream or a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Relation {
    /// The name in statements.
    pub name: String,
    /// Whether records are events or upserts.
    pub kind: Kind,
    /// The topic with the records.
    pub topic: String,
    /// The columns, in the order of their declaration.
    pub columns: Vec<Column>,
    /// The encoding of the key columns.
    pub key_format: Format,
    /// The encoding of the value columns.
    pub value_format: Format,
    /// The schema of the keys, if their format has one.
    #[serde(default, skip_serializing_if = "PartSchema::is_default")]
    pub key_schema: PartSchema,
    /// The schema of the values, if their format has one.
    #[serde(default, skip_serializing_if = "PartSchema::is_default")]
    pub value_schema: PartSchema,
    /// False if the value is its only column, without an enclosing object.
    pub wraps_single_value: bool,
    /// The suffix of the keys, if they have a window.
    pub window: Option<WindowKey>,
    /// The column with the event time. Without one, it is the record's timestamp.
    pub event_time: Option<EventTime>,
}

/// The meaning of a relation's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// Each record is a row.
    Stream,
    /// Each record replaces or deletes the row with its key.
    Table,
}

/// A column of a relation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Column {
    /// The name. Decoding matches it to a record's field in any case.
    pub name: String,
    /// The type.
    #[serde(rename = "type")]
    pub sql_type: SqlType,
    /// The part of the record that has the column.
    pub role: Role,
}

/// The part of a record that has a column.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// `KEY` or `PRIMARY KEY`.
    Key,
    /// The value.
    Value,
    /// `HEADERS`: all headers, as `ARRAY<STRUCT<KEY STRING, VALUE BYTES>>`.
    Headers,
    /// `HEADER('name')`: the last header with this name.
    Header(String),
}

/// The encoding of keys or values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Format {
    /// `NONE`: no key.
    None,
    /// `KAFKA`: one column, encoded as by Kafka's serializers.
    Kafka,
    /// `DELIMITED`, with its delimiter.
    Delimited(char),
    /// `JSON`, without a schema.
    Json,
    /// `JSON_SR`: JSON with a schema in the registry.
    JsonSchema,
    /// `AVRO`, with a schema in the registry.
    Avro,
    /// `PROTOBUF`, with a schema in the registry.
    Protobuf,
    /// `PROTOBUF_NOSR`: a message without a schema id, whose fields are the columns in their order.
    BareProtobuf,
}

impl Format {
    /// Whether the format keeps its schemas in the registry.
    pub fn has_schema(self) -> bool {
        matches!(self, Format::Avro | Format::Protobuf | Format::JsonSchema)
    }

    /// Whether it is `PROTOBUF` or `PROTOBUF_NOSR`.
    pub fn is_protobuf(self) -> bool {
        matches!(self, Format::Protobuf | Format::BareProtobuf)
    }
}

/// The suffix that Kafka Streams appends to the key of a window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WindowKey {
    /// The start of a tumbling or hopping window.
    Fixed {
        /// The size of the windows, which the key lacks.
        size_ms: i64,
    },
    /// The end and the start of a session.
    Session,
}

/// The properties `TIMESTAMP` and `TIMESTAMP_FORMAT`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventTime {
    /// A column of type `BIGINT`, `TIMESTAMP` or `STRING`.
    pub column: String,
    /// The pattern of a `STRING`, in the syntax of Java's `DateTimeFormatter`.
    pub pattern: Option<String>,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Kind::Stream => "stream",
            Kind::Table => "table",
        })
    }
}

/// Prints the name that properties use.
impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Format::None => "NONE",
            Format::Kafka => "KAFKA",
            Format::Delimited(_) => "DELIMITED",
            Format::Json => "JSON",
            Format::JsonSchema => "JSON_SR",
            Format::Avro => "AVRO",
            Format::Protobuf => "PROTOBUF",
            Format::BareProtobuf => "PROTOBUF_NOSR",
        })
    }
}

impl Relation {
    /// Rejects a change to a service's own topic. One foreign record would block its catalog.
    pub(crate) fn check_writable(&self, name: &Name) -> Result<()> {
        if !self.topic.starts_with(INTERNAL_TOPIC_PREFIX) {
            return Ok(());
        }
        Err(name.error(format!(
            "the topic {} belongs to Ottla SQL, so statements can only read it",
            self.topic
        )))
    }

    /// The key columns, in their order.
    pub fn keys(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(|it| it.role == Role::Key)
    }

    /// Whether a key column has the name of `ROWPARTITION` or `ROWOFFSET`, and so hides it.
    pub fn hides(&self, pseudo_column: &str) -> bool {
        POSITIONS.contains(&pseudo_column) && self.keys().any(|it| it.name == pseudo_column)
    }

    /// The schema of the rows that records decode to, and that encode to records: the columns, the
    /// bounds of the window if there is one, and the four pseudo-columns. Encoding ignores the
    /// partition and the offset, which may be null.
    pub fn schema(&self) -> SchemaRef {
        let columns = self.columns.iter();
        let columns = columns.map(|it| Field::new(&it.name, it.sql_type.to_arrow(), true));
        let bounds = self.window.iter().flat_map(|_| [WINDOW_START, WINDOW_END]);
        let bounds = bounds.map(|name| Field::new(name, DataType::Int64, true));
        let position = |name: &str, data_type| match self.hides(name) {
            true => Field::new(format!("${name}"), data_type, true),
            false => Field::new(name, data_type, true),
        };
        let pseudo = [
            Field::new(ROW_TIME, DataType::Int64, true),
            position(ROW_PARTITION, DataType::Int32),
            position(ROW_OFFSET, DataType::Int64),
            Field::new(TOMBSTONE, DataType::Boolean, false),
        ];
        let fields: Vec<Field> = columns.chain(bounds).chain(pseudo).collect();
        Arc::new(Schema::new(fields))
    }
}
