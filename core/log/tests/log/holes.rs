//! Opens logs with a doubtful start or end or with unreadable pages, and truncates near holes.

use ottla_log::remote::{Manifest, RemoteSegment};
use ottla_log::{LogConfig, LogPhase};
use ottla_machine::{Fault, LeaderEpoch, Offset, ProducerId};
use ottla_testdisk::Disk;

use crate::harness::{World, drop_file, idempotent, plain, strays};
use crate::history::{
    Checkpoints, Stored, contents, crashed, edit, named, path, regular, response,
};

/// Three segments, with the base offsets 0, 8 and 16, and the end offset 24.
const EPOCHS: [i32; 12] = [0; 12];

fn without(batches: &[Stored], lost: usize) -> Vec<(i64, Vec<u8>)> {
    contents(batches[..lost].iter().chain(&batches[lost + 1..]))
}

/// Crashes an opening after each number of turns, in several ways, and passes the disk to `check`.
fn crash_at_each_step(begin: impl Fn(u64) -> World, check: impl Fn(Disk)) {
    for seed in 2..6 {
        let mut world = begin(seed);
        loop {
            world.settle();
            let has_progressed = world.perform();
            check(world.disk.clone().cut(&mut world.rng));
            if !has_progressed && world.log.deadline().is_none() {
                break;
            }
        }
        assert_eq!(world.log.phase(), LogPhase::Open);
    }
}

#[test]
fn end_stays_unconfirmed_until_the_owner_confirms_it() {
    let (mut disk, batches, checkpoints) = regular(&EPOCHS);
    batches[11].corrupt(&mut disk);
    let mut world = checkpoints.open(disk, 2);
    assert_eq!(world.contents(), contents(&batches[..11]));
    for appends in [false, true] {
        assert_eq!(world.log.unconfirmed_end(), Some(Offset(24)));
        assert_eq!(named(&world.disk, "unconfirmed"), [24]);
        if appends {
            let batch = response(&batches[11..]);
            let appended = world.log.append_as_follower(world.now, batch);
            appended.expect("appended");
        }
        world = checkpoints.restart(world);
    }
    assert_eq!(world.log.unconfirmed_end(), Some(Offset(24)));
    world.log.confirm_end();
    world.run();
    let mut world = checkpoints.open(world.disk.cut(&mut world.rng), 2);
    assert_eq!(world.log.unconfirmed_end(), None);
    assert_eq!(world.contents(), contents(&batches));
}

#[test]
fn no_crash_hides_a_truncated_tail_from_the_peers() {
    let (mut disk, batches, mut checkpoints) = regular(&EPOCHS);
    // Only the invalid bytes show that the log had more records.
    checkpoints.inventory = None;
    checkpoints.recovery_point = Offset(16);
    batches[11].corrupt(&mut disk);
    let begin = |seed| checkpoints.begin(disk.clone(), seed);
    crash_at_each_step(begin, |disk| {
        let mut world = checkpoints.open(disk, 2);
        assert_eq!(world.log.unconfirmed_end(), Some(Offset(16)));
        assert_eq!(world.contents(), contents(&batches[..11]));
    });
}

#[test]
fn no_crash_discards_the_batches_after_a_torn_write() {
    let (mut disk, batches, mut checkpoints) = regular(&EPOCHS);
    checkpoints.has_peers = false;
    checkpoints.inventory = None;
    checkpoints.recovery_point = Offset(2);
    batches[1].corrupt(&mut disk);
    let begin = |seed| checkpoints.begin(disk.clone(), seed);
    crash_at_each_step(begin, |disk| {
        // The clock of the test stands still, so the next opening reuses the directory's name.
        let earlier = strays(&disk);
        let mut world = checkpoints.open(disk, 2);
        assert_eq!(world.contents(), contents(&batches[..1]));
        let saved = [earlier, strays(&world.disk)].concat();
        for segment in [&batches[2..4], &batches[4..8], &batches[8..]] {
            assert!(saved.iter().any(|it| it.ends_with(&response(segment))));
        }
    });
}

