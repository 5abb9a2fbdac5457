//! Replicas move between log directories while they are written to, and the node crashes at any
//! moment of the move.

use std::collections::BTreeMap;

use ottla_machine::{Dir, DiskOp, Fault};
use ottla_media::Media;
use ottla_protocol::ErrorCode;
use ottla_record::{BuilderSettings, Compression};
use ottla_shard::{Answer, Query, ShardCommand};

use crate::cluster::Cluster;
use crate::disk::ROOT;
use crate::inventory::save_inventory;
use crate::reopening::start_move;
use crate::world::{SECOND, SECOND_PATH, Sent, Setting, World, batch};

pub fn setting(seed: u64) -> Setting {
    Setting {
        second: true,
        ..Setting::seed(seed)
    }
}

pub fn cluster() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.topic("t", 1, 2);
    cluster.config("t", "internal.segment.bytes", "2000");
    cluster
}

pub fn place(world: &mut World) -> (Dir, bool) {
    match world.query(1, 0, Query::Location) {
        Answer::Location(place) => (place.dir, place.future.is_some()),
        other => panic!("{other:?}"),
    }
}

fn relocate(world: &mut World, to: Dir) {
    let answer = world.query(1, 0, Query::Relocate(to));
    assert!(matches!(answer, Answer::Relocating), "{answer:?}");
}

pub fn move_to_the_other_directory(world: &mut World) {
    let to = if place(world).0 == ROOT { SECOND } else { ROOT };
    relocate(world, to);
    world.pass(2_000);
    assert_eq!(place(world), (to, false));
}

/// Checks that every acknowledged record is at its offset, and that no offset occurs twice.
pub fn judge(world: &mut World, sent: &[Sent]) {
    let all = world.all(1, 0);
    assert!(all.windows(2).all(|pair| pair[0].0 + 1 == pair[1].0));
    let there = BTreeMap::from_iter(all);
    for sent in sent.iter().filter(|sent| sent.acks == -1) {
        if let Some(Ok(appended)) = sent.answer {
            assert_eq!(there.get(&appended.base_offset.0), Some(&sent.value));
        }
    }
}

#[test]
fn replica_moves_while_it_is_written_to() {
    for seed in 1..30 {
        let mut world = World::over(Media::new(1 << 30), cluster(), setting(seed)).up();
        for n in 0..40 {
            world.produce(1, 0, -1, &format!("before-{n:0100}"));
            world.turn();
        }
        let (from, _) = place(&mut world);
        let to = if from == ROOT { SECOND } else { ROOT };
        let ticket = world.ticket();
        let wanted = Query::Relocate(to);
        let id = crate::world::partition(1, 0);
        world.ask(ShardCommand::Query(ticket, id, wanted));
        for n in 0..40 {
            world.produce(1, 0, [-1, 1][n % 2], &format!("meanwhile-{n:0100}"));
            world.turn();
        }
        world.run();
        world.pass(2_000);
        assert_eq!(
            place(&mut world),
            (to, false),
            "seed {seed}: {:?}",
            world.notes
        );
        for sent in world.sent.values() {
            assert!(matches!(sent.answer, Some(Ok(_))), "seed {seed}: {sent:?}");
        }
        let sent: Vec<Sent> = world.sent.values().cloned().collect();
        judge(&mut world, &sent);
        assert_eq!(world.all(1, 0).len(), 80);
        // Moving back leaves nothing behind.
        relocate(&mut world, from);
        world.pass(2_000);
        assert_eq!(place(&mut world), (from, false));
        assert!(world.stop(), "seed {seed}");
        let left = ["t-0", "second/t-0"].map(|path| world.disk.media.status(path).is_ok());
        assert_eq!(left, [from == ROOT, from == SECOND]);
        let clean = Setting {
            clean: true,
            ..setting(seed)
        };
        let (media, cluster) = world.killed();
        judge(&mut World::over(media, cluster, clean).up(), &sent);
    }
}

#[test]
fn interrupted_move_loses_nothing_and_restarts() {
    let mut moved = 0;
    for seed in 1..120 {
        let mut world = World::over(Media::new(1 << 30), cluster(), setting(seed)).up();
        for n in 0..30 {
            world.produce(1, 0, -1, &format!("before-{n:0100}"));
            world.turn();
        }
        world.run();
        let (from, _) = place(&mut world);
        let to = if from == ROOT { SECOND } else { ROOT };
        let ticket = world.ticket();
        let id = crate::world::partition(1, 0);
        let wanted = Query::Relocate(to);
        world.ask(ShardCommand::Query(ticket, id, wanted));
        for n in 0..world.rng.below(400) {
            if n % 3 == 0 {
                world.produce(1, 0, -1, &format!("meanwhile-{n:0100}"));
            }
            world.turn();
        }
        let sent: Vec<Sent> = world.sent.values().cloned().collect();
        let power = seed % 2 == 0;
        let (media, cluster) = if power {
            world.power_loss()
        } else {
            world.killed()
        };
        let mut world = World::over(media, cluster, setting(seed + 1_000)).up();
        judge(&mut world, &sent);
        world.pass(5_000);
        judge(&mut world, &sent);
        moved += u32::from(place(&mut world).0 == to);
        assert!(world.stop());
    }
    assert!(moved > 10, "{moved} have moved");
}

