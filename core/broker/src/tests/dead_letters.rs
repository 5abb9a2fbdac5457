//! Producing dead letters: the target's validation, the records, and retries.

use std::ops::Range;

use bytes::Bytes;
use ottla_machine::Offset;
use ottla_metadata::resource_type::{BROKER, GROUP, TOPIC};
use ottla_protocol::messages::produce_response::{
    PartitionProduceResponse, ProduceResponse, TopicProduceResponse,
};
use ottla_protocol::messages::{ConfigRecord, MetadataRecord};
use ottla_protocol::{ErrorCode, data};
use ottla_record::Batch;
use ottla_shard::{Extracted, ExtractedRecord, PartitionId, ShardCommand, ShardReply};
use ottla_share::{Cause, DeadLetter};

use super::harness::Harness;
use crate::api::share::dead_letters;
use crate::limits;
use crate::peers::partition_requests::PartitionRequest;
use crate::request::pending_request::RequestId;

/// A dead letter as text: its header values, and the length of its value.
type Shown = (String, Option<usize>);

impl Harness {
    fn with_copies() -> Harness {
        let mut harness = Harness::with_dead_letters();
        harness.set_dlq(GROUP, "g", "copy.record.enable", "true");
        harness
    }

    /// Group "g" consumes "t", and broker 2 leads its dead-letter topic.
    fn with_dead_letters() -> Harness {
        let mut harness = Harness::new();
        harness.topic("t", 4);
        harness.topic_on(&[2], "dlq.t", 2);
        harness.set_dlq(TOPIC, "dlq.t", "group.enable", "true");
        harness.set_dlq(GROUP, "g", "topic.name", "dlq.t");
        harness
    }

    fn set_dlq(&mut self, kind: i8, resource: &str, name: &str, value: &str) {
        self.set_config(
            kind,
            resource,
            &format!("errors.deadletterqueue.{name}"),
            value,
        );
    }

    fn set_config(&mut self, resource_type: i8, resource: &str, name: &str, value: &str) {
        self.apply(MetadataRecord::Config(ConfigRecord {
            resource_type,
            resource_name: resource.into(),
            name: name.into(),
            value: Some(value.into()),
        }));
    }

    /// Requests dead letters for offsets of t-3.
    fn reject(&mut self, offsets: Range<i64>, cause: Cause) {
        let context = &mut self.front.context;
        let topic_id = context.image.topic_named("t").expect("it exists").id;
        let source = ("g".into(), PartitionId { topic_id, index: 3 });
        let letter = DeadLetter {
            offsets: Offset(offsets.start)..Offset(offsets.end),
            delivery_count: 2,
            cause,
        };
        (context.calls.dead_letters).add(0, source, letter);
    }

    fn start_round(&mut self, after_ms: i64) {
        self.now.mono = self.now.mono.after_ms(after_ms);
        let context = &mut self.front.context;
        let source = context.calls.dead_letters.start_round(self.now.mono);
        dead_letters::read(context, self.now, source.expect("a round is due"));
    }

    fn finish_extraction(&mut self, result: Result<Extracted, ErrorCode>) {
        let command = self.front.context.shard_commands.pop_front();
        let Some(ShardCommand::Extract(number, ..)) = command else {
            panic!("{command:?}");
        };
        self.tell(vec![ShardReply::Extracted(number, result)]);
    }

    /// Responds to the extraction in progress with values of these lengths.
    fn extracted(&mut self, values: &[(i64, usize)], next: i64) {
        let records = values.iter().map(|&(offset, length)| ExtractedRecord {
            offset: Offset(offset),
            key: None,
            value: Some(Bytes::from(vec![0; length])),
            headers: Vec::new(),
        });
        self.finish_extraction(Ok(Extracted {
            records: records.collect(),
            omitted: Vec::new(),
            next: Offset(next),
        }));
    }

    fn produced(&mut self) -> Option<(RequestId, Vec<Shown>)> {
        if !self.front.context.shard_commands.is_empty() {
            self.extracted(&Vec::from_iter((0..600).map(|offset| (offset, 1))), 600);
        }
        let (to, id, request) = self.front.context.calls.others.pop_front()?;
        let PartitionRequest::Produce(_, partition, batch) = request else {
            panic!("{request:?}");
        };
        assert_eq!((to.0, partition.index), (2, 1));
        let records = Batch::parse(&batch)
            .and_then(|it| it.records(0))
            .expect("a batch");
        let shown = records.iter().flatten().map(|record| {
            let values = record.headers().filter_map(|it| it.value);
            let values: Vec<_> = values.map(String::from_utf8_lossy).collect();
            (values.join("|"), record.value.map(<[u8]>::len))
        });
        Some((id, shown.collect()))
    }

