//! The statements that change the catalog.
//!
//! A statement first checks its change against the catalog that it has read, then creates topics
//! and schemas, and then appends the change. So a definition never precedes its topic. If another
//! writer's record conflicts with it, the statement starts again on the newer catalog.

use ottla_client::ErrorCode;
use ottla_client::admin::{CreateTopic, DeleteTopic, TopicDescription};
use ottla_operations::units::count;
use ottla_sql_dialect::{
    Catalog, Change, Control, Declare, Destination, DropObject, Edit, Kind, Name, Persist, Query,
    Relation, Statement, StreamingPlan, TopicProperties, plan_stored,
};
use ottla_sql_formats::{Decoder, Encoder, Part};

use crate::catalog_topic::CatalogTopic;
use crate::definitions;
use crate::error::{Error, Result};
use crate::reader;
use crate::service::Service;
use crate::task::Task;

/// Each conflict means that another statement has succeeded, so few attempts are enough.
const MAX_ATTEMPTS: usize = 5;

/// A statement that is ready for the catalog.
struct Prepared {
    /// `None` if there is nothing to do.
    change: Option<Change>,
    message: String,
    /// The relation whose topic is deleted once the change has taken effect.
    deletes: Option<Relation>,
}

impl Prepared {
    fn new(change: Option<Change>, message: String) -> Prepared {
        let deletes = None;
        Prepared {
            change,
            message,
            deletes,
        }
    }
}

/// Runs `CREATE`, `ALTER`, `DROP`, `PAUSE`, `RESUME`, `TERMINATE` or `INSERT INTO ... SELECT`.
pub(crate) async fn run(task: &Task, topic: &mut CatalogTopic, statement: &Statement) -> Result {
    topic.refresh().await?;
    let mut attempts = 0;
    let prepared = loop {
        let catalog = topic.catalog();
        let prepared = match statement {
            Statement::Declare(it) => declare(task, catalog, it).await?,
            Statement::Persist(it) => persist(task, catalog, it).await?,
            Statement::Drop(it) => drop_object(catalog, it)?,
            Statement::Edit(it) => edit(task, catalog, it).await?,
            Statement::Control(action, name) => control(catalog, *action, name.as_ref())?,
            _ => unreachable!("the session passes only these statements"),
        };
        let Some(change) = &prepared.change else {
            break prepared;
        };
        attempts += 1;
        match topic.append(change).await? {
            Ok(()) => break prepared,
            Err(conflict) if attempts == MAX_ATTEMPTS => return Err(conflict.into()),
            Err(_) => {}
        }
    };
    if let Some(relation) = &prepared.deletes {
        let left = format!(
            "dropped {}, but cannot delete its topic and schemas",
            relation.name
        );
        delete_topic(task, relation)
            .await
            .map_err(|why| why.within(left))?;
    }
    task.message(prepared.message).await
}

fn exists(name: &Name) -> Prepared {
    Prepared::new(None, format!("{} already exists.", name.folded()))
}

fn verb(change: &Change) -> &'static str {
    match change {
        Change::Create {
            replaces: Some(_), ..
        } => "Replaced",
        _ => "Created",
    }
}

async fn edit(task: &Task, catalog: &Catalog, statement: &Edit) -> Result<Prepared> {
    let edited = catalog.edit(&task.resources.state()?, statement)?;
    if let Some(Change::Create {
        definition: Some(altered),
        ..
    }) = &edited.change
    {
        Decoder::new(&altered.relation, None, &task.schemas).map_err(Error::invalid)?;
    }
    task.warn(edited.warning).await?;
    Ok(Prepared::new(edited.change, edited.message))
}

async fn declare(task: &Task, catalog: &Catalog, statement: &Declare) -> Result<Prepared> {
    let relation = definitions::declared(task, statement).await?;
    let Some(change) = catalog.declare(statement, relation.clone())? else {
        return Ok(exists(&statement.name));
    };
    let (properties, topic) = (&statement.properties, &relation.topic);
    if properties.partitions.is_none() && task.cluster.describe(topic).await?.is_none() {
        return Err(Error::invalid(format!(
            "topic {topic} does not exist: check KAFKA_TOPIC, whose case matters, or set \
             PARTITIONS to create the topic"
        )));
    }
    create_topic(task, &relation, properties).await?;
    let message = format!("{} {} {}.", verb(&change), relation.kind, relation.name);
    Ok(Prepared::new(Some(change), message))
}

