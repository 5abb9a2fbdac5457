//! The broker epoch that a cluster node with several log directories claims when it starts again.

use super::directories::{NAMES, several};
use super::*;
use crate::log_dirs::boot::BootProgress;

const FILE: &str = clean_shutdown::DURABLE_EPOCH_FILE;

fn in_cluster(media: Media, seed: u64, names: &[&str]) -> World {
    let mut start = several(seed, names);
    start.quorum.open = true;
    let mut world = World::unstarted(media, seed);
    // `start` takes the disk's root for a single directory.
    world.disk.mount(Dir(1), names[0]);
    world.start(start);
    world
}

/// A serving node with three directories, and its broker epoch.
fn serving(media: Media, seed: u64) -> (World, i64) {
    let mut world = in_cluster(media, seed, &NAMES).up();
    world.quiet();
    let epoch = world.broker.metadata_node_mut().broker_epoch();
    (world, epoch)
}

/// Runs only the boot, and returns the epoch for the registration.
fn boot(world: &mut World) -> Option<i64> {
    loop {
        world.settle();
        let NodeState::Booting(boot) = &mut world.broker.state else {
            panic!("{:?}", world.told)
        };
        let Some((op, result)) = world.underway.happen(&mut world.disk, Some(&mut world.rng))
        else {
            continue;
        };
        match boot.on_done(world.now, op.seq, result, &mut world.fx) {
            BootProgress::Pending => {}
            BootProgress::Ready(booted) => return booted.stopped_epoch,
            other => panic!("{other:?}"),
        }
    }
}

/// The epoch that the node claims after a power loss. A second boot must come to the same result.
fn claimed(disk: &Disk, names: &[&str]) -> Option<i64> {
    let mut first = in_cluster(disk.media.durable_image(), 7, names);
    let epoch = boot(&mut first);
    let mut second = in_cluster(first.disk.media.durable_image(), 8, names);
    assert_eq!(boot(&mut second), epoch);
    epoch
}

#[test]
fn crashed_node_claims_its_epoch_if_all_directories_return() {
    let (world, epoch) = serving(empty(), 1);
    assert_eq!(claimed(&world.disk, &NAMES), Some(epoch));
    assert_eq!(claimed(&world.disk, &["a", "c", "b"]), Some(epoch));
}

#[test]
fn crashed_node_claims_nothing_with_other_directories() {
    let (world, _) = serving(empty(), 1);
    for names in [
        &["a"][..],
        &["a", "c"],
        &["a", "new", "c"],
        &["a", "b", "c", "new"],
    ] {
        assert_eq!(claimed(&world.disk, names), None, "{names:?}");
    }
}

#[test]
fn crashed_node_claims_nothing_if_a_directory_fails_at_startup() {
    let (world, _) = serving(empty(), 1);
    let mut next = in_cluster(world.disk.media.durable_image(), 2, &NAMES);
    next.disk.broken = Some("b".to_owned());
    assert_eq!(boot(&mut next), None);
}

#[test]
fn node_claims_nothing_if_one_directory_is_from_an_earlier_epoch() {
    let (earlier, _) = serving(empty(), 1);
    let (world, epoch) = serving(earlier.disk.media.durable_image(), 2);
    assert_eq!(claimed(&world.disk, &NAMES), Some(epoch));
    for name in NAMES {
        let old = earlier.disk.bytes(&format!("{name}/{FILE}"));
        for bytes in [old.expect("each directory has the file"), "corrupt".into()] {
            let mut disk = world.disk.clone();
            disk.put(name, FILE, &bytes);
            assert_eq!(claimed(&disk, &NAMES), None, "{name}");
        }
    }
}

#[test]
fn node_claims_nothing_if_one_directory_is_older_than_the_clean_shutdown() {
    let (mut world, epoch) = serving(empty(), 1);
    assert_eq!(world.stop(), stopped(true));
    assert_eq!(claimed(&world.disk, &NAMES), Some(epoch));
    let media = &mut world.disk.media;
    media.unlink(&format!("b/{MARKER}")).expect("a file");
    media.sync_dir("b").expect("a directory");
    assert_eq!(claimed(&world.disk, &NAMES), None);
}

#[test]
fn directory_that_failed_before_the_crash_no_longer_counts() {
    let (mut world, epoch) = serving(empty(), 1);
    world.create_topic(6);
    world.produce_to_all();
    world.disk.broken = Some("b".to_owned());
    world.produce_to_all();
    world.quiet();
    assert_eq!(claimed(&world.disk, &["a", "c"]), Some(epoch));
    assert_eq!(claimed(&world.disk, &NAMES), None);
}

#[test]
fn blocked_write_stalls_only_its_own_directory() {
    let mut world = in_cluster(empty(), 1, &NAMES);
    let dir_of = |world: &World, op: Op| world.broker.durable_epoch.dir_of(op);
    let second = Op {
        owner: super::super::durable_epoch::OWNER,
        seq: Rewrite::SEQS,
    };
    while dir_of(&world, second).is_none() {
        world.turn();
    }
    // The disk completes nothing from here on, and only this operation has begun.
    world.broker.stalls = StallDetector::new(100);
    world
        .broker
        .stalls
        .on_issued(second, &DiskOp::SyncDir(Dir(2)));
    for _ in 0..20 {
        world.now.mono = world.now.mono.after_ms(10);
        world.broker.check_stalls(world.now, &mut world.fx);
    }
    assert_eq!(Vec::from_iter(world.broker.stalls.stalled()), [Dir(2)]);
}

#[test]
fn epoch_survives_a_power_loss_during_shutdown_or_boot() {
    let (mut world, epoch) = serving(empty(), 1);
    world.moments = Some(Vec::new());
    assert_eq!(world.stop(), stopped(true));
    let mut next = in_cluster(world.disk.media.durable_image(), 2, &NAMES);
    next.moments = world.moments.take();
    while matches!(next.broker.state, NodeState::Booting(_)) {
        next.happen();
    }
    let mut rng = rng(1);
    for (at, (media, _)) in next.moments.into_iter().flatten().enumerate() {
        let disk = Disk::over(cut(&media, at as u64 % 2, &mut rng));
        assert_eq!(claimed(&disk, &NAMES), Some(epoch), "moment {at}");
    }
}
