//! The work of a cluster grows no faster than its job. These tests compare counts, not times.

use ottla_sim::world::scale::{Phase, Size, measure};

fn phases(brokers: usize, partitions: usize) -> Vec<Phase> {
    let size = Size {
        brokers,
        topics: 1,
        partitions,
    };
    let mut phases = Vec::new();
    assert_eq!(measure(size, |it| phases.push(it)), Ok(()));
    phases
}

#[test]
fn work_grows_at_most_with_the_partitions() {
    for (small, large) in phases(4, 60).iter().zip(&phases(4, 240)) {
        let counts = |it: &Phase| {
            let work = &it.work;
            [it.records as u64, work.events, work.visits, work.bytes]
        };
        for (few, many) in counts(small).into_iter().zip(counts(large)) {
            assert!(many <= 5 * few.max(10), "{small:?} {large:?}");
        }
    }
}

#[test]
fn restart_of_a_broker_visits_only_its_own_partitions() {
    let visits = |brokers| {
        let phases = phases(brokers, 240);
        let phase = phases.iter().find(|it| it.name == "it returns");
        phase.expect("the phase exists").work.visits
    };
    // Among twice as many brokers, it has half as many replicas.
    let (few, many) = (visits(4), visits(8));
    assert!(
        4 * many < 3 * few,
        "{few} visits with 4 brokers, {many} with 8"
    );
}
