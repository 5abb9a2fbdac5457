//! Keeps `RESET=true` from discarding a state that the query's input can no longer rebuild.

use ottla_sql_dialect::{Catalog, Kind, Persist, Query, Start, plan_stored};

use crate::configs::Configs;
use crate::error::{Error, Result};
use crate::reader;
use crate::task::Task;

/// Describes the input that a reset of a join or an aggregate cannot read again, if there is any.
/// It fails instead, unless the statement accepts that. `query` is the replacement.
pub(crate) async fn check(
    task: &Task,
    catalog: &Catalog,
    statement: &Persist,
    query: &Query,
) -> Result<Option<String>> {
    let previous = catalog.queries().find(|it| it.name == query.name);
    let Some(previous) = previous.filter(|_| statement.reset) else {
        return Ok(None);
    };
    let plan = plan_stored(&task.resources.state()?, previous);
    if plan.is_ok_and(|it| !it.combines_rows()) {
        return Ok(None);
    }
    let Some(expired) = expired_input(task, previous, query).await? else {
        return Ok(None);
    };
    let loss = format!(
        "the reset cannot rebuild the result of {}, because {expired}",
        query.name
    );
    match statement.allows_loss {
        true => Ok(Some(loss)),
        false => Err(Error::invalid(format!(
            "{loss}: keep the state with a replacement without RESET, or add ALLOW_LOSS=true"
        ))),
    }
}

async fn expired_input(task: &Task, previous: &Query, query: &Query) -> Result<Option<String>> {
    for source in &query.sources {
        let skips_history = source.kind == Kind::Stream && query.options.start == Start::Latest;
        if skips_history || previous.sources.iter().all(|it| it.topic != source.topic) {
            continue;
        }
        let topic = task.cluster.topic_of(source).await?;
        let configs = Configs::of(&task.cluster, &topic.name).await?;
        // Compaction keeps the current rows of a table, even if it moves the start of the log.
        if source.kind == Kind::Table && configs.are_known() && !configs.has_policy("delete") {
            continue;
        }
        let first = previous
            .start_offsets
            .get(&topic.name)
            .filter(|it| it.topic_id == topic.id);
        let stored = reader::stored_offsets(&task.cluster, &topic).await?;
        for (partition, stored) in stored.iter().enumerate() {
            let first = first
                .and_then(|it| it.offsets.get(partition))
                .copied()
                .unwrap_or(0);
            if first < stored.start {
                let (name, start) = (&topic.name, stored.start);
                return Ok(Some(format!(
                    "the records of {name}-{partition} before offset {start} have expired"
                )));
            }
        }
    }
    Ok(None)
}
