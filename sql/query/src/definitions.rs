//! Turns `CREATE` statements into relations and plans. It reads, and changes nothing.

use ottla_sql_dialect::{
    Catalog, Column, Declare, Format, Name, Persist, Relation, Role, StreamingPlan,
    plan_persistent, quote,
};
use ottla_sql_formats::{Sampler, declared_relation, keep_first_defaults, needs_samples};
use ottla_sql_sink::iceberg::note_unselected_defaults;

use crate::error::{Error, ErrorKind, Result};
use crate::sources;
use crate::task::Task;

/// The relation that a statement declares.
pub(crate) async fn declared(task: &Task, statement: &Declare) -> Result<Relation> {
    let mut samples = Sampler::default();
    if needs_samples(&task.schemas, statement)? {
        let topic = statement.properties.topic.as_deref().unwrap_or_default();
        match sources::sample_topic(&task.cluster, topic).await {
            Ok(found) => samples = found,
            // A declaration needs no permission to read.
            Err(error) if error.kind == ErrorKind::Denied => {
                let warning = format!(
                    "cannot check which Protobuf message the records have: {error}; set \
                     KEY_SCHEMA_FULL_NAME or VALUE_SCHEMA_FULL_NAME"
                );
                task.warn([warning]).await?;
            }
            Err(error) => return Err(error),
        }
    }
    Ok(declared_relation(&task.schemas, statement, &samples)?)
}

/// Plans a persistent query, and returns its sources too.
pub(crate) async fn plan(
    task: &Task,
    catalog: &Catalog,
    statement: &Persist,
) -> Result<(Vec<Relation>, StreamingPlan)> {
    let names = &statement.select.sources;
    let follows_schema = catalog.follows_schema(statement);
    let mut relations = match follows_schema {
        true => vec![followed_source(task, catalog, statement).await?],
        false => fixed_sources(task, catalog, names).await?,
    };
    let plan = plan_persistent(&task.resources.state()?, statement, &relations, catalog)?;
    if follows_schema {
        note_unselected_defaults(&mut relations[0], &plan);
    }
    Ok((relations, plan))
}

/// A replaced sink keeps its defaults. It keeps an undeclared topic's columns too, because another
/// sample could give other types.
async fn followed_source(task: &Task, catalog: &Catalog, statement: &Persist) -> Result<Relation> {
    let name = &statement.select.sources[0];
    let previous = catalog.query(&statement.name).filter(|_| !statement.reset);
    let previous = previous.and_then(|it| name.find(&it.sources, |it| &it.name));
    let mut source = match (catalog.relation(name), previous) {
        (Some(declared), _) => declared.relation.clone(),
        (None, Some(previous)) => previous.clone(),
        (None, None) => sources::to_follow(task, name).await?.ok_or_else(|| {
            name.error(format!(
                "topic {name} has no record and no schema: write a record, or declare it"
            ))
        })?,
    };
    match previous {
        Some(previous) => {
            source.value_schema.defaults = previous.value_schema.defaults.clone();
            source.value_schema.unselected = previous.value_schema.unselected.clone();
        }
        None => keep_first_defaults(&mut source, &task.schemas)?,
    }
    Ok(source)
}

async fn fixed_sources(task: &Task, catalog: &Catalog, names: &[Name]) -> Result<Vec<Relation>> {
    let relations = sources::relations(task, catalog, names).await?;
    for (name, relation) in names.iter().zip(&relations) {
        if catalog.relation(name).is_none() && !relation.value_format.has_schema() {
            return Err(undeclared(name, relation));
        }
    }
    Ok(relations)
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
