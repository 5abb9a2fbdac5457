//! The files that a crash of Kafka or Ottla leaves in a partition directory.

use ottla_log::inventory::Inventory;
use ottla_log::{LogConfig, Start};
use ottla_machine::{Offset, Rng};
use ottla_record::{ABORT, COMMIT};
use ottla_testdisk::Disk;

use crate::compaction::{marker, transactional};
use crate::harness::{World, drop_file, empty, plain, put};

fn config() -> LogConfig {
    LogConfig {
        segment_bytes: plain(1, 100, 0).len() as u64 * 3,
        compact: true,
        ..LogConfig::default()
    }
}

const RECOVER: Start = Start::Recover {
    from: Offset(8),
    log_start: Offset(0),
    show: false,
};

/// Four segments: 0, 3, 6, 9.
fn filled() -> (Disk, Vec<(i64, Vec<u8>)>) {
    let mut world = World::new(config());
    for i in 0..10 {
        world
            .append(plain(1, 100, 990_000 + i), 0)
            .expect("appended");
    }
    world.run();
    let contents = world.contents();
    (world.disk.killed(), contents)
}

#[test]
fn abandoned_files_are_removed_and_unknown_files_stay() {
    let (mut disk, contents) = filled();
    let junk = [
        "00000000000000000000.log.deleted",
        "00000000000000000000.index.deleted",
        "00000000000000000003.log.cleaned",
        "00000000000000000003.timeindex.cleaned",
        "00000000000000000003.index.swap",
        "00000000000000000042.index",
        "00000000000000000042.timeindex",
        "00000000000000000042.txnindex",
        "leader-epoch-checkpoint.tmp",
        "00000000000000000003.index.tmp",
    ];
    let strangers = [
        "notes.txt",
        "7.log",
        "00000000000000000000-0000000000.checkpoint",
    ];
    for name in junk.iter().chain(&strangers) {
        put(&mut disk, &format!("t-0/{name}"), b"what is this");
    }
    for seed in 1..10 {
        let mut world = World::opened(disk.clone(), config(), RECOVER, seed);
        assert_eq!(world.contents(), contents);
        let names = world.disk.names("t-0");
        assert!(
            junk.iter().all(|name| !names.contains(&(*name).to_owned())),
            "{names:?}"
        );
        assert!(
            strangers
                .iter()
                .all(|name| names.contains(&(*name).to_owned())),
            "{names:?}"
        );
    }
}

#[test]
fn orphaned_indexes_do_not_prevent_opening() {
    let (mut disk, contents) = filled();
    let left = ["index", "timeindex", "txnindex"].map(|suffix| format!("t-0/{:020}.{suffix}", 0));
    // A power failure may lose a segment's directory entry but keep its indexes.
    drop_file(&mut disk, &format!("t-0/{:020}.log", 0));
    for path in &left {
        put(&mut disk, path, &[1; 24]);
    }
    for seed in 1..10 {
        let mut world = World::opened(disk.clone(), config(), RECOVER, seed);
        assert_eq!(world.contents(), contents[3..]);
        assert!(left.iter().all(|path| world.disk.bytes(path).is_none()));
    }
}

/// A compacted segment 0 that replaces segments 0, 3 and 6, and retains every third batch.
fn compacted(contents: &[(i64, Vec<u8>)]) -> (Vec<u8>, Vec<(i64, Vec<u8>)>) {
    let kept: Vec<_> = contents
        .iter()
        .filter(|(base, _)| base % 3 == 2 || *base == 9)
        .cloned()
        .collect();
    let bytes = kept
        .iter()
        .take(3)
        .flat_map(|(_, bytes)| bytes.clone())
        .collect();
    (bytes, kept)
}

#[test]
fn swap_is_completed_once_a_source_has_been_removed() {
    let (disk, contents) = filled();
    let (swap, kept) = compacted(&contents);
    // Kafka removes the old segments oldest first.
    for gone in 0..=3 {
        let mut disk = disk.clone();
        put(&mut disk, "t-0/00000000000000000000.log.swap", &swap);
        for base in [0, 3, 6].iter().take(gone) {
            let path = format!("t-0/{base:020}.log");
            let bytes = disk.bytes(&path).expect("there").to_vec();
            put(&mut disk, &format!("{path}.deleted"), &bytes);
            drop_file(&mut disk, &path);
        }
        let expected = if gone == 0 { &contents } else { &kept };
        let mut rng = Rng::new([2; 32]).child(gone as u64);
        for steps in 0..40 {
            // If recovery is interrupted, the next one has the same result.
            let mut world = World::over(disk.clone(), config(), RECOVER, steps + 2);
            for _ in 0..steps {
                world.settle();
                world.perform();
            }
            let left = world.disk.cut(&mut rng);
            let mut world = World::opened(left, config(), RECOVER, steps + 2);
            assert_eq!(&world.contents(), expected, "{gone} gone, {steps} steps");
        }
    }
}

