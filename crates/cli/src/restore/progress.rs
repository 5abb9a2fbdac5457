//! Waits for the brokers' part of a restore, for as long as it makes progress, and checks it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use ottla_client::admin::ListPartitionOffsets;
use ottla_client::{Start, TopicPartition};
use ottla_operations::units::bytes;

use super::plan::Plan;
use super::stored::{Reader, Stored};
use crate::context::Context;
use crate::error::{Error, Result};

const COPY_POLL: Duration = Duration::from_millis(500);
/// Progress shows only when a segment is complete, and one can have a gigabyte.
const COPY_STALL: Duration = Duration::from_secs(600);

const CONTINUES: &str = "The brokers keep trying, and their logs have the reason. Repeat this \
                         command to check again.";

/// The offsets of partitions, and the errors of those whose leaders have not responded.
type Offsets = BTreeMap<TopicPartition, Result<i64, ottla_client::Error>>;

/// Looks up offsets until a call has brought no more of them.
fn list_offsets(plans: &[Plan<'_>], at: Start, cx: &Context) -> Result<Offsets> {
    let rows = plans.iter().flat_map(Plan::rows);
    let mut pending: Vec<_> = rows
        .map(|it| TopicPartition::new(it.topic, it.partition))
        .collect();
    let bar = cx
        .out
        .progress("Waiting for the leaders", Some(pending.len() as u64));
    let mut offsets = Offsets::new();
    while !pending.is_empty() {
        let (found, errors) = cx.run(ListPartitionOffsets::new(pending, at))?.split();
        bar.inc(found.len() as u64);
        pending = errors.keys().cloned().collect();
        if found.is_empty() {
            offsets.extend(errors.into_iter().map(|(id, why)| (id, Err(why))));
            break;
        }
        offsets.extend(found.into_iter().map(|(id, it)| (id, Ok(it.offset))));
    }
    Ok(offsets)
}

/// Checks that the leaders have found the planned records. Returns the errors by topic.
pub(super) fn await_leaders<'a>(
    plans: &[Plan<'a>],
    cx: &Context,
) -> Result<BTreeMap<&'a str, Error>> {
    let ends = list_offsets(plans, Start::Latest, cx)?;
    let starts = match ends.values().all(Result::is_ok) {
        true => list_offsets(plans, Start::Earliest, cx)?,
        false => Offsets::new(),
    };
    let mut errors = BTreeMap::new();
    for plan in plans {
        if let Err(error) = check(plan, &starts, &ends) {
            errors.insert(plan.name, error);
        }
    }
    Ok(errors)
}

fn check(plan: &Plan<'_>, starts: &Offsets, ends: &Offsets) -> Result {
    for row in plan.rows() {
        let id = TopicPartition::new(row.topic, row.partition);
        let unready = |why: ottla_client::Error| {
            let why = format!("{id} was created, but its leader has not read the store: {why}");
            Error::failed(why).hint(CONTINUES)
        };
        let end = ends[&id].clone().map_err(unready)?;
        if end < row.end_offset {
            return Err(Error::failed(format!(
                "{id} ends at offset {end} instead of {}: delete the topic, and check that the \
                 brokers' remote.log.storage.url names this store",
                row.end_offset
            )));
        }
        let start = starts.get(&id).cloned().transpose().map_err(unready)?;
        // The owner of an existing topic may have deleted records since.
        if let Some(start) = start.filter(|it| plan.is_new && row.start_offset < *it) {
            return Err(Error::failed(format!(
                "{id} starts at offset {start} instead of {}: check its retention, and whether \
                 the source's cluster still runs",
                row.start_offset
            )));
        }
    }
    Ok(())
}

/// The size of the segments that a topic still reads from its source, without the `missing` paths.
fn uncopied_bytes(topic: &Stored, missing: &BTreeSet<String>) -> u64 {
    let mut size = 0;
    for manifest in topic.manifests.values() {
        for segment in &manifest.segments {
            let path = (manifest.origin_of(segment)).map(|it| format!("{it}/{}", segment.name()));
            if path.is_some_and(|it| !missing.contains(&it)) {
                size += segment.size;
            }
        }
    }
    size
}

/// Waits until the topics with these directories have copied their source's segments.
pub(super) fn await_copies(dirs: Vec<String>, reader: &Reader<'_>, cx: &Context) -> Result {
    let mut topics = reader.read_topics(dirs)?;
    let missing = reader.find_missing(&topics.iter().collect::<Vec<_>>())?;
    let missing: BTreeSet<String> = missing.into_values().flatten().map(|it| it.1).collect();
    if let Some(path) = missing.first() {
        (cx.out).warn(format!("missing segments cannot be copied, such as {path}"));
    }
    let uncopied_bytes = |topic: &Stored| uncopied_bytes(topic, &missing);
    let mut least = u64::MAX;
    let mut advanced_at = Instant::now();
    let mut reported_at = None;
    loop {
        topics.retain(|it| 0 < uncopied_bytes(it) || !it.unreadable.is_empty());
        if topics.is_empty() {
            return Ok(());
        }
        let left: u64 = topics.iter().map(uncopied_bytes).sum();
        if left < least {
            least = left;
            advanced_at = Instant::now();
        } else if COPY_STALL < advanced_at.elapsed() {
            let why = format!("the copy has stopped with {} left", bytes(left));
            return Err(Error::failed(why).hint(CONTINUES));
        }
        if reported_at.is_none_or(|at: Instant| 20 * COPY_POLL < at.elapsed()) {
            cx.out.note(format!("Copying: {} left.", bytes(left)));
            reported_at = Some(Instant::now());
        }
        std::thread::sleep(COPY_POLL);
        topics = reader.read_topics(topics.into_iter().map(|it| it.dir).collect())?;
    }
}
