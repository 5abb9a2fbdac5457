//! Turns what a pump reports about its partitions into their status, and into warnings and failures.
//!
//! Compaction removes a tombstone or a marker `delete.retention.ms` after it first sees it. A
//! partition is *in doubt* if the pump has met compacted batches after lagging by half of that. The
//! clock only decides when to look: a comparison then shows whether anything was missed. It also
//! checks each gap that the pump has inferred from an empty fetch.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_client::{ErrorCode, TopicPartition};
use ottla_protocol::standby::{NOT_AT_END, OTHER_SOURCE, WRITABLE};
use ottla_standby::{Obstacle, Progress, Side, Stop};

use super::roles::recopy_advice;
use super::runner::Runner;
use super::status::Status;
use crate::mirror::failure::{Failure, Result};
use crate::mirror::session::Setup;
use crate::mirror::tombstones::Checked;
use crate::units::count;

/// An election takes less, and is not worth a warning.
const WARN_AFTER: Duration = Duration::from_secs(5);
/// The metadata has long replaced a deposed leader by then, which would also lack copied offsets.
const TRUNCATED_AFTER: Duration = Duration::from_secs(10);

/// What the mirror knows about a partition besides the pump's progress.
#[derive(Clone, Debug)]
struct Watched {
    status: Status,
    /// Whether the source's end is known.
    has_status: bool,
    compacted_fetches: u64,
    skipped_ends: u64,
    is_in_doubt: bool,
}

/// The state of all partitions.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Summary {
    pub lag: u64,
    /// The oldest time up to which a partition is complete, unless one never was.
    pub synced_ms: Option<i64>,
    pub stopped_partitions: usize,
}

#[derive(Debug, Default)]
pub(super) struct Watch {
    partitions: BTreeMap<TopicPartition, Watched>,
    /// The source's `delete.retention.ms` of each compacted topic.
    tombstone_ms: BTreeMap<String, i64>,
    /// The obstacles that have been reported and still exist.
    reported: BTreeSet<(Side, Option<ErrorCode>)>,
}

impl Watch {
    /// Sets a topic's `delete.retention.ms`, if it is compacted.
    pub(super) fn configure(&mut self, topic: &str, tombstone_ms: Option<i64>) {
        match tombstone_ms {
            Some(ms) => self.tombstone_ms.insert(topic.to_owned(), ms),
            None => self.tombstone_ms.remove(topic),
        };
    }

    /// Starts to watch a partition, unless it is watched already.
    pub(super) fn add(
        &mut self,
        id: TopicPartition,
        stored: Option<Status>,
        is_new: bool,
        now_ms: i64,
    ) {
        let mut status = stored.unwrap_or_default();
        if is_new {
            status.checked_ms = Some(now_ms);
        }
        // An earlier mirror may have ended between copying compacted batches and its comparison.
        let is_in_doubt = !is_new && is_overdue(&self.tombstone_ms, &id, &status, now_ms);
        self.partitions.entry(id).or_insert(Watched {
            status,
            has_status: stored.is_some(),
            compacted_fetches: 0,
            skipped_ends: 0,
            is_in_doubt,
        });
    }

    pub(super) fn remove(&mut self, topic: &str) {
        self.partitions.retain(|id, _| *id.topic != *topic);
        self.tombstone_ms.remove(topic);
    }

    /// The partitions in doubt, each with a number that changes with further doubts.
    pub(super) fn doubts(&self) -> BTreeMap<TopicPartition, u64> {
        let doubted = self.partitions.iter().filter(|(_, it)| it.is_in_doubt);
        BTreeMap::from_iter(doubted.map(|(id, it)| (id.clone(), it.compacted_fetches)))
    }

    /// Ends doubts after a comparison that started at `checked_ms`.
    pub(super) fn clear(&mut self, doubts: &BTreeMap<TopicPartition, u64>, checked_ms: i64) {
        for (id, number) in doubts {
            if let Some(it) = self.partitions.get_mut(id) {
                it.is_in_doubt = it.compacted_fetches != *number;
                it.status.checked_ms = (!it.is_in_doubt).then_some(checked_ms);
            }
        }
    }

    /// The status of each partition whose end on the source is known.
    pub(super) fn statuses(&self) -> impl Iterator<Item = (&TopicPartition, Status)> {
        let known = self.partitions.iter().filter(|(_, it)| it.has_status);
        known.map(|(id, it)| (id, it.status))
    }

    /// Notes when the source had the group offsets that are now committed.
    pub(super) fn on_groups_committed(&mut self, read_ms: i64) {
        for it in self.partitions.values_mut() {
            it.status.groups_ms = Some(read_ms);
        }
    }

