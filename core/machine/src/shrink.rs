//! Returns the memory of drained queues. A queue that exists per partition or per file would
//! otherwise keep the capacity of its largest burst.

/// The capacity that a queue always keeps, so that a light load does not allocate in every turn.
const KEPT_ENTRIES: usize = 8;

/// Whether a queue wastes enough capacity to shrink. Growth leaves a queue half full, so the
/// threshold of a quarter keeps the amortized cost per entry constant.
#[inline]
pub fn is_sparse(len: usize, capacity: usize) -> bool {
    KEPT_ENTRIES < capacity && len < capacity / 4
}

/// Shrinks each `Vec`, `VecDeque` or `SmallVec` that [`is_sparse`]. Use it after removing entries.
#[macro_export]
macro_rules! shrink {
    ($($queue:expr),+) => {$(
        if $crate::is_sparse($queue.len(), $queue.capacity()) {
            $queue.shrink_to_fit();
        }
    )+};
}

#[cfg(test)]
mod tests {
    #[test]
    fn draining_queue_shrinks_in_few_steps() {
        let (mut queue, mut capacities) = (vec![0; 1024], Vec::new());
        while queue.pop().is_some() {
            shrink!(queue);
            capacities.push(queue.capacity());
        }
        capacities.dedup();
        assert_eq!(capacities, [1024, 255, 62, 14, 2]);
    }
}
