//! `ASSERT TOPIC` and `ASSERT SCHEMA`, which wait for a topic or a schema to exist or to be deleted.

use std::time::{Duration, Instant};

use ottla_operations::units::count;
use ottla_schema_client::{ErrorKind, Registry, SchemaId, Which};
use ottla_sql_dialect::{Assert, Asserted};

use crate::error::{Error, Result};
use crate::task::Task;

const RETRY_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) async fn run(task: &Task, statement: &Assert) -> Result {
    let timeout = Duration::from_millis(statement.timeout_ms.unsigned_abs());
    let started = Instant::now();
    loop {
        let (is_true, finding) = check(task, statement).await?;
        if is_true {
            return task.message(format!("The {finding}.")).await;
        } else if timeout <= started.elapsed() {
            return Err(Error::failed(format!(
                "the assertion failed: the {finding}"
            )));
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Returns whether the assertion is true, and what the cluster has.
async fn check(task: &Task, statement: &Assert) -> Result<(bool, String)> {
    match &statement.subject {
        Asserted::Topic {
            name,
            partitions,
            replicas,
        } => {
            let Some(topic) = task.cluster.describe(name).await? else {
                return Ok((!statement.exists, format!("topic {name} does not exist")));
            };
            let actual_partitions = topic.partitions.len();
            let actual_replicas = topic.partitions.iter().map(|it| it.replicas.len()).min();
            let actual_replicas = actual_replicas.unwrap_or(0);
            let matches = partitions.is_none_or(|it| it == actual_partitions)
                && replicas.is_none_or(|it| it == actual_replicas);
            let finding = format!(
                "topic {name} exists with {} and {}",
                count(actual_partitions, "partition"),
                count(actual_replicas, "replica")
            );
            Ok((statement.exists && matches, finding))
        }
        Asserted::Schema { subject, id } => {
            let Some(registry) = task.cluster.registry() else {
                let message = "ASSERT SCHEMA needs a Schema Registry: pass --registry URL";
                return Err(Error::invalid(message));
            };
            let exists = match has_schema(registry, subject.as_deref(), *id) {
                // A plain 404 comes from a wrong URL, and the registry's own has a longer code.
                Err(error) if error.kind == ErrorKind::NotFound && error.code != Some(404) => false,
                result => result.map_err(Error::failed)?,
            };
            let id = id.map(|it| format!(" {it}")).unwrap_or_default();
            let subject = subject.as_ref().map(|it| format!(" of subject {it}"));
            let verb = if exists { "exists" } else { "does not exist" };
            let finding = format!("schema{id}{} {verb}", subject.unwrap_or_default());
            Ok((exists == statement.exists, finding))
        }
    }
}

fn has_schema(
    registry: &Registry,
    subject: Option<&str>,
    id: Option<i32>,
) -> ottla_schema_client::Result<bool> {
    let Some(subject) = subject else {
        let id = SchemaId::Id(id.expect("the statement has a subject or an id"));
        return registry.definition(&id).map(|_| true);
    };
    for version in registry.versions(subject, false)?.into_iter().rev() {
        let found = registry.version(subject, Which::Number(version), false)?;
        if id.is_none_or(|it| it == found.id) {
            return Ok(true);
        }
    }
    Ok(false)
}
