//! Finds or registers the schema with which a key or a value is written.

use ottla_schema_client::{Definition, Format as Language, Schema};
use ottla_sql_dialect::{Format, SqlType};
use prost_reflect::MessageDescriptor;

use super::language::{format_of, shape_of};
use super::shape::Shape;
use super::write::Writer;
use super::{avro, json_schema, proto_file, protobuf};
use crate::error::{Converted, Error, Invalid, Result};
use crate::layout::Layout;
use crate::schemas::{History, Schemas, Shared};

/// A schema for these columns, if their format needs one, or why there can be none. `earlier` has
/// the Protobuf message in the subject's versions, newest first.
pub fn definition(
    layout: &Layout,
    earlier: &[MessageDescriptor],
) -> std::result::Result<Option<Definition>, String> {
    let sql_type = layout.sql_type();
    let name = layout.schema.stated.full_name.as_deref();
    let definition = match layout.format {
        Format::Avro => Definition::new(Language::Avro, avro::text(&sql_type, name)),
        Format::JsonSchema => Definition::new(Language::Json, json_schema::titled(&sql_type, name)),
        Format::Protobuf | Format::BareProtobuf => {
            Definition::new(Language::Protobuf, proto_file::text(layout, earlier)?)
        }
        _ => return Ok(None),
    };
    Schema::parse(definition.format, &definition.text, &[]).map_err(|it| it.to_string())?;
    Ok(Some(definition))
}

/// The schema of `PROTOBUF_NOSR`.
pub fn bare_schema(layout: &Layout) -> std::result::Result<Shared, String> {
    let text = proto_file::text(layout, &[])?;
    let schema = Schema::parse(Language::Protobuf, &text, &[]).map_err(|it| it.to_string())?;
    Ok(Shared::Local(schema.into()))
}

/// A writer for a format with a schema. It prefers a schema that the subject has, so that the
/// topic's consumers see no change.
pub fn writer(schemas: &Schemas, layout: &Layout) -> Result<Writer> {
    if layout.format == Format::BareProtobuf {
        let schema = bare_schema(layout).map_err(Error::invalid)?;
        return open(schemas, layout, None, schema);
    } else if let Some(id) = layout.schema.stated.id {
        return stated(schemas, layout, id);
    }
    let mut earlier = Vec::new();
    if let Some(latest) = schemas.latest(&layout.subject)? {
        // A schema of the subject need not have the representation of nulls that is asked for.
        let may_reuse = layout.schema.stated.nulls.is_none();
        if may_reuse && let Some(writer) = current(schemas, layout, latest)? {
            return Ok(writer);
        }
        for (id, schema) in History::new(&layout.subject).load(schemas)? {
            earlier.extend(protobuf::message_for(&schema, layout));
            // The columns may have the names that the producers' fields had before a rename.
            let writer = open(schemas, layout, Some(id), schema)?;
            let is_theirs = matches!(&writer.shape, Shape::Record(it) if !it.is_generated());
            let has_renames = layout.format != Format::JsonSchema;
            if may_reuse && is_theirs && has_renames && check(&writer, layout).is_ok() {
                return Ok(writer);
            }
        }
    }
    let definition = definition(layout, &earlier).map_err(Error::invalid)?;
    let definition = definition.expect("the caller has a format with a schema");
    let id = schemas.register(&layout.subject, &definition)?;
    open(schemas, layout, Some(id), schemas.by_id(id)?)
}

/// A writer with the latest schema, or else with that of the declaration, if one has the columns.
fn current(schemas: &Schemas, layout: &Layout, latest: i32) -> Result<Option<Writer>> {
    let suitable = |id: i32| -> Result<Option<Writer>> {
        // The declaration's schema may have been deleted since.
        let Ok(schema) = schemas.find(id.into())? else {
            return Ok(None);
        };
        let writer = open(schemas, layout, Some(id), schema)?;
        Ok(check(&writer, layout).is_ok().then_some(writer))
    };
    let origin = layout.schema.origin.map(suitable).transpose()?.flatten();
    Ok(match (suitable(latest)?, origin) {
        (Some(latest), Some(origin)) if latest.shape.renumbers(&origin.shape) => Some(origin),
        (latest, origin) => latest.or(origin),
    })
}

/// A writer with the schema that `KEY_SCHEMA_ID` or `VALUE_SCHEMA_ID` names.
fn stated(schemas: &Schemas, layout: &Layout, id: i32) -> Result<Writer> {
    let mut writer = open(schemas, layout, Some(id), schemas.by_id(id)?)?;
    let checked =
        check(&writer, layout).and_then(|()| match writer.shape.unfilled(&layout.sql_type()) {
            Some(field) => Err(Invalid::new(format!(
                "the required field {field} has no column"
            ))),
            None => Ok(()),
        });
    if let Err(why) = checked {
        let noun = layout.noun();
        let property = noun.to_uppercase();
        return Err(Error::invalid(format!(
            "cannot write the {noun} with schema {id}: {why}; give the columns the names and \
             types of its fields, or change {property}_SCHEMA_ID"
        )));
    }
    if schemas.latest(&layout.subject)? != Some(id) {
        schemas.register(&layout.subject, &writer.schema.definition())?;
    }
    writer.uses_defaults = true;
    Ok(writer)
}

fn open(schemas: &Schemas, layout: &Layout, id: Option<i32>, schema: Shared) -> Result<Writer> {
    let message = protobuf::message_for(&schema, layout).map(|it| it.full_name().to_owned());
    Ok(Writer {
        id,
        shape: shape_of(schemas, &schema, message.as_deref())?,
        schema,
        message,
        uses_defaults: false,
    })
}

/// Checks that a schema has the format, the name and the columns.
fn check(writer: &Writer, layout: &Layout) -> Converted {
    let format = format_of(&writer.schema);
    if format != layout.format {
        let wanted = layout.format;
        return Err(Invalid::new(format!(
            "it has the format {format} instead of {wanted}"
        )));
    }
    let sql_type = layout.sql_type();
    if let (Some(name), SqlType::Struct(_)) = (&layout.schema.stated.full_name, &sql_type)
        && writer.schema.descriptor(Some(name)).is_none()
        && writer.schema.record_name().as_ref() != Some(name)
    {
        return Err(Invalid::new(format!("it does not define {name}")));
    }
    writer.shape.check_holds(&sql_type)
}
