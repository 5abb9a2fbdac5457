//! Completes a declaration from the Schema Registry: the columns that it omits, and the schema
//! against which its records are resolved.

use std::collections::BTreeSet;

use ottla_schema_client::Part;
use ottla_sql_dialect::{Declare, Format, Relation, SchemaProperties};

use crate::decoder::Decoder;
use crate::error::{Error, Result};
use crate::infer::{Inferred, Sampler, columns_of, role};
use crate::layout::noun;
use crate::registry::{format_of, messages, outermost, shape_of};
use crate::schemas::{Schemas, Shared};

/// The key or the value of a declaration.
struct Declared<'a> {
    statement: &'a Declare,
    part: Part,
    format: Format,
    stated: &'a SchemaProperties,
    has_columns: bool,
    subject: String,
}

/// The registry's contribution to a key or a value.
#[derive(Default)]
struct Found {
    origin: Option<i32>,
    message: Option<String>,
    inferred: Option<Inferred>,
}

/// Whether [`declared_relation`] needs records of the topic, to select a Protobuf message. It
/// blocks.
pub fn needs_samples(schemas: &Schemas, statement: &Declare) -> Result<bool> {
    for part in [Part::Key, Part::Value] {
        let it = Declared::new(statement, part);
        if it.format == Format::Protobuf
            && !it.has_columns
            && it.stated.full_name.is_none()
            && let Some(id) = it.id(schemas)?
            && let [first, rest @ ..] = &messages(&*schemas.by_id(id)?)[..]
            && (!rest.is_empty() || first.child_messages().any(|it| !it.is_map_entry()))
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The relation that a statement declares. The registry supplies the columns of a key or a value
/// for which the statement has none, and the call blocks meanwhile.
pub fn declared_relation(
    schemas: &Schemas,
    statement: &Declare,
    samples: &Sampler,
) -> Result<Relation> {
    let key = Declared::new(statement, Part::Key).find(schemas, samples)?;
    let value = Declared::new(statement, Part::Value).find(schemas, samples)?;
    let inferred = key.inferred.iter().chain(&value.inferred);
    let columns = inferred.flat_map(|it| it.columns.clone()).collect();
    let mut relation = statement.relation(columns).map_err(Error::invalid)?;
    if let Some(inferred) = value.inferred {
        relation.wraps_single_value = inferred.is_wrapped;
    }
    relation.key_schema.origin = key.origin;
    relation.key_schema.message = key.message;
    relation.value_schema.origin = value.origin;
    relation.value_schema.message = value.message;
    Decoder::new(&relation, None, schemas).map_err(Error::invalid)?;
    Ok(relation)
}

impl<'a> Declared<'a> {
    fn new(statement: &'a Declare, part: Part) -> Declared<'a> {
        let properties = &statement.properties;
        let (format, stated) = match part {
            Part::Key => (properties.key_format, &properties.key_schema),
            Part::Value => (properties.value_format, &properties.value_schema),
        };
        Declared {
            statement,
            part,
            format: format.expect("a declaration has both formats"),
            stated,
            has_columns: statement.columns.iter().any(|it| it.role == role(part)),
            subject: part.subject(properties.topic.as_deref().unwrap_or_default()),
        }
    }

    /// The name of a property of this part.
    fn property(&self, name: &str) -> String {
        format!("{}_{name}", noun(self.part).to_uppercase())
    }

    fn id(&self, schemas: &Schemas) -> Result<Option<i32>> {
        match self.stated.id {
            Some(id) => Ok(Some(id)),
            None => schemas.latest(&self.subject),
        }
    }

    fn find(&self, schemas: &Schemas, samples: &Sampler) -> Result<Found> {
        let id_property = self.property("SCHEMA_ID");
        match (self.format.has_schema(), self.has_columns, self.stated.id) {
            (false, _, Some(_)) => Err(Error::invalid(format!(
                "{id_property} needs the format 'AVRO', 'PROTOBUF' or 'JSON_SR'"
            ))),
            (false, ..) => Ok(Found::default()),
            (true, true, Some(_)) => Err(Error::invalid(format!(
                "{id_property} supplies the {} columns: remove them, or remove the property",
                noun(self.part)
            ))),
            // JSON has no renames, and only the workers need a registry for declared columns.
            (true, true, None) if self.format == Format::JsonSchema || !schemas.is_configured() => {
                Ok(Found::default())
            }
            (true, true, None) => Ok(Found {
                origin: self.id(schemas)?,
                ..Found::default()
            }),
            (true, false, _) => match self.id(schemas)? {
                Some(id) => self.infer(schemas, id, samples),
                None if self.part == Part::Key => Ok(Found::default()),
                None => Err(Error::invalid(format!(
                    "subject {} does not exist: register a schema, set {id_property}, or declare \
                     the columns",
                    self.subject
                ))),
            },
        }
    }

    fn infer(&self, schemas: &Schemas, id: i32, samples: &Sampler) -> Result<Found> {
        let schema = schemas.by_id(id)?;
        let source = match self.stated.id {
            Some(id) => format!("schema {id}"),
            None => format!("subject {}", self.subject),
        };
        let format = format_of(&schema);
        if format != self.format {
            return Err(Error::invalid(format!(
                "{source} has the format {format}, and the statement declares {}",
                self.format
            )));
        }
        let message = match format {
            Format::Protobuf => Some(self.message(schemas, &schema, &source, samples)?),
            _ => None,
        };
        let shape = shape_of(schemas, &schema, message.as_deref())?;
        let wraps = self.statement.properties.wraps_single_value;
        let inferred = columns_of(format, &shape, self.part, wraps != Some(false));
        if self.part == Part::Value && wraps == Some(true) && !inferred.is_wrapped {
            return Err(Error::invalid(format!(
                "{source} is not a record with fields: remove WRAP_SINGLE_VALUE=true"
            )));
        }
        Ok(Found {
            origin: Some(id),
            message,
            inferred: Some(inferred),
        })
    }

    /// The Protobuf message that the statement names, else the one that the records name.
    fn message(
        &self,
        schemas: &Schemas,
        schema: &Shared,
        source: &str,
        samples: &Sampler,
    ) -> Result<String> {
        let property = self.property("SCHEMA_FULL_NAME");
        let full_name = |name: &str| Some(schema.descriptor(Some(name))?.full_name().to_owned());
        if let Some(name) = &self.stated.full_name {
            return full_name(name).ok_or_else(|| {
                let known = messages(schema);
                let known: Vec<_> = known.iter().map(|it| it.full_name()).collect();
                Error::invalid(format!(
                    "{source} has no message {name}: set {property} to one of {}",
                    known.join(", ")
                ))
            });
        }
        let named = samples.named(schemas, self.part)?.into_iter();
        let named: BTreeSet<String> = named.filter_map(|it| full_name(&it.2?)).collect();
        if 1 < named.len() {
            return Err(Error::invalid(format!(
                "the records have the messages {}: select one with {property}, or declare the \
                 columns",
                Vec::from_iter(named).join(", ")
            )));
        }
        let guess = || Some(outermost(schema)?.full_name().to_owned());
        let message = named.into_iter().next().or_else(guess);
        message.ok_or_else(|| Error::invalid(format!("{source} has no message")))
    }
}
