//! Which node reports a partition, which end offset a lag uses, and what counts as consumer
//! traffic.

use std::collections::{BTreeMap, BTreeSet};

use ottla_machine::{Inspect, NodeId, Offset, Time};
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, Records, Uuid};
use ottla_shard::PartitionId;
use ottla_shard::limits::SHOWN_PARTITIONS;

use super::harness::{Harness, batch, opened, request};
use crate::node::metrics::end_offsets::{EndOffset, EndOffsets};
use crate::node::metrics::partitions::{self, Reporter};

/// Samples by metric name and label values, separated by spaces.
#[derive(Default)]
struct Page(BTreeMap<String, i64>);

impl Inspect for Page {
    fn counter(&mut self, name: &'static str, labels: &[(&'static str, &str)], value: u64) {
        self.gauge(name, labels, value as i64);
    }

    fn gauge(&mut self, name: &'static str, labels: &[(&'static str, &str)], value: i64) {
        let labels = labels.iter().map(|(_, value)| *value);
        let key: Vec<&str> = [name].into_iter().chain(labels).collect();
        self.0.insert(key.join(" "), value);
    }
}

/// A node without the broker role.
const CONTROLLER: i32 = 9;

/// Every node that reports `series`, with its value.
fn reported(harness: &Harness, series: &str) -> Vec<(i32, i64)> {
    let context = &harness.front.context;
    let scrape = |node| {
        let reporter = Reporter {
            node: NodeId(node),
            is_active_controller: node == CONTROLLER,
            statics: &context.config.statics,
        };
        let mut page = Page::default();
        partitions::inspect(&context.image, reporter, &mut page);
        Some((node, *page.0.get(series)?))
    };
    [1, 2, 3, CONTROLLER]
        .into_iter()
        .filter_map(scrape)
        .collect()
}

fn register(harness: &mut Harness, broker_id: i32, fenced: bool) {
    harness.apply(MetadataRecord::RegisterBroker(RegisterBrokerRecord {
        broker_id,
        fenced,
        ..RegisterBrokerRecord::default()
    }));
}

fn change(harness: &mut Harness, topic_id: Uuid, partition_id: i32, leader: i32, isr: &[i32]) {
    harness.apply(MetadataRecord::PartitionChange(PartitionChangeRecord {
        topic_id,
        partition_id,
        leader,
        isr: Some(isr.to_vec()),
        ..PartitionChangeRecord::default()
    }));
}

#[test]
fn only_the_leader_reports_the_health_of_a_partition() {
    let mut harness = Harness::with(&[("min.insync.replicas", "2")]);
    let id = harness.topic_on(&[1, 2, 3], "t", 3);
    change(&mut harness, id, 1, 2, &[2, 3]);
    change(&mut harness, id, 2, 3, &[3]);
    harness.topic_on(&[2], "single", 1);
    for (series, expected) in [
        ("kafka_topic_partitions t", (1, 3)),
        (
            "kafka_topic_partition_under_replicated_partition t 0",
            (1, 0),
        ),
        (
            "kafka_topic_partition_under_replicated_partition t 1",
            (2, 1),
        ),
        ("kafka_topic_partition_leader_is_preferred t 1", (2, 0)),
        ("kafka_cluster_partition_underminisr t 1", (2, 0)),
        ("kafka_cluster_partition_underminisr t 2", (3, 1)),
        ("kafka_cluster_partition_underminisr single 0", (2, 0)),
        ("ottla_partition_offline t 2", (3, 0)),
    ] {
        assert_eq!(reported(&harness, series), [expected], "{series}");
    }
}

#[test]
fn one_node_names_an_offline_partition_without_a_live_replica() {
    let mut harness = Harness::new();
    register(&mut harness, 2, false);
    register(&mut harness, 3, true);
    let id = harness.topic_on(&[3], "t", 1);
    change(&mut harness, id, 0, -1, &[3]);
    let offline = "ottla_partition_offline t 0";
    assert_eq!(reported(&harness, offline), [(1, 1)]);
    assert_eq!(
        reported(&harness, "kafka_topic_partition_leader t 0"),
        [(1, -1)]
    );
    assert_eq!(reported(&harness, "kafka_topic_partitions t"), [(1, 1)]);
    register(&mut harness, 1, true);
    assert_eq!(reported(&harness, offline), [(2, 1)]);
    register(&mut harness, 2, true);
    assert_eq!(reported(&harness, offline), [(CONTROLLER, 1)]);
}

