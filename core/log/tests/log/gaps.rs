//! Tells lost records from legitimate gaps in a compacted log, whose owner stores an inventory only
//! when the log waits for one.

use ottla_log::inventory::Inventory;
use ottla_log::{Deletions, LogConfig, LogEvent};
use ottla_machine::Offset;
use ottla_testdisk::Disk;

use crate::harness::{World, drop_file, plain, put, strays};
use crate::history::{Checkpoints, Stored, contents, edit, path, regular, stored};

/// Appends batches of two records with these base offsets, as a follower.
pub fn copy(world: &mut World, offsets: impl IntoIterator<Item = i64>) {
    for offset in offsets {
        let mut batch = plain(2, 40, 999_000).to_vec();
        batch[..8].copy_from_slice(&offset.to_be_bytes());
        batch[12..16].fill(0);
        let appended = world.log.append_as_follower(world.now, batch.into());
        appended.expect("appended");
    }
    world.run();
}

/// Stores an inventory, and tells the log.
fn list(world: &mut World, checkpoints: &mut Checkpoints) {
    let inventory = world.log.inventory();
    world.log.unpin(inventory.pins(), &mut world.fx);
    checkpoints.inventory = Some(inventory);
    world.run();
}

/// A follower with two batches per segment, and the offsets 0..4 before the later ones.
pub fn follower(later: impl IntoIterator<Item = i64>) -> (World, Checkpoints) {
    let mut world = World::new(LogConfig {
        segment_bytes: 2 * plain(2, 40, 999_000).len() as u64,
        ..crate::compaction::config()
    });
    let mut checkpoints = Checkpoints {
        has_peers: true,
        ..Checkpoints::of(&world)
    };
    list(&mut world, &mut checkpoints);
    copy(&mut world, [0, 2].into_iter().chain(later));
    while world.log.awaits_inventory() {
        list(&mut world, &mut checkpoints);
    }
    (world, checkpoints)
}

/// Such a follower after a kill, with segments at the offsets 0, 4, 8 and 12.
pub fn killed() -> (Disk, Vec<Stored>, Checkpoints) {
    let (mut world, mut checkpoints) = follower([4, 6, 8, 10, 12]);
    list(&mut world, &mut checkpoints);
    let disk = world.disk.killed();
    let batches = stored(&disk);
    (disk, batches, checkpoints)
}

pub fn drop_segment(disk: &mut Disk, base: i64) {
    let suffixes: &[&str] = match base {
        // Offset 0 has no snapshot, and the active segment has no indexes.
        0 => &["log", "index", "timeindex"],
        12 => &["log", "snapshot"],
        _ => &["log", "index", "timeindex", "snapshot"],
    };
    for suffix in suffixes {
        drop_file(disk, &path(base, suffix));
    }
}

pub fn open_intact(checkpoints: &Checkpoints, disk: Disk) -> World {
    let world = checkpoints.open(disk, 2);
    assert_eq!(world.holes(), []);
    assert_eq!(world.log.unconfirmed_end(), None);
    assert_eq!(world.fx.notes, []);
    world
}

#[test]
fn deleted_segment_is_a_hole() {
    for (base, has_peers) in [(0, true), (4, true), (8, true), (8, false)] {
        let (mut disk, batches, mut checkpoints) = killed();
        checkpoints.has_peers = has_peers;
        drop_segment(&mut disk, base);
        let mut world = checkpoints.open(disk, 2);
        assert_eq!(world.holes(), [(base, base + 4)]);
        let rest = batches.iter().filter(|it| it.segment != base);
        assert_eq!(world.served(), contents(rest));
        assert!(strays(&world.disk).is_empty());
    }
}

#[test]
fn deleted_segment_that_is_not_listed_yet_is_treated_like_a_torn_write() {
    let (world, mut checkpoints) = follower([4, 6, 8, 10, 12]);
    let mut disk = world.disk.killed();
    let last = disk.bytes(&path(12, "log")).expect("there");
    drop_segment(&mut disk, 8);
    assert_eq!(checkpoints.open(disk.clone(), 2).holes(), [(8, 12)]);
    checkpoints.has_peers = false;
    let world = checkpoints.open(disk, 2);
    assert_eq!(world.log.assigned(), Offset(8));
    assert_eq!(strays(&world.disk), [last]);
}

#[test]
fn shortened_segment_is_a_hole() {
    for (nth, lost) in [(2, 4), (3, 6)] {
        let (mut disk, batches, checkpoints) = killed();
        edit(&mut disk, 4, |file| file.truncate(batches[nth].position));
        let mut world = checkpoints.open(disk, 2);
        assert_eq!(world.holes(), [(lost, 8)]);
        let rest = batches[..nth].iter().chain(&batches[4..]);
        assert_eq!(world.served(), contents(rest));
    }
}

