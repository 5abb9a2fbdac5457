//! Keeps the last attempts of different leaders apart, without communication between them.
//!
//! A member that crashes fails its records on all leaders, so they reach their last attempts
//! together. The brokers therefore divide the wall clock into rounds with one window each. A leader
//! starts such an attempt only if the fetch both arrives and acquires it within the leader's window.
//! A client that sends no fetches while it processes a record therefore gets no second one.

use ottla_machine::{NodeId, Now, Rng, Time};
use ottla_metadata::Image;
use ottla_shard::PartitionId;

use crate::limits::{SHARE_WINDOW_GAP_MS, SHARE_WINDOW_INTERVAL_MS};

/// The end of the window for a fetch of `wanted` that arrives now, or `None` outside the window.
pub(super) fn end(now: Now, image: &Image, node: NodeId, wanted: &[PartitionId]) -> Option<Time> {
    let by_topic = wanted.chunk_by(|a, b| a.topic_id == b.topic_id);
    let topics = by_topic.filter_map(|it| image.topic(it[0].topic_id));
    let mut partitions = topics.flat_map(|it| &it.partitions);
    let brokers = image.brokers().count();
    if brokers <= 1 || partitions.all(|it| it.leader == node) {
        return Some(Time::NEVER);
    }
    let rank = image.brokers().filter(|it| it.id < node).count();
    remaining_ms(now.wall.0, rank as u64, brokers as u64).map(|ms| now.mono.after_ms(ms))
}

/// The order and the boundaries of the windows are pseudorandom, and the same on all brokers. With
/// a fixed schedule, a member that polls periodically could miss every window of a broker.
fn remaining_ms(wall_ms: i64, rank: u64, brokers: u64) -> Option<i64> {
    let random = |label: u64, limit: u64| Rng::new([0; 32]).child(label).below(limit);
    let start_ms = |slot: i64| {
        slot * SHARE_WINDOW_INTERVAL_MS + random(slot as u64, 2 * SHARE_WINDOW_GAP_MS as u64) as i64
    };
    let nominal = wall_ms.div_euclid(SHARE_WINDOW_INTERVAL_MS);
    let slot = nominal - i64::from(wall_ms < start_ms(nominal));
    let remaining_ms = start_ms(slot + 1) - SHARE_WINDOW_GAP_MS - wall_ms;
    let (round, position) = (slot as u64 / brokers, slot as u64 % brokers);
    let owner = (random(round, brokers) + position) % brokers;
    (owner == rank && 0 < remaining_ms).then_some(remaining_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_of_different_brokers_are_a_gap_apart() {
        let (mut owner, mut free_at) = (0, 0);
        for wall_ms in (0..100_000).step_by(50) {
            for rank in 0..3 {
                if let Some(ms) = remaining_ms(wall_ms, rank, 3) {
                    assert!(rank == owner || free_at <= wall_ms);
                    (owner, free_at) = (rank, wall_ms + ms + SHARE_WINDOW_GAP_MS);
                }
            }
        }
    }

    #[test]
    fn periodic_fetches_reach_the_window_of_every_broker() {
        for period_ms in (500..=60_000).step_by(500) {
            for (start_ms, rank) in (0..8).flat_map(|it| [0, 1, 2].map(|rank| (it * 250, rank))) {
                let mut times = (0..200).map(|it| start_ms + it * period_ms);
                let is_served = times.any(|it| remaining_ms(it, rank, 3).is_some());
                assert!(is_served, "every {period_ms} ms from {start_ms} ms");
            }
        }
    }
}
