//! The inventory reveals the loss of durable data that Kafka's files cannot show, and never mistakes
//! a deletion for a loss.

use ottla_log::checkpoint::RECOVERY_POINTS;
use ottla_log::inventory::FILE;
use ottla_machine::{LeaderEpoch, Level, Offset};
use ottla_media::Fate;
use ottla_record::{ABORT, BuilderSettings, control_batch, end_transaction_value};
use ottla_shard::{Answer, Query, limits};

use crate::cluster::Cluster;
use crate::compaction::record;
use crate::deletion::{delete, low_watermark};
use crate::disk::Disk;
use crate::holes::{elected, intact};
use crate::relocations::move_to_the_other_directory;
use crate::replication::{following_in_small_segments, give, led};
use crate::world::{SECOND_PATH, Setting, World};

const SPARE: &str = ".ottla_spare";

pub fn segment(base: i64) -> String {
    format!("{base:020}.log")
}

/// Lets the inventory, but not Kafka's checkpoints, record the current state.
pub fn save_inventory(world: &mut World) {
    world.run();
    world.pass(limits::INVENTORY_DELAY_MS);
}

/// A partition without other replicas, with five records in a segment each.
fn five_segments(policy: &str) -> World {
    let mut world = World::new(Setting::seed(1));
    world.cluster.topic("t", 1, 1);
    world.cluster.config("t", "internal.segment.bytes", "100");
    world.cluster.config("t", "cleanup.policy", policy);
    let mut world = world.up();
    for value in ["a", "b", "c", "d", "e"] {
        world.produce(1, 0, -1, value);
        world.run();
    }
    save_inventory(&mut world);
    world
}

/// Ends the process with a kill or a clean shutdown.
pub fn end(mut world: World, is_clean: bool) -> (Disk, Cluster) {
    if is_clean {
        assert!(world.stop());
    }
    let (media, cluster) = world.killed();
    (Disk::over(media), cluster)
}

pub fn start(disk: Disk, cluster: Cluster, clean: bool) -> World {
    let setting = Setting {
        clean,
        ..Setting::seed(1)
    };
    let mut world = World::over(disk.media, cluster, setting).up();
    world.pass(limits::BACKGROUND_OPEN_DELAY_MS);
    world
}

pub fn edit(disk: &mut Disk, dir: &str, name: &str, change: impl FnOnce(&mut Vec<u8>)) {
    let path = format!("{dir}/{name}");
    let bytes = disk.bytes(path.trim_start_matches('/'));
    let mut bytes = bytes.expect("the file exists").to_vec();
    change(&mut bytes);
    disk.put(dir, name, &bytes);
}

pub fn flip_last_bit(bytes: &mut [u8]) {
    *bytes.last_mut().expect("the file is not empty") ^= 1;
}

/// Removes a segment with its indexes and its snapshot.
pub fn remove_segment(disk: &mut Disk, base: i64) {
    for name in disk.names("t-0") {
        if name.starts_with(&format!("{base:020}")) {
            disk.media.unlink(&format!("t-0/{name}")).expect("a file");
        }
    }
}

fn has_loss(world: &World) -> bool {
    !world.holes().is_empty()
}

fn segments(disk: &Disk) -> usize {
    let names = disk.names("t-0");
    names.iter().filter(|it| it.ends_with(".log")).count()
}

#[test]
fn missing_or_shortened_segment_is_detected_anywhere_in_the_log() {
    let cases = [("delete", false), ("delete", true), ("compact", false)];
    for (policy, is_clean) in cases {
        for (base, is_removed) in [0, 2, 4]
            .into_iter()
            .flat_map(|it| [(it, true), (it, false)])
        {
            let (mut disk, cluster) = end(five_segments(policy), is_clean);
            match is_removed {
                true => remove_segment(&mut disk, base),
                false => edit(&mut disk, "t-0", &segment(base), Vec::clear),
            }
            let mut world = start(disk, cluster, is_clean);
            assert_eq!(world.holes(), [(base, base + 1)], "{policy}, {is_clean}");
            assert_eq!(world.unserved(5), [base]);
            assert_eq!(world.replica().assigned, Offset(5));
            let names_it = |(level, text): &(Level, String)| {
                *level == Level::Error && text.contains(&segment(base))
            };
            assert!(world.notes.iter().any(names_it), "{:?}", world.notes);
        }
    }
}