#[test]
fn unhealthy_partitions_are_named_when_others_are_omitted() {
    let mut harness = Harness::new();
    harness.topic("a", SHOWN_PARTITIONS as i32);
    let id = harness.topic_on(&[1, 2], "z", 1);
    change(&mut harness, id, 0, 1, &[1]);
    let series = "kafka_topic_partition_under_replicated_partition z 0";
    assert_eq!(reported(&harness, series), [(1, 1)]);
    let omitted = reported(&harness, "ottla_metrics_left_out partition_states");
    assert_eq!(omitted[0], (1, 1));
}

#[test]
fn end_offsets_come_from_the_leader_and_turn_stale_without_it() {
    let mut harness = Harness::new();
    let first = |topic_id| PartitionId { topic_id, index: 0 };
    let followed = first(harness.topic_on(&[2, 1], "followed", 1));
    let wanted = BTreeSet::from([followed, first(harness.topic("led", 1))]);
    let image = &harness.front.context.image;
    let at = |seconds: i64| Time::ZERO.after_ms(1000 * seconds);
    let refresh = |ends: &mut EndOffsets, seconds| -> Vec<i32> {
        let requests = ends.refresh(at(seconds), NodeId(1), image, &wanted);
        requests.iter().map(|request| request.leader.0).collect()
    };
    let end = |offset, is_current| {
        Some(EndOffset {
            offset: Offset(offset),
            is_current,
        })
    };
    let mut ends = EndOffsets::default();

    assert_eq!(refresh(&mut ends, 10), [2]);
    assert!(
        refresh(&mut ends, 11).is_empty(),
        "one request is in flight"
    );
    assert_eq!(ends.get(followed, None), None);
    ends.on_response(at(11), NodeId(2), vec![(followed, Offset(50))]);
    assert!(!ends.is_waiting());
    assert_eq!(ends.get(followed, end(20, false)), end(50, true));

    assert_eq!(refresh(&mut ends, 30), [2]);
    ends.on_response(at(30), NodeId(2), Vec::new());
    assert_eq!(ends.get(followed, None), end(50, false));
    assert_eq!(ends.get(followed, end(60, false)), end(60, false));

    ends.refresh(at(40), NodeId(1), image, &BTreeSet::new());
    assert_eq!(ends.get(followed, None), None, "no group reads it any more");
}

fn produce(harness: &mut Harness, records: &[u8]) {
    let conn = harness.connect();
    let produce = ProduceRequest {
        acks: 1,
        timeout_ms: 1000,
        topic_data: vec![produce_request::TopicProduceData {
            name: "t".into(),
            partition_data: vec![produce_request::PartitionProduceData {
                index: 0,
                records: Some(Records::Bytes(records)),
            }]
            .into(),
            ..Default::default()
        }],
        ..ProduceRequest::default()
    };
    ask!(harness, conn, Produce, 9, produce, ProduceResponse, |it| {
        assert_eq!(it.responses[0].partition_responses[0].error_code, 0);
    });
}

fn fetch(replica_id: i32, min_bytes: usize) -> FetchRequest<'static> {
    FetchRequest {
        replica_id,
        max_wait_ms: 10_000,
        min_bytes: min_bytes as i32,
        topics: vec![fetch_request::FetchTopic {
            topic: "t".into(),
            partitions: vec![fetch_request::FetchPartition {
                partition_max_bytes: 1 << 20,
                ..Default::default()
            }]
            .into(),
            ..Default::default()
        }],
        ..FetchRequest::default()
    }
}

#[test]
fn bytes_out_count_each_consumer_response_once_and_no_replication() {
    let mut harness = Harness::new();
    harness.topic_on(&[1, 2], "t", 1);
    let records = batch(b"v");
    produce(&mut harness, &records);
    let (consumer, follower) = (harness.connect(), harness.connect());
    ask!(
        harness,
        follower,
        Fetch,
        12,
        fetch(2, 1),
        FetchResponse,
        |it| assert_eq!(it.error_code, 0)
    );

    // The consumer waits for a second batch, so the first one is read twice.
    let both = 2 * records.len();
    let waiting = request(ApiKey::Fetch, 12, 42, |w, v| fetch(-1, both).encode(w, v));
    harness.send(consumer, &waiting);
    produce(&mut harness, &records);
    answered!(
        harness,
        consumer,
        Fetch,
        12,
        FetchResponse,
        |it| assert_eq!(it.error_code, 0)
    );

    let delivered: Vec<usize> = harness.delivered.iter().map(|it| it.bytes).collect();
    assert_eq!(delivered, [both]);
    let mut page = Page::default();
    harness.front.inspect(&mut page);
    assert_eq!(page.0["ottla_fetched_bytes_total"], both as i64);
    let replicated = page.0["kafka_server_brokertopicmetrics_replicationbytesout_total"];
    assert_eq!(replicated, records.len() as i64);
}
