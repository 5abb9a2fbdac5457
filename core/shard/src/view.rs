//! A read-only view of a shard's replicas: the state of each, and which ones the last step or
//! settle touched.

use ottla_log::{Log, LogPhase, ProducerView};
use ottla_machine::{LeaderEpoch, Offset};

use crate::partition::Partition;
use crate::{PartitionId, Shard};

/// One replica of this node.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaView<'a> {
    /// Which partition.
    pub id: PartitionId,
    /// Its topic's name.
    pub topic: &'a str,
    /// The topic is deleted; the replica is on its way out.
    pub leaving: bool,
    /// Whether the replica is unavailable until an operator inspects its files.
    pub damaged: bool,
    /// The log's phase; `None` if it has no log yet.
    pub phase: Option<LogPhase>,
    /// The epoch in which this node leads it.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The high watermark.
    pub high_watermark: Offset,
    /// The last stable offset.
    pub last_stable_offset: Offset,
    /// The first offset that may be read.
    pub log_start: Offset,
    /// Everything below is durable.
    pub flushed: Offset,
    /// Everything below is written.
    pub written: Offset,
    /// The next offset to be given.
    pub assigned: Offset,
    log: Option<&'a Log>,
}

impl<'a> ReplicaView<'a> {
    fn of(partition: &'a Partition) -> ReplicaView<'a> {
        let replica = partition.replica();
        let at = |offset: fn(&Log) -> Offset| replica.map_or(Offset(0), |r| offset(r.log()));
        ReplicaView {
            id: partition.id,
            topic: &partition.topic,
            leaving: partition.leaving,
            damaged: partition.is_damaged(),
            phase: partition.phase(),
            leader_epoch: replica
                .and_then(|replica| replica.leader())
                .map(|l| l.epoch()),
            high_watermark: replica.map_or(Offset(0), |replica| replica.high_watermark()),
            last_stable_offset: replica.map_or(Offset(0), |replica| replica.last_stable_offset()),
            log_start: at(Log::start_offset),
            flushed: at(Log::flushed),
            written: at(Log::written),
            assigned: at(Log::assigned),
            log: replica.map(|replica| replica.log()),
        }
    }

    /// Whether the log is open. Its offsets are meaningless before that and after a disk failure.
    pub fn is_open(&self) -> bool {
        self.phase == Some(LogPhase::Open)
    }

    /// The producers that its log remembers.
    pub fn producers(&self) -> impl Iterator<Item = ProducerView> + 'a {
        self.log.into_iter().flat_map(Log::producer_views)
    }
}

impl Shard {
    /// Every replica that this shard holds.
    pub fn logs(&self) -> impl Iterator<Item = ReplicaView<'_>> {
        self.partitions
            .iter()
            .map(|(_, partition)| ReplicaView::of(partition))
    }

    /// The replicas that settled last, and those that are dirty since.
    pub fn touched(&self) -> impl Iterator<Item = ReplicaView<'_>> {
        self.dirty_slots()
            .filter_map(|slot| self.partitions.get(slot).map(ReplicaView::of))
    }

    fn dirty_slots(&self) -> impl Iterator<Item = u32> {
        // Who settled and is dirty again stands on both lists.
        let again = |slot: &u32| {
            self.partitions
                .get(*slot)
                .is_some_and(|partition| partition.dirty)
        };
        let visited = self
            .schedule
            .settled
            .iter()
            .filter(move |slot| !again(slot));
        visited.chain(&self.schedule.dirty).copied()
    }

    /// Panics if a recently touched replica violates an invariant ([`Shard::touched`]).
    pub fn check_touched(&self) {
        for slot in self.dirty_slots() {
            if let Some(partition) = self.partitions.get(slot) {
                self.check_partition(slot, partition);
            }
        }
        self.check_dirs();
    }
}
