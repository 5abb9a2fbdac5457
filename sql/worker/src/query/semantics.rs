//! Finds the semantics of a query from before the catalog stored them, and stores them.
//!
//! The records of releases 0.2.0 and 0.3.0 look alike, but their progress records differ. The
//! release that last wrote the state decides, because the state's recent keys have its form. This
//! release's commits would erase that evidence, so the query runs only once the catalog has it.

use ottla_sql_dialect::Semantics;
use ottla_sql_formats::Schemas;
use ottla_sql_query::{CatalogTopic, Replacer, last_value};

use super::progress::{PROGRESS_KEY, Progress};
use super::task::Task;
use crate::failure::{Failure, Result};

/// Replaces a query without semantics, which the supervisor then starts again. `marker` is that of
/// this run.
pub(super) async fn ensure_stored(task: &Task, marker: i64) -> Result {
    let (worker, query) = (&task.worker, &task.query);
    if !query.has_unknown_semantics() {
        return Ok(());
    }
    let progress = last_value(&worker.cluster, &task.state_topic(), PROGRESS_KEY, marker).await?;
    let progress = progress.map(|it| Progress::decode(&it)).transpose()?;
    let candidates = match progress.is_some_and(|it| it.is_of_release_0_2()) {
        true => [Semantics::V0_2, Semantics::V0_3],
        false => [Semantics::V0_3, Semantics::V0_2],
    };
    let replacer = Replacer {
        state: worker.resources.state()?,
        limits: worker.resources.limits().engine(),
        schemas: Schemas::new(None),
    };
    // The statement may be newer than the state, or the query may never have run.
    let is_valid = |it: &Semantics| replacer.compile_as(query, Some(*it)).is_ok();
    let semantics = candidates
        .into_iter()
        .find(is_valid)
        .unwrap_or(candidates[0]);
    let mut topic = CatalogTopic::new(&worker.cluster);
    topic.refresh().await.map_err(Failure::transient)?;
    if topic.catalog().queries().any(|it| it == query) {
        let change = topic.catalog().set_semantics(query, semantics);
        let appended = topic.append(&change).await.map_err(|why| {
            Failure::transient(format_args!("cannot store the query's semantics: {why}"))
        });
        let _a_statement_came_first = appended?;
    }
    Err(Failure::Superseded)
}
