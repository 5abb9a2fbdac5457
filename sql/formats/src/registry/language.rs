//! Dispatches on the language of a schema.

use ottla_schema_client::{Format as Language, Schema};
use ottla_sql_dialect::Format;

use super::shape::Shape;
use super::{avro, json_schema, protobuf};
use crate::error::Result;
use crate::schemas::{Schemas, Shared};

/// The format of the records that name this schema.
pub fn format_of(schema: &Schema) -> Format {
    match schema.format() {
        Language::Avro => Format::Avro,
        Language::Protobuf => Format::Protobuf,
        Language::Json => Format::JsonSchema,
    }
}

/// The shape of a schema's records. `message` selects a Protobuf message other than the first.
pub fn shape_of(schemas: &Schemas, schema: &Shared, message: Option<&str>) -> Result<Shape> {
    Ok(match schema.format() {
        Language::Avro => avro::shape(schema, schemas.has_connect_types)?,
        Language::Protobuf => schema
            .descriptor(message)
            .map_or(Shape::Any, protobuf::shape),
        Language::Json => json_schema::shape(schema, &schemas.dependencies(schema)?)?,
    })
}
