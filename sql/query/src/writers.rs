//! The persistent queries that write each topic, and the event time that they promise its readers.
//!
//! The catalog names the writers, and the status topic has their [`OutputTime`]. An old report stays
//! true, so a writer that is paused, has failed or has crashed holds its readers where it stopped.

use std::collections::BTreeMap;
use std::fmt;

use ottla_client::{Consumer, Polled, Recovery, Start, TopicPartition};
use ottla_sql_dialect::{Catalog, Query, Relation};
use ottla_sql_engine::{Dataflow, OutputTime, Promise};
use ottla_sql_formats::Record;

use crate::cluster::Cluster;
use crate::error::{Error, Result};
use crate::reader::POLL_RECORDS;
use crate::status::{QueryState, QueryStatus};

/// A running query reports every second. After this time without a report, it counts as stopped.
const MAX_REPORT_AGE_MS: i64 = 5000;

/// The writers of each topic at one moment.
#[derive(Default)]
pub struct Writers(BTreeMap<String, Vec<Writer>>);

struct Writer {
    name: String,
    state: QueryState,
    time: Option<OutputTime>,
    /// The `TIMESTAMP` columns of its sources.
    time_columns: Vec<String>,
    writes_row_time: bool,
}

/// A writer that holds a reader's watermark back. It prints as `NAME (paused)`.
pub struct Holder {
    name: String,
    condition: &'static str,
    /// Whether it makes progress without an intervention.
    pub is_running: bool,
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.name, self.condition)
    }
}

fn time_columns(query: &Query) -> impl Iterator<Item = &String> {
    let times = query.sources.iter().filter_map(|it| it.event_time.as_ref());
    times.map(|it| &it.column)
}

/// Whether the timestamps of a query's records are the event times that its watermark describes. A
/// `TIMESTAMP` column is taken to be the event time if it has that name in a source too.
pub fn writes_row_time(query: &Query) -> bool {
    let own = query.output.event_time.as_ref();
    own.is_none_or(|own| time_columns(query).any(|it| it.eq_ignore_ascii_case(&own.column)))
}

impl Writers {
    /// Adds a query, with the state and the time that it has last reported.
    pub fn add(&mut self, query: &Query, state: QueryState, time: Option<OutputTime>) {
        let writer = Writer {
            name: query.name.clone(),
            state: if query.paused {
                QueryState::Paused
            } else {
                state
            },
            time,
            time_columns: time_columns(query).cloned().collect(),
            writes_row_time: writes_row_time(query),
        };
        let topic = query.output.topic.clone();
        self.0.entry(topic).or_default().push(writer);
    }

    /// Whether a query writes the relation's topic.
    pub fn writes(&self, relation: &Relation) -> bool {
        !self.of(relation).is_empty()
    }

    /// The promise for a query that reads this relation.
    pub fn promise(&self, relation: &Relation, now_ms: i64) -> Promise {
        let all = self.of(relation).iter();
        let promises = all.map(|it| it.promise(relation, now_ms));
        promises.reduce(Promise::and).unwrap_or(Promise::NO_WRITER)
    }

    /// The writer that holds a dataflow's watermark back, if one does.
    pub fn holder(&self, dataflow: &Dataflow, now_ms: i64) -> Option<Holder> {
        let status = dataflow.status();
        if !status.is_held_by_writers {
            return None;
        }
        let relation = &dataflow.sources()[status.watermark_partition?.source].relation;
        let all = self.of(relation).iter();
        let writer = all.min_by_key(|it| it.promise(relation, now_ms).watermark_ms)?;
        let state = writer.state(now_ms);
        let is_running = state == QueryState::Running;
        let is_behind = writer.time.is_some_and(|it| !it.is_caught_up);
        Some(Holder {
            name: writer.name.clone(),
            condition: if is_running && is_behind {
                "behind"
            } else {
                state.name()
            },
            is_running,
        })
    }

    fn of(&self, relation: &Relation) -> &[Writer] {
        self.0.get(&relation.topic).map_or(&[], Vec::as_slice)
    }
}

impl Writer {
    fn state(&self, now_ms: i64) -> QueryState {
        let is_recent = |it: OutputTime| now_ms.saturating_sub(it.now_ms) <= MAX_REPORT_AGE_MS;
        match self.state {
            QueryState::Running if !self.time.is_some_and(is_recent) => QueryState::Waiting,
            state => state,
        }
    }

