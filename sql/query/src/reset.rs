//! Keeps a replacement from relying on input that has expired: `RESET=true` discards a state that
//! the input must rebuild, and added values need all rows of the query's tables.

use ottla_sql_dialect::{Catalog, Kind, Persist, Query, plan_stored};

use crate::configs::Configs;
use crate::error::{Error, Result};
use crate::reader;
use crate::replacement::TakenState;
use crate::task::Task;

/// Describes the input that a replacement needs and cannot read again, if there is any. It fails
/// instead, unless the statement accepts that. `query` is the replacement.
pub(crate) async fn check(
    task: &Task,
    catalog: &Catalog,
    statement: &Persist,
    query: &Query,
    taken: &TakenState,
) -> Result<Option<String>> {
    let name = &query.name;
    let Some(previous) = catalog.queries().find(|it| it.name == *name) else {
        return Ok(None);
    };
    let (effect, remedy) = if taken.reloads_tables {
        let effect = format!("the new values of {name} may lack some rows of its tables");
        (effect, "to accept that,")
    } else if statement.reset && has_state(task, previous)? {
        let effect = format!("the reset cannot rebuild the result of {name}");
        (
            effect,
            "keep the state with a replacement without RESET, or",
        )
    } else {
        return Ok(None);
    };
    let Some(expired) = expired_input(task, previous, query, taken.reloads_tables).await? else {
        return Ok(None);
    };
    let loss = format!("{effect}, because {expired}");
    match statement.allows_loss {
        true => Ok(Some(loss)),
        false => Err(Error::invalid(format!(
            "{loss}: {remedy} add ALLOW_LOSS=true"
        ))),
    }
}

/// A query that can no longer be planned may have one.
fn has_state(task: &Task, query: &Query) -> Result<bool> {
    let plan = plan_stored(&task.resources.state()?, query);
    Ok(plan.map_or(true, |it| it.combines_rows()))
}

async fn expired_input(
    task: &Task,
    previous: &Query,
    query: &Query,
    only_tables: bool,
) -> Result<Option<String>> {
    for source in &query.sources {
        let is_unaffected = only_tables && source.kind == Kind::Stream;
        if is_unaffected || previous.sources.iter().all(|it| it.topic != source.topic) {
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
            .filter(|it| it.topic_id == topic.id && source.kind == Kind::Stream);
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
