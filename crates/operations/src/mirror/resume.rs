//! Finds where the copy of each partition continues, and checks that continuing is safe.
//!
//! Invariant: a target partition has no committed records but those that the saved progress lists,
//! unless its topic has been cut over. The mirror never writes to a topic that has other records.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use ottla_client::{ConsumerRecord, TopicPartition};
use ottla_machine::CollectBTree;

use super::clusters::{Ranges, Side};
use super::failure::{Failure, Result};
use super::options::Options;
use super::state::{Copied, Stamp, State};
use super::topics::{Action, TopicPlan};
use crate::units;

/// The id of every topic before Kafka 2.8.
const NO_TOPIC_ID: &str = "AAAAAAAAAAAAAAAAAAAAAA";

/// Whether a topic with the id `saved` has since been deleted, or replaced by one with `current`.
pub(super) fn is_replaced(saved: &str, current: &str) -> bool {
    saved != current && saved != NO_TOPIC_ID
}

/// The target's partitions in which to look for the records of other writers. Beside a running
/// mirror, its new records would be taken for those.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Writers {
    All,
    /// Those without saved progress.
    New,
    None,
}

/// Returns the progress of each partition, and the offset that its next record will get on the
/// target. It changes only `plans`.
pub(super) async fn inspect(
    [source, target]: [&Side; 2],
    plans: &mut [TopicPlan],
    state: &State,
    options: &Options,
    writers: Writers,
) -> Result<BTreeMap<TopicPartition, (Copied, i64)>> {
    let all: Vec<_> = plans.iter().flat_map(TopicPlan::ids).collect();
    let existing = plans.iter().flat_map(|plan| {
        let exists = |id: &TopicPartition| (id.partition as usize) < plan.target_partitions;
        plan.ids().filter(exists)
    });
    let existing: Vec<_> = existing.collect();
    let (sources, targets) = (source.ranges(&all).await?, target.ranges(&existing).await?);
    let (mut found, mut unaccounted) = (BTreeMap::new(), Ranges::new());
    let mut tails = BTreeMap::new();
    for plan in plans.iter_mut() {
        for id in plan.ids().collect::<Vec<_>>() {
            let (ours, theirs) = (&sources[&id], targets.get(&id).cloned().unwrap_or(0..0));
            let (copied, known_end) = match saved(&id, plan, state, options)? {
                Some(mut copied) => {
                    check(&id, &mut copied, [ours, &theirs], plan, options)?;
                    let last = copied.last.filter(|it| ours.start <= it.offset);
                    tails.extend(last.map(|it| (id.clone(), Tail::new(it, &copied, plan))));
                    let end = (writers == Writers::All).then(|| copied.map.end().1);
                    (copied, end)
                }
                None => (
                    Copied::new(plan.topic_ids.clone(), ours.start, theirs.end),
                    (writers != Writers::None).then_some(0),
                ),
            };
            plan.lag += ours.end.abs_diff(copied.next);
            unaccounted.extend(known_end.map(|it| (id.clone(), it.max(theirs.start)..theirs.end)));
            found.insert(id, (copied, theirs.end));
        }
    }
    let was_cut_over = |topic: &str| {
        let first = found.range(TopicPartition::new(topic, 0)..).next();
        first.is_some_and(|(id, it)| *id.topic == *topic && it.0.cutover.is_some())
    };
    let written = find_writers(target, unaccounted, was_cut_over).await?;
    for plan in plans {
        let was_cut_over = was_cut_over(&plan.topic);
        let has_grown = plan.partitions < plan.target_partitions;
        plan.is_in_use = was_cut_over && (has_grown || written.contains(&plan.topic));
        if plan.is_in_use {
            check_idle(plan, &found, &sources)?;
            tails.retain(|id, _| *id.topic != plan.topic);
            plan.action = Action::Keep;
        } else if has_grown {
            let (name, ours, theirs) = (&plan.topic, plan.partitions, plan.target_partitions);
            let why = format!(
                "topic {name} has {theirs} partitions on the target and {ours} on the source, so \
                 keys would map to other partitions"
            );
            return Err(Failure::diverged(name, why));
        } else if !was_cut_over || 0 < plan.lag {
            plan.check_timestamps()?;
        }
    }
    check_tails(source, tails).await?;
    Ok(found)
}

/// The topics that have committed records in `ranges`. It fails for one that was not cut over.
async fn find_writers(
    target: &Side,
    mut ranges: Ranges,
    was_cut_over: impl Fn(&str) -> bool,
) -> Result<BTreeSet<String>> {
    let mut topics = BTreeSet::new();
    loop {
        let mut written = None;
        // These offsets may hold markers and aborted records, which a committed read does not see.
        let reject = |record: &ConsumerRecord| {
            let (id, offset) = (record.topic_partition(), record.offset());
            written = Some(id.topic.to_string());
            let why = format!(
                "{id} on the target has a record at offset {offset} that this mirror did not write \
                 (a standby topic needs --keep-offsets)"
            );
            Err(Failure::diverged(&id.topic, why))
        };
        let result = target.read(ranges.clone(), reject).await;
        let Some(topic) = written.filter(|it| was_cut_over(it)) else {
            return result.map(|()| topics);
        };
        ranges.retain(|id, _| *id.topic != topic);
        topics.insert(topic);
    }
}

