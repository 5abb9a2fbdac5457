//! Finds the columns that a statement does not declare.

use ottla_schema_client::{Part, SchemaId};
use ottla_sql_dialect::{
    Column, Format, Kind, ROW_OFFSET, ROW_PARTITION, ROW_TIME, Relation, Role, SqlType, TOMBSTONE,
};

use crate::error::Result;
use crate::record::Record;
use crate::registry::{Shape, format_of, shape_of};
use crate::sampling;
use crate::schemas::{Schemas, Shared};

/// The column of a key that has no field names.
const ROW_KEY: &str = "ROWKEY";
/// The column of a value that has no field names.
const ROW_VALUE: &str = "ROWVAL";
/// The distinct schemas that are requested for one topic's samples.
const MAX_SAMPLED_SCHEMAS: usize = 16;

/// The columns of a key or a value, according to the Schema Registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registered {
    /// The schema's format.
    pub format: Format,
    /// The columns. A key is one column `ROWKEY`, except in Protobuf. A value that is not a record
    /// is one column `ROWVAL`.
    pub columns: Vec<Column>,
    /// The value for `Relation::wraps_single_value`.
    pub wraps_single_value: bool,
}

/// The columns of the latest version of the subject `TOPIC-key` or `TOPIC-value`, or `None` if that
/// subject does not exist. It blocks.
pub fn registered_columns(
    schemas: &Schemas,
    topic: &str,
    part: Part,
) -> Result<Option<Registered>> {
    let columns = |id: i32| columns_of(schemas, &schemas.by_id(id.into())?, None, part);
    schemas
        .latest(&part.subject(topic))?
        .map(columns)
        .transpose()
}

