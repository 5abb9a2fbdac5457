//! The `range` assignor: each subscriber of a topic gets a contiguous range of its partitions.
//! Topics with equal subscribers and partition counts are co-partitioned, as joins require.

use super::input::{Input, Partition};

pub(super) fn assign(input: &Input) -> Vec<Vec<Partition>> {
    let mut assignment = vec![Vec::new(); input.members.len()];
    for pool in input.pools() {
        for topic in pool.topics {
            let count = input.partition_counts[topic];
            let mut partitions = (0..count).map(|partition| (topic, partition));
            let (count, members) = (partitions.len(), pool.members.len());
            for (rank, member) in pool.members.iter().enumerate().take(count) {
                let quota = count / members + usize::from(rank < count % members);
                assignment[*member].extend(partitions.by_ref().take(quota));
            }
        }
    }
    assignment
}