#[test]
fn missing_directory_is_detected_after_a_crash() {
    let (mut disk, cluster) = end(five_segments("delete"), false);
    disk.empty("t-0", true);
    let mut world = start(disk, cluster, false);
    assert_eq!(world.unserved(5), [0, 1, 2, 3, 4]);
    assert_eq!(world.replica().assigned, Offset(5));
}

#[test]
fn corrupt_batch_beyond_the_recovery_point_is_not_taken_for_a_torn_write() {
    let (mut disk, cluster) = end(five_segments("delete"), false);
    edit(&mut disk, "t-0", &segment(4), |it| flip_last_bit(it));
    let before = disk.bytes(&format!("t-0/{}", segment(4)));
    let world = start(disk, cluster, false);
    assert_eq!(world.holes(), [(4, 5)]);
    assert_eq!(world.disk.bytes(&format!("t-0/{}", segment(4))), before);
}

#[test]
fn corrupt_base_offset_beyond_the_recovery_point_is_restored() {
    let (mut disk, cluster) = end(five_segments("delete"), false);
    let before = disk.bytes(&format!("t-0/{}", segment(4)));
    edit(&mut disk, "t-0", &segment(4), |it| it[6] ^= 1);
    let mut world = start(disk, cluster, false);
    assert_eq!(world.unserved(5), []);
    assert_eq!(world.disk.bytes(&format!("t-0/{}", segment(4))), before);
}

#[test]
fn corrupt_recovery_point_is_no_loss() {
    let changes: [fn(&mut Vec<u8>); 3] = [
        |it| *it = b"0\n2\n__cluster_metadata 0 0\nt 0 7\n".to_vec(),
        |it| it[0] = b'x',
        Vec::clear,
    ];
    for (change, is_clean) in changes.into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let mut world = five_segments("delete");
        world.pass(60_000);
        let (mut disk, cluster) = end(world, is_clean);
        edit(&mut disk, "", RECOVERY_POINTS, change);
        let mut world = start(disk, cluster, is_clean);
        assert_eq!(world.holes(), []);
        assert_eq!(world.replica().assigned, Offset(5));
        assert_eq!(world.all(1, 0).len(), 5);
    }
}

#[test]
fn unparsable_recovery_points_hide_no_loss() {
    let (mut disk, cluster) = end(five_segments("delete"), true);
    edit(&mut disk, "", RECOVERY_POINTS, |it| it[0] = b'x');
    remove_segment(&mut disk, 4);
    assert_eq!(start(disk, cluster, true).holes(), [(4, 5)]);
}

#[test]
fn corrupt_partition_metadata_is_rewritten_unless_the_inventory_names_another_topic() {
    let (mut disk, mut cluster) = end(five_segments("delete"), true);
    let before = disk.bytes("t-0/partition.metadata");
    disk.put("t-0", "partition.metadata", b"junk");
    let mut world = start(disk.clone(), cluster.clone(), true);
    assert_eq!(world.all(1, 0).len(), 5);
    assert_eq!(world.disk.bytes("t-0/partition.metadata"), before);

    cluster.remove(1);
    cluster.topic("t", 2, 1);
    let mut world = start(disk, cluster, true);
    assert_eq!(world.all(2, 0), []);
    assert!(world.disk.names("").iter().any(|it| it.ends_with("-stray")));
}

#[test]
fn inventory_is_outdated_once_another_program_has_written_the_recovery_points() {
    let (mut disk, cluster) = end(five_segments("delete"), true);
    remove_segment(&mut disk, 0);
    disk.put("", RECOVERY_POINTS, b"0\n1\n__cluster_metadata 0 1\n");
    let mut world = start(disk, cluster, false);
    assert_eq!(world.all(1, 0).len(), 4);
    let (disk, cluster) = end(world, false);
    assert!(!has_loss(&start(disk, cluster, false)));
}