#[test]
fn no_crash_lets_a_lone_log_reuse_its_lost_offsets() {
    for compact in [false, true] {
        let (mut disk, batches, mut checkpoints) = regular(&EPOCHS);
        checkpoints.has_peers = false;
        checkpoints.inventory = None;
        checkpoints.config.compact = compact;
        drop_file(&mut disk, &path(16, "log"));
        let begin = |seed| checkpoints.begin(disk.clone(), seed);
        crash_at_each_step(begin, |disk| {
            let mut world = checkpoints.open(disk, 2);
            world.scrub();
            assert_eq!(world.holes(), [(16, 24)]);
            assert_eq!(world.served(), contents(&batches[..8]));
            assert_eq!(world.log.assigned(), Offset(24));
        });
    }
}

#[test]
fn unconfirmed_batch_between_two_torn_ones_is_set_aside() {
    let (mut disk, batches, mut checkpoints) = regular(&EPOCHS);
    checkpoints.inventory = None;
    checkpoints.recovery_point = Offset(16);
    edit(&mut disk, 16, |file| {
        file[batches[9].position..batches[10].position].fill(0);
        file[batches[11].position..].fill(0);
    });
    let world = checkpoints.open(disk.clone(), 2);
    assert_eq!(world.log.assigned(), Offset(18));
    let segment = disk.bytes(&path(16, "log")).expect("there");
    assert_eq!(strays(&world.disk), [segment.slice(batches[9].position..)]);
}

#[test]
fn batch_with_a_zeroed_base_offset_is_not_served_in_place_of_its_predecessor() {
    let (mut disk, batches, mut checkpoints) = regular(&[0; 4]);
    checkpoints.inventory = None;
    edit(&mut disk, 0, |file| file[..batches[1].position + 8].fill(0));
    let mut world = checkpoints.open(disk, 2);
    assert_eq!(world.holes(), [(0, 4)]);
    assert_eq!(world.served(), contents(&batches[2..]));
}

#[test]
fn flipped_length_that_covers_the_next_batch_is_repaired() {
    let mut sizes = (0..99).map(|len| plain(1, len, 999_000));
    let batch = sizes.find(|it| it.len() == 128).expect("one size fits");
    let mut world = World::new(LogConfig::default());
    for _ in 0..4 {
        world.append(batch.clone(), 0).expect("appended");
    }
    let (intact, batches, checkpoints) = crashed(world);
    for nth in [0, 2] {
        let mut disk = intact.clone();
        batches[nth].flip(&mut disk, 11, 128);
        assert_eq!(checkpoints.open(disk, 2).contents(), contents(&batches));
    }
}

#[test]
fn other_replica_shows_whether_the_first_segment_was_lost() {
    let (mut disk, batches, mut checkpoints) = regular(&EPOCHS);
    checkpoints.inventory = None;
    drop_file(&mut disk, &path(0, "log"));
    let offsets = |start, end| Offset(start)..Offset(end);
    let starts = |world: &World| (world.log.recorded_start().0, world.log.start_offset().0);
    let mut world = checkpoints.restart(checkpoints.open(disk.clone(), 2));
    assert_eq!(starts(&world), (0, 8));
    // A follower may have adopted this start, and a short log proves nothing.
    assert!(!world.log.compare_start(offsets(8, 24), false));
    assert!(!world.log.compare_start(offsets(0, 6), true));
    assert!(!world.log.compare_start(offsets(-1, 24), true));
    assert_eq!(starts(&world), (0, 8));
    assert!(!world.log.compare_start(offsets(8, 24), true));
    assert_eq!(starts(&world), (8, 8));
    assert!(!world.log.compare_start(offsets(0, 24), true));

    for start in [0, 4] {
        let mut world = checkpoints.open(disk.clone(), 2);
        assert!(world.log.compare_start(offsets(start, 24), false));
        assert_eq!(starts(&world), (start, start));
        assert_eq!(world.holes(), [(start, 8)]);
        assert_eq!(world.served(), contents(&batches[4..]));
        // The doubt returns after a restart, because the recorded start is still too low.
        let mut world = checkpoints.restart(world);
        assert!(world.log.compare_start(offsets(start, 24), false));
        world.run();
        let kept = &batches[start as usize / 2..];
        world.fill_from(kept);
        assert!(world.log.needs_replay());
        let mut world = checkpoints.restart(world);
        assert_eq!(world.contents(), contents(kept));
        assert_eq!(named(&world.disk, "unreplayed"), []);
    }
}