#[test]
fn swap_beside_unfinished_cleaned_file_is_discarded() {
    let (mut disk, contents) = filled();
    let (swap, _) = compacted(&contents);
    put(
        &mut disk,
        "t-0/00000000000000000000.log.cleaned",
        &swap[..10],
    );
    put(&mut disk, "t-0/00000000000000000004.log.swap", &swap);
    let mut world = World::opened(disk, config(), RECOVER, 1);
    assert_eq!(world.contents(), contents);
    let names = world.disk.names("t-0");
    assert!(
        !names
            .iter()
            .any(|name| name.contains("swap") || name.contains("cleaned"))
    );
}

const METADATA: &[u8] = b"version: 0\ntopic_id: CQkJCQkJCQkJCQkJCQkJCQ";

const CLEAN: Start = Start::Clean {
    log_start: Offset(0),
    end: Offset(0),
};

/// Kafka splits a segment whose offsets overflow its index.
const FAR: i64 = 3_000_000_000;

#[test]
fn segment_that_kafka_was_splitting_is_replaced_by_its_parts() {
    let parts = [
        transactional(1, 0, 0, &["a"]),
        transactional(1, 1, FAR, &["b"]),
    ];
    let active = transactional(1, 2, FAR + 9, &["c"]);
    let old = "t-0/00000000000000000000.log";
    let swaps = [0, FAR].map(|base| format!("t-0/{base:020}.log.swap"));
    // Three stages: all parts exist, the old segment is being removed, the first part is renamed.
    for stage in 0..3 {
        let mut disk = empty();
        put(&mut disk, "t-0/partition.metadata", METADATA);
        put(&mut disk, &format!("t-0/{:020}.log", FAR + 9), &active);
        for (path, bytes) in swaps.iter().zip(&parts) {
            put(&mut disk, path, bytes);
            put(&mut disk, &path.replace(".log.", ".index."), b"");
        }
        match stage {
            0 => put(&mut disk, old, &parts.concat()),
            1 => put(&mut disk, &format!("{old}.deleted"), &parts.concat()),
            _ => {
                put(&mut disk, old, &parts[0]);
                drop_file(&mut disk, &swaps[0]);
            }
        }
        let mut rng = Rng::new([3; 32]).child(stage);
        for (steps, start) in (0..40).flat_map(|steps| [(steps, CLEAN), (steps, RECOVER)]) {
            let mut world = World::over(disk.clone(), config(), start, steps + 2);
            world.log.check_against(Inventory::foreign());
            world.advance(steps);
            let left = world.disk.cut(&mut rng);
            let mut world = World::adopted(left, config(), RECOVER, steps + 2);
            let contents = world.contents();
            let bases: Vec<_> = contents.iter().map(|(base, _)| *base).collect();
            assert_eq!(bases, [0, FAR, FAR + 9], "stage {stage}, {steps} steps");
            assert_eq!(world.disk.bytes(old).as_ref(), Some(&parts[0]));
            let names = world.disk.names("t-0");
            assert!(!names.iter().any(|name| name.contains("swap")), "{names:?}");
        }
    }
}

#[test]
fn incomplete_split_removes_swap_files_before_cleaned_files() {
    let (disk, contents) = filled();
    let cut = contents[0].1.len();
    let old = disk.bytes("t-0/00000000000000000000.log").expect("there");
    for cleaned in ["log.cleaned", "index.cleaned"] {
        let mut disk = disk.clone();
        put(&mut disk, &format!("t-0/{:020}.{cleaned}", 0), &old[..cut]);
        put(&mut disk, "t-0/00000000000000000001.log.swap", &old[cut..]);
        let mut rng = Rng::new([5; 32]);
        for steps in 0..60 {
            let mut world = World::over(disk.clone(), config(), RECOVER, steps + 2);
            for _ in 0..steps {
                world.settle();
                world.perform();
            }
            let left = world.disk.cut(&mut rng);
            let mut world = World::opened(left, config(), RECOVER, steps + 2);
            assert_eq!(world.contents(), contents, "{cleaned}, {steps} steps");
        }
    }
}

/// A sealed segment with one aborted transaction and no transaction index yet.
fn with_an_abort() -> Disk {
    let sealed = [
        transactional(2, 0, 0, &["a"]),
        marker(2, 1, ABORT),
        transactional(1, 0, 2, &["a"]),
        marker(1, 3, COMMIT),
    ];
    let mut disk = empty();
    put(&mut disk, "t-0/partition.metadata", METADATA);
    put(&mut disk, "t-0/00000000000000000000.log", &sealed.concat());
    let active = transactional(1, 1, 4, &["b"]);
    put(&mut disk, "t-0/00000000000000000004.log", &active);
    disk
}

