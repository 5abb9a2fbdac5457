//! The directories that a node finds after it was down, and that are no longer assigned to it.

use ottla_log::checkpoint::RECOVERY_POINTS;
use ottla_log::inventory::FILE;
use ottla_machine::Offset;
use ottla_shard::limits;

use crate::cluster::Cluster;
use crate::disk::Disk;
use crate::inventory::{edit, end, save_inventory, segment, start};
use crate::world::{Setting, World};

/// The only replica of `t`, with one record, and the metadata from before its last election.
fn stopped(is_clean: bool) -> (Disk, Cluster, Cluster) {
    let mut world = World::new(Setting::seed(1));
    world.cluster.topic("t", 1, 1);
    let earlier = world.cluster.clone();
    world.cluster.elect(1, 0, 1);
    let mut world = world.up();
    world.produce(1, 0, -1, "private");
    save_inventory(&mut world);
    let (disk, cluster) = end(world, is_clean);
    (disk, cluster, earlier)
}

/// The directories that have a segment with that record.
fn copies(world: &World) -> Vec<String> {
    let mut names = world.disk.names("");
    names.retain(|dir| {
        let bytes = world.disk.bytes(&format!("{dir}/{}", segment(0)));
        bytes.is_some_and(|it| it.windows(7).any(|it| it == b"private"))
    });
    names
}

fn is_set_aside(world: &World) -> bool {
    matches!(&copies(world)[..], [name] if name.ends_with("-stray") && world.unused.ends_with(name))
}

fn moved_away() -> (World, Cluster) {
    let (disk, before, _) = stopped(true);
    let mut cluster = before.clone();
    cluster.reassign(1, 0, 2);
    (start(disk, cluster, true), before)
}

#[test]
fn replica_that_is_added_again_starts_empty() {
    let (mut world, _) = moved_away();
    assert!(is_set_aside(&world), "{:?}", world.notes);
    world.cluster.add_this_node(1, 0, &[2]);
    world.follow();
    world.run();
    assert_eq!(world.rounds[0].wanted[0].from, Offset(0));
    assert_eq!(world.holes(), []);
}

#[test]
fn replica_that_is_added_during_the_scan_starts_empty() {
    for seed in 2..40 {
        let (disk, mut cluster, _) = stopped(false);
        cluster.reassign(1, 0, 2);
        let mut world = World::over(disk.media, cluster, Setting::seed(seed));
        world.run();
        world.follow();
        world.settle();
        for _ in 0..world.rng.below(12) {
            world.turn();
        }
        world.cluster.add_this_node(1, 0, &[2]);
        world.follow();
        world.run();
        assert!(is_set_aside(&world), "seed {seed}: {:?}", world.notes);
        assert_eq!(world.rounds[0].wanted[0].from, Offset(0), "seed {seed}");
    }
}

#[test]
fn directory_with_a_later_epoch_than_the_metadata_stays_in_place() {
    let (disk, current, mut rolled_back) = stopped(true);
    rolled_back.reassign(1, 0, 2);
    for cluster in [rolled_back, Cluster::new()] {
        let world = start(Disk::over(disk.media.clone()), cluster, true);
        assert_eq!(copies(&world), ["t-0"]);
        assert!(world.unused.ends_with("/t-0"), "{}", world.unused);
        let (disk, _) = end(world, true);
        let mut world = start(disk, current.clone(), true);
        assert_eq!(world.all(1, 0), [(0, "private".to_owned())]);
    }
}

#[test]
fn eligible_replica_does_not_start_empty_beside_its_records() {
    let (world, restored) = moved_away();
    let (disk, _) = end(world, true);
    let mut world = start(disk, restored, true);
    assert!(world.replica().damaged);
    assert!(world.notes.iter().any(|it| it.1.contains("rename it back")));
    for _ in 0..2 {
        world.pass(86_400_000);
    }
    assert!(is_set_aside(&world));
}

