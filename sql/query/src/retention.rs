//! The retention that a query's output topic needs, so that it keeps each row for as long as the
//! sources keep the records behind it.
//!
//! An output record has the event time of its row, and Kafka's retention counts from that time.
//! Its default would therefore delete the old rows of a backfill as soon as they are written.

use std::collections::BTreeMap;

use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::Int64Type;
use ottla_client::admin::TopicDescription;
use ottla_operations::units::duration;
use ottla_sql_dialect::{JoinKind, Kind, Relation, StreamingPlan, WindowShape};
use ottla_sql_formats::Decoder;

use crate::configs::Configs;
use crate::error::{ErrorKind, Result};
use crate::reader::{self, Ranges, Reader};
use crate::task::Task;

/// The offsets at each end of a partition whose event times are compared with their timestamps.
const SAMPLED_OFFSETS: i64 = 100;
const SAMPLED_PARTITIONS: usize = 16;
/// The value of a limit that is not set.
pub(crate) const UNLIMITED: u64 = u64::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Retention {
    pub(crate) ms: u64,
    /// The limit of all partitions together.
    pub(crate) bytes: u64,
}

impl Retention {
    pub(crate) const FOREVER: Retention = Retention {
        ms: UNLIMITED,
        bytes: UNLIMITED,
    };

    /// `None` if the configs are unknown.
    pub(crate) fn of(configs: &Configs, topic: &TopicDescription) -> Option<Retention> {
        if !configs.has_policy("delete") {
            return configs.are_known().then_some(Retention::FOREVER);
        }
        let bytes = configs.number("retention.bytes").unwrap_or(UNLIMITED);
        Some(Retention {
            ms: configs.number("retention.ms").unwrap_or(UNLIMITED),
            bytes: bytes.saturating_mul(topic.partitions.len() as u64),
        })
    }

    /// The longest retention among a query's sources, or `None` if the caller may not read one.
    pub(crate) async fn needed(task: &Task, plan: &StreamingPlan) -> Result<Option<Retention>> {
        let mut sources = BTreeMap::new();
        // In a join with a stream, the records of a table cause no rows.
        let kind = plan.sources[0].relation.kind;
        for source in plan.sources.iter().filter(|it| it.relation.kind == kind) {
            sources.insert(&source.relation.topic, &source.relation);
        }
        let mut needed = Retention { ms: 0, bytes: 0 };
        for relation in sources.into_values() {
            let topic = task.cluster.topic_of(relation).await?;
            let configs = Configs::of(&task.cluster, &topic.name).await?;
            let Some(mut own) = Retention::of(&configs, &topic) else {
                return Ok(None);
            };
            if own.ms != UNLIMITED {
                let age_ms = event_age_ms(task, relation, &topic).await?;
                let age_ms = age_ms.saturating_add(delay_ms(plan));
                // A slight age only shortens the time for which a row is kept.
                if own.ms / 2 < age_ms {
                    own.ms = own.ms.saturating_add(age_ms);
                }
            }
            needed.ms = needed.ms.max(own.ms);
            needed.bytes = needed.bytes.saturating_add(own.bytes);
        }
        Ok(Some(needed))
    }

    /// Describes the limit that is lower than in `needed`, if there is one.
    pub(crate) fn shortfall(self, needed: Retention) -> Option<String> {
        if self.ms < needed.ms {
            Some(format!("after {} (retention.ms)", duration(self.ms as i64)))
        } else if self.bytes < needed.bytes {
            let bytes = ottla_operations::units::bytes(self.bytes);
            Some(format!("beyond {bytes} (retention.bytes)"))
        } else {
            None
        }
    }
}

/// The value of `retention.ms` or `retention.bytes` for a limit.
pub(crate) fn config_value(limit: u64) -> String {
    i64::try_from(limit).unwrap_or(-1).to_string()
}

/// The time by which windows and joins can hold a row back.
fn delay_ms(plan: &StreamingPlan) -> u64 {
    if plan.sources[0].relation.kind == Kind::Table {
        return 0;
    }
    let mut delay_ms = plan.window.map_or(0, |window| match window.shape {
        WindowShape::Tumbling { size_ms } | WindowShape::Hopping { size_ms, .. } => {
            size_ms + window.grace_ms
        }
        WindowShape::Session { gap_ms } => gap_ms + window.grace_ms,
    });
    for source in &plan.sources {
        if let Some(JoinKind::StreamStream(within)) = source.join {
            delay_ms += within.before_ms.max(within.after_ms) + within.grace_ms;
        }
    }
    delay_ms.unsigned_abs()
}

/// The most by which a `TIMESTAMP` column precedes its record's timestamp, in a sample.
async fn event_age_ms(task: &Task, relation: &Relation, topic: &TopicDescription) -> Result<u64> {
    if relation.event_time.is_none() {
        return Ok(0);
    }
    let stored = reader::stored(&task.cluster, &reader::partitions(topic)).await?;
    let filled = stored.into_iter().filter(|it| !it.1.is_empty());
    let mut oldest = Ranges::new();
    let mut newest = Ranges::new();
    for (id, all) in filled.take(SAMPLED_PARTITIONS) {
        let first_end = all.end.min(all.start + SAMPLED_OFFSETS);
        oldest.insert(id.clone(), all.start..first_end);
        newest.insert(id, first_end.max(all.end - SAMPLED_OFFSETS)..all.end);
    }
    let mut age_ms = 0;
    for ranges in [oldest, newest] {
        match greatest_age_ms(task, relation, ranges).await {
            Ok(found) => age_ms = age_ms.max(found),
            // The statement needs no permission to read its sources.
            Err(error) if error.kind == ErrorKind::Denied => return Ok(0),
            Err(error) => return Err(error),
        }
    }
    Ok(age_ms.unsigned_abs())
}

async fn greatest_age_ms(task: &Task, relation: &Relation, ranges: Ranges) -> Result<i64> {
    let mut decoder = Decoder::new(relation, Some(&[]), &task.schemas)?;
    let mut reader = Reader::new(&task.cluster, ranges)?;
    let mut age_ms = 0;
    while let Some(runs) = reader.next().await? {
        for record in runs.iter().flat_map(|it| it.records()) {
            let rows = decoder.decode([record])?.rows;
            let times = rows.column_by_name(ottla_sql_dialect::ROW_TIME);
            let times = times.expect("every relation has an event time");
            // A negative time makes a bad record.
            for time in times.as_primitive::<Int64Type>().iter().flatten() {
                if 0 <= time {
                    age_ms = age_ms.max(record.timestamp - time);
                }
            }
        }
    }
    Ok(age_ms)
}
