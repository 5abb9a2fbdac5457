//! The lifecycle of a replica: deletion, recreation, orphan directories, config changes and
//! retention.

use ottla_machine::{Fault, Level};
use ottla_media::Media;
use ottla_protocol::{ErrorCode, Uuid};
use ottla_shard::{Answer, limits};

use crate::cluster::Cluster;
use crate::disk::Disk;
use crate::world::{Setting, World, list, partition, read_at};

#[test]
fn topic_deletion_fails_waiters_and_removes_the_directory() {
    for seed in 1..20 {
        let mut world = World::new(Setting::seed(seed));
        world.cluster.topic("t", 1, 3);
        let mut world = world.up();
        for index in 0..3 {
            world.produce(1, index, -1, &format!("soon gone {index}"));
        }
        world.run();
        let waiting = world.produce(1, 0, -1, "waits");
        for _ in 0..world.rng.below(4) {
            world.turn();
        }
        world.cluster.remove(1);
        world.follow();
        world.run();
        let told = world
            .produce_result(waiting)
            .expect("the request has a response");
        assert!(
            matches!(
                told,
                Ok(3) | Ok(1) | Err(ErrorCode::UnknownTopicOrPartition)
            ),
            "seed {seed}: {told:?}"
        );
        assert_eq!(
            world.answer_read(read_at(1, 0, 0)).err(),
            Some(ErrorCode::UnknownTopicId)
        );
        let left = world.disk.names("");
        assert!(
            !left.iter().any(|name| name.starts_with("t-")),
            "seed {seed}: {left:?}"
        );
        assert!(world.stop(), "seed {seed}");
    }
}

#[test]
fn recreated_topic_inherits_nothing() {
    for seed in 1..40 {
        let mut world = World::new(Setting::seed(seed));
        world.cluster.topic("t", 1, 2);
        let mut world = world.up();
        for index in 0..2 {
            for n in 0..5 {
                world.produce(1, index, -1, &format!("first life {index} {n}"));
            }
        }
        world.run();
        world.pass(60_000); // its offsets are checkpointed
        let mut id = 1;
        for round in 0..3 {
            world.cluster.remove(id);
            if world.rng.below(2) == 0 {
                world.follow();
                world.turn();
            }
            id += 1;
            world.cluster.topic("t", id, 2);
            world.follow();
            let ticket = world.produce(id, 0, -1, &format!("another life {round}"));
            for _ in 0..world.rng.below(30) {
                world.turn();
            }
            if round == 2 {
                world.run();
                let told = world.produce_result(ticket);
                assert_eq!(
                    told,
                    Some(Ok(0)),
                    "seed {seed}: {:?} {:?}",
                    world.notes,
                    world.offline
                );
            }
        }
        assert_eq!(
            world.all(id, 0),
            [(0, "another life 2".to_owned())],
            "seed {seed}"
        );
        assert_eq!(world.all(id, 1), [], "seed {seed}");
        assert_eq!(
            world.answer_read(read_at(1, 0, 0)).err(),
            Some(ErrorCode::UnknownTopicId)
        );
        // Nor does it take its predecessor's offsets from a checkpoint.
        let (media, cluster) = world.killed();
        let mut world = World::over(media, cluster, Setting::seed(seed + 100)).up();
        assert_eq!(
            world.all(id, 0),
            [(0, "another life 2".to_owned())],
            "seed {seed}"
        );
        assert!(world.stop());
        let left = world.disk.names("");
        let alone = left.iter().filter(|name| name.starts_with("t-0")).count();
        assert_eq!(alone, 1, "seed {seed}: {left:?}");
    }
}