#[test]
fn hole_survives_further_crashes_and_a_restart() {
    let (mut disk, _, checkpoints) = killed();
    drop_segment(&mut disk, 8);
    let mut world = checkpoints.open(disk, 2);
    world.log.request_roll();
    world.run();
    for _ in 0..2 {
        world = checkpoints.open(world.disk.killed(), 2);
        assert_eq!(world.holes(), [(8, 12)]);
    }
    assert_eq!(checkpoints.restart(world).holes(), [(8, 12)]);
}

#[test]
fn listed_hole_survives_a_truncation_to_its_end() {
    let (world, mut checkpoints) = follower([4, 6, 8, 10, 12]);
    let mut inventory = world.log.inventory();
    inventory.truncate(Offset(8));
    checkpoints.inventory = Some(inventory);
    checkpoints.recovery_point = Offset(8);
    let mut disk = world.disk.killed();
    for base in [4, 12] {
        drop_segment(&mut disk, base);
    }
    assert_eq!(checkpoints.open(disk, 2).holes(), [(4, 8)]);
}

#[test]
fn log_that_has_lost_its_end_writes_only_after_the_inventory_is_lowered() {
    let (mut disk, _, checkpoints) = killed();
    for base in [0, 4, 8, 12] {
        drop_segment(&mut disk, base);
    }
    let mut world = checkpoints.open(disk, 2);
    let stored = checkpoints.inventory.as_ref().expect("it lists 0..14");
    world.log.pin(stored.pins());
    copy(&mut world, [0]);
    assert_eq!(world.log.written(), Offset(0));
    assert!(world.log.awaits_inventory() && !world.log.frees_space_after_inventory());
    world.log.unpin(world.log.inventory().pins(), &mut world.fx);
    world.run();
    assert_eq!(world.log.written(), Offset(2));
}

#[test]
fn log_that_has_lost_its_end_and_closes_writes_nothing() {
    let (mut disk, _, checkpoints) = killed();
    for base in [8, 12] {
        drop_segment(&mut disk, base);
    }
    let mut world = checkpoints.open(disk, 2);
    let stored = checkpoints.inventory.as_ref().expect("it lists 0..14");
    world.log.pin(stored.pins());
    copy(&mut world, [8]);
    world.stop();
    assert!(world.events.contains(&LogEvent::Undone { from: Offset(8) }));
    assert_eq!(world.log.written(), Offset(8));
}

#[test]
fn first_roll_waits_for_the_inventory_unless_the_disk_is_full_or_the_log_closes() {
    let (mut world, _) = follower([]);
    copy(&mut world, [4]);
    assert!(world.log.awaits_inventory());
    world.log.on_inventory_rejected();
    world.run();
    assert!(world.events.contains(&LogEvent::Undone { from: Offset(4) }));
    copy(&mut world, [4]);
    assert_eq!(world.log.written(), Offset(4));
    world.stop();
    assert_eq!(world.log.flushed(), Offset(6));
}

#[test]
fn later_rolls_do_not_wait_for_the_inventory() {
    let (mut world, _) = follower([4]);
    copy(&mut world, [6, 8, 10, 12]);
    assert_eq!(world.log.written(), Offset(14));
}

#[test]
fn loss_from_before_the_topic_was_compacted_is_a_hole() {
    let (mut disk, batches, mut checkpoints) = regular(&[0; 8]);
    edit(&mut disk, 0, |file| file.truncate(batches[3].position));
    checkpoints.config.compact = true;
    checkpoints.recovery_point = Offset(0);
    checkpoints.inventory = Some(Inventory::default());
    let mut from_kafka = disk.clone();
    put(&mut from_kafka, &path(8, "index"), &vec![0; 10 << 20]);
    open_intact(&checkpoints, from_kafka);
    let world = checkpoints.open(disk, 2);
    assert_eq!(world.holes(), [(6, 8)]);
    checkpoints.inventory = None;
    assert_eq!(checkpoints.open(world.disk.killed(), 2).holes(), [(6, 8)]);
}

#[test]
fn tiered_or_replicated_log_waits_for_the_inventory_only_at_its_first_roll() {
    for is_tiered in [true, false] {
        let (mut world, mut checkpoints) = waiting_at_first_roll(is_tiered);
        list(&mut world, &mut checkpoints);
        assert_eq!(world.log.written(), Offset(6));
        let mut disk = world.disk.killed();
        drop_segment(&mut disk, 0);
        checkpoints.config.tiered = true;
        assert_eq!(checkpoints.open(disk, 2).holes(), [(0, 2)]);
    }
}

