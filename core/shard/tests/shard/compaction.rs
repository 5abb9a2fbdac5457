//! Compaction keeps tombstones and transaction markers that an absent replica still needs.

use bytes::Bytes;
use ottla_machine::{NodeId, Offset};
use ottla_record::{
    ABORT, Batches, Builder, BuilderSettings, COMMIT, control_batch, end_transaction_value,
};
use ottla_shard::{Fetched, Follower, Isolation, Read, ShardCommand};

use crate::replication::replicating;
use crate::world::{Setting, World, is_journaled, read_at};

const TOMBSTONE: i64 = 1;
const ABORT_MARKER: i64 = 3;
const COMMIT_MARKER: i64 = 5;
/// The log end offset when the follower becomes the leader.
const REPLICATED: i64 = 13;

fn settings(base_offset: i64, producer_epoch: Option<i16>) -> BuilderSettings {
    let plain = BuilderSettings {
        base_offset,
        leader_epoch: 1,
        ..BuilderSettings::default()
    };
    producer_epoch.map_or(plain, |producer_epoch| BuilderSettings {
        producer_id: 7,
        producer_epoch,
        base_sequence: 0,
        transactional: true,
        ..plain
    })
}

pub fn record(settings: BuilderSettings, key: &str, value: Option<&[u8]>) -> Bytes {
    let mut builder = Builder::new(settings);
    builder.append(1_000, Some(key.as_bytes()), value, &[]);
    builder.finish()
}

fn marker(offset: i64, producer_epoch: i16, kind: i16) -> Bytes {
    let settings = BuilderSettings {
        base_sequence: -1,
        ..settings(offset, Some(producer_epoch))
    };
    control_batch(settings, 1_000, &[(kind, &end_transaction_value(0))])
}

/// Responds to the fetch in flight with committed batches that end at `end`.
fn replicate(world: &mut World, batches: &[Bytes], end: i64) {
    let round = world.rounds.pop().expect("a fetch is in flight");
    let fetched = Fetched {
        partition: round.wanted[0].partition,
        leader_epoch: round.wanted[0].leader_epoch,
        error: None,
        diverging: None,
        high_watermark: Offset(end),
        log_start: Offset(0),
        log_end: Offset(-1),
        erased_offset: Some(Offset(0)),
        unconfirmed_end: None,
        partners: None,
        records: batches.concat().into(),
    };
    let fetched = Some(vec![fetched]);
    world.ask(ShardCommand::Fetched(round.leader, round.number, fetched));
    world.run();
}

/// Lets the cleaner run after `delete.retention.ms` has passed.
fn clean(world: &mut World) {
    for _ in 0..3 {
        world.pass(15_000);
        world.run();
    }
}

/// Writes and compacts several times as the leader. Returns which of the tombstone and the markers
/// are left.
fn compact_as_leader(world: &mut World, followers: &[i32]) -> Vec<i64> {
    for _ in 0..4 {
        for _ in 0..12 {
            world.produce(1, 0, 1, "filler");
            world.run();
        }
        for node in followers {
            let read = Read {
                isolation: Isolation::Replica(Follower {
                    node: NodeId(*node),
                    epoch: 5,
                }),
                log_start: Offset(0),
                ..read_at(1, 0, REPLICATED + world.sent.len() as i64)
            };
            world.answer_read(read).expect("the follower has caught up");
        }
        world.pass(15_000);
        world.run();
    }
    let mut left = Vec::new();
    for offset in [TOMBSTONE, ABORT_MARKER, COMMIT_MARKER] {
        let read = world.answer_read(read_at(1, 0, offset)).expect("readable");
        let bytes = world.bytes(&read.records);
        let batch = Batches::new(&bytes).next().expect("a batch");
        let header = *batch.expect("an intact batch").header();
        if header.base_offset == offset && header.records_count == 1 {
            left.push(offset);
        }
    }
    left
}

/// The erased offset that the leader reports to a follower.
fn erased_offset(world: &mut World) -> Option<Offset> {
    let end = REPLICATED + world.sent.len() as i64;
    let read = world.answer_read(replicating(2, end));
    read.expect("the follower has caught up").erased_offset
}

#[test]
fn tombstones_and_markers_stay_until_every_replica_is_in_sync() {
    let mut world = World::new(Setting::clean(1));
    world.cluster.topic_on("t", 1, 1, &[1, 2, 3], &[1, 2]);
    world.cluster.elect(1, 0, 2);
    for (name, value) in [
        ("cleanup.policy", "compact"),
        ("delete.retention.ms", "1"),
        ("min.cleanable.dirty.ratio", "0"),
        ("internal.segment.bytes", "1000"),
    ] {
        world.cluster.config("t", name, value);
    }
    let mut world = world.up();
    world.run();
    let history = [
        record(settings(0, None), "deleted", Some(b"old")),
        record(settings(TOMBSTONE, None), "deleted", None),
        record(settings(2, Some(0)), "a", Some(b"aborted")),
        marker(ABORT_MARKER, 1, ABORT),
        record(settings(4, Some(1)), "b", Some(b"superseded")),
        marker(COMMIT_MARKER, 2, COMMIT),
        record(settings(6, Some(2)), "b", Some(b"current")),
        marker(7, 3, COMMIT),
    ];
    replicate(&mut world, &history, 8);
    for offset in 8..REPLICATED {
        let filler = record(settings(offset, None), "filler", Some(&[0; 800]));
        replicate(&mut world, &[filler], offset + 1);
        clean(&mut world);
    }

    // This follower becomes the leader while replica 3 is still absent.
    world.cluster.elect(1, 0, 1);
    world.follow();
    world.run();
    let left = compact_as_leader(&mut world, &[2]);
    assert_eq!(left, [TOMBSTONE, ABORT_MARKER, COMMIT_MARKER]);
    let values: Vec<String> = world.all(1, 0).into_iter().map(|(_, it)| it).collect();
    for removed in ["old", "aborted", "superseded"] {
        assert!(!values.iter().any(|it| it == removed), "{removed}");
    }

    assert_eq!(erased_offset(&mut world), Some(Offset(0)));

    world.cluster.isr(1, 0, &[1, 2, 3]);
    world.follow();
    world.run();
    assert_eq!(compact_as_leader(&mut world, &[2, 3]), [0; 0]);
    assert_eq!(erased_offset(&mut world), Some(Offset(COMMIT_MARKER + 1)));
}

#[test]
fn compaction_deadline_erases_the_copies_in_the_journal() {
    let mut world = World::new(Setting::clean(1));
    world.cluster.topic("t", 1, 8);
    let mut world = world.up();
    // The first writes create the segments and the journal.
    for value in ["first", "second", "third", "secret"] {
        for index in 0..8 {
            world.produce(1, index, -1, value);
        }
        world.run();
    }
    let has_copy =
        |world: &World| (0..8).any(|it| is_journaled(&world.disk, &format!("t-{it}"), "secret"));
    clean(&mut world);
    assert!(has_copy(&world));
    world.cluster.config("t", "cleanup.policy", "compact");
    world.cluster.config("t", "max.compaction.lag.ms", "1000");
    world.follow();
    clean(&mut world);
    clean(&mut world);
    assert!(!has_copy(&world));
}