/// The first topic leaves a log start offset and a recovery point in the checkpoints. The second
/// starts at 0 in its own segments.
#[test]
fn restart_between_deletion_and_recreation_keeps_topics_apart() {
    for seed in 1..60 {
        let mut world = World::new(Setting::seed(seed));
        world.cluster.topic("t", 1, 1);
        world.cluster.config("t", "internal.segment.bytes", "100");
        world.cluster.config("t", "retention.ms", "1000");
        let mut world = world.up();
        for n in 0..8 {
            world.produce(1, 0, -1, &format!("first life {n}"));
            world.run();
        }
        world.pass(300_000);
        world.pass(60_000);
        let start = world
            .disk
            .bytes("log-start-offset-checkpoint")
            .expect("it is written");
        assert!(start.starts_with(b"0\n1\nt 0 "), "{start:?}");
        world.cluster.remove(1);
        world.cluster.topic("t", 2, 1);
        world.cluster.config("t", "internal.segment.bytes", "100");
        world.follow();
        for n in 0..5 {
            world.produce(2, 0, -1, &format!("second life {n}"));
            for _ in 0..world.rng.below(40) {
                world.turn();
            }
        }
        let sent: Vec<_> = world.sent.values().cloned().collect();
        let (media, cluster) = if seed % 2 == 0 {
            world.power_loss()
        } else {
            world.killed()
        };
        let mut world = World::over(media, cluster, Setting::seed(seed + 1000)).up();
        let all = world.all(2, 0);
        for (at, (offset, value)) in all.iter().enumerate() {
            let expected = format!("second life {at}");
            assert_eq!((*offset, value), (at as i64, &expected), "seed {seed}");
        }
        for sent in sent.iter().filter(|sent| sent.partition.topic_id.0[0] == 2) {
            if let Some(Ok(appended)) = sent.answer {
                assert!(
                    all.len() as i64 > appended.base_offset.0,
                    "seed {seed}: {sent:?}"
                );
            }
        }
    }
}

#[test]
fn orphan_directories_are_left_in_place() {
    let mut world = World::over(Media::new(1 << 30), Cluster::new(), Setting::default());
    let batch = crate::world::batch(
        &["a stranger's"],
        ottla_record::Compression::None,
        Default::default(),
        5,
    );
    world.disk.put("gone-0", "00000000000000000000.log", &batch);
    world.disk.put("t-0", "00000000000000000000.log", &batch);
    world.disk.put(
        "t-0",
        "partition.metadata",
        b"version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAZZ",
    );
    world.disk.put("lost+found", "x", b"x");
    world.disk.put("old-3.0123-stray", "x", b"x");
    world.disk.put("old-3.0123-delete", "x", b"x");
    world.cluster.topic("t", 1, 1);
    let mut world = world.up();
    let ticket = world.produce(1, 0, -1, "our own");
    world.run();
    assert_eq!(world.produce_result(ticket), Some(Ok(0)));
    let names = world.disk.names("");
    let stray: Vec<_> = names
        .iter()
        .filter(|name| name.starts_with("t-0."))
        .collect();
    assert!(
        matches!(&stray[..], [stray] if stray.ends_with("-stray")),
        "{names:?}"
    );
    let moved = world
        .disk
        .bytes(&format!("{}/00000000000000000000.log", stray[0]));
    assert_eq!(
        moved.as_deref(),
        Some(&batch[..]),
        "unknown records are unchanged"
    );
    for kept in ["gone-0", "lost+found", "old-3.0123-stray", "t-0"] {
        assert!(names.contains(&kept.to_owned()), "{kept}: {names:?}");
    }
    assert!(
        !names.contains(&"old-3.0123-delete".to_owned()),
        "its deletion is committed"
    );
    assert!(
        world
            .notes
            .iter()
            .any(|(_, text)| text.contains("lost+found"))
    );
    let strays = world.notes.iter().map(|(_, text)| text);
    let strays: Vec<_> = strays
        .filter(|text| text.contains("1 of the partition directories"))
        .collect();
    assert!(
        matches!(&strays[..], [text] if text.contains("gone-0")),
        "{strays:?}"
    );
}

#[test]
fn replica_in_a_missing_log_directory_is_not_recreated_empty() {
    let mut cluster = Cluster::new();
    cluster.topic("t", 1, 3);
    let mut world = World::over(Media::new(1 << 30), cluster, Setting::default()).up();
    let ticket = world.produce(1, 1, -1, "moved here");
    world.run();
    assert_eq!(world.produce_result(ticket), Some(Ok(0)));
    let (media, mut cluster) = world.killed();
    cluster.topic("u", 2, 2);
    for (id, index) in [(1, 1), (2, 1)] {
        cluster.place(id, index, Uuid([200; 16]));
    }
    let mut world = World::over(media, cluster, Setting::default()).up();
    let ends = [
        (1, 1, Ok(1)),
        (2, 0, Ok(0)),
        (2, 1, Err(ErrorCode::KafkaStorageError)),
    ];
    for (id, index, expected) in ends {
        let ticket = world.produce(id, index, -1, "more");
        world.run();
        assert_eq!(world.produce_result(ticket), Some(expected), "{id}-{index}");
    }
    assert!(world.disk.names("u-1").is_empty(), "nothing is made");
    assert_eq!(world.moved(), [partition(1, 1)]);
    let mut notes = world.notes.iter();
    assert!(
        notes.any(|(_, text)| text.starts_with("1 of the partitions") && text.contains("(u-1)"))
    );
}

