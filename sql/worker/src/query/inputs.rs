//! Checks a restored query's offsets against its input topics.
//!
//! A *gap* is input that the query should read next, and that no longer exists. It stops the query,
//! because results would silently lack those records. `RESUME ... SKIP GAPS` accepts the gaps that
//! the query finds before its next commit, and each one goes to the error topic.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_sql_dialect::{Kind, quote};
use ottla_sql_engine::{BadRow, Cause, Dataflow, PartitionId, Position};
use ottla_sql_query::stored_offsets;

use super::progress::Progress;
use super::task::Task;
use crate::failure::{Failure, Result};

/// Moves the dataflow to the offsets at which it continues, and returns the gaps that it skips.
pub(super) async fn position(
    task: &Task,
    dataflow: &mut Dataflow,
    progress: &mut Progress,
) -> Result<Vec<BadRow>> {
    let query = &task.query;
    let may_skip = query.skip_request.is_some() && query.skip_request != progress.skip_request;
    let is_first_run = progress.topic_ids.is_empty();
    let mut topic_ids = BTreeMap::new();
    let mut gaps = Vec::new();
    for source in 0..dataflow.sources().len() {
        let relation = dataflow.sources()[source].relation.clone();
        let topic = task.worker.cluster.topic_of(&relation).await?;
        let mut known_id = progress.topic_ids.get(&topic.name);
        let start = query.start_offsets.get(&topic.name);
        if let Some(start) = start.filter(|_| is_first_run && relation.kind == Kind::Stream) {
            known_id = Some(&start.topic_id);
            for (partition, offset) in (0..).zip(&start.offsets) {
                dataflow.seek(PartitionId { source, partition }, *offset);
            }
        }
        let stored = stored_offsets(&task.worker.cluster, &topic).await?;
        if known_id.is_some_and(|it| *it != topic.id) {
            gaps.push(restart(dataflow, source, &stored));
            progress.tables_read_ms.remove(&source);
        } else {
            for (partition, stored) in (0..).zip(&stored) {
                let id = PartitionId { source, partition };
                // The partition was added while the query was stopped, so all its records count.
                if known_id.is_some() && dataflow.offset(id).is_none() {
                    dataflow.seek(id, 0);
                }
                // The query has read the expired records before, and keeps their rows.
                if dataflow.is_rewound(id) {
                    dataflow.seek(id, stored.start);
                }
                gaps.extend(skip(dataflow, id, stored, may_skip));
                check_writers(dataflow, id, stored.end, &query.name)?;
            }
        }
        let ends = query.table_ends.get(&topic.name);
        if let Some(ends) = ends.filter(|it| it.topic_id == topic.id) {
            let was_complete = query.complete_tables.contains(&topic.name);
            // A partition that was added after the statement had no records.
            let ends = ends.offsets.iter().copied().chain(std::iter::repeat(0));
            for (partition, end) in (0..).zip(ends.take(stored.len())) {
                dataflow.set_end_at_creation(PartitionId { source, partition }, end, was_complete);
            }
        }
        topic_ids.insert(topic.name, topic.id);
    }
    if let Some(first) = gaps.first().filter(|_| !may_skip) {
        let others = match gaps.len() {
            1 => String::new(),
            count => format!(" (the first of {count} gaps)"),
        };
        return Err(Failure::permanent(format_args!(
            "{}{others}: to continue with the query's state and the records that remain, run \
             RESUME {} SKIP GAPS",
            first.reason,
            quote(&query.name)
        )));
    }
    progress.topic_ids = topic_ids;
    progress.skip_request = query.skip_request;
    Ok(gaps)
}

/// Reads a topic that was created again from its start.
fn restart(dataflow: &mut Dataflow, source: usize, stored: &[Range<i64>]) -> BadRow {
    dataflow.forget_offsets(source);
    for (partition, stored) in (0..).zip(stored) {
        dataflow.seek(PartitionId { source, partition }, stored.start);
    }
    let topic = &dataflow.sources()[source].relation.topic;
    BadRow {
        position: None,
        cause: Cause::Gap,
        reason: format!(
            "input topic {topic} was deleted and created again, so any records that the query had \
             not read are lost"
        ),
    }
}

/// No fetch fails if a truncation has removed only records beyond the offset, which the query has
/// processed because their writer was ahead. It would then skip that writer's new records.
fn check_writers(dataflow: &Dataflow, id: PartitionId, end: i64, query: &str) -> Result {
    if dataflow.offset(id) <= Some(end) && Some(end) < dataflow.furthest_offset(id) {
        let topic = &dataflow.sources()[id.source].relation.topic;
        // A new leader's end can lag for a moment.
        return Err(Failure::transient(format_args!(
            "{topic}-{} ends at offset {end}, before records that the query has read: if it was \
             truncated, run RESUME {} SKIP GAPS",
            id.partition,
            quote(query)
        )));
    }
    Ok(())
}

/// Moves an offset into the stored range.
fn skip(
    dataflow: &mut Dataflow,
    id: PartitionId,
    stored: &Range<i64>,
    may_skip: bool,
) -> Option<BadRow> {
    let offset = dataflow.offset(id)?;
    let topic = &dataflow.sources()[id.source].relation.topic;
    let name = format!("{topic}-{}", id.partition);
    let reason = if offset < stored.start {
        let last = stored.start - 1;
        dataflow.seek(id, stored.start);
        format!(
            "retention has deleted the offsets {offset} to {last} of {name} before the query read \
             them"
        )
    } else if Some(stored.end) < dataflow.furthest_offset(id) && may_skip {
        // A new leader's end can lag for a moment, so only a failed fetch stops a query for this.
        let end = stored.end;
        dataflow.truncate(id, end);
        format!("{name} was truncated to offset {end}, before the query's offset")
    } else {
        return None;
    };
    Some(BadRow {
        position: Some(Position { id, offset }),
        cause: Cause::Gap,
        reason,
    })
}