#[test]
fn move_to_a_cordoned_log_directory_is_rejected() {
    let mut setting = setting(1);
    (setting.broker).insert("cordoned.log.dirs".to_owned(), "second".to_owned());
    let mut world = World::over(Media::new(1 << 30), cluster(), setting).up();
    match world.query(1, 0, Query::Relocate(SECOND)) {
        Answer::Refused(it) => assert_eq!(it.error, ErrorCode::InvalidReplicaAssignment),
        other => panic!("{other:?}"),
    }
}

#[test]
fn move_to_an_invalid_log_directory_is_rejected() {
    let mut world = World::over(Media::new(1 << 30), cluster(), setting(1)).up();
    let mut refused = |id, to| match world.query(id, 0, Query::Relocate(to)) {
        Answer::Refused(refused) => refused.error,
        other => panic!("{other:?}"),
    };
    assert_eq!(refused(1, Dir(9)), ErrorCode::KafkaStorageError);
    assert_eq!(refused(7, SECOND), ErrorCode::ReplicaNotAvailable);
    // A replica that is created later starts in the requested log directory.
    world.cluster.topic("later", 7, 1);
    world.follow();
    world.run();
    let Answer::Location(place) = world.query(7, 0, Query::Location) else {
        panic!("it is there");
    };
    assert_eq!(place.dir, SECOND);
}

#[test]
fn batch_is_appended_if_its_log_moves_during_validation() {
    let mut world = World::over(Media::new(1 << 30), cluster(), setting(2)).up();
    world.produce(1, 0, -1, "before");
    world.run();
    world.holds_jobs = true;
    let records = batch(
        &["held"],
        Compression::Gzip,
        BuilderSettings::default(),
        world.now.wall.0,
    );
    // A compressed value is not visible in the file, so the test reads the records back.
    let held = world.send(1, 0, 0, "held", records);
    move_to_the_other_directory(&mut world);
    assert_eq!(world.produce_result(held), None);
    world.holds_jobs = false;
    world.produce(1, 0, -1, "later");
    world.run();
    let values = world.all(1, 0).into_iter().map(|it| it.1);
    assert_eq!(Vec::from_iter(values), ["before", "held", "later"]);
}

#[test]
fn move_can_be_cancelled() {
    for seed in 1..20 {
        let mut world = World::over(Media::new(1 << 30), cluster(), setting(seed)).up();
        for n in 0..40 {
            world.produce(1, 0, -1, &format!("before-{n:0100}"));
        }
        world.run();
        let (from, _) = place(&mut world);
        let id = crate::world::partition(1, 0);
        for to in [if from == ROOT { SECOND } else { ROOT }, from] {
            let ticket = world.ticket();
            let wanted = Query::Relocate(to);
            world.ask(ShardCommand::Query(ticket, id, wanted));
            for _ in 0..world.rng.below(12) {
                world.turn();
            }
        }
        world.run();
        world.pass(2_000);
        assert_eq!(place(&mut world), (from, false), "seed {seed}");
        world.produce(1, 0, -1, "after");
        world.run();
        assert_eq!(world.all(1, 0).len(), 41);
        assert!(world.stop());
        let paths = world.disk.media.paths().into_keys();
        assert_eq!(paths.filter(|path| path.contains("future")).count(), 0);
        assert_eq!(world.disk.open_files(), 0, "seed {seed}");
    }
}

#[test]
fn restart_removes_the_copies_of_all_interrupted_moves() {
    let mut world = World::over(Media::new(1 << 30), cluster(), setting(1)).up();
    world.produce(1, 0, -1, "before");
    world.run();
    assert!(world.stop());
    let mut media = world.disk.media;
    for (topic, id) in [("t", "1"), ("t", "2"), ("deleted", "3")] {
        let path = format!("second/{topic}-0.{}-future", id.repeat(32));
        media.make_dir(&path).expect("the log directory exists");
    }
    let mut world = World::over(media, cluster(), setting(1)).up();
    assert_eq!(world.all(1, 0).len(), 1);
    world.pass(2_000);
    assert_eq!(place(&mut world), (SECOND, false));
    let paths = world.disk.media.paths().into_keys();
    assert_eq!(paths.filter(|path| path.contains("/t-0.")).count(), 0);
    let reports =
        |(_, text): &(_, String)| text.contains("deleted-0.3") && text.contains("no topic");
    assert!(world.notes.iter().any(reports), "{:?}", world.notes);
}