#[test]
fn moved_directory_is_recovered_despite_a_clean_shutdown() {
    let mut cluster = Cluster::new();
    cluster.topic("t", 1, 1);
    let mut world = World::over(Media::new(1 << 30), cluster, Setting::default()).up();
    let ticket = world.produce(1, 0, -1, "durable");
    world.run();
    assert_eq!(world.produce_result(ticket), Some(Ok(0)));
    assert!(world.stop());
    let log = "t-0/00000000000000000000.log";
    let mut torn = world.disk.bytes(log).expect("there").to_vec();
    torn.extend_from_within(..70);
    let (media, mut cluster) = world.killed();
    cluster.place(1, 0, Uuid([200; 16]));
    let mut world = World::over(media, cluster, Setting::clean(1));
    world.disk.put("t-0", "00000000000000000000.log", &torn);
    world
        .disk
        .put("", "recovery-point-offset-checkpoint", b"0\n0\n");
    let mut world = world.up();
    let ticket = world.produce(1, 0, -1, "more");
    world.run();
    assert_eq!(world.produce_result(ticket), Some(Ok(1)));
}

#[test]
fn directory_created_just_before_a_crash_is_reused() {
    let mut cluster = Cluster::new();
    cluster.topic("t", 1, 1);
    let mut world = World::over(Media::new(1 << 30), cluster, Setting::default());
    world.disk.put("t-0", "partition.metadata.tmp", b"vers");
    let mut world = world.up();
    world.produce(1, 0, -1, "first");
    world.run();
    assert_eq!(world.all(1, 0).len(), 1);
    let names = world.disk.names("");
    assert!(
        !names.iter().any(|name| name.ends_with("-stray")),
        "{names:?}"
    );
    assert!(
        world
            .disk
            .names("t-0")
            .contains(&"partition.metadata".to_owned())
    );
}

#[test]
fn retention_deletes_old_segments_except_in_compact_only_topics() {
    let mut world = World::new(Setting::default());
    for (name, id, policy) in [
        ("deleted", 1, "delete"),
        ("compacted", 2, "compact"),
        ("both", 3, "compact,delete"),
    ] {
        world.cluster.topic(name, id, 1);
        world.cluster.config(name, "cleanup.policy", policy);
        // Nor compacted here, however dirty.
        world.cluster.config(name, "min.cleanable.dirty.ratio", "1");
        world.cluster.config(name, "retention.ms", "10000");
        world.cluster.config(name, "internal.segment.bytes", "300");
    }
    let mut world = world.up();
    for n in 0..12 {
        for id in 1..4 {
            world.produce(id, 0, -1, &format!("aging-{n:02}"));
        }
        world.run();
    }
    let earliest = |world: &mut World, id| match world.query(id, 0, list(-2)) {
        Answer::Offset { offset, .. } => offset.0,
        other => panic!("{other:?}"),
    };
    world.pass(300_000);
    world.pass(300_000);
    assert!(earliest(&mut world, 1) > 0);
    assert_eq!(earliest(&mut world, 2), 0);
    assert!(earliest(&mut world, 3) > 0);
    assert_eq!(world.all(2, 0).len(), 12);
    // The log start offset and the remaining records survive.
    let before = earliest(&mut world, 1);
    assert!(world.stop());
    let (media, cluster) = world.killed();
    let mut world = World::over(media, cluster, Setting::clean(1)).up();
    assert_eq!(earliest(&mut world, 1), before);
    let ticket = world.produce(1, 0, -1, "goes on");
    world.run();
    assert_eq!(world.produce_result(ticket), Some(Ok(12)));
}

