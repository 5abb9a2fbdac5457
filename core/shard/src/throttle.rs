//! Replication quotas (KIP-73) preserve bandwidth for clients. They limit the fetch rate of
//! out-of-sync replicas of the partitions that a topic lists, on the leader
//! (`leader.replication.throttled.rate`) and on the follower
//! (`follower.replication.throttled.rate`).
//!
//! - Z1: in-sync replicas are never throttled. Their traffic does not count against the quota
//!   either, so a busy partition can still be moved.

use std::time::Duration;

use ottla_machine::{Now, Parts, Time};
use ottla_metadata::config::StaticConfig;

use crate::partition::Partition;
use crate::question::{Asked, What};
use crate::{Answer, Isolation, Shard};

/// How much passes a second, in one direction.
#[derive(Clone, Debug, Default)]
pub(crate) struct Throttle {
    /// Bytes; `None`: as much as there is.
    rate: Option<u64>,
    /// What has passed took until then.
    free_at: Time,
}

/// Both directions.
#[derive(Clone, Debug, Default)]
pub(crate) struct Throttles {
    leading: Throttle,
    following: Throttle,
    /// Between the log directories of this node.
    relocating: Throttle,
}

impl Throttle {
    /// Whether it is another one.
    fn set(&mut self, now: Time, rate: Option<u64>) -> bool {
        let changed = self.rate != rate;
        if changed {
            (self.rate, self.free_at) = (rate, now);
        }
        changed
    }

    fn pass(&mut self, now: Time, bytes: usize) {
        let Some(rate) = self.rate.filter(|rate| *rate > 0) else {
            return;
        };
        let nanos = bytes as u128 * 1_000_000_000 / u128::from(rate);
        let took = Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
        self.free_at = self.free_at.max(now).after(took);
    }

    /// Until when nothing passes; `None`: it may now.
    fn holds(&self, now: Time) -> Option<Time> {
        match self.rate {
            Some(0) => Some(now.after(Duration::from_secs(1))),
            _ => (self.free_at > now).then_some(self.free_at),
        }
    }
}

impl Shard {
    /// The rates are these from now on.
    pub(crate) fn throttle(&mut self, now: Now, running: &StaticConfig) {
        let rate = |name| running.configured(name).and_then(|it| it.parse().ok());
        let Throttles {
            leading,
            following,
            relocating,
        } = &mut self.throttles;
        let between = rate("replica.alter.log.dirs.io.max.bytes.per.second");
        relocating.set(now.mono, between);
        leading.set(now.mono, rate("leader.replication.throttled.rate"));
        if following.set(now.mono, rate("follower.replication.throttled.rate")) {
            self.fetchers.rouse();
            self.fetch_again(now);
        }
    }

    /// What another replica is answered: nothing, when it has to wait. Its watch tells it of what is written from now on.
    pub(crate) fn throttle_read(
        &mut self,
        now: Now,
        slot: u32,
        asked: &Asked,
        answer: &mut Answer,
    ) {
        let (What::Read(read), Answer::Read(answer)) = (&asked.what, answer) else {
            return;
        };
        let Isolation::Replica(by) = read.isolation else {
            return;
        };
        let partition = &self.partitions[slot];
        let Some(replica) = partition.replica() else {
            return;
        };
        let in_sync = |leader: &ottla_replica::Leader| leader.isr().any(|node| node == by.node);
        if !partition
            .settings
            .throttled_leading
            .names(partition.id.index)
            || replica.leader().is_none_or(in_sync)
        {
            return; // Z1
        }
        let throttle = &mut self.throttles.leading;
        match throttle.holds(now.mono) {
            Some(_) => (answer.records, answer.next) = (Parts::default(), replica.log().written()),
            None => throttle.pass(now.mono, answer.records.len()),
        }
    }

    /// So much was copied from one log directory to another: until when to rest.
    pub(crate) fn throttle_relocation(&mut self, now: Now, bytes: usize) -> Option<Time> {
        let throttle = &mut self.throttles.relocating;
        throttle.pass(now.mono, bytes);
        throttle.holds(now.mono)
    }

    /// So much has come for a partition that follows.
    pub(crate) fn count_fetched(&mut self, now: Now, slot: u32, bytes: usize) {
        if self.is_held_back(slot) {
            self.throttles.following.pass(now.mono, bytes);
        }
    }

    /// Until when partitions that are held back are not asked for.
    pub(crate) fn fetches_rest(&self, now: Now) -> Option<Time> {
        self.throttles.following.holds(now.mono)
    }

    /// Whether a partition that follows has to leave room for others.
    pub(crate) fn is_held_back(&self, slot: u32) -> bool {
        let node = self.node();
        let held_back = |partition: &Partition| {
            let throttled = &partition.settings.throttled_following;
            throttled.names(partition.id.index) && !partition.metadata.isr.contains(&node) // Z1
        };
        self.partitions.get(slot).is_some_and(held_back)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn so_much_passes_in_a_second() {
        let at = |ms| Time::ZERO.after_ms(ms);
        let mut throttle = Throttle::default();
        throttle.pass(at(0), 1 << 30);
        assert_eq!(throttle.holds(at(0)), None, "it has no rate");
        throttle.set(at(0), Some(1_000));
        throttle.pass(at(0), 500);
        throttle.pass(at(0), 1_000);
        assert_eq!(throttle.holds(at(1_499)), Some(at(1_500)));
        assert_eq!(throttle.holds(at(1_500)), None);
        throttle.pass(at(9_000), 100);
        assert_eq!(
            throttle.holds(at(9_000)),
            Some(at(9_100)),
            "rest is not saved up"
        );
        throttle.set(at(9_000), Some(2_000));
        assert_eq!(throttle.holds(at(9_000)), None);
        throttle.set(at(9_000), Some(0));
        assert!(throttle.holds(at(9_000)).is_some());
    }
}