/// Truncates a log whose offsets 10..12 are a hole, and returns it after a further restart.
fn truncated_to(end: i64) -> (World, Vec<Stored>) {
    let (mut disk, batches, checkpoints) = regular(&EPOCHS);
    batches[5].corrupt(&mut disk);
    let mut world = checkpoints.begin_truncated(disk, end).until_open();
    world.scrub();
    let state = |it: &World| (it.log.assigned(), it.log.unconfirmed_end(), it.holes());
    let before = state(&world);
    let mut world = checkpoints.restart(world);
    world.scrub();
    assert_eq!(state(&world), before);
    (world, batches)
}

#[test]
fn truncation_before_a_hole_removes_it() {
    for end in [8, 10] {
        let (mut world, batches) = truncated_to(end);
        assert_eq!(world.contents(), contents(&batches[..end as usize / 2]));
        assert_eq!(world.log.unconfirmed_end(), None);
        assert!(!world.log.has_unreplayed_holes());
    }
}

#[test]
fn truncation_into_a_hole_leaves_the_end_unconfirmed() {
    let (mut world, batches) = truncated_to(11);
    assert_eq!(world.contents(), contents(&batches[..5]));
    assert_eq!(world.log.assigned(), Offset(10));
    assert_eq!(world.log.unconfirmed_end(), Some(Offset(11)));
}

#[test]
fn restart_after_remote_records_keeps_the_durable_end() {
    let (mut disk, batches, checkpoints) = regular(&EPOCHS);
    batches[11].corrupt(&mut disk);
    let disk = checkpoints.open(disk, 2).disk.killed();
    let mut world = checkpoints.begin_truncated(disk, 0);
    world.log.continue_after(ottla_log::RemoteState {
        end: Offset(20),
        epochs: vec![(LeaderEpoch(0), Offset(0))],
        producers: Default::default(),
    });
    let world = world.until_open();
    assert_eq!(world.log.assigned(), Offset(20));
    assert_eq!(world.log.unconfirmed_end(), Some(Offset(24)));
}

#[test]
fn truncation_after_a_hole_keeps_it() {
    for (end, kept) in [(12, 6), (13, 6), (14, 7), (16, 8)] {
        let (mut world, batches) = truncated_to(end);
        assert_eq!(world.holes(), [(10, 12)], "end {end}");
        assert_eq!(world.served(), without(&batches[..kept], 5));
        assert_eq!(world.log.assigned(), Offset(2 * kept as i64));
        assert_eq!(world.log.unconfirmed_end(), None);
        world.fill_from(&batches[5..]);
        assert_eq!(world.contents(), contents(&batches[..kept]));
    }
}

/// One segment of eight batches that each fill a page. One page is unreadable.
fn with_unreadable_page(page: u64) -> (Disk, Vec<Stored>, Checkpoints) {
    let mut sizes = (4000..4040).map(|len| plain(1, len, 999_000));
    let batch = sizes.find(|it| it.len() == 4096).expect("one size fits");
    let mut world = World::new(LogConfig::default());
    for epoch in 0..8 {
        world.append(batch.clone(), epoch).expect("appended");
    }
    let (mut disk, batches, checkpoints) = crashed(world);
    let node = disk.media.status(&path(0, "log")).expect("there").node;
    disk.unreadable.push((node, page * 4096 + 9));
    (disk, batches, checkpoints)
}

