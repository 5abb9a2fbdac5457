//! A break between two segments is a hole, and a lost transaction index is rebuilt, whatever the
//! inventory says. The gaps that Kafka has left are no holes.

use ottla_log::inventory::Inventory;
use ottla_log::{Absent, Deletions, FillPart, LogConfig, Unusable, filler};
use ottla_machine::{LeaderEpoch, Offset};
use ottla_testdisk::Disk;

use crate::gaps::{copy, drop_segment, follower, killed, open_intact};
use crate::harness::{World, drop_file, plain, put};
use crate::history::{Checkpoints, contents, crashed, edit, named, path, response, stored};

/// The segments 0, 4, 8 and 12 of a compacted log, below its recovery point.
fn without_inventory() -> (Disk, Checkpoints) {
    let (disk, _, mut checkpoints) = killed();
    checkpoints.recovery_point = Offset(12);
    checkpoints.inventory = Some(Inventory::default());
    (disk, checkpoints)
}

/// Removes the last batch of a segment, which has two.
fn shorten(disk: &mut Disk, base: i64) {
    edit(disk, base, |file| file.truncate(file.len() / 2));
}

#[test]
fn break_is_a_hole_after_the_loss_of_the_inventory() {
    let losses: [(fn(&mut Disk), _); 3] = [
        (|disk| drop_segment(disk, 4), (4, 8)),
        (|disk| edit(disk, 4, Vec::clear), (4, 8)),
        (|disk| shorten(disk, 4), (6, 8)),
    ];
    for (lose, hole) in losses {
        for (compact, has_peers) in [(true, true), (true, false), (false, true), (false, false)] {
            let (mut disk, mut checkpoints) = without_inventory();
            (checkpoints.config.compact, checkpoints.has_peers) = (compact, has_peers);
            lose(&mut disk);
            let batches = stored(&disk);
            let mut world = checkpoints.open(disk, 2);
            for _ in 0..2 {
                assert_eq!(world.holes(), [hole], "{compact}, {has_peers}");
                assert_eq!(world.served(), contents(&batches));
                world = checkpoints.restart(world);
            }
        }
    }
}

#[test]
fn segment_lost_in_a_crash_at_any_step_of_a_compaction_is_a_hole() {
    let (mut world, mut checkpoints) = follower([4, 6, 8, 10, 12]);
    checkpoints.recovery_point = Offset(12);
    world.log.set_high_watermark(Offset(14));
    (world.log).clean(world.now, 1 << 16, Deletions::Expire, &mut world.fx);
    let inventory = world.log.inventory();
    world.log.unpin(inventory.pins(), &mut world.fx);
    checkpoints.inventory = Some(inventory);
    let mut crashes = 0;
    while world.log.is_compacting() {
        world.advance(1);
        let mut disk = world.disk.clone().killed();
        if disk.bytes(&path(4, "log.swap")).is_none() {
            drop_file(&mut disk, &path(4, "log"));
            assert_eq!(checkpoints.open(disk, 2).holes(), [(4, 8)]);
            crashes += 1;
        }
    }
    assert!(20 < crashes, "{crashes}");
}

/// An open log whose owner has no inventory, so that recovery has not noticed the break at 6..8.
fn with_unnoticed_break() -> World {
    let (mut disk, mut checkpoints) = without_inventory();
    checkpoints.inventory = None;
    shorten(&mut disk, 4);
    let mut world = open_intact(&checkpoints, disk);
    world.log.set_high_watermark(Offset(14));
    world
}

#[test]
fn reader_stops_at_a_break_and_the_scrubber_records_it() {
    let mut world = with_unnoticed_break();
    for offset in [6, 7] {
        let read = world.read(offset, 14, 1);
        assert!(
            matches!(read, Err(Absent::Corrupt(Offset(4), _))),
            "{read:?}"
        );
    }
    for _ in 0..2 {
        world.scrub();
        assert_eq!(world.holes(), [(6, 8)]);
    }
}

#[test]
fn cleaner_does_not_merge_a_break_away() {
    let mut world = with_unnoticed_break();
    let before = contents(&stored(&world.disk));
    (world.log).clean(world.now, 1 << 16, Deletions::Expire, &mut world.fx);
    world.run();
    assert_eq!(contents(&stored(&world.disk)), before);
    assert_eq!(world.log.take_suspect(), Some(Offset(4)));
}

#[test]
fn fill_does_not_leave_a_break() {
    let (mut disk, checkpoints) = without_inventory();
    // The other replica has compacted the batch at offset 6.
    let later = response(&stored(&disk)[4..]);
    shorten(&mut disk, 4);
    let world = checkpoints.open(disk, 2);
    let mut fill = world.begin_first_fill(false);
    assert_eq!(fill.accept(&later), Err(Unusable::Different));
    let mut fill = world.begin_first_fill(true);
    assert_eq!(fill.accept(&later), Ok(Vec::new()));
    let filler = filler(&(Offset(6)..Offset(8)), LeaderEpoch(0));
    assert_eq!(fill.finish(), Ok(vec![FillPart::Batches(filler)]));
}