    /// Responds to the batch in flight, and returns its records.
    fn acknowledge_letters(&mut self, error: ErrorCode) -> Vec<Shown> {
        let (id, shown) = self.produced().expect("a batch is in flight");
        let response = ProduceResponse {
            responses: vec![TopicProduceResponse {
                partition_responses: vec![PartitionProduceResponse {
                    error_code: error.code(),
                    ..PartitionProduceResponse::default()
                }],
                ..TopicProduceResponse::default()
            }],
            ..ProduceResponse::default()
        };
        let body = data(|w| response.encode(w, 13)).expect("it fits");
        self.front.on_called(self.now, id, Some((13, body)));
        shown
    }

    fn ended_letters(&mut self) -> Vec<Range<i64>> {
        let ended = self.front.context.calls.dead_letters.ended.drain(..);
        ended.map(|(_, it)| it.start.0..it.end.0).collect()
    }

    fn has_warned(&self, text: &str) -> bool {
        self.front
            .context
            .notes
            .iter()
            .any(|it| it.text.contains(text))
    }
}

#[test]
fn requests_share_a_batch_and_end_after_its_acknowledgement() {
    let mut harness = Harness::with_dead_letters();
    harness.reject(9..10, Cause::DeliveryLimit);
    harness.reject(4..6, Cause::Rejected);
    harness.reject(5..6, Cause::Rejected);
    harness.start_round(0);
    let expected = [
        "t|3|4|g|2|Offset rejected by client.",
        "t|3|5|g|2|Offset rejected by client.",
        "t|3|9|g|2|Offset delivery count exceeded the threshold.",
    ];
    let expected = expected.map(|it| (it.to_owned(), None));
    assert_eq!(
        harness.acknowledge_letters(ErrorCode::NotEnoughReplicas),
        expected
    );
    assert_eq!(harness.ended_letters(), []);
    harness.start_round(10);
    // This request arrives during the round, and is not covered by it.
    harness.reject(1..2, Cause::Rejected);
    assert_eq!(harness.acknowledge_letters(ErrorCode::None), expected);
    assert_eq!(harness.ended_letters(), [4..6, 5..6, 9..10]);
    harness.start_round(0);
    assert_eq!(harness.acknowledge_letters(ErrorCode::None).len(), 1);
}

#[test]
fn large_range_takes_several_batches() {
    let mut harness = Harness::with_dead_letters();
    harness.reject(0..600, Cause::Rejected);
    for count in [256, 256, 88] {
        assert_eq!(harness.ended_letters(), []);
        harness.start_round(0);
        assert_eq!(harness.acknowledge_letters(ErrorCode::None).len(), count);
    }
    assert_eq!(harness.ended_letters().len(), 1);
    assert_eq!(harness.front.context.calls.deadline(), None);
}

#[test]
fn copies_fit_the_topics_size_limit_and_offsets_without_records_are_skipped() {
    let mut harness = Harness::with_copies();
    harness.set_config(TOPIC, "dlq.t", "max.message.bytes", "1000");
    harness.reject(0..5, Cause::Rejected);
    for (values, next, expected) in [
        (&[(0, 600), (1, 400)][..], 2, &[Some(600)][..]),
        (&[(1, 400)], 2, &[Some(400)]),
        (&[(2, 9), (4, 1)], 7, &[Some(9), Some(1)]),
    ] {
        harness.start_round(0);
        harness.extracted(values, next);
        let shown = harness.acknowledge_letters(ErrorCode::None);
        assert_eq!(shown.iter().map(|it| it.1).collect::<Vec<_>>(), expected);
    }
    assert_eq!(harness.ended_letters().len(), 1);
}

#[test]
fn record_that_is_too_large_waits_until_its_topic_accepts_it() {
    let mut harness = Harness::with_copies();
    harness.set_config(TOPIC, "dlq.t", "max.message.bytes", "1000");
    harness.reject(0..2, Cause::Rejected);
    harness.start_round(0);
    harness.extracted(&[(0, 1), (1, 990)], 2);
    assert_eq!(harness.acknowledge_letters(ErrorCode::None).len(), 1);
    for _ in 0..2 {
        harness.start_round(3_600_000);
        harness.extracted(&[(1, 990)], 2);
        assert!(harness.produced().is_none());
        assert_eq!(harness.ended_letters(), []);
    }
    assert!(harness.has_warned("larger than max.message.bytes of topic dlq.t"));
    harness.set_config(TOPIC, "dlq.t", "max.message.bytes", "2000");
    harness.start_round(1_000);
    harness.extracted(&[(1, 990)], 2);
    assert_eq!(harness.acknowledge_letters(ErrorCode::None)[0].1, Some(990));
    assert_eq!(harness.ended_letters().len(), 1);
    assert_eq!(harness.front.context.calls.dead_letters.produced, 2);
}