fn ignoring_unreadable(mut world: World) -> World {
    world.log.ignore_unreadable_files();
    world.run();
    world
}

#[test]
fn unreadable_page_is_a_hole_only_if_the_owner_ignores_it() {
    for (page, has_peers, is_durable) in [(0, true, true), (1, false, true), (3, false, false)] {
        let (disk, batches, mut checkpoints) = with_unreadable_page(page as u64);
        checkpoints.has_peers = has_peers;
        if !is_durable {
            checkpoints.inventory = None;
            checkpoints.recovery_point = Offset(0);
        }
        let mut world = checkpoints.begin(disk.clone(), 2);
        world.run();
        assert_eq!(world.log.phase(), LogPhase::Offline(Fault::Broken));
        assert!(world.log.is_unreadable());
        let mut world = ignoring_unreadable(checkpoints.begin(disk.clone(), 2)).until_open();
        let hole = batches[page].offsets();
        for _ in 0..2 {
            assert_eq!(world.holes(), [(hole.start, hole.end)]);
            assert_eq!(world.served(), without(&batches, page));
            world.scrub();
        }
        assert_eq!(world.log.unconfirmed_end(), None);
        checkpoints.config.owner_checks_end = true;
        let metadata = ignoring_unreadable(checkpoints.begin(disk, 2));
        assert_eq!(metadata.log.phase(), LogPhase::Corrupt);
    }
}

#[test]
fn unreadable_end_that_is_listed_is_a_hole() {
    for has_peers in [true, false] {
        let (disk, batches, mut checkpoints) = with_unreadable_page(7);
        checkpoints.has_peers = has_peers;
        let world = ignoring_unreadable(checkpoints.begin(disk, 2)).until_open();
        let hole = batches[7].offsets();
        assert_eq!(world.holes(), [(hole.start, hole.end)]);
        assert_eq!(world.disk.bytes(&path(0, "log")), Some(response(&batches)));
    }
}

#[test]
fn unreadable_end_that_is_not_listed_is_left_to_other_replicas() {
    let (disk, batches, mut checkpoints) = with_unreadable_page(7);
    checkpoints.inventory = None;
    checkpoints.recovery_point = Offset(0);
    checkpoints.has_peers = false;
    let alone = ignoring_unreadable(checkpoints.begin(disk.clone(), 2));
    assert_eq!(alone.log.phase(), LogPhase::Corrupt);
    assert_eq!(alone.disk.bytes(&path(0, "log")), Some(response(&batches)));
    checkpoints.has_peers = true;
    let world = ignoring_unreadable(checkpoints.begin(disk, 2)).until_open();
    let end = batches[7].offsets().start;
    assert_eq!(world.log.assigned().0, end);
    assert_eq!(world.log.unconfirmed_end(), Some(Offset(end + 1)));
}

#[test]
fn unreadable_page_does_not_prevent_setting_aside() {
    let (mut disk, batches, mut checkpoints) = with_unreadable_page(5);
    checkpoints.has_peers = false;
    checkpoints.inventory = None;
    checkpoints.recovery_point = Offset(0);
    batches[1].corrupt(&mut disk);
    let mut expected = disk.bytes(&path(0, "log")).expect("there").to_vec();
    expected[5 * 4096..6 * 4096].fill(0);
    let world = ignoring_unreadable(checkpoints.begin(disk, 2)).until_open();
    assert_eq!(world.log.assigned().0, batches[1].offsets().start);
    assert!(strays(&world.disk) == [&expected[4096..]]);
}