async fn persist(task: &Task, catalog: &Catalog, statement: &Persist) -> Result<Prepared> {
    let (sources, plan) = definitions::plan(task, catalog, statement).await?;
    let Some(change) = catalog.persist(statement, sources.clone(), plan.output.clone())? else {
        return Ok(exists(&statement.name));
    };
    let Change::Create {
        query: Some(query), ..
    } = &change
    else {
        unreachable!("the change of a persistent query has that query");
    };
    check_state(task, catalog, query, &plan)?;
    let mut topics = Vec::new();
    for source in &sources {
        topics.push(task.cluster.topic_of(source).await?);
    }
    let (verb, name, output) = (verb(&change), &query.name, &plan.output);
    if let Destination::Sink(sink) = &statement.into {
        ottla_sql_sink::validate(&sink.table, &output.schema()).map_err(Error::invalid)?;
        let message = format!("{verb} sink {name}. `ottla sql serve` runs it.");
        return Ok(Prepared::new(Some(change), message));
    }
    Service::check_writable(&output.topic)?;
    Encoder::new(output, &task.schemas)
        .map_err(Error::invalid)?
        .register()?;
    let object = if let Destination::New(kind) = statement.into {
        let (mut properties, partitions) = (statement.properties.clone(), &topics[0].partitions);
        let existing = task.cluster.describe(&output.topic).await?;
        if existing.is_none() {
            properties.partitions.get_or_insert(partitions.len() as i32);
            let replicas = partitions.iter().map(|it| it.replicas.len() as i16).min();
            properties.replicas = properties.replicas.or(replicas);
        }
        let retention_ms = plan.window.and_then(|it| it.retention_ms);
        properties.retention_ms = properties.retention_ms.or(retention_ms);
        create_topic(task, output, &properties).await?;
        if let Some(topic) = existing.filter(|_| catalog.queries().all(|it| it.id != query.id)) {
            warn_of_old_records(task, &topic, kind).await?;
        }
        format!("{kind} {name} on topic {}", output.topic)
    } else {
        task.cluster.topic_of(output).await?;
        format!("query {name}")
    };
    let message = format!("{verb} {object}. `ottla sql serve` runs it.");
    Ok(Prepared::new(Some(change), message))
}

/// A query without state writes after the records that its topic has, as after `DROP` or `RESET`.
async fn warn_of_old_records(task: &Task, topic: &TopicDescription, kind: Kind) -> Result {
    let stored = reader::stored(&task.cluster, &reader::partitions(topic)).await?;
    let effect = match kind {
        Kind::Stream => "the stream has them before the query's rows",
        Kind::Table => "the table has their rows until the query writes the same keys",
    };
    let warning = format!(
        "topic {} already has records, and {effect}: for an empty {kind}, use DROP ... DELETE \
         TOPIC, or another KAFKA_TOPIC",
        topic.name
    );
    task.warn((reader::size(&stored) > 0).then_some(warning))
        .await
}

/// Checks that the engine can run a query, and with the state that it inherits.
fn check_state(task: &Task, catalog: &Catalog, query: &Query, plan: &StreamingPlan) -> Result {
    let new = task.compile(plan)?;
    let Some(previous) = catalog.queries().find(|it| it.id == query.id) else {
        return Ok(());
    };
    let previous = task.compile(&plan_stored(&task.resources.state()?, previous)?)?;
    let previous = previous.fingerprint();
    (previous.check_replacement(new.fingerprint(), &query.name)).map_err(Error::invalid)
}