#[test]
fn swapped_transaction_index_is_adopted() {
    let from_batches = World::opened(with_an_abort(), LogConfig::default(), RECOVER_ALL, 1);
    let mut disk = from_batches.disk.killed();
    let index = "t-0/00000000000000000000.txnindex";
    let bytes = disk.bytes(index).expect("written").to_vec();
    assert_eq!(bytes.len(), 34);
    drop_file(&mut disk, index);
    put(&mut disk, &format!("{index}.swap"), &bytes);
    for steps in 0..30 {
        let mut world = World::over(disk.clone(), LogConfig::default(), CLEAN, steps + 2);
        for _ in 0..steps {
            world.settle();
            world.perform();
        }
        let left = world.disk.cut(&mut Rng::new([6; 32]).child(steps));
        let world = World::opened(left, LogConfig::default(), CLEAN, steps + 2);
        let aborted = world.log.aborted(Offset(0), Offset(5));
        assert_eq!(aborted, [(2, 0)], "{steps} steps");
        assert_eq!(world.disk.bytes(index).as_deref(), Some(&bytes[..]));
    }
}

#[test]
fn transaction_index_too_large_to_load_is_rebuilt_not_ignored() {
    let from_batches = World::opened(with_an_abort(), LogConfig::default(), RECOVER_ALL, 1);
    let mut disk = from_batches.disk.killed();
    let index = "t-0/00000000000000000000.txnindex";
    let entry = disk.bytes(index).expect("written").to_vec();
    drop_file(&mut disk, index);
    put(
        &mut disk,
        index,
        &entry.repeat((64 << 20) / entry.len() + 1),
    );
    let world = World::opened(disk, LogConfig::default(), CLEAN, 1);
    assert_eq!(world.log.aborted(Offset(0), Offset(5)), [(2, 0)]);
}

/// The recovery point was saved before the roll and equals the new segment's base offset.
#[test]
fn crash_after_roll_loses_no_aborted_transaction() {
    let mut disk = empty();
    put(&mut disk, "t-0/partition.metadata", METADATA);
    let segment = [transactional(2, 0, 0, &["a"]), marker(2, 1, ABORT)].concat();
    put(&mut disk, "t-0/00000000000000000000.log", &segment);
    let config = || LogConfig {
        segment_bytes: segment.len() as u64,
        ..LogConfig::default()
    };
    let mut rolled = 0;
    for steps in 0..30 {
        let mut world = World::opened(disk.clone(), config(), RECOVER_ALL, 1);
        let saved = Start::Recover {
            from: world.log.recovery_point(),
            log_start: Offset(0),
            show: false,
        };
        world.append(plain(1, 10, 0), 0).expect("appended");
        for _ in 0..steps {
            world.settle();
            world.perform();
        }
        let left = world.disk.killed();
        rolled += usize::from(left.bytes("t-0/00000000000000000002.log").is_some());
        // The first startup may find the abort in the records, but the second reads only the index.
        let world = World::opened(left, config(), saved, 2).restarted();
        let aborted = world.log.aborted(Offset(0), Offset(2));
        assert_eq!(aborted, [(2, 0)], "{steps} steps");
    }
    assert!(rolled > 5, "{rolled}");
}

#[test]
fn torn_transaction_index_is_rebuilt_from_the_records() {
    let mut world = World::opened(with_an_abort(), LogConfig::default(), RECOVER_ALL, 1);
    world.stop();
    let disk = world.disk.killed();
    let index = "t-0/00000000000000000000.txnindex";
    let whole = disk.bytes(index).expect("written").to_vec();
    let longer = [&whole[..], &[0]].concat();
    for torn in [&whole[..20], &[0; 34], &longer] {
        let mut disk = disk.clone();
        put(&mut disk, index, torn);
        let mut world = World::opened(disk.clone(), LogConfig::default(), CLEAN, 2);
        assert_eq!(world.log.aborted(Offset(0), Offset(5)), [(2, 0)]);
        assert_eq!(world.log.written(), Offset(5));
        let mut contents = world.contents();
        world.stop();
        assert_eq!(world.disk.bytes(index).as_deref(), Some(&whole[..]));
        // The scanned data was durable, so corruption in it must not truncate the log.
        let segment = "t-0/00000000000000000000.log";
        let mut records = disk.bytes(segment).expect("there").to_vec();
        records[contents[0].1.len() + 65] ^= 1;
        put(&mut disk, segment, &records);
        let mut world = World::opened(disk, LogConfig::default(), CLEAN, 2);
        assert_eq!(world.holes(), [(1, 2)]);
        contents.remove(1);
        assert_eq!(world.served(), contents);
        assert_eq!(world.log.written(), Offset(5));
        assert_eq!(world.log.first_unstable_offset(), Some(Offset(0)));
    }
}

const RECOVER_ALL: Start = Start::Recover {
    from: Offset(0),
    log_start: Offset(0),
    show: false,
};