#[test]
fn outdated_second_inventory_is_removed_before_the_first_is_replaced() {
    let setting = || Setting {
        second: true,
        ..Setting::clean(1)
    };
    let mut world = World::new(setting());
    world.cluster.topic("t", 1, 2);
    let mut world = world.up();
    world.produce(1, 0, -1, "a");
    world.run();
    move_to_the_other_directory(&mut world);
    let (mut disk, cluster) = end(world, true);
    let second = format!("{SECOND_PATH}/{FILE}");
    assert!(disk.bytes(&second).is_some());
    let first = disk.bytes(FILE);
    disk.put("", RECOVERY_POINTS, b"0\n1\n__cluster_metadata 0 1\n");
    let mut world = World::over(disk.media, cluster, setting());
    world.run();
    assert_eq!(world.disk.bytes(FILE), first);
    assert_eq!(world.disk.bytes(&second), None);
}

#[test]
fn corrupt_log_start_checkpoint_hides_no_record() {
    let mut world = five_segments("delete");
    world.query(1, 0, Query::DeleteRecords { before: 1 });
    let (mut disk, cluster) = end(world, true);
    disk.put("", "log-start-offset-checkpoint", b"0\n1\nt 0 3\n");
    assert_eq!(start(disk, cluster, true).all(1, 0).len(), 4);
}

#[test]
fn deleted_checkpoint_files_do_not_bring_deleted_records_back() {
    let mut world = World::new(Setting::seed(1));
    world.cluster.topic("t", 1, 1);
    let mut world = world.up();
    for value in ["deleted", "kept"] {
        world.produce(1, 0, -1, value);
        world.run();
    }
    world.query(1, 0, Query::DeleteRecords { before: 1 });
    let (mut disk, cluster) = end(world, true);
    for name in disk.names("") {
        if name.ends_with("-offset-checkpoint") {
            disk.media.unlink(&name).expect("a file");
        }
    }
    let mut world = start(disk, cluster, true);
    assert_eq!(world.all(1, 0), [(1, "kept".to_owned())]);
}

#[test]
fn corrupt_inventory_is_ignored() {
    let (mut disk, cluster) = end(five_segments("delete"), true);
    edit(&mut disk, "", FILE, |it| it[40] ^= 1);
    let mut world = start(disk, cluster, true);
    assert_eq!(world.all(1, 0).len(), 5);
    assert!(world.notes.iter().any(|(_, text)| text.contains(FILE)));
}

#[test]
fn corrupt_leader_epochs_are_restored() {
    let mut world = five_segments("delete");
    world.cluster.elect(1, 0, 1);
    world.follow();
    world.produce(1, 0, -1, "in epoch 1");
    world.run();
    let (mut disk, cluster) = end(world, true);
    disk.put("t-0", "leader-epoch-checkpoint", b"0\n2\n0 0\n1 1\n");
    let query = Query::EpochEnd {
        current_leader_epoch: LeaderEpoch::NONE,
        leader_epoch: LeaderEpoch(0),
    };
    let Answer::EpochEnd { end_offset, .. } = start(disk, cluster, true).query(1, 0, query) else {
        panic!("the leader knows the epoch");
    };
    assert_eq!(end_offset, Offset(5));
}

#[test]
fn wrong_leader_epochs_without_an_inventory_block_no_read() {
    let mut world = World::new(Setting::seed(1));
    world.cluster.topic("t", 1, 1);
    world.cluster.config("t", "internal.segment.bytes", "250");
    let mut world = world.up();
    for _ in 0..9 {
        world.produce(1, 0, -1, "a");
        world.run();
    }
    let intact = world.batches("t-0");
    let (mut disk, cluster) = end(world, true);
    disk.media.unlink(FILE).expect("a file");
    disk.put("t-0", "leader-epoch-checkpoint", b"0\n1\n4 0\n");
    let mut world = start(disk, cluster, true);
    // A read that starts at a segment's last batch has no neighbor to outweigh the file.
    world.unserved(9);
    world.serve(2, &[]);
    assert_eq!(world.unserved(9), []);
    assert!(world.batches("t-0") == intact);
}

