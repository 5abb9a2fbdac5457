//! A failed query leaves its result as it was, and its readers have no lag. So reads of that result
//! and the statuses of later queries name the failure.

use std::collections::BTreeSet;

use ottla_sql_dialect::{Catalog, OnError, Query, Relation};

use crate::error::{Error, ErrorKind, Result};
use crate::task::Task;

/// Fails if a relation stems from a failed query, or only warns if `on_error` accepts missing rows.
pub(crate) async fn check<'a>(
    task: &Task,
    catalog: &Catalog,
    relations: impl IntoIterator<Item = &'a Relation>,
    on_error: OnError,
) -> Result {
    let mut derived: Vec<&Relation> = relations.into_iter().collect();
    derived.retain(|it| catalog.writers_of(&it.topic).next().is_some());
    if derived.is_empty() {
        return Ok(());
    }
    let failed = match task.resources.0.failures.read(&task.cluster).await {
        // A query needs no permission on the status topic.
        Err(error) if error.kind == ErrorKind::Denied => return Ok(()),
        Err(error) => {
            let warning = format!("cannot check whether the result is stale: {error}");
            return task.warn([warning]).await;
        }
        Ok(failed) => failed,
    };
    let problems = derived
        .iter()
        .filter_map(|it| problem(catalog, it, &failed));
    let warnings: BTreeSet<String> = problems
        .map(|it| format!("{it}: SHOW QUERIES has the reason"))
        .collect();
    if let (Some(first), OnError::Auto | OnError::Fail) = (warnings.first(), on_error) {
        return Err(Error::failed(format!(
            "{first}; to read the stale rows, SET 'on_error' = 'log'"
        )));
    }
    task.warn(warnings).await
}

/// Names the nearest failed query among those that write a relation, or their input, and so on.
pub(crate) fn problem(
    catalog: &Catalog,
    relation: &Relation,
    failed: &BTreeSet<String>,
) -> Option<String> {
    let has_failed = |it: &Query| failed.contains(&it.id) && !it.paused;
    let mut topics = vec![&relation.topic];
    let mut next = 0;
    while let Some(&topic) = topics.get(next) {
        next += 1;
        for writer in catalog.writers_of(topic).filter(|it| it.sink.is_none()) {
            if has_failed(writer) {
                let (kind, name, query) = (relation.kind, &relation.name, &writer.name);
                return Some(format!(
                    "{kind} {name} is stale, because query {query} has failed"
                ));
            }
            for source in &writer.sources {
                if !topics.contains(&&source.topic) {
                    topics.push(&source.topic);
                }
            }
        }
    }
    None
}
