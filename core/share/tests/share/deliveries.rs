//! The sizes of deliveries, and the edges of loading.

use ottla_machine::{Offset, Switch, Time};
use ottla_share::{
    AcknowledgeType, Acknowledgement, AcquireMode, Demand, RecordState, Settings, SharePartition,
    StateRange, limits,
};

use crate::{SETTINGS, offsets};

fn empty() -> SharePartition {
    SharePartition::load(Time::ZERO, Offset(0), &[], &SETTINGS, Switch::default())
        .expect("a valid state")
}

/// Acquires within `0..end`, and returns the first offset, end and delivery count of each range.
fn acquire(
    partition: &mut SharePartition,
    (max_records, mode): (u32, AcquireMode),
    end: i64,
) -> Vec<(i64, i64, i16)> {
    let member = "m".into();
    let demand = Demand {
        member,
        max_records,
        mode,
    };
    let acquired = partition.acquire(Time::ZERO, &demand, offsets(0..end), &SETTINGS);
    let ranges = acquired.iter();
    ranges
        .map(|it| (it.offsets.start.0, it.offsets.end.0, it.delivery_count))
        .collect()
}

fn acknowledge(partition: &mut SharePartition, first: i64, end: i64, kind: AcknowledgeType) {
    let offsets = offsets(first..end);
    let result = partition.acknowledge(
        Time::ZERO,
        "m",
        &[Acknowledgement { offsets, kind }],
        &SETTINGS,
    );
    result.expect("the member has these records");
    partition.take_write().expect("a write");
    partition.on_committed(Time::ZERO, &SETTINGS);
}

#[test]
fn huge_batch_is_delivered_in_parts_whose_state_can_be_stored() {
    let (mut partition, most) = (empty(), limits::IN_FLIGHT);
    let demand = (10, AcquireMode::BatchOptimized);
    assert_eq!(acquire(&mut partition, demand, most + 5), [(0, most, 1)]);
    acknowledge(&mut partition, 0, most, AcknowledgeType::Accept);
    assert_eq!(
        acquire(&mut partition, demand, most + 5),
        [(most, most + 5, 1)]
    );
}

#[test]
fn only_batch_optimized_mode_exceeds_limits_to_finish_a_batch() {
    let (mut exact, mut optimized) = (empty(), empty());
    assert_eq!(exact.next_read(10, &SETTINGS), Some(offsets(0..10)));
    assert_eq!(
        acquire(&mut exact, (10, AcquireMode::RecordLimit), 150),
        [(0, 10, 1)]
    );
    assert_eq!(
        acquire(&mut exact, (500, AcquireMode::RecordLimit), 150),
        [(10, 100, 1)]
    );
    assert_eq!(
        acquire(&mut optimized, (10, AcquireMode::BatchOptimized), 150),
        [(0, 150, 1)]
    );
    for partition in [&exact, &optimized] {
        assert_eq!(partition.next_read(10, &SETTINGS), None);
    }
    acknowledge(&mut exact, 1, 100, AcknowledgeType::Accept);
    assert_eq!(
        exact.next_read(10, &SETTINGS),
        None,
        "the first record holds the window"
    );
    acknowledge(&mut exact, 0, 1, AcknowledgeType::Accept);
    assert_eq!(exact.next_read(10, &SETTINGS), Some(offsets(100..110)));
}

#[test]
fn poison_record_is_isolated_and_is_the_only_one_archived() {
    const POISON: i64 = 21;
    let mut partition = empty();
    let (mut accepted, mut with_poison) = (0, Vec::new());
    while partition.start_offset() < Offset(64) {
        let acquired = acquire(&mut partition, (500, AcquireMode::BatchOptimized), 64);
        let [(first, end, count)] = acquired[..] else {
            panic!("{acquired:?}")
        };
        if (first..end).contains(&POISON) {
            with_poison.push((end - first, count));
            acknowledge(&mut partition, first, end, AcknowledgeType::Release);
        } else {
            accepted += end - first;
            acknowledge(&mut partition, first, end, AcknowledgeType::Accept);
        }
    }
    assert_eq!(with_poison, [(64, 1), (64, 2), (64, 3), (32, 4), (1, 5)]);
    assert_eq!(accepted, 63);
}