#[test]
fn records_survive_the_loss_of_partition_metadata_and_the_inventory() {
    let (mut disk, cluster) = elected(false);
    disk.media.unlink(FILE).expect("a file");
    disk.put("t-0", "partition.metadata", b"junk");
    let mut world = start(disk, cluster, false);
    world.serve(2, &[(2, &intact()), (3, &intact())]);
    world.assert_repaired();
}

/// The disk after a program without an inventory has compacted the segments 1 to 3 into one, with
/// these batches, and has crashed before it wrote the recovery points.
fn compacted_by_another_program(kept: &[i64]) -> (Disk, Cluster) {
    let mut world = five_segments("delete");
    let batches = world.batches("t-0");
    let cluster = &mut world.cluster;
    // The lag keeps this node's own cleaner from changing the result.
    cluster.config("t", "min.compaction.lag.ms", "1000000000");
    cluster.config("t", "cleanup.policy", "compact");
    let (mut disk, cluster) = end(world, true);
    (1..4).for_each(|base| remove_segment(&mut disk, base));
    let kept = Vec::from_iter(kept.iter().map(|it| batches[it].clone()));
    disk.put("t-0", &segment(1), &kept.concat());
    (disk, cluster)
}

#[test]
fn compaction_that_the_inventory_has_missed_is_no_loss() {
    let (disk, cluster) = compacted_by_another_program(&[2, 3]);
    let mut world = start(disk, cluster, false);
    for is_clean in [false, true] {
        world.serve(2, &[]);
        assert_eq!(world.holes(), []);
        let offsets = Vec::from_iter(world.all(1, 0).into_iter().map(|(offset, _)| offset));
        assert_eq!(offsets, [0, 2, 3, 4]);
        let (disk, cluster) = end(world, is_clean);
        world = start(disk, cluster, is_clean);
    }
}

#[test]
fn changed_segment_before_missing_ones_hides_no_loss() {
    for (kept, lost) in [(&[][..], (1, 4)), (&[1, 2], (3, 4))] {
        let (disk, cluster) = compacted_by_another_program(kept);
        let mut world = start(disk, cluster, false);
        world.serve(2, &[]);
        assert_eq!(world.holes(), [lost]);
    }
}

#[test]
fn missing_transaction_index_is_rebuilt() {
    rebuilds_transaction_index(|media, index| media.unlink(index).expect("the index exists"));
}

#[test]
fn transaction_index_with_a_flipped_bit_is_rebuilt() {
    rebuilds_transaction_index(|media, index| {
        let file = media.status(index).expect("the index exists").node;
        // The last byte of the producer id.
        media.rot(file, 9, 10, |_| 1).expect("the index exists");
    });
}

fn rebuilds_transaction_index(corrupt: fn(&mut ottla_media::Media, &str)) {
    let settings = |base_offset, base_sequence| BuilderSettings {
        base_offset,
        leader_epoch: 1,
        producer_id: 7,
        producer_epoch: 0,
        base_sequence,
        transactional: true,
        ..BuilderSettings::default()
    };
    let marker = control_batch(
        settings(1, -1),
        1_000,
        &[(ABORT, &end_transaction_value(0))],
    );
    let batches = [record(settings(0, 0), "k", None), marker, led(2, 1, &["a"])];
    let mut world = following_in_small_segments(1);
    give(&mut world, 0, |it| it.records = batches.concat().into());
    let (mut disk, cluster) = end(world, true);
    let index = format!("t-0/{:020}.txnindex", 1);
    corrupt(&mut disk.media, &index);
    let world = start(disk, cluster, true);
    let replica = world.shard.logs().next().expect("a replica");
    assert_eq!(replica.aborted(Offset(0), Offset(3)), [(7, 0)]);
}