/// Creates a relation's topic, or checks the existing one against the properties.
async fn create_topic(task: &Task, relation: &Relation, properties: &TopicProperties) -> Result {
    let mut topic = CreateTopic {
        topic: relation.topic.clone(),
        partitions: properties.partitions,
        replication_factor: properties.replicas,
        ..CreateTopic::default()
    };
    let policy = match (relation.kind, properties.retention_ms) {
        (Kind::Stream, _) => "delete",
        (Kind::Table, None) => "compact",
        (Kind::Table, Some(_)) => "compact,delete",
    };
    let policy = properties.cleanup_policy.as_deref().unwrap_or(policy);
    topic.configs.insert("cleanup.policy".into(), policy.into());
    let retention = properties
        .retention_ms
        .map(|it| ("retention.ms".into(), it.to_string()));
    topic.configs.extend(retention);
    if task.cluster.ensure_topic(topic).await? {
        return Ok(());
    }
    let partitions = task.cluster.topic_of(relation).await?.partitions;
    let replicas = partitions
        .iter()
        .map(|it| it.replicas.len())
        .min()
        .unwrap_or(0);
    for (property, noun, stated, actual) in [
        (
            "PARTITIONS",
            "partition",
            properties.partitions,
            partitions.len(),
        ),
        (
            "REPLICAS",
            "replica",
            properties.replicas.map(i32::from),
            replicas,
        ),
    ] {
        if let Some(stated) = stated.filter(|it| *it as usize != actual) {
            let (topic, actual) = (&relation.topic, count(actual, noun));
            let why = format!("topic {topic} exists with {actual}: remove {property}={stated}");
            return Err(Error::invalid(why));
        }
    }
    let is_ignored = properties.retention_ms.is_some() || properties.cleanup_policy.is_some();
    let warning = format!(
        "topic {} exists, and keeps its retention and cleanup policy",
        relation.topic
    );
    task.warn(is_ignored.then_some(warning)).await
}

fn drop_object(catalog: &Catalog, statement: &DropObject) -> Result<Prepared> {
    let Some(change) = catalog.drop_object(statement)? else {
        let message = format!("{} does not exist.", statement.name.folded());
        return Ok(Prepared::new(None, message));
    };
    let Change::Drop { name, .. } = &change else {
        unreachable!("DROP makes this change");
    };
    let kind = statement.kind.map_or("sink".into(), |it| it.to_string());
    let mut prepared = Prepared::new(Some(change.clone()), format!("Dropped {kind} {name}."));
    let dropped = catalog.relations().find(|it| it.relation.name == *name);
    if let Some(relation) = dropped
        .map(|it| &it.relation)
        .filter(|_| statement.delete_topic)
    {
        let topic = &relation.topic;
        Service::check_writable(topic)?;
        prepared.message = format!("Dropped {kind} {name}, and deleted topic {topic}.");
        prepared.deletes = Some(relation.clone());
    }
    Ok(prepared)
}

/// The subjects are deleted softly, so that the topic's successor may have other columns.
async fn delete_topic(task: &Task, relation: &Relation) -> Result {
    let topic = relation.topic.clone();
    match task.cluster.admin().run(DeleteTopic { topic }).await {
        Err(error) if !error.is(ErrorCode::UnknownTopicOrPartition) => return Err(error.into()),
        _ => {}
    }
    for (part, format) in [
        (Part::Key, relation.key_format),
        (Part::Value, relation.value_format),
    ] {
        if let Some(registry) = task.cluster.registry().filter(|_| format.has_schema())
            && let Err(error) = registry.delete_subject(&part.subject(&relation.topic), false)
            && error.kind != ottla_schema_client::ErrorKind::NotFound
        {
            return Err(Error::failed(error));
        }
    }
    Ok(())
}

fn control(catalog: &Catalog, action: Control, name: Option<&Name>) -> Result<Prepared> {
    let change = catalog.control(action, name)?;
    let Change::Control { ids, .. } = &change else {
        unreachable!("PAUSE, RESUME and TERMINATE make this change");
    };
    let queries = catalog.queries().filter(|it| ids.contains(&it.id));
    let names: Vec<_> = queries.map(|it| it.name.as_str()).collect();
    if names.is_empty() {
        return Ok(Prepared::new(None, "There are no queries.".into()));
    }
    let verb = match action {
        Control::Pause => "Paused",
        Control::Resume => "Resumed",
        Control::Terminate => "Terminated",
    };
    let message = format!("{verb} {}.", names.join(", "));
    Ok(Prepared::new(Some(change), message))
}
