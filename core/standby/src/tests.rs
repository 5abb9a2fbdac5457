//! Arbitrary logs and responses. The simulator runs the pump against real brokers.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use ottla_machine::Time;
use ottla_protocol::messages::{
    AppendStandbyResponse, DeleteRecordsResponse, FetchRequest, FetchResponse, ListOffsetsResponse,
    MetadataResponse, append_standby_response, fetch_response, list_offsets_response,
    metadata_response,
};
use ottla_protocol::{Records, Uuid, Writer};
use ottla_record::copied::{MAX_BATCHES, MAX_OFFSETS};
use ottla_record::{Batch, Batches, Builder, BuilderSettings};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};

use crate::call::Message;
use crate::chunk::{Chunk, Chunker, complete_batches};
use crate::fingerprint::{Fingerprint, is_placeholder};
use crate::marks::Marks;
use crate::{Call, Pump, Response, Settings, Topic};

fn batch(offsets: &[i64], value: &[u8]) -> Bytes {
    let base_offset = offsets[0];
    let mut builder = Builder::new(BuilderSettings {
        base_offset,
        leader_epoch: 1,
        ..BuilderSettings::default()
    });
    for offset in offsets {
        builder.append_at(*offset, 1000, None, Some(value), &[]);
    }
    builder.finish()
}

/// Batches with gaps between them.
fn log() -> impl Strategy<Value = Vec<Bytes>> {
    let gap = prop_oneof![6 => Just(0), 3 => 1..4i64, 1 => 1i64 << 31..1 << 33];
    vec((gap, 1..4i64), 0..6).prop_map(|shapes| {
        let mut next = 0;
        let batches = shapes.into_iter().map(|(gap, count)| {
            next += gap + count;
            batch(&Vec::from_iter(next - count..next), b"v")
        });
        batches.collect()
    })
}

/// Checks that a leader would take the offsets of an append, and returns their range.
fn offsets_of(batches: &[u8]) -> (i64, i64) {
    let headers = Vec::from_iter(Batches::new(batches).map(|it| *it.unwrap().header()));
    assert!(headers.is_sorted_by(|a, b| a.next_offset() == b.base_offset));
    let (first, end) = (
        headers[0].base_offset,
        headers[headers.len() - 1].next_offset(),
    );
    assert!(headers.len() <= MAX_BATCHES && (headers.len() == 1 || end - first <= MAX_OFFSETS));
    (first, end)
}

/// The parts of any response.
#[derive(Clone, Debug)]
struct Parts {
    error_code: i16,
    epoch: i32,
    offsets: [i64; 3],
    records: Vec<u8>,
    /// A byte of the encoded response, and the bits that are flipped in it.
    damage: Option<(Index, u8)>,
}

fn parts() -> impl Strategy<Value = Parts> {
    let error_code = prop_oneof![8 => Just(0), 1 => Just(1), 1 => select(vec![6, 74, 999])];
    let epoch = prop_oneof![9 => Just(1), 1 => -1..3];
    let offset =
        || prop_oneof![4 => Just(0), 6 => 0..20i64, 1 => select(vec![-1, 1 << 34, i64::MAX])];
    let damage = prop::option::weighted(0.2, any::<(Index, u8)>());
    (
        error_code,
        epoch,
        [offset(), offset(), offset()],
        log(),
        damage,
    )
        .prop_map(|(error_code, epoch, offsets, log, damage)| Parts {
            error_code,
            epoch,
            offsets,
            records: log.concat(),
            damage,
        })
}

/// The same entry for the partitions 0 and 1.
fn both<T: Clone>(first: T, index: fn(&mut T) -> &mut i32) -> Vec<T> {
    let mut second = first.clone();
    *index(&mut second) = 1;
    vec![first, second]
}

