//! The formats whose schemas are in the Schema Registry.
//!
//! `avro`, `protobuf` and `json_schema` convert between schemas and types. Records pass through
//! the schema client's `Value`, which `read` and `write` convert.

mod avro;
mod json_schema;
mod protobuf;
mod read;
mod shape;
mod write;

use ottla_schema_client::{Definition, Format as Language, Schema};
use ottla_sql_dialect::Format;

pub use self::read::Reader;
pub use self::shape::Shape;
pub use self::write::Writer;
use crate::error::Result;
use crate::layout::Layout;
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
        Language::Avro => avro::shape(schema)?,
        Language::Protobuf => schema
            .descriptor(message)
            .map_or(Shape::Any, protobuf::shape),
        Language::Json => json_schema::shape(schema, &schemas.dependencies(schema)?)?,
    })
}

/// A schema for these columns, if their format needs one, or why there can be none.
pub fn definition(layout: &Layout) -> std::result::Result<Option<Definition>, String> {
    let sql_type = layout.sql_type();
    let definition = match layout.format {
        Format::Avro => Definition::new(Language::Avro, avro::text(&sql_type)),
        Format::Protobuf => Definition::new(Language::Protobuf, protobuf::text(&layout.columns)?),
        Format::JsonSchema => Definition::new(Language::Json, json_schema::text(&sql_type)),
        _ => return Ok(None),
    };
    Schema::parse(definition.format, &definition.text, &[]).map_err(|it| it.to_string())?;
    Ok(Some(definition))
}

/// A writer with the subject's latest schema if that can hold the columns, so that the topic's
/// consumers see no change. Otherwise, it registers `definition`.
pub fn writer(
    schemas: &Schemas,
    topic: &str,
    layout: &Layout,
    definition: &Definition,
) -> Result<Writer> {
    let subject = layout.part.subject(topic);
    let with_id = |id: i32| -> Result<(Shared, Shape)> {
        let schema = schemas.by_id(id.into())?;
        let shape = shape_of(schemas, &schema, None)?;
        Ok((schema, shape))
    };
    if let Some(id) = schemas.latest(&subject)? {
        let (schema, shape) = with_id(id)?;
        if schema.format() == definition.format && shape.can_hold(&layout.sql_type()) {
            return Ok(Writer { id, schema, shape });
        }
    }
    let id = schemas.register(&subject, definition)?;
    let (schema, shape) = with_id(id)?;
    Ok(Writer { id, schema, shape })
}
