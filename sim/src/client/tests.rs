//! Tests the clients against a mock broker that can lose connections, sessions and batches.

mod harness;
mod mock_broker;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_protocol::ApiKey;
use ottla_record::Header;

use crate::batch;
use crate::history::{Ask, Batch, RecordId, Reply, SentRequest};
use crate::script::{ClientScript, Nanos, Operation, Place, SECOND, TimedOp};
use harness::*;
use mock_broker::Faults;

#[test]
fn generated_workloads_succeed_and_use_every_version() {
    let (mut versions, mut incremental, mut forgotten) = (BTreeSet::new(), 0, 0);
    let (mut saw, mut all_begun, mut all_ops) = (0, 0, 0);
    let (mut all_acked, mut all_sent) = (0, 0);
    for seed in 0..50 {
        let mut harness = Harness::new(seed, generated(seed), Faults::default());
        harness.run(10 * SECOND);
        let (begun, ops) = begun(&harness);
        // A late burst may not finish in time with one request in flight.
        assert!(begun * 10 >= ops * 6, "seed {seed}: {begun} of {ops}");
        (all_begun, all_ops) = (all_begun + begun, all_ops + ops);
        harness.finish(200 * SECOND);
        assert_eq!(harness.garbled, Vec::<String>::new(), "seed {seed}");
        let (acked, sent) = acked_batches(&harness, seed);
        // Deleted topics reject some batches, which may be most of a small workload.
        assert!(
            acked * 3 > sent || acked > 0 && sent < 20,
            "seed {seed}: {acked} of {sent}"
        );
        (all_acked, all_sent) = (all_acked + acked, all_sent + sent);
        saw += usize::from(seen(&harness) > 20);
        versions.extend(harness.broker.asked.keys().copied());
        incremental += harness.broker.incremental;
        forgotten += harness.broker.forgotten;
    }
    assert!(
        all_begun * 20 >= all_ops * 19,
        "{all_begun} of {all_ops} started"
    );
    assert!(
        all_acked * 10 > all_sent * 9,
        "{all_acked} of {all_sent} were acked"
    );
    assert!(saw >= 40, "readers of {saw} seeds saw something");
    assert!(
        incremental > 500 && forgotten > 50,
        "{incremental} {forgotten}"
    );
    for key in [
        ApiKey::Produce,
        ApiKey::Fetch,
        ApiKey::ListOffsets,
        ApiKey::Metadata,
        ApiKey::CreateTopics,
        ApiKey::InitProducerId,
        ApiKey::OffsetForLeaderEpoch,
    ] {
        for version in ottla_protocol::versions(key) {
            let sent = versions.contains(&(key, version));
            assert!(sent, "{key} {version} was never sent");
        }
    }
}

/// Checks that each partition has every batch once, in sequence order.
fn once_and_in_order(harness: &Harness, seed: u64) {
    for (name, topic) in &harness.broker.topics {
        for log in &topic.logs {
            let mut seen = BTreeSet::new();
            let mut next: BTreeMap<(i64, i16), i32> = BTreeMap::new();
            for bytes in &log.batches {
                let header = Header::parse(bytes).unwrap();
                assert!(header.has_producer_id());
                let expected = next.insert(
                    (header.producer_id, header.producer_epoch),
                    header.last_sequence() + 1,
                );
                let expected = expected.unwrap_or(header.base_sequence);
                assert_eq!(header.base_sequence, expected, "seed {seed}: {name}");
                for record in &batch::show(bytes).batches[0].records {
                    assert!(
                        seen.insert(record.2),
                        "seed {seed}: {record:?} is twice in {name}"
                    );
                }
            }
        }
    }
}