impl Parts {
    fn metadata(&self) -> MetadataResponse<'_> {
        let partition = metadata_response::MetadataResponsePartition {
            leader_epoch: self.epoch,
            replica_nodes: vec![0],
            ..Default::default()
        };
        let topic = metadata_response::MetadataResponseTopic {
            name: Some("t".into()),
            partitions: both(partition, |it| &mut it.partition_index),
            ..Default::default()
        };
        MetadataResponse {
            brokers: vec![Default::default()],
            topics: vec![topic],
            ..Default::default()
        }
    }

    fn fetched(&self) -> FetchResponse<'_> {
        let partition = fetch_response::PartitionData {
            error_code: self.error_code,
            high_watermark: self.offsets[0],
            records: Some(Records::Bytes(&self.records)),
            ..Default::default()
        };
        let topic = fetch_response::FetchableTopicResponse {
            topic: "t".into(),
            partitions: both(partition, |it| &mut it.partition_index),
            ..Default::default()
        };
        FetchResponse {
            responses: vec![topic],
            ..Default::default()
        }
    }

    fn listed(&self) -> ListOffsetsResponse<'_> {
        let partition = list_offsets_response::ListOffsetsPartitionResponse {
            error_code: self.error_code,
            offset: self.offsets[0],
            ..Default::default()
        };
        let topic = list_offsets_response::ListOffsetsTopicResponse {
            name: "t".into(),
            partitions: vec![partition],
        };
        ListOffsetsResponse {
            topics: vec![topic],
            ..Default::default()
        }
    }

    fn appended(&self) -> AppendStandbyResponse<'_> {
        let [log_start_offset, last_stable_offset, end_offset] = self.offsets;
        let partition = append_standby_response::AppendStandbyPartitionResult {
            error_code: self.error_code,
            log_start_offset,
            last_stable_offset,
            end_offset,
            ..Default::default()
        };
        let topic = append_standby_response::AppendStandbyTopicResult {
            name: "t".into(),
            partitions: both(partition, |it| &mut it.partition_index),
        };
        AppendStandbyResponse {
            topics: vec![topic],
            ..Default::default()
        }
    }

    fn response_to(&self, call: &Call) -> Response {
        let (mut w, version) = (Writer::new(), *call.request.versions().start());
        let encoded = match call.request.0 {
            Message::Metadata(_) => self.metadata().encode(&mut w, version),
            Message::Fetch(_) => self.fetched().encode(&mut w, version),
            Message::ListOffsets(_) => self.listed().encode(&mut w, version),
            Message::DeleteRecords(_) => DeleteRecordsResponse::default().encode(&mut w, version),
            Message::Append(_) => self.appended().encode(&mut w, version),
        };
        encoded.unwrap();
        let mut body = w.finish().0.to_vec();
        if let Some((at, bits)) = &self.damage {
            *at.get_mut(&mut body) ^= bits;
        }
        Response {
            version,
            body: body.into(),
        }
    }
}

fn topic(partitions: i32, is_compacted: bool) -> Topic {
    Topic {
        name: "t".into(),
        id: Uuid::ZERO,
        partitions,
        is_compacted,
        standby: "t".into(),
        source: "t".into(),
    }
}

/// Gives a pump these responses, and returns the offsets of its appends.
fn run(responses: &[Parts], skips_lost: bool, is_compacted: bool) -> Vec<(i64, i64)> {
    let mut pump = Pump::new(Settings {
        skips_lost,
        ..Settings::default()
    });
    pump.follow(topic(1, is_compacted));
    let (mut now, mut calls, mut appends) = (Time::ZERO, VecDeque::new(), Vec::new());
    for (step, parts) in responses.iter().enumerate() {
        now = now.after_ms(100);
        if step % 16 == 15 {
            pump.take_reached();
            pump.mark(now);
        }
        calls.extend(pump.poll(now));
        let Some(call) = calls.pop_front() else {
            continue;
        };
        if let Message::Append(topics) = &call.request.0 {
            let batches = Some(&topics[0].partitions[0].1).filter(|it| !it.is_empty());
            appends.extend(batches.map(|it| offsets_of(it)));
        }
        pump.on_response(now, call.id, Ok(parts.response_to(&call)));
    }
    appends
}