#[test]
fn unreadable_record_waits_without_a_time_limit() {
    let mut harness = Harness::with_copies();
    harness.reject(0..1, Cause::Rejected);
    let corrupt = Extracted {
        omitted: vec![Offset(0)..Offset(1)],
        next: Offset(1),
        ..Extracted::default()
    };
    let failed = Err(ErrorCode::KafkaStorageError);
    for result in [failed.clone(), failed, Ok(corrupt)] {
        harness.start_round(3_600_000);
        harness.finish_extraction(result);
        assert!(harness.produced().is_none());
        assert_eq!(harness.ended_letters(), []);
    }
}

#[test]
fn invalid_target_is_retried_with_a_warning() {
    for (name, why) in [
        ("__consumer_offsets", "is not a valid"),
        ("ottla-dlq.other.g", "is not a valid"),
        ("t", "does not start with"),
        ("dlq.missing", "does not exist"),
        ("dlq.closed", "needs the config"),
    ] {
        let mut harness = Harness::with_dead_letters();
        harness.topic("dlq.closed", 1);
        harness.set_dlq(GROUP, "g", "topic.name", name);
        harness.reject(0..1, Cause::Rejected);
        harness.start_round(0);
        harness.start_round(limits::DEAD_LETTER_WARNING_MS);
        assert_eq!(harness.ended_letters(), []);
        assert!(
            harness.has_warned(why) && harness.produced().is_none(),
            "{name}"
        );
    }
}

#[test]
fn missing_topic_is_created_if_the_cluster_allows_it() {
    let mut harness = Harness::with_dead_letters();
    harness.set_dlq(BROKER, "", "auto.create.topics.enable", "true");
    harness.set_dlq(GROUP, "g", "topic.name", "dlq.new");
    harness.reject(0..1, Cause::Rejected);
    harness.start_round(0);
    let requested = format!("{:?}", harness.front.context.requests);
    assert!(requested.contains("dlq.new") && requested.contains("group.enable"));
    assert_eq!(harness.ended_letters(), []);
}

#[test]
fn automatic_topic_has_at_least_the_replicas_of_its_source() {
    let mut harness = Harness::with(&[("default.replication.factor", "1")]);
    harness.topic_on(&[1, 2, 3], "t", 4);
    harness.reject(0..1, Cause::Rejected);
    harness.start_round(0);
    let requested = format!("{:?}", harness.front.context.requests);
    assert!(requested.contains("ottla-dlq.t.g"), "{requested}");
    assert!(requested.contains("replication_factor: 3"), "{requested}");
}

#[test]
fn failing_topic_is_retried_until_it_accepts_the_dead_letters() {
    let mut harness = Harness::with_dead_letters();
    harness.reject(0..1, Cause::Rejected);
    for error in [
        ErrorCode::NotEnoughReplicas,
        ErrorCode::InvalidRecord,
        ErrorCode::None,
    ] {
        assert_eq!(harness.ended_letters(), []);
        harness.start_round(3_600_000);
        assert_eq!(harness.acknowledge_letters(error).len(), 1);
    }
    assert_eq!(harness.ended_letters().len(), 1);
    assert!(harness.has_warned("the dead letters of t-3: producing failed"));
}

#[test]
fn offsets_without_records_get_no_dead_letters_even_without_copies() {
    let mut harness = Harness::with_dead_letters();
    harness.reject(0..3, Cause::Rejected);
    harness.start_round(0);
    harness.extracted(&[], 3);
    assert!(harness.produced().is_none());
    assert_eq!(harness.ended_letters().len(), 1);
}

#[test]
fn request_of_an_unloaded_share_partition_is_not_retried() {
    let mut harness = Harness::with_dead_letters();
    harness.reject(0..1, Cause::Rejected);
    dead_letters::send(&mut harness.front.context, harness.now);
    assert!(harness.produced().is_none());
    assert_eq!(harness.ended_letters().len(), 1);
}