/// Fails if the source has grown since the cutover of a topic that clients use on the target.
fn check_idle(
    plan: &TopicPlan,
    found: &BTreeMap<TopicPartition, (Copied, i64)>,
    sources: &Ranges,
) -> Result {
    let topic = &plan.topic;
    let (mut time, mut commands) = (String::new(), Vec::new());
    for id in plan.ids() {
        let copied = &found[&id].0;
        if let Some(cutover) = copied.cutover {
            time = format!(" at {}", units::time(cutover.time_ms));
        }
        if copied.cutover.is_none_or(|it| it.end != sources[&id].end) {
            let (index, next) = (id.partition, copied.next);
            commands.push(format!(
                "`ottla consume {topic} -p {index} --from {next} --until end --json`"
            ));
        }
    }
    if commands.is_empty() {
        return Ok(());
    }
    Err(Failure::stop(
        format!("topic {topic} has changed in both clusters since its cutover{time}"),
        format!(
            "Move its remaining producers to the target, and leave the topic out. To bring over \
             the records that were not copied, run each of these commands once on the source, and \
             pipe it into `ottla produce {topic} --json` on the target: {}.",
            commands.join(", ")
        ),
    ))
}

/// What the source must still have from the last copied record to where the copy continues: that
/// record, and no other.
struct Tail {
    last: Stamp,
    end: i64,
    /// Whether the record has yet to be found. Compaction may have removed it.
    is_missing: bool,
}

impl Tail {
    fn new(last: Stamp, copied: &Copied, plan: &TopicPlan) -> Tail {
        Tail {
            last,
            end: copied.next,
            is_missing: !plan.is_compacted,
        }
    }
}

/// Finds a source partition that was truncated, and has since grown past the copied records.
async fn check_tails(source: &Side, mut tails: BTreeMap<TopicPartition, Tail>) -> Result {
    let replaced = |id: &TopicPartition, offset: i64| {
        Failure::diverged(
            &id.topic,
            format!(
                "the source has lost records: offset {offset} of {id} has changed since it was copied"
            ),
        )
    };
    let ranges = (tails.iter()).map(|(id, it)| (id.clone(), it.last.offset..it.end));
    let ranges = ranges.collect_btree();
    let compare = |record: &ConsumerRecord| {
        let id = record.topic_partition();
        let tail = tails.get_mut(id).expect("only these partitions are read");
        tail.is_missing = false;
        match Stamp::of(record) == tail.last {
            true => Ok(()),
            false => Err(replaced(id, record.offset())),
        }
    };
    source.read(ranges, compare).await?;
    match tails.iter().find(|it| it.1.is_missing) {
        Some((id, tail)) => Err(replaced(id, tail.last.offset)),
        None => Ok(()),
    }
}

/// The saved progress of a partition, if it belongs to the current topics.
fn saved(
    id: &TopicPartition,
    plan: &TopicPlan,
    state: &State,
    options: &Options,
) -> Result<Option<Copied>> {
    let Some(copied) = state.partitions.get(id) else {
        return Ok(None);
    };
    let changed = (0..2).find(|it| is_replaced(&copied.topic_ids[*it], &plan.topic_ids[*it]));
    let topic = &plan.topic;
    match changed {
        None => Ok(Some(copied.clone())),
        Some(_) if options.recopy.contains(topic) => Ok(None),
        Some(side) => Err(Failure::diverged(
            topic,
            format!(
                "topic {topic} has been deleted or recreated on the {} since it was mirrored",
                ["source", "target"][side]
            ),
        )),
    }
}

fn check(
    id: &TopicPartition,
    copied: &mut Copied,
    [source, target]: [&Range<i64>; 2],
    plan: &mut TopicPlan,
    options: &Options,
) -> Result {
    let ends = [
        ("source", source.end, copied.next),
        ("target", target.end, copied.map.end().1),
    ];
    if let Some((side, end, known)) = ends.into_iter().find(|it| it.1 < it.2) {
        let why =
            format!("the {side} has lost records: {id} ends at offset {end} instead of {known}");
        return Err(Failure::diverged(&id.topic, why));
    }
    if copied.next < source.start {
        let (first, last) = (copied.next, source.start - 1);
        let why =
            format!("the source deleted offsets {first} to {last} of {id} before they were copied");
        if !options.skip_lost {
            let advice =
                "Raise the source's retention. --skip-lost continues without those records.";
            return Err(Failure::stop(why, advice));
        }
        plan.warnings.push(why);
        copied.next = source.start;
    }
    Ok(())
}
