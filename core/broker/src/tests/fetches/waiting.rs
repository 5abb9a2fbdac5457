//! The cost of a fetch that waits for `min_bytes`, and the events that end its wait.

use ottla_protocol::ErrorCode;
use ottla_shard::ShardReply;

use super::*;

const PARTITIONS: i32 = 20;

/// A fetch of all partitions that waits for `batches` batches with 100-byte values.
fn waiting_for(batches: usize) -> Ask {
    let all: Vec<_> = (0..PARTITIONS).map(|index| ("t", index, 0)).collect();
    Ask {
        wait: 30_000,
        least: (batches * size_of(100)) as i32,
        ..Ask::of(&all)
    }
}

fn parked(fetch: &Ask) -> (Harness, Conn) {
    let mut harness = Harness::new();
    harness.topic("t", PARTITIONS);
    let conn = harness.connect();
    harness.send(conn, &fetch.bytes());
    (harness, conn)
}

/// Fires the watch of the latest read.
fn fire_watch(harness: &mut Harness) {
    let key = harness
        .reads
        .last()
        .and_then(|it| it.watch)
        .expect("a watch");
    harness.front.on_shard(harness.now, ShardReply::Ready(key));
    harness.turn();
}

fn received_batches(harness: &mut Harness, conn: Conn) -> Option<usize> {
    let response = told(harness, conn, 11)?;
    Some(response.said.iter().map(|it| it.4.len()).sum::<usize>() / size_of(100))
}

#[test]
fn append_costs_a_waiting_fetch_one_count_and_no_read() {
    for (epoch, isolation, replica) in [(-1, 0, -1), (0, 0, -1), (0, 1, -1), (0, 0, 2)] {
        let (mut harness, conn) = parked(&Ask {
            session: (0, epoch),
            isolation,
            replica,
            ..waiting_for(60)
        });
        for nth in 1..60 {
            harness.reads.clear();
            produce(&mut harness, "t", nth % PARTITIONS, 100);
            assert!(matches!(harness.reads[..], [read] if read.counts_only));
            assert_eq!(received_batches(&mut harness, conn), None);
        }
        produce(&mut harness, "t", 0, 100);
        assert_eq!(received_batches(&mut harness, conn), Some(60));
    }
}

#[test]
fn full_partition_counts_only_up_to_its_limit() {
    let (mut harness, conn) = parked(&Ask {
        partition_most: 2 * size_of(100) as i32,
        ..waiting_for(3)
    });
    harness.reads.clear();
    (0..10).for_each(|_| produce(&mut harness, "t", 0, 100));
    assert!(harness.reads.iter().all(|it| it.counts_only));
    produce(&mut harness, "t", 1, 100);
    assert_eq!(received_batches(&mut harness, conn), Some(3));
}

#[test]
fn fetch_completes_although_whole_batches_fall_short_of_min_bytes() {
    let limit = 2 * size_of(100) as i32 + 1;
    let fetch = Ask {
        least: limit,
        partition_most: limit,
        ..waiting_for(0)
    };
    let (mut harness, conn) = parked(&fetch);
    (0..3).for_each(|_| produce(&mut harness, "t", 0, 100));
    assert_eq!(received_batches(&mut harness, conn), Some(2));
    harness.send(conn, &fetch.bytes());
    assert_eq!(received_batches(&mut harness, conn), Some(2), "a backlog");
}

#[test]
fn error_of_a_count_completes_the_fetch() {
    let (mut harness, conn) = parked(&waiting_for(9));
    produce(&mut harness, "t", 0, 100);
    harness.refuses = Some(ErrorCode::NotLeaderOrFollower);
    fire_watch(&mut harness);
    let response = told(&mut harness, conn, 11).expect("a response");
    assert_eq!(response.said[0].2, ErrorCode::NotLeaderOrFollower.code());
}

#[test]
fn fetch_that_expires_during_a_count_returns_its_records() {
    let (mut harness, conn) = parked(&waiting_for(9));
    produce(&mut harness, "t", 0, 100);
    harness.held = Some(Default::default());
    fire_watch(&mut harness);
    harness.pass_ms(31_000);
    assert_eq!(received_batches(&mut harness, conn), None);
    harness.release(false);
    assert_eq!(received_batches(&mut harness, conn), Some(1));
}

#[test]
fn batch_that_does_not_fit_counts_as_available() {
    let fetch = Ask {
        partition_most: size_of(100) as i32 - 1,
        least: size_of(100) as i32 + 1,
        ..waiting_for(0)
    };
    let (mut harness, _) = parked(&fetch);
    (0..2).for_each(|index| produce(&mut harness, "t", index, 100));
    let conn = harness.connect();
    harness.send(conn, &fetch.bytes());
    assert_eq!(received_batches(&mut harness, conn), Some(1));
}

#[test]
fn fetch_from_an_older_segment_does_not_wait() {
    let (mut harness, conn) = parked(&waiting_for(9));
    produce(&mut harness, "t", 0, 100);
    harness.held = Some(Default::default());
    fire_watch(&mut harness);
    for reply in harness.held.iter_mut().flatten() {
        if let ShardReply::Answer(_, ottla_shard::Answer::Read(count)) = reply {
            count.available = usize::MAX;
        }
    }
    harness.release(false);
    assert_eq!(received_batches(&mut harness, conn), Some(1));
}