#[test]
fn config_change_applies_to_the_next_append() {
    let mut world = World::new(Setting::default());
    world.cluster.topic("t", 1, 1);
    let mut world = world.up();
    let large = "large".repeat(100);
    let ticket = world.produce(1, 0, -1, &large);
    world.cluster.config("t", "max.message.bytes", "200");
    world.follow();
    let refused = world.produce(1, 0, -1, &large);
    world.run();
    assert_eq!(world.produce_result(ticket), Some(Ok(0)));
    assert_eq!(
        world.produce_result(refused),
        Some(Err(ErrorCode::MessageTooLarge))
    );
}

#[test]
fn checkpoint_that_blocks_a_name_is_retried_after_a_second() {
    let mut world = World::new(Setting::default());
    world.cluster.topic("t", 1, 1);
    let mut world = world.up();
    world.produce(1, 0, -1, "first");
    world.run();
    world.pass(60_000);
    world.cluster.remove(1);
    world.cluster.topic("t", 2, 1);
    world.disk.write_fails = Some((0, Fault::Full));
    world.follow();
    world.run();
    assert_eq!(world.disk.write_fails, None, "the checkpoint had no room");
    let ticket = world.produce(2, 0, -1, "second");
    world.run();
    assert_eq!(world.produce_result(ticket), None);
    world.pass(1_000);
    assert_eq!(world.produce_result(ticket), Some(Ok(0)));
}

#[test]
fn full_disk_is_logged_when_it_fills_and_recovers() {
    let mut world = World::new(Setting::default());
    world.cluster.topic("t", 1, 1);
    let mut world = world.up();
    world.produce(1, 0, -1, "first");
    world.run();
    for _ in 0..3 {
        world.disk.write_fails = Some((0, Fault::Full));
        let refused = world.produce(1, 0, -1, "no room");
        world.run();
        let answer = world.produce_result(refused);
        assert_eq!(answer, Some(Err(ErrorCode::KafkaStorageError)));
        assert!(world.shard.is_full());
    }
    world.pass(limits::DISK_SPACE_CHECK_MS);
    assert!(!world.shard.is_full());
    let told = world
        .notes
        .iter()
        .filter(|(level, _)| *level == Level::Warn);
    let told: Vec<&str> = told.map(|(_, text)| text.as_str()).collect();
    assert!(
        told.len() == 2
            && told[0].starts_with("the disk is full")
            && told[1].contains("space again"),
        "{told:?}"
    );
}

/// The state after a clean shutdown, with a record in each of the first two partitions.
fn left_cleanly(partitions: i32) -> (Media, Cluster) {
    let mut world = World::new(Setting::default());
    world.cluster.topic("t", 1, partitions);
    let mut world = world.up();
    for index in 0..2 {
        world.produce(1, index, -1, "durable");
    }
    world.run();
    assert!(world.stop());
    world.killed()
}

/// The corrupt bytes are unchanged until the topic is deleted, and their offset is not reused.
#[test]
fn log_with_a_corrupt_last_batch_continues_after_the_hole() {
    let (media, cluster) = left_cleanly(2);
    let mut disk = Disk::over(media);
    let path = "t-0/00000000000000000000.log";
    let mut bytes = disk.bytes(path).expect("there").to_vec();
    let last = bytes.len() - 1;
    bytes[last] ^= 1;
    disk.put("t-0", "00000000000000000000.log", &bytes);
    let mut media = disk.media;
    for (next, clean) in (1..).zip([true, true, false]) {
        let setting = Setting {
            clean,
            ..Setting::default()
        };
        let mut world = World::over(media, cluster.clone(), setting).up();
        assert_eq!(world.offline, Vec::<String>::new());
        let refused = world.answer_read(read_at(1, 0, 0));
        assert_eq!(refused.err(), Some(ErrorCode::KafkaStorageError));
        let ticket = world.produce(1, 0, -1, "after the hole");
        world.run();
        assert_eq!(world.produce_result(ticket), Some(Ok(next)));
        assert_eq!(world.unserved(next + 1), [0]);
        assert_eq!(world.all(1, 1).len(), 1);
        assert_eq!(world.disk.bytes(path).as_deref(), Some(&bytes[..]));
        assert!(world.stop());
        media = world.killed().0;
    }
    let mut world = World::over(media, cluster, Setting::default()).up();
    world.cluster.remove(1);
    world.cluster.topic("t", 2, 1);
    world.follow();
    let ticket = world.produce(2, 0, -1, "anew");
    world.run();
    assert_eq!(world.produce_result(ticket), Some(Ok(0)));
    assert_eq!(world.all(2, 0), [(0, "anew".to_owned())]);
}

