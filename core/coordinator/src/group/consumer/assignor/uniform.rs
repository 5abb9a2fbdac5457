//! The `uniform` assignor: balances first, and moves as few partitions as possible second.
//!
//! Members keep their previous partitions. Each free partition goes to its least loaded subscriber.
//! Partitions then move from the most to the least loaded subscriber while that reduces the skew.
//!
//! - Balanced: no member has two partitions more than another subscriber of one of its topics. Only
//!   a heterogeneous group that exhausts [`limits::BALANCING_STEPS`] can remain less balanced.
//! - Sticky: a balanced assignment never changes. In a homogeneous group, no balanced assignment
//!   moves fewer partitions.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::input::{Input, Partition, Pool};
use crate::group::limits;

/// The assignment of one pool's partitions.
struct PoolAssignment {
    pool: Pool,
    /// The partitions of each of the pool's members. The last one is the first to move.
    held: Vec<Vec<Partition>>,
}

pub(super) fn assign(input: &Input) -> Vec<Vec<Partition>> {
    let mut pools = input.pools();
    // The topics with the fewest subscribers leave the least choice, so they are placed first.
    pools.sort_by_key(|pool| pool.members.len());
    let pools = pools.into_iter().map(|pool| PoolAssignment {
        held: vec![Vec::new(); pool.members.len()],
        pool,
    });
    let mut pools: Vec<PoolAssignment> = pools.collect();
    let mut loads = vec![0; input.members.len()];
    let taken = keep_previous(input, &mut pools, &mut loads);
    for pool in &mut pools {
        pool.place_free_partitions(&taken, &mut loads);
    }
    let steps_per_pass: usize = pools.iter().map(|it| it.held.len()).sum();
    for _ in 0..=limits::BALANCING_STEPS / steps_per_pass.max(1) {
        let moved: usize = pools.iter_mut().map(|it| it.balance(&mut loads)).sum();
        if moved == 0 {
            break;
        }
    }
    let mut assignment = vec![Vec::new(); input.members.len()];
    for PoolAssignment { pool, held } in pools {
        for (member, partitions) in pool.members.into_iter().zip(held) {
            assignment[member].extend(partitions);
        }
    }
    assignment
}

/// Gives each member those of its previous partitions that it may still have. Returns which
/// partitions of each topic are taken.
fn keep_previous(
    input: &Input,
    pools: &mut [PoolAssignment],
    loads: &mut [usize],
) -> Vec<Vec<bool>> {
    let counts = input.partition_counts.iter();
    let mut taken: Vec<Vec<bool>> = counts.map(|it| vec![false; *it as usize]).collect();
    let mut pool_of = vec![None; taken.len()];
    for (index, it) in pools.iter().enumerate() {
        for topic in &it.pool.topics {
            pool_of[*topic] = Some(index);
        }
    }
    for (index, member) in input.members.iter().enumerate() {
        for (topic, partition) in in_order_of_retention(&member.previous, index, taken.len()) {
            let Some(it) = pool_of[topic].map(|pool| &mut pools[pool]) else {
                continue;
            };
            let is_taken = usize::try_from(partition).ok();
            let is_taken = is_taken.and_then(|partition| taken[topic].get_mut(partition));
            if let Some(is_taken @ false) = is_taken
                && let Ok(rank) = it.pool.members.binary_search(&index)
            {
                *is_taken = true;
                it.held[rank].push((topic, partition));
                loads[index] += 1;
            }
        }
    }
    taken
}

/// Orders a member's partitions so that it first gives up those of the topic of which it has the
/// most. Members break ties differently, so that a new member gets a mix of topics.
fn in_order_of_retention(previous: &[Partition], member: usize, topics: usize) -> Vec<Partition> {
    let mut previous = previous.to_vec();
    previous.sort_unstable();
    let by_topic = previous.chunk_by(|a, b| a.0 == b.0);
    let mut ranked: Vec<_> = by_topic.flat_map(|it| it.iter().enumerate()).collect();
    ranked.sort_unstable_by_key(|(rank, (topic, _))| (*rank, (topic + member) % topics));
    ranked.into_iter().map(|(_, it)| *it).collect()
}

impl PoolAssignment {
    /// The load and the rank in the pool of each member.
    fn loads<'a>(&'a self, loads: &'a [usize]) -> impl Iterator<Item = (usize, usize)> + 'a {
        self.pool.members.iter().map(|it| loads[*it]).zip(0..)
    }

    fn place_free_partitions(&mut self, taken: &[Vec<bool>], loads: &mut [usize]) {
        let mut lightest: BinaryHeap<_> = self.loads(loads).map(Reverse).collect();
        for topic in &self.pool.topics {
            for (_, partition) in taken[*topic].iter().zip(0..).filter(|it| !it.0) {
                let mut top = lightest.peek_mut().expect("a pool has members");
                let Reverse((load, rank)) = &mut *top;
                self.held[*rank].push((*topic, partition));
                loads[self.pool.members[*rank]] += 1;
                *load += 1;
            }
        }
    }

    /// Balances the pool's members as far as its partitions allow. Returns the number of moves.
    fn balance(&mut self, loads: &mut [usize]) -> usize {
        // The highest donor only falls and the lowest receiver only rises, so no member is both,
        // and its outdated entry in the other heap can never cause a move.
        let donors = self.loads(loads).filter(|it| !self.held[it.1].is_empty());
        let mut heaviest: BinaryHeap<_> = donors.collect();
        let mut lightest: BinaryHeap<_> = self.loads(loads).map(Reverse).collect();
        let mut moves = 0;
        while let Some((high, donor)) = heaviest.pop()
            && let Some(Reverse((low, receiver))) = lightest.pop()
            && low + 1 < high
        {
            let partition = self.held[donor].pop().expect("a donor has a partition");
            self.held[receiver].push(partition);
            loads[self.pool.members[donor]] -= 1;
            loads[self.pool.members[receiver]] += 1;
            lightest.push(Reverse((low + 1, receiver)));
            if !self.held[donor].is_empty() {
                heaviest.push((high - 1, donor));
            }
            moves += 1;
        }
        moves
    }
}
