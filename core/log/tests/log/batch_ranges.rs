//! A range read returns exactly the batches of the offsets that it reports, from memory and disk.

use std::collections::{BTreeMap, BTreeSet};

use ottla_log::{Absent, BatchRange, Blocks, EndTransaction, LogConfig, Origin, RangeRead};
use ottla_machine::{LeaderEpoch, Offset, ProducerId, Rng};
use ottla_record::{Builder, BuilderSettings, Header};

use crate::harness::{World, plain};

fn wanting(from: i64, to: i64) -> RangeRead {
    RangeRead {
        from: Offset(from),
        to: Offset(to),
        max_bytes: usize::MAX,
        at_least_one: true,
        skips_aborted: true,
    }
}

/// Appends plain batches and interleaved transactions, and returns the aborted offsets.
fn fill(world: &mut World, rng: &mut Rng) -> BTreeSet<i64> {
    let (mut open, mut aborted) = (BTreeMap::<i64, Vec<i64>>::new(), BTreeSet::new());
    for step in 0..300 {
        let (now, epoch) = (world.now, LeaderEpoch(0));
        let id = open
            .keys()
            .next()
            .copied()
            .filter(|_| rng.below(3) != 0)
            .unwrap_or(step);
        match rng.below(12) {
            0 | 1 => {
                let offsets = open.entry(id).or_default();
                let mut builder = Builder::new(BuilderSettings {
                    producer_id: id,
                    producer_epoch: 0,
                    base_sequence: offsets.len() as i32,
                    transactional: true,
                    ..BuilderSettings::default()
                });
                builder.append(999_000, Some(b"k"), Some(b"v"), &[]);
                let origin = Origin::Client {
                    transactional: true,
                };
                let appended = world.log.append(now, builder.finish(), epoch, origin);
                offsets.push(appended.expect("a valid batch").base.0);
            }
            2..5 if open.contains_key(&id) => {
                let commit = rng.below(2) == 0;
                aborted.extend(open.remove(&id).into_iter().flatten().filter(|_| !commit));
                let end = EndTransaction {
                    producer_id: ProducerId(id),
                    producer_epoch: 1,
                    commit,
                    coordinator_epoch: 0,
                    version: 2,
                };
                world
                    .log
                    .end_transaction(now, end, epoch)
                    .expect("a marker");
            }
            _ => {
                let batch = plain(1 + rng.below(6) as usize, rng.below(80) as usize, 999_000);
                world.append(batch, 0).expect("a valid batch");
            }
        }
    }
    world.run();
    aborted
}

/// Checks a read against the log's batches, and returns the offset after it.
fn check(
    world: &mut World,
    log: &[(i64, Vec<u8>)],
    aborted: &BTreeSet<i64>,
    read: RangeRead,
    upto: i64,
) -> i64 {
    let range = world.ask(|log, blocks| log.read_range(blocks, read, Offset(upto), false));
    let BatchRange {
        offsets,
        skipped,
        records,
        ..
    } = range.expect("readable");
    let sent = world.bytes_of(&records);
    let is_skipped = |offset| skipped.iter().any(|it| it.contains(&Offset(offset)));
    let (mut expected, mut batches) = (Vec::new(), 0);
    for (_, bytes) in log {
        let header = Header::parse(bytes).expect("a batch");
        let (first, end) = (header.base_offset.max(read.from.0), header.next_offset());
        if end <= first || offsets.end.0 <= first {
            continue;
        }
        assert!(
            first < read.to.0 && end <= offsets.end.0.min(upto),
            "{read:?}: {offsets:?}"
        );
        if read.skips_aborted && aborted.contains(&first) {
            assert!(
                is_skipped(first),
                "{read:?} delivers aborted offset {first}"
            );
        } else if !header.is_control() && header.records_count != 0 {
            assert!(
                !(first..end).any(is_skipped),
                "{read:?} skips offset {first}"
            );
        }
        if batches != 0 || !is_skipped(first) {
            expected.extend_from_slice(bytes);
            batches += 1;
        }
    }
    assert!(sent == expected, "{read:?}: {offsets:?}");
    assert!(sent.len() <= read.max_bytes || (batches == 1 && read.at_least_one));
    offsets.end.0
}

