//! The properties that refine the format of a key or a value. The catalog stores them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::types::SqlType;

/// The schema of a key or a value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PartSchema {
    /// The properties of the statement.
    pub stated: SchemaProperties,
    /// The id of the schema whose fields the columns named when they were declared. Records of
    /// other versions are resolved against it.
    pub origin: Option<i32>,
    /// The Protobuf message from which the columns were inferred.
    pub message: Option<String>,
    /// Whether the columns come from a sample of the records, which can miss fields and types.
    pub is_sampled: bool,
    /// Whether a column takes only the JSON field with exactly its name, as in the sample of an
    /// interactive query.
    #[serde(skip)]
    pub matches_exactly: bool,
    /// Whether the only column is a whole Protobuf message, instead of its only field.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_whole_message: bool,
    /// The types that a user has chosen instead of the sampled ones, by their dotted paths.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub chosen_types: BTreeMap<String, SqlType>,
    /// The fields that a later schema has renamed, by their dotted paths: its id and their new names.
    /// The columns keep their names, so that the query stays valid.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub renamed: BTreeMap<String, (i32, String)>,
    /// The JSON of each recorded Avro default, by dotted path. It takes precedence over the schemas'.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub defaults: BTreeMap<String, String>,
    /// The paths in `defaults` whose fields a sink has left out of its table at some time.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unselected: BTreeSet<String>,
    /// The values that the column `ROWVAL` takes as they are, beside the columns for their fields.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub raw_values: Option<RawValues>,
    /// The dotted path of a field without which a value is undecodable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub required_field: Option<String>,
    /// The rule of a stored query for a relation that does not state `PROTOBUF_FIELDS`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_fields: Option<ProtobufFields>,
    /// Whether the logical types of Kafka Connect and Debezium apply. In JSON, each record then has
    /// the members `schema` and `payload`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_connect_types: bool,
}

/// A choice among the values of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RawValues {
    /// Those that are not objects of the format.
    WithoutFields,
    /// All, so a new field needs no column. The format is JSON.
    All,
}

/// The properties that select or shape a schema, without their prefix `KEY_` or `VALUE_`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SchemaProperties {
    /// `SCHEMA_ID`: records are written with exactly this schema.
    pub id: Option<i32>,
    /// `SCHEMA_FULL_NAME`: the Avro record, the Protobuf message or the JSON schema's title.
    pub full_name: Option<String>,
    /// `PROTOBUF_NULLABLE_REPRESENTATION`.
    pub nulls: Option<ProtobufNulls>,
    /// `PROTOBUF_FIELDS`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fields: Option<ProtobufFields>,
}

/// The identity of a Protobuf field across the versions of its message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProtobufFields {
    /// `NAME`, for messages that a connector numbers by position.
    Name,
    /// `NUMBER`, as Protobuf defines it.
    Number,
    /// A guess from the message's name, for `ottla iceberg sync`. No statement can choose it.
    Guess,
}

/// The way in which a generated Protobuf schema tells a null from a zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProtobufNulls {
    /// `OPTIONAL`: scalars have the label `optional`.
    Optional,
    /// `WRAPPER`: scalars are messages such as `google.protobuf.Int32Value`.
    Wrapper,
}

impl PartSchema {
    pub(crate) fn is_default(&self) -> bool {
        *self == PartSchema::default()
    }
}

impl SchemaProperties {
    /// Whether the statement has none of them.
    pub fn is_empty(&self) -> bool {
        *self == SchemaProperties::default()
    }
}

/// Prints the properties as a statement spells them.
impl fmt::Display for SchemaProperties {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = self.id.map(|it| format!("SCHEMA_ID={it}"));
        let name = (self.full_name.as_ref()).map(|it| format!("SCHEMA_FULL_NAME='{it}'"));
        let nulls = self.nulls.map(|it| match it {
            ProtobufNulls::Optional => "PROTOBUF_NULLABLE_REPRESENTATION='OPTIONAL'".to_owned(),
            ProtobufNulls::Wrapper => "PROTOBUF_NULLABLE_REPRESENTATION='WRAPPER'".to_owned(),
        });
        let fields = (self.fields).map(|it| format!("PROTOBUF_FIELDS='{it:?}'").to_uppercase());
        let stated: Vec<_> = [id, name, nulls, fields].into_iter().flatten().collect();
        f.write_str(&stated.join(", "))
    }
}
