//! `PRINT`: the records of a topic as text, whatever their format.

use std::time::Instant;

use datafusion::arrow::array::RecordBatch;
use ottla_client::{Consumer, Polled, Start};
use ottla_operations::records::{Codec, Record, format_time, write_printable};
use ottla_sql_dialect::Print;

use crate::error::{Error, Result};
use crate::event::{Event, PROGRESS_INTERVAL};
use crate::reader::{self, POLL_RECORDS};
use crate::task::{Task, numbers, texts};

/// Runs until the statement's `LIMIT`, an error, or until the future is dropped.
pub(crate) async fn run(task: &Task, statement: &Print) -> Result {
    let _permit = task.resources.admit_push_query()?;
    let consumer = open(task, statement).await?;
    let codec = Codec::with_header_limit(100).with_registry(task.cluster.registry().cloned());
    let columns = Event::Columns {
        schema: batch(&[])?.schema(),
        is_push: true,
    };
    task.emit(columns).await?;
    let mut rows_left = statement.limit.unwrap_or(u64::MAX);
    let mut records: u64 = 0;
    let mut last_record = Instant::now();
    while 0 < rows_left {
        let mut selected = Vec::new();
        if let Some(Polled::Records(polled)) =
            consumer.poll(POLL_RECORDS, PROGRESS_INTERVAL).await?
        {
            last_record = Instant::now();
            for record in &polled {
                if records.is_multiple_of(statement.interval) && 0 < rows_left {
                    selected.push(record);
                    rows_left -= 1;
                }
                records += 1;
            }
        } else if task.cluster.timeout() <= last_record.elapsed() {
            consumer.check_idle(task.cluster.timeout())?;
        }
        if !selected.is_empty() {
            let decoded: Vec<_> = selected.iter().map(|it| codec.decode(it)).collect();
            task.warn(codec.take_warnings()).await?;
            let rows = batch(&decoded)?;
            task.emit(Event::Rows {
                rows,
                deleted: None,
            })
            .await?;
        }
        task.emit(Event::Progress {
            records,
            total: None,
        })
        .await?;
    }
    Ok(())
}

async fn open(task: &Task, statement: &Print) -> Result<Consumer> {
    let Some(topic) = task.cluster.describe(&statement.topic).await? else {
        return Err(Error::invalid(format!(
            "topic {} does not exist: PRINT takes the exact name, which SHOW TOPICS lists",
            statement.topic
        )));
    };
    let stored = reader::stored(&task.cluster, &reader::partitions(&topic)).await?;
    let starts = stored
        .into_iter()
        .map(|(id, it)| match statement.from_beginning {
            true => (id, Start::Earliest),
            false => (id, Start::Offset(it.end)),
        });
    let consumer = task.cluster.consumer().build()?;
    consumer.assign(starts)?;
    Ok(consumer)
}

fn batch(records: &[Record<'_>]) -> Result<RecordBatch> {
    let columns = [
        (
            "rowtime",
            texts(records, |it| {
                (it.timestamp >= 0).then(|| format_time(it.timestamp))
            }),
        ),
        (
            "partition",
            numbers(records, |it| Some(it.partition.into())),
        ),
        ("offset", numbers(records, |it| Some(it.offset))),
        ("key", texts(records, |it| it.key.as_deref().map(text))),
        ("value", texts(records, |it| it.value.as_deref().map(text))),
    ];
    let columns = columns.map(|(name, it)| (name, it, true));
    Ok(RecordBatch::try_from_iter_with_nullable(columns)?)
}

/// Binary data gets escapes.
fn text(bytes: &[u8]) -> String {
    if let Ok(text) = str::from_utf8(bytes) {
        return text.to_owned();
    }
    let mut printable = Vec::new();
    write_printable(bytes, &mut printable);
    String::from_utf8_lossy(&printable).into_owned()
}