#[test]
fn gaps_from_kafka_stay_gaps_after_the_loss_of_the_inventory() {
    for has_crashed in [false, true] {
        let (mut disk, mut checkpoints) = without_inventory();
        shorten(&mut disk, 0);
        drop_segment(&mut disk, 8);
        match has_crashed {
            // Only its preallocated index shows that Kafka has run.
            true => put(&mut disk, &path(12, "index"), &vec![0; 10 << 20]),
            false => checkpoints.inventory = Some(Inventory::foreign()),
        }
        let mut world = open_intact(&checkpoints, disk);
        assert_eq!(named(&world.disk, "unchained"), [12]);
        for _ in 0..7 {
            world.append(plain(2, 40, 999_000), 0).expect("appended");
        }
        world.run();
        checkpoints.inventory = Some(Inventory::default());
        let mut disk = world.disk.killed();
        let mut world = open_intact(&checkpoints, disk.clone());
        world.scrub();
        assert_eq!(world.holes(), []);
        assert_eq!(world.contents(), contents(&stored(&disk)));
        // The later segments form a chain.
        drop_segment(&mut disk, 16);
        assert_eq!(checkpoints.open(disk, 2).holes(), [(16, 20)]);
    }
}

#[test]
fn compaction_extends_the_chain_to_the_last_gap_that_it_leaves() {
    // The cleaner merges the segments 0 and 4 if both are short.
    for (short, markers) in [
        (&[][..], &[][..]),
        (&[0], &[4]),
        (&[0, 4], &[8]),
        (&[8], &[12]),
    ] {
        let (mut disk, mut checkpoints) = without_inventory();
        for base in short {
            shorten(&mut disk, *base);
        }
        checkpoints.inventory = Some(Inventory::foreign());
        let mut world = open_intact(&checkpoints, disk);
        world.log.set_high_watermark(Offset(14));
        (world.log).clean(world.now, 1 << 16, Deletions::Expire, &mut world.fx);
        world.run();
        assert_eq!(named(&world.disk, "unchained"), markers);
        checkpoints.inventory = Some(Inventory::default());
        open_intact(&checkpoints, world.disk.killed());
    }
}

#[test]
fn truncation_lowers_the_offset_up_to_which_gaps_are_accepted() {
    let (mut disk, mut checkpoints) = without_inventory();
    shorten(&mut disk, 0);
    checkpoints.inventory = Some(Inventory::foreign());
    let world = open_intact(&checkpoints, disk);
    let checkpoints = checkpoints.updated(&world);
    let disk = world.disk.killed();
    for (end, log_end, markers) in [(6, 6, &[4][..]), (4, 4, &[4]), (3, 2, &[])] {
        let world = checkpoints.begin_truncated(disk.clone(), end).until_open();
        assert_eq!(world.log.assigned(), Offset(log_end));
        assert_eq!(named(&world.disk, "unchained"), markers);
        assert_eq!((world.holes(), world.log.unconfirmed_end()), (vec![], None));
    }
}

#[test]
fn segments_that_replace_truncated_ones_form_a_chain_before_the_next_inventory() {
    let (disk, mut checkpoints) = without_inventory();
    checkpoints.inventory = Some(Inventory::foreign());
    let world = open_intact(&checkpoints, disk);
    let mut checkpoints = checkpoints.updated(&world);
    let truncating = checkpoints.begin_truncated(world.disk.killed(), 6);
    let mut world = truncating.until_open();
    copy(&mut world, [6, 8]);
    let mut disk = world.disk.killed();
    // A power loss takes the batch at offset 6, but not the next segment.
    shorten(&mut disk, 4);
    checkpoints.recovery_point = Offset(6);
    (checkpoints.inventory.as_mut().expect("it is stored")).truncate(Offset(6));
    assert_eq!(checkpoints.open(disk, 2).holes(), [(6, 8)]);
}

#[test]
fn gaps_that_no_index_can_span_are_no_breaks() {
    for next in [1 << 30, i64::from(i32::MAX) + 8, 1 << 40] {
        let (world, mut checkpoints) = follower([4, 6, next, next + 10, next + 20, next + 22]);
        checkpoints.inventory = Some(Inventory::default());
        let mut world = open_intact(&checkpoints, world.disk.killed());
        world.stop();
        let mut world = checkpoints.updated(&world).open(world.disk.killed(), 2);
        world.scrub();
        assert_eq!(world.holes(), []);
        let (_, end) = world.read(next - 1, i64::MAX, 1).expect("readable");
        assert_eq!(end, next + 2);
    }
}

#[test]
fn lost_transaction_index_is_rebuilt_without_an_inventory() {
    for is_sealed in [true, false] {
        let mut world = World::new(LogConfig::default());
        world.append_transactional(7, 0, 0);
        world.append_marker(7, false, 0);
        world.run();
        if is_sealed {
            world.log.request_roll();
            world.run();
        }
        world.append(plain(1, 9, 999_000), 0).expect("appended");
        world.stop();
        let (mut disk, _, mut checkpoints) = crashed(world);
        drop_file(&mut disk, &path(0, "txnindex"));
        checkpoints.inventory = Some(Inventory::default());
        for is_clean in [true, !is_sealed] {
            checkpoints.is_clean = is_clean;
            let world = checkpoints.open(disk.clone(), 2);
            assert_eq!(world.log.aborted(Offset(0), Offset(3)), [(7, 0)]);
        }
    }
}