#[test]
fn leader_moves_after_followers_have_its_records() {
    for seed in 1..20 {
        let mut cluster = Cluster::new();
        cluster.topic_on("t", 1, 1, &[1, 2], &[1, 2]);
        let mut world = World::over(Media::new(1 << 30), cluster, setting(seed)).up();
        let follow = |world: &mut World, from| {
            let by = ottla_shard::Follower {
                node: ottla_machine::NodeId(2),
                epoch: 5,
            };
            let read = ottla_shard::Read {
                isolation: ottla_shard::Isolation::Replica(by),
                ..crate::world::read_at(1, 0, from)
            };
            world.answer_read(read).expect("an answer");
            world.run();
        };
        let (from, _) = place(&mut world);
        let first = world.produce(1, 0, -1, "first");
        world.run();
        relocate(&mut world, if from == ROOT { SECOND } else { ROOT });
        assert_eq!(
            place(&mut world).0,
            from,
            "a producer waits for the follower"
        );
        let second = world.produce(1, 0, -1, "second");
        world.run();
        follow(&mut world, 1);
        assert_eq!(world.produce_result(first), Some(Ok(0)), "seed {seed}");
        world.pass(5_000);
        assert_ne!(place(&mut world).0, from, "seed {seed}: {:?}", world.notes);
        assert_eq!(world.produce_result(second), None);
        follow(&mut world, 2);
        assert_eq!(world.produce_result(second), Some(Ok(1)));
    }
}

#[test]
fn duplicate_partition_directory_is_set_aside() {
    let mut met = 0;
    for seed in 1..60 {
        let mut world = World::over(Media::new(1 << 30), cluster(), setting(seed)).up();
        for n in 0..10 {
            world.produce(1, 0, -1, &format!("before-{n}"));
        }
        world.run();
        let sent: Vec<Sent> = world.sent.values().cloned().collect();
        let (from, _) = place(&mut world);
        let ticket = world.ticket();
        let id = crate::world::partition(1, 0);
        let wanted = Query::Relocate(if from == ROOT { SECOND } else { ROOT });
        world.ask(ShardCommand::Query(ticket, id, wanted));
        let both = |world: &World| {
            let paths = ["t-0", "second/t-0"];
            paths.map(|path| world.disk.media.status(path).is_ok()) == [true; 2]
        };
        for _ in 0..500 {
            if both(&world) {
                break;
            }
            world.turn();
        }
        met += u32::from(both(&world));
        let (media, cluster) = world.killed();
        let mut world = World::over(media, cluster, setting(seed + 1_000)).up();
        judge(&mut world, &sent);
        assert!(!both(&world), "seed {seed}");
        world.produce(1, 0, -1, "after");
        world.run();
        let sent: Vec<Sent> = world.sent.values().cloned().chain(sent).collect();
        let (media, cluster) = world.killed();
        judge(&mut World::over(media, cluster, setting(seed)).up(), &sent);
    }
    assert!(met > 20, "{met} moves were interrupted");
}

#[test]
fn duplicate_directory_of_a_deleted_topic_is_removed() {
    for seed in 1..10 {
        let mut world = World::over(Media::new(1 << 30), cluster(), setting(seed)).up();
        if place(&mut world).0 == ROOT {
            move_to_the_other_directory(&mut world);
        }
        world.produce(1, 0, -1, "old");
        save_inventory(&mut world);
        // The topic is recreated while the second log directory is away.
        let (media, mut cluster) = world.killed();
        cluster.delete("t", 1);
        cluster.topic("t", 2, 1);
        let mut world = World::over(media, cluster, Setting::seed(seed)).up();
        world.produce(2, 0, -1, "new");
        save_inventory(&mut world);
        let (media, cluster) = world.killed();
        assert!(media.status("t-0").is_ok() && media.status("second/t-0").is_ok());
        let mut world = World::over(media, cluster, setting(seed)).up();
        world.pass(2_000);
        let names = world.disk.names("second");
        assert!(!names.iter().any(|it| it.starts_with("t-0")), "{names:?}");
        assert_eq!(world.all(2, 0), [(0, "new".to_owned())]);
    }
}