    /// Takes over the pump's progress. Fails if a partition cannot continue.
    pub(super) fn update(
        &mut self,
        setup: &Setup,
        runner: &Runner,
        warnings: &mut Vec<String>,
    ) -> Result<Summary> {
        let now = runner.now();
        let now_ms = runner.wall_ms(now);
        let mut summary = Summary {
            synced_ms: Some(now_ms),
            ..Summary::default()
        };
        let mut obstacles: BTreeMap<_, (usize, String)> = BTreeMap::new();
        runner.read(|pump| {
            for (topic, index, progress) in pump.partitions() {
                let id = TopicPartition::new(topic.name.clone(), index);
                let watched = self
                    .partitions
                    .get_mut(&id)
                    .expect("a pumped partition is watched");
                if progress.compacted_fetches != watched.compacted_fetches {
                    if !topic.is_compacted && watched.compacted_fetches == 0 {
                        warnings.push(unexpected_gap(&id));
                    }
                    watched.compacted_fetches = progress.compacted_fetches;
                    watched.is_in_doubt |=
                        is_overdue(&self.tombstone_ms, &id, &watched.status, now_ms);
                }
                let age = |at| now.since(at);
                watched.update(
                    progress,
                    progress
                        .synced_at
                        .map(|it| now_ms - age(it).as_millis() as i64),
                );
                summary.lag += progress.lag().unwrap_or(0);
                summary.synced_ms = summary.synced_ms.min(watched.status.synced_ms);
                if let Some(stop) = &progress.stop {
                    return Err(stopped(setup, &id, stop));
                }
                let Some(obstacle) = &progress.obstacle else {
                    continue;
                };
                check_obstacle(setup, &id, obstacle, age(obstacle.since))?;
                if let Some(text) = describe(&id, obstacle, age(obstacle.since)) {
                    summary.stopped_partitions += 1;
                    obstacles
                        .entry((obstacle.side, obstacle.code))
                        .or_insert((0, text))
                        .0 += 1;
                }
            }
            Ok(())
        })?;
        for (kind, (partitions, text)) in &obstacles {
            if !self.reported.contains(kind) {
                let partitions = count(partitions, "partition");
                warnings.push(format!("{text}; the mirror keeps trying for {partitions}"));
            }
        }
        self.reported = BTreeSet::from_iter(obstacles.into_keys());
        Ok(summary)
    }
}

impl Watched {
    fn update(&mut self, progress: &Progress, synced_ms: Option<i64>) {
        if let Some(end) = progress.source_end {
            self.status.source_end = end;
            self.has_status = true;
        }
        if self.skipped_ends != progress.skipped_ends {
            self.skipped_ends = progress.skipped_ends;
            self.is_in_doubt = true;
            // The next mirror has the same doubt, if this one ends before its comparison.
            self.status.checked_ms = None;
        }
        self.status.synced_ms = synced_ms.or(self.status.synced_ms);
        if !self.is_in_doubt {
            self.status.checked_ms = synced_ms.or(self.status.checked_ms);
        }
    }
}

/// Whether the source may have removed tombstones that were written since the last check.
fn is_overdue(
    tombstone_ms: &BTreeMap<String, i64>,
    id: &TopicPartition,
    status: &Status,
    now_ms: i64,
) -> bool {
    let is_old = |&tombstone_ms: &i64| {
        let checked = status.checked_ms.map(|time_ms| Checked {
            time_ms,
            tombstone_ms,
        });
        checked.is_none_or(|it| it.is_overdue(tombstone_ms, now_ms))
    };
    tombstone_ms.get(&*id.topic).is_some_and(is_old)
}

fn unexpected_gap(id: &TopicPartition) -> String {
    format!(
        "{id} has offsets without records on the source, and so has its copy. Unless the topic was \
         compacted earlier, the source's leader has lost them"
    )
}

fn stopped(setup: &Setup, id: &TopicPartition, stop: &Stop) -> Failure {
    let recopy = recopy_advice(setup, &id.topic);
    match stop {
        Stop::Lost(offsets) => {
            let (first, last) = (offsets.start, offsets.end - 1);
            let why = format!(
                "the source deleted offsets {first} to {last} of {id} before they were copied"
            );
            match setup.options.skip_lost {
                true => Failure::stop(
                    format!("{why}, with the end of an open transaction"),
                    recopy,
                ),
                false => Failure::stop(
                    why,
                    "Raise its retention. --skip-lost continues without them.",
                ),
            }
        }
        Stop::Rewritten(offset) => Failure::stop(
            format!(
                "the source has rewritten {id}: it has another batch at offset {offset} than the copy"
            ),
            recopy,
        ),
        Stop::OldFormat(offset) => Failure::stop(
            format!("{id} has messages from before Kafka 0.11 at offset {offset}"),
            "Leave the topic out, or delete those records on the source.",
        ),
        Stop::Gap(offsets) => Failure::stop(
            format!(
                "{id} has no records from offset {} to {}, which is too wide a gap",
                offsets.start, offsets.end
            ),
            "Leave the topic out, and copy it without --keep-offsets.",
        ),
    }
}

/// Fails if waiting will not remove an obstacle.
fn check_obstacle(
    setup: &Setup,
    id: &TopicPartition,
    obstacle: &Obstacle,
    age: Duration,
) -> Result {
    let Obstacle { side, message, .. } = obstacle;
    match (side, obstacle.code) {
        (Side::Source, Some(ErrorCode::OffsetOutOfRange)) if TRUNCATED_AFTER <= age => {
            Err(Failure::stop(
                format!("the source has truncated {id}: {message}"),
                recopy_advice(setup, &id.topic),
            ))
        }
        (_, Some(ErrorCode::TopicAuthorizationFailed | ErrorCode::ClusterAuthorizationFailed)) => {
            Err(Failure::stop(
                format!("{side}: cannot copy {id}: {message}"),
                "The mirror needs Read on the source's topics. On the target, it needs Write on the \
             cluster, and Read and Write on the topics.",
            ))
        }
        _ => Ok(()),
    }
}

/// The warning about an obstacle, once it deserves one.
fn describe(id: &TopicPartition, obstacle: &Obstacle, age: Duration) -> Option<String> {
    let Obstacle { side, message, .. } = obstacle;
    match (side, obstacle.code) {
        // The first two follow a promotion, which has its own message. The third is another mirror.
        (Side::Target, Some(WRITABLE | OTHER_SOURCE | NOT_AT_END)) => None,
        (Side::Target, Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge)) => {
            Some(format!(
                "target: {id} rejects a batch {message}. Raise the limit of the target's topic"
            ))
        }
        _ => (WARN_AFTER <= age).then(|| format!("{side}: cannot copy {id}: {message}")),
    }
}