#[test]
fn idempotent_producer_survives_a_flaky_broker() {
    let (mut acked, mut again) = (0, 0);
    for seed in 0..40 {
        let places: Vec<Place> = (0..3)
            .map(|partition| Place {
                topic: 1,
                partition,
            })
            .collect();
        let mut ops = vec![create(3)];
        ops.extend((0..60).map(|n| write(&places[n % 3..])));
        ops.insert(30, Operation::InitProducerId);
        ops.insert(50, Operation::Reconnect);
        let faults = Faults {
            hangs_up: 12,
            rejects: 8,
            ..Faults::default()
        };
        let mut harness = Harness::new(seed, vec![client(1, ops)], faults);
        harness.run(20 * SECOND);
        harness.finish(100 * SECOND);
        assert_eq!(harness.garbled, Vec::<String>::new());
        once_and_in_order(&harness, seed);
        // Each acknowledged batch is stored at its offset, and a duplicate gets the same offset.
        let mut offsets: BTreeMap<(i32, RecordId), i64> = BTreeMap::new();
        for (asked, batch, error, offset) in harness.produced() {
            again += usize::from(matches!(asked.ask, Ask::Produce { again: Some(_), .. }));
            if error == 0 {
                acked += 1;
                let of = asked_partition(asked, batch);
                let before = offsets.insert((of, batch.records[0].0), offset);
                assert!(before.is_none_or(|before| before == offset));
                let log = &harness.broker.topics["t1"].logs[of as usize];
                let at = log
                    .batches
                    .iter()
                    .map(|bytes| Header::parse(bytes).unwrap().base_offset);
                assert!(at.into_iter().any(|at| at == offset));
            }
        }
    }
    assert!(acked > 40 * 60, "{acked} batches were acked");
    assert!(again > 500, "{again} were sent again");
}

fn asked_partition(asked: &SentRequest, batch: &Arc<Batch>) -> i32 {
    let Ask::Produce { parts, .. } = &asked.ask else {
        panic!("a produce");
    };
    let part = parts.iter().find(|(_, other)| Arc::ptr_eq(other, batch));
    part.expect("its batch").0.index
}

#[test]
fn producer_resets_after_data_loss_without_duplicates() {
    let mut epochs = 0;
    for seed in 0..40 {
        let mut ops = vec![create(2)];
        ops.extend((0..80).map(|_| {
            write(&[
                T1,
                Place {
                    topic: 1,
                    partition: 1,
                },
            ])
        }));
        let faults = Faults {
            loses_batches: 30,
            ..Faults::default()
        };
        let mut harness = Harness::new(seed, vec![client(1, ops)], faults);
        harness.run(20 * SECOND);
        harness.finish(100 * SECOND);
        once_and_in_order(&harness, seed);
        let producers = harness.produced().filter_map(|it| it.1.producer);
        let producers: BTreeSet<_> = producers
            .map(|producer| (producer.id, producer.epoch))
            .collect();
        epochs += producers.len();
    }
    assert!(epochs > 60, "{epochs} epochs of 40 producers");
}

#[test]
fn plain_producer_duplicates_only_with_retries() {
    for retries in [0, 8] {
        let mut repeated = 0;
        for seed in 0..20 {
            let mut ops = vec![create(1)];
            ops.extend((0..60).map(|_| write(&[T1])));
            let mut me = client(1, ops);
            (me.idempotent, me.retries) = (false, retries);
            let faults = Faults {
                hangs_up: 12,
                rejects: 8,
                ..Faults::default()
            };
            let mut harness = Harness::new(seed, vec![me], faults);
            harness.run(20 * SECOND);
            harness.finish(100 * SECOND);
            let mut times: BTreeMap<RecordId, u32> = BTreeMap::new();
            harness
                .stored()
                .into_values()
                .flatten()
                .for_each(|id| *times.entry(id).or_default() += 1);
            repeated += times.values().filter(|times| **times > 1).count();
            if retries > 0 {
                assert_eq!(times.len(), 180, "seed {seed}: at least once");
            }
        }
        assert_eq!(
            repeated > 0,
            retries > 0,
            "{repeated} records are duplicated"
        );
    }
}

#[test]
fn duplicates_are_acked_and_invalid_batches_rejected() {
    let mut ops = vec![create(1)];
    ops.extend((0..8).map(|_| write(&[T1])));
    ops.push(Operation::Resend { back: 0 });
    ops.push(Operation::Resend { back: 4 });
    ops.push(Operation::Resend { back: 5 });
    ops.push(Operation::SequenceGap { place: T1 });
    ops.push(Operation::CorruptBatch { place: T1 });
    ops.push(write(&[T1]));
    let mut harness = Harness::new(3, vec![client(1, ops)], Faults::default());
    harness.run(5 * SECOND);
    harness.finish(20 * SECOND);
    let results: Vec<(bool, bool, i16)> = harness
        .produced()
        .skip(8)
        .map(|(asked, batch, error, _)| {
            let again = matches!(asked.ask, Ask::Produce { again: Some(_), .. });
            (again, batch.wrong.is_some(), error)
        })
        .collect();
    let expected = [
        (true, false, 0),
        (true, false, 0),
        (true, false, 45),
        (false, true, 45),
        (false, true, 2),
        (false, false, 0),
    ];
    assert_eq!(results, expected);
    assert_eq!(harness.stored()[&("t1".to_owned(), 0)].len(), 27);
}