#[test]
fn last_request_decides_where_a_replica_ends() {
    for turns in 0..150 {
        let mut world = World::over(Media::new(1 << 30), cluster(), setting(turns)).up();
        world.produce(1, 0, -1, "before");
        world.run();
        let (from, _) = place(&mut world);
        let to = if from == ROOT { SECOND } else { ROOT };
        let targets = &[to, from, to][..2 + turns as usize % 2];
        for (target, turns) in targets.iter().zip([turns / 2, turns / 2 % 5, 0]) {
            start_move(&mut world, *target, turns);
        }
        (0..5).for_each(|_| world.pass(1_000));
        let last = targets[targets.len() - 1];
        assert_eq!(place(&mut world), (last, false), "{turns} turns");
    }
}

/// Whether a directory whose name ends in `suffix` is being renamed.
fn renames(world: &World, suffix: &str) -> bool {
    let mut ops = world.issued();
    ops.any(|op| matches!(op, DiskOp::Rename { from, .. } if from.1.as_str().ends_with(suffix)))
}

#[test]
fn late_failure_of_the_target_returns_the_replica_to_the_source() {
    let (mut stayed, mut restored) = (0, 0);
    for seed in 0..100 {
        let mut world = World::over(Media::new(1 << 30), cluster(), setting(seed)).up();
        world.query(1, 1, Query::Relocate(SECOND));
        world.produce(1, 0, -1, "before");
        world.produce(1, 1, -1, "in the target");
        (0..2).for_each(|_| world.pass(1_000));
        start_move(&mut world, SECOND, 0);
        for _ in 0..1_000 {
            if !renames(&world, "-future") {
                world.turn();
            }
        }
        (0..seed % 4).for_each(|_| _ = world.turn());
        world.disk.write_fails = Some((0, Fault::Broken));
        world.produce(1, 1, -1, "fails");
        for _ in 0..100 {
            restored += u32::from(renames(&world, "-delete"));
            world.turn();
        }
        world.pass(1_000);
        let ticket = world.produce(1, 0, -1, "after");
        world.run();
        match world.produce_result(ticket) {
            Some(Ok(1)) => stayed += 1,
            // The move had ended, or the failed write was the source's.
            Some(Err(ErrorCode::KafkaStorageError)) => continue,
            other => panic!("seed {seed}: {other:?}"),
        }
        let moved = world.sent.values().filter(|it| it.partition.index == 0);
        let sent: Vec<Sent> = moved.cloned().collect();
        let (media, cluster) = world.power_loss();
        judge(&mut World::over(media, cluster, setting(seed)).up(), &sent);
    }
    assert!(stayed > 10 && restored > 0, "{stayed} and {restored}");
}

#[test]
fn shutdown_reports_a_move_that_has_not_started() {
    let mut world = World::over(Media::new(1 << 30), cluster(), setting(1)).up();
    world.run();
    let (from, _) = place(&mut world);
    start_move(&mut world, if from == ROOT { SECOND } else { ROOT }, 0);
    world.stop();
    let mut notes = world.notes.iter();
    let is_reported = notes.any(|(_, text)| text.starts_with("t-0: its move to log directory"));
    assert!(is_reported, "{:?}", world.notes);
}

#[test]
fn empty_replica_that_is_deleted_during_its_move_leaves_no_directory() {
    for turns in 0..60 {
        let mut world = World::over(Media::new(1 << 30), cluster(), setting(turns)).up();
        let to = if place(&mut world).0 == ROOT {
            SECOND
        } else {
            ROOT
        };
        start_move(&mut world, to, turns);
        world.cluster.remove(1);
        world.follow();
        world.pass(2_000);
        for dir in ["", SECOND_PATH] {
            let names = world.disk.names(dir);
            let left = names.iter().find(|name| name.starts_with("t-0"));
            assert_eq!(left, None, "after {turns} turns");
        }
    }
}

#[test]
fn move_keeps_the_modification_times_that_retention_counts_from() {
    let mut world = World::over(Media::new(1 << 30), cluster(), setting(1)).up();
    let stored_ms = world.now.wall.0;
    world.produce(1, 0, -1, "before");
    world.run();
    world.pass(10_000);
    move_to_the_other_directory(&mut world);
    assert!(world.stop());
    let paths = world.disk.media.paths();
    let is_moved = |path: &str| path.starts_with(SECOND_PATH) && path.contains("/t-0/");
    let segments = paths
        .iter()
        .filter(|(path, _)| is_moved(path) && path.ends_with(".log"));
    let times = Vec::from_iter(segments.map(|(_, status)| status.modified_ms));
    assert_eq!(times, [Some(stored_ms)]);
}
