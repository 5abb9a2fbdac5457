//! Checks the rules for a share partition's state against short histories. The planted bugs check
//! the rules that need brokers.

use super::ShareGroups;
use super::partition::SharePartition;
use super::sources::Source;
use crate::history::Partition;
use crate::oracle::rig::Rig;
use crate::readers::share_log::{ACKNOWLEDGED, AVAILABLE, Change, Mark, State};

fn state(epoch: i32, start: i64, complete: i32, marks: &[(i64, Mark)]) -> State {
    let ranges = marks
        .iter()
        .map(|(offset, mark)| (*offset..=*offset, *mark));
    State::new((epoch, start, complete), ranges).expect("the ranges are in order")
}

/// Whether a snapshot may follow one with start offset 5 and an accepted record at offset 7.
fn may_follow(state: State, requested: &[(u64, i64)]) -> bool {
    let mut partition = SharePartition::default();
    partition.state = Some(self::state(2, 5, 1, &[(7, (1, ACKNOWLEDGED))]));
    partition.requested = requested.to_vec();
    let (topic, index, is_idle) = ([1; 16], 0, false);
    let of = (
        &("q0".into(), Partition { topic, index }),
        &Source::default(),
    );
    let verdict = Rig::<ShareGroups>::new().check(None, |_, scene| {
        partition.on_change(scene, of, Change::Snapshot { state, is_idle })
    });
    verdict.is_ok()
}

#[test]
fn snapshot_must_keep_progress_unless_a_reset_was_requested() {
    assert!(may_follow(state(2, 5, 1, &[(7, (1, ACKNOWLEDGED))]), &[]));
    assert!(!may_follow(state(2, 5, 0, &[]), &[]));
    assert!(!may_follow(state(3, 2, 0, &[]), &[(1, 3)]));
    assert!(!may_follow(state(2, 2, 0, &[]), &[(1, 2)]));
    assert!(may_follow(state(3, 2, 0, &[]), &[(1, 2)]));
}

#[test]
fn delivery_complete_count_must_match_the_state_batches() {
    assert!(!may_follow(state(2, 5, 2, &[(7, (1, ACKNOWLEDGED))]), &[]));
}

#[test]
fn overlapping_state_batches_are_invalid() {
    let ranges = |second| [(0..=4, (1, AVAILABLE)), (second..=9, (2, AVAILABLE))].into_iter();
    assert!(State::new((0, 0, 0), ranges(5)).is_ok());
    assert!(State::new((0, 0, 0), ranges(4)).is_err());
}