/// Runs until idle. After each turn, a copy of the disk must open without a loss.
fn run_with_power_cuts(world: &mut World) {
    while !world.is_idle() {
        world.turn();
        for fate in [Fate::Old, Fate::New] {
            let mut media = world.disk.media.clone();
            media.power_cut(|_| fate);
            let restarted = World::over(media, world.cluster.clone(), Setting::seed(1)).up();
            assert!(!has_loss(&restarted), "{:?}", restarted.notes);
        }
    }
}

#[test]
fn crash_at_any_step_of_a_deletion_or_a_compaction_is_no_loss() {
    for policy in ["delete", "compact"] {
        let mut world = five_segments("delete");
        world.cluster.config("t", "cleanup.policy", policy);
        world.cluster.config("t", "internal.segment.bytes", "10000");
        world.cluster.config("t", "retention.bytes", "1");
        world.follow();
        for _ in 0..3 {
            world.now = crate::world::at(world.now.wall.0 + 15_000);
            run_with_power_cuts(&mut world);
        }
        assert!(
            segments(&world.disk) < 5,
            "{policy}: {:?}",
            world.disk.names("t-0")
        );
    }
}

/// Lets another program take all free space.
fn fill_disk(world: &mut World) {
    world.disk.full = true;
    world.disk.media.resize(0);
}

/// Fills the disk, and makes retention delete the first three segments.
fn fill_disk_and_shorten_retention(world: &mut World) {
    fill_disk(world);
    let bytes = world.disk.bytes(&format!("t-0/{}", segment(4)));
    let two_segments = 2 * bytes.expect("the file exists").len();
    (world.cluster).config("t", "retention.bytes", &two_segments.to_string());
    world.follow();
    world.run();
}

#[test]
fn retention_frees_a_disk_that_is_too_full_for_the_inventory() {
    let mut world = five_segments("delete");
    fill_disk_and_shorten_retention(&mut world);
    assert_eq!(segments(&world.disk), 2);
    let (mut disk, cluster) = end(world, false);
    disk.media.resize(1 << 30);
    remove_segment(&mut disk, 3);
    assert_eq!(start(disk, cluster, false).holes(), [(3, 4)]);
}

#[test]
fn idle_node_reserves_the_spare_space_again() {
    let mut world = five_segments("delete");
    fill_disk_and_shorten_retention(&mut world);
    world.pass(120_000);
    world.disk.full = false;
    world.disk.media.resize(1 << 30);
    world.pass(120_000);
    let (free, total) = world.disk.media.space();
    assert!(limits::MIN_SPARE_BYTES < total - free);
}

#[test]
fn deleting_records_uses_the_spare_space() {
    let mut world = five_segments("delete");
    fill_disk(&mut world);
    assert_eq!(low_watermark(&world.query(1, 0, delete(3))), Some(3));
}

#[test]
fn deleting_records_frees_a_full_disk_before_the_next_retention_check() {
    let mut world = five_segments("delete");
    world.disk.full = true;
    world.produce(1, 0, -1, "rejected");
    world.run();
    let before = segments(&world.disk);
    assert_eq!(low_watermark(&world.query(1, 0, delete(3))), Some(3));
    world.run();
    assert_eq!(segments(&world.disk), before - 3);
}

#[test]
fn compaction_leaves_the_spare_space_to_retention() {
    let mut world = five_segments("compact");
    fill_disk(&mut world);
    world.pass(60_000);
    assert!(world.disk.bytes(SPARE).is_some());
}

#[test]
fn retention_waits_if_the_spare_space_is_gone_too() {
    let mut world = five_segments("delete");
    world.disk.media.unlink(SPARE).expect("a file");
    world.disk.media.sync_dir("").expect("a directory");
    fill_disk_and_shorten_retention(&mut world);
    assert_eq!(segments(&world.disk), 5);
    assert!(world.disk.bytes(FILE).is_some());

    world.disk.full = false;
    world.disk.media.resize(1 << 30);
    save_inventory(&mut world);
    assert_eq!(segments(&world.disk), 2);
    assert!(world.disk.bytes(SPARE).is_some());
}

