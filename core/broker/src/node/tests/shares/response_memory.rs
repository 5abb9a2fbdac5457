//! The size of Fetch and ShareFetch responses follows the spare response memory.

use super::*;
use crate::limits::MIN_RESPONSE_RECORD_BYTES;

#[test]
fn responses_shrink_if_memory_is_scarce() {
    for size in response_sizes(&[]) {
        assert!(80 * 6_000 < size, "{size}");
    }
    for size in response_sizes(&[("queued.max.response.bytes", "1048576")]) {
        let least = MIN_RESPONSE_RECORD_BYTES;
        assert!((least - 10_000..least + 2_000).contains(&size), "{size}");
    }
}

/// The bytes that a member and a consumer get of 80 batches in 8 partitions.
fn response_sizes(settings: &[(&str, &str)]) -> [usize; 2] {
    let mut queue = Queue::new(8, settings);
    let (mut member, consumer) = (queue.join("a"), queue.world.connect());
    (0..80).for_each(|nth| queue.produce(nth % 8, 60));
    (member.request.max_records, member.request.max_bytes) = (10_000, 1 << 20);
    queue.start_fetch(&mut member, &[]);
    let partitions = (0..8).map(|partition| fetch_request::FetchPartition {
        partition,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    });
    let topic = fetch_request::FetchTopic {
        topic: "t".into(),
        partitions: partitions.collect(),
        ..Default::default()
    };
    let fetch = FetchRequest {
        topics: [topic].into(),
        ..FetchRequest::default()
    };
    (queue.world).send(
        consumer,
        &frame(ApiKey::Fetch, 11, |w, v| fetch.encode(w, v)),
    );
    queue.world.quiet();
    [member.conn, consumer].map(|conn| queue.world.client(conn).got.len())
}