/// A stream for an undeclared topic, from some of its records: the columns of the schemas that they
/// name, else the fields of their JSON, else one column of strings or bytes. It blocks if the
/// records name a schema, or if there are none.
pub fn infer_relation(schemas: &Schemas, topic: &str, samples: &[Record<'_>]) -> Result<Relation> {
    let mut value = infer(schemas, topic, samples, Part::Value)?;
    let mut key = infer(schemas, topic, samples, Part::Key)?;
    if !samples.is_empty() && samples.iter().all(|it| it.key.is_none()) {
        (key.format, key.columns) = (Format::None, Vec::new());
    }
    let pseudo = [ROW_TIME, ROW_PARTITION, ROW_OFFSET, TOMBSTONE];
    value.columns.retain(|it| !pseudo.contains(&&*it.name));
    let is_taken = |name: &str| value.columns.iter().any(|it| it.name == name);
    key.columns
        .retain(|it| !pseudo.contains(&&*it.name) && !is_taken(&it.name));
    Ok(Relation {
        name: topic.to_owned(),
        kind: Kind::Stream,
        topic: topic.to_owned(),
        columns: [key.columns, value.columns].concat(),
        key_format: key.format,
        value_format: value.format,
        wraps_single_value: value.wraps_single_value,
        window: None,
        event_time: None,
    })
}

/// A key or a value, with the header that may name its schema.
type Sample<'a> = (&'a [u8], Option<&'a [u8]>);

fn infer(schemas: &Schemas, topic: &str, records: &[Record<'_>], part: Part) -> Result<Registered> {
    let samples = records.iter().filter_map(|record| {
        let bytes = if part == Part::Key {
            record.key
        } else {
            record.value
        };
        Some((bytes?, record.headers.last(part.header())))
    });
    let samples: Vec<Sample<'_>> = samples.collect();
    let registered = match schemas.is_configured() {
        true if samples.is_empty() && (part == Part::Value || records.is_empty()) => {
            registered_columns(schemas, topic, part)?
        }
        true => named_columns(schemas, topic, &samples, part)?,
        false => None,
    };
    if let Some(registered) = registered {
        return Ok(registered);
    }
    let samples: Vec<_> = samples.iter().map(|it| it.0).collect();
    Ok(match (sampling::json_fields(&samples), part) {
        (Some(fields), Part::Value) => wrapped(Format::Json, fields, part),
        (Some(fields), Part::Key) => anonymous(Format::Json, SqlType::Struct(fields), part),
        (None, _) => anonymous(Format::Kafka, sampling::primitive_type(&samples), part),
    })
}

/// The columns of all schemas that the samples name, if most of them name one. The subject's
/// latest version decides their order and types, because the samples may be older.
fn named_columns(
    schemas: &Schemas,
    topic: &str,
    samples: &[Sample<'_>],
    part: Part,
) -> Result<Option<Registered>> {
    // Small integers start like the wire format, with the id 0 that no registry assigns.
    let framed = samples
        .iter()
        .filter_map(|it| SchemaId::split(it.0, it.1).ok());
    let framed: Vec<_> = framed.filter(|it| it.0 != SchemaId::Id(0)).collect();
    if framed.len() * 2 < samples.len() {
        return Ok(None);
    }
    let (mut ids, mut found) = (Vec::new(), Vec::<(SchemaId, Shared, Option<String>)>::new());
    for (id, payload) in framed.iter().rev() {
        if !ids.contains(id) && ids.len() < MAX_SAMPLED_SCHEMAS {
            ids.push(*id);
        }
        let schema = match ids.contains(id).then(|| schemas.by_id(*id)) {
            Some(Ok(schema)) => schema,
            Some(Err(error)) if !error.concerns_record() => return Err(error.into()),
            _ => continue,
        };
        let message = schema.split_message(payload).ok().map(|it| it.0);
        let is_new = found.iter().all(|it| (it.0, &it.2) != (*id, &message));
        if is_new && schema.decode(payload, None).is_ok() {
            found.push((*id, schema, message));
        }
    }
    let Some((_, newest, message)) = found.first().cloned() else {
        return Ok(None);
    };
    let latest = schemas.latest(&part.subject(topic))?;
    let latest = latest.map(|id| schemas.by_id(id.into())).transpose()?;
    let has_message =
        |it: &Shared| message.is_none() || it.descriptor(message.as_deref()).is_some();
    let latest = latest.filter(|it| it.format() == newest.format() && has_message(it));
    let mut all = columns_of(schemas, &latest.unwrap_or(newest), message.as_deref(), part)?;
    for (_, schema, message) in found {
        let mut more = columns_of(schemas, &schema, message.as_deref(), part)?;
        if all.wraps_single_value && more.wraps_single_value {
            more.columns
                .retain(|new| all.columns.iter().all(|it| it.name != new.name));
            all.columns.append(&mut more.columns);
        }
    }
    Ok(Some(all))
}

fn columns_of(
    schemas: &Schemas,
    schema: &Shared,
    message: Option<&str>,
    part: Part,
) -> Result<Registered> {
    let (format, shape) = (format_of(schema), shape_of(schemas, schema, message)?);
    let is_wrapped = part == Part::Value || format == Format::Protobuf;
    Ok(match (&shape, shape.sql_type()) {
        (Shape::Record(_), SqlType::Struct(fields)) if is_wrapped => wrapped(format, fields, part),
        (_, sql_type) => anonymous(format, sql_type, part),
    })
}

fn wrapped(format: Format, fields: Vec<(String, SqlType)>, part: Part) -> Registered {
    let role = || {
        if part == Part::Key {
            Role::Key
        } else {
            Role::Value
        }
    };
    let columns = fields.into_iter().map(|(name, sql_type)| Column {
        name,
        sql_type,
        role: role(),
    });
    Registered {
        format,
        columns: columns.collect(),
        wraps_single_value: true,
    }
}

fn anonymous(format: Format, sql_type: SqlType, part: Part) -> Registered {
    let name = if part == Part::Key {
        ROW_KEY
    } else {
        ROW_VALUE
    };
    Registered {
        wraps_single_value: false,
        ..wrapped(format, vec![(name.to_owned(), sql_type)], part)
    }
}
