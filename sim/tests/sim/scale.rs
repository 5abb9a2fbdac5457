//! The work of a cluster grows no faster than its job.

use ottla_sim::world::scale::{Phase, Size, measure};

fn phases(topics: usize) -> Vec<Phase> {
    let size = Size {
        brokers: 6,
        topics,
        partitions: 30,
    };
    let mut phases = Vec::new();
    assert_eq!(measure(size, |it| phases.push(it)), Ok(()));
    phases
}

#[test]
fn work_grows_at_most_with_the_partitions() {
    for (small, large) in phases(2).iter().zip(&phases(8)) {
        // An idle partition costs nothing, and the factor of the others is 4.
        let factor = if small.name.starts_with("idle") {
            1.2
        } else {
            5.0
        };
        let counts = |it: &Phase| [it.records as u64, it.work.events, it.work.bytes];
        for (few, many) in counts(small).into_iter().zip(counts(large)) {
            assert!(
                many as f64 <= factor * few.max(10) as f64,
                "{small:?} {large:?}"
            );
        }
    }
}