#[test]
fn metadata_log_is_truncated_or_corrupt_but_has_no_hole() {
    let (mut disk, batches, mut checkpoints) = regular(&EPOCHS);
    checkpoints.config.owner_checks_end = true;
    checkpoints.has_peers = false;
    checkpoints.inventory = None;
    batches[5].corrupt(&mut disk);
    // Without snapshots, recovery also reads the segments below the recovery point.
    for offset in named(&disk, "snapshot") {
        drop_file(&mut disk, &path(offset, "snapshot"));
    }
    for recovery_point in [12, 20] {
        checkpoints.recovery_point = Offset(recovery_point);
        let mut world = checkpoints.begin(disk.clone(), 2);
        world.run();
        assert_eq!(world.log.phase(), LogPhase::Corrupt);
        assert!(batches[6..].iter().all(|it| it.is_intact(&world.disk)));
    }
    checkpoints.recovery_point = Offset(10);
    let mut world = checkpoints.open(disk, 2);
    assert_eq!(world.contents(), contents(&batches[..5]));
    assert_eq!(world.log.unconfirmed_end(), None);
    assert_eq!(world.disk.names(""), ["t-0"]);
}

/// Opens a log with segments at 0, 5, 6 and 7. The first has a batch of producer 9, a transaction
/// of producer 7 whose marker is a hole, and an open transaction of producer 6.
fn with_skipped_marker(is_tiered: bool) -> (World, Checkpoints) {
    let mut world = World::new(LogConfig {
        tiered: is_tiered,
        uploads: is_tiered,
        ..LogConfig::default()
    });
    world.append(idempotent(9, 0, 0, 1), 0).expect("appended");
    world.append_transactional(7, 0, 0);
    world.append_marker(7, true, 0);
    world.append_transactional(6, 0, 0);
    for _ in 0..3 {
        world.append(plain(1, 9, 999_000), 0).expect("appended");
        world.run();
        world.log.request_roll();
        world.run();
    }
    let (mut disk, batches, mut checkpoints) = crashed(world);
    checkpoints.recovery_point = Offset(0);
    batches[2].corrupt(&mut disk);
    let world = checkpoints.open(disk, 2);
    assert_eq!(named(&world.disk, "unreplayed"), [2]);
    (world, checkpoints)
}

/// Deletes that log's segments below `end`.
fn delete_below(world: &mut World, end: i64) {
    world.log.set_high_watermark(Offset(7));
    world.log.set_uploaded(Offset(end));
    if !world.config.tiered {
        world.log.advance_start(Offset(end));
    }
    // The first checks may have to wait for the store's producer state, and write a snapshot.
    for _ in 0..3 {
        world.log.retain(world.now, &mut world.fx, &mut Vec::new());
        if let Some(at) = world.log.awaits_producers() {
            world.log.restore_producers(at, &[]);
        }
        world.run();
    }
    assert_eq!(named(&world.disk, "log")[0], end);
}

#[test]
fn producers_survive_the_deletion_of_a_skipped_hole() {
    for is_tiered in [true, false] {
        let (mut world, checkpoints) = with_skipped_marker(is_tiered);
        delete_below(&mut world, 5);
        for _ in 0..3 {
            world = (checkpoints.updated(&world)).open(world.disk.killed(), 2);
            assert!(!world.log.has_unreplayed_holes());
            assert_eq!(named(&world.disk, "unreplayed"), []);
            assert!(world.log.is_in_transaction(ProducerId(6), 0));
            assert_eq!(world.log.first_unstable_offset(), None);
            let retry = world.append(idempotent(9, 0, 0, 1), 0).expect("known");
            assert!(retry.duplicate);
        }
        if !is_tiered {
            delete_below(&mut world, 7);
            let world = checkpoints.restart(world);
            assert_eq!(named(&world.disk, "unreplayed"), []);
            assert!(world.log.is_in_transaction(ProducerId(6), 0));
        }
    }
}