#[test]
fn topic_that_was_deleted_while_the_node_was_down_leaves_no_files() {
    for (is_clean, is_recreated) in [(true, false), (false, false), (true, true), (false, true)] {
        let (disk, mut cluster, _) = stopped(is_clean);
        cluster.delete("t", 1);
        if is_recreated {
            cluster.topic("t", 2, 1);
        }
        let mut world = start(disk, cluster, is_clean);
        assert_eq!((copies(&world), &*world.unused), (vec![], ""));
        assert!(world.stop());
        let names = world.disk.names("");
        assert!(!names.iter().any(|it| it.ends_with("-stray")), "{names:?}");
    }
}

#[test]
fn topic_that_is_merely_absent_keeps_its_files() {
    let (disk, mut cluster, _) = stopped(true);
    cluster.remove(1);
    let mut world = start(disk, cluster, true);
    assert_eq!(copies(&world), ["t-0"]);
    world.cluster.topic("t", 2, 1);
    world.follow();
    world.pass(limits::STRAY_CHECK_MS);
    assert!(is_set_aside(&world));
    // Nor does the deletion of its successor remove them.
    world.cluster.delete("t", 2);
    world.follow();
    world.pass(limits::STRAY_CHECK_MS);
    assert!(is_set_aside(&world));
}

#[test]
fn deletion_of_a_topic_removes_its_stray_directories() {
    for is_running in [true, false] {
        let (mut world, _) = moved_away();
        world.cluster.delete("t", 1);
        if is_running {
            world.follow();
            world.run();
        } else {
            let (disk, cluster) = end(world, false);
            world = start(disk, cluster, false);
        }
        assert_eq!((copies(&world), &*world.unused), (vec![], ""));
    }
}

#[test]
fn records_that_recovery_removes_from_the_only_replica_stay_until_the_topic_is_deleted() {
    let mut world = World::new(Setting::seed(1));
    world.cluster.topic("t", 1, 1);
    let mut world = world.up();
    for value in ["torn", "intact"] {
        world.produce(1, 0, -1, value);
        world.run();
    }
    assert!(world.stop());
    let (mut disk, cluster) = end(world, false);
    for name in [FILE, RECOVERY_POINTS] {
        disk.media.unlink(name).expect("a file");
    }
    edit(&mut disk, "t-0", &segment(0), |it| it[65] ^= 1);
    let mut world = start(disk, cluster, false);
    for _ in 0..3 {
        world.pass(86_400_000);
    }
    assert!(world.unused.ends_with("-stray"), "{:?}", world.notes);
    world.cluster.delete("t", 1);
    world.follow();
    world.run();
    let names = world.disk.names("");
    assert!(!names.iter().any(|it| it.starts_with("t-0")), "{names:?}");
}

#[test]
fn deletion_removes_the_copy_of_a_move_but_not_that_of_an_operator() {
    let (mut disk, mut cluster, _) = stopped(true);
    for name in ["partition.metadata", &segment(0)] {
        let bytes = disk.bytes(&format!("t-0/{name}")).expect("a file");
        disk.put("saved-0", name, &bytes);
        disk.put("t-0.0123-future", name, &bytes);
    }
    cluster.delete("t", 1);
    assert_eq!(copies(&start(disk, cluster, true)), ["saved-0"]);
}

#[test]
fn deletion_keeps_a_stray_directory_that_is_named_after_the_successor_of_its_topic() {
    let (mut disk, mut cluster, _) = stopped(true);
    // Release 0.4.0 gave this name to the directory of an earlier topic `t`.
    let earlier = format!("t-0.{}-stray", "01".repeat(16));
    let bytes = disk.bytes(&format!("t-0/{}", segment(0))).expect("a file");
    disk.put(&earlier, &segment(0), &bytes);
    cluster.delete("t", 1);
    let mut world = start(disk, cluster, true);
    world.pass(limits::STRAY_CHECK_MS);
    assert_eq!(copies(&world), [earlier]);
}