    /// Whether the reader takes the same value for the event time as this writer.
    fn shares_time_with(&self, reader: &Relation) -> bool {
        match &reader.event_time {
            Some(time) => {
                (self.time_columns.iter()).any(|it| it.eq_ignore_ascii_case(&time.column))
            }
            None => self.writes_row_time,
        }
    }

    fn promise(&self, reader: &Relation, now_ms: i64) -> Promise {
        let Some(time) = self.time else {
            return Promise::UNKNOWN;
        };
        let is_running = self.state(now_ms) == QueryState::Running;
        let is_caught_up = is_running && time.is_caught_up;
        let own_ms = match is_running {
            true => time.running_watermark_ms,
            false => time.watermark_ms,
        };
        let watermark_ms = if self.shares_time_with(reader) {
            own_ms
        } else if !is_caught_up {
            // The writer's watermark does not describe the times of the rows that it has yet to read.
            i64::MIN
        } else if 0 < time.delay_ms {
            // A time in a delayed row, such as the start of its window, is about as old as the row.
            own_ms
        } else {
            i64::MAX
        };
        let is_idle = watermark_ms == own_ms && time.watermark_ms < own_ms;
        let (firm_watermark_ms, idle_at_ms) = match is_idle {
            true => (time.watermark_ms, time.now_ms),
            false => (watermark_ms, i64::MAX),
        };
        Promise {
            watermark_ms,
            firm_watermark_ms,
            idle_at_ms,
            delay_ms: time.delay_ms,
            disorder_ms: time.disorder_ms,
            is_caught_up,
        }
    }
}

/// Follows the status topic.
pub struct WriterWatch {
    cluster: Cluster,
    consumer: Option<Consumer>,
    /// The last reported state and time of each query, by its id.
    reports: BTreeMap<String, (QueryState, Option<OutputTime>)>,
}

impl WriterWatch {
    /// It makes no request before the first poll.
    pub fn new(cluster: &Cluster) -> WriterWatch {
        WriterWatch {
            cluster: cluster.clone(),
            consumer: None,
            reports: BTreeMap::new(),
        }
    }

    /// Takes the reports that have arrived, without waiting. After an error, it starts again.
    pub fn poll(&mut self) -> Result {
        let topic = self.cluster.service().status_topic();
        let result = self.read(&topic);
        result.map_err(|why| Error::from(why).within(format!("cannot read topic {topic}")))
    }

    /// The writers in a catalog, as of the last poll.
    pub fn writers(&self, catalog: &Catalog) -> Writers {
        let mut writers = Writers::default();
        for query in catalog.queries() {
            let (state, time) = self.reports.get(&query.id).copied().unwrap_or_default();
            writers.add(query, state, time);
        }
        writers
    }

    fn read(&mut self, topic: &str) -> std::result::Result<(), ottla_client::Error> {
        let consumer = match self.consumer.take() {
            Some(consumer) => consumer,
            None => {
                let builder = self
                    .cluster
                    .consumer()
                    .set("allow.auto.create.topics", false);
                let consumer = builder.set("auto.offset.reset", "earliest").build()?;
                consumer.assign([(TopicPartition::new(topic, 0), Start::Earliest)])?;
                consumer
            }
        };
        loop {
            match consumer.try_poll(POLL_RECORDS) {
                Ok(Some(Polled::Records(batch))) => {
                    let records = batch.slices().iter().flat_map(Record::all);
                    records.for_each(|it| self.apply(it));
                }
                Err(error) if error.recovery() != Recovery::Retry => return Err(error),
                _ => break,
            }
        }
        self.consumer = Some(consumer);
        Ok(())
    }

    fn apply(&mut self, record: Record<'_>) {
        let id = String::from_utf8_lossy(record.key.unwrap_or_default()).into_owned();
        // An invalid status counts as none, which holds the readers until the next heartbeat.
        let Some(Ok(status)) = record.value.map(serde_json::from_slice::<QueryStatus>) else {
            self.reports.remove(&id);
            return;
        };
        let (state, time) = self.reports.entry(id).or_default();
        *state = status.state;
        // A new owner has no time before its first commit.
        *time = status.output_time.or(*time);
    }
}
