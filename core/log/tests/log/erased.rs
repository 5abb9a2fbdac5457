//! The erased offset covers every tombstone that compaction has removed, even across crashes.

use ottla_log::{Continuity, Deletions, LogConfig, LogPhase, RemoteState, Start, Supplier};
use ottla_machine::{LeaderEpoch, NodeId, Offset, Rng};
use ottla_record::{Builder, BuilderSettings};
use ottla_testdisk::Disk;

use crate::compaction::{HOUR, clean, config, records};
use crate::harness::{World, drop_file, empty, now_at};

/// The offsets of the tombstones, which are in different segments.
const TOMBSTONES: [i64; 2] = [1, 5];

fn append(world: &mut World, key: &str, value: Option<&[u8]>) {
    let mut builder = Builder::new(BuilderSettings::default());
    builder.append(world.now.wall.0, Some(key.as_bytes()), value, &[]);
    world.append(builder.finish(), 0).expect("appended");
    world.run();
    let end = world.log.written();
    world.log.set_high_watermark(end);
}

/// A log whose next compaction removes its tombstones.
fn with_expired_tombstones(seed: u64) -> World {
    let mut world = World::over(empty(), config(), Start::Absent, seed);
    for key in ["a", "b"] {
        append(&mut world, key, Some(b"deleted"));
        append(&mut world, key, None);
        append(&mut world, &format!("{key}1"), Some(&[0; 1_000]));
        append(&mut world, &format!("{key}2"), Some(&[0; 1_000]));
    }
    append(&mut world, "c", Some(&[0; 1_000]));
    clean(&mut world, 1 << 20);
    world.now = now_at(world.now.wall.0 + HOUR);
    append(&mut world, "d", Some(&[0; 1_000]));
    assert_eq!(removed_below(&mut world), Offset(0));
    world
}

/// The offset after the last tombstone that is missing.
fn removed_below(world: &mut World) -> Offset {
    let left = records(world);
    let is_removed = |offset: &i64| left.iter().all(|it| it.offset != *offset);
    Offset(
        TOMBSTONES
            .into_iter()
            .rfind(is_removed)
            .map_or(0, |it| it + 1),
    )
}

fn start_compaction(world: &mut World) {
    (world.log).clean(world.now, 1 << 20, Deletions::Expire, &mut world.fx);
}

fn opening(disk: Disk, cleaned: Offset) -> World {
    let start = Start::Recover {
        from: Offset(0),
        log_start: Offset(0),
        show: false,
    };
    let mut world = World::over(disk, config(), start, 2);
    world.log.set_cleaned(cleaned);
    world
}

fn files(disk: &Disk) -> Vec<String> {
    let names = disk.names("t-0").into_iter();
    names.filter(|it| it.ends_with(".erased")).collect()
}

#[test]
fn erased_offset_follows_the_last_removed_tombstone() {
    let mut world = with_expired_tombstones(2);
    assert_eq!(world.log.erased_offset(), Offset(0));
    clean(&mut world, 1 << 20);
    assert_eq!(removed_below(&mut world), Offset(6));
    assert_eq!(world.log.erased_offset(), Offset(6));
    assert_eq!(files(&world.disk), ["00000000000000000006.erased"]);
    assert_eq!(world.restarted().log.erased_offset(), Offset(6));
}

#[test]
fn power_loss_at_any_step_leaves_an_erased_offset_that_covers_the_removals() {
    let mut outcomes = std::collections::BTreeSet::new();
    for steps in 0..200 {
        let mut rng = Rng::new([9; 32]).child(steps);
        let mut world = with_expired_tombstones(rng.next_u64() | 2);
        start_compaction(&mut world);
        for _ in 0..steps {
            world.settle();
            world.perform();
        }
        let reported = world.log.erased_offset();
        let mut world = opening(world.disk.cut(&mut rng), Offset(0));
        world.run();
        assert_eq!(world.log.phase(), LogPhase::Open);
        let removed = removed_below(&mut world);
        assert!(removed <= world.log.erased_offset(), "after {steps} steps");
        assert!(reported <= removed, "after {steps} steps");
        outcomes.insert(removed.0);
    }
    assert_eq!(Vec::from_iter(outcomes), [0, 2, 6]);
}

#[test]
fn running_compaction_stops_removing_tombstones() {
    let mut world = with_expired_tombstones(2);
    start_compaction(&mut world);
    world.log.retain_deletions();
    world.run();
    assert!(!world.log.is_compacting());
    assert_eq!(removed_below(&mut world), Offset(0));
    assert_eq!(world.log.erased_offset(), Offset(0));
}

#[test]
fn another_cleaner_may_have_removed_any_tombstone_of_the_compacted_range() {
    let world = with_expired_tombstones(2);
    let cleaned = world.log.cleaned();
    let disk = world.disk.killed();
    let erased_offset = |mut world: World| {
        world.run();
        let erased = world.log.erased_offset();
        assert_eq!(files(&world.disk), [format!("{:020}.erased", erased.0)]);
        erased
    };
    assert_eq!(erased_offset(opening(disk.clone(), cleaned)), Offset(0));

    let mut after_kafka = opening(disk.clone(), cleaned);
    after_kafka.log.distrust_erased_offset();
    assert_eq!(erased_offset(after_kafka), cleaned);

    let mut of_kafka = disk;
    drop_file(&mut of_kafka, "t-0/00000000000000000000.erased");
    assert_eq!(erased_offset(opening(of_kafka, cleaned)), cleaned);
}

/// A topic may be tiered once it is no longer compacted.
#[test]
fn log_that_starts_after_remote_records_copies_like_an_empty_one() {
    let tiered = LogConfig {
        tiered: true,
        ..LogConfig::default()
    };
    let disk = with_expired_tombstones(2).disk.killed();
    let mut world = World::cutting(disk, tiered, 0, 0, 2);
    world.log.continue_after(RemoteState {
        end: Offset(20),
        epochs: vec![(LeaderEpoch(0), Offset(0))],
        producers: Default::default(),
    });
    world.run();
    assert!(world.log.is_remote(Offset(19)));
    let supplier = Supplier {
        node: NodeId(2),
        erased_offset: Some(Offset(30)),
    };
    for expected in [Continuity::Pending, Continuity::Intact] {
        let continuity = world.log.continue_from(world.now, supplier, Offset(40));
        assert_eq!(continuity, expected);
        world.run();
    }
}

#[test]
fn copy_from_before_a_compaction_is_compacted_again() {
    let mut world = World::over(empty(), config(), Start::Absent, 2);
    append(&mut world, "a", Some(b"deleted"));
    append(&mut world, "a", None);
    for key in ["b", "c", "d"] {
        append(&mut world, key, Some(&[0; 1_000]));
    }
    let backup = world.disk.clone();
    clean(&mut world, 1 << 20);
    let (cleaned, inventory) = (world.log.cleaned(), world.log.inventory());
    for (disk, is_restored) in [(world.disk.clone(), false), (backup, true)] {
        let mut world = opening(disk.killed(), cleaned);
        world.log.check_against(inventory.clone());
        let mut world = world.until_open();
        let is_kept = world.log.cleaned() == cleaned;
        for key in ["e", "f", "g"] {
            world.now = now_at(world.now.wall.0 + HOUR);
            append(&mut world, key, Some(&[0; 1_000]));
            clean(&mut world, 1 << 20);
        }
        assert!(records(&mut world).iter().all(|it| 2 <= it.offset));
        assert_eq!(is_kept, !is_restored);
    }
}
