//! With a thousand partitions, a settle visits only those that have changed.

use std::collections::BTreeSet;

use ottla_log::inventory::{FILE, InventoryFile};
use ottla_machine::{Offset, limits};
use ottla_media::{Fate, Media};

use crate::cluster::Cluster;
use crate::disk::Disk;
use crate::inventory::save_inventory;
use crate::world::{Setting, World, at, recovery_points};

const PARTITIONS: i32 = 1000;

#[test]
fn settle_visits_only_dirty_partitions_within_its_budget() {
    let mut cluster = Cluster::new();
    cluster.topic("many", 1, PARTITIONS);
    // `World` checks the work budget after every step and settle.
    let mut world = World::over(Media::new(1 << 30), cluster, Setting::default());
    world.every = 500;
    let mut world = world.up();
    for index in 0..PARTITIONS {
        world.produce(1, index, -1, &format!("one of many {index}"));
    }
    world.run();
    assert!(world.visited > 0 && world.visited <= limits::STEP_PARTITIONS as u64);
    assert!(
        world
            .sent
            .values()
            .all(|sent| matches!(sent.answer, Some(Ok(_))))
    );
    world.pass(60_000);
    world.pass(60_000);
    world.visited = 0;
    world.produce(1, 500, -1, "only here");
    world.run();
    assert_eq!(world.visited, 1, "no other partition is visited");
    world.visited = 0;
    world.pass(1000);
    assert_eq!(world.visited, 1, "the inventory records that partition");
    world.visited = 0;
    world.pass(1000);
    assert_eq!(world.visited, 0, "an idle shard does no work");
    // A checkpoint visits only the partitions that changed since the last one.
    world.pass(60_000);
    assert!(world.visited <= 2, "{}", world.visited);
    assert!(world.stop());
    let points = recovery_points(&world.disk).expect("it is written");
    assert_eq!(points.len(), 1000);
}

#[test]
fn requested_log_is_opened_first() {
    let mut cluster = Cluster::new();
    cluster.topic("many", 1, PARTITIONS);
    let mut world = World::over(Media::new(1 << 30), cluster, Setting::default());
    world.every = 500;
    let mut world = world.up();
    for index in 0..PARTITIONS {
        world.produce(1, index, 1, &format!("one of many {index}"));
    }
    world.run();
    let (media, cluster) = world.killed();
    let mut world = World::over(media, cluster, Setting::default());
    world.every = 500;
    world.run();
    world.follow();
    // All replicas are queued, and none can open yet.
    for _ in 0..40 {
        world.settle();
    }
    let ticket = world.produce(1, PARTITIONS - 1, 1, "the last one first");
    let turns_until = |world: &mut World, done: &dyn Fn(&World) -> bool| {
        (0..100_000).find(|_| {
            world.turn();
            done(world)
        })
    };
    let first = turns_until(&mut world, &|world| world.produce_result(ticket).is_some());
    assert_eq!(world.produce_result(ticket), Some(Ok(1)));
    let read = world.read(crate::world::read_at(1, PARTITIONS - 2, 0));
    let all = turns_until(&mut world, &World::is_idle);
    assert!(world.answers.contains_key(&read));
    assert!(
        first.map(|turns| turns * 5) < all,
        "{first:?} turns for one, {all:?} more for the others"
    );
}

#[test]
fn background_opening_is_delayed_after_a_clean_shutdown() {
    let mut cluster = Cluster::new();
    cluster.topic("many", 1, 50);
    let mut world = World::over(Media::new(1 << 30), cluster, Setting::default()).up();
    for index in 0..50 {
        world.produce(1, index, 1, &format!("one of many {index}"));
    }
    world.run();
    assert!(world.stop());
    let (media, cluster) = world.killed();
    let mut world = World::over(media, cluster, Setting::clean(2)).up();
    let open = |world: &World| world.shard.logs().filter(|log| log.is_open()).count();
    assert_eq!(open(&world), 0, "no log was requested");
    let ticket = world.produce(1, 7, -1, "the first one");
    world.run();
    assert_eq!(world.produce_result(ticket), Some(Ok(1)));
    assert_eq!(open(&world), 1);
    world.pass(1000);
    assert_eq!(open(&world), 50);
    assert_eq!(world.all(1, 49), [(0, "one of many 49".to_owned())]);
}