#[test]
fn jitter_above_segment_ms_does_not_roll_every_batch() {
    let mut world = World::new(Setting::default());
    world.cluster.topic("t", 1, 8);
    world.cluster.config("t", "segment.ms", "1000");
    world.cluster.config("t", "segment.jitter.ms", "600000");
    let mut world = world.up();
    for n in 0..32 {
        world.produce(1, n % 8, 1, "at the same time");
    }
    world.run();
    for index in 0..8 {
        let names = world.disk.names(&format!("t-{index}"));
        let segments = names.iter().filter(|name| name.ends_with(".log"));
        assert_eq!(segments.count(), 1, "{names:?}");
    }
}

/// A partition that had records is not recreated empty when its directory or files are missing.
#[test]
fn missing_directory_with_checkpointed_records_becomes_a_hole() {
    let (media, cluster) = left_cleanly(3);
    for whole in [true, false] {
        let mut disk = Disk::over(media.clone());
        disk.empty("t-0", whole);
        let mut world = World::over(disk.media, cluster.clone(), Setting::clean(1)).up();
        let refused = world.answer_read(read_at(1, 0, 0));
        assert_eq!(refused.err(), Some(ErrorCode::KafkaStorageError));
        let ticket = world.produce(1, 0, -1, "after the hole");
        world.run();
        assert_eq!(world.produce_result(ticket), Some(Ok(1)));
        assert_eq!(world.all(1, 1).len(), 1);
        let ticket = world.produce(1, 2, -1, "the first");
        world.run();
        assert_eq!(world.produce_result(ticket), Some(Ok(0)));
        world.cluster.remove(1);
        world.cluster.topic("t", 2, 1);
        world.follow();
        let ticket = world.produce(2, 0, -1, "anew");
        world.run();
        assert_eq!(world.produce_result(ticket), Some(Ok(0)));
        assert!(world.stop());
        let (media, cluster) = world.killed();
        let mut world = World::over(media, cluster, Setting::clean(1)).up();
        assert_eq!(world.all(2, 0), [(0, "anew".to_owned())]);
    }
}

/// With `log.flush.on.ack=false`, a file may be deleted before it was ever synced.
#[test]
fn segment_deleted_by_retention_is_not_synced() {
    for seed in 1..20 {
        let mut world = World::new(Setting {
            flush_on_ack: false,
            ..Setting::seed(seed)
        });
        world.cluster.topic("t", 1, 1);
        world.cluster.config("t", "retention.ms", "1000");
        let mut world = world.up();
        for n in 0..3 {
            world.produce(1, 0, 1, &format!("old {n}"));
            world.run();
        }
        world.pass(300_000);
        world.pass(300_000);
        assert_eq!(world.all(1, 0), [], "seed {seed}: all are deleted");
        let ticket = world.produce(1, 0, 1, "new");
        world.run();
        assert_eq!(world.offline, Vec::<String>::new(), "seed {seed}");
        assert_eq!(world.produce_result(ticket), Some(Ok(3)), "seed {seed}");
        assert!(world.stop(), "seed {seed}");
    }
}

#[test]
fn shutdown_does_not_checkpoint_logs_that_are_still_opening() {
    let mut world = World::new(Setting::default());
    world.cluster.topic("t", 1, 2);
    world.cluster.config("t", "internal.segment.bytes", "100");
    world.cluster.config("t", "retention.ms", "1000");
    let mut world = world.up();
    for n in 0..8 {
        world.produce(1, n % 2, -1, &format!("value {n}"));
        world.run();
    }
    world.pass(300_000);
    world.pass(300_000);
    assert!(world.stop());
    let (media, cluster) = world.killed();
    let names = [
        "recovery-point-offset-checkpoint",
        "replication-offset-checkpoint",
        "log-start-offset-checkpoint",
    ];
    for turns in 0..40 {
        for clean in [true, false] {
            let setting = Setting {
                clean,
                ..Setting::default()
            };
            let mut world = World::over(media.clone(), cluster.clone(), setting);
            let before = names.map(|name| world.disk.bytes(name).expect("it is written"));
            world.run();
            world.follow();
            for _ in 0..turns {
                world.turn();
            }
            world.stop();
            let after = names.map(|name| world.disk.bytes(name).expect("it is there"));
            assert_eq!(after, before, "{turns} turns, {clean}");
        }
    }
}

