//! Dynamic configs apply immediately, also to existing data and active segments.

use ottla_machine::Machine;
use ottla_protocol::ErrorCode;
use ottla_shard::Answer;

use crate::world::{Setting, World, list};

/// Creates a partition with one record per segment, except that the last `open` share the active
/// one.
fn written(settings: &[(&str, &str)], count: usize) -> World {
    let mut world = World::new(Setting::default());
    world.cluster.topic("t", 1, 1);
    for (name, value) in settings {
        world.cluster.config("t", name, value);
    }
    let mut world = world.up();
    for n in 0..count {
        world.produce(1, 0, -1, &format!("record-{n:02}"));
        world.run();
    }
    world
}

fn change(world: &mut World, name: &str, value: &str) {
    world.cluster.config("t", name, value);
    world.follow();
    world.run();
}

fn earliest(world: &mut World) -> i64 {
    match world.query(1, 0, list(-2)) {
        Answer::Offset { offset, .. } => offset.0,
        other => panic!("{other:?}"),
    }
}

#[test]
fn lower_retention_ms_applies_immediately() {
    // All records are in the active segment.
    let mut world = written(&[], 5);
    world.pass(60_000);
    assert_eq!(earliest(&mut world), 0);
    change(&mut world, "retention.ms", "1000");
    world.pass(1_000);
    world.pass(1_000);
    assert_eq!(earliest(&mut world), 5);
    assert!(world.all(1, 0).is_empty());
    let ticket = world.produce(1, 0, -1, "goes on");
    world.run();
    assert_eq!(world.produce_result(ticket), Some(Ok(5)));
}

#[test]
fn lower_retention_bytes_applies_immediately() {
    let mut world = written(&[("internal.segment.bytes", "100")], 10);
    change(&mut world, "retention.bytes", "300");
    let start = earliest(&mut world);
    assert!((1..10).contains(&start), "{start}");
}

#[test]
fn active_segment_rolls_at_the_new_segment_size() {
    let mut world = written(&[], 5);
    let segments = |world: &World| {
        let names = world.disk.names("t-0");
        names.iter().filter(|name| name.ends_with(".log")).count()
    };
    assert_eq!(segments(&world), 1);
    change(&mut world, "internal.segment.bytes", "100");
    world.produce(1, 0, -1, "beyond");
    world.run();
    assert_eq!(segments(&world), 2);
    // The same applies to `segment.ms`.
    change(&mut world, "internal.segment.bytes", "1000000");
    change(&mut world, "segment.ms", "1000");
    world.pass(2_000);
    world.produce(1, 0, -1, "later");
    world.run();
    assert_eq!(segments(&world), 3);
}

#[test]
fn broker_config_changes_the_default_of_all_topics() {
    let mut world = written(&[], 1);
    world.cluster.broker_config("message.max.bytes", "200");
    world.follow();
    let refused = world.produce(1, 0, -1, &"large".repeat(100));
    world.run();
    let too_large = Some(Err(ErrorCode::MessageTooLarge));
    assert_eq!(world.produce_result(refused), too_large);
    // The topic config takes precedence.
    change(&mut world, "max.message.bytes", "2000");
    let taken = world.produce(1, 0, -1, &"large".repeat(100));
    world.run();
    assert_eq!(world.produce_result(taken), Some(Ok(1)));
    assert_eq!(world.all(1, 0).last().map(|it| it.0), Some(1));
}

#[test]
fn min_insync_replicas_change_applies_immediately() {
    let mut world = written(&[], 1);
    // A single replica satisfies any minimum.
    change(&mut world, "min.insync.replicas", "2");
    let ticket = world.produce(1, 0, -1, "second");
    world.run();
    assert_eq!(world.produce_result(ticket), Some(Ok(1)));
}

#[test]
fn cleaner_backoff_change_applies_immediately() {
    let settings = [
        ("internal.segment.bytes", "100"),
        ("cleanup.policy", "compact"),
        ("min.cleanable.dirty.ratio", "0.01"),
    ];
    let mut world = World::new(Setting::default());
    world.cluster.topic("t", 1, 1);
    for (name, value) in settings {
        world.cluster.config("t", name, value);
    }
    let mut world = world.up();
    world.cluster.broker_config("log.cleaner.backoff.ms", "100");
    world.follow();
    world.run();
    let due = world.shard.deadline().expect("the cleaner's next look");
    assert!(due <= world.now.mono.after_ms(100), "{due:?}");
}