#[test]
fn producers_of_deleted_segments_survive_without_a_snapshot_at_the_first_segment() {
    let (mut world, checkpoints) = with_skipped_marker(true);
    world.append(plain(1, 9, 999_000), 0).expect("appended");
    world.log.request_roll();
    world.run();
    delete_below(&mut world, 5);
    let checkpoints = checkpoints.updated(&world);
    let mut disk = world.disk.killed();
    drop_file(&mut disk, &path(5, "snapshot"));
    assert_eq!(named(&disk, "unreplayed"), [2]);
    crash_at_each_step(
        |seed| checkpoints.begin(disk.clone(), seed),
        |disk| {
            let mut world = checkpoints.open(disk, 2);
            let retry = world.append(idempotent(9, 0, 0, 1), 0).expect("known");
            assert!(retry.duplicate);
        },
    );
}

#[test]
fn producers_of_deleted_segments_survive_a_truncation_below_their_only_snapshot() {
    let mut world = World::new(LogConfig::default());
    world.append(idempotent(9, 0, 0, 1), 0).expect("appended");
    for sequence in 1..4 {
        world.log.request_roll();
        world.run();
        for batch in [plain(1, 9, 999_000), idempotent(9, 0, sequence, 1)] {
            world.append(batch, 0).expect("appended");
        }
        world.run();
    }
    delete_below(&mut world, 3);
    let (mut disk, _, checkpoints) = crashed(world);
    drop_file(&mut disk, &path(3, "snapshot"));
    let world = checkpoints.begin_truncated(disk, 4).until_open();
    let mut world = checkpoints.updated(&world).open(world.disk.killed(), 2);
    // The batch with sequence 1 was deleted, and the next one was truncated.
    for (sequence, is_duplicate) in [(1, true), (2, false)] {
        let retry = world.append(idempotent(9, 0, sequence, 1), 0);
        assert_eq!(retry.expect("known").duplicate, is_duplicate);
    }
}

#[test]
fn corrupt_marker_below_the_log_start_does_not_hold_back_the_next_transaction() {
    for (log_start, first_unstable) in [(3, 3), (4, 5)] {
        let mut world = World::new(LogConfig::default());
        world.append_transactional(6, 0, 0);
        world.append_transactional(7, 0, 0);
        world.append_marker(7, true, 0);
        world.append_transactional(6, 1, 0);
        world.append(plain(1, 9, 999_000), 0).expect("appended");
        world.run();
        let (mut disk, batches, mut checkpoints) = crashed(world);
        checkpoints.recovery_point = Offset(0);
        checkpoints.log_start = Offset(log_start);
        batches[2].corrupt(&mut disk);

        let mut world = checkpoints.open(disk, 2);
        assert!(!world.log.has_unreplayed_holes());
        assert!(world.log.is_in_transaction(ProducerId(6), 0));
        world.append_transactional(7, 1, 0);
        let expected = Some(Offset(first_unstable));
        assert_eq!(world.log.first_unstable_offset(), expected);
    }
}

#[test]
fn manifest_restores_the_leader_epochs_in_a_hole() {
    let (mut disk, batches, mut checkpoints) = regular(&[1, 2, 3, 3, 3, 3]);
    batches[..2].iter().for_each(|it| it.corrupt(&mut disk));
    drop_file(&mut disk, "t-0/leader-epoch-checkpoint");
    (checkpoints.inventory, checkpoints.recovery_point) = (None, Offset(0));
    (checkpoints.config.tiered, checkpoints.config.uploads) = (true, true);
    let mut world = checkpoints.open(disk, 2);
    assert_eq!(world.log.epoch_at(Offset(0)), LeaderEpoch::NONE);
    let epochs = [(1, 0), (2, 2), (3, 4)].map(|(epoch, at)| (LeaderEpoch(epoch), Offset(at)));
    let segment = RemoteSegment {
        base: Offset(0),
        end: Offset(8),
        epoch: LeaderEpoch(3),
        id: 1,
        size: 0,
        index_size: 0,
        max_timestamp: 0,
        arrival_ms: 0,
    };
    world.log.cover_holes(&Manifest {
        epochs: epochs.to_vec(),
        segments: vec![segment],
        ..Manifest::default()
    });
    assert_eq!(world.log.epochs_in(Offset(0)..Offset(12)), epochs);
}
