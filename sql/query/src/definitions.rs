//! Turns `CREATE` statements into relations and plans. It reads, and changes nothing.

use ottla_sql_dialect::{
    Catalog, Column, Declare, Format, Name, Persist, Relation, Role, StreamingPlan,
    plan_persistent, quote,
};
use ottla_sql_formats::{Decoder, Part, Schemas, registered_columns};

use crate::error::{Error, Result};
use crate::sources;
use crate::task::Task;

/// Whether a format keeps its schemas in the registry.
pub(crate) fn has_schema(format: Format) -> bool {
    matches!(format, Format::Avro | Format::Protobuf | Format::JsonSchema)
}

/// The relation that a statement declares. The registry supplies the columns of a key or a value
/// for which the statement has none, and the call blocks meanwhile.
pub fn declared_relation(schemas: &Schemas, statement: &Declare) -> Result<Relation> {
    let properties = &statement.properties;
    let topic = properties.topic.as_deref().unwrap_or_default();
    let (mut inferred, mut wraps_single_value) = (Vec::<Column>::new(), None);
    for (part, role, format) in [
        (Part::Key, Role::Key, properties.key_format),
        (Part::Value, Role::Value, properties.value_format),
    ] {
        let is_declared = statement.columns.iter().any(|it| it.role == role);
        let Some(format) = format.filter(|it| has_schema(*it) && !is_declared) else {
            continue;
        };
        let subject = part.subject(topic);
        match registered_columns(schemas, topic, part)? {
            Some(found) if found.format != format => {
                return Err(Error::invalid(format!(
                    "subject {subject} has the format {}, and the statement declares {format}",
                    found.format
                )));
            }
            Some(found) => {
                if role == Role::Value {
                    wraps_single_value = Some(found.wraps_single_value);
                }
                inferred.extend(found.columns);
            }
            None if role == Role::Value => {
                return Err(Error::invalid(format!(
                    "subject {subject} does not exist: register a schema, or declare the columns"
                )));
            }
            None => {}
        }
    }
    let mut relation = statement.relation(inferred)?;
    let wraps = properties.wraps_single_value.or(wraps_single_value);
    relation.wraps_single_value = wraps.unwrap_or(relation.wraps_single_value);
    Decoder::new(&relation, None, schemas).map_err(Error::invalid)?;
    Ok(relation)
}

/// Plans a persistent query, and returns its sources too.
pub(crate) async fn plan(
    task: &Task,
    catalog: &Catalog,
    statement: &Persist,
) -> Result<(Vec<Relation>, StreamingPlan)> {
    let names = &statement.select.sources;
    let relations = sources::relations(task, catalog, names).await?;
    for (name, relation) in names.iter().zip(&relations) {
        if catalog.relation(name).is_none() && !has_schema(relation.value_format) {
            return Err(undeclared(name, relation));
        }
    }
    let plan = plan_persistent(&task.resources.state()?, statement, &relations, catalog)?;
    Ok((relations, plan))
}

/// A sample can miss a field or mistake its type, and a persistent query would keep that forever.
fn undeclared(name: &Name, sampled: &Relation) -> Error {
    let message = format!(
        "topic {} has no schema in the registry, so a persistent query needs its declaration, \
         such as: {}",
        sampled.topic,
        declaration(sampled)
    );
    name.error(message).into()
}

/// A statement that declares an inferred stream.
pub(crate) fn declaration(relation: &Relation) -> String {
    let column = |it: &Column| {
        let key = if it.role == Role::Key { " KEY" } else { "" };
        format!("{} {}{key}", quote(&it.name), it.sql_type)
    };
    let columns: Vec<_> = relation.columns.iter().map(column).collect();
    let unwrapped = !relation.wraps_single_value && relation.value_format != Format::Kafka;
    format!(
        "CREATE STREAM {} ({}) WITH (KAFKA_TOPIC='{}', KEY_FORMAT='{}', VALUE_FORMAT='{}'{});",
        quote(&relation.name.to_uppercase()),
        columns.join(", "),
        relation.topic,
        relation.key_format,
        relation.value_format,
        if unwrapped {
            ", WRAP_SINGLE_VALUE=false"
        } else {
            ""
        },
    )
}
