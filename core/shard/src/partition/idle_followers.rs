//! Keeps the followers of idle partitions in their ISRs without reading those partitions.
//!
//! A follower at the end of a log leaves a watch there, and each fetch of its session repeats that
//! position. The leader is credited with the latest such fetch only when it matters: before it
//! checks for lagging followers, and before the watch ends.
//!
//! The watch records that its follower is caught up. The follower's last fetch offset cannot tell:
//! after a partition has moved to another fetcher, the old one's fetch may repeat a lower offset.

use ottla_machine::Offset;

use super::fetch_times::FetchTimes;
use super::{Partition, PartitionStage, Partitions};
use crate::{ShardEffects, ShardReply, WatchKey};

impl Partition {
    /// Credits the followers whose watches have seen less than `below`.
    pub(super) fn credit_followers(&mut self, times: &FetchTimes, below: Offset) {
        let PartitionStage::HasLog(replica) = &mut self.stage else {
            return;
        };
        for (follower, session, seen) in self.watches.idle_followers() {
            if seen < below
                && let Some(time) = times.last(session)
                && let Some(leader) = replica.leader_mut()
            {
                leader.on_repeated_fetch(time, follower);
            }
        }
    }
}

impl Partitions {
    /// Brings the leader's view of all watching followers up to date.
    pub fn credit_followers(&mut self, slot: u32) -> Option<&mut Partition> {
        let (partition, times) = self.with_fetch_times(slot)?;
        partition.credit_followers(times, Offset(i64::MAX));
        Some(partition)
    }

    /// Cancels a watch.
    pub fn unwatch(&mut self, slot: u32, key: WatchKey) {
        if let Some(partition) = self.credit_followers(slot) {
            partition.watches.disarm(key);
        }
    }

    /// Fires the watches of caught-up followers after a change of the ISR or the log start offset.
    pub fn wake_followers(&mut self, slot: u32, fx: &mut ShardEffects) {
        let partition = self.credit_followers(slot);
        for key in partition.map_or_else(Default::default, |it| it.watches.take_followers()) {
            fx.reply(ShardReply::Ready(key));
        }
    }
}