#[test]
fn open_transactions_are_logged_once_after_startup() {
    let open = |producer_id: i64| ottla_record::BuilderSettings {
        producer_id,
        producer_epoch: 0,
        base_sequence: 0,
        transactional: true,
        ..Default::default()
    };
    let mut cluster = Cluster::new();
    cluster.topic("t", 1, 3);
    let mut world = World::over(Media::new(1 << 30), cluster, Setting::default()).up();
    for index in 0..3 {
        world.produce(1, index, -1, "before");
    }
    world.run();
    let (media, cluster) = world.killed();
    let mut disk = Disk::over(media);
    for (name, producer_id) in [("t-0", Some(7)), ("t-1", None), ("t-2", Some(9))] {
        let log = "00000000000000000000.log";
        let settings = ottla_record::BuilderSettings {
            base_offset: 1,
            ..producer_id.map(open).unwrap_or_default()
        };
        let more = crate::world::batch(&["open"], ottla_record::Compression::None, settings, 5);
        let bytes = [disk.bytes(&format!("{name}/{log}")).expect("there"), more].concat();
        disk.put(name, log, &bytes);
    }
    let mut world = World::over(disk.media, cluster, Setting::default()).up();
    for index in 0..3 {
        world
            .answer_read(read_at(1, index, 0))
            .expect("it is served");
    }
    world.pass(60_000);
    world.run();
    let told: Vec<_> = world
        .notes
        .iter()
        .map(|(_, text)| text)
        .filter(|text| text.contains("transaction"))
        .collect();
    assert!(
        matches!(&told[..], [text] if text.contains("in 2 of the partitions (t-0 from offset 1, t-2 from offset 1)")),
        "{told:?}"
    );
}

/// A crash may leave the `-delete` directory behind, and the next process reuses the slot.
#[test]
fn later_process_deletes_a_replica_under_another_name() {
    let deleted_name = |start_ms| {
        let mut world = World::new(Setting::clean(1));
        world.now = crate::world::at(start_ms);
        world.cluster.topic("t", 1, 1);
        let mut world = world.up();
        world.produce(1, 0, -1, "a");
        world.run();
        world.cluster.remove(1);
        world.follow();
        world.settle();
        let name = world.issued().find_map(|op| match op {
            ottla_machine::DiskOp::Rename { to: (_, name), .. } => Some(name.clone()),
            _ => None,
        });
        name.expect("the directory is renamed")
    };
    assert_ne!(deleted_name(1_000), deleted_name(2_000));
}

fn ignoring_case() -> Setting {
    Setting {
        ignores_case: true,
        ..Setting::default()
    }
}

#[test]
fn topic_in_another_case_waits_until_the_directory_is_free() {
    let mut world = World::new(ignoring_case());
    world.cluster.topic("orders", 2, 1);
    let mut world = world.up();
    world.produce(2, 0, -1, "first");
    // After a restart, the shard meets the lower id first.
    world.cluster.topic("Orders", 1, 1);
    world.follow();
    for _ in 0..2 {
        let ticket = world.produce(1, 0, -1, "second");
        world.run();
        assert!(!matches!(world.produce_result(ticket), Some(Ok(_))));
        assert!(!world.disk.names("").contains(&"Orders-0".to_owned()));
        let is_reported = |(_, text): &(_, String)| text.starts_with("Orders-0 is not served");
        assert!(world.notes.iter().any(is_reported), "{:?}", world.notes);
        assert_eq!(world.all(2, 0), [(0, "first".to_owned())]);
        let (media, cluster) = world.killed();
        world = World::over(media, cluster, ignoring_case()).up();
    }
    world.cluster.remove(2);
    world.follow();
    world.produce(1, 0, -1, "third");
    world.run();
    assert_eq!(world.all(1, 0), [(0, "third".to_owned())]);
}
