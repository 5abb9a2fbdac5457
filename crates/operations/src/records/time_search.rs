//! Finds the first record since a time, where a broker's lookup has stopped too early.
//!
//! ListOffsets also matches transaction markers, which have the time of their commit. If the
//! records are older than their markers, as in mirrored history, the result can be far before the
//! wanted record. Timestamps need not ascend, so only reading on from there finds it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use ottla_client::{Consumer, Error, ErrorCode, ErrorKind, Polled, Start, TopicPartition};
use ottla_machine::CollectBTree;

use super::ends::Ends;

const POLL_TIMEOUT: Duration = Duration::from_millis(20);
const POLL_RECORDS: usize = 5_000;

/// For each partition, a time, and the offsets from the broker's result to the end.
pub(crate) type Searches = BTreeMap<TopicPartition, (i64, Range<i64>)>;

/// Returns the offset of the first record since the time in each range, or else the range's end.
/// It replaces the consumer's assignment, and fails if it takes longer than `limit`.
pub(crate) async fn first_since(
    consumer: &Consumer,
    searches: &Searches,
    limit: Option<Duration>,
) -> Result<BTreeMap<TopicPartition, i64>, Error> {
    let (started, mut found) = (Instant::now(), BTreeMap::new());
    let ranges = || searches.iter().map(|(id, it)| (id.clone(), &it.1));
    // A partition that stayed assigned would also stay paused.
    consumer.assign([])?;
    consumer.assign(ranges().map(|(id, it)| (id, Start::Offset(it.start))))?;
    let mut ends = Ends::new(ranges().map(|(id, it)| (id, it.end)).collect_btree());
    let mut is_readable = true;
    while is_readable && 0 < ends.remaining(consumer)? {
        if let Some(limit) = limit.filter(|it| *it < started.elapsed()) {
            let why = format!(
                "cannot find the first record since that time within {} s, because the records \
                 are older than their transaction markers: use an offset, or the command line",
                limit.as_secs()
            );
            return Err(Error::new(ErrorKind::TimedOut, why));
        }
        match consumer.poll(POLL_RECORDS, POLL_TIMEOUT).await {
            Ok(Some(Polled::Records(batch))) => {
                for record in &batch {
                    let id = record.topic_partition();
                    if ends.includes(&record) && searches[id].0 <= record.timestamp() {
                        found.insert(id.clone(), record.offset());
                        ends.finish(id);
                    }
                }
            }
            Ok(_) => {}
            // Trimming a topic needs no readable records. The broker's result skips none.
            Err(error) if is_unreadable(&error) => is_readable = false,
            Err(error) => return Err(error),
        }
    }
    for (id, range) in ranges() {
        let offset = if is_readable { range.end } else { range.start };
        found.entry(id).or_insert(offset);
    }
    Ok(found)
}

fn is_unreadable(error: &Error) -> bool {
    error.is_denial()
        || error.is(ErrorCode::CorruptMessage)
        || matches!(error.kind(), ErrorKind::Invalid | ErrorKind::Broken)
}
