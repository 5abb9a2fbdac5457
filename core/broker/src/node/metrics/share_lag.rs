//! The lag of share groups. Each share coordinator reports the partitions whose state it stores, so
//! a sum over nodes counts each partition once.

use std::cmp::Reverse;

use ottla_coordinator::share::{SharePartitionKey, ShareState};
use ottla_machine::Inspect;
use ottla_metadata::Image;
use ottla_shard::limits::SHOWN_PARTITIONS;
use ottla_shard::{PartitionId, Shard, report_omitted};

use super::end_offsets::EndOffset;
use crate::limits::SCRAPED_COMMITS;

/// The share partitions that have a start offset.
fn started(shard: &Shard) -> impl Iterator<Item = (&SharePartitionKey, &ShareState)> {
    let all = shard.share_states().flat_map(|(_, states, _)| states.all());
    all.filter(|(_, state)| state.start_offset.0 >= 0)
}

fn partition_of(key: &SharePartitionKey) -> PartitionId {
    PartitionId {
        topic_id: key.topic_id,
        index: key.partition,
    }
}

/// The partitions whose end offsets [`inspect`] needs.
pub(super) fn partitions(shard: &Shard) -> impl Iterator<Item = PartitionId> {
    started(shard)
        .take(SCRAPED_COMMITS)
        .map(|(key, _)| partition_of(key))
}

/// Reports the largest lags. A partition whose end offset is unknown has none.
pub(super) fn inspect(
    shard: &Shard,
    image: &Image,
    end_of: impl Fn(PartitionId) -> Option<EndOffset>,
    out: &mut dyn Inspect,
) {
    let lags = started(shard)
        .take(SCRAPED_COMMITS)
        .filter_map(|(key, state)| {
            let behind = end_of(partition_of(key))?
                .offset
                .0
                .saturating_sub(state.start_offset.0);
            let lag = behind.saturating_sub(state.delivery_complete_count.max(0).into());
            Some((lag.max(0), key, image.topic(key.topic_id)?))
        });
    let mut lags: Vec<_> = lags.collect();
    let skipped = started(shard).skip(SCRAPED_COMMITS).count();
    let shown = lags.len().min(SHOWN_PARTITIONS);
    report_omitted("share_lags", lags.len() + skipped, shown, out);
    lags.sort_by_key(|(lag, ..)| Reverse(*lag));
    for (lag, key, topic) in &lags[..shown] {
        let index = key.partition.to_string();
        let labels = [
            ("group", &*key.group),
            ("topic", &*topic.name),
            ("partition", &*index),
        ];
        out.gauge("ottla_sharegroup_lag", &labels, *lag);
    }
}
