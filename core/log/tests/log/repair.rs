//! Repair of corrupt batch headers during recovery.

use ottla_log::{LogConfig, LogPhase, Start};
use ottla_machine::{Level, Offset};
use ottla_record::{Builder, BuilderSettings};
use ottla_testdisk::Disk;

use crate::harness::{World, plain, put};

const FILE: &str = "t-0/00000000000000000000.log";

const CLEAN: Start = Start::Clean {
    log_start: Offset(0),
    end: Offset(0),
};

const KILLED: Start = Start::Recover {
    from: Offset(6),
    log_start: Offset(0),
    show: false,
};

/// Recovers with the entire log above the recovery point.
const NEVER_CHECKPOINTED: Start = Start::Recover {
    from: Offset(0),
    log_start: Offset(0),
    show: false,
};

type Batches = Vec<(i64, Vec<u8>)>;

/// Batches of two records each. One record's value is itself a valid batch.
fn filled() -> (Disk, Batches) {
    let mut world = World::new(LogConfig::default());
    let mut nesting = Builder::new(BuilderSettings::default());
    nesting.append(999_000, None, Some(&plain(1, 5, 999_000)), &[]);
    nesting.append(999_001, None, Some(b"another"), &[]);
    let batches = [
        plain(2, 60, 999_000),
        nesting.finish(),
        plain(2, 9, 999_002),
    ];
    for batch in batches {
        world.append(batch, 0).expect("appended");
    }
    world.run();
    let contents = world.contents();
    world.stop();
    (world.disk.killed(), contents)
}

/// The byte range of the second batch.
fn second(contents: &Batches) -> (usize, usize) {
    let first = contents[0].1.len();
    (first, first + contents[1].1.len())
}

fn notes(world: &World, level: Level) -> usize {
    let notes = world.fx.notes.iter();
    notes.filter(|(of, _)| *of == level).count()
}

#[test]
fn flipped_bit_in_length_or_magic_is_repaired() {
    let (intact, contents) = filled();
    let (from, to) = second(&contents);
    let whole = intact.bytes(FILE).expect("there").to_vec();
    for start in [CLEAN, KILLED, NEVER_CHECKPOINTED] {
        for batch in [0, from, to] {
            for bit in (8 * 8..12 * 8).chain(16 * 8..17 * 8) {
                let mut disk = intact.clone();
                let mut bytes = whole.clone();
                bytes[batch + bit / 8] ^= 1 << (bit % 8);
                put(&mut disk, FILE, &bytes);
                let mut world = World::opened(disk, LogConfig::default(), start, bit as u64);
                assert_eq!(world.contents(), contents, "{start:?}, {batch}, bit {bit}");
                assert_eq!(world.disk.bytes(FILE).as_deref(), Some(&whole[..]));
                assert_eq!(notes(&world, Level::Error), 0);
            }
        }
    }
}

#[test]
fn flipped_bit_in_offset_loses_at_most_its_batch() {
    let (intact, contents) = filled();
    let (from, to) = second(&contents);
    let whole = intact.bytes(FILE).expect("there").to_vec();
    for start in [CLEAN, KILLED] {
        for (damaged, batch) in [0, from, to].into_iter().enumerate() {
            for bit in 0..64 {
                let right = contents[damaged].0;
                let claimed = right ^ (1 << bit);
                let mut disk = intact.clone();
                let mut bytes = whole.clone();
                bytes[batch..batch + 8].copy_from_slice(&claimed.to_be_bytes());
                put(&mut disk, FILE, &bytes);
                let mut world = World::opened(disk, LogConfig::default(), start, 7);
                let (mut served, mut holes) = (contents.clone(), Vec::new());
                // A batch whose offset is too low may be a misplaced old copy.
                if claimed < right {
                    served.remove(damaged);
                    holes.push((right, right + 2));
                }
                let case = format!("{start:?}, batch {damaged}, bit {bit}");
                assert_eq!(world.holes(), holes, "{case}");
                assert_eq!(world.served(), served, "{case}");
                assert_eq!(world.log.assigned(), Offset(6), "{case}");
            }
        }
    }
}