#[test]
fn closing_replicated_log_does_not_seal_an_unlisted_segment() {
    let (mut world, _) = waiting_at_first_roll(false);
    world.stop();
    assert_eq!(world.log.written(), Offset(2));
}

#[test]
fn retention_deletes_an_unlisted_segment_of_a_replicated_log() {
    let (mut world, _) = waiting_at_first_roll(false);
    world.log.on_inventory_rejected();
    world.run();
    world.log.set_high_watermark(Offset(2));
    // The first check rolls, and the second one deletes.
    (0..2).for_each(|_| crate::retention::retained(&mut world));
    assert_eq!(world.log.start_offset(), Offset(2));
}

#[test]
fn replicated_log_rolls_at_once_if_its_growing_first_segment_is_listed() {
    let (mut world, _) = waiting_at_first_roll(false);
    let mut inventory = world.log.inventory();
    inventory.segments[0].bytes = 1;
    world.log.on_inventory_rejected();
    world.run();
    world.log.pin(inventory.pins());
    copy(&mut world, [2, 4]);
    assert_eq!(world.log.written(), Offset(6));
}

/// A tiered log, or else a replicated one, that has written one of three segments.
fn waiting_at_first_roll(is_tiered: bool) -> (World, Checkpoints) {
    let mut world = World::new(LogConfig {
        segment_bytes: plain(2, 40, 999_000).len() as u64,
        tiered: is_tiered,
        retention_bytes: 0,
        ..LogConfig::default()
    });
    let mut checkpoints = Checkpoints::of(&world);
    list(&mut world, &mut checkpoints);
    world.log.set_replicated(!is_tiered);
    copy(&mut world, [0, 2, 4]);
    if !is_tiered {
        // The first batch waits until its leader epoch is listed.
        list(&mut world, &mut checkpoints);
    }
    assert_eq!(world.log.written(), Offset(2));
    (world, checkpoints)
}

#[test]
fn gaps_from_the_leader_are_no_holes() {
    for next in [20, 1 << 30, i64::from(i32::MAX) + 8, 1 << 40] {
        let (world, checkpoints) = follower([4, 6, next, next + 10, next + 20, next + 22]);
        let batches = stored(&world.disk);
        let mut world = open_intact(&checkpoints, world.disk.killed());
        assert_eq!(world.contents(), contents(&batches));
    }
}

#[test]
fn no_crash_of_a_compaction_leaves_a_hole() {
    let (mut world, mut checkpoints) = follower([4, 6, 8, 10, 12]);
    world.log.set_high_watermark(Offset(14));
    (world.log).clean(world.now, 1 << 16, Deletions::Expire, &mut world.fx);
    for turn in 0..1_000 {
        if !world.log.is_compacting() {
            break;
        }
        // The swap waits for the owner, which is late.
        if turn == 100 {
            let inventory = world.log.inventory();
            world.log.unpin(inventory.pins(), &mut world.fx);
            checkpoints.inventory = Some(inventory);
        }
        world.advance(1);
        open_intact(&checkpoints, world.disk.clone().killed());
        open_intact(&checkpoints, world.disk.clone().cut(&mut world.rng));
    }
    assert_eq!(world.log.cleaned(), Offset(12));
}

#[test]
fn emptied_segment_that_was_being_compacted_is_a_hole() {
    let (mut disk, _, mut checkpoints) = killed();
    let inventory = checkpoints.inventory.as_mut().expect("listed");
    inventory.segments[0].bytes = 0;
    // An interrupted recovery leaves an empty file in place of a missing one.
    edit(&mut disk, 0, Vec::clear);
    checkpoints.recovery_point = Offset(0);
    assert_eq!(checkpoints.open(disk, 2).holes(), [(0, 4)]);
}

#[test]
fn interrupted_truncation_leaves_the_end_in_doubt() {
    for end in [2, 4] {
        let (mut disk, _, mut checkpoints) = killed();
        let inventory = checkpoints.inventory.as_mut().expect("listed");
        inventory.truncate(Offset(end));
        checkpoints.recovery_point = Offset(end);
        // A power loss may keep any of the removals.
        drop_segment(&mut disk, 8);
        let world = checkpoints.open(disk, 2);
        assert_eq!(world.holes(), [(8, 12)]);
        assert_eq!(world.log.unconfirmed_end(), Some(Offset(end)));
    }
}
