//! A tiered log deletes a segment with a hole once the object store has its records. It must not
//! forget the producers of that hole.

use ottla_machine::{Bucket, Offset};
use ottla_media::Media;
use ottla_metadata::config::STORE_ID;
use ottla_record::{BuilderSettings, Compression};
use ottla_shard::limits::RETENTION_BACKOFF_MS;

use crate::cluster::{Cluster, topic_id};
use crate::corruption::Replica;
use crate::disk::Disk;
use crate::inventory::{edit, end, flip_last_bit, remove_segment, save_inventory, segment};
use crate::world::{Setting, World, at, batch};

/// The producer and the sequence of each batch. Each batch has its own segment.
const BATCHES: [(i64, i32); 6] = [(7, 0), (7, 1), (8, 0), (9, 0), (8, 1), (6, 0)];
/// The offsets of the corrupt batches.
const HOLES: [i64; 2] = [1, 3];

fn started(media: Media, cluster: Cluster, bucket: Bucket, seed: u64) -> World {
    let mut setting = Setting::seed(seed);
    (setting.broker).insert("remote.log.storage.system.enable".into(), "true".into());
    let mut world = World::over(media, cluster, setting);
    world.bucket = bucket;
    world.run();
    world.follow();
    world
}

/// Sends the batch that belongs at `offset`, and returns the offset in the response.
fn send(world: &mut World, offset: i64) -> i64 {
    let (producer_id, base_sequence) = BATCHES[offset as usize];
    let settings = BuilderSettings {
        producer_id,
        producer_epoch: 0,
        base_sequence,
        ..BuilderSettings::default()
    };
    let records = batch(&["value"], Compression::None, settings, world.now.wall.0);
    let ticket = world.send(1, 0, -1, "value", records);
    world.run();
    let result = world.produce_result(ticket).expect("a response");
    result.expect("the batch is accepted")
}

/// Passes less time than there is between two periodic checks of the tier or of retention.
fn settle_tier(world: &mut World) {
    for _ in 0..20 {
        world.pass(RETENTION_BACKOFF_MS);
    }
}

/// A crashed leader that has uploaded its sealed segments, and has lost its producer snapshots. Its
/// recovery therefore skips the holes.
fn corrupted(replicas: &[i32]) -> (Media, Cluster, Bucket) {
    let (mut disk, cluster, bucket) = uploaded(replicas);
    for offset in HOLES {
        edit(&mut disk, "t-0", &segment(offset), |it| flip_last_bit(it));
    }
    (disk.media, cluster, bucket)
}

/// The same without holes.
fn uploaded(replicas: &[i32]) -> (Disk, Cluster, Bucket) {
    let mut cluster = Cluster::new();
    cluster.broker(2, "a");
    cluster.topic_on("t", 1, 1, replicas, &[1]);
    cluster.config("t", "internal.segment.bytes", "100");
    cluster.config("t", "min.insync.replicas", "1");
    cluster.config("t", "remote.storage.enable", "true");
    let id = topic_id(0x5d).to_string();
    cluster.broker_config(STORE_ID, &id);
    let mut bucket = Bucket::default();
    bucket.objects.insert("cluster/store-id".into(), id.into());
    let mut world = started(Media::new(1 << 30), cluster, bucket, 1);
    world.run();
    for offset in 0..BATCHES.len() as i64 {
        assert_eq!(send(&mut world, offset), offset);
    }
    world.pass(30_000);
    settle_tier(&mut world);
    let indexes = world.bucket.below("").filter(|it| it.ends_with("/index"));
    assert_eq!(indexes.count(), BATCHES.len() - 1, "{:?}", world.notes);
    save_inventory(&mut world);
    let bucket = world.bucket.clone();
    let (mut disk, cluster) = end(world, false);
    for name in disk.names("t-0") {
        if name.ends_with(".snapshot") {
            disk.media.unlink(&format!("t-0/{name}")).expect("a file");
        }
    }
    (disk, cluster, bucket)
}

/// The last offset of each producer, once the holes are deleted.
fn last_offsets(world: &mut World) -> Vec<(i64, i64)> {
    settle_tier(world);
    assert_eq!(world.holes(), [], "{:?}", world.notes);
    let replica = world.replica();
    let log = replica.replica().expect("a log").log();
    assert!(Offset(4) <= log.local_start());
    assert!(!log.has_unreplayed_holes(), "{:?}", world.notes);
    let entries = log.producer_entries();
    entries.map(|it| (it.id, it.last_offset)).collect()
}

const LAST_OFFSETS: [(i64, i64); 4] = [(6, 5), (7, 1), (8, 4), (9, 3)];

#[test]
fn leader_detects_retries_of_batches_in_offloaded_holes() {
    let (media, cluster, bucket) = corrupted(&[1]);
    let mut world = started(media, cluster, bucket, 1);
    assert_eq!(last_offsets(&mut world), LAST_OFFSETS);
    for offset in 0..BATCHES.len() as i64 {
        assert_eq!(send(&mut world, offset), offset);
    }
}

#[test]
fn follower_keeps_the_producers_of_offloaded_holes() {
    let (media, mut cluster, bucket) = corrupted(&[1, 2]);
    cluster.isr(1, 0, &[1, 2]);
    cluster.elect(1, 0, 2);
    // No other replica can fill the holes, and no repair waits for a response.
    cluster.fence(2);
    cluster.config("t", "local.retention.bytes", "0");
    let mut world = started(media, cluster, bucket, 1);
    world.run();
    world.pass(300_000);
    assert_eq!(last_offsets(&mut world), LAST_OFFSETS);
}

#[test]
fn producers_of_offloaded_holes_survive_a_power_loss_at_any_moment() {
    let (media, mut cluster, bucket) = corrupted(&[1]);
    // Retention also wants the segments after the holes.
    cluster.config("t", "local.retention.bytes", "100");
    for turns in (0..).step_by(3) {
        let mut world = started(media.clone(), cluster.clone(), bucket.clone(), 2 + turns);
        let mut is_done = false;
        for _ in 0..turns {
            if !world.turn() && world.is_idle() {
                is_done = !world.disk.names("t-0").contains(&segment(3));
                world.now = at(world.now.wall.0 + RETENTION_BACKOFF_MS);
            }
        }
        let bucket = world.bucket.clone();
        let (media, cluster) = world.power_loss();
        let mut world = started(media, cluster, bucket, 1);
        assert_eq!(
            last_offsets(&mut world),
            LAST_OFFSETS,
            "after {turns} turns"
        );
        if is_done {
            break;
        }
        assert!(turns < 2_000, "the holes are never deleted");
    }
}

#[test]
fn lost_end_that_no_replica_has_is_a_hole_only_beyond_the_store() {
    let (mut disk, mut cluster, bucket) = uploaded(&[1, 2]);
    (3..6).for_each(|base| remove_segment(&mut disk, base));
    cluster.elect(1, 0, 1);
    let mut world = started(disk.media, cluster, bucket, 1);
    world.run();
    world.serve(5, &[(2, &Replica::new())]);
    assert!(world.leads(), "{:?}", world.notes);
    assert_eq!(world.holes(), [(5, 6)]);
    let replica = world.replica();
    let log = replica.replica().expect("a log").log();
    assert!(log.is_remote(Offset(0)) && log.is_remote(Offset(4)));
}