#[test]
fn pump_stops_at_the_high_watermark_and_reads_no_offset_from_an_error() {
    let parts = |error_code, high_watermark| Parts {
        error_code,
        epoch: 1,
        offsets: [high_watermark, 0, 0],
        records: [batch(&[0, 1], b"v"), batch(&[2], b"v")].concat(),
        damage: None,
    };
    let appends = |parts| run(&vec![parts; 8], false, false);
    assert_eq!(appends(parts(0, 2)), [(0, 2)]);
    assert_eq!(appends(parts(0, 3)), [(0, 3)]);
    assert_eq!(appends(parts(6, 3)), []);
}

/// Runs a pump for a second with two partitions, whose target never responds to an append with
/// batches. `source` responds to each fetch. Returns the batches of those appends.
fn run_with_stalled_target(
    mut source: impl FnMut(&FetchRequest<'_>) -> Parts,
) -> (Pump, Vec<Bytes>) {
    let mut pump = Pump::new(Settings::default());
    pump.follow(topic(2, true));
    let mut appends = Vec::new();
    for step in 0..20 {
        let now = Time::ZERO.after_ms(step * 50);
        for call in pump.poll(now) {
            let parts = match &call.request.0 {
                Message::Fetch(request) => source(request),
                Message::Append(topics) if !topics[0].partitions[0].1.is_empty() => {
                    appends.extend(topics[0].partitions.iter().map(|it| it.1.clone()));
                    continue;
                }
                _ => log_of(0, &[]),
            };
            pump.on_response(now, call.id, Ok(parts.response_to(&call)));
        }
    }
    (pump, appends)
}

fn first_offset(request: &FetchRequest<'_>) -> i64 {
    request.topics[0]
        .partitions
        .iter()
        .next()
        .unwrap()
        .fetch_offset
}

fn log_of(high_watermark: i64, records: &[u8]) -> Parts {
    Parts {
        error_code: 0,
        epoch: 1,
        offsets: [high_watermark, 0, 0],
        records: records.to_vec(),
        damage: None,
    }
}

#[test]
fn only_a_fetch_of_one_partition_shows_a_gap() {
    let records = batch(&[0, 1], b"v");
    // Another partition may have filled the response, even one that was requested later.
    let (_, crowded) =
        run_with_stalled_target(|request| match request.topics[0].partitions.len() {
            1 => log_of(2, &records),
            _ => log_of(2, &[]),
        });
    assert_eq!(crowded, [records.clone(), records]);
    let (_, compacted) = run_with_stalled_target(|_| log_of(2, &[]));
    assert_eq!(
        Vec::from_iter(compacted.iter().map(|it| offsets_of(it))),
        [(0, 2), (0, 2)]
    );
}

#[test]
fn partition_has_one_append_in_flight() {
    let (_, appends) = run_with_stalled_target(|request| {
        let offset = first_offset(request);
        log_of(offset + 1, &batch(&[offset], b"v"))
    });
    assert_eq!(appends, [batch(&[0], b"v"), batch(&[0], b"v")]);
}

#[test]
fn batch_of_a_later_epoch_remains_an_obstacle() {
    let mut later = batch(&[1], b"v").to_vec();
    later[15] = 7; // the leader epoch
    let log = [batch(&[0], b"v").to_vec(), later.clone()].concat();
    let (pump, _) = run_with_stalled_target(|request| match first_offset(request) {
        0 => log_of(2, &log),
        _ => log_of(2, &later),
    });
    let obstacle = pump
        .partitions()
        .next()
        .unwrap()
        .2
        .obstacle
        .clone()
        .unwrap();
    assert!(obstacle.message.contains("leader epoch 7"), "{obstacle:?}");
    assert!(obstacle.since < Time::ZERO.after_ms(300), "{obstacle:?}");
}

#[test]
fn fetch_shrinks_until_it_fits_the_quota_and_grows_without_it() {
    let mut pump = Pump::new(Settings::default());
    pump.follow(topic(1, false));
    let mut sizes = Vec::new();
    for step in 0..200 {
        let now = Time::ZERO.after_ms(step * 50);
        for call in pump.poll(now) {
            let mut response = log_of(0, &[]).response_to(&call);
            if let Message::Fetch(request) = &call.request.0 {
                sizes.push(request.max_bytes as usize);
                if step < 10 && 500_000 < request.max_bytes {
                    let dropped = FetchResponse {
                        throttle_time_ms: 1,
                        ..FetchResponse::default()
                    };
                    let mut w = Writer::new();
                    dropped.encode(&mut w, response.version).unwrap();
                    response.body = w.finish().0.to_vec().into();
                }
            }
            pump.on_response(now, call.id, Ok(response));
        }
    }
    assert_eq!(sizes[..5], [16 << 20, 4 << 20, 1 << 20, 1 << 18, 1 << 18]);
    assert_eq!(sizes.last(), Some(&crate::limits::FETCH_BYTES));
    let warnings = pump.take_warnings();
    assert!(matches!(&warnings[..], [it] if it.contains("consumer_byte_rate")));
}

#[test]
fn fingerprint_tells_compaction_from_another_history() {
    let last = Fingerprint::of(&Batch::parse(&batch(&[5, 6, 7], b"a")).unwrap()).unwrap();
    let agrees = |offsets: &[i64], value: &[u8]| {
        last.agrees_with(&Batch::parse(&batch(offsets, value)).unwrap())
    };
    assert!(agrees(&[5, 6, 7], b"a") && agrees(&[5, 7], b"a") && agrees(&[9], b"b"));
    assert!(!agrees(&[5, 6, 7], b"b") && !agrees(&[7], b"a") && !agrees(&[5, 6, 7, 8], b"a"));
}

#[test]
fn mark_needs_every_response_and_the_highest_end() {
    let mut marks = Marks::default();
    marks.add(1, BTreeSet::from([10, 11]));
    marks.add(2, BTreeSet::from([20]));
    marks.on_ends(10, Ok(vec![(0, 7)]));
    marks.on_ends(20, Err("fenced".to_owned()));
    assert_eq!(marks.take(|_, _| true), None);
    marks.on_ends(11, Ok(vec![(0, 5)]));
    assert_eq!(marks.take(|_, end| end <= 6), None);
    assert_eq!(marks.take(|_, end| end <= 7), Some((1, [(0, 7)].into())));
    assert!(!marks.contains(2));
}

proptest! {
    #[test]
    fn chunks_have_the_complete_batches_and_no_gap(log in log(), torn in 0..60usize) {
        let tail = batch(&[1 << 40], b"v").slice(..torn);
        let buffer = Bytes::from([log.concat(), tail.to_vec()].concat());
        let (mut queue, mut end) = (VecDeque::new(), 0);
        for fetched in complete_batches(&buffer, 0, 1).unwrap().chunks(2) {
            let mut chunker = Chunker::new(&buffer, end);
            fetched.iter().for_each(|it| chunker.add(it).unwrap());
            end = chunker.next;
            queue.extend(chunker.finish().0);
        }
        let (mut next, mut copied) = (0, Vec::new());
        while let Some(chunk) = Chunk::join(&mut queue) {
            let (first, end) = offsets_of(&chunk.batches);
            prop_assert_eq!(first, std::mem::replace(&mut next, end));
            for batch in Batches::new(&chunk.batches).map(Result::unwrap) {
                prop_assert!(batch.crc_is_right());
                if !is_placeholder(batch.header()) {
                    copied.push(batch.bytes().to_vec());
                }
            }
        }
        prop_assert_eq!(copied, log);
    }

    #[test]
    fn arbitrary_responses_lead_to_no_append_with_a_gap(
        responses in vec(parts(), 60),
        (skips_lost, is_compacted) in any::<(bool, bool)>(),
    ) {
        let appends = run(&responses, skips_lost, is_compacted);
        prop_assert!(appends.iter().all(|(first, end)| (0..*end).contains(first)));
    }
}