#[test]
fn range_reads_match_the_log_in_memory_and_on_disk() {
    for seed in 0..4 {
        let mut rng = Rng::new([seed; 32]);
        let mut world = World::new(LogConfig {
            segment_bytes: 20_000,
            index_interval_bytes: 300,
            ..LogConfig::default()
        });
        let aborted = fill(&mut world, &mut rng);
        let (log, end) = (world.contents(), world.log.written().0);
        assert!(!aborted.is_empty());
        for round in 0..300 {
            if round == 100 {
                world = world.restarted();
            }
            let from = rng.below(end as u64) as i64;
            let read = RangeRead {
                max_bytes: [100, 2_000, usize::MAX][rng.below(3) as usize],
                at_least_one: rng.below(4) != 0,
                skips_aborted: rng.below(2) == 0,
                ..wanting(from, from + 1 + rng.below(150) as i64)
            };
            let upto = log[rng.below(log.len() as u64) as usize]
                .0
                .max(from / 2 * 2);
            let upto = log
                .iter()
                .map(|it| it.0)
                .find(|it| upto <= *it)
                .unwrap_or(end);
            let next = check(&mut world, &log, &aborted, read, upto);
            assert!(
                from < next || upto <= from || !read.at_least_one,
                "{read:?} is stuck"
            );
        }
    }
}

#[test]
fn range_read_of_old_data_needs_few_blocks() {
    let mut world = World::new(LogConfig::default());
    for _ in 0..60 {
        world
            .append(plain(16, 1_000, 999_000), 0)
            .expect("a valid batch");
    }
    world.run();
    let mut world = world.restarted();
    world.blocks = Blocks::new(1 << 20);
    let range =
        world.ask(|log, blocks| log.read_range(blocks, wanting(100, 900), Offset(960), false));
    assert_eq!(range.expect("readable").offsets, Offset(100)..Offset(912));
    assert!(
        world.blocks.bytes() <= 4 * (16 << 10),
        "{}",
        world.blocks.bytes()
    );

    let further = |is_last_try| {
        (world.log).read_range(&world.blocks, wanting(100, 500), Offset(960), is_last_try)
    };
    assert!(matches!(further(false), Err(Absent::Block(_))));
    assert_eq!(
        further(true).expect("a prefix").offsets,
        Offset(100)..Offset(112)
    );
}

#[test]
fn offsets_outside_the_log_are_skipped_or_awaited() {
    let mut world = World::new(LogConfig::default());
    world
        .append(plain(10, 10, 999_000), 0)
        .expect("a valid batch");
    world.run();
    world.log.set_high_watermark(Offset(10));
    world.log.advance_start(Offset(4));
    let read =
        |from, to| (world.log).read_range(&world.blocks, wanting(from, to), Offset(10), false);
    let deleted = read(1, 6).expect("readable");
    assert_eq!(deleted.offsets, Offset(1)..Offset(10));
    assert_eq!(deleted.skipped, vec![Offset(1)..Offset(4)]);
    let ahead = read(50, 60).expect("readable");
    assert!(ahead.offsets.is_empty() && ahead.records.is_empty());
}

/// Reads a compacted log from start to end with range reads.
pub fn check_compacted(world: &mut World) {
    let (log, end) = (world.contents(), world.log.written().0);
    let mut from = world.log.start_offset().0;
    while from < end {
        let read = RangeRead {
            skips_aborted: false,
            ..wanting(from, from + 25)
        };
        let next = check(world, &log, &BTreeSet::new(), read, end);
        assert!(from < next);
        from = next;
    }
}