#[test]
fn oversized_batch_does_not_reset_the_producer() {
    let sized = |bytes| produce(&[T1], -1, bytes);
    let ops = vec![
        create(1),
        sized(5_000),
        sized(5_001),
        sized(5_000),
        write(&[]),
    ];
    let mut me = client(1, ops);
    me.in_flight = 1;
    let mut harness = Harness::new(3, vec![me], Faults::default());
    harness.broker.largest = 5_000;
    harness.run(5 * SECOND);
    harness.finish(20 * SECOND);
    let results: Vec<i16> = harness.produced().map(|it| it.2).collect();
    assert_eq!(results, [0, 10, 0]);
    let producers: BTreeSet<i64> = harness
        .produced()
        .map(|it| it.1.producer.unwrap().id)
        .collect();
    assert_eq!(producers.len(), 1, "the producer must not reset");
}

#[test]
fn acks_zero_request_is_reported_as_lost() {
    let ops = vec![create(1), produce(&[T1], 0, 300)];
    let mut me = client(1, ops);
    me.idempotent = false;
    let mut harness = Harness::new(3, vec![me], Faults::default());
    harness.run(5 * SECOND);
    assert_eq!(harness.lost.len(), 1);
    harness.finish(20 * SECOND);
    assert_eq!(harness.stored()[&("t1".to_owned(), 0)].len(), 3);
}

#[test]
fn invalid_response_is_reported_and_closes_the_connection() {
    let corruptions: [fn(&mut Vec<u8>); 4] = [
        |bytes| bytes[7] ^= 1,
        |bytes| {
            bytes.push(0);
            let length = bytes.len() as i32 - 4;
            bytes[..4].copy_from_slice(&length.to_be_bytes());
        },
        |bytes| {
            bytes.pop();
            let length = bytes.len() as i32 - 4;
            bytes[..4].copy_from_slice(&length.to_be_bytes());
        },
        |bytes| bytes[0] = 0xff,
    ];
    for corrupt in corruptions {
        let ops = vec![create(1), write(&[T1]), write(&[T1]), read(&[T1])];
        let mut harness = Harness::new(3, vec![client(1, ops)], Faults::default());
        harness.corrupt = Some(corrupt);
        harness.run(SECOND);
        assert!(!harness.garbled.is_empty());
        let (garbled, asked) = (
            harness.garbled.len(),
            harness.lost.len() + harness.answered.len(),
        );
        assert!(asked >= garbled, "every request ends");
        harness.corrupt = None;
        harness.run(5 * SECOND);
        harness.finish(60 * SECOND);
        assert_eq!(harness.garbled.len(), garbled);
        assert_eq!(
            harness.stored()[&("t1".to_owned(), 0)].len(),
            6,
            "it recovers"
        );
    }
}

#[test]
fn fetching_continues_after_session_eviction() {
    let mut seen = 0;
    for seed in 0..20 {
        let other = Place {
            topic: 1,
            partition: 1,
        };
        let mut ops = vec![create(2)];
        for n in 0..60 {
            ops.push(write(&[T1, other]));
            ops.push(if n % 5 == 0 {
                read(&[T1])
            } else {
                read(&[T1, other])
            });
            if n % 20 == 7 {
                ops.push(Operation::Seek {
                    place: other,
                    to_end: n > 30,
                });
            }
        }
        let faults = Faults {
            evicts_sessions: 20,
            hangs_up: 40,
            ..Faults::default()
        };
        let mut harness = Harness::new(seed, vec![client(1, ops)], faults);
        harness.run(20 * SECOND);
        harness.finish(100 * SECOND);
        assert_eq!(harness.garbled, Vec::<String>::new());
        assert!(harness.broker.incremental > 10 && harness.broker.forgotten > 0);
        let fetched = harness
            .answered
            .iter()
            .filter_map(|(_, reply)| match reply {
                Reply::Fetch { parts, .. } => Some(parts),
                _ => None,
            });
        let batches = fetched.flatten().flat_map(|(_, fetched)| &fetched.batches);
        seen += batches.map(|batch| batch.records.len()).sum::<usize>();
    }
    assert!(seen > 20 * 150, "{seen} records were read");
}