/// Five compacted segments after a clean shutdown. The third one is missing.
fn without_third_segment() -> (Disk, Cluster) {
    let mut world = five_segments("delete");
    let cluster = &mut world.cluster;
    cluster.config("t", "min.compaction.lag.ms", "1000000000");
    cluster.config("t", "cleanup.policy", "compact");
    let (mut disk, cluster) = end(world, true);
    remove_segment(&mut disk, 2);
    (disk, cluster)
}

#[test]
fn lost_inventory_hides_no_missing_segment() {
    let losses: [fn(&mut Disk); 4] = [
        |disk| disk.media.unlink(FILE).expect("a file"),
        |disk| edit(disk, "", FILE, |it| it[40] ^= 1),
        |disk| {
            edit(disk, "", RECOVERY_POINTS, |it| {
                *it.iter_mut().nth_back(1).expect("a digit") ^= 1
            })
        },
        |disk| {
            [FILE, RECOVERY_POINTS]
                .iter()
                .for_each(|it| disk.media.unlink(it).expect("a file"))
        },
    ];
    for lose in losses {
        let (mut disk, cluster) = without_third_segment();
        lose(&mut disk);
        let mut world = start(disk, cluster, true);
        assert_eq!(world.holes(), [(2, 3)]);
        assert_eq!(world.unserved(5), [2]);
    }
}

#[test]
fn gap_that_kafka_has_left_is_no_loss_even_after_the_inventory_is_lost() {
    let (mut disk, cluster) = without_third_segment();
    disk.put("", RECOVERY_POINTS, b"0\n1\nt 0 5\n");
    let mut world = start(disk, cluster, true);
    for is_clean in [false, true, false] {
        world.pass(120_000);
        assert_eq!(world.holes(), []);
        assert_eq!(world.all(1, 0).len(), 4);
        let (mut disk, cluster) = end(world, is_clean);
        disk.media.unlink(FILE).expect("a file");
        world = start(disk, cluster, is_clean);
    }
}

#[test]
fn gap_is_no_loss_if_an_earlier_release_has_lost_its_inventory() {
    let (mut disk, cluster) = without_third_segment();
    disk.media.unlink(FILE).expect("a file");
    let recovery_points = b"0\n2\n__cluster_metadata 0 1\nt 0 5\n";
    disk.put("", RECOVERY_POINTS, recovery_points);
    let mut world = start(disk, cluster, true);
    assert_eq!(world.holes(), []);
    assert_eq!(world.all(1, 0).len(), 4);
}

#[test]
fn inventory_that_is_lost_with_the_spare_space_hides_no_missing_segment() {
    let (mut disk, cluster) = without_third_segment();
    for name in [FILE, SPARE] {
        disk.media.unlink(name).expect("a file");
    }
    assert_eq!(start(disk, cluster, true).holes(), [(2, 3)]);
}

#[test]
fn compacted_log_that_an_operator_has_moved_ends_at_a_torn_segment() {
    let setting = || Setting {
        second: true,
        ..Setting::seed(1)
    };
    let mut world = World::new(setting());
    let cluster = &mut world.cluster;
    cluster.topic("t", 1, 1);
    cluster.config("t", "internal.segment.bytes", "100");
    cluster.config("t", "min.compaction.lag.ms", "1000000000");
    cluster.config("t", "cleanup.policy", "compact");
    let mut world = world.up();
    for value in ["a", "b", "c", "d", "e"] {
        world.produce(1, 0, -1, value);
        save_inventory(&mut world);
    }
    let (mut disk, cluster) = end(world, false);
    let mut dirs = ["t-0".to_owned(), format!("{SECOND_PATH}/t-0")];
    dirs.sort_by_key(|it| disk.bytes(&format!("{it}/{}", segment(2))).is_none());
    let [from, to] = dirs;
    edit(&mut disk, &from, &segment(2), Vec::clear);
    disk.media.rename(&from, &to).expect("a directory");
    let mut world = World::over(disk.media, cluster, setting()).up();
    world.pass(limits::BACKGROUND_OPEN_DELAY_MS);
    assert_eq!(world.replica().assigned, Offset(2));
}
