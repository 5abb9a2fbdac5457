//! The end offsets of partitions that this node's groups consume and other brokers lead.
//!
//! A coordinator may have no replica of such a partition, or one that lags, so each scrape queries
//! the leaders. Nothing is sent between scrapes.
//!
//! - Bounded requests: at most one request per leader is in flight, however often the node is
//!   scraped.
//! - Stale over missing: the last known offset outlives a failed request, so lag does not vanish
//!   with a leader.

use std::collections::{BTreeMap, BTreeSet};

use ottla_machine::{NodeId, Offset, Time};
use ottla_metadata::Image;
use ottla_shard::PartitionId;

use crate::limits;
use crate::peers::end_offsets::EndOffsetsRequest;

/// The high watermark of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EndOffset {
    pub offset: Offset,
    /// Whether the leader confirmed it for this scrape. A stale offset is a lower bound.
    pub is_current: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct EndOffsets {
    /// Each offset with the time at which it arrived.
    known: BTreeMap<PartitionId, (Offset, Time)>,
    in_flight: BTreeSet<NodeId>,
    refreshes: u64,
    refreshed_at: Time,
}

impl EndOffsets {
    /// Starts a refresh of `wanted` on `node`, forgets all other partitions, and returns the
    /// requests to send. Each request must end in one call of [`EndOffsets::on_response`].
    pub fn refresh(
        &mut self,
        now: Time,
        node: NodeId,
        image: &Image,
        wanted: &BTreeSet<PartitionId>,
    ) -> Vec<EndOffsetsRequest> {
        self.refreshes += 1;
        self.refreshed_at = now;
        self.known.retain(|partition, _| wanted.contains(partition));
        let mut requests = BTreeMap::new();
        for id in wanted {
            let found = image
                .topic(id.topic_id)
                .zip(image.partition(id.topic_id, id.index));
            let Some((topic, partition)) = found else {
                continue;
            };
            let leader = partition.leader;
            if partition.has_leader() && leader != node && !self.in_flight.contains(&leader) {
                let request = requests
                    .entry(leader)
                    .or_insert_with(|| EndOffsetsRequest::new(leader));
                request.add(&topic.name, *id, partition.leader_epoch);
            }
        }
        self.in_flight.extend(requests.keys());
        requests.into_values().collect()
    }

    /// Ends the request to `leader`. `offsets` is empty if it failed; the scrape then reports the
    /// partitions as stale.
    pub fn on_response(&mut self, now: Time, leader: NodeId, offsets: Vec<(PartitionId, Offset)>) {
        self.in_flight.remove(&leader);
        let arrived = offsets.into_iter().map(|(id, offset)| (id, (offset, now)));
        self.known.extend(arrived);
    }

    /// The number of refreshes that have started.
    pub fn refreshes(&self) -> u64 {
        self.refreshes
    }

    pub fn is_waiting(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// The best known end offset, given what this node's own replica has, if there is one.
    pub fn get(&self, partition: PartitionId, local: Option<EndOffset>) -> Option<EndOffset> {
        let remote = self
            .known
            .get(&partition)
            .map(|(offset, arrived)| EndOffset {
                offset: *offset,
                is_current: arrived.after_ms(limits::END_OFFSETS_WAIT_MS.into())
                    >= self.refreshed_at,
            });
        let candidates = remote.into_iter().chain(local);
        candidates.max_by_key(|end| (end.is_current, end.offset))
    }
}