#[test]
fn sweeps_cover_every_partition_despite_faults() {
    for seed in 0..30 {
        let mut ops = vec![create(5)];
        ops.extend((0..10).map(|n| {
            write(&[Place {
                topic: 1 + n % 2,
                partition: n as i32 % 5,
            }])
        }));
        let mut last = client(
            2,
            vec![Operation::ProduceEverywhere, Operation::ReadEverything],
        );
        last.ops.iter_mut().for_each(|op| op.at += 30 * SECOND);
        (last.retries, last.patience, last.in_flight) = (u32::MAX, 180 * SECOND, 1);
        let faults = Faults {
            hangs_up: 6,
            rejects: 4,
            ..Faults::default()
        };
        let mut harness = Harness::new(seed, vec![client(1, ops), last], faults);
        harness.run(130 * SECOND);
        assert!(harness.clients[1].is_idle(), "seed {seed}");
        let mut read: BTreeSet<RecordId> = BTreeSet::new();
        for (asked, reply) in &harness.answered {
            if let (2, Reply::Fetch { parts, .. }) = (asked.client, reply) {
                let batches = parts.iter().flat_map(|(_, fetched)| &fetched.batches);
                read.extend(
                    batches
                        .flat_map(|batch| &batch.records)
                        .filter_map(|record| record.2),
                );
            }
        }
        for (place, ids) in harness.stored() {
            assert!(
                ids.iter().any(|id| id.client == 2),
                "seed {seed}: {place:?} was written to"
            );
            assert!(
                ids.iter().all(|id| read.contains(id)),
                "seed {seed}: {place:?} was read"
            );
        }
    }
}

#[test]
fn requests_to_a_silent_broker_time_out() {
    let ops = vec![create(1), write(&[T1]), read(&[T1])];
    let mut harness = Harness::new(3, vec![client(1, ops)], Faults::default());
    // The broker accepts requests and never responds.
    harness.corrupt = Some(|bytes| bytes.clear());
    harness.run(30 * SECOND);
    assert!(!harness.lost.is_empty());
    let since: Vec<Nanos> = harness.lost.iter().map(|asked| asked.at).collect();
    assert!(since.iter().all(|at| *at < 30 * SECOND - 10 * SECOND));
    harness.corrupt = None;
    harness.finish(200 * SECOND);
}

#[test]
fn runs_are_deterministic_and_operations_independent() {
    let run = |clients: Vec<ClientScript>| {
        let mut harness = Harness::new(
            7,
            clients,
            Faults {
                hangs_up: 50,
                rejects: 20,
                ..Faults::default()
            },
        );
        harness.trace = Some(0);
        harness.run(10 * SECOND);
        harness
    };
    let one = run(generated(7));
    assert_eq!(one.trace, run(generated(7)).trace);
    // An operation's batches must not change when other operations are removed.
    let mut fewer = generated(7);
    let reader = |op: &TimedOp| !matches!(op.what, Operation::Fetch { .. });
    fewer
        .iter_mut()
        .for_each(|client| client.ops.retain(reader));
    let other = run(fewer);
    let contents = |harness: &Harness| -> BTreeMap<RecordId, u64> {
        let batches = harness.produced().map(|results| Arc::clone(results.1));
        let batches: Vec<Arc<Batch>> = batches.collect();
        let records = batches.iter().flat_map(|batch| {
            let ids = batch.records.iter().map(|record| record.0);
            ids.zip(batch.contents.iter().copied())
        });
        records.collect()
    };
    let (one, other) = (contents(&one), contents(&other));
    let both = one.iter().filter(|(id, _)| other.contains_key(id));
    let both: Vec<_> = both.collect();
    assert!(both.len() > 20);
    assert!(both.iter().all(|(id, content)| other[id] == **content));
}