#[test]
fn inventory_is_saved_although_offsets_change_faster_than_they_are_collected() {
    let busy = 3 * limits::STEP_PARTITIONS as i32 / 8;
    let mut cluster = Cluster::new();
    cluster.topic("many", 1, busy);
    let mut world = World::over(Media::new(1 << 30), cluster, Setting::default());
    world.every = 500;
    let mut world = world.up();
    let mut versions = BTreeSet::new();
    for round in 0..60 {
        for index in 0..busy {
            world.produce(1, index, -1, &format!("{round} of {index}"));
        }
        while world.happen() {}
        world.now = at(world.now.wall.0 + 100);
        world.settle();
        versions.extend(world.disk.bytes(FILE));
    }
    assert!(versions.len() > 2, "{} versions", versions.len());
}

/// A shard whose inventory lists a record in each of these partitions.
fn listed(partitions: i32) -> World {
    let mut cluster = Cluster::new();
    cluster.topic("many", 1, partitions);
    let mut world = World::over(Media::new(1 << 30), cluster, Setting::default());
    world.every = 500;
    let mut world = world.up();
    for index in 0..partitions {
        world.produce(1, index, -1, "first");
    }
    world.run();
    // A checkpoint replaces the file.
    world.pass(60_000);
    world
}

fn listed_end(disk: &Disk, index: i32) -> Offset {
    let file = InventoryFile::parse(&disk.bytes(FILE).expect("it is saved"));
    let entries = file.expect("it is valid").entries;
    entries[&("many".to_owned(), index)].log.end
}

#[test]
fn save_of_the_inventory_writes_only_the_entries_that_have_changed() {
    let bytes_per_save = |partitions| {
        let mut world = listed(partitions);
        world.inventory_bytes = 0;
        for index in 0..40 {
            world.produce(1, index, -1, "second");
            save_inventory(&mut world);
            assert_eq!(listed_end(&world.disk, index), Offset(2));
        }
        world.inventory_bytes / 40
    };
    let bytes = bytes_per_save(60);
    assert!(bytes < 200, "{bytes}");
    assert_eq!(bytes_per_save(240), bytes);
}

#[test]
fn appends_at_most_double_the_inventory() {
    let mut world = listed(40);
    let size = |world: &World| world.disk.bytes(FILE).expect("it is saved").len();
    let replaced = size(&world);
    world.inventory_bytes = 0;
    for _ in 0..100 {
        world.produce(1, 0, -1, "more");
        save_inventory(&mut world);
        assert!(size(&world) <= 2 * replaced);
    }
    assert!(world.inventory_bytes < 100 * 400);
}

#[test]
fn power_loss_during_an_append_leaves_one_version_of_the_inventory() {
    let mut world = listed(40);
    world.produce(1, 7, -1, "second");
    world.run();
    world.now = at(world.now.wall.0 + ottla_shard::limits::INVENTORY_DELAY_MS);
    world.settle();
    let mut ends = BTreeSet::new();
    while !world.is_idle() {
        world.happen();
        world.settle();
        for _ in 0..8 {
            let disk = Disk::over(world.disk.media.clone()).cut(&mut world.rng);
            ends.insert(listed_end(&disk, 7));
        }
    }
    assert_eq!(ends, BTreeSet::from([Offset(1), Offset(2)]));
    world.disk.media.power_cut(|_| Fate::Old);
    assert_eq!(listed_end(&world.disk, 7), Offset(2));
}

#[test]
fn inventory_that_another_program_has_changed_is_replaced() {
    for is_removed in [true, false] {
        let mut world = listed(40);
        match is_removed {
            true => world.disk.media.unlink(FILE).expect("a file"),
            false => world.disk.put("", FILE, b"junk"),
        }
        world.produce(1, 7, -1, "second");
        save_inventory(&mut world);
        assert_eq!(listed_end(&world.disk, 7), Offset(2));
    }
}
