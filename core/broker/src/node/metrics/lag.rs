//! Consumer group metrics, under kafka_exporter's names. A group's coordinator reports all of its
//! partitions, so a sum over nodes counts each committed offset once.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use ottla_coordinator::{CommittedOffset, StoredGroup};
use ottla_machine::{CollectBTree, Inspect};
use ottla_metadata::{Image, Topic};
use ottla_shard::limits::SHOWN_PARTITIONS;
use ottla_shard::{PartitionId, Shard, report_omitted};

use super::end_offsets::{EndOffset, EndOffsets};
use super::share_lag;
use crate::limits::{SCRAPED_COMMITS, SHOWN_GROUPS};

/// The committed offsets of one group in one topic.
struct Consumption<'a> {
    group: &'a str,
    topic: &'a Topic,
    commits: &'a BTreeMap<i32, CommittedOffset>,
}

impl Consumption<'_> {
    /// The partitions that exist and have a committed offset. A commit of -1 means "none".
    fn offsets(&self) -> impl Iterator<Item = (PartitionId, i64)> {
        let topic_id = self.topic.id;
        let existing = self.commits.range(0..self.topic.partitions.len() as i32);
        existing
            .filter(|(_, commit)| commit.offset >= 0)
            .map(move |(&index, commit)| (PartitionId { topic_id, index }, commit.offset))
    }
}

/// The groups that this node coordinates.
fn groups(shard: &Shard) -> impl Iterator<Item = (&str, &StoredGroup)> {
    let all = shard.groups().flat_map(|(_, groups, _)| groups.groups());
    all.map(|(name, group)| (&**name, group))
}

/// The consumptions that fit into [`SCRAPED_COMMITS`], and the number of those that do not.
fn consumptions<'a>(shard: &'a Shard, image: &'a Image) -> (Vec<Consumption<'a>>, usize) {
    let (mut found, mut commits_seen, mut skipped) = (Vec::new(), 0, 0);
    for (group, stored) in groups(shard) {
        if commits_seen >= SCRAPED_COMMITS {
            skipped += stored.topics.len();
            continue;
        }
        for (topic, commits) in &stored.topics {
            commits_seen += commits.len();
            if let Some(topic) = image.topic_named(topic) {
                found.push(Consumption {
                    group,
                    topic,
                    commits,
                });
            }
        }
    }
    (found, skipped)
}

/// The partitions whose end offsets [`inspect`] needs.
pub(crate) fn consumed_partitions(shard: &Shard, image: &Image) -> BTreeSet<PartitionId> {
    let (consumptions, _) = consumptions(shard, image);
    let offsets = consumptions.iter().flat_map(Consumption::offsets);
    let consumed = offsets.map(|(partition, _)| partition);
    consumed.chain(share_lag::partitions(shard)).collect_btree()
}

/// Reports members, committed offsets and lag, the largest lags first.
pub(crate) fn inspect(shard: &Shard, image: &Image, ends: &EndOffsets, out: &mut dyn Inspect) {
    let count = groups(shard).count();
    out.gauge("ottla_groups", &[], count as i64);
    report_omitted("groups", count, SHOWN_GROUPS, out);
    // Active groups come first, so that abandoned ones cannot crowd them out.
    let members = |group: &StoredGroup| {
        group.modern_members() + group.metadata.as_ref().map_or(0, |it| it.members.len())
    };
    let active = groups(shard).filter(|(_, group)| members(group) > 0);
    let empty = groups(shard).filter(|(_, group)| members(group) == 0);
    for (name, group) in active.chain(empty).take(SHOWN_GROUPS) {
        let labels = [("consumergroup", name)];
        out.gauge(
            "kafka_consumergroup_members",
            &labels,
            members(group) as i64,
        );
        if let Some(state) = group.modern_state() {
            let labels = [labels[0], ("type", group.kind().name()), ("state", state)];
            out.gauge("ottla_group_state", &labels, 1);
        }
    }

    let open = shard.logs().filter(|log| log.is_open() && !log.leaving);
    let local: BTreeMap<PartitionId, EndOffset> = open
        .map(|log| {
            let (offset, is_current) = (log.high_watermark, log.leader_epoch.is_some());
            (log.id, EndOffset { offset, is_current })
        })
        .collect_btree();
    let end_of = |partition| ends.get(partition, local.get(&partition).copied());
    share_lag::inspect(shard, image, end_of, out);
    let (consumptions, skipped) = consumptions(shard, image);
    let mut lags: Vec<Lag<'_>> = consumptions.iter().map(|it| Lag::new(it, end_of)).collect();
    let shown = lags.len().min(SHOWN_GROUPS);
    report_omitted("lags", lags.len() + skipped, shown, out);
    lags.sort_by_key(|lag| Reverse(lag.sum));
    lags.truncate(shown);
    let partitions = lags.iter().map(|lag| lag.partitions.len()).sum();
    report_omitted("partition_lags", partitions, SHOWN_PARTITIONS, out);
    let mut room = SHOWN_PARTITIONS;
    for lag in &lags {
        lag.inspect(room, out);
        room = room.saturating_sub(lag.partitions.len());
    }
}

/// The lag of one group in one topic.
struct Lag<'a> {
    group: &'a str,
    topic: &'a str,
    sum: i64,
    /// The number of partitions whose end offset is stale or unknown.
    stale: i64,
    /// The index, the committed offset and, if the end offset is known, the lag.
    partitions: Vec<(i32, i64, Option<i64>)>,
}

impl<'a> Lag<'a> {
    fn new(of: &Consumption<'a>, end_of: impl Fn(PartitionId) -> Option<EndOffset>) -> Lag<'a> {
        let (mut sum, mut stale, mut partitions) = (0_i64, 0, Vec::new());
        for (partition, committed) in of.offsets() {
            let end = end_of(partition);
            // A group can commit after the end offset was read, or commit any offset it likes.
            let lag = end.map(|end| end.offset.0.saturating_sub(committed).max(0));
            sum = sum.saturating_add(lag.unwrap_or(0));
            stale += i64::from(!end.is_some_and(|end| end.is_current));
            partitions.push((partition.index, committed, lag));
        }
        Lag {
            group: of.group,
            topic: &of.topic.name,
            sum,
            stale,
            partitions,
        }
    }

    /// Reports the totals, and at most `room` partitions.
    fn inspect(&self, room: usize, out: &mut dyn Inspect) {
        let labels = [("consumergroup", self.group), ("topic", self.topic)];
        out.gauge("kafka_consumergroup_lag_sum", &labels, self.sum);
        out.gauge("ottla_consumergroup_stale_partitions", &labels, self.stale);
        for (index, committed, lag) in self.partitions.iter().take(room) {
            let index = index.to_string();
            let labels = [labels[0], labels[1], ("partition", &*index)];
            out.gauge("kafka_consumergroup_current_offset", &labels, *committed);
            if let Some(lag) = lag {
                out.gauge("kafka_consumergroup_lag", &labels, *lag);
            }
        }
    }
}