#[test]
fn misplaced_old_batch_is_not_accepted() {
    let (intact, contents) = filled();
    let (_, to) = second(&contents);
    let mut disk = intact.clone();
    let mut bytes = intact.bytes(FILE).expect("there").to_vec();
    // Overwrite the start of the last batch with the first one.
    let first = &contents[0].1;
    bytes.resize(bytes.len().max(to + first.len()), 7);
    bytes[to..to + first.len()].copy_from_slice(first);
    put(&mut disk, FILE, &bytes);
    for start in [CLEAN, KILLED] {
        let mut world = World::opened(disk.clone(), LogConfig::default(), start, 3);
        assert_eq!(world.log.assigned(), Offset(6));
        assert_eq!(world.holes(), [(4, 6)]);
        assert_eq!(world.served(), contents[..2]);
    }
}

/// Every third byte starts a candidate batch of two megabytes. Validating all would take minutes.
#[test]
fn repair_of_batch_full_of_false_headers_is_bounded() {
    let (intact, contents) = filled();
    let (_, to) = second(&contents);
    let mut disk = intact.clone();
    let mut bytes = intact.bytes(FILE).expect("there").slice(..to).to_vec();
    bytes.extend([0x1f, 2, 0].repeat((4 << 20) / 3));
    put(&mut disk, FILE, &bytes);
    let mut world = World::opened(disk, LogConfig::default(), NEVER_CHECKPOINTED, 3);
    assert_eq!(world.contents(), contents[..2]);
}

#[test]
fn data_too_short_for_a_batch_is_not_repaired() {
    let (intact, contents) = filled();
    let (_, to) = second(&contents);
    for left in [1, 8, 20, 60] {
        let mut disk = intact.clone();
        let bytes = intact.bytes(FILE).expect("there").slice(..to + left);
        put(&mut disk, FILE, &bytes);
        let mut world = World::opened(disk, LogConfig::default(), KILLED, 3);
        assert_eq!(world.holes(), [(4, 6)]);
        assert_eq!(world.served(), contents[..2]);
        assert_eq!(world.log.assigned(), Offset(6));
        assert_eq!(world.disk.bytes(FILE), Some(bytes));
    }
}

#[test]
fn zeroed_range_loses_only_its_batches() {
    let (intact, contents) = filled();
    let (from, to) = second(&contents);
    let whole = intact.bytes(FILE).expect("there").to_vec();
    for start in [CLEAN, KILLED] {
        // Corrupt the first batch, the first two, the last, and the boundary between two.
        for (damaged, lost) in [
            (0..from, 0..1),
            (0..from + 8, 0..2),
            (to..whole.len(), 2..3),
            (from - 3..from + 70, 0..2),
        ] {
            let mut disk = intact.clone();
            let mut bytes = whole.clone();
            bytes[damaged.clone()].fill(0);
            put(&mut disk, FILE, &bytes);
            let mut world = World::opened(disk.clone(), LogConfig::default(), start, 5);
            assert_eq!(world.log.assigned(), Offset(6), "{damaged:?}");
            let hole = (2 * lost.start as i64, 2 * lost.end as i64);
            assert_eq!(world.holes(), [hole], "{damaged:?}");
            let mut served = contents.clone();
            served.drain(lost);
            assert_eq!(world.served(), served, "{damaged:?}");
            assert_eq!(world.disk.bytes(FILE).as_deref(), Some(&bytes[..]));
            // The metadata log does not open with holes, and is left unchanged.
            let metadata = LogConfig {
                owner_checks_end: true,
                ..LogConfig::default()
            };
            let mut world = World::over(disk, metadata, start, 5);
            world.run();
            assert_eq!(world.log.phase(), LogPhase::Corrupt);
            assert_eq!(world.disk.bytes(FILE).as_deref(), Some(&bytes[..]));
        }
    }
}