#[test]
fn read_ends_before_a_long_stretch_of_unavailable_records() {
    let mut partition = empty();
    acquire(&mut partition, (90, AcquireMode::RecordLimit), 90);
    for first in [0, 10, 80] {
        acknowledge(&mut partition, first, first + 1, AcknowledgeType::Release);
    }
    assert_eq!(partition.next_read(5, &SETTINGS), Some(offsets(0..11)));
    assert_eq!(partition.next_read(500, &SETTINGS), Some(offsets(0..100)));
}

#[test]
fn huge_gap_is_skipped_as_one_range() {
    let mut partition = empty();
    acquire(&mut partition, (1, AcquireMode::RecordLimit), 1);
    partition.skip(offsets(0..1 << 50));
    assert_eq!(partition.delivery_complete_count(), i32::MAX);
    assert_eq!(partition.take_write(), None, "it waits for the lock to end");
    acknowledge(&mut partition, 0, 1, AcknowledgeType::Accept);
    assert_eq!(partition.start_offset(), Offset(1 << 50));
    assert!(partition.is_idle());
}

#[test]
fn offsets_without_records_do_not_count_as_in_flight() {
    const END: i64 = 1 << 20;
    let (mut partition, demand) = (empty(), (500, AcquireMode::RecordLimit));
    acquire(&mut partition, demand, 50);
    acknowledge(&mut partition, 1, 50, AcknowledgeType::Gap);
    partition.skip(offsets(50..END));
    assert_eq!(
        acquire(&mut partition, demand, 2 * END),
        [(END, END + 99, 1)]
    );
}

#[test]
fn extreme_stored_state_is_rejected_or_served() {
    let load = |start, end, settings: &Settings| {
        let stored = StateRange {
            offsets: offsets(i64::MIN..end),
            state: RecordState::Available,
            delivery_count: i16::MAX,
        };
        SharePartition::load(
            Time::ZERO,
            Offset(start),
            &[stored],
            settings,
            Switch::default(),
        )
    };
    for (start, end) in [(-2, 5), (0, -1), (0, i64::MAX), (i64::MAX, 5)] {
        assert!(load(start, end, &SETTINGS).is_none(), "{start} {end}");
    }
    let last = load(limits::MAX_OFFSET, 5, &SETTINGS).expect("a valid state");
    assert!(last.next_read(u32::MAX, &SETTINGS).is_some());
    let mut exhausted = load(0, limits::MAX_OFFSET, &SETTINGS).expect("a valid state");
    let acquired = acquire(&mut exhausted, (500, AcquireMode::BatchOptimized), 64);
    assert_eq!(acquired, [(0, 1, i16::MAX)]);
}

#[test]
fn only_last_attempts_after_an_unacknowledged_delivery_are_deferred() {
    let inside = Settings {
        delivery_limit: 2,
        ..SETTINGS
    };
    let outside = Settings {
        defers_last_attempts: true,
        ..inside
    };
    for (kind, next) in [
        (AcknowledgeType::Release, 1..2),
        (AcknowledgeType::Accept, 2..12),
    ] {
        let mut partition = empty();
        acquire(&mut partition, (2, AcquireMode::RecordLimit), 2);
        acknowledge(&mut partition, 1, 2, kind);
        partition.release_member("m", &inside);
        partition.take_write().expect("a write");
        partition.on_committed(Time::ZERO, &SETTINGS);
        assert!(partition.has_deferred(&outside));
        assert_eq!(partition.next_read(10, &outside), Some(offsets(next)));
        assert_eq!(partition.next_read(10, &inside), Some(offsets(0..1)));
    }
}
